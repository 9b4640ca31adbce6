//! A watch on behalf of a list of tokens. It delivers their lease events and reports when a token
//! is no longer valid. A token is rechecked before an event is delivered for it, when an event may
//! have invalidated it, and periodically in round-robin order.

use std::collections::{BTreeMap, BTreeSet};

use super::{EventTopic, WatchLeases, watch::is_under_prefix};
use crate::{
    barrier::TokenHash,
    state::{Event, EventSubject},
    token::{
        CallerToken, Context, TokenError, TokenHandle, find_by_hash, identify, is_allowed,
        namespace_of,
    },
    types::{Namespace, TokenId, UnixMillis},
};

/// The tokens named in a watch request, identified by their positions in the request.
#[derive(Debug)]
pub struct WatchedTokens {
    action: WatchLeases,
    tokens: Vec<WatchedToken>,
    /// Maps a token hash to the positions to recheck when that token terminates: the token itself,
    /// and its descendants at the time the watch was opened.
    affected: BTreeMap<TokenHash, Vec<u32>>,
    /// Notices that have not been delivered yet.
    notices: Vec<(u32, TokenNotice)>,
    /// Positions that were already checked against the current state.
    checked: BTreeSet<u32>,
    /// Next position in the round-robin check.
    next: usize,
    /// Whether the state that is being read may be stale.
    is_unconfirmed: bool,
}

#[derive(Debug)]
struct WatchedToken {
    /// `None` once the token is no longer valid.
    handle: Option<TokenHandle>,
    /// The token's own namespace.
    namespace: Namespace,
    delivers_leases: bool,
    /// When the result of the last check may change without a write.
    checked_until: Option<UnixMillis>,
}

/// A status change of a watched token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenNotice {
    /// The token is invalid, expired or revoked.
    Ended,
    /// The token's policies do not allow it to watch its leases. Delivery resumes if they do again.
    /// A valid token that cannot be used in the watch's namespace also gets this notice.
    Denied,
}

impl WatchedTokens {
    /// Looks up and checks all tokens. A `None` in `ids` stands for a malformed token.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn open(
        context: Context<'_>,
        request: &WatchLeases,
        ids: &[Option<TokenId>],
    ) -> Result<Self, TokenError> {
        let mut watched = Self {
            action: WatchLeases {
                accessor: None,
                readable: false,
                names_tokens: false,
                ..request.clone()
            },
            tokens: Vec::with_capacity(ids.len()),
            affected: BTreeMap::new(),
            notices: Vec::new(),
            checked: BTreeSet::new(),
            next: 0,
            is_unconfirmed: false,
        };

        for (position, id) in (0..).zip(ids) {
            let found = match id.as_ref().map(|id| identify_anywhere(context, id)) {
                Some(Ok(caller)) => Some(caller),
                Some(Err(TokenError::InvalidToken)) | None => None,
                Some(Err(error)) => return Err(error),
            };

            if let Some(caller) = &found {
                let entry = caller.entry();
                // A batch token records only its parent, which records the remaining ancestors.
                let parent = match entry.ancestors().last() {
                    Some(parent) if entry.is_batch() => find_by_hash(context, parent)?,
                    _ => None,
                };
                let parent_ancestors = parent.iter().flat_map(|parent| parent.ancestors());
                let ancestors = entry.ancestors().iter().chain(parent_ancestors);
                for hash in ancestors.chain([entry.hash()]) {
                    watched.affected.entry(*hash).or_default().push(position);
                }
            }

            watched.tokens.push(WatchedToken {
                namespace: found
                    .as_ref()
                    .map_or(context.namespace(), |caller| {
                        &caller.entry().record().namespace
                    })
                    .clone(),
                handle: found.map(|caller| TokenHandle::new(caller.entry())),
                delivers_leases: true,
                checked_until: None,
            });
            match watched.tokens.last() {
                Some(WatchedToken { handle: None, .. }) => {
                    watched.notices.push((position, TokenNotice::Ended));
                }
                _ => watched.recheck(context, position)?,
            }
        }

        Ok(watched)
    }

    /// Prepares to check tokens against a new view of the state. A state that no quorum has
    /// confirmed may be stale. On such a state, a token that seems invalid or denied causes an
    /// error instead of a notice, and the caller must retry on a confirmed state.
    pub fn begin(&mut self, is_confirmed: bool) {
        self.checked.clear();
        self.is_unconfirmed = !is_confirmed;
    }

    /// Returns the topics of the events that the watch may deliver, or that may terminate a token.
    pub fn topics(&self) -> Vec<EventTopic<'static>> {
        let ends_only = self.action.ends_only;
        let owners = self.tokens.iter().filter_map(|token| token.handle.as_ref());
        let leases = owners.map(|handle| EventTopic::LeasesOfToken {
            owner: *handle.hash(),
            ends_only,
        });
        let tokens = self.affected.keys().copied().map(EventTopic::Token);
        leases
            .chain(tokens)
            .chain([EventTopic::AuthPrefix])
            .collect()
    }

    /// A cheap prefilter for [`matches`](Self::matches). It may return false positives.
    pub fn may_match(&self, event: &Event) -> bool {
        match &event.subject {
            EventSubject::Prefix(path) => {
                let mut namespaces = self.tokens.iter().map(|token| &token.namespace);
                path.segments().next() == Some("auth")
                    && namespaces.any(|namespace| event.namespace.contains(namespace))
            }
            EventSubject::Lease(_) => {
                self.action.accepts_kind(event) && self.affects_watched_token(event)
            }
            EventSubject::Token(_) => self.affects_watched_token(event),
        }
    }

    fn affects_watched_token(&self, event: &Event) -> bool {
        event
            .token
            .is_some_and(|hash| self.affected.contains_key(&hash))
    }

    /// Rechecks the tokens that the event affects, and returns whether it is a lease event to
    /// deliver for a valid token. The state in `context` must already reflect the event.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn matches(&mut self, context: Context<'_>, event: &Event) -> Result<bool, TokenError> {
        if !self.may_match(event) {
            return Ok(false);
        }

        let affected = match (&event.subject, event.token) {
            // A prefix revocation invalidates every token issued under it, so recheck all.
            (EventSubject::Prefix(_), _) => (0..).take(self.tokens.len()).collect(),
            (_, Some(hash)) => self.affected.get(&hash).cloned().unwrap_or_default(),
            _ => Vec::new(),
        };

        let mut is_match = false;
        for position in affected {
            self.recheck(context, position)?;
            let token = self.tokens.get(position as usize);
            is_match |= token.is_some_and(|token| {
                let handle = token.handle.as_ref();
                token.delivers_leases
                    && handle.is_some_and(|watched| Some(*watched.hash()) == event.token)
            });
        }

        let EventSubject::Lease(id) = &event.subject else {
            return Ok(false);
        };
        let prefix = self.action.prefix.as_ref();
        Ok(is_match
            && event.namespace == *context.namespace()
            && prefix.is_none_or(|prefix| is_under_prefix(id.path(), prefix)))
    }

    /// Rechecks the next `count` tokens in round-robin order. Returns the earliest time at which one
    /// of them, or a rule of its policies, expires.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn recheck_next(
        &mut self,
        context: Context<'_>,
        count: usize,
    ) -> Result<Option<UnixMillis>, TokenError> {
        let mut first_expiry = None;
        for _ in 0..count.min(self.tokens.len()) {
            let position = u32::try_from(self.next).unwrap_or_default();
            self.recheck(context, position)?;
            let token = self.tokens.get(self.next);
            let expiry = token.and_then(|token| token.checked_until);
            first_expiry = first_expiry.into_iter().chain(expiry).min();
            self.next = (self.next + 1) % self.tokens.len();
        }
        Ok(first_expiry)
    }

    /// Returns the number of watched tokens.
    pub fn len(&self) -> usize {
        self.tokens.len()
    }

    /// Returns whether no token is watched.
    pub fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    /// Returns whether there are notices to take.
    pub fn has_notices(&self) -> bool {
        !self.notices.is_empty()
    }

    /// Returns and clears the pending notices. After this call, every token can be checked again.
    pub fn take_notices(&mut self) -> Vec<(u32, TokenNotice)> {
        self.checked.clear();
        std::mem::take(&mut self.notices)
    }

    /// Checks that a token is valid and authorized, at most once per state.
    fn recheck(&mut self, context: Context<'_>, position: u32) -> Result<(), TokenError> {
        let Some(token) = self.tokens.get_mut(position as usize) else {
            return Ok(());
        };
        let Some(handle) = token
            .handle
            .as_ref()
            .filter(|_| self.checked.insert(position))
        else {
            return Ok(());
        };

        match context.in_namespace(&token.namespace, |context| handle.entry(context))? {
            // A notice cannot be taken back.
            None if self.is_unconfirmed || context.view.pending_expiry().is_some() => {
                return Err(TokenError::InvalidToken);
            }
            None => {
                (token.handle, token.checked_until) = (None, None);
                self.notices.push((position, TokenNotice::Ended));
            }
            Some(entry) => {
                // A denied token stays watched, because its policies may change again.
                let is_allowed = token.namespace.contains(context.namespace())
                    && is_allowed(context, &entry, &self.action)?;
                if token.delivers_leases && !is_allowed {
                    if self.is_unconfirmed {
                        return Err(TokenError::InvalidToken);
                    }
                    self.notices.push((position, TokenNotice::Denied));
                }

                token.delivers_leases = is_allowed;
                token.checked_until = entry.authorized_until(context)?;
            }
        }

        Ok(())
    }
}

/// Identifies a token in its own namespace, so that a valid token is never reported as terminated.
fn identify_anywhere(context: Context<'_>, id: &TokenId) -> Result<CallerToken, TokenError> {
    let namespace = namespace_of(context, id)?.ok_or(TokenError::InvalidToken)?;
    context.in_namespace(&namespace, |context| identify(context, id))
}

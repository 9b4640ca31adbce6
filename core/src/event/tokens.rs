//! A watch that names tokens: whose leases it shows, and which of them have ended. Each token is judged
//! when something is to be shown for it, when an event may have ended it, and in turn with the others.

use std::collections::{BTreeMap, BTreeSet};

use super::{WatchLeases, watch::lies_under};
use crate::{
    barrier::TokenHash,
    state::{About, Event},
    token::{Context, Handle, TokenError, identify, is_allowed, live},
    types::TokenId,
};

/// The tokens that a watch names, by their positions.
#[derive(Debug)]
pub struct WatchedTokens {
    action: WatchLeases,
    tokens: Vec<Token>,
    /// Who is to be looked at when the token of this hash ends: itself, and what depended on it when the
    /// watch began.
    concerned: BTreeMap<TokenHash, Vec<u32>>,
    /// What there is to say, and wasn't said yet.
    notices: Vec<(u32, TokenNotice)>,
    /// Who were looked at since the last [`rest`](Self::rest).
    fresh: BTreeSet<u32>,
    /// Whose turn it is.
    next: usize,
    /// Whether the state that is being read may be stale.
    is_unconfirmed: bool,
}

#[derive(Debug)]
struct Token {
    /// `None`: it has ended.
    handle: Option<Handle>,
    shows_leases: bool,
}

/// What a watch says of a token that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenNotice {
    /// It has ended.
    Ended,
    /// It may not watch its leases, for now: they are shown again once it may.
    Denied,
}

impl WatchedTokens {
    /// Looks at all of them. `None` is what can't be a token.
    ///
    /// # Errors
    /// The state can't be read.
    pub fn open(
        context: Context<'_>,
        asked: &WatchLeases,
        ids: &[Option<TokenId>],
    ) -> Result<Self, TokenError> {
        let mut watched = Self {
            action: WatchLeases {
                accessor: None,
                readable: false,
                names_tokens: false,
                ..asked.clone()
            },
            tokens: Vec::with_capacity(ids.len()),
            concerned: BTreeMap::new(),
            notices: Vec::new(),
            fresh: BTreeSet::new(),
            next: 0,
            is_unconfirmed: false,
        };
        for (position, id) in (0..).zip(ids) {
            let found = match id.as_ref().map(|id| identify(context, id)) {
                Some(Ok(caller)) => Some(caller),
                Some(Err(TokenError::InvalidToken)) | None => None,
                Some(Err(error)) => return Err(error),
            };
            if let Some(caller) = &found {
                let entry = caller.entry();
                // A batch token names its parent alone, and that one those above.
                let parent = match entry.ancestors().last() {
                    Some(parent) if entry.is_batch() => live(context, parent)?,
                    _ => None,
                };
                let above = parent.iter().flat_map(|parent| parent.ancestors());
                let ancestors = entry.ancestors().iter().chain(above);
                for hash in ancestors.chain([entry.hash()]) {
                    watched.concerned.entry(*hash).or_default().push(position);
                }
            }
            watched.tokens.push(Token {
                handle: found.map(|caller| Handle::of(caller.entry())),
                shows_leases: true,
            });
            match watched.tokens.last() {
                Some(Token { handle: None, .. }) => {
                    watched.notices.push((position, TokenNotice::Ended));
                }
                _ => watched.look(context, position)?,
            }
        }
        Ok(watched)
    }

    /// Starts to read a new state. On an unconfirmed one, a token that seems invalid or denied causes
    /// an error instead of a notice, and the caller must retry on a confirmed state.
    pub fn begin(&mut self, is_confirmed: bool) {
        self.fresh.clear();
        self.is_unconfirmed = !is_confirmed;
    }

    /// Whether this event is to be [taken in](Self::shows): cheap, and says yes too often.
    pub fn may_show(&self, event: &Event) -> bool {
        match &event.about {
            About::Prefix(path) => path.as_str().split('/').next() == Some("auth"),
            About::Lease(_) => self.action.admits(event) && self.knows(event),
            About::Token(_) => self.knows(event),
        }
    }

    fn knows(&self, event: &Event) -> bool {
        (event.token).is_some_and(|hash| self.concerned.contains_key(&hash))
    }

    /// Takes an event in: whether it is shown, as one of a lease of a living token. `context` is a state that
    /// holds what it tells.
    ///
    /// # Errors
    /// The state can't be read.
    pub fn shows(&mut self, context: Context<'_>, event: &Event) -> Result<bool, TokenError> {
        if !self.may_show(event) {
            return Ok(false);
        }
        let concerned = match (&event.about, event.token) {
            // All tokens that were made under it are ended.
            (About::Prefix(_), _) => (0..).take(self.tokens.len()).collect(),
            (_, Some(hash)) => self.concerned.get(&hash).cloned().unwrap_or_default(),
            _ => Vec::new(),
        };
        let mut is_shown = false;
        for position in concerned {
            self.look(context, position)?;
            let token = self.tokens.get(position as usize);
            is_shown |= token.is_some_and(|token| {
                let handle = token.handle.as_ref();
                token.shows_leases && handle.is_some_and(|own| Some(*own.hash()) == event.token)
            });
        }
        let About::Lease(id) = &event.about else {
            return Ok(false);
        };
        let prefix = self.action.prefix.as_ref();
        Ok(is_shown && prefix.is_none_or(|prefix| lies_under(id.path(), prefix)))
    }

    /// Looks at the next few, in turn.
    ///
    /// # Errors
    /// The state can't be read.
    pub fn look_at_next(&mut self, context: Context<'_>, count: usize) -> Result<(), TokenError> {
        for _ in 0..count.min(self.tokens.len()) {
            let position = u32::try_from(self.next).unwrap_or_default();
            self.look(context, position)?;
            self.next = (self.next + 1) % self.tokens.len();
        }
        Ok(())
    }

    /// How many it names.
    pub fn len(&self) -> usize {
        self.tokens.len()
    }

    /// Whether it names none.
    pub fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    /// What there is to say since this was asked last. What was looked at is looked at again from here on.
    pub fn notices(&mut self) -> Vec<(u32, TokenNotice)> {
        self.fresh.clear();
        std::mem::take(&mut self.notices)
    }

    /// Looks at a token once for all that is shown of one state.
    fn look(&mut self, context: Context<'_>, position: u32) -> Result<(), TokenError> {
        let Some(token) = self.tokens.get_mut(position as usize) else {
            return Ok(());
        };
        let Some(handle) = token
            .handle
            .as_ref()
            .filter(|_| self.fresh.insert(position))
        else {
            return Ok(());
        };
        match handle.entry(context)? {
            None if self.is_unconfirmed => return Err(TokenError::InvalidToken),
            None => {
                token.handle = None;
                self.notices.push((position, TokenNotice::Ended));
            }
            Some(entry) => {
                // Its policies may be changed back.
                let is_allowed = is_allowed(context, &entry, &self.action)?;
                if token.shows_leases && !is_allowed {
                    if self.is_unconfirmed {
                        return Err(TokenError::InvalidToken);
                    }
                    self.notices.push((position, TokenNotice::Denied));
                }
                token.shows_leases = is_allowed;
            }
        }
        Ok(())
    }
}

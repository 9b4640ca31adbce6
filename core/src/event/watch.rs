//! Authorization and event filtering for watches. A watch is opened once, and its caller is
//! authorized again before each delivery.
//!
//! **Invariant:** a watch delivers only the events of its own namespace, and the expiry or revocation
//! of the token that it follows.

use std::borrow::Cow;

use super::EventTopic;
use crate::{
    barrier::TokenHash,
    identity,
    lease::{self, LeaseError},
    namespace,
    policy::{Acl, Operation, PolicySources},
    state::{Event, EventKind, EventSubject},
    token::{
        self, Action, Context, MissingPrivilege, Permit, RequiredAccess, TokenError, TokenTarget,
    },
    types::{Accessor, EntityId, Namespace, Path, PolicySet, Secret},
};

/// The problem with a field that would make a watch cover a second namespace.
pub const IN_CHILD_NAMESPACE: &str =
    "belongs to a child namespace; a watch covers one namespace, so open it in that one";

/// Action: watch lease events under a prefix, for one token or for many.
#[derive(Clone, Debug)]
pub struct WatchLeases {
    /// The path prefix to watch. `None` watches all paths.
    pub prefix: Option<Path>,
    /// The token whose leases to watch. `None` selects the caller's own, or with `sudo` all tokens.
    pub accessor: Option<Accessor>,
    /// Watch the leases of all tokens instead, limited to those whose payload the caller may read.
    pub readable: bool,
    /// Watch the leases of [named tokens](super::WatchedTokens) instead. Each is authorized
    /// separately.
    pub names_tokens: bool,
    /// Deliver only expiry and revocation events.
    pub ends_only: bool,
}

impl WatchLeases {
    /// Returns whether the watch requests events of this kind.
    pub(super) fn accepts_kind(&self, event: &Event) -> bool {
        !self.ends_only || matches!(event.kind, EventKind::Expired | EventKind::Revoked)
    }
}

impl Action for WatchLeases {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = match &self.prefix {
            Some(prefix) => format!("sys/leases/watch/{}", prefix.as_str()),
            None => "sys/leases/watch".to_owned(),
        };
        let access = RequiredAccess::new(Operation::Read, path);
        match self {
            Self {
                names_tokens: true, ..
            } => access.allow_any_token(),
            Self { readable: true, .. } => access,
            _ => access.with_fallback_path("sys/leases/watch-self"),
        }
    }
}

/// Selects the events that an open watch delivers.
#[derive(Clone, Debug)]
pub struct WatchFilter {
    namespace: Namespace,
    prefix: Option<Path>,
    ends_only: bool,
    /// `None` selects all tokens.
    token: Option<FilterToken>,
    /// Whether the watch covers other tokens' leases, which requires `sudo`.
    covers_other_tokens: bool,
    /// If set, the watch delivers only leases whose payload the caller may read.
    readable_by: Option<PayloadReader>,
}

/// The sources of the caller's policies.
#[derive(Clone, Debug)]
struct PayloadReader {
    /// The namespace of the caller's token, which may be above the watch's.
    namespace: Namespace,
    policies: PolicySet,
    entity: Option<EntityId>,
    is_confined: bool,
}

impl PayloadReader {
    /// Returns the caller's current ACL for paths in the context's namespace.
    fn acl(&self, context: Context<'_>) -> Result<Acl, TokenError> {
        let Some(relative_path) = self.namespace.relative_path(context.namespace()) else {
            return Ok(Acl::deny_all());
        };

        context.in_namespace(&self.namespace, |context| {
            let entity = identity::resolve_token_entity(context, self.entity)?;
            let sources = PolicySources {
                own: &self.policies,
                entity: entity.as_ref(),
                is_confined: self.is_confined,
            };

            let acl = context
                .cache
                .acls
                .acl_for(context.view, sources, context.now)?;
            Ok(acl.for_descendant(relative_path))
        })
    }
}

#[derive(Clone, Debug)]
struct FilterToken {
    hash: TokenHash,
    accessor: Option<Accessor>,
    /// The token's ancestors when the watch was opened.
    ancestors: Vec<TokenHash>,
}

impl WatchFilter {
    /// Creates the filter for a watch request.
    ///
    /// # Errors
    /// Fails if the request names another token without `sudo`, a token that is not valid, or a
    /// token or prefix in a child namespace.
    pub fn open(permit: &Permit<'_, WatchLeases>) -> Result<Self, LeaseError> {
        check_prefix_is_local(permit)?;

        let namespace = permit.context().namespace().clone();
        let action = permit.action();
        let caller_entry = permit.caller().entry();
        if action.readable {
            if action.accessor.is_some() {
                let problem = "cannot be combined with a token accessor";
                return Err(LeaseError::argument("payloads", problem));
            }

            return Ok(Self {
                namespace,
                prefix: action.prefix.clone(),
                ends_only: action.ends_only,
                token: None,
                covers_other_tokens: false,
                readable_by: Some(PayloadReader {
                    namespace: caller_entry.record().namespace.clone(),
                    policies: caller_entry.record().policies.clone(),
                    entity: caller_entry.record().entity,
                    is_confined: caller_entry.record().confined,
                }),
            });
        }

        let is_own =
            |accessor: &Accessor| caller_entry.record().accessor.as_ref() == Some(accessor);
        let (token, covers_other_tokens) = match &action.accessor {
            Some(accessor) if !is_own(accessor) => {
                if !permit.has_sudo() {
                    return Err(TokenError::from(MissingPrivilege::NoSudo(
                        "watch another token's leases",
                    ))
                    .into());
                }

                let target = TokenTarget::Accessor(accessor.clone());
                let entry = token::lookup_target(permit, &target)?;
                if !entry.record().namespace.contains(&namespace) {
                    return Err(LeaseError::argument("accessor", IN_CHILD_NAMESPACE));
                }

                (Some(entry), true)
            }
            None if permit.has_sudo() && !action.names_tokens => (None, true),
            _ => (Some(caller_entry.clone()), false),
        };

        Ok(Self {
            namespace,
            prefix: action.prefix.clone(),
            ends_only: action.ends_only,
            token: token.map(|entry| FilterToken {
                hash: *entry.hash(),
                accessor: entry.record().accessor.clone(),
                ancestors: entry.record().ancestors.clone(),
            }),
            covers_other_tokens,
            readable_by: None,
        })
    }

    /// Checks that the caller still has the access that this watch requires.
    ///
    /// # Errors
    /// Fails if the watch covers other tokens' leases and the caller has lost `sudo`, or if its
    /// prefix has become a namespace.
    pub fn check_still_allowed(&self, permit: &Permit<'_, WatchLeases>) -> Result<(), LeaseError> {
        if self.covers_other_tokens && !permit.has_sudo() {
            let missing = MissingPrivilege::NoSudo("watch other tokens' leases");
            return Err(TokenError::from(missing).into());
        }

        check_prefix_is_local(permit)
    }

    /// Returns the topics of the events that the watch may deliver.
    pub fn topics(&self) -> Vec<EventTopic<'_>> {
        let ends_only = self.ends_only;
        if let Some(FilterToken {
            hash, ancestors, ..
        }) = &self.token
        {
            let owner = *hash;
            let tokens = ancestors.iter().chain([hash]).copied();
            let leases = EventTopic::LeasesOfToken { owner, ends_only };
            return tokens.map(EventTopic::Token).chain([leases]).collect();
        }

        let namespace = self.namespace.id();
        let prefix = self.prefix.as_ref().map_or("", Path::as_str);
        let mut topics = vec![EventTopic::LeasesUnder {
            namespace,
            prefix,
            ends_only,
        }];
        if self.readable_by.is_none() {
            topics.push(EventTopic::AnyPrefix(namespace));
            topics.extend(
                self.prefix
                    .is_none()
                    .then_some(EventTopic::AnyToken(namespace)),
            );
        }
        topics
    }

    /// A cheap prefilter for [`matches`](Self::matches). It may return false positives.
    pub fn may_match(&self, event: &Event) -> bool {
        if self.ends_only && !matches!(event.kind, EventKind::Expired | EventKind::Revoked) {
            return false;
        }

        let all_paths = self.prefix.is_none();
        let prefix_satisfies =
            |predicate: &dyn Fn(&Path) -> bool| self.prefix.as_ref().is_none_or(predicate);
        match (&event.subject, &self.token) {
            // The token and its ancestors may belong to namespaces above the watch's.
            (EventSubject::Token(_), Some(token)) => event.token.is_some_and(|terminated| {
                terminated == token.hash || token.ancestors.contains(&terminated)
            }),
            _ if event.namespace != self.namespace => false,
            // Skip prefix and token events: each lease that they affect gets its own event.
            (EventSubject::Prefix(_) | EventSubject::Token(_), _) if self.readable_by.is_some() => {
                false
            }
            (EventSubject::Lease(id), token) => {
                let is_owner = |token: &FilterToken| event.token == Some(token.hash);
                token.as_ref().is_none_or(is_owner)
                    && prefix_satisfies(&|prefix| is_under_prefix(id.path(), prefix))
            }
            (EventSubject::Prefix(revoked), None) => prefix_satisfies(&|prefix| {
                is_under_prefix(revoked, prefix) || is_under_prefix(prefix, revoked)
            }),
            // Skip prefix events: each of the token's affected leases gets its own event.
            (EventSubject::Prefix(_), Some(_)) => false,
            (EventSubject::Token(_), None) => all_paths,
        }
    }

    /// Returns whether to deliver the event. The state in `context` must already reflect it.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn matches(&self, context: Context<'_>, event: &Event) -> Result<bool, TokenError> {
        if !self.may_match(event) {
            return Ok(false);
        }

        if let (Some(reader), EventSubject::Lease(id)) = (&self.readable_by, &event.subject) {
            return Ok(lease::is_readable(&reader.acl(context)?, id));
        }

        match (&event.subject, &self.token) {
            // The event is about an ancestor. Deliver it only if the watched token is now invalid:
            // the token may have been orphaned since the watch was opened.
            (EventSubject::Token(_), Some(token)) if event.token != Some(token.hash) => {
                Ok(token::find_by_hash(context, &token.hash)?.is_none())
            }
            _ => Ok(true),
        }
    }

    /// Returns a matching event as the watcher sees it. If the watched token was terminated along
    /// with an ancestor in another namespace, the event names the watched token instead.
    pub fn localize<'e>(&self, event: &'e Event) -> Cow<'e, Event> {
        let accessor = self
            .token
            .as_ref()
            .and_then(|token| token.accessor.as_ref());
        match accessor {
            Some(accessor) if event.namespace != self.namespace => Cow::Owned(Event {
                subject: EventSubject::Token(accessor.clone()),
                ..event.clone()
            }),
            _ => Cow::Borrowed(event),
        }
    }

    /// Returns the lease's payload for a grant event, if the watch requests payloads and the lease
    /// is still valid.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn payload(
        &self,
        context: Context<'_>,
        event: &Event,
    ) -> Result<Option<Secret<Vec<u8>>>, LeaseError> {
        let EventSubject::Lease(id) = &event.subject else {
            return Ok(None);
        };
        if self.readable_by.is_none() || event.kind != EventKind::Granted {
            return Ok(None);
        }
        lease::find_payload(context, id)
    }
}

/// Rejects a prefix that starts with the name of a child namespace. A caller without access to the
/// child has no events to miss there, and must not learn that it exists.
fn check_prefix_is_local(permit: &Permit<'_, WatchLeases>) -> Result<(), LeaseError> {
    let context = permit.context();
    let prefix = permit.action().prefix.as_ref();
    let Some(name) = prefix.and_then(|prefix| prefix.segments().next()) else {
        return Ok(());
    };

    if namespace::child(context, name)?.is_some()
        && (permit.has_sudo() || permit.caller().entry().acl(context)?.allows_any_under(name))
    {
        return Err(LeaseError::argument("prefix", IN_CHILD_NAMESPACE));
    }
    Ok(())
}

/// Returns whether `path` equals `prefix` or is under it, comparing whole segments.
pub(super) fn is_under_prefix(path: &Path, prefix: &Path) -> bool {
    let rest = path.as_str().strip_prefix(prefix.as_str());
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

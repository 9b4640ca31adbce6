//! The topics under which a node indexes its lease watches, so that an event wakes only the watches
//! that it may concern.
//!
//! **Invariant:** a watch shares a topic with every event that it delivers, and with every event
//! that terminates one of its named tokens.

use crate::{
    barrier::TokenHash,
    state::{Event, EventKind, EventSubject},
    types::NamespaceId,
};

/// A class of lease and token events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventTopic<'a> {
    /// Events about the leases of one token.
    LeasesOfToken {
        /// The token that owns the leases.
        owner: TokenHash,
        /// Whether the topic has only expiries and revocations.
        ends_only: bool,
    },
    /// Events about the leases at or under a path.
    LeasesUnder {
        /// The leases' namespace.
        namespace: NamespaceId,
        /// The path. Empty for all leases.
        prefix: &'a str,
        /// Whether the topic has only expiries and revocations.
        ends_only: bool,
    },
    /// The expiry or revocation of one token.
    Token(TokenHash),
    /// The expiry or revocation of any token of a namespace.
    AnyToken(NamespaceId),
    /// The revocation of any prefix in a namespace.
    AnyPrefix(NamespaceId),
    /// The revocation of a prefix under `auth`, which revokes tokens, in any namespace.
    AuthPrefix,
}

impl Event {
    /// Passes each of the event's topics to `visit`.
    pub fn for_each_topic<'a>(&'a self, mut visit: impl FnMut(EventTopic<'a>)) {
        let namespace = self.namespace.id();
        match &self.subject {
            EventSubject::Lease(id) => {
                let path = id.path().as_str();
                let is_end = matches!(self.kind, EventKind::Expired | EventKind::Revoked);
                for ends_only in [false].into_iter().chain(is_end.then_some(true)) {
                    if let Some(owner) = self.token {
                        visit(EventTopic::LeasesOfToken { owner, ends_only });
                    }

                    let parents = path
                        .match_indices('/')
                        .filter_map(|(end, _)| path.get(..end));
                    for prefix in parents.chain(["", path]) {
                        visit(EventTopic::LeasesUnder {
                            namespace,
                            prefix,
                            ends_only,
                        });
                    }
                }
            }
            EventSubject::Token(_) => {
                visit(EventTopic::AnyToken(namespace));
                if let Some(token) = self.token {
                    visit(EventTopic::Token(token));
                }
            }
            EventSubject::Prefix(path) => {
                visit(EventTopic::AnyPrefix(namespace));
                if path.segments().next() == Some("auth") {
                    visit(EventTopic::AuthPrefix);
                }
            }
        }
    }
}

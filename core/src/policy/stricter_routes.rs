//! The routes on which a policy allows less in Tenure than in Vault or OpenBao. The migration report
//! and the compatibility page are derived from this table.

use super::Capability::{self, Create, Delete, List, Read, Update};

/// A route that Tenure authorizes on another path, with another capability, or only with `sudo`.
#[derive(Clone, Copy, Debug)]
pub struct StricterRoute<'a> {
    /// The requested path, which Vault and OpenBao authorize. One `*` stands for any text, and a list
    /// ends in a slash.
    pub path: &'a str,
    /// The capability that each of the route's operations needs in Vault and OpenBao.
    pub capabilities: &'a [Capability],
    /// Whether Vault and OpenBao require `sudo` too.
    pub has_sudo_in_vault: bool,
    /// The path that Tenure authorizes, with the same text for `*`.
    pub authorized_path: &'a str,
    /// The capability that Tenure requires instead.
    pub authorized_capability: Option<Capability>,
}

impl<'a> StricterRoute<'a> {
    /// Creates a route that all servers authorize on the same path.
    pub const fn new(path: &'a str, capabilities: &'a [Capability]) -> Self {
        Self {
            path,
            capabilities,
            has_sudo_in_vault: false,
            authorized_path: path,
            authorized_capability: None,
        }
    }

    /// Sets the path that Tenure authorizes.
    #[must_use]
    pub const fn at(mut self, path: &'a str) -> Self {
        self.authorized_path = path;
        self
    }

    const fn needing(mut self, capability: Capability) -> Self {
        self.authorized_capability = Some(capability);
        self
    }

    const fn sudo_in_vault(mut self) -> Self {
        self.has_sudo_in_vault = true;
        self
    }

    /// Returns the authorized path for a requested path on this route.
    pub fn to_authorized(&self, path: &str) -> Option<String> {
        translate(path, self.path, self.authorized_path)
    }

    /// Returns the requested path on this route for an authorized path.
    pub fn to_requested(&self, path: &str) -> Option<String> {
        translate(path, self.authorized_path, self.path)
    }
}

fn translate(path: &str, from: &str, to: &str) -> Option<String> {
    let Some((prefix, suffix)) = from.split_once('*') else {
        return (path == from).then(|| to.to_owned());
    };

    let text = path.strip_prefix(prefix)?.strip_suffix(suffix)?;
    Some(to.replace('*', text))
}

const fn route(path: &'static str, capabilities: &'static [Capability]) -> StricterRoute<'static> {
    StricterRoute::new(path, capabilities)
}

const MANAGE: &[Capability] = &[Read, Update, Delete];

/// The routes, by the task that they serve. No two tasks share an authorized path.
pub const STRICTER_ROUTES: &[(&str, &[StricterRoute<'static>])] = &[
    (
        "Saving or restoring a snapshot",
        &[
            route("sys/storage/raft/snapshot", &[Read, Update]),
            route("sys/storage/raft/snapshot-force", &[Update]),
        ],
    ),
    (
        "Changing Raft members",
        &[
            route("sys/storage/raft/remove-peer", &[Update]),
            route("sys/storage/raft/promote", &[Update]),
            route("sys/storage/raft/demote", &[Update]),
        ],
    ),
    (
        "Reading or tuning an auth method",
        &[
            route("sys/mounts/auth/*", &[Read]).at("sys/auth/*"),
            route("sys/mounts/auth/*/tune", &[Update]).at("sys/auth/*/tune"),
        ],
    ),
    (
        "Managing ACL policies",
        &[
            route("sys/policy/*", MANAGE).at("sys/policies/acl/*"),
            route("sys/policy/", &[List]).at("sys/policies/acl/"),
            route("sys/policy", &[Read])
                .at("sys/policies/acl/")
                .needing(List),
        ],
    ),
    (
        "Creating a password policy",
        &[route("sys/policies/password/*", &[Update]).needing(Create)],
    ),
    (
        "Looking up a token",
        &[
            route("auth/token/lookup", &[Read]).needing(Update),
            route("auth/token/lookup-self", &[Update]).needing(Read),
        ],
    ),
    (
        "Looking up another token's lease",
        &[route("sys/leases/lookup", &[Update])],
    ),
    (
        "Renewing another token's lease",
        &[
            route("sys/leases/renew", &[Update]),
            route("sys/leases/renew/*", &[Update]).at("sys/leases/renew"),
            route("sys/renew", &[Update]).at("sys/leases/renew"),
            route("sys/renew/*", &[Update]).at("sys/leases/renew"),
        ],
    ),
    (
        "Revoking another token's lease",
        &[
            route("sys/leases/revoke", &[Update]),
            route("sys/leases/revoke/*", &[Update]).at("sys/leases/revoke"),
            route("sys/revoke", &[Update]).at("sys/leases/revoke"),
            route("sys/revoke/*", &[Update]).at("sys/leases/revoke"),
        ],
    ),
    (
        "Revoking leases by prefix",
        &[
            route("sys/revoke-prefix/*", &[Update])
                .sudo_in_vault()
                .at("sys/leases/revoke-prefix/*"),
            route("sys/revoke-force/*", &[Update])
                .sudo_in_vault()
                .at("sys/leases/revoke-force/*"),
        ],
    ),
    (
        "Tidying",
        &[
            route("auth/token/tidy", &[Update]),
            route("sys/leases/tidy", &[Update]),
        ],
    ),
    (
        "Rotating the barrier key",
        &[
            route("sys/rotate/config", &[Update]),
            route("sys/rotate/keyring", &[Update])
                .sudo_in_vault()
                .at("sys/rotate"),
        ],
    ),
    (
        "Generating a root token",
        &[
            route("sys/generate-root/attempt", MANAGE),
            route("sys/generate-root/update", &[Update]),
            route("sys/generate-root-token/attempt", MANAGE).at("sys/generate-root/attempt"),
            route("sys/generate-root-token/update", &[Update]).at("sys/generate-root/update"),
        ],
    ),
    (
        "Rekeying",
        &[
            route("sys/rotate/root/*", MANAGE),
            route("sys/rekey/init", MANAGE).at("sys/rotate/root/init"),
            route("sys/rekey/update", &[Update]).at("sys/rotate/root/update"),
            route("sys/rekey/verify", MANAGE).at("sys/rotate/root/verify"),
            route("sys/rekey/backup", &[Read, Delete]).at("sys/rotate/root/backup"),
        ],
    ),
    (
        "Replacing the recovery keys",
        &[
            route("sys/rotate/recovery/*", MANAGE),
            route("sys/rekey-recovery-key/init", MANAGE).at("sys/rotate/recovery/init"),
            route("sys/rekey-recovery-key/update", &[Update]).at("sys/rotate/recovery/update"),
            route("sys/rekey-recovery-key/verify", MANAGE).at("sys/rotate/recovery/verify"),
            route("sys/rekey/recovery-key-backup", &[Read, Delete])
                .at("sys/rotate/recovery/backup"),
        ],
    ),
];

//! The commands and flags of Vault's CLI that Tenure lacks, each with the reason or an alternative.
//! The compatibility page has the same tables.

use std::ffi::OsStr;

use tenure_core::types::namespace;

use self::Treatment::{Ignored, Redundant, Rejected, RejectedUnlessRoot};
use crate::failure::Failure;

/// The effect of passing a flag that Tenure lacks.
#[derive(Clone, Copy)]
pub(super) enum Treatment {
    /// The command fails.
    Rejected,
    /// The command fails, unless the value names the root namespace.
    RejectedUnlessRoot,
    /// The command prints a warning and runs.
    Ignored,
    /// The command runs, and its result is the one that the flag gives in Vault.
    Redundant,
}

/// The treatment of some flags in some commands.
pub(super) struct FlagRule {
    /// If empty, the rule applies to every command that lacks the flag.
    pub commands: &'static [&'static str],
    /// The flags' names. Those that take a value end in `=`.
    pub flags: &'static [&'static str],
    pub treatment: Treatment,
    pub reason: &'static str,
}

impl FlagRule {
    pub(super) fn takes_value(&self, flag: &str) -> bool {
        self.flags
            .iter()
            .any(|name| name.strip_suffix('=') == Some(flag))
    }

    /// Rejects the flag, or returns its warning, if any. An empty value means that it is unset or
    /// false. Values may be secret, so no message includes them.
    pub(super) fn apply(&self, flag: &str, value: &OsStr) -> Result<Option<String>, Failure> {
        let reason = self.reason;

        match self.treatment {
            _ if value.is_empty() => Ok(None),
            Redundant => Ok(None),
            Ignored => Ok(Some(format!("WARNING! -{flag} is ignored: {reason}"))),
            RejectedUnlessRoot if namespace::is_root(&value.to_string_lossy()) => Ok(None),
            Rejected | RejectedUnlessRoot => Err(Failure::local(format!(
                "Error: -{flag} is not supported: {reason}"
            ))),
        }
    }
}

/// Returns the first rule for a flag of `command`, which is a name such as `kv get`.
pub(super) fn find_rule(command: &str, flag: &str) -> Option<&'static FlagRule> {
    FLAGS.iter().find(|rule| {
        (rule.commands.is_empty() || rule.commands.contains(&command))
            && (rule.flags.contains(&flag) || rule.takes_value(flag))
    })
}

/// Fails if Tenure lacks this command of Vault's.
pub(super) fn check_command(command: &str) -> Result<(), Failure> {
    match COMMANDS.iter().find(|(names, _)| names.contains(&command)) {
        Some((_, reason)) => Err(Failure::unknown_command(format!(
            "Error: `tenure {command}` is not supported: {reason}"
        ))),
        None => Ok(()),
    }
}

/// The commands, which include their subcommands, and the reason.
pub(super) const COMMANDS: &[(&[&str], &str)] = &[
    (
        &["agent generate-config"],
        "write the agent's configuration by hand, or use `tenure run`, which needs none",
    ),
    (
        &["debug"],
        "collect the output of `tenure status` and `tenure operator metrics`, and the server's log",
    ),
    (&["events"], "use `tenure kv watch` or `tenure lease watch`"),
    (
        &["hcp"],
        "Tenure does not connect to the HashiCorp Cloud Platform",
    ),
    (
        &["monitor"],
        "read the log from the server's standard error",
    ),
    (
        &["namespace lock", "namespace unlock"],
        "a namespace cannot be locked",
    ),
    (
        &[
            "namespace delete-sealed",
            "namespace seal",
            "namespace seal-status",
            "namespace unseal",
        ],
        "all namespaces share the cluster's seal",
    ),
    (
        &["operator diagnose", "operator validate-config"],
        "the server validates its configuration when it starts; for a running node, use `tenure status`",
    ),
    (
        &["operator migrate"],
        "Raft is the only storage; to copy a running Vault, use `tenure migrate`",
    ),
    (
        &["operator raft autopilot"],
        "the settings are fixed; use `tenure read` with `sys/storage/raft/autopilot/state` or `sys/storage/raft/autopilot/configuration`",
    ),
    (
        &["operator usage", "operator utilization"],
        "Tenure does not count clients",
    ),
    (
        &["pki"],
        "use `tenure read`, `tenure write` and `tenure list` with the pki engine's paths",
    ),
    (
        &["plugin"],
        "all secrets engines and auth methods are built in",
    ),
    (&["proxy"], "use `tenure agent` with a `listener` stanza"),
    (&["transform"], "Tenure has no transform engine"),
];

pub(super) const FLAGS: &[FlagRule] = &[
    FlagRule {
        commands: &["agent", "server"],
        flags: &[
            "log-file=",
            "log-rotate-bytes=",
            "log-rotate-duration=",
            "log-rotate-max-files=",
        ],
        treatment: Rejected,
        reason: "logs go to standard error; redirect it, or let the service manager store it",
    },
    FlagRule {
        commands: &["auth enable", "auth tune", "secrets enable", "secrets tune"],
        flags: &["plugin-name=", "plugin-version=", "override-pinned-version"],
        treatment: Rejected,
        reason: "all secrets engines and auth methods are built in",
    },
    FlagRule {
        commands: &["auth enable", "auth tune", "secrets enable", "secrets tune"],
        flags: &["identity-token-key="],
        treatment: Rejected,
        reason: "mounts have no workload identity tokens",
    },
    FlagRule {
        commands: &["auth enable", "auth tune", "secrets enable", "secrets tune"],
        flags: &["trim-request-trailing-slashes"],
        treatment: Rejected,
        reason: "mounts have no such setting; remove the slash in the client",
    },
    FlagRule {
        commands: &["secrets enable", "secrets tune"],
        flags: &["allowed-managed-keys=", "delegated-auth-accessors="],
        treatment: Rejected,
        reason: "Tenure has neither managed keys nor delegated authentication",
    },
    FlagRule {
        commands: &["list", "read"],
        flags: &["snapshot-id="],
        treatment: Rejected,
        reason: "restore the snapshot to another cluster, and read it there",
    },
    FlagRule {
        commands: &["namespace create"],
        flags: &["key-shares=", "key-threshold=", "pgp-keys=", "seal="],
        treatment: Rejected,
        reason: "all namespaces share the cluster's seal",
    },
    FlagRule {
        commands: &["operator generate-root"],
        flags: &["dr-token", "recovery-token"],
        treatment: Rejected,
        reason: "Tenure has neither disaster recovery replication nor a recovery mode",
    },
    FlagRule {
        commands: &["operator init"],
        flags: &["consul-auto", "consul-service="],
        treatment: Rejected,
        reason: "Tenure does not use Consul; select the node with `-address`",
    },
    FlagRule {
        commands: &["operator init"],
        flags: &["stored-shares="],
        treatment: Redundant,
        reason: "it has no effect in Vault either",
    },
    FlagRule {
        commands: &["operator raft join"],
        flags: &["auto-join-port=", "auto-join-scheme="],
        treatment: Rejected,
        reason: "Tenure has no cloud discovery; pass the address of a member",
    },
    FlagRule {
        commands: &["operator raft join"],
        flags: &[
            "leader-ca-cert=",
            "leader-client-cert=",
            "leader-client-key=",
        ],
        treatment: Ignored,
        reason: "the node and the cluster authenticate each other with the unseal keys or a join token",
    },
    FlagRule {
        commands: &["operator raft list-peers", "operator raft remove-peer"],
        flags: &["dr-token="],
        treatment: Rejected,
        reason: "Tenure has no disaster recovery replication",
    },
    FlagRule {
        commands: &["operator raft remove-peer", "operator raft snapshot save"],
        flags: &["format="],
        treatment: Redundant,
        reason: "the command prints only a confirmation",
    },
    FlagRule {
        commands: &["operator raft snapshot inspect"],
        flags: &["details", "depth=", "filter="],
        treatment: Rejected,
        reason: "the command prints totals, and no breakdown by storage key",
    },
    FlagRule {
        commands: &["operator raft snapshot inspect", "policy fmt"],
        flags: &[
            "address=",
            "agent-address=",
            "ca-cert=",
            "ca-path=",
            "client-cert=",
            "client-key=",
            "tls-server-name=",
            "wrap-ttl=",
        ],
        treatment: Redundant,
        reason: "the command contacts no server",
    },
    FlagRule {
        commands: &[
            "lease revoke",
            "operator raft remove-peer",
            "operator seal",
            "operator step-down",
            "token revoke",
        ],
        flags: &["wrap-ttl="],
        treatment: Redundant,
        reason: "the response has no data to wrap",
    },
    FlagRule {
        commands: &["server"],
        flags: &[
            "address=",
            "agent-address=",
            "ca-cert=",
            "ca-path=",
            "client-cert=",
            "client-key=",
            "tls-server-name=",
        ],
        treatment: Rejected,
        reason: "it is a client's setting; use a `listener` stanza, `-dev-listen-address` or `-dev-tls`",
    },
    FlagRule {
        commands: &["server"],
        flags: &["dev-cluster-json=", "dev-ha", "dev-three-node"],
        treatment: Rejected,
        reason: "use `-dev-cluster`, which prints the addresses of its nodes",
    },
    FlagRule {
        commands: &["server"],
        flags: &["dev-plugin-dir=", "experiment=", "pprof-dump-dir="],
        treatment: Rejected,
        reason: "Tenure has no plugins, experiments or Go profiles",
    },
    FlagRule {
        commands: &["server"],
        flags: &["exit-on-core-shutdown"],
        treatment: Redundant,
        reason: "the server always exits if its storage stops",
    },
    FlagRule {
        commands: &["server"],
        flags: &["recovery"],
        treatment: Rejected,
        reason: "Tenure has no recovery mode; after a loss of quorum, use `tenure operator raft recover`",
    },
    FlagRule {
        commands: &["policy fmt"],
        flags: &["namespace=", "ns="],
        treatment: Redundant,
        reason: "the command contacts no server",
    },
    FlagRule {
        commands: &["operator raft snapshot inspect", "policy fmt", "server"],
        flags: &["non-interactive"],
        treatment: Redundant,
        reason: "the command never prompts",
    },
    FlagRule {
        commands: &[],
        flags: &["disable-redirects"],
        treatment: Redundant,
        reason: "the CLI follows no redirects",
    },
    FlagRule {
        commands: &[],
        flags: &["header="],
        treatment: Rejected,
        reason: "the CLI sends no custom headers; add the header to the command that `-output-curl-string` prints",
    },
    FlagRule {
        commands: &[],
        flags: &["mfa="],
        treatment: Rejected,
        reason: "only logins take a second factor; pass it to `tenure login`",
    },
    FlagRule {
        commands: &[],
        flags: &["namespace=", "ns="],
        treatment: RejectedUnlessRoot,
        reason: "the command does not run in a namespace",
    },
    FlagRule {
        commands: &[],
        flags: &["policy-override", "unlock-key="],
        treatment: Rejected,
        reason: "Tenure has neither Sentinel policies nor namespace locks",
    },
    FlagRule {
        commands: &[],
        flags: &["tls-skip-verify"],
        treatment: Ignored,
        reason: "it applies only to commands that call a server",
    },
    FlagRule {
        commands: &[],
        flags: &["wrap-ttl="],
        treatment: Rejected,
        reason: "this command cannot wrap its result",
    },
];

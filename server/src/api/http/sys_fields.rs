//! The fields of the routes that need no token.

use tenure_backends::fields::{
    Field,
    FieldKind::{Bool, Number, Statements, Text},
};

use super::key_fields::{KEY, PGP_KEYS, SECRET_SHARES, SECRET_THRESHOLD, STORED_SHARES};

/// The query parameters of `sys/health`.
pub mod health {
    use super::*;

    pub const ACTIVE: Field =
        Field::new("activecode", Number, "Status code of the active node.").default("200");
    pub const STANDBY: Field =
        Field::new("standbycode", Number, "Status code of a standby node.").default("429");
    pub const SEALED: Field =
        Field::new("sealedcode", Number, "Status code of a sealed node.").default("503");
    pub const UNINITIALIZED: Field = Field::new(
        "uninitcode",
        Number,
        "Status code of an uninitialized node.",
    )
    .default("501");
    pub const REMOVED: Field =
        Field::new("removedcode", Number, "Status code of a removed node.").default("503");
    pub const STANDBY_OK: Field = Field::new(
        "standbyok",
        Bool,
        "Return the active node's status code on a standby too.",
    );

    pub const ALL: &[Field] = &[ACTIVE, STANDBY, SEALED, UNINITIALIZED, REMOVED, STANDBY_OK];
}

/// The fields of `sys/init`.
pub mod init {
    use super::*;

    pub const RECOVERY_SHARES: Field = Field::new(
        "recovery_shares",
        Number,
        "Number of recovery key shares, from 1 to 255. Only for auto-unseal.",
    );
    pub const RECOVERY_THRESHOLD: Field = Field::new(
        "recovery_threshold",
        Number,
        "Number of recovery shares that form a quorum: 1 for a single share, otherwise from 2 to \
     `recovery_shares`.",
    );
    pub const RECOVERY_PGP_KEYS: Field = Field::new(
        "recovery_pgp_keys",
        Statements,
        "Like `pgp_keys`, for the recovery key shares.",
    )
    .restricts()
    .multiline();
    pub const ROOT_TOKEN_PGP_KEY: Field = Field::new(
        "root_token_pgp_key",
        Text,
        "OpenPGP public key to encrypt the root token with.",
    )
    .restricts()
    .multiline();

    pub const ALL: &[Field] = &[
        SECRET_SHARES,
        SECRET_THRESHOLD,
        STORED_SHARES,
        PGP_KEYS,
        RECOVERY_SHARES,
        RECOVERY_THRESHOLD,
        RECOVERY_PGP_KEYS,
        ROOT_TOKEN_PGP_KEY,
    ];
}

/// The fields of `sys/unseal`.
pub mod unseal {
    use super::*;

    pub const RESET: Field = Field::new(
        "reset",
        Bool,
        "Discard the shares that were submitted from the caller's address, instead of submitting \
     one.",
    );
    pub const MIGRATE: Field = Field::new("migrate", Bool, "Authorize the pending seal migration.");
    pub const RECOVER: Field = Field::new(
        "recover",
        Bool,
        "Migrate to the configured seal with this recovery share, because the seal's key is lost.",
    );

    pub const ALL: &[Field] = &[KEY, RESET, MIGRATE, RECOVER];
}

/// The fields of `sys/storage/raft/join`.
pub mod join {
    use super::*;

    pub const LEADER_API_ADDR: Field =
        Field::new("leader_api_addr", Text, "API URL of a member.").required();
    pub const JOIN_TOKEN: Field = Field::new(
        "join_token",
        Text,
        "A join token. Without one, the node authenticates with the unseal keys.",
    )
    .secret();
    pub const NON_VOTER: Field =
        Field::new("non_voter", Bool, "Join as a non-voter (a read replica).").default("false");

    pub const ALL: &[Field] = &[LEADER_API_ADDR, JOIN_TOKEN, NON_VOTER];
}

//! The request fields of a connection.

use crate::{
    fields::{Field, FieldKind},
    secrets::database::{plugins, settings, unsupported},
};

pub(super) const NO_POLICY: &str = "no such policy exists under sys/policies/password";
/// The values of `password_authentication`.
pub(super) const PLAIN: &str = "password";
pub(super) const SCRAM: &str = "scram-sha-256";

pub(super) const PLUGIN: Field = Field::new(
    "plugin_name",
    FieldKind::Choice(&plugins::NAMES),
    "Database type. Required for a new connection.",
);
pub(super) const URL: Field = Field::new(
    "connection_url",
    FieldKind::Text,
    "Connection URL. PostgreSQL: postgresql://{{username}}:{{password}}@host:5432/name. MySQL: \
     {{username}}:{{password}}@tcp(host:3306)/. TLS is required and verified unless the URL sets \
     sslmode=disable (PostgreSQL) or tls=false (MySQL).",
)
.secret();
pub(super) const SAME_DATABASE: Field = Field::new(
    "same_database",
    FieldKind::Bool,
    "Confirms that a changed connection_url points to the same database. Without it, the \
     host, port and database name cannot change while issued users exist, because they could \
     no longer be revoked.",
);
pub(super) const USERNAME: Field = Field::new(
    "username",
    FieldKind::Text,
    "The admin user to log in as. While leases exist, a new admin must be able to revoke their users.",
);
pub(super) const PASSWORD: Field =
    Field::new("password", FieldKind::Text, "Password of the admin user.").secret();
pub(super) const ALLOWED_ROLES: Field = Field::new(
    "allowed_roles",
    FieldKind::StringList,
    "Roles that may use the connection. * is a wildcard. If empty, no role may use it.",
);
pub(super) const VERIFY: Field = Field::new(
    "verify_connection",
    FieldKind::Bool,
    "Whether to verify the connection by logging in before it is saved. Defaults to true.",
);
pub(super) const ROTATION: Field = Field::new(
    "root_rotation_statements",
    FieldKind::Statements,
    "Statements that rotate-root runs to set the admin's password, with the placeholders \
     {{name}} and {{password}}. Defaults to ALTER ROLE or ALTER USER.",
);
pub(super) const POLICY: Field = Field::new(
    "password_policy",
    FieldKind::Text,
    "Name of the password policy (sys/policies/password) for generated passwords. Defaults \
     to 20 letters, digits and dashes.",
);
pub(super) const TEMPLATE: Field = Field::new(
    "username_template",
    FieldKind::Text,
    "Go template that generates the names of new users.",
);
pub(super) const AUTHENTICATION: Field = Field::new(
    "password_authentication",
    FieldKind::Choice(&[SCRAM, PLAIN]),
    "PostgreSQL only. Value to substitute for {{password}} in statements: scram-sha-256 for a hash, which \
     keeps the password out of the database's logs, or password for the plaintext.",
);
pub(super) const TLS_CA: Field = Field::new(
    "tls_ca",
    FieldKind::Text,
    "PEM-encoded CA certificates for verifying the database server. Defaults to the system \
     trust store.",
);
pub(super) const CERTIFICATE: Field = Field::new(
    "tls_certificate",
    FieldKind::Text,
    "PEM-encoded client certificate and private key to present to the database.",
)
.secret();
pub(super) const CERTIFICATE_KEY: Field = Field::new(
    "tls_certificate_key",
    FieldKind::Text,
    "MySQL only. Another name for tls_certificate.",
)
.secret();
pub(super) const SERVER_NAME: Field = Field::new(
    "tls_server_name",
    FieldKind::Text,
    "MySQL only. Name that the server's certificate must have. Defaults to the host in connection_url.",
);
pub(super) const PRIVATE_KEY: Field = Field::new(
    "private_key",
    FieldKind::Text,
    "The key of tls_certificate in PEM, if that field holds only the certificate. Send both in the same request.",
)
.secret();
pub(super) const CONNECTIONS: Field = Field::new(
    "max_open_connections",
    FieldKind::SignedNumber,
    "Maximum number of open connections to the database. If 0, the default of 4 applies. Tenure opens \
     at most 64, also if the value is higher or negative, which in Vault means no limit.",
);

pub(crate) const FIELDS: &[Field] = &[
    PLUGIN,
    URL,
    SAME_DATABASE,
    USERNAME,
    PASSWORD,
    ALLOWED_ROLES,
    VERIFY,
    ROTATION,
    POLICY,
    TEMPLATE,
    AUTHENTICATION,
    TLS_CA,
    CERTIFICATE,
    CERTIFICATE_KEY,
    SERVER_NAME,
    PRIVATE_KEY,
    CONNECTIONS,
    settings::PLUGIN_VERSION,
    settings::DISABLE_ROTATION,
    settings::DISABLE_ESCAPING,
    settings::MAX_IDLE,
    settings::MAX_LIFETIME,
    unsupported::ROOT_PERIOD,
    unsupported::ROOT_SCHEDULE,
    unsupported::ROOT_WINDOW,
    unsupported::ROOT_POLICY,
    unsupported::SKIP_IMPORTS,
    unsupported::SELF_MANAGED_ROLES,
    unsupported::SKIP_VERIFY,
    unsupported::AUTH_TYPE,
    unsupported::SERVICE_ACCOUNT,
];

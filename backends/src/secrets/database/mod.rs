//! The database secrets engine: issues leased database users.

mod change;
mod connection;
mod credential_config;
mod issued_user;
pub mod plugins;
mod role;
mod rotation;
mod settings;
mod statement_list;
mod static_role;
mod unsupported;
mod username;
mod watch;

#[cfg(test)]
mod field_tests;
#[cfg(test)]
mod plugin_tests;
#[cfg(test)]
mod role_change_tests;
#[cfg(test)]
mod tests;

use prost::Message;
use serde_json::json;
use tenure_core::{
    lease::credential::NewCredential,
    request_error::RequestError,
    state::BackendKey,
    types::{Path, Secret, TtlRequest},
};

use self::{connection::Connection, issued_user::IssuedUser, role::Role};
use super::settings::optional_ttl;
use crate::{
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind, Reply, Verb},
    database::{DatabaseCall, DatabaseOperation, DatabaseServer, Statements},
    declare::Declared,
    hooks::{CredentialHooks, RotationHooks, ScanPage},
    records::{self, Record},
    request::{Request, Scope},
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

/// The engine.
pub static BACKEND: Backend = Backend::new(
    "database",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Database),
    "Issues PostgreSQL, MySQL and MariaDB users, each with its own password and lease. When the \
     lease expires or is revoked, the user is dropped and its sessions are terminated. A \
     connection defines how to reach the database, and a role defines its users' privileges.",
    ENDPOINTS,
)
.with_configuration(CONFIGURATION)
.with_watch(&watch::WATCH)
.with_credentials(CredentialHooks {
    ttls: issued_user::ttls,
    renew: Some(issued_user::renew),
    revoke: issued_user::revocation,
    repair_paths: &[
        "config",
        "config/{name}",
        "reset/{name}",
        "roles",
        "roles/{name}",
    ],
    rotate: Some(RotationHooks {
        connections: scan_connections,
        find_due: rotation::find_due_rotations,
        begin: rotation::begin_due_rotation,
        finish: rotation::finish_attempt,
        record_error: rotation::record_error,
    }),
});

const CONFIGURATION: Configuration = Configuration {
    resources: &[
        Resource {
            holds_key: true,
            redacted: &["connection_url"],
            inputs: &["verify_connection", "same_database"],
            secrets: Some(&[("password", "username")]),
            references: &[("password_policy", "/sys/policies/password")],
            offline: r#"{"verify_connection":false}"#,
            nested: Some("connection_details"),
            renamed: &[(
                "root_credentials_rotate_statements",
                "root_rotation_statements",
            )],
            ..Resource::new("config/{name}")
        },
        Resource {
            references: &[("db_name", "config")],
            ..Resource::new("roles/{name}")
        },
        Resource {
            holds_key: true,
            fixed: &["db_name", "username"],
            one_way: &["alternate_username"],
            computed: &["skip_import_rotation"],
            references: &[("db_name", "config")],
            secrets: Some(&[("password", "skip_import_rotation")]),
            on_resend: "its password is replaced, unless Tenure has rotated it",
            on_update: Some(
                "if rotation is enabled and overdue by the new settings, the password is rotated at once",
            ),
            on_update_of: &[
                "rotation_period",
                "rotation_window",
                "disable_automated_rotation",
            ],
            adopts_if: Some((
                "skip_import_rotation",
                "its password is not verified, and must be the current one of its username",
            )),
            on_create: Some(
                "the database user's password is rotated at once, so its current password stops working",
            ),
            ..Resource::new("static-roles/{name}")
        },
    ],
    excluded: &["rotate-root/*", "rotate-role/*", "reset/*"],
};

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "config",
        connection::list,
        "List all connections.",
    ),
    Endpoint::new(
        Verb::Read,
        "config/{name}",
        connection::read,
        "Read a connection, without its password.",
    ),
    Endpoint {
        fields: connection::FIELDS,
        exists: Some(connection::exists),
        unsupported: &[
            Unsupported::ignored(&[
                "backend",
                "connection_details",
                "root_credentials_rotate_statements",
            ]),
            Unsupported::ignored(&["use_private_ip"]).with_default("false"),
        ],
        ..Endpoint::new(
            Verb::Write,
            "config/{name}",
            connection::write,
            "Create or update a connection. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "config/{name}",
        connection::delete,
        "Delete a connection. Fails while users that it issued still exist.",
    ),
    Endpoint::new(Verb::List, "roles", role::list, "List all roles."),
    Endpoint::new(Verb::Read, "roles/{name}", role::read, "Read a role."),
    Endpoint {
        fields: Role::FIELDS,
        exists: Some(role::exists),
        ..Endpoint::new(
            Verb::Write,
            "roles/{name}",
            role::write,
            "Create or update a role. Omitted fields keep their values. Its TTLs, and its \
             renewal and revocation statements, also apply to existing users.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "roles/{name}",
        role::delete,
        "Delete a role. Its existing users remain, and are renewed and revoked with the \
         TTLs and statements that they were issued with.",
    ),
    Endpoint::new(
        Verb::Read,
        "creds/{name}",
        create_user,
        "Generate a leased database user for a role.",
    )
    .with_shown_once(&["password"]),
    Endpoint::new(
        Verb::Write,
        "rotate-root/{name}",
        rotation::rotate_root,
        "Rotate the password of the connection's user. The new password is never revealed.",
    ),
    Endpoint::new(
        Verb::Write,
        "reset/{name}",
        rotation::reset,
        "Close the connection's open sessions. They are reopened on demand.",
    ),
    Endpoint::new(
        Verb::List,
        "static-roles",
        static_role::list,
        "List all static roles.",
    ),
    Endpoint {
        fields: static_role::READ_FIELDS,
        ..Endpoint::new(
            Verb::Read,
            "static-roles/{name}",
            static_role::read,
            "Read a static role, without its password.",
        )
    },
    Endpoint {
        fields: static_role::FIELDS,
        exists: Some(static_role::exists),
        unsupported: &[Unsupported::ignored(&[
            "current_username",
            "last_rotation_error",
            "last_vault_rotation",
            "next_vault_rotation",
            "password_adopted",
            "rotation_overdue_since",
            "rotation_pending",
        ])],
        ..Endpoint::new(
            Verb::Write,
            "static-roles/{name}",
            static_role::write,
            "Create or update a static role for an existing user. Its password is \
             rotated on creation, unless the role adopts it. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "static-roles/{name}",
        static_role::delete,
        "Delete a static role. The user keeps its current password.",
    ),
    Endpoint {
        fields: static_role::READ_FIELDS,
        ..Endpoint::new(
            Verb::Read,
            "static-creds/{name}",
            static_role::credentials,
            "Read the current credentials of a static role.",
        )
    },
    Endpoint::new(
        Verb::Write,
        "rotate-role/{name}",
        static_role::rotate,
        "Rotate a static role's password immediately. With two users, the previous credential \
         works until the next rotation.",
    ),
];

fn create_user(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let role = request.get::<Role>(name)?;
    let role = role.ok_or_else(|| RequestError::invalid("unknown role"))?;
    let connection = Connection::load(request, &role.db_name)?;
    connection.check_role(name)?;

    let server = connection.server(request, &role.db_name);
    let templates = statement_list::decode(&role.creation_statements);
    let username = new_username(request, &connection, name)?;

    // A name that is taken must never get a lease, because revoking that lease after a crash would
    // drop someone else's user.
    let operation = DatabaseOperation::CheckNameIsFree {
        name: username.clone(),
        creation: templates.clone(),
    };
    let check = DatabaseCall {
        server: server.clone(),
        operation,
    };
    request.call_database(check)?.check()?;

    let password =
        connection.new_password(&request.scope, &role.password_policy, request.random)?;

    let path = format!("{}/creds/{name}", request.mount.path.as_str());
    let path = Path::parse(&path).map_err(|error| RequestError::argument("path", error))?;
    let user = IssuedUser {
        name: username.clone(),
        revocation: role.revocation_statements.clone(),
        renewal: role.renew_statements.clone(),
        creation: if connection.plugin().has_transactional_ddl {
            Vec::new()
        } else {
            templates.clone()
        },
    };

    let mount = request.mount;
    let new_credential = NewCredential {
        path,
        mount,
        connection: &role.db_name,
        data: Secret::new(user.encode_to_vec()),
        ttl: TtlRequest::new(optional_ttl(role.default_ttl)),
        max_ttl: optional_ttl(role.max_ttl),
        renewable: true,
        late_creation_ms: 0,
    };

    let statements = Statements {
        templates,
        name: username.clone(),
        password: Some(password.clone()),
        sends_plaintext_password: connection.sends_plaintext_password,
        // Set below, from the lease's TTL.
        ttl: None,
    };
    let granted = request.issue(new_credential, |lease| DatabaseCall {
        server,
        operation: DatabaseOperation::Run(Statements {
            ttl: lease.ttl,
            ..statements
        }),
    })?;

    let data = json!({ "username": username, "password": password.expose() });
    Ok(Reply {
        warnings: granted.warnings,
        lease: Some(granted.info),
        ..Reply::json(data.to_string())
    })
}

/// Generates the name of a new user. When the request is planned again, returns the name that the
/// database has already checked.
fn new_username(
    request: &mut Request<'_>,
    connection: &Connection,
    role: &str,
) -> Result<String, RequestError> {
    let mut calls = request.calls.completed_database_calls();
    let checked = calls.find_map(|call| match &call.operation {
        DatabaseOperation::CheckNameIsFree { name, .. } => Some(name.clone()),
        _ => None,
    });
    if let Some(name) = checked {
        return Ok(name);
    }

    let display_name = request
        .caller
        .map_or("", |caller| caller.entry().record().display_name.as_str());
    let params = username::UsernameParams {
        plugin: connection.plugin(),
        display_name,
        role,
        now: request.context.now,
    };
    username::render(connection.template(), &params, request.random)
        .map_err(|problem| RequestError::argument("username_template", problem))
}

/// Returns the connections in one page of the mount's records, and the cursor for the next page.
fn scan_connections(
    scope: &Scope<'_>,
    after: Option<BackendKey>,
) -> Result<ScanPage<DatabaseServer>, RequestError> {
    let rows = rotation::read_record_page(scope, after)?;
    let mut servers = Vec::new();
    for row in rows.iter().filter(|row| row.key.kind == Connection::KIND) {
        let connection: Connection = records::decode(&row.value)?;
        servers.push(connection.server(scope, &row.value.name));
    }
    Ok((servers, rows.last().map(|row| row.key)))
}

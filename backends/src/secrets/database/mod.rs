//! database: users of databases, each on a lease. PostgreSQL is the one that is known.

mod change;
mod connection;
mod role;
mod rotation;
mod settings;
mod statement_list;
mod static_role;
mod unsupported;
mod url;
mod username;

#[cfg(test)]
mod field_tests;
#[cfg(test)]
mod tests;

use prost::Message;
use serde_json::json;
use tenure_core::{
    lease::credential::NewCredential,
    refusal::Refusal,
    state::{BackendKey, CredentialRecord, Credentials, ReadError, Table},
    types::{Path, Secret, Ttl, TtlRequest},
};

pub(crate) use self::rotation::{begin_due, due, finish};
use self::{connection::Connection, role::Role, rotation::check_server};
use crate::{
    backend::{Backend, Endpoint, Kind, Reply, Verb},
    postgres::{EndedUser, PostgresCall, PostgresServer, PostgresWork, Statements},
    records::{self, Record},
    refusals::NO_SUCH_PATH,
    request::{Request, Scope},
};

/// Gives a user more time.
const RENEW: &str = r#"ALTER ROLE "{{name}}" VALID UNTIL '{{expiration}}'"#;

/// The engine.
pub static BACKEND: Backend = Backend {
    name: "database",
    kind: Kind::Secrets,
    version: None,
    built_in: false,
    help: "Makes users of PostgreSQL databases, each with a password of its own and on a lease: when that ends, the \
           user is dropped, and its sessions end. A connection says where the database is, a role which rights its \
           users have.",
    endpoints: &[
        Endpoint::new(
            Verb::List,
            "config",
            connection::list,
            "Lists the names of all connections.",
        ),
        Endpoint::new(
            Verb::Read,
            "config/{name}",
            connection::read,
            "Reads a connection, without its password.",
        ),
        Endpoint {
            fields: connection::FIELDS,
            exists: Some(connection::exists),
            ..Endpoint::new(
                Verb::Write,
                "config/{name}",
                connection::write,
                "Makes a connection, or changes what is given.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "config/{name}",
            connection::delete,
            "Deletes a connection, unless users that it has made are still there.",
        ),
        Endpoint::new(
            Verb::List,
            "roles",
            role::list,
            "Lists the names of all roles.",
        ),
        Endpoint::new(Verb::Read, "roles/{name}", role::read, "Reads a role."),
        Endpoint {
            fields: role::FIELDS,
            exists: Some(role::exists),
            ..Endpoint::new(
                Verb::Write,
                "roles/{name}",
                role::write,
                "Makes a role, or changes what is given.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "roles/{name}",
            role::delete,
            "Deletes a role. Users that it has made live on, and are renewed and ended as it said.",
        ),
        Endpoint::new(
            Verb::Read,
            "creds/{name}",
            create_user,
            "Makes a user with the rights of a role, on a lease.",
        ),
        Endpoint::new(
            Verb::Write,
            "rotate-root/{name}",
            rotation::rotate_root,
            "Gives the user of a connection a new password, which nobody is shown.",
        ),
        Endpoint::new(
            Verb::Write,
            "reset/{name}",
            rotation::reset,
            "Ends the sessions of a connection; whoever needs one opens it anew.",
        ),
        Endpoint::new(
            Verb::List,
            "static-roles",
            static_role::list,
            "Lists the names of all static roles.",
        ),
        Endpoint {
            fields: static_role::READ_FIELDS,
            ..Endpoint::new(
                Verb::Read,
                "static-roles/{name}",
                static_role::read,
                "Reads a static role, without its password.",
            )
        },
        Endpoint {
            fields: static_role::FIELDS,
            exists: Some(static_role::exists),
            ..Endpoint::new(
                Verb::Write,
                "static-roles/{name}",
                static_role::write,
                "Takes over a user that is there: its password is changed now, and from then on by itself.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "static-roles/{name}",
            static_role::delete,
            "Deletes a static role. Its user keeps the password that it has.",
        ),
        Endpoint {
            fields: static_role::READ_FIELDS,
            ..Endpoint::new(
                Verb::Read,
                "static-creds/{name}",
                static_role::credentials,
                "Reads the password of a static role.",
            )
        },
        Endpoint::new(
            Verb::Write,
            "rotate-role/{name}",
            static_role::rotate,
            "Changes the password of a static role now.",
        ),
    ],
    no_such_path: NO_SUCH_PATH,
    logins: None,
    periodic: None,
};

/// What is to be known of a user to renew and to end it, whatever becomes of its role.
#[derive(prost::Message)]
struct User {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    revocation: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    renewal: Vec<String>,
}

impl User {
    fn of(record: &CredentialRecord) -> Result<Self, Refusal> {
        let user = Self::decode(record.data.expose().as_slice());
        let malformed = ReadError::Malformed {
            table: Credentials::NAME,
        };
        Ok(user.map_err(|_| malformed)?)
    }
}

fn create_user(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let name = request.segment("name");
    let role = request.get::<Role>(name)?;
    let role = role.ok_or_else(|| Refusal::invalid("unknown role"))?;
    let connection = Connection::of(request, &role.connection)?;
    connection.check_role(name)?;
    let server = connection.server(request, &role.connection);
    check_server(request, &server)?;
    let display_name = request
        .caller
        .map_or("", |caller| caller.entry().record().display_name.as_str());
    let about = username::About {
        display_name,
        role: name,
        now: request.context.now,
    };
    let username = username::render(connection.template(), &about, request.random);
    let username = username.map_err(|problem| Refusal::argument("username_template", problem))?;
    let password =
        connection.new_password(&request.scope, &role.password_policy, request.random)?;
    let path = format!("{}/creds/{name}", request.mount.path.as_str());
    let path = Path::parse(&path).map_err(|error| Refusal::argument("path", error))?;
    let user = User {
        name: username.clone(),
        revocation: role.revocation.clone(),
        renewal: role.renewal.clone(),
    };
    let mount = request.mount;
    let new = NewCredential {
        path,
        mount,
        connection: &role.connection,
        data: Secret::new(user.encode_to_vec()),
        ttl: TtlRequest::new(role.default_ttl()),
        max_ttl: role.max_ttl(),
        renewable: true,
    };
    let statements = Statements {
        texts: statement_list::decode(&role.creation),
        name: username.clone(),
        password: Some(password.clone()),
        is_plain: connection.is_plain,
        // That of the lease, once it is known.
        ttl: None,
    };
    let granted = request.issue(new, |lease| PostgresCall {
        server,
        work: PostgresWork::Run(Statements {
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

/// The connections on a page of the mount's records.
pub(crate) fn servers(
    scope: &Scope<'_>,
    after: Option<BackendKey>,
) -> Result<(Vec<PostgresServer>, Option<BackendKey>), Refusal> {
    let rows = rotation::page(scope, after)?;
    let mut servers = Vec::new();
    for row in rows.iter().filter(|row| row.key.kind == Connection::KIND) {
        let connection: Connection = records::decode(&row.value)?;
        servers.push(connection.server(scope, &row.value.name));
    }
    Ok((servers, rows.last().map(|row| row.key)))
}

/// The call that gives a user so much time from now on.
pub(crate) fn renew(
    scope: &Scope<'_>,
    record: &CredentialRecord,
    ttl: Ttl,
) -> Result<PostgresCall, Refusal> {
    let user = User::of(record)?;
    let connection = Connection::of(scope, &record.connection)?;
    let mut texts = statement_list::decode(&user.renewal);
    if texts.is_empty() {
        texts.push(RENEW.to_owned());
    }
    Ok(PostgresCall {
        server: connection.server(scope, &record.connection),
        work: PostgresWork::Run(Statements {
            texts,
            name: user.name,
            password: None,
            is_plain: false,
            ttl: Some(ttl),
        }),
    })
}

/// Where a user is to be ended, and how.
pub(crate) fn end(
    scope: &Scope<'_>,
    record: &CredentialRecord,
) -> Result<(PostgresServer, EndedUser), Refusal> {
    let user = User::of(record)?;
    let connection = Connection::of(scope, &record.connection)?;
    let lease = record.lease.text();
    let source = lease
        .rsplit_once('/')
        .map_or(lease.as_str(), |(path, _)| path);
    let ended = EndedUser {
        source: source.to_owned(),
        is_retry: record.refusals > 0,
        name: user.name,
        texts: statement_list::decode(&user.revocation),
    };
    Ok((connection.server(scope, &record.connection), ended))
}

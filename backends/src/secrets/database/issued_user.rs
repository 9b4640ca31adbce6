//! Renews and revokes leased users. A user follows its role while the role exists and names the
//! user's connection. Otherwise the copy in its lease applies.

use std::collections::BTreeSet;

use prost::Message;
use tenure_core::{
    lease::credential::RoleTtls,
    request_error::RequestError,
    state::{CredentialRecord, Credentials, ReadError, Table},
    types::Ttl,
};

use super::{connection::Connection, role::Role, statement_list};
use crate::{
    database::{DatabaseCall, DatabaseOperation, DatabaseUserRevocation, Statements},
    external_call::ExternalCalls,
    hooks::{self, CredentialRevocation},
    request::Scope,
    secrets::settings::optional_ttl,
};

const NAME: &str = "{{name}}";
/// Another spelling of [`NAME`].
const USERNAME: &str = "{{username}}";
/// A revocation statement without effect. The driver disables the account before it runs one.
const KEEP_DISABLED: &str = "SELECT 1";

/// The data needed to renew and revoke a user, even if its role is deleted.
#[derive(prost::Message)]
pub(super) struct IssuedUser {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, repeated, tag = "2")]
    pub revocation: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub renewal: Vec<String>,
    /// The decoded creation statements. Empty for a database with transactional DDL, such as
    /// PostgreSQL.
    #[prost(string, repeated, tag = "4")]
    pub creation: Vec<String>,
}

impl IssuedUser {
    pub fn from_record(record: &CredentialRecord) -> Result<Self, RequestError> {
        let user = Self::decode(record.data.expose().as_slice());
        let malformed = ReadError::Malformed {
            table: Credentials::NAME,
        };
        Ok(user.map_err(|_| malformed)?)
    }
}

/// Returns the role that a user follows, if there is one.
fn current_role(
    scope: &Scope<'_>,
    record: &CredentialRecord,
) -> Result<Option<Role>, RequestError> {
    let role = scope.get::<Role>(&hooks::role_name(record))?;
    Ok(role.filter(|role| role.db_name == record.connection))
}

/// Returns the TTLs for a user's renewal.
pub(super) fn ttls(
    scope: &Scope<'_>,
    record: &CredentialRecord,
    issued: RoleTtls,
) -> Result<RoleTtls, RequestError> {
    Ok(
        current_role(scope, record)?.map_or(issued, |role| RoleTtls {
            default: optional_ttl(role.default_ttl),
            max: optional_ttl(role.max_ttl),
        }),
    )
}

/// Makes a user valid for `ttl` from now.
pub(super) fn renew(
    scope: &Scope<'_>,
    record: &CredentialRecord,
    ttl: Ttl,
    calls: &ExternalCalls,
) -> Result<(), RequestError> {
    let user = IssuedUser::from_record(record)?;
    let connection = Connection::load(scope, &record.connection)?;
    let statements =
        current_role(scope, record)?.map_or(user.renewal, |role| role.renew_statements);

    let call = DatabaseCall {
        server: connection.server(scope, &record.connection),
        operation: DatabaseOperation::Run(Statements {
            templates: statement_list::decode(&statements),
            name: user.name,
            password: None,
            sends_plaintext_password: false,
            ttl: Some(ttl),
        }),
    };
    calls.call_database(call)?.check()
}

/// Returns the database server on which to revoke a user, and how to revoke the user.
pub(super) fn revocation(
    scope: &Scope<'_>,
    record: &CredentialRecord,
) -> Result<CredentialRevocation, RequestError> {
    let user = IssuedUser::from_record(record)?;
    let connection = Connection::load(scope, &record.connection)?;

    let original = statement_list::decode(&user.revocation);
    let templates = match current_role(scope, record)? {
        Some(role) => statement_list::decode(&role.revocation_statements),
        None => original.clone(),
    };

    // Roles with the same path in two namespaces must not share the owner of their users' objects.
    let issuing_path = [record.namespace.path(), record.lease.path().as_str()].concat();
    let mut revocation = DatabaseUserRevocation {
        issuing_path: record.namespace.id().qualify(issuing_path),
        is_retry: record.failures > 0,
        name: user.name,
        templates,
        creation: user.creation,
        hosts: Vec::new(),
        companions: Vec::new(),
    };

    if revocation.templates != original {
        revocation.companions = companions(&revocation, &original);
    }

    let server = connection.server(scope, &record.connection);
    Ok(CredentialRevocation::Database(server, revocation))
}

/// Returns the revocations of the further accounts that a user's original statements may refer to.
/// One is dropped if those statements dropped it and the current ones omit it. Any other is disabled.
fn companions(user: &DatabaseUserRevocation, original: &[String]) -> Vec<DatabaseUserRevocation> {
    let original = original.join(";");
    let dropped: BTreeSet<_> = original
        .split(';')
        .filter(|statement| drops_account(statement))
        .flat_map(derived_names)
        .collect();
    let current = derived_names(&user.templates.join(";"));

    let companion = |pattern: &String| {
        // The MySQL driver finds an account's hosts next to the placeholder.
        let rename = |statement: &String| statement.replace(USERNAME, NAME).replace(pattern, NAME);
        let templates = if dropped.contains(pattern) && !current.contains(pattern) {
            Vec::new()
        } else {
            vec![KEEP_DISABLED.to_owned()]
        };

        DatabaseUserRevocation {
            name: pattern.replace(NAME, &user.name),
            templates,
            creation: user.creation.iter().map(rename).collect(),
            ..user.clone()
        }
    };

    derived_names(&original).iter().map(companion).collect()
}

fn drops_account(statement: &str) -> bool {
    let statement = statement.to_lowercase();
    let words: Vec<_> = statement.split_whitespace().collect();

    matches!(words[..], ["drop", "role" | "user", ..])
}

/// Returns the names that SQL builds from the user's, such as `{{name}}_ro`.
fn derived_names(sql: &str) -> BTreeSet<String> {
    let sql = sql.replace(USERNAME, NAME);
    let is_plain = |c: char| c.is_alphanumeric() || "{}_-$".contains(c);

    let words = sql.split(|c| !is_plain(c));
    let quoted = sql
        .split(['"', '\'', '`'])
        .filter(|text| text.chars().all(|c| is_plain(c) || ".@+:/#".contains(c)));

    words
        .chain(quoted)
        .filter(|name| name.contains(NAME) && *name != NAME)
        .map(str::to_owned)
        .collect()
}

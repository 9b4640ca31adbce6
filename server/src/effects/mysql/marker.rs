//! Marks the accounts that Tenure creates, so that it can recognize them if their leases are lost.
//!
//! A marker is `tenure:<cluster ID>:<connection>:<name hash><host hash>`. Because it names its
//! account, a copy of a leased account or a renamed one never counts as marked. MySQL stores the
//! marker in an attribute of the account. MariaDB has no attributes, so there the marker is the name
//! of a role, which has no privileges and is not granted to the account.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use tenure_core::state::ConnectionKey;
use tokio::time::Instant;

use super::{
    accounts,
    session::{Session, SessionError, code},
};
use crate::effects::driver::ClusterId;

/// Returns the start of a string's SHA-256 hash in hex, as `LEFT(SHA2(text, 256), digits)` does.
fn hash(text: &str, digits: usize) -> String {
    let hash = hex::encode(digest(&SHA256, text.as_bytes()));
    format!("{hash:.digits$}")
}

/// Returns the part of a marker that identifies the connection. Hashes are shortened, because a
/// role's name can be limited to 80 characters.
fn connection_part(connection: &ConnectionKey) -> String {
    format!(":{:.12}:", hex::encode(connection.name.as_bytes()))
}

/// Returns the start that the markers of one cluster and connection share.
fn prefix(cluster: Option<ClusterId>, connection: &ConnectionKey) -> String {
    let cluster = cluster.map(hex::encode).unwrap_or_default();
    format!("tenure:{cluster}{}", connection_part(connection))
}

/// Returns the part of a marker that identifies the user name.
fn name_part(name: &str) -> String {
    hash(name, 16)
}

/// Returns the end of a marker, which identifies the account.
fn account_part(name: &str, host: &str) -> String {
    name_part(name) + &hash(host, 8)
}

/// Marks a new user's accounts. If the server rejects that, the user stays usable without a marker.
pub(super) async fn add(
    session: &mut Session,
    (cluster, connection): (Option<ClusterId>, &ConnectionKey),
    (name, hosts): (&str, &[String]),
    deadline: Instant,
) -> Result<(), SessionError> {
    for host in hosts {
        let marker = prefix(cluster, connection) + &account_part(name, host);
        let sql = if session.is_mariadb {
            format!("CREATE ROLE IF NOT EXISTS `{marker}`")
        } else {
            format!(
                r#"ALTER USER {} ATTRIBUTE '{{"tenure": "{marker}"}}'"#,
                accounts::quote(name, host)
            )
        };

        match session.run(&sql, deadline).await {
            Err(SessionError::Rejected(Some(code::SYNTAX_ERROR), _)) => {}
            Err(SessionError::Rejected(_, problem)) => tracing::warn!(
                problem,
                "failed to mark a database user; it will not be dropped if its lease is lost"
            ),
            result => drop(result?),
        }
    }

    Ok(())
}

/// Removes the markers of a revoked user, so that an account that its revocation statements keep is
/// not dropped later. `kept_hosts` are the hosts of those accounts. The cluster ID is not compared,
/// because the lease may come from another cluster's snapshot.
pub(super) async fn remove(
    session: &mut Session,
    connection: &ConnectionKey,
    (name, kept_hosts): (&str, &[String]),
    deadline: Instant,
) -> Result<(), SessionError> {
    let mut statements = Vec::new();
    if session.is_mariadb {
        let pattern = format!(
            "tenure:%{}{}%",
            connection_part(connection),
            name_part(name)
        );
        let query = |column, table| {
            format!("SELECT DISTINCT {column} FROM {table} WHERE {column} LIKE '{pattern}'")
        };
        let roles = match session.run(&query("User", "mysql.user"), deadline).await {
            // Every admin can see the roles that it has created.
            Err(error) if error.is_one_of(&code::ACCESS_DENIED) => {
                let query = query("ROLE_NAME", "information_schema.APPLICABLE_ROLES");
                session.run(&query, deadline).await?
            }
            roles => roles?,
        };

        let roles = roles.into_iter().flatten();
        statements.extend(roles.map(|role| format!("DROP ROLE `{}`", role.replace('`', "``"))));
    } else if !kept_hosts.is_empty() {
        let kept = accounts::quote_all(name, kept_hosts, "");
        statements.push(format!(
            r#"ALTER USER {kept} ATTRIBUTE '{{"tenure": null}}'"#
        ));
    }

    for sql in statements {
        match session.run(&sql, deadline).await {
            Err(error) if error.code() == Some(code::SYNTAX_ERROR) => {}
            result => drop(result?),
        }
    }

    Ok(())
}

/// Returns the name and host of each account that this cluster created through the connection.
pub(super) async fn list(
    session: &mut Session,
    (cluster, connection): (Option<ClusterId>, &ConnectionKey),
    deadline: Instant,
) -> Result<Vec<(String, String)>, SessionError> {
    let markers = if session.is_mariadb {
        "IF(is_role = 'Y', User, '')"
    } else {
        "JSON_UNQUOTE(JSON_EXTRACT(User_attributes, '$.metadata.tenure'))"
    };
    let query = format!("SELECT User, Host, {markers} FROM mysql.user");

    match session.run(&query, deadline).await {
        Ok(rows) => Ok(marked_accounts(&rows, &prefix(cluster, connection))),
        Err(error) if error.is_one_of(&code::ACCESS_DENIED) => Err(error.map_message(|_| {
            "the admin needs SELECT on mysql.user to find the users without a lease".to_owned()
        })),
        Err(error) if error.is_one_of(&code::NO_SUCH_COLUMN_OR_FUNCTION) => {
            tracing::warn!(
                "MySQL before 8.0.21 cannot mark accounts; drop the users without a lease by hand"
            );
            Ok(Vec::new())
        }
        Err(error) => Err(error),
    }
}

/// Selects the accounts that have a marker with this prefix, from rows of name, host and marker.
fn marked_accounts(rows: &[Vec<String>], prefix: &str) -> Vec<(String, String)> {
    let markers: BTreeSet<&str> = rows
        .iter()
        .filter_map(|row| row.get(2)?.strip_prefix(prefix))
        .collect();
    let accounts = rows.iter().filter_map(|row| {
        let [name, host, _] = row.as_slice() else {
            return None;
        };
        // Names are put into SQL strings, and Tenure generates none with these characters.
        let is_marked =
            !name.contains(['\'', '\\']) && markers.contains(account_part(name, host).as_str());
        is_marked.then(|| (name.clone(), host.clone()))
    });
    accounts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_applies_only_to_its_own_account() {
        let marker = |prefix: &str, name| format!("{prefix}{}", account_part(name, "%"));
        let rows = [
            ("leased", "%", marker("ours:", "leased")),
            ("leased", "10.%", String::new()),
            ("Leased", "%", String::new()),
            ("copy", "%", marker("ours:", "leased")),
            ("foreign", "%", marker("theirs:", "foreign")),
            ("a'b", "%", marker("ours:", "a'b")),
        ];
        let rows = rows.map(|(name, host, marker)| vec![name.to_owned(), host.to_owned(), marker]);
        let expected = ("leased".to_owned(), "%".to_owned());
        assert_eq!(marked_accounts(&rows, "ours:"), [expected]);
    }

    #[test]
    fn the_marker_format_is_frozen() {
        let connection = ConnectionKey {
            mount: tenure_core::types::MountId::from_slice(&[1; 16]).unwrap(),
            name: tenure_core::barrier::NameHash::ROOT,
        };
        assert_eq!(
            prefix(Some([0xab; 16]), &connection) + &account_part("abc", ""),
            format!(
                "tenure:{}:000000000000:ba7816bf8f01cfeae3b0c442",
                "ab".repeat(16)
            )
        );
    }
}

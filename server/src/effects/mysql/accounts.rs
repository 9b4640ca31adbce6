//! Finds and changes the accounts of a MySQL user. An account is a name and a host pattern, so one
//! user can have several. The name has been checked to contain no quote or backslash.

use tokio::time::Instant;

use super::{
    script::{self, Statement},
    session::{Session, SessionError, code},
};

/// The hosts for which creation statements create a user's accounts.
pub(super) struct CreatedHosts {
    named: Vec<String>,
    /// Whether the statements can also create accounts that they do not name, as a procedure can.
    is_open_ended: bool,
}

impl CreatedHosts {
    pub fn from_statements(creation: &[String], session: &Session) -> Self {
        let statements = script::split(creation, session.has_backslash_escapes);
        let mut named: Vec<_> = statements.iter().flat_map(Statement::hosts).collect();
        named.sort_unstable();
        named.dedup();
        Self {
            is_open_ended: named.is_empty() || statements.iter().any(Statement::is_indirect),
            named,
        }
    }

    pub fn from_hosts(hosts: &[String]) -> Self {
        Self {
            named: hosts.to_vec(),
            is_open_ended: false,
        }
    }

    pub fn contains(&self, host: &str) -> bool {
        // MariaDB stores an empty host as `%`.
        let is_same = |named: &String| named == host || (named.is_empty() && host == "%");
        self.is_open_ended || self.named.iter().any(is_same)
    }

    /// Returns the hosts of all accounts with this name. If the admin (the user that Tenure logs in
    /// as) cannot read `mysql.user`, only the accounts that the creation statements name are found.
    pub async fn find_accounts(
        &self,
        session: &mut Session,
        name: &str,
        deadline: Instant,
    ) -> Result<Vec<String>, SessionError> {
        if let Some(hosts) = list(session, name, deadline).await? {
            return Ok(hosts);
        }
        if self.named.is_empty() {
            let problem = "the creation statements do not name the account's host, so the admin \
                 needs SELECT on mysql.user to find it";
            return Err(problem.to_owned().into());
        }
        let mut hosts = Vec::new();
        for host in &self.named {
            if exists(session, name, host, deadline).await? {
                hosts.push(host.clone());
            }
        }
        Ok(hosts)
    }
}

/// Returns the hosts of all accounts with this name, or `None` if the admin cannot read them.
pub(super) async fn list(
    session: &mut Session,
    name: &str,
    deadline: Instant,
) -> Result<Option<Vec<String>>, SessionError> {
    let query = format!("SELECT Host FROM mysql.user WHERE User = '{name}'");
    match session.run(&query, deadline).await {
        Ok(rows) => Ok(Some(rows.into_iter().flatten().collect())),
        Err(error) if error.is_one_of(&code::ACCESS_DENIED) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns whether an account exists. This needs only the `CREATE USER` privilege: `ALTER USER`
/// without options changes nothing, and fails for a missing account.
pub(super) async fn exists(
    session: &mut Session,
    name: &str,
    host: &str,
    deadline: Instant,
) -> Result<bool, SessionError> {
    let probe = format!("ALTER USER {}", quote(name, host));
    match session.run(&probe, deadline).await {
        Ok(_) => Ok(true),
        Err(error) if error.code() == Some(code::ACCOUNT_OPERATION_FAILED) => Ok(false),
        Err(error) if error.code() == Some(code::NAME_TOO_LONG) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns an account as SQL.
pub(super) fn quote(name: &str, host: &str) -> String {
    format!(
        "`{}`@`{}`",
        name.replace('`', "``"),
        host.replace('`', "``")
    )
}

/// Returns a user's accounts as an SQL list, each followed by `suffix`.
pub(super) fn quote_all(name: &str, hosts: &[String], suffix: &str) -> String {
    hosts
        .iter()
        .map(|host| quote(name, host) + suffix)
        .collect::<Vec<_>>()
        .join(", ")
}

/// Prevents new logins to the accounts.
pub(super) async fn lock(
    session: &mut Session,
    name: &str,
    hosts: &[String],
    deadline: Instant,
) -> Result<(), SessionError> {
    if !hosts.is_empty() {
        let sql = format!("ALTER USER {} ACCOUNT LOCK", quote_all(name, hosts, ""));
        session.run(&sql, deadline).await?;
    }
    Ok(())
}

/// Drops the accounts. Their sessions stay open.
pub(super) async fn remove(
    session: &mut Session,
    name: &str,
    hosts: &[String],
    deadline: Instant,
) -> Result<(), SessionError> {
    if !hosts.is_empty() {
        let sql = format!("DROP USER {}", quote_all(name, hosts, ""));
        session
            .run(&sql, deadline)
            .await
            .map_err(with_definer_hint)?;
    }
    Ok(())
}

/// Adds the remedy to MySQL's error for dropping an account that has defined a stored object.
pub(super) fn with_definer_hint(error: SessionError) -> SessionError {
    error.map_message(|problem| {
        if problem.contains("as a definer account") {
            format!(
                "{problem} Drop the user's views and stored programs, or grant \
             ALLOW_NONEXISTENT_DEFINER (MySQL 8.0: SET_USER_ID) to the admin"
            )
        } else {
            problem
        }
    })
}

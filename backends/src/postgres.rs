//! What is asked of PostgreSQL servers. Statements are those that users have written, with places for a name, a password
//! and an end: whoever carries a call out fills them in.

use tenure_core::{
    state::ConnectionKey,
    types::{Secret, Ttl},
};

/// A call to a server. It has no `Debug`: it holds secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct PostgresCall {
    /// Which server, and as whom.
    pub server: PostgresServer,
    /// What is done there.
    pub work: PostgresWork,
}

/// A server, and how to log in there.
#[derive(Clone, PartialEq, Eq)]
pub struct PostgresServer {
    /// Whose connections these are.
    pub connection: ConnectionKey,
    /// Its address, with places for name and password.
    pub url: String,
    /// The name to log in with.
    pub username: String,
    /// The password to log in with.
    pub password: Secret<String>,
    /// The one to log in with if that is refused: it is being changed, and this may be in force by now.
    pub next_password: Option<Secret<String>>,
    /// Certificates in PEM of who may have signed that of the server; empty: those of the system.
    pub authorities: String,
    /// Certificate and key in PEM that are shown to the server; empty: none.
    pub certificate: Secret<String>,
    /// Most connections at a time.
    pub connections_max: u32,
}

/// What is done.
#[derive(Clone, PartialEq, Eq)]
pub enum PostgresWork {
    /// Nothing: that one can log in is all there is to know.
    LogIn,
    /// The same, for a server that nobody uses yet: no session is kept.
    Try,
    /// Like `Try`, and also checks that the user can revoke the users that the connection has created.
    CheckAdmin,
    /// These statements, in one transaction.
    Run(Statements),
}

/// Statements about one user.
#[derive(Clone, PartialEq, Eq)]
pub struct Statements {
    /// The statements, with places.
    pub texts: Vec<String>,
    /// The user's name.
    pub name: String,
    /// The password that it gets.
    pub password: Option<Secret<String>>,
    /// Whether the server is sent the password itself, and not what it keeps of it.
    pub is_plain: bool,
    /// For how long from now on the user may log in.
    pub ttl: Option<Ttl>,
}

/// A user that is to be ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedUser {
    /// Its name.
    pub name: String,
    /// Its revocation statements, with placeholders. Without any, its objects are reassigned and it is dropped.
    pub texts: Vec<String>,
    /// The path that issued it. The objects of users from the same path are reassigned to the same owner.
    pub source: String,
    /// Whether an earlier attempt to revoke it failed.
    pub is_retry: bool,
}

impl PostgresCall {
    /// Whether it does for another call, too: a user that was given more time than is left now has enough.
    pub fn covers(&self, other: &Self) -> bool {
        match (&self.work, &other.work) {
            (PostgresWork::Run(done), PostgresWork::Run(wanted)) => {
                let is_same = |one: &Statements, other: &Statements| {
                    (&one.texts, &one.name, &one.password, one.is_plain)
                        == (&other.texts, &other.name, &other.password, other.is_plain)
                };
                self.server == other.server && is_same(done, wanted) && done.ttl >= wanted.ttl
            }
            _ => self == other,
        }
    }
}

/// What came of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PostgresAnswer {
    /// It is done.
    Done,
    /// The server has refused, for this reason: nothing was changed.
    Refused(String),
    /// The server wasn't reached, or the connection broke, for this reason.
    Unreachable(String),
}

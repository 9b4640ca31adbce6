//! A session with a PostgreSQL server. One that is left in the middle of something is cut: the server undoes what it
//! didn't finish.

use std::{error::Error as _, time::Duration};

use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tenure_backends::postgres::{EndedUser, PostgresServer, Statements};
use tenure_core::{barrier::NameChain, types::Secret};
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout, timeout_at},
};
use tokio_postgres::{
    Client, NoTls, SimpleQueryMessage,
    error::{Severity, SqlState},
    tls::MakeTlsConnect,
};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::{
    address::{Address, Stream},
    statements,
};
use crate::{
    effects::{http_client::trusting, https::authorities, orphans::Marked},
    limits::{DATABASE_CONNECT_MS_MAX, DATABASE_IDLE_MS_MAX, DATABASE_SESSION_ENDED_USERS_MAX},
};

/// Why something wasn't done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failed {
    /// The server refuses, and has undone what it had begun.
    Refused(String),
    /// The same, because there is a user of this name already.
    Exists(String),
    /// The same, because something isn't there.
    Missing(String),
    /// The same, because it took too long.
    Late(String),
    /// The connection broke, or there was no answer in time: it may have been done, or still be.
    Broken(String),
}

impl Failed {
    /// The reason, for people.
    pub fn into_problem(self) -> String {
        match self {
            Self::Refused(problem)
            | Self::Exists(problem)
            | Self::Missing(problem)
            | Self::Late(problem)
            | Self::Broken(problem) => problem,
        }
    }
}

/// Why nobody is logged in.
pub(super) struct LoginError {
    /// The reason, for people.
    pub problem: String,
    /// Whether it is the password.
    pub is_password: bool,
}

impl From<String> for LoginError {
    fn from(problem: String) -> Self {
        Self {
            problem,
            is_password: false,
        }
    }
}

/// A session that is logged in.
pub(super) struct Session {
    client: Client,
    task: JoinHandle<()>,
    is_busy: bool,
    /// How many users it was to end.
    ended: usize,
    pub since: Instant,
}

impl Drop for Session {
    fn drop(&mut self) {
        // The library would wait for the answer.
        if self.is_busy {
            self.task.abort();
        }
    }
}

impl Session {
    /// Logs in, with the next password where the one that is known is refused.
    pub async fn open(server: &PostgresServer) -> Result<Self, LoginError> {
        let opened = Self::open_with(server, &server.password).await;
        match (&server.next_password, opened) {
            (Some(next), Err(error)) if error.is_password => Self::open_with(server, next).await,
            (_, opened) => opened,
        }
    }

    async fn open_with(
        server: &PostgresServer,
        password: &Secret<String>,
    ) -> Result<Self, LoginError> {
        let address = Address::of(server)?;
        let wait = Duration::from_millis(DATABASE_CONNECT_MS_MAX);
        let logged_in = timeout(wait, log_in(&address, server, password)).await;
        let mut session = logged_in.map_err(|_| "no answer in time".to_owned())??;
        let begin = statements::session();
        let begun = session.run(&begin, Instant::now() + wait).await;
        begun.map_err(Failed::into_problem)?;
        Ok(session)
    }

    /// Whether it can still be used.
    pub fn is_open(&self) -> bool {
        !self.is_busy && !self.client.is_closed() && self.ended < DATABASE_SESSION_ENDED_USERS_MAX
    }

    /// Whether it may be used again: it is open, and somebody used it not long ago.
    pub fn is_fresh(&self) -> bool {
        let most = Duration::from_millis(DATABASE_IDLE_MS_MAX);
        self.is_open() && self.since.elapsed() < most
    }

    /// Runs statements as one transaction.
    pub async fn run(&mut self, text: &str, deadline: Instant) -> Result<(), Failed> {
        self.is_busy = true;
        let done = timeout_at(deadline, self.client.batch_execute(text)).await;
        self.finish(done)
    }

    /// Makes a user with a mark, unless it is too late by the time that the server knows its deadline.
    pub async fn create(
        &mut self,
        (user, mark): (&Statements, &str),
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> Result<(), Failed> {
        self.run(&statements::deadline(), deadline).await?;
        if !is_in_time() {
            return Err(Failed::Refused("it took too long".to_owned()));
        }
        self.run(&statements::create(user, mark), deadline).await
    }

    /// Waits for whoever changes a user now, and then sets a password, if there is one to set, unless it is too late by
    /// the time that the server knows its deadline.
    pub async fn rotate(
        &mut self,
        user: Option<&Statements>,
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> Result<(), Failed> {
        let turn = self.run(statements::wait(), deadline).await;
        // Whoever is at it may be an attempt before this one.
        turn.map_err(|failed| Failed::Broken(failed.into_problem()))?;
        let Some(user) = user else {
            return Ok(());
        };
        self.run(&statements::deadline(), deadline).await?;
        if !is_in_time() {
            return Err(Failed::Refused("it took too long".to_owned()));
        }
        self.run(&statements::set_password(user), deadline).await
    }

    /// Ends users in one transaction, and says why they aren't gone, if they aren't.
    ///
    /// # Errors
    /// It isn't their turn in time, for which they can do nothing.
    pub async fn end(
        &mut self,
        users: &[EndedUser],
        deadline: Instant,
    ) -> Result<Option<String>, String> {
        let turn = self.run(statements::wait(), deadline).await;
        turn.map_err(Failed::into_problem)?;
        self.ended += users.len();
        let Err(failed) = self.lock_out_and_end(users, deadline).await else {
            return Ok(None);
        };
        // Who had the lock found no such user; or it is something else that is missing.
        if let (Failed::Missing(_), [user]) = (&failed, users)
            && self.exists(&user.name, deadline).await == Ok(false)
        {
            return Ok(None);
        }
        Ok(Some(failed.into_problem()))
    }

    async fn lock_out_and_end(
        &mut self,
        users: &[EndedUser],
        deadline: Instant,
    ) -> Result<(), Failed> {
        // A commit of its own: who logs in after it can't, and who did before is found.
        self.run(&statements::lock_out(users), deadline).await?;
        self.run(&statements::take_over(users), deadline).await?;
        self.run(&statements::end(users), deadline).await
    }

    /// A page of the users whose mark begins so, each with the key of its lease.
    pub async fn marked(
        &mut self,
        mark: &str,
        after: &str,
        deadline: Instant,
    ) -> Result<Vec<Marked>, Failed> {
        self.is_busy = true;
        let asked = statements::marked(mark, after);
        let found = timeout_at(deadline, self.client.simple_query(&asked)).await;
        let mut marked = Vec::new();
        let found = found.map(|found| {
            found.map(|messages| {
                marked.extend(messages.into_iter().filter_map(|message| {
                    let SimpleQueryMessage::Row(row) = message else {
                        return None;
                    };
                    let lease = hex::decode(row.get(1)?).ok()?;
                    Some((row.get(0)?.to_owned(), NameChain::from_slice(&lease)?))
                }));
            })
        });
        self.finish(found).map(|()| marked)
    }

    async fn exists(&mut self, name: &str, deadline: Instant) -> Result<bool, Failed> {
        self.is_busy = true;
        let asked = statements::exists(name);
        let found = timeout_at(deadline, self.client.query(asked.as_str(), &[])).await;
        let mut is_there = false;
        let found = found.map(|found| found.map(|rows| is_there = !rows.is_empty()));
        self.finish(found).map(|()| is_there)
    }

    fn finish(
        &mut self,
        done: Result<Result<(), tokio_postgres::Error>, tokio::time::error::Elapsed>,
    ) -> Result<(), Failed> {
        let Ok(done) = done else {
            return Err(Failed::Broken("no answer in time".to_owned()));
        };
        self.is_busy = false;
        let Err(error) = done else { return Ok(()) };
        let Some(refusal) = error.as_db_error() else {
            return Err(Failed::Broken(told(&error)));
        };
        let problem = refusal.message().to_owned();
        // What ends a session may have come behind a commit.
        if refusal.parsed_severity() != Some(Severity::Error) {
            return Err(Failed::Broken(problem));
        }
        Err(match refusal.code() {
            code if *code == SqlState::QUERY_CANCELED => Failed::Late(problem),
            code if code.code() == statements::EXISTS => Failed::Exists(problem),
            code if *code == SqlState::UNDEFINED_OBJECT => Failed::Missing(problem),
            _ => Failed::Refused(problem),
        })
    }
}

async fn log_in(
    address: &Address,
    server: &PostgresServer,
    password: &Secret<String>,
) -> Result<Session, LoginError> {
    let config = address.with_password(password.expose());
    let (stream, host) = address.open().await?;
    let failed = |error: tokio_postgres::Error| LoginError {
        problem: told(&error),
        is_password: error.code() == Some(&SqlState::INVALID_PASSWORD),
    };
    let (client, task) = if address.tls {
        let mut tls = MakeRustlsConnect::new(tls(server)?);
        let tls = MakeTlsConnect::<Stream>::make_tls_connect(&mut tls, &host);
        let tls = tls.map_err(|error| error.to_string())?;
        let (client, connection) = config.connect_raw(stream, tls).await.map_err(failed)?;
        (client, tokio::spawn(async move { drop(connection.await) }))
    } else {
        let (client, connection) = config.connect_raw(stream, NoTls).await.map_err(failed)?;
        (client, tokio::spawn(async move { drop(connection.await) }))
    };
    Ok(Session {
        client,
        task,
        is_busy: false,
        ended: 0,
        since: Instant::now(),
    })
}

fn tls(server: &PostgresServer) -> Result<ClientConfig, String> {
    let config = trusting(authorities(&server.authorities)?)?;
    let own = server.certificate.expose().as_bytes();
    if own.is_empty() {
        return Ok(config.with_no_client_auth());
    }
    let wrong = |_| "tls_certificate: not a certificate and its key in PEM".to_owned();
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(own).collect();
    let key = PrivateKeyDer::from_pem_slice(own).map_err(wrong)?;
    let config = config.with_client_auth_cert(chain.map_err(wrong)?, key);
    config.map_err(|error| format!("tls_certificate: {error}"))
}

/// The word of the server, or what went wrong on the way.
fn told(error: &tokio_postgres::Error) -> String {
    if let Some(refusal) = error.as_db_error() {
        return refusal.message().to_owned();
    }
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }
    text
}

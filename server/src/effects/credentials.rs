//! Credentials in other systems: which system makes and ends one, and what is known of those that are away. `queue` works
//! off what is to be ended.

mod queue;

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tenure_backends::{
    EndedCredential, follow_up::Making, note::Note, postgres::PostgresAnswer, question::Answer,
};
use tenure_core::{
    barrier::NameChain,
    lease::credential::Made,
    quota,
    random::Random,
    state::{ConnectionKey, Txn},
    token::Context,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use zeroize::Zeroizing;

pub use self::queue::start;
use super::{
    aws::Aws,
    postgres::{ClusterId, Databases},
};
use crate::{
    error::Error,
    limits::{DATABASE_RETRY_MS_MAX, DATABASE_RETRY_MS_MIN},
    random::SystemRandom,
    state::State,
};

/// How often it looks for what nobody uses any more.
const SWEEP_EVERY: Duration = Duration::from_secs(60);
/// How long one commit is tried.
const COMMIT_WAIT: Duration = Duration::from_secs(10);

/// What is shared by those who make credentials, who end them, and who wait for that.
#[derive(Default)]
pub struct Credentials {
    /// The databases that they are in.
    pub databases: Databases,
    /// Those that AWS has.
    pub aws: Aws,
    /// Something is to be ended.
    wake: Notify,
    /// Something has ended, or was refused.
    progress: watch::Sender<()>,
    /// Systems that couldn't be reached the last time.
    away: Mutex<Aways>,
}

type Aways = BTreeMap<ConnectionKey, Away>;

/// A system that couldn't be reached.
struct Away {
    at: Instant,
    problem: String,
    /// Until then it isn't tried again.
    until: Instant,
    wait: Duration,
}

/// What came of making a credential. It has no `Debug`: it may hold secrets.
pub enum MadeCredential {
    /// It is there; what the other system has drawn for it, as the text of a JSON object.
    Done(Option<Zeroizing<Vec<u8>>>),
    /// The other system refuses.
    Refused(String),
    /// The other system doesn't answer.
    Unreachable(String),
}

impl Credentials {
    /// Makes a credential, if it is in time when the other system is told. Says also whether there is one now.
    pub async fn make(
        &self,
        (making, lease, cluster): (&Making, &NameChain, Option<ClusterId>),
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> (MadeCredential, Made) {
        match making {
            Making::Aws(making) => self.aws.make(making, is_in_time, deadline).await,
            Making::Postgres(call) => {
                let (answer, made) = self
                    .databases
                    .create(call, (lease, cluster), is_in_time, deadline)
                    .await;
                let answer = match answer {
                    PostgresAnswer::Done => MadeCredential::Done(None),
                    PostgresAnswer::Refused(problem) => MadeCredential::Refused(problem),
                    PostgresAnswer::Unreachable(problem) => MadeCredential::Unreachable(problem),
                };
                (answer, made)
            }
        }
    }

    /// Ends credentials of one connection, and says of each why it isn't gone, if it isn't. The last ones may be left out.
    async fn end(&self, ended: &[EndedCredential]) -> Result<Vec<Option<String>>, String> {
        let (mut servers, mut users, mut aws_users) = (Vec::new(), Vec::new(), Vec::new());
        for credential in ended {
            match credential {
                EndedCredential::Postgres(server, user) => {
                    servers.push(server);
                    users.push(user.clone());
                }
                EndedCredential::Aws(user) => aws_users.push(user.clone()),
            }
        }
        match servers.last() {
            Some(server) => self.databases.end(server, &users).await,
            None => self.aws.end(&aws_users).await,
        }
    }

    /// Apply has written something that is to be ended. Called a moment before that can be read.
    pub fn ended(&self) {
        self.wake.notify_one();
    }

    /// Tells of all that becomes of credentials from now on.
    pub fn progress(&self) -> watch::Receiver<()> {
        self.progress.subscribe()
    }

    /// Somebody waits for the end of credentials there: it is tried now.
    pub fn hurry(&self, connections: &[ConnectionKey]) {
        for connection in connections {
            self.databases.try_again(connection);
            if let Some(away) = self.away().get_mut(connection) {
                away.until = Instant::now();
            }
        }
        self.wake.notify_one();
    }

    /// Why one of these systems couldn't be reached since then, if that is so.
    pub fn away_since(&self, connections: &[ConnectionKey], since: Instant) -> Option<String> {
        let away = self.away();
        let mut away = connections.iter().filter_map(|one| away.get(one));
        let found = away.find(|away| away.at >= since);
        found.map(|away| away.problem.clone())
    }

    /// A system wasn't reached: it is left alone for a while, and others have its place.
    fn not_reached(&self, connection: ConnectionKey, problem: String) {
        let (mut away, at) = (self.away(), Instant::now());
        let most = Duration::from_millis(DATABASE_RETRY_MS_MAX);
        let known = away
            .get(&connection)
            .map(|known| (known.wait * 2).min(most));
        let wait = known.unwrap_or(Duration::from_millis(DATABASE_RETRY_MS_MIN));
        away.insert(
            connection,
            Away {
                at,
                problem,
                until: at + wait,
                wait,
            },
        );
    }

    /// Forgets what nobody uses any more.
    fn sweep(&self) {
        self.databases.sweep();
        // Where there is something to end, it would have been tried again.
        self.away()
            .retain(|_, away| away.until.elapsed() < SWEEP_EVERY);
    }

    fn away(&self) -> MutexGuard<'_, Aways> {
        self.away.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a rule makes of the state.
pub type Rule<'a> = &'a (dyn Fn(Context<'_>, &mut dyn Random) -> Result<Txn, Error> + Sync);

/// Commits what a rule of credentials makes of the state; `false`: there was nothing to write.
///
/// # Errors
/// The state can't be read or written in time.
pub async fn commit(state: &State, rule: Rule<'_>) -> Result<bool, Error> {
    let bounds = state.ttl.load_full();
    let committed = state.commit(Instant::now() + COMMIT_WAIT, |pinned, view, keys| {
        let context = pinned.context(view, keys, &bounds, &(), None);
        let mut txn = rule(context, &mut SystemRandom)?;
        quota::settle(view, &mut txn, &mut SystemRandom)?;
        Ok(Some(txn).filter(|txn| !txn.is_empty()))
    });
    committed.await
}

/// Writes what a call notes before it goes on.
///
/// # Errors
/// The state can't be written in time, or the mount is gone.
pub async fn write_note(state: &State, note: &Note) -> Result<Answer, Error> {
    commit(state, &|context, random| Ok(note.plan(context, random)?)).await?;
    Ok(note.written())
}

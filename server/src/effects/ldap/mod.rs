//! Executes the calls of the LDAP auth method. Each call has its own connection. It fails over to
//! another replica only until the user's password has been sent.

mod account;
mod connection;
pub(super) mod entry;
mod groups;
pub(super) mod message;
mod transport;

use std::{
    collections::HashMap,
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::FutureExt;
use tenure_backends::ldap::{
    LdapAccount, LdapCall, LdapEntry, LdapOutcome, LdapSearch, url::LdapUrl,
};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use self::connection::{Connection, Failure, NO_ATTRIBUTES, NO_SUCH_OBJECT};
use crate::limits::{LDAP_ABANDONED_BIND_MS, LDAP_OUTAGE_MEMORY_MS, LDAP_STALL_MS};

/// The result codes with which directories reject a user: constraintViolation, noSuchObject,
/// invalidDNSyntax, inappropriateAuthentication, invalidCredentials, insufficientAccessRights and
/// unwillingToPerform.
const USER_REJECTED: [u32; 7] = [19, 32, 34, 48, 49, 50, 53];

/// The LDAP client.
#[derive(Default)]
pub(super) struct LdapDriver {
    /// When each replica last failed, by URL. These are tried after the others.
    outages: Mutex<HashMap<String, Instant>>,
}

impl LdapDriver {
    /// Executes a call, and logs the cause of a failure. Once `abandoned` is cancelled, it waits only
    /// for the result of a password that it has sent.
    pub async fn call(
        &self,
        call: &LdapCall,
        deadline: Instant,
        abandoned: &CancellationToken,
    ) -> LdapOutcome {
        // Leave time to report an outage before the request's own deadline.
        let now = Instant::now();
        let deadline = now + deadline.saturating_duration_since(now).mul_f32(0.9);

        let mut urls: Vec<_> = call.server.urls.iter().collect();
        urls.sort_by_cached_key(|url| self.recent_outages().get(&url.to_string()).copied());

        for (index, url) in urls.iter().enumerate() {
            let attempt = Attempt::new(call);
            let started = Instant::now();
            // `ldap3` panics on some malformed responses.
            let run = AssertUnwindSafe(attempt.run(url, urls.len() - index, deadline));
            let mut run = pin!(run.catch_unwind());

            let result = tokio::select! {
                biased;
                () = abandoned.cancelled() => {
                    if started.elapsed() >= Duration::from_millis(LDAP_STALL_MS) {
                        self.record_outage(url, "the client stopped waiting for the server");
                    }
                    if !attempt.is_bind_pending() {
                        return LdapOutcome::Unreachable;
                    }
                    match timeout(Duration::from_millis(LDAP_ABANDONED_BIND_MS), run).await {
                        Ok(result) => result,
                        Err(_) => Ok(Err(Failure::outage("a bind timed out"))),
                    }
                }
                result = &mut run => result,
            };

            let failure = match result {
                Ok(Ok(outcome)) => return outcome,
                Ok(Err(failure)) => failure,
                Err(_) => Failure::outage("the response is malformed"),
            };
            if !failure.is_outage {
                tracing::warn!(%url, problem = failure.problem, "LDAP request failed");
                return LdapOutcome::Failed;
            }

            self.record_outage(url, &failure.problem);
            if attempt.is_bind_pending() {
                return LdapOutcome::BindInterrupted;
            } else if attempt.has_sent_password() {
                break;
            }
        }

        LdapOutcome::Unreachable
    }

    fn record_outage(&self, url: &LdapUrl, problem: &str) {
        tracing::warn!(%url, problem, "LDAP request failed");
        let mut outages = self.recent_outages();
        outages.insert(url.to_string(), Instant::now());
    }

    fn recent_outages(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        let mut outages = self.outages.lock().unwrap_or_else(PoisonError::into_inner);
        outages.retain(|_, at| at.elapsed() < Duration::from_millis(LDAP_OUTAGE_MEMORY_MS));
        outages
    }
}

/// A call's attempt on one replica.
struct Attempt<'a> {
    call: &'a LdapCall,
    has_sent_password: AtomicBool,
    /// Whether the user's bind has been sent, and has no response yet.
    is_bind_pending: AtomicBool,
}

impl<'a> Attempt<'a> {
    fn new(call: &'a LdapCall) -> Self {
        Self {
            call,
            has_sent_password: AtomicBool::new(false),
            is_bind_pending: AtomicBool::new(false),
        }
    }

    fn has_sent_password(&self) -> bool {
        self.has_sent_password.load(Ordering::Relaxed)
    }

    fn is_bind_pending(&self) -> bool {
        self.is_bind_pending.load(Ordering::Relaxed)
    }

    /// `replicas` is the number of replicas, including this one, that share the remaining time.
    async fn run(
        &self,
        url: &LdapUrl,
        replicas: usize,
        deadline: Instant,
    ) -> Result<LdapOutcome, Failure> {
        let call = self.call;
        let now = Instant::now();
        let share = deadline.saturating_duration_since(now) / u32::try_from(replicas).unwrap_or(1);

        let connect = async {
            let mut connection = Connection::open(&call.server, url).await?;
            if call.server.service_account.is_some() {
                connection.bind_as_service().await?;
            } else if replicas > 1 {
                // Detect a hung replica while failover is still possible. Any result will do.
                let root = base_search(String::new());
                connection.search(&root, NO_ATTRIBUTES, 0, 1).await?;
            }
            Ok::<_, Failure>(connection)
        };
        let mut connection = timeout_at(now + share.min(call.server.connection_timeout), connect)
            .await
            .map_err(|_| Failure::outage("connecting timed out"))??;

        let outcome = timeout_at(deadline, self.look_up(&mut connection)).await;
        connection.close().await;
        outcome.map_err(|_| Failure::outage("the request's deadline has passed"))?
    }

    async fn look_up(&self, connection: &mut Connection<'_>) -> Result<LdapOutcome, Failure> {
        let call = self.call;
        if let Some(name) = &call.bind_name
            && !self.bind_as_user(connection, name).await?
        {
            tracing::info!(
                "LDAP login denied: the password is wrong, or userattr, userdn and upndomain do \
                 not name an account"
            );
            return Ok(LdapOutcome::Denied { exists: false });
        }

        let Some(user) = self.find_user(connection).await? else {
            return Ok(LdapOutcome::Denied { exists: false });
        };

        // A bind with a principal name that the entry lacks may have been to another account.
        let is_verified = call.bind_name.as_ref().is_some_and(|name| {
            !call.user_search.is_subtree || user.spelling("userPrincipalName", name).is_some()
        });
        let mut account = Box::new(LdapAccount {
            user,
            ..LdapAccount::default()
        });
        if call.is_lookup {
            return Ok(LdapOutcome::Found(account));
        }

        // Usernames must be confirmed with the rights of the user search. The user may see fewer
        // entries, and only a service account's rights are restored after the bind.
        let is_anonymous = call.server.service_account.is_none() && call.bind_name.is_none();
        if is_anonymous {
            account::add_usernames(connection, call, &mut account).await?;
        }

        if !is_verified && !self.bind_as_user(connection, &account.user.dn).await? {
            return Ok(LdapOutcome::Denied { exists: true });
        }

        if self.has_sent_password() {
            connection.bind_as_service().await?;
        } else {
            account.password_policies =
                account::password_policies(connection, &account.user).await?;
        }
        if !is_anonymous {
            account::add_usernames(connection, call, &mut account).await?;
        }

        if call.is_group_search_anonymous {
            let result = connection.bind("", "").await?;
            Failure::check("the anonymous bind", &result)?;
        }
        account.groups = groups::find(connection, call, &account).await?;
        Ok(LdapOutcome::Found(account))
    }

    /// Returns whether the directory accepts the password. A renewal has none, and does not bind.
    async fn bind_as_user(
        &self,
        connection: &mut Connection<'_>,
        name: &str,
    ) -> Result<bool, Failure> {
        let Some(password) = &self.call.password else {
            return Ok(true);
        };
        // Either would make the bind anonymous (RFC 4513, section 5.1).
        if name.is_empty() || password.is_empty() {
            return Ok(false);
        }

        self.has_sent_password.store(true, Ordering::Relaxed);
        self.is_bind_pending.store(true, Ordering::Relaxed);
        let result = connection.bind(name, password).await?;
        self.is_bind_pending.store(false, Ordering::Relaxed);

        if USER_REJECTED.contains(&result.rc) {
            let code = result.rc;
            let message = result.text;
            tracing::debug!(
                code,
                detail = message,
                "the directory rejected a user's bind"
            );
            return Ok(false);
        }

        Failure::check("the user's bind", &result).map(|()| true)
    }

    /// Returns the only entry that matches the user search.
    async fn find_user(&self, connection: &Connection<'_>) -> Result<Option<LdapEntry>, Failure> {
        let call = self.call;
        let search = &self.call.user_search;
        let attributes = call.user_attributes();
        let (mut entries, result) = connection.search(search, &attributes, 0, 1).await?;

        let is_missing = result.rc == NO_SUCH_OBJECT && !search.is_subtree;
        if entries.len() > 1 {
            tracing::warn!("LDAP login denied: userfilter matches more than one entry");
            return Ok(None);
        } else if !is_missing {
            Failure::check("the search under userdn", &result)?;
        }

        let user = entries.pop().filter(|user| user.mentions(&call.username));
        if user.is_none() && self.has_sent_password() {
            tracing::warn!(
                "LDAP login denied after a successful bind: no entry under userdn matches \
                 userfilter and the username"
            );
        } else if user.is_none() {
            // The username is not logged, because it may be a mistyped password.
            tracing::info!(
                userattr = call.user_attribute,
                "LDAP user not found: no entry under userdn matches userfilter and the username"
            );
        }

        Ok(user)
    }
}

/// Returns the search that reads one entry.
fn base_search(base: String) -> LdapSearch {
    LdapSearch {
        base,
        is_subtree: false,
        filter: "(objectClass=*)".to_owned(),
    }
}

//! An in-memory cluster for backend tests. Requests follow the same steps as in the pipeline.

mod mfa;
mod namespaces;
mod restore;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use prost::bytes::Bytes;
pub use serde_json::{Value, json};
use tenure_core::{
    barrier::{Barrier, Keyring},
    cache::Cache,
    lease,
    mount::{self, ManageMounts, NewMount},
    policy::{Operation, policy_key},
    random::Random,
    request_error::RequestError,
    state::{Credentials, Policies, PolicyRecord, RoleTokenType, Row, Table, Txn, View},
    testing::{MemoryStore, TestRandom, create_namespace},
    token::{
        self, CallerToken, Context, CreatedToken, Plan, Renew, RenewedToken, Revocations,
        TokenError, TtlConfig, authorize, authorize_with, identify,
    },
    types::{Namespace, Path, PolicyName, PolicySet, TokenId, Ttl, TtlRequest, UnixMillis},
};

use crate::{
    Backend, FailedLogin, FailedLogins, Page, Reply, Target, Verb,
    acme::{ChallengeCall, ChallengeError, NonceExchange},
    aws::{AwsCall, AwsOutcome},
    database::DatabaseOutcome,
    external_call::{
        ExternalCall, ExternalCalls, ExternalResult, HttpError, HttpMode, HttpResponse, HttpResult,
        HttpsRequest, OutboundCall, Planning, ServiceAccount,
    },
    google::GoogleIdentity,
    ldap::{LdapCall, LdapOutcome},
    lock, renew_login, run_periodic,
    secrets::kv::{V1, V2},
};

/// The policy that test tokens other than root have, in addition to `default`.
const CREATE_TOKEN_POLICY: &str = r#"path "auth/token/create" { capabilities = ["update"] }"#;

/// An operation on a path.
#[derive(Clone, Copy)]
pub enum TestRequest<'a> {
    /// Reads, with the given parameters.
    Read(&'a [u8]),
    /// Writes the given data.
    Write(&'a [u8]),
    /// Merges the given data into the resource.
    Patch(&'a [u8]),
    /// Lists names, with a page token and a page size.
    List(&'a str, usize),
    /// Lists paths recursively, with a page token and a page size.
    Scan(&'a str, usize),
    /// Deletes the resource.
    Delete,
}

impl<'a> TestRequest<'a> {
    /// Creates a request for the given verb.
    pub fn from_verb(verb: Verb, data: &'a [u8]) -> Self {
        match verb {
            Verb::Read => Self::Read(data),
            Verb::Write => Self::Write(data),
            Verb::Patch => Self::Patch(data),
            Verb::List => Self::List("", 100),
            Verb::Scan => Self::Scan("", 100),
            Verb::Delete => Self::Delete,
        }
    }

    fn parts(self) -> (Verb, &'a [u8], Page<'a>) {
        match self {
            Self::Read(data) => (Verb::Read, data, Page::default()),
            Self::Write(data) => (Verb::Write, data, Page::default()),
            Self::Patch(data) => (Verb::Patch, data, Page::default()),
            Self::List(after, limit) => (Verb::List, &[], Page { after, limit }),
            Self::Scan(after, limit) => (Verb::Scan, &[], Page { after, limit }),
            Self::Delete => (Verb::Delete, &[], Page::default()),
        }
    }
}

/// Routes, authorizes and plans a request that makes no external calls.
pub fn plan(
    context: Context<'_>,
    caller: &CallerToken,
    path: &str,
    request: TestRequest<'_>,
    random: &mut dyn Random,
) -> Result<Plan<Reply>, RequestError> {
    plan_with(
        context,
        caller,
        (path, request),
        random,
        &ExternalCalls::default(),
    )
}

/// Like [`plan`], with the results of external calls.
pub fn plan_with(
    context: Context<'_>,
    caller: &CallerToken,
    (path, request): (&str, TestRequest<'_>),
    random: &mut dyn Random,
    calls: &ExternalCalls,
) -> Result<Plan<Reply>, RequestError> {
    let (verb, data, page) = request.parts();
    let target = Target::find(context, caller, path, verb, data)?;
    let permit = authorize_with(context, caller, target.action(), &target)?;
    let planned = target.run(&permit, page, random, calls)?;
    Ok(Plan {
        txn: planned.txn,
        response: planned.reply,
    })
}

/// A cluster with a root token.
pub struct TestCluster {
    pub store: MemoryStore,
    pub barrier: Barrier,
    /// The namespace of requests.
    pub namespace: Namespace,
    pub revocations: Revocations,
    pub ttl: TtlConfig,
    pub cache: Cache,
    pub now: UnixMillis,
    pub random: TestRandom,
    pub root: TokenId,
    pub failed_logins: Arc<FailedLogins>,
    /// Whether commits store their events.
    pub stores_events: bool,
    /// The client address of requests.
    pub remote: Option<IpAddr>,
    /// The client's TLS certificates.
    pub client_certificates: Vec<Bytes>,
    /// The mock for downloads.
    pub downloads: DownloadMock,
    /// The result of every database call.
    pub database: DatabaseOutcome,
    /// The mock for HTTPS calls.
    pub https_mock: HttpsMock,
    /// The node's Google Cloud identity.
    pub google_identity: Option<GoogleIdentity>,
    /// The service account of the node's pod.
    pub service_account: Option<ServiceAccount>,
    /// The mock for AWS calls.
    pub aws: Box<dyn Fn(&AwsCall) -> AwsOutcome>,
    /// The mock for LDAP calls.
    pub ldap: Box<dyn Fn(&LdapCall) -> LdapOutcome>,
    /// The mock for the validation of ACME challenges.
    pub challenges: ChallengeMock,
    /// The unused ACME nonces.
    nonces: BTreeSet<String>,
}

/// A mock of the hosts and DNS servers that ACME challenges reach.
pub type ChallengeMock = Box<dyn Fn(&ChallengeCall) -> Result<(), ChallengeError>>;

/// A mock HTTPS server. Returns a status and body, or `None` if it is unreachable.
pub type HttpsMock = Box<dyn Fn(&HttpsRequest) -> Option<(u16, Value)>>;

/// A mock server of public documents. Returns the document, or why it is unavailable.
pub type DownloadMock = Box<dyn Fn(&HttpsRequest) -> Result<Vec<u8>, HttpError>>;

/// Returns the error of a download from an unreachable server.
pub fn connection_refused() -> HttpError {
    HttpError::outage("connection refused")
}

impl TestCluster {
    pub fn new(seed: u64) -> Self {
        let mut random = TestRandom::new(seed);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        let mut cluster = Self {
            store: MemoryStore::default(),
            barrier: Barrier::new(&keyring).unwrap(),
            namespace: Namespace::ROOT,
            revocations: Revocations::default(),
            ttl: TtlConfig::default(),
            cache: Cache::default(),
            now: UnixMillis::new(1_700_000_000_000),
            random,
            root: TokenId::parse("hvs.none").unwrap(),
            failed_logins: Arc::default(),
            stores_events: false,
            remote: None,
            client_certificates: Vec::new(),
            downloads: Box::new(|_| Err(connection_refused())),
            database: DatabaseOutcome::Done,
            https_mock: Box::new(|_| None),
            google_identity: None,
            service_account: None,
            aws: Box::new(|_| AwsOutcome::Unreachable("connection refused".to_owned())),
            ldap: Box::new(|_| LdapOutcome::Unreachable),
            challenges: Box::new(|_| Err(ChallengeError::Dns("no record".to_owned()))),
            nonces: BTreeSet::new(),
        };

        cluster.write_policy("maker", CREATE_TOKEN_POLICY);
        let root = cluster.commit(|context, random| token::create_root(context, None, random));
        cluster.root = root.unwrap().id;
        cluster
    }

    /// Creates a cluster with the given kv version mounted at `kv`.
    pub fn with_kv(seed: u64, version: u32) -> Self {
        let mut cluster = Self::new(seed);
        cluster.mount("kv", [&V1, &V2][version as usize - 1]);
        cluster
    }

    pub fn commit<T, E>(
        &mut self,
        operation: impl FnOnce(Context<'_>, &mut dyn Random) -> Result<Plan<T>, E>,
    ) -> Result<T, E> {
        let view = View::new(&self.store, &self.barrier, self.namespace.clone());
        let context = Context {
            view: &view,
            revocations: &self.revocations,
            ttl: &self.ttl,
            cache: &self.cache,
            now: self.now,
            parameters: &(),
            remote: self.remote,
            find_name: crate::find_name,
            client_certificates: &self.client_certificates,
            wrap_ttl: None,
        };
        let Plan { mut txn, response } = operation(context, &mut self.random)?;
        tenure_core::quota::update_lease_counts(context, &mut txn, &mut self.random).unwrap();

        if self.stores_events {
            txn.seal_events(&self.barrier, &mut self.random).unwrap();
        }
        self.store.commit(txn.into_ops());
        self.revocations = Revocations::load(&self.store).unwrap();
        Ok(response)
    }

    /// Creates a child of the current namespace, without entering it.
    pub fn create_namespace(&mut self, name: &str) -> Namespace {
        create_namespace(
            &mut self.store,
            &self.barrier,
            &self.namespace,
            name,
            &mut self.random,
        )
    }

    pub fn write_policy(&mut self, name: &str, text: &str) {
        let name = PolicyName::parse(name).unwrap();
        let key = policy_key(&self.barrier, &name);
        let text = text.to_owned();
        let mut txn = Txn::default();
        let record = PolicyRecord::new(name, text);
        let view = View::new(&self.store, &self.barrier, self.namespace.clone());
        txn.insert_in::<Policies>(&view, &key, &record, &mut self.random)
            .unwrap();
        self.store.commit(txn.into_ops());
    }

    pub fn mount(&mut self, mount_path: &str, backend: &Backend) {
        let root = self.root.clone();
        self.commit(|context, random| {
            let caller = identify(context, &root)?;
            let new = NewMount {
                path: Path::parse(mount_path).unwrap(),
                kind: backend.kind,
                backend: backend.name.to_owned(),
                options: version(backend.version.unwrap_or(1)),
                description: String::new(),
                default_ttl: None,
                max_ttl: None,
                token_type: RoleTokenType::default(),
                audit: tenure_core::state::AuditNonHmacKeys::default(),
                attributes: Default::default(),
                case_insensitive_aliases: false,
            };
            let action = ManageMounts::Mount(new.path.clone());
            mount::mount(&authorize(context, &caller, action)?, new, random)
        })
        .unwrap();
    }

    /// Upgrades the kv mount at this path to version 2.
    pub fn upgrade(&mut self, mount_path: &str) {
        let root = self.root.clone();
        let mount_path = Path::parse(mount_path).unwrap();
        self.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, ManageMounts::Tune(mount_path.clone()))?;
            let change = mount::MountChange {
                options: version(2),
                ..mount::MountChange::default()
            };
            mount::tune(&permit, &mount_path, change, random)
        })
        .unwrap();
    }

    pub fn request_as(
        &mut self,
        token: &TokenId,
        path: &str,
        request: TestRequest<'_>,
    ) -> Result<Reply, RequestError> {
        self.execute(|context, random, calls| {
            let caller = identify(context, token)?;
            plan_with(context, &caller, (path, request), random, calls)
        })
    }

    /// Plans and commits a request, executing its external calls. Also counts failed logins and
    /// locks users.
    pub fn execute<T>(
        &mut self,
        run: impl Fn(Context<'_>, &mut dyn Random, &ExternalCalls) -> Result<Plan<T>, RequestError>,
    ) -> Result<T, RequestError> {
        let mut calls = ExternalCalls::new(Arc::clone(&self.failed_logins));
        let outcome = loop {
            // Only a plan that has finished without an error commits.
            let committed = self.commit(|context, random| {
                match calls.plan(|calls| run(context, random, calls)) {
                    Planning::Finished(Ok(plan)) => Ok(plan),
                    Planning::Finished(Err(error)) => Err(Planning::Finished(error)),
                    Planning::Suspended(call) => Err(Planning::Suspended(call)),
                }
            });
            match committed {
                Ok(response) => break Ok(response),
                Err(Planning::Finished(error)) => break Err(error),
                Err(Planning::Suspended(call)) => {
                    let result = self.call_external(&call)?;
                    calls.add(call, result);
                }
            }
        };

        let error = outcome.as_ref().err().map(|error| error.reason);
        if let Some(attempt) = calls.login.record_outcome(error, self.now) {
            let failed = Arc::clone(&self.failed_logins);
            let locked = self.commit(|context, random| {
                // The server's background jobs start in the root namespace.
                let txn = context.in_namespace(&Namespace::ROOT, |context| {
                    lock(context, &attempt, &failed, random)
                })?;
                Ok::<_, RequestError>(Plan { txn, response: () })
            });
            locked.unwrap();
            failed.forget(attempt.hash);
        }

        outcome
    }

    /// Executes an external call against the mocks.
    fn call_external(&mut self, call: &ExternalCall) -> Result<ExternalResult, RequestError> {
        Ok(match call {
            ExternalCall::Compute { computation, input } => {
                ExternalResult::Computed((computation.run)(input))
            }
            ExternalCall::ComputeParts {
                computation,
                inputs,
            } => {
                let outputs = inputs
                    .iter()
                    .map(|input| (computation.run)(input, &self.cache.private_keys));
                ExternalResult::ComputedParts(outputs.collect())
            }
            ExternalCall::SlowPlan => ExternalResult::SlowPlanAllowed,
            ExternalCall::Http(call) => ExternalResult::Http(self.call_http(call)),
            ExternalCall::ApiQueries(queries) => {
                let responses = queries.iter().map(|query| match (self.https_mock)(query) {
                    None | Some((429 | 500.., _)) => Err(connection_refused()),
                    Some((status, json)) => {
                        Ok(HttpResponse::new(status, json.to_string().into_bytes()))
                    }
                });
                ExternalResult::ApiQueries(responses.collect())
            }
            ExternalCall::GoogleIdentity(..) => {
                ExternalResult::GoogleIdentity(self.google_identity.clone())
            }
            ExternalCall::ActiveApiAddress => {
                ExternalResult::ActiveApiAddress(Some("https://tenure.test".to_owned()))
            }
            ExternalCall::KubernetesAddress(_) => {
                ExternalResult::KubernetesAddress(Ok("https://own-cluster.test".to_owned()))
            }
            ExternalCall::ServiceAccount(_) => {
                ExternalResult::ServiceAccount(self.service_account.clone())
            }
            ExternalCall::Database(_) => ExternalResult::Database(self.database.clone()),
            ExternalCall::Aws(call) => ExternalResult::Aws((self.aws)(call)),
            ExternalCall::Ldap(call) => ExternalResult::Ldap((self.ldap)(call)),
            ExternalCall::AcmeNonce(spent) => {
                let next = tenure_core::types::RecordId::issue(&mut self.random).to_string();
                self.nonces.insert(next.clone());
                let was_unused = self.nonces.remove(spent);
                ExternalResult::AcmeNonce(NonceExchange { was_unused, next })
            }
            ExternalCall::AcmeChallenge(call) => {
                ExternalResult::AcmeChallenge((self.challenges)(call))
            }
            ExternalCall::WriteIntent(intent) => {
                self.commit(|context, random| {
                    let txn = intent.plan(context, random)?;
                    Ok::<_, RequestError>(Plan { txn, response: () })
                })?;
                intent.committed_result()
            }
        })
    }

    /// Sends a request to the download or HTTPS mock. Nothing is cached.
    fn call_http(&self, OutboundCall { request, mode }: &OutboundCall) -> HttpResult {
        if let HttpMode::Download(_) = mode {
            return Ok(HttpResponse::new(200, (self.downloads)(request)?));
        }
        let (status, json) = (self.https_mock)(request).ok_or_else(connection_refused)?;
        let body = json.to_string().into_bytes();
        if let HttpMode::Document(options) = mode {
            if status != 200 {
                return Err(connection_refused());
            }
            options
                .kind
                .check_body(&body, &request.url)
                .map_err(HttpError::unusable)?;
        }
        Ok(HttpResponse::new(status, body))
    }

    /// Runs the mount's periodic task to completion.
    pub fn run_periodic(&mut self, mount_path: &str) {
        let path = Path::parse(mount_path).unwrap();
        let mount = self.commit(|context, _| {
            let response = mount::mount_for_path(context, &path)?.unwrap().id;
            let txn = Txn::default();
            Ok::<_, RequestError>(Plan { txn, response })
        });
        let mount = mount.unwrap();

        let mut after = String::new();
        loop {
            let page = Page {
                after: &after,
                limit: 2,
            };
            let outcome = self.execute(|context, random, calls| {
                let planned = context.in_namespace(&Namespace::ROOT, |context| {
                    run_periodic(context, mount, page, random, calls)
                })?;
                Ok(Plan {
                    txn: planned.txn,
                    response: planned.reply.next_page,
                })
            });

            after = outcome.unwrap();
            if after.is_empty() {
                break;
            }
        }
    }

    /// Logs in and returns the new token.
    pub fn log_in(&mut self, path: &str, data: Value) -> Result<CreatedToken, RequestError> {
        self.log_in_with_mfa(path, data, &[])
            .map_err(|failure| failure.error)
    }

    /// Logs in with these values of `X-Vault-MFA`.
    pub fn log_in_with_mfa(
        &mut self,
        path: &str,
        data: Value,
        headers: &[Bytes],
    ) -> Result<CreatedToken, Box<FailedLogin>> {
        let data = data.to_string();

        self.execute(|context, random, calls| {
            let target = Target::find_unauthenticated(context, path, Verb::Write, data.as_bytes())
                .ok_or(TokenError::InvalidToken)?;

            match target.run_login(context, path, headers, random, calls) {
                Ok(login) => Ok(Plan {
                    txn: login.planned.txn,
                    response: Ok(login.token.unwrap()),
                }),
                Err(failure) if failure.writes.is_empty() => Err(failure.error),
                Err(failure) => Ok(Plan {
                    txn: failure.writes.clone(),
                    response: Err(failure),
                }),
            }
        })?
    }

    /// Renews a token as `renew-self` does.
    pub fn renew(&mut self, token: &TokenId) -> Result<RenewedToken, RequestError> {
        self.execute(|context, random, calls| {
            let caller = identify(context, token)?;
            let renewal = Renew(token::TokenTarget::Caller, TtlRequest::Default);
            let permit = authorize(context, &caller, renewal)?;
            let login = match token::login_to_renew(&permit)? {
                Some(login) => renew_login(context, &login, random, calls)?,
                None => Default::default(),
            };

            let mut plan = token::renew(&permit, login.params, random)?;
            plan.txn.append(login.txn);
            Ok(plan)
        })
    }

    /// Confirms that the only credential was created.
    pub fn confirm_credential(&mut self) {
        let key = self.rows::<Credentials>().remove(0).key;
        let confirmed = self.commit(|context, random| {
            lease::credential::confirm(context, &key, &Default::default(), random)
        });
        assert!(confirmed.unwrap());
    }

    /// Renews the lease of the only credential, and returns its TTL in seconds.
    pub fn renew_lease(&mut self, increment: &str) -> Result<u64, RequestError> {
        let id = self.rows::<Credentials>().remove(0).value.lease;
        let root = self.root.clone();

        let renewed = self.commit(|context, random| {
            let caller = identify(context, &root)?;
            let action = lease::RenewLease(id.clone(), increment.parse().unwrap());
            lease::renew(
                &authorize(context, &caller, action)?,
                |record, issued| crate::credential_ttls(context, record, issued),
                random,
            )
        })?;
        Ok(renewed.info.ttl.unwrap().as_seconds())
    }

    pub fn request(&mut self, path: &str, request: TestRequest<'_>) -> Result<Reply, RequestError> {
        let root = self.root.clone();
        self.request_as(&root, path, request)
    }

    pub fn write(&mut self, path: &str, data: Value) -> Result<Value, RequestError> {
        let data = data.to_string();
        self.request(path, TestRequest::Write(data.as_bytes()))
            .map(reply_json)
    }

    pub fn patch(&mut self, path: &str, data: Value) -> Result<Value, RequestError> {
        let data = data.to_string();
        self.request(path, TestRequest::Patch(data.as_bytes()))
            .map(reply_json)
    }

    pub fn read_with(&mut self, path: &str, parameters: Value) -> Result<Reply, RequestError> {
        let parameters = parameters.to_string();
        self.request(path, TestRequest::Read(parameters.as_bytes()))
    }

    /// Returns the data of a read, including that of a deleted version.
    pub fn read(&mut self, path: &str) -> Result<Value, RequestError> {
        self.read_with(path, json!({})).map(reply_json)
    }

    pub fn delete(&mut self, path: &str) -> Result<(), RequestError> {
        self.request(path, TestRequest::Delete).map(drop)
    }

    /// Returns all names, sorted, fetching two per page.
    pub fn list(&mut self, path: &str) -> Result<Vec<String>, RequestError> {
        self.pages(path, |after| TestRequest::List(after, 2))
    }

    /// Like `list`, but recursive.
    pub fn scan(&mut self, path: &str) -> Result<Vec<String>, RequestError> {
        self.pages(path, |after| TestRequest::Scan(after, 2))
    }

    fn pages(
        &mut self,
        path: &str,
        request: impl Fn(&str) -> TestRequest<'_>,
    ) -> Result<Vec<String>, RequestError> {
        let mut names = Vec::new();
        let mut after = String::new();
        loop {
            let page = self.request(path, request(&after))?;
            names.extend(page.keys);
            after = page.next_page;
            if after.is_empty() {
                break;
            }
        }
        names.sort();
        Ok(names)
    }

    /// Returns whether a write to the path needs the `update` capability.
    pub fn exists(&mut self, path: &str) -> bool {
        let root = self.root.clone();
        let operation = self.commit(|context, _| {
            let caller = identify(context, &root)?;
            let target = Target::find(context, &caller, path, Verb::Write, &[])?;
            Ok::<_, RequestError>(Plan {
                txn: Txn::default(),
                response: target.action().operation,
            })
        });
        operation.unwrap() == Operation::Update
    }

    /// Creates a token with the policies `default` and `maker`.
    pub fn child(&mut self) -> TokenId {
        let root = self.root.clone();
        self.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, token::Create::default())?;
            let request = token::CreateRequest {
                policies: PolicySet::parse(["maker"]).unwrap(),
                ..Default::default()
            };
            token::create(&permit, request, random)
        })
        .unwrap()
        .id
    }

    pub fn rows<T: Table>(&self) -> Vec<Row<T>> {
        let view = View::new(&self.store, &self.barrier, self.namespace.clone());
        view.scan::<T>(view.range_of::<T>(&[]), 100_000).unwrap()
    }

    pub fn advance_seconds(&mut self, seconds: u64) {
        self.now = self.now.saturating_add(Ttl::from_seconds(seconds).unwrap());
    }
}

fn version(number: u32) -> BTreeMap<String, String> {
    [("version".to_owned(), number.to_string())].into()
}

pub fn reply_json(reply: Reply) -> Value {
    if reply.data.is_empty() {
        Value::Null
    } else {
        serde_json::from_slice(&reply.data).unwrap()
    }
}

pub fn reason<T>(result: Result<T, RequestError>) -> &'static str {
    match result {
        Ok(_) => "OK",
        Err(error) => error.reason,
    }
}

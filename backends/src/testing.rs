//! An in-memory cluster for backend tests. Requests follow the same steps as in the pipeline.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

pub use serde_json::{Value, json};
use tenure_core::{
    barrier::{Barrier, Keyring},
    cache::Cache,
    mount::{self, ManageMounts, NewMount},
    policy::{Operation, key_of_policy},
    random::Random,
    refusal::Refusal,
    state::{Mounts, Policies, PolicyRecord, RoleTokenType, Row, Table, Txn, View, range_of},
    testing::{MemoryStore, TestRandom},
    token::{
        self, Caller, Context, CreatedToken, Plan, Renew, Renewed, Revocations, TokenError,
        TtlConfig, authorize, authorize_with, identify,
    },
    types::{Path, PolicyName, PolicySet, TokenId, Ttl, TtlRequest, UnixMillis},
};

use crate::{
    Backend, FailedLogins, Login, Page, Reply, Target, Verb,
    aws::{AwsAnswer, AwsCall},
    judge_login, lock,
    postgres::PostgresAnswer,
    question::{Answer, Answers, HttpsRequest, Question, ServiceAccount},
    run_periodic,
    secrets::kv::{V1, V2},
};

/// The policy that test tokens other than root have, in addition to `default`.
const MAKER: &str = r#"path "auth/token/create" { capabilities = ["update"] }"#;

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
    pub fn of(verb: Verb, data: &'a [u8]) -> Self {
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
    caller: &Caller,
    path: &str,
    ask: TestRequest<'_>,
    random: &mut dyn Random,
) -> Result<Plan<Reply>, Refusal> {
    plan_with(context, caller, (path, ask), random, &Answers::default())
}

fn plan_with(
    context: Context<'_>,
    caller: &Caller,
    (path, ask): (&str, TestRequest<'_>),
    random: &mut dyn Random,
    answers: &Answers,
) -> Result<Plan<Reply>, Refusal> {
    let (verb, data, page) = ask.parts();
    let target = Target::find(context, caller, path, verb, data)?;
    let permit = authorize_with(context, caller, target.action(), &target)?;
    let planned = target.run(&permit, page, random, answers)?;
    Ok(Plan {
        txn: planned.txn,
        response: planned.reply,
    })
}

/// A cluster with a root token.
pub struct TestCluster {
    pub store: MemoryStore,
    pub barrier: Barrier,
    pub revocations: Revocations,
    pub ttl: TtlConfig,
    pub cache: Cache,
    pub now: UnixMillis,
    pub random: TestRandom,
    pub root: TokenId,
    pub failed_logins: Arc<FailedLogins>,
    /// The client address of requests.
    pub remote: Option<IpAddr>,
    /// The result of every database call.
    pub database: PostgresAnswer,
    /// The mock for HTTPS calls.
    pub other_system: OtherSystem,
    /// The service account of the node's pod.
    pub service_account: Option<ServiceAccount>,
    /// The mock for AWS calls.
    pub aws: Box<dyn Fn(&AwsCall) -> AwsAnswer>,
}

/// A mock HTTPS server. Returns a status and body, or `None` if it is unreachable.
pub type OtherSystem = Box<dyn Fn(&HttpsRequest) -> Option<(u16, Value)>>;

impl TestCluster {
    pub fn new(seed: u64) -> Self {
        let mut random = TestRandom::new(seed);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        let mut world = Self {
            store: MemoryStore::default(),
            barrier: Barrier::new(&keyring).unwrap(),
            revocations: Revocations::default(),
            ttl: TtlConfig::default(),
            cache: Cache::default(),
            now: UnixMillis::new(1_700_000_000_000),
            random,
            root: TokenId::parse("hvs.none").unwrap(),
            failed_logins: Arc::default(),
            remote: None,
            database: PostgresAnswer::Done,
            other_system: Box::new(|_| None),
            service_account: None,
            aws: Box::new(|_| AwsAnswer::Unreachable("connection refused".to_owned())),
        };
        world.write_policy("maker", MAKER);
        let root = world.commit(|context, random| token::create_root(context, None, random));
        world.root = root.unwrap().id;
        world
    }

    /// Creates a cluster with the given kv version mounted at `kv`.
    pub fn with_kv(seed: u64, version: u32) -> Self {
        let mut world = Self::new(seed);
        world.mount("kv", [&V1, &V2][version as usize - 1]);
        world
    }

    pub fn commit<T, E>(
        &mut self,
        operation: impl FnOnce(Context<'_>, &mut dyn Random) -> Result<Plan<T>, E>,
    ) -> Result<T, E> {
        let view = View::new(&self.store, &self.barrier);
        let context = Context {
            view: &view,
            revocations: &self.revocations,
            ttl: &self.ttl,
            cache: &self.cache,
            now: self.now,
            sent: &(),
            remote: self.remote,
            wrap_ttl: None,
        };
        let Plan { txn, response } = operation(context, &mut self.random)?;
        self.store.commit(txn.into_ops());
        self.revocations = Revocations::load(&self.store).unwrap();
        Ok(response)
    }

    pub fn write_policy(&mut self, name: &str, text: &str) {
        let name = PolicyName::parse(name).unwrap();
        let key = key_of_policy(&self.barrier, &name);
        let text = text.to_owned();
        let (mut txn, record) = (Txn::default(), PolicyRecord { name, text });
        txn.insert::<Policies>(&self.barrier, &key, &record, &mut self.random)
            .unwrap();
        self.store.commit(txn.into_ops());
    }

    pub fn mount(&mut self, at: &str, backend: &Backend) {
        let root = self.root.clone();
        self.commit(|context, random| {
            let caller = identify(context, &root)?;
            let new = NewMount {
                path: Path::parse(at).unwrap(),
                kind: backend.kind,
                backend: backend.name.to_owned(),
                options: version(backend.version.unwrap_or(1)),
                description: String::new(),
                default_ttl: None,
                max_ttl: None,
                token_type: RoleTokenType::default(),
                audit: tenure_core::state::AuditedInClear::default(),
                attributes: Default::default(),
            };
            let action = ManageMounts::Mount(new.path.clone());
            mount::mount(&authorize(context, &caller, action)?, new, random)
        })
        .unwrap();
    }

    /// Upgrades the kv mount at this path to version 2.
    pub fn upgrade(&mut self, at: &str) {
        let (root, at) = (self.root.clone(), Path::parse(at).unwrap());
        self.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, ManageMounts::Tune(at.clone()))?;
            let change = mount::Change {
                options: version(2),
                ..mount::Change::default()
            };
            mount::tune(&permit, &at, change, random)
        })
        .unwrap();
    }

    pub fn ask_as(
        &mut self,
        token: &TokenId,
        path: &str,
        ask: TestRequest<'_>,
    ) -> Result<Reply, Refusal> {
        self.answering(|context, random, answers| {
            let caller = identify(context, token)?;
            plan_with(context, &caller, (path, ask), random, answers)
        })
    }

    /// Plans and commits a request, executing its external calls. Also counts failed logins and
    /// locks users.
    pub fn answering<T>(
        &mut self,
        run: impl Fn(Context<'_>, &mut dyn Random, &Answers) -> Result<Plan<T>, Refusal>,
    ) -> Result<T, Refusal> {
        let mut answers = Answers::new(Arc::clone(&self.failed_logins));
        loop {
            let done = self.commit(|context, random| run(context, random, &answers));
            if let Some(question) = answers.take_open() {
                let answer = match &question {
                    Question::Compute { work, input } => Answer::Computed((work.run)(input)),
                    Question::ComputeParts { work, inputs } => {
                        let outputs = inputs.iter().map(|input| (work.run)(input));
                        Answer::ComputedParts(outputs.collect())
                    }
                    Question::Https(request) => match (self.other_system)(request) {
                        Some((status, body)) => {
                            Answer::Https(status, body.to_string().into_bytes().into())
                        }
                        None => Answer::Unreachable,
                    },
                    Question::ServiceAccount => {
                        Answer::ServiceAccount(self.service_account.clone())
                    }
                    Question::Postgres(_) => Answer::Postgres(self.database.clone()),
                    Question::Aws(call) => Answer::Aws((self.aws)(call)),
                    Question::Note(note) => {
                        self.commit(|context, random| {
                            let txn = note.plan(context, random)?;
                            Ok::<_, Refusal>(Plan { txn, response: () })
                        })?;
                        note.written()
                    }
                };
                answers.add(question, answer);
                continue;
            }
            let refusal = done.as_ref().err().map(|refusal| refusal.reason);
            if let Some(claim) = answers.ended(refusal, self.now) {
                let failed = Arc::clone(&self.failed_logins);
                let locked = self.commit(|context, random| {
                    let txn = lock(context, &claim, &failed, random)?;
                    Ok::<_, Refusal>(Plan { txn, response: () })
                });
                locked.unwrap();
                failed.forget(claim.hash);
            }
            return done;
        }
    }

    /// Runs the mount's periodic task to completion.
    pub fn run_periodic(&mut self, at: &str) {
        let mounts = self.rows::<Mounts>();
        let mut mounts = mounts.iter().flat_map(|row| row.value.iter());
        let mount = mounts.find(|mount| mount.path.as_str() == at).unwrap().id;
        let mut after = String::new();
        loop {
            let page = Page {
                after: &after,
                limit: 2,
            };
            let done = self.answering(|context, random, answers| {
                let planned = run_periodic(context, mount, page, random, answers)?;
                Ok(Plan {
                    txn: planned.txn,
                    response: planned.reply.next_page,
                })
            });
            after = done.unwrap();
            if after.is_empty() {
                break;
            }
        }
    }

    /// Logs in and returns the new token.
    pub fn log_in(&mut self, path: &str, data: Value) -> Result<CreatedToken, Refusal> {
        let data = data.to_string();
        self.answering(|context, random, answers| {
            let target = Target::find_unauthenticated(context, path, Verb::Write, data.as_bytes());
            let target = target.ok_or(TokenError::InvalidToken)?;
            let mut run = target.run_unauthenticated(context, random, answers)?;
            let Login {
                alias,
                terms,
                renewal,
            } = run.reply.login.take().unwrap();
            let mount = target.mount().unwrap();
            let made = token::login(context, mount, path, &alias, terms, renewal, random);
            let made = made.map_err(|error| target.worded(error))?;
            run.txn.append(made.txn);
            Ok(Plan {
                txn: run.txn,
                response: made.response,
            })
        })
    }

    /// Renews a token as `renew-self` does.
    pub fn renew(&mut self, token: &TokenId) -> Result<Renewed, Refusal> {
        self.answering(|context, random, answers| {
            let caller = identify(context, token)?;
            let renewal = Renew(token::Target::Caller, TtlRequest::Default);
            let permit = authorize(context, &caller, renewal)?;
            let verdict = match token::login_of(&permit)? {
                Some(login) => judge_login(context, &login, random, answers)?,
                None => None,
            };
            Ok(token::renew(&permit, verdict, random)?)
        })
    }

    pub fn ask(&mut self, path: &str, ask: TestRequest<'_>) -> Result<Reply, Refusal> {
        let root = self.root.clone();
        self.ask_as(&root, path, ask)
    }

    pub fn write(&mut self, path: &str, data: Value) -> Result<Value, Refusal> {
        let data = data.to_string();
        self.ask(path, TestRequest::Write(data.as_bytes()))
            .map(shown)
    }

    pub fn patch(&mut self, path: &str, data: Value) -> Result<Value, Refusal> {
        let data = data.to_string();
        self.ask(path, TestRequest::Patch(data.as_bytes()))
            .map(shown)
    }

    pub fn read_with(&mut self, path: &str, parameters: Value) -> Result<Reply, Refusal> {
        let parameters = parameters.to_string();
        self.ask(path, TestRequest::Read(parameters.as_bytes()))
    }

    /// Returns the data of a read, including that of a deleted version.
    pub fn read(&mut self, path: &str) -> Result<Value, Refusal> {
        self.read_with(path, json!({})).map(shown)
    }

    pub fn delete(&mut self, path: &str) -> Result<(), Refusal> {
        self.ask(path, TestRequest::Delete).map(drop)
    }

    /// Returns all names, sorted, fetching two per page.
    pub fn list(&mut self, path: &str) -> Result<Vec<String>, Refusal> {
        self.pages(path, |after| TestRequest::List(after, 2))
    }

    /// Like `list`, but recursive.
    pub fn scan(&mut self, path: &str) -> Result<Vec<String>, Refusal> {
        self.pages(path, |after| TestRequest::Scan(after, 2))
    }

    fn pages(
        &mut self,
        path: &str,
        ask: impl Fn(&str) -> TestRequest<'_>,
    ) -> Result<Vec<String>, Refusal> {
        let (mut names, mut after) = (Vec::new(), String::new());
        loop {
            let page = self.ask(path, ask(&after))?;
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
            Ok::<_, Refusal>(Plan {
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
        let view = View::new(&self.store, &self.barrier);
        view.scan::<T>(range_of::<T>(&[]), 100_000).unwrap()
    }

    pub fn pass(&mut self, seconds: u64) {
        self.now = self.now.saturating_add(Ttl::from_seconds(seconds).unwrap());
    }
}

fn version(number: u32) -> BTreeMap<String, String> {
    [("version".to_owned(), number.to_string())].into()
}

pub fn shown(reply: Reply) -> Value {
    match reply.data.is_empty() {
        true => Value::Null,
        false => serde_json::from_slice(&reply.data).unwrap(),
    }
}

pub fn reason<T>(result: Result<T, Refusal>) -> &'static str {
    match result {
        Ok(_) => "OK",
        Err(refusal) => refusal.reason,
    }
}

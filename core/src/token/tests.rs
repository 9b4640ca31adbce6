//! Tests of the token operations: single scenarios, races, and random operations checked against a
//! naive model.

mod confinement;
mod diagnostics;
mod entity_aliases;
mod entity_revocation;
mod kinds;
pub(crate) mod logins;
mod model;
mod namespaces;
mod path_cleanup;
mod protected;
pub(crate) mod races;
mod scans;
mod scenarios;
mod spellings;
mod true_revocations;

use crate::{
    barrier::{Barrier, Keyring, NameChain, TokenHash},
    cache::Cache,
    lease::{
        LeaseError, PrefixCursor, PrefixProgress, RevokePrefix, clean_up_prefix, revoke_prefix,
    },
    policy::policy_key,
    random::Random,
    state::{
        Accessors, CleanupTask, DueCursor, Policies, PolicyRecord, Row, Table, TimeIndex,
        TokenChildren, TokenPathTombstones, Tokens, Txn, View,
    },
    testing::{Change, MemoryStore, TestRandom, create_namespace},
    token::*,
    types::{
        Namespace, Path, PolicyName, PolicySet, TokenId, Ttl, TtlRequest, UnixMillis,
        limits::CLEANUP_ROWS_MAX,
    },
};

/// The policy of non-root tokens in these tests. They may create children, manage themselves and
/// manage their own leases.
const SERVICE_POLICY: &str = r#"
    path "auth/token/create" { capabilities = ["update"] }
    path "auth/token/lookup-self" { capabilities = ["read"] }
    path "auth/token/renew-self" { capabilities = ["update"] }
    path "auth/token/revoke-self" { capabilities = ["update"] }
    path "sys/leases/*" { capabilities = ["update", "list"] }
"#;

/// A minimal cluster: a store, a clock, and the in-memory indexes that are updated on each commit.
pub(crate) struct TestCluster {
    pub(crate) store: MemoryStore,
    pub(crate) barrier: Barrier,
    /// The namespace of requests.
    pub(crate) namespace: Namespace,
    pub(crate) revocations: Revocations,
    pub(crate) ttl: TtlConfig,
    pub(crate) cache: Cache,
    pub(crate) now: UnixMillis,
    pub(crate) random: TestRandom,
    pub(crate) remote: Option<std::net::IpAddr>,
}

impl TestCluster {
    pub(crate) fn new(seed: u64) -> Self {
        let mut random = TestRandom::new(seed);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        Self {
            store: MemoryStore::default(),
            barrier: Barrier::new(&keyring).unwrap(),
            namespace: Namespace::ROOT,
            revocations: Revocations::default(),
            ttl: TtlConfig::default(),
            cache: Cache::default(),
            now: UnixMillis::new(1_700_000_000_000),
            random,
            remote: None,
        }
    }

    /// Creates a cluster with a root token.
    pub(crate) fn with_root(seed: u64) -> (Self, TokenId) {
        let mut cluster = Self::new(seed);
        cluster.write_policy("default", SERVICE_POLICY);
        let root = cluster
            .commit(|context, random| create_root(context, None, random))
            .unwrap();
        (cluster, root.id)
    }

    pub(crate) fn view(&self) -> View<'_> {
        View::new(&self.store, &self.barrier, self.namespace.clone())
    }

    /// Creates a child of the current namespace, without entering it.
    pub(crate) fn create_namespace(&mut self, name: &str) -> Namespace {
        create_namespace(
            &mut self.store,
            &self.barrier,
            &self.namespace,
            name,
            &mut self.random,
        )
    }

    pub(crate) fn write_policy(&mut self, name: &str, text: &str) {
        let name = PolicyName::parse(name).unwrap();
        let key = policy_key(&self.barrier, &name);
        let text = text.to_owned();
        let (mut txn, record) = (Txn::default(), PolicyRecord::new(name, text));
        let view = View::new(&self.store, &self.barrier, self.namespace.clone());
        txn.insert_in::<Policies>(&view, &key, &record, &mut self.random)
            .unwrap();
        self.apply(txn);
    }

    pub(crate) fn commit<T, E>(
        &mut self,
        operation: impl FnOnce(Context<'_>, &mut dyn Random) -> Result<Plan<T>, E>,
    ) -> Result<T, E> {
        let view = View::new(&self.store, &self.barrier, self.namespace.clone());
        let (ttl, now) = (&self.ttl, self.now);
        let context = Context {
            view: &view,
            revocations: &self.revocations,
            cache: &self.cache,
            ttl,
            now,
            parameters: &(),
            remote: self.remote,
            find_name: spellings::find_name,
            client_certificates: &[],
            wrap_ttl: None,
        };
        let Plan { mut txn, response } = operation(context, &mut self.random)?;
        crate::quota::update_lease_counts(context, &mut txn, &mut self.random).unwrap();
        if !txn.is_empty() {
            self.apply(txn);
        }
        Ok(response)
    }

    pub(crate) fn apply(&mut self, mut txn: crate::state::Txn) {
        txn.seal_events(&self.barrier, &mut self.random).unwrap();
        let changes = self.store.commit(txn.into_ops());
        for change in changes {
            match change {
                Change::Put(key, revision) => self.revocations.put(&key, revision),
                Change::Delete(key) => self.revocations.delete(&key),
                Change::DeleteRange(start, end) => self.revocations.delete_range(&start, &end),
            }
        }
        // The incrementally maintained set must equal a freshly loaded one.
        assert_eq!(self.revocations, Revocations::load(&self.store).unwrap());
    }

    pub(crate) fn read<T, E>(
        &self,
        operation: impl FnOnce(Context<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        operation(self.context(&View::new(
            &self.store,
            &self.barrier,
            self.namespace.clone(),
        )))
    }

    pub(crate) fn context<'a>(&'a self, view: &'a View<'a>) -> Context<'a> {
        Context {
            view,
            revocations: &self.revocations,
            cache: &self.cache,
            ttl: &self.ttl,
            now: self.now,
            parameters: &(),
            remote: self.remote,
            find_name: spellings::find_name,
            client_certificates: &[],
            wrap_ttl: None,
        }
    }

    pub(crate) fn is_valid(&self, id: &TokenId) -> bool {
        match self.read(|context| identify(context, id)) {
            Ok(_) => true,
            Err(TokenError::InvalidToken) => false,
            Err(error) => panic!("unexpected token error: {error}"),
        }
    }

    pub(crate) fn create(
        &mut self,
        caller: &TokenId,
        request: CreateRequest,
    ) -> Result<CreatedToken, TokenError> {
        self.create_at(caller, CreatePath::Child, request)
    }

    pub(crate) fn create_at(
        &mut self,
        caller: &TokenId,
        path: CreatePath,
        request: CreateRequest,
    ) -> Result<CreatedToken, TokenError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let action = Create(path);
            create(&authorize(context, &caller, action)?, request, random)
        })
    }

    /// Revokes all tokens issued under a path.
    pub(crate) fn revoke_path(&mut self, caller: &TokenId, path: &str) -> Result<(), LeaseError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let action = RevokePrefix::Normal(Path::parse(path).unwrap());
            revoke_prefix(&authorize(context, &caller, action)?, random)
        })
    }

    /// Returns the revoked source paths.
    pub(crate) fn revoked_paths(&self) -> Vec<NameChain> {
        let rows = self.rows::<TokenPathTombstones>().into_iter();
        rows.map(|row| row.key)
            .filter(|path| !path.is_empty())
            .collect()
    }

    /// Runs at most `steps` cleanup steps for a revoked path.
    pub(crate) fn clean_up_path(&mut self, path: &NameChain, steps: usize) {
        let mut cursor = PathCursor::default();
        for _ in 0..steps {
            let progress = self
                .commit(|context, random| {
                    clean_up_path(context, path, cursor, CLEANUP_ROWS_MAX, random)
                })
                .unwrap();
            match progress {
                PathProgress::More(next) => cursor = next,
                PathProgress::Done => return,
            }
        }
    }

    pub(crate) fn clean_up_cubbyhole(&mut self, token: &TokenHash) {
        let step = |context: Context<'_>, _: &mut dyn Random| clean_up_cubbyhole(context, token, 7);
        while self.commit(step).unwrap() {}
    }

    /// Creates a child with the default TTL and this policy.
    pub(crate) fn child(&mut self, caller: &TokenId, policy: &str) -> TokenId {
        self.create(
            caller,
            CreateRequest {
                policies: policies(&[policy]),
                ..CreateRequest::default()
            },
        )
        .unwrap()
        .id
    }

    pub(crate) fn lookup(
        &self,
        caller: &TokenId,
        target: TokenTarget,
    ) -> Result<TokenInfo, TokenError> {
        self.read(|context| {
            let caller = identify(context, caller)?;
            lookup(&authorize(context, &caller, Lookup(target))?)
        })
    }

    pub(crate) fn renew(
        &mut self,
        caller: &TokenId,
        target: TokenTarget,
        increment: TtlRequest,
    ) -> Result<RenewedToken, TokenError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            renew(
                &authorize(context, &caller, Renew(target, increment))?,
                None,
                random,
            )
        })
    }

    pub(crate) fn revoke(
        &mut self,
        caller: &TokenId,
        target: TokenTarget,
    ) -> Result<RevokeOutcome, TokenError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            revoke(&authorize(context, &caller, Revoke(target))?, random)
        })
    }

    pub(crate) fn revoke_orphan(
        &mut self,
        caller: &TokenId,
        target: TokenTarget,
    ) -> Result<RevokeOutcome, TokenError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            revoke_orphan(&authorize(context, &caller, RevokeOrphan(target))?, random)
        })
    }

    pub(crate) fn spend(&mut self, id: &TokenId) -> Result<CallerToken, TokenError> {
        self.commit(|context, random| {
            let caller = identify(context, id)?;
            spend_use(context, &caller, random)
        })
    }

    pub(crate) fn wait(&mut self, ttl: &str) {
        self.now = self.now.saturating_add(ttl.parse().unwrap());
    }

    /// Runs one expiration step. Returns `false` if nothing was due.
    pub(crate) fn expire(&mut self, limit: usize) -> bool {
        let rows = self
            .read(|context| due(context.view, &DueCursor::default(), context.now, limit))
            .unwrap();
        self.commit(|context, random| expire(context, &rows, random))
            .unwrap();
        !rows.is_empty()
    }

    /// Runs expiration and cleanup until no work remains.
    pub(crate) fn run_all_cleanup(&mut self) {
        while self.expire(64) {}
        self.commit(|context, _| queue_old_path_tombstones(context, None, usize::MAX))
            .unwrap();
        while let Some(task) = self
            .read(|context| next_cleanup_task(context.view, None))
            .unwrap()
        {
            match task {
                CleanupTask::Path(path) => self.clean_up_path(&path, usize::MAX),
                CleanupTask::Cubbyhole(token) => self.clean_up_cubbyhole(&token),
                CleanupTask::Entities => self.clean_up_entities(usize::MAX),
            }
        }
        self.delete_old_entity_tombstones();
        for tree_root in self.revocations.tombstones().copied().collect::<Vec<_>>() {
            self.clean_up(&tree_root);
        }
        for prefix in self.revocations.prefixes().cloned().collect::<Vec<_>>() {
            self.clean_up_prefix(&prefix, usize::MAX);
        }
        for hash in self.revocations.markers().copied().collect::<Vec<_>>() {
            while self.sweep(&hash) {}
        }
    }

    pub(crate) fn sweep(&mut self, hash: &crate::barrier::TokenHash) -> bool {
        self.commit(|context, _| sweep_marker(context, hash, CLEANUP_ROWS_MAX))
            .unwrap()
    }

    /// Runs at most `steps` cleanup steps for a revoked lease prefix.
    pub(crate) fn clean_up_prefix(&mut self, prefix: &NameChain, steps: usize) {
        let mut cursor = PrefixCursor::default();
        for _ in 0..steps {
            let progress = self
                .commit(|context, _| clean_up_prefix(context, prefix, cursor, CLEANUP_ROWS_MAX))
                .unwrap();
            match progress {
                PrefixProgress::More(next) => cursor = next,
                PrefixProgress::Done => return,
            }
        }
    }

    pub(crate) fn clean_up(&mut self, tree_root: &crate::barrier::TokenHash) {
        let mut cursor = TreeCursor::default();
        while let TreeProgress::More(next) = self
            .commit(|context, _| clean_up(context, tree_root, cursor, CLEANUP_ROWS_MAX))
            .unwrap()
        {
            cursor = next;
        }
    }

    /// Runs one cleanup step for as many tombstones as fit in a transaction.
    pub(crate) fn clean_up_some(
        &mut self,
        cursors: &mut std::collections::BTreeMap<crate::barrier::TokenHash, TreeCursor>,
    ) {
        let trees = self.revocations.tombstones().copied();
        let trees: Vec<_> = trees
            .map(|tree_root| (tree_root, cursors.remove(&tree_root).unwrap_or_default()))
            .collect();
        let results = self
            .commit(|context, _| clean_up_some(context, trees, CLEANUP_ROWS_MAX))
            .unwrap();
        for (tree_root, progress) in results {
            if let TreeProgress::More(cursor) = progress {
                cursors.insert(tree_root, cursor);
            }
        }
    }

    pub(crate) fn rows<T: Table>(&self) -> Vec<Row<T>> {
        let view = View::new(&self.store, &self.barrier, self.namespace.clone());
        view.scan::<T>(view.range_of::<T>(&[]), usize::MAX).unwrap()
    }

    /// Returns the row counts of the token, accessor, child and time index tables.
    pub(crate) fn counts(&self) -> [usize; 4] {
        [
            self.rows::<Tokens>().len(),
            self.rows::<Accessors>().len(),
            self.rows::<TokenChildren>().len(),
            self.rows::<TimeIndex>().len(),
        ]
    }

    pub(crate) fn list_all(&self, caller: &TokenId, limit: usize) -> Vec<TokenInfo> {
        let (mut tokens, mut after) = (Vec::new(), None);
        loop {
            let page = self
                .read(|context| {
                    let caller = identify(context, caller)?;
                    list(
                        &authorize(context, &caller, ListTokens)?,
                        &TokenFilter::default(),
                        after.as_ref(),
                        limit,
                        &Default::default,
                    )
                })
                .unwrap();
            tokens.extend(page.tokens);
            after = page.next;
            if after.is_none() {
                return tokens;
            }
        }
    }
}

pub(crate) fn policies(names: &[&str]) -> PolicySet {
    PolicySet::parse(names.iter().copied()).unwrap()
}

pub(crate) fn ttl(text: &str) -> Ttl {
    text.parse().unwrap()
}

pub(crate) fn ttl_request(text: &str) -> TtlRequest {
    TtlRequest::from(ttl(text))
}

pub(crate) fn reason<T>(result: Result<T, TokenError>) -> &'static str {
    match result {
        Ok(_) => "OK",
        Err(error) => error.reason(),
    }
}

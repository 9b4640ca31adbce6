//! Initializes a cluster with this node as its first member. It generates the root key, the key
//! shares and the first root token, and returns the shares and the token once. The node stays
//! sealed. A self-initialization returns neither: it stores the encrypted shares and a pending
//! marker instead.

use std::{sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use tenure_core::{
    barrier::{Barrier, Keyring, RootKey, shamir},
    cache::Cache,
    state::{
        EncryptedShare, Keyrings, PendingSelfInit, RecoveryKeys, RootKeys, SealConfig, SealConfigs,
        ShareDigestSets, ShareDigests, SharesBackup, SharesBackups, StoredRootKey, StoredRootKeys,
        Txn, View, read_plain,
    },
    token::{self, Revocations, ShareKind, TtlConfig},
    types::{Secret, TokenId, UnixMillis},
};
use tenure_raft::{
    clock::{SystemClock, WallClock},
    limits::CLUSTER_VERSION,
    node::StartError,
};
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::{
    Sealer,
    durability::persist_key_changes,
    pgp::{self, PgpKey},
    provider::encrypt_and_verify,
};
use crate::{
    error::Error,
    random::SystemRandom,
    state::{StateView, transaction},
};

/// The timeout for a new cluster to elect its only node.
const ELECTION_WAIT: Duration = Duration::from_secs(10);

/// The secrets that init returns, only once.
pub struct InitKeys {
    /// The shares of the root key, or of the recovery key if a provider is configured. They are
    /// PGP-encrypted if that was requested.
    pub shares: Vec<Secret<Vec<u8>>>,
    /// Whether they are recovery shares.
    pub recovery: bool,
    /// The first root token, or a base64 PGP message that contains it if that was requested.
    pub root_token: Secret<String>,
}

/// How to split and encrypt a new cluster's keys. The recovery fields apply with a seal provider,
/// and the other share fields without one.
#[derive(Clone, Debug, Default)]
pub struct InitPlan {
    /// The number of root key shares.
    pub shares: u32,
    /// The number of shares required to unseal a node.
    pub threshold: u32,
    /// The number of recovery key shares.
    pub recovery_shares: u32,
    /// The number of recovery shares required to authorize an operation.
    pub recovery_threshold: u32,
    /// OpenPGP public keys to encrypt the root key shares to: one per share, or none.
    pub pgp_keys: Vec<Vec<u8>>,
    /// OpenPGP public keys to encrypt the recovery shares to: one per share, or none.
    pub recovery_pgp_keys: Vec<Vec<u8>>,
    /// The OpenPGP public key to encrypt the root token to, or empty for none.
    pub root_token_pgp_key: Vec<u8>,
}

/// Decides whether this node may initialize a cluster.
#[tonic::async_trait]
pub trait InitGuard: Sync {
    /// Called before the node bootstraps Raft, and again before it commits the initial state.
    ///
    /// # Errors
    /// The node must not continue.
    async fn authorize(&self) -> Result<(), Error>;
}

/// Who initializes the cluster.
enum Initiator {
    /// An operator, who may have chosen the root token.
    Operator(Option<TokenId>),
    /// The node itself.
    Founder,
}

/// A validated [`InitPlan`], with its PGP keys parsed.
struct ValidatedInitPlan {
    shares: u8,
    threshold: u8,
    pgp: Arc<[PgpKey]>,
    root_token_key: Option<PgpKey>,
}

impl InitPlan {
    /// Validates the plan, and returns the share count and threshold that apply.
    fn validate(&self, has_provider: bool) -> Result<(u8, u8), Error> {
        let (shares, threshold, prefix) = if has_provider {
            if (self.shares, self.threshold) != (0, 0) || !self.pgp_keys.is_empty() {
                return Err(Error::invalid_argument(
                    "secret_shares, secret_threshold and pgp_keys do not apply with \
                     auto-unseal; use recovery_shares, recovery_threshold and \
                     recovery_pgp_keys",
                ));
            }
            let shares = self.recovery_shares;
            let threshold = self.recovery_threshold;
            (shares, threshold, "recovery_")
        } else {
            let is_given = (self.recovery_shares, self.recovery_threshold) != (0, 0);
            if is_given || !self.recovery_pgp_keys.is_empty() {
                return Err(Error::invalid_argument(
                    "recovery_shares, recovery_threshold and recovery_pgp_keys require \
                     auto-unseal, but this node has no seal stanza",
                ));
            }
            (self.shares, self.threshold, "secret_")
        };

        let parse_count = |field: &str, value: u32| {
            u8::try_from(value).map_err(|_| {
                Error::invalid_argument(format!("{prefix}{field} must be at most 255"))
            })
        };
        let shares = parse_count("shares", shares)?;
        let threshold = parse_count("threshold", threshold)?;
        shamir::check_split(shares, threshold)
            .map_err(|error| Error::invalid_argument(error.to_string()))?;
        Ok((shares, threshold))
    }

    /// Parses the plan's PGP keys.
    async fn parse_pgp_keys(
        self,
        shares: u8,
        threshold: u8,
        has_provider: bool,
    ) -> Result<ValidatedInitPlan, Error> {
        // There is no cluster time yet, so use the wall clock.
        let now = UnixMillis::new(SystemClock.wall_ms());
        let (field, keys) = if has_provider {
            ("recovery_pgp_keys", self.recovery_pgp_keys)
        } else {
            ("pgp_keys", self.pgp_keys)
        };
        Ok(ValidatedInitPlan {
            shares,
            threshold,
            pgp: pgp::parse_keys(field, keys, shares, now).await?,
            root_token_key: pgp::parse_key("root_token_pgp_key", self.root_token_pgp_key, now)
                .await?,
        })
    }
}

impl ValidatedInitPlan {
    /// Returns the backup of encrypted shares, or `None` if the shares are not encrypted.
    fn backup(&self, shares: &[Secret<Vec<u8>>]) -> Option<SharesBackup> {
        let shares = self.pgp.iter().zip(shares);
        let shares = shares.map(|(key, share)| EncryptedShare {
            fingerprint: key.fingerprint().to_owned(),
            message: share.expose().clone(),
        });
        (!self.pgp.is_empty()).then(|| SharesBackup {
            nonce: SharesBackup::SELF_INIT_NONCE.to_owned(),
            shares: shares.collect(),
        })
    }

    /// Returns the root token, encrypted if a PGP key was given.
    fn encode_root_token(&self, token: &TokenId) -> Result<Secret<String>, Error> {
        let text = token.expose();
        let Some(key) = &self.root_token_key else {
            return Ok(Secret::new(text.to_owned()));
        };
        let message = key
            .encrypt(text.as_bytes())
            .map_err(|error| Error::internal(error.to_string()))?;
        Ok(Secret::new(STANDARD.encode(message)))
    }
}

impl Sealer {
    /// Initializes the cluster with this node as its first member.
    ///
    /// # Errors
    /// INVALID_ARGUMENT for an invalid share count, threshold or PGP key. FAILED_PRECONDITION if
    /// the cluster is already initialized.
    pub async fn init(&self, plan: InitPlan) -> Result<InitKeys, Error> {
        self.init_with(plan, None).await
    }

    /// As [`Sealer::init`], with a root token of the caller's choice (for dev mode).
    ///
    /// # Errors
    /// As [`Sealer::init`].
    pub async fn init_with(
        &self,
        plan: InitPlan,
        root_token: Option<TokenId>,
    ) -> Result<InitKeys, Error> {
        self.initialize(plan, Initiator::Operator(root_token), None)
            .await
    }

    /// As [`Sealer::init`], if `guard` allows it.
    ///
    /// # Errors
    /// As [`Sealer::init`], or the guard's error.
    pub async fn init_guarded(
        &self,
        plan: InitPlan,
        guard: &dyn InitGuard,
    ) -> Result<InitKeys, Error> {
        self.initialize(plan, Initiator::Operator(None), Some(guard))
            .await
    }

    /// Initializes the cluster with a pending marker, if `guard` allows it. Recovery shares are
    /// stored if the plan has PGP keys, and are otherwise discarded.
    ///
    /// # Errors
    /// As [`Sealer::init_guarded`].
    pub async fn self_init(&self, plan: InitPlan, guard: &dyn InitGuard) -> Result<(), Error> {
        let initialized = self.initialize(plan, Initiator::Founder, Some(guard));
        initialized.await.map(drop)
    }

    /// Returns whether this node's state contains an initialized cluster.
    pub fn is_initialized(&self) -> bool {
        matches!(self.config(), Ok(Some(_)))
    }

    async fn initialize(
        &self,
        plan: InitPlan,
        initiator: Initiator,
        guard: Option<&dyn InitGuard>,
    ) -> Result<InitKeys, Error> {
        let (shares, threshold) = plan.validate(self.seals.provider.is_some())?;

        let _guard = self.submitted_shares.lock().await;
        if self.share_config()?.is_some() || self.node.has_joined() {
            return Err(already_initialized());
        }
        if self.configured_role.is_non_voter() {
            let message = "this node is configured as a non-voter (retry_join_as_non_voter), so \
                           it cannot initialize a cluster; initialize another node";
            return Err(Error::new(Code::FailedPrecondition, "NON_VOTER", message));
        }

        let has_provider = self.seals.provider.is_some();
        let validated_plan = plan.parse_pgp_keys(shares, threshold, has_provider).await?;

        // Call the provider before bootstrapping Raft, so that a provider failure leaves the node
        // unchanged. A node that has bootstrapped can never join another cluster.
        let root = RootKey::generate(&mut SystemRandom);
        let stored = match &self.seals.provider {
            Some(provider) => Some(encrypt_and_verify(provider.as_ref(), &root).await?),
            None => None,
        };

        if let Some(guard) = guard {
            guard.authorize().await?;
        }
        // The node may have found a cluster to join while it waited.
        if self.share_config()?.is_some() {
            return Err(already_initialized());
        }

        match self.node.bootstrap().await {
            Err(StartError::Initialized) if self.node.has_joined() => {
                return Err(already_initialized());
            }
            // Otherwise, `Initialized` means that the node is already a Raft member, of a cluster
            // whose initialization did not complete.
            Ok(()) | Err(StartError::Initialized) => {}
            Err(error) => {
                tracing::error!(%error, "failed to bootstrap the cluster");
                return Err(Error::internal("failed to bootstrap the cluster"));
            }
        }
        fail::fail_point!("init::after_bootstrap", |_| std::process::abort());

        // Let Raft lead and commit briefly, by telling it that this node is unsealed. The server
        // itself stays sealed throughout.
        self.node.set_unsealed(true).await;
        let created = async {
            self.lead_empty_cluster().await?;
            if let Some(guard) = guard {
                guard.authorize().await?;
            }
            fail::fail_point!("init::before_commit", |_| std::process::abort());
            self.commit_initial_state(&validated_plan, root, stored, initiator)
                .await
        }
        .await;
        fail::fail_point!("init::after_commit", |_| std::process::abort());
        self.node.set_unsealed(false).await;

        if created.is_ok() {
            self.node.mark_initialized().await;
            tracing::info!(shares, threshold, "the cluster is initialized");
        }
        created
    }

    /// Becomes active, and checks that no earlier attempt has committed the initial state.
    async fn lead_empty_cluster(&self) -> Result<(), Error> {
        let deadline = Instant::now() + ELECTION_WAIT;
        while self.node.activate().await.is_err() {
            if Instant::now() >= deadline {
                return Err(Error::no_active_node());
            }
            sleep(Duration::from_millis(20)).await;
        }
        // This term's first entry has been applied, so the local state is current.
        match self.config()? {
            Some(_) => Err(already_initialized()),
            None => Ok(()),
        }
    }

    async fn commit_initial_state(
        &self,
        plan: &ValidatedInitPlan,
        root: RootKey,
        stored: Option<StoredRootKey>,
        initiator: Initiator,
    ) -> Result<InitKeys, Error> {
        let shares = plan.shares;
        let threshold = plan.threshold;
        let deadline = Instant::now() + ELECTION_WAIT;
        let now = UnixMillis::new(self.node.cluster_time_ms());
        let keyring = Keyring::generate(now, &mut SystemRandom);

        let auto_unseal = stored.map(|stored| (stored, RootKey::generate(&mut SystemRandom)));
        let key_to_split = auto_unseal.as_ref().map_or(&root, |(_, recovery)| recovery);
        let key_shares = shamir::split(key_to_split.expose(), shares, threshold, &mut SystemRandom)
            .map_err(|error| Error::internal(error.to_string()))?;
        let digests = ShareDigests::from_shares(&key_shares, &mut SystemRandom);
        let key_shares = pgp::encrypt_shares(&plan.pgp, key_shares)?;

        let sealed = keyring
            .seal(&root, &mut SystemRandom)
            .map_err(|error| Error::internal(error.to_string()))?;
        let barrier = Barrier::new(&keyring)?;
        let config = SealConfig {
            shares,
            threshold,
            created: now,
        };

        let mut txn = Txn::default();
        txn.insert_plain::<SealConfigs>(&(), &config)?;
        txn.insert_plain::<ShareDigestSets>(&(), &digests)?;
        txn.insert_plain::<Keyrings>(&(), &sealed.into())?;
        txn.insert::<RootKeys>(&barrier, &(), &root, &mut SystemRandom)?;
        if let Some((stored, recovery)) = &auto_unseal {
            txn.insert_plain::<StoredRootKeys>(&(), stored)?;
            txn.insert::<RecoveryKeys>(&barrier, &(), recovery, &mut SystemRandom)?;
        }
        if let (Initiator::Founder, Some(backup)) = (&initiator, plan.backup(&key_shares)) {
            let kind = ShareKind::Recovery;
            txn.insert::<SharesBackups>(&barrier, &kind, &backup, &mut SystemRandom)?;
        }

        let (reads, root_token) = {
            let state = StateView(self.node.view()?);
            let view = View::root(&state, &barrier);
            if read_plain::<SealConfigs>(&state, &())?.is_some() {
                return Err(already_initialized());
            }
            view.depend_on::<SealConfigs>(&());

            let context = token::Context {
                view: &view,
                revocations: &Revocations::default(),
                cache: &Cache::default(),
                ttl: &TtlConfig::default(),
                now,
                parameters: &(),
                remote: None,
                find_name: tenure_backends::find_name,
                client_certificates: &[],
                wrap_ttl: None,
            };

            let (created, root_token) = match initiator {
                Initiator::Operator(id) => {
                    let plan = token::create_root(context, id, &mut SystemRandom)?;
                    (plan.txn, plan.response.id)
                }
                Initiator::Founder => {
                    let pending = PendingSelfInit::default();
                    let plan = token::self_init_root(context, pending, &mut SystemRandom)?;
                    (plan.txn, plan.response)
                }
            };

            txn.append(created);
            (view.into_reads(), plan.encode_root_token(&root_token)?)
        };

        let mut txn = transaction(reads, txn, &barrier)?;
        // The simulator lowers the version in some runs, to raise it later under faults.
        txn.raise_cluster_version = Some(tenure_platform::limit!(CLUSTER_VERSION));
        self.node.submit(txn, deadline).await?;
        persist_key_changes(&self.node).await;

        Ok(InitKeys {
            shares: key_shares,
            recovery: auto_unseal.is_some(),
            root_token,
        })
    }
}

fn already_initialized() -> Error {
    Error::new(
        Code::FailedPrecondition,
        "ALREADY_INITIALIZED",
        "the cluster is already initialized",
    )
}

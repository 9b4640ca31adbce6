//! The `self_init` stanza and its claim. The files that it names are not read here: a node of an
//! existing cluster must start even if they are missing or invalid.

use std::path::{self, PathBuf};

use tenure_core::{barrier::shamir, hcl::NodeKind};
use tenure_edge::config::{
    ConfigError, Configured, HostPort, NodeName, Origin, Section, Value, as_string,
};

use super::{
    SealStanzas, StorageConfig, defaults,
    initialize::{self, InitializeStanza},
    keys,
    registration::object_name,
};

/// How a new cluster initializes and configures itself.
#[derive(Clone, Debug, PartialEq)]
pub struct SelfInitConfig {
    /// `founder`.
    pub founder: NodeName,
    /// `peers`, or the addresses of `retry_join`.
    pub peers: Vec<HostPort>,
    /// The recipients of the recovery shares, or `None` with `waive_recovery_keys`.
    pub recovery: Option<RecoveryRecipients>,
    /// The files to apply.
    pub files: Option<ConfigurationFiles>,
    /// The `initialize` stanzas, in order.
    pub initialize: Vec<InitializeStanza>,
}

/// The holders of a self-initialized cluster's recovery shares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryRecipients {
    /// `recovery_pgp_keys`.
    pub pgp_key_files: Vec<PathBuf>,
    /// `recovery_threshold`.
    pub threshold: u8,
}

/// A directory of files in the format of `tenure apply`, and the secrets that they may refer to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigurationFiles {
    /// `directory`.
    pub directory: PathBuf,
    /// `allow_files`.
    pub allow_files: Vec<PathBuf>,
    /// `allow_env`.
    pub allow_env: Vec<String>,
    /// `allow_kv`.
    pub allow_kv: Vec<String>,
}

/// Where the one-time claim is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimLocation {
    /// `claim "kubernetes"`, or `TENURE_K8S_CLAIM`.
    ConfigMap {
        /// The ConfigMap's namespace, or `None` for the pod's.
        namespace: Option<String>,
        /// The ConfigMap's name.
        name: String,
    },
    /// `claim "file"`.
    File(PathBuf),
}

/// The settings from all files and the environment.
#[derive(Debug, Default)]
pub(super) struct Draft {
    stanza: Option<Stanza>,
    initialize: Vec<Configured<InitializeStanza>>,
    /// `TENURE_K8S_CLAIM`.
    pub claim_name_env: Option<Configured<String>>,
}

#[derive(Debug)]
struct Stanza {
    origin: Origin,
    founder: NodeName,
    peers: Option<Vec<HostPort>>,
    claim: Option<ClaimLocation>,
    recovery: Option<RecoveryRecipients>,
    files: Option<ConfigurationFiles>,
}

impl Draft {
    /// Reads the `self_init` and `initialize` stanzas of a file.
    pub fn read(top: &mut Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut draft = Self::default();
        if let Some(section) = top.block("self_init")? {
            draft.stanza = Some(read_stanza(section, warnings)?);
        }
        for (name, section) in top.named_stanzas("initialize")? {
            let origin = section.origin();
            let value = initialize::read(name, section, warnings)?;
            draft.initialize.push(Configured { value, origin });
        }
        Ok(draft)
    }

    /// Merges a later file. Its `self_init` replaces an earlier one.
    pub fn merge(&mut self, later: Self) {
        self.stanza = later.stanza.or(self.stanza.take());
        self.initialize.extend(later.initialize);
    }

    /// Returns whether a file has either kind of stanza.
    pub fn is_set(&self) -> bool {
        self.stanza.is_some() || !self.initialize.is_empty()
    }

    /// Validates the settings. A claim without `self_init` is only recorded, never consumed.
    pub fn build(
        self,
        storage: &StorageConfig,
        seal: &SealStanzas,
    ) -> Result<(Option<SelfInitConfig>, Option<ClaimLocation>), ConfigError> {
        let claim_from_env = self.claim_name_env.map(|name| ClaimLocation::ConfigMap {
            namespace: None,
            name: name.value,
        });
        let Some(stanza) = self.stanza else {
            if self.initialize.is_empty() {
                return Ok((None, claim_from_env));
            }
            return Err(ConfigError::Missing {
                key: "initialize",
                problem: "requires a self_init stanza, which names the founder, the claim \
                     and the holders of the recovery keys",
            });
        };

        let invalid = |problem: &str| ConfigError::Key {
            origin: stanza.origin.clone(),
            key: "self_init".to_owned(),
            problem: problem.to_owned(),
        };
        if seal.enabled.is_none() {
            return Err(invalid("requires auto-unseal; add a seal stanza"));
        }

        let claim = match (stanza.claim, claim_from_env) {
            (Some(claim), None) | (None, Some(claim)) => claim,
            (None, None) => {
                return Err(invalid(
                    "requires claim \"kubernetes\" { name = … } or claim \"file\" { path = … }",
                ));
            }
            (Some(claim), Some(from_env)) => match (&claim, &from_env) {
                (
                    ClaimLocation::ConfigMap { name, .. },
                    ClaimLocation::ConfigMap { name: other, .. },
                ) if name == other => claim,
                _ => return Err(invalid("TENURE_K8S_CLAIM names another claim; unset it")),
            },
        };
        if let ClaimLocation::File(file) = &claim
            && resolved(file).starts_with(resolved(&storage.path))
        {
            return Err(invalid(
                "the claim file is in the data directory, and would be lost with it",
            ));
        }

        initialize::check(&self.initialize)?;

        let joined = || storage.retry_join.iter().map(|join| join.peer_addr.clone());
        let mut peers = Vec::new();
        for peer in stanza.peers.unwrap_or_else(|| joined().collect()) {
            if !peers.contains(&peer) {
                peers.push(peer);
            }
        }
        if peers.is_empty() && !storage.retry_join.is_empty() {
            return Err(invalid(
                "peers is empty although retry_join lists other nodes",
            ));
        }

        let config = SelfInitConfig {
            founder: stanza.founder,
            peers,
            recovery: stanza.recovery,
            files: stanza.files,
            initialize: self
                .initialize
                .into_iter()
                .map(|stanza| stanza.value)
                .collect(),
        };
        Ok((Some(config), Some(claim)))
    }
}

/// Returns an absolute path, without symbolic links if it exists.
fn resolved(file: &path::Path) -> PathBuf {
    file.canonicalize()
        .or_else(|_| path::absolute(file))
        .unwrap_or_else(|_| file.to_owned())
}

fn read_stanza(section: Section, warnings: &mut Vec<String>) -> Result<Stanza, ConfigError> {
    let mut section = section.with_table(&keys::SELF_INIT);
    let founder = section.parse("founder", |value| NodeName::parse(&as_string(value)?))?;
    let peer = |text: String| HostPort::parse(&text, Some(defaults::CLUSTER_PORT));
    let peers = section.parse("peers", |value| {
        strings(value)?.into_iter().map(peer).collect()
    })?;

    let mut claim = None;
    for (kind, claim_section) in section.stanzas("claim", true)? {
        if claim.is_some() {
            return Err(section.error("claim", "only one claim is allowed"));
        }
        claim = Some(read_claim(&kind, claim_section, warnings)?);
    }

    let stanza = Stanza {
        origin: section.origin(),
        peers: peers.map(|peers| peers.value),
        claim,
        recovery: read_recovery(&mut section)?,
        files: read_files(&mut section)?,
        founder: required(&section, "founder", founder)?,
    };
    section.finish(warnings)?;
    Ok(stanza)
}

fn read_claim(
    kind: &str,
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<ClaimLocation, ConfigError> {
    let name = |value: &Value| object_name(&as_string(value)?);
    let (claim, section) = match kind {
        "kubernetes" => {
            let mut section = section.with_table(&keys::CLAIM_KUBERNETES);
            let namespace = section.parse("namespace", name)?.map(|name| name.value);
            let name = section.parse("name", name)?;
            let name = required(&section, "name", name)?;
            (ClaimLocation::ConfigMap { namespace, name }, section)
        }
        "file" => {
            let mut section = section.with_table(&keys::CLAIM_FILE);
            let path = section.parse("path", as_string)?;
            let path = required(&section, "path", path)?;
            (ClaimLocation::File(path.into()), section)
        }
        _ => return Err(section.error("type", "must be \"kubernetes\" or \"file\"")),
    };

    section.finish(warnings)?;
    Ok(claim)
}

fn read_recovery(section: &mut Section) -> Result<Option<RecoveryRecipients>, ConfigError> {
    let files = list(section, "recovery_pgp_keys")?;
    let threshold = section.number("recovery_threshold")?;
    if section.flag("waive_recovery_keys")? {
        let problem = "cannot be combined with recovery_pgp_keys or recovery_threshold";
        if !files.is_empty() || threshold.is_some() {
            return Err(section.error("waive_recovery_keys", problem));
        }
        return Ok(None);
    }

    if files.is_empty() {
        let problem = "is required, unless waive_recovery_keys = true";
        return Err(section.error("recovery_pgp_keys", problem));
    }

    let shares = u8::try_from(files.len())
        .map_err(|_| section.error("recovery_pgp_keys", "has more than 255 keys"))?;
    let threshold = threshold
        .and_then(|threshold| u8::try_from(threshold).ok())
        .ok_or_else(|| section.error("recovery_threshold", "is required"))?;
    shamir::check_split(shares, threshold)
        .map_err(|error| section.error("recovery_threshold", error.to_string()))?;

    Ok(Some(RecoveryRecipients {
        pgp_key_files: files.into_iter().map(PathBuf::from).collect(),
        threshold,
    }))
}

fn read_files(section: &mut Section) -> Result<Option<ConfigurationFiles>, ConfigError> {
    let allow_files = list(section, "allow_files")?;
    let allow_env = list(section, "allow_env")?;
    let allow_kv = list(section, "allow_kv")?;
    let directory = section.parse("directory", as_string)?;
    if directory.is_none() && allow_files.len() + allow_env.len() + allow_kv.len() > 0 {
        let text = "is not set, so allow_files, allow_env and allow_kv have no effect";
        section.warn(&section.origin(), "directory", text);
    }
    Ok(directory.map(|directory| ConfigurationFiles {
        directory: directory.value.into(),
        allow_files: allow_files.into_iter().map(PathBuf::from).collect(),
        allow_env,
        allow_kv,
    }))
}

/// Returns the value of a key that must be set.
pub(super) fn required<T>(
    section: &Section,
    key: &str,
    setting: Option<Configured<T>>,
) -> Result<T, ConfigError> {
    setting
        .map(|setting| setting.value)
        .ok_or_else(|| section.error(key, "is required"))
}

fn list(section: &mut Section, key: &str) -> Result<Vec<String>, ConfigError> {
    let setting = section.parse(key, strings)?;
    Ok(setting.map(|setting| setting.value).unwrap_or_default())
}

fn strings(value: &Value) -> Result<Vec<String>, String> {
    let NodeKind::List(elements, _) = &value.kind else {
        return Err("must be a list of strings".to_owned());
    };
    elements
        .iter()
        .map(|element| as_string(&element.node))
        .collect()
}

//! Parses each file into a draft, merges the drafts, and validates the result.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tenure_core::hcl::Document;
use tenure_edge::config::{
    ConfigError, Configured, Environment, ListenerTls, LogConfig, LogFormat, LogLevel, Section,
    Value, as_address, as_bool, as_string, source,
};

use super::storage::{self, StorageDraft, StorageKind};
use super::{
    AuditConfig, AuditDevice, Config, Listener, SealStanzas, SnapshotSchedule, addresses, audit,
    defaults, keys, listener, registration, seal, self_init, snapshots, telemetry,
};

/// The settings read so far from files and the environment.
#[derive(Debug, Default)]
pub(super) struct Draft {
    pub listeners: Vec<listener::Draft>,
    pub storage: Option<StorageDraft>,
    pub addresses: addresses::Draft,
    pub cluster_name: Option<Configured<String>>,
    pub ui: Option<bool>,
    pub default_lease_ttl: Option<Configured<Duration>>,
    pub max_lease_ttl: Option<Configured<Duration>>,
    pub default_max_request_duration: Option<Configured<Duration>>,
    pub log_level: Option<Configured<LogLevel>>,
    pub log_format: Option<Configured<LogFormat>>,
    pub telemetry: telemetry::Draft,
    pub seal: SealStanzas,
    pub audits: Vec<AuditDevice>,
    pub api_audit_creation: Option<Configured<bool>>,
    pub audit_prefixing: Option<Configured<bool>>,
    pub registration: Option<registration::Draft>,
    pub self_init: self_init::Draft,
    pub snapshot_schedules: Vec<SnapshotSchedule>,
    pub storage_env: storage::Overrides,
    pub empty_directories: Vec<PathBuf>,
    pub warnings: Vec<String>,
}

impl Draft {
    /// Reads and merges the files. A directory may be empty, because the entrypoint of Vault's image
    /// always passes one.
    pub fn load(paths: &[PathBuf], env: &Environment) -> Result<Self, ConfigError> {
        let (empty_directories, paths): (Vec<_>, Vec<_>) = paths
            .iter()
            .cloned()
            .partition(|path| source::is_empty_directory(path));
        let warnings = empty_directories
            .iter()
            .map(|path| {
                format!(
                    "{}: the directory contains no .hcl or .json file",
                    path.display()
                )
            })
            .collect();

        let mut draft = Self {
            empty_directories,
            warnings,
            ..Self::default()
        };
        for file in source::expand_paths(&paths)? {
            let (path, document) = source::read(&file)?;
            draft.merge(read(path, document, env)?);
        }

        Ok(draft)
    }

    /// Merges a later file. Its values override earlier ones, and its listeners, audit devices
    /// and snapshot schedules are appended.
    pub fn merge(&mut self, later: Draft) {
        self.listeners.extend(later.listeners);
        self.warnings.extend(later.warnings);
        overwrite(&mut self.storage, later.storage);
        overwrite(&mut self.addresses.api_addr, later.addresses.api_addr);
        overwrite(
            &mut self.addresses.cluster_addr,
            later.addresses.cluster_addr,
        );
        overwrite(
            &mut self.addresses.disable_clustering,
            later.addresses.disable_clustering,
        );
        overwrite(&mut self.cluster_name, later.cluster_name);
        overwrite(&mut self.ui, later.ui);
        overwrite(&mut self.default_lease_ttl, later.default_lease_ttl);
        overwrite(&mut self.max_lease_ttl, later.max_lease_ttl);
        overwrite(
            &mut self.default_max_request_duration,
            later.default_max_request_duration,
        );
        overwrite(&mut self.log_level, later.log_level);
        overwrite(&mut self.log_format, later.log_format);
        self.telemetry.merge(later.telemetry);
        overwrite(&mut self.seal.enabled, later.seal.enabled);
        overwrite(&mut self.seal.disabled, later.seal.disabled);
        self.audits.extend(later.audits);
        overwrite(&mut self.api_audit_creation, later.api_audit_creation);
        overwrite(&mut self.audit_prefixing, later.audit_prefixing);
        overwrite(&mut self.registration, later.registration);
        self.self_init.merge(later.self_init);
        self.snapshot_schedules.extend(later.snapshot_schedules);
    }

    /// Applies defaults and runs the checks that need the merged configuration.
    pub fn check(mut self, env: &Environment) -> Result<Config, ConfigError> {
        let request_duration = self
            .default_max_request_duration
            .as_ref()
            .map(|setting| setting.value);
        let listeners: Vec<Listener> = self
            .listeners
            .drain(..)
            .map(|draft| draft.build(request_duration))
            .collect();

        // The first TCP listener determines the addresses that this node advertises.
        let mut tcp_listeners = listeners
            .iter()
            .filter(|listener| listener.edge.address.tcp().is_some());
        let Some(first) = tcp_listeners.next().or(listeners.first()) else {
            return Err(ConfigError::Missing {
                key: "listener",
                problem: "at least one listener \"tcp\" { … } stanza is required",
            });
        };
        if listeners.len() > defaults::LISTENERS_MAX {
            return Err(ConfigError::Missing {
                key: "listener",
                problem: "at most 16 listeners are allowed",
            });
        }

        self.warn_about_listeners(&listeners, first);

        let (default_lease_ttl, max_lease_ttl) = self.lease_ttls()?;
        let audit = self.audit()?;

        let Some(storage) = self.storage.take() else {
            return Err(ConfigError::Missing {
                key: "storage",
                problem: "a storage \"raft\" { path = … } stanza is required, or storage \"file\" for a single node",
            });
        };
        let (api_addr, peer_port) =
            self.addresses
                .build(storage.kind, first, &mut self.warnings)?;
        let storage = storage.build(self.storage_env, env, &mut self.warnings)?;

        let service_registration = self
            .registration
            .and_then(|stanza| stanza.build(&mut self.warnings));
        let (self_init, claim) = self.self_init.build(&storage, &self.seal)?;
        if peer_port.is_none()
            && self_init
                .as_ref()
                .is_some_and(|stanza| !stanza.peers.is_empty())
        {
            return Err(ConfigError::Missing {
                key: "self_init: peers",
                problem: "must be empty on a single node; use storage \"raft\" for a cluster",
            });
        }

        let standard = LogFormat::Standard;
        Ok(Config {
            storage,
            api_addr,
            peer_port,
            cluster_name: self.cluster_name.map(|setting| setting.value),
            ui: self.ui.unwrap_or(false),
            default_lease_ttl,
            max_lease_ttl,
            seal: self.seal,
            log: LogConfig {
                level: self
                    .log_level
                    .map_or(LogLevel::Info, |setting| setting.value),
                format: self.log_format.map_or(standard, |setting| setting.value),
            },
            telemetry: self.telemetry.build(&mut self.warnings)?,
            audit,
            service_registration,
            self_init,
            claim,
            snapshot_schedules: snapshots::check(self.snapshot_schedules)?,
            empty_directories: self.empty_directories,
            warnings: self.warnings,
            listeners,
        })
    }

    /// Moves the listeners and the storage to a dev server, and drops the other settings with which
    /// Vault's also starts.
    pub fn adapt_to_dev(&mut self, dev: &mut Config, env: &Environment) -> Result<(), ConfigError> {
        dev.listeners
            .extend(self.listeners.drain(..).map(|draft| draft.build(None)));

        // A dev server's own storage is already temporary.
        let storage = self.storage.take();
        if let Some(storage) = storage.filter(|storage| storage.kind != StorageKind::Inmem) {
            if storage.kind == StorageKind::File {
                dev.peer_port = None;
            }

            // A later start without -dev must find the same directory and node ID.
            super::env::apply_prefixed("RAFT_", env, self)?;
            let overrides = std::mem::take(&mut self.storage_env);
            dev.storage = storage.build(overrides, env, &mut self.warnings)?;
        }

        let addresses = std::mem::take(&mut self.addresses);
        let retry_join = std::mem::take(&mut dev.storage.retry_join);
        for (key, is_set) in [
            ("retry_join", !retry_join.is_empty()),
            ("api_addr", addresses.api_addr.is_some()),
            ("cluster_addr", addresses.cluster_addr.is_some()),
            ("disable_clustering", addresses.disable_clustering.is_some()),
        ] {
            if is_set {
                self.warnings.push(format!(
                    "{key}: ignored in dev mode; run without -dev to use it"
                ));
            }
        }

        Ok(())
    }

    /// Applies the settings that files may set for a dev server.
    pub fn for_dev(mut self, dev: Config) -> Result<Config, ConfigError> {
        for (key, is_set) in [
            ("listener", !self.listeners.is_empty()),
            ("storage", self.storage.is_some()),
            ("seal", self.seal != SealStanzas::default()),
            ("self_init or initialize", self.self_init.is_set()),
            ("api_addr", self.addresses.api_addr.is_some()),
            ("cluster_addr", self.addresses.cluster_addr.is_some()),
            (
                "disable_clustering",
                self.addresses
                    .disable_clustering
                    .as_ref()
                    .is_some_and(|setting| setting.value),
            ),
        ] {
            if is_set {
                let problem = "cannot be set in dev mode; remove it, or run without -dev";
                return Err(ConfigError::Missing { key, problem });
            }
        }

        let (default_lease_ttl, max_lease_ttl) = self.lease_ttls()?;
        if self.registration.is_some() {
            let warning = "service_registration: ignored in dev mode";
            self.warnings.push(warning.to_owned());
        }

        if dev.storage.temporary.is_some() {
            let warning = "dev mode: all data is deleted on exit";
            self.warnings.push(warning.to_owned());
        }

        let setting = |setting: Option<Configured<String>>| setting.map(|setting| setting.value);
        Ok(Config {
            default_lease_ttl,
            max_lease_ttl,
            audit: self.audit()?,
            cluster_name: setting(self.cluster_name).or(dev.cluster_name),
            ui: self.ui.unwrap_or(dev.ui),
            log: LogConfig {
                level: self
                    .log_level
                    .map_or(dev.log.level, |setting| setting.value),
                format: self
                    .log_format
                    .map_or(dev.log.format, |setting| setting.value),
            },
            telemetry: self.telemetry.build(&mut self.warnings)?,
            snapshot_schedules: snapshots::check(self.snapshot_schedules)?,
            warnings: [dev.warnings, self.warnings].concat(),
            ..dev
        })
    }

    /// Builds the audit configuration, checking for conflicts between devices from all files.
    fn audit(&mut self) -> Result<AuditConfig, ConfigError> {
        let is_set = |setting: &Option<Configured<bool>>| {
            setting.as_ref().is_some_and(|setting| setting.value)
        };
        let audit = AuditConfig {
            devices: std::mem::take(&mut self.audits),
            api_creation: is_set(&self.api_audit_creation),
            prefixing: is_set(&self.audit_prefixing),
        };

        audit.check().map_err(|problem| ConfigError::Missing {
            key: "audit",
            problem,
        })?;

        Ok(audit)
    }

    fn warn_about_listeners(&mut self, listeners: &[Listener], first: &Listener) {
        for listener in listeners {
            let address = &listener.edge.address;
            if address.tcp().is_some() && listener.edge.tls == ListenerTls::Disabled {
                self.warnings.push(format!(
                    "listener {address}: tls_disable is set, so tokens cross the network in \
                     plain text"
                ));
            }
            if *address != first.edge.address && listener.cluster_address.is_some() {
                self.warnings.push(format!(
                    "listener {address}: cluster_address is ignored; only the value of \
                     listener {} is used",
                    first.edge.address
                ));
            }
        }
    }

    fn lease_ttls(&self) -> Result<(Duration, Duration), ConfigError> {
        let max = self
            .max_lease_ttl
            .as_ref()
            .map_or(defaults::MAX_LEASE_TTL, |setting| setting.value);
        let default = match &self.default_lease_ttl {
            // If only the maximum is lowered, the default follows it.
            None => return Ok((defaults::DEFAULT_LEASE_TTL.min(max), max)),
            Some(setting) => setting,
        };
        if default.value > max {
            return Err(ConfigError::Key {
                origin: default.origin.clone(),
                key: "default_lease_ttl".into(),
                problem: format!("{:?} is longer than max_lease_ttl {max:?}", default.value),
            });
        }
        Ok((default.value, max))
    }
}

/// Reads the top level of one file.
pub(super) fn read(
    file: Arc<Path>,
    mut document: Document,
    env: &Environment,
) -> Result<Draft, ConfigError> {
    // `backend` is the original name of the `storage` stanza.
    for item in &mut document.items {
        if item.key.text.eq_ignore_ascii_case("backend") {
            item.key.text = "storage".to_owned();
        }
    }

    let mut top = Section::top_level(file, document, &keys::TOP);
    let mut draft = Draft::default();

    for (kind, section) in top.stanzas("listener", true)? {
        let listener = listener::read(&kind, section, &mut draft.warnings)?;
        draft.listeners.push(listener);
    }

    for (kind, section) in top.stanzas("storage", true)? {
        if draft.storage.is_some() {
            return Err(section.error("type", "only one storage stanza is allowed"));
        }
        draft.storage = Some(storage::read(&kind, section, &mut draft.warnings)?);
    }

    draft.seal = seal::read(top.stanzas("seal", true)?, env, &mut draft.warnings)?;
    for (kind, section) in top.stanzas_with_names("audit", &keys::AUDIT)? {
        let device = audit::read(&kind, section, env, &mut draft.warnings)?;
        draft.audits.push(device);
    }

    for (kind, section) in top.stanzas("service_registration", true)? {
        if draft.registration.is_some() {
            let problem = "only one service_registration stanza is allowed";
            return Err(section.error("type", problem));
        }
        draft.registration = registration::read(&kind, section, &mut draft.warnings)?;
    }

    for (name, section) in top.named_stanzas("snapshot_auto")? {
        let schedule = snapshots::read(name, section, &mut draft.warnings)?;
        draft.snapshot_schedules.push(schedule);
    }

    draft.self_init = self_init::Draft::read(&mut top, &mut draft.warnings)?;
    draft.api_audit_creation = top.parse("unsafe_allow_api_audit_creation", as_bool)?;
    draft.audit_prefixing = top.parse("allow_audit_log_prefixing", as_bool)?;
    // The Helm chart generates one stanza, and its users append their own.
    for (_, section) in top.stanzas("telemetry", false)? {
        let stanza = telemetry::Draft::read(section, &mut draft.warnings)?;
        draft.telemetry.merge(stanza);
    }

    draft.addresses = addresses::Draft {
        api_addr: top.parse("api_addr", as_address)?,
        cluster_addr: top.parse("cluster_addr", as_address)?,
        disable_clustering: top.parse("disable_clustering", as_bool)?,
    };
    draft.cluster_name = top.parse("cluster_name", cluster_name)?;
    draft.ui = top.parse("ui", as_bool)?.map(|setting| setting.value);
    draft.default_lease_ttl = top.lenient_duration("default_lease_ttl")?;
    draft.max_lease_ttl = top.lenient_duration("max_lease_ttl")?;
    draft.default_max_request_duration = top.lenient_duration("default_max_request_duration")?;
    draft.log_level = top.parse("log_level", |v| LogLevel::parse(&as_string(v)?))?;
    draft.log_format = top.parse("log_format", |v| LogFormat::parse(&as_string(v)?))?;

    top.finish(&mut draft.warnings)?;
    Ok(draft)
}

/// Reads only the `seal` stanzas of one file.
pub(super) fn read_seal(
    file: Arc<Path>,
    document: Document,
    env: &Environment,
) -> Result<Draft, ConfigError> {
    let mut top = Section::top_level(file, document, &keys::TOP);
    let mut warnings = Vec::new();
    let seal = seal::read(top.stanzas("seal", true)?, env, &mut warnings)?;

    Ok(Draft {
        seal,
        warnings,
        ..Draft::default()
    })
}

/// Replaces a setting with a later file's value, if that file sets it.
pub(super) fn overwrite<T>(slot: &mut Option<T>, later: Option<T>) {
    if later.is_some() {
        *slot = later;
    }
}

fn cluster_name(value: &Value) -> Result<String, String> {
    let name = as_string(value)?;
    if name.chars().count() > defaults::CLUSTER_NAME_CHARS_MAX || name.chars().any(char::is_control)
    {
        return Err("must be at most 128 characters, none of them a control character".into());
    }
    Ok(name)
}

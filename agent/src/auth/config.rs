//! The stanza `auto_auth`: its method; its sinks are read in `sink`.

use std::time::Duration;

use tenure_edge::config::defaults::{DAY, HOUR, SECOND};
use tenure_edge::config::keys::Foreign::RefusedUnless;
use tenure_edge::config::keys::{Table, Takes, duration, key, needed, no, none};
use tenure_edge::config::{ConfigError, Section, as_string};

use super::methods::Method;
use crate::sink::config::{SinkConfig, WRAP_TTL};

/// How long the first login that fails is waited after, and the longest wait, as in Vault.
const MIN_BACKOFF: Duration = SECOND;
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// `auto_auth`.
pub const AUTO_AUTH: Table = Table {
    stanza: "auto_auth",
    about: "How the agent logs in, and where the token goes.",
    keys: &[
        key(
            "method",
            Takes::Stanza,
            needed,
            "By what the agent logs in.",
        ),
        key(
            "sink",
            Takes::Stanza,
            none,
            "Where the token is written; one stanza for each place.",
        ),
        key(
            "enable_reauth_on_new_credentials",
            Takes::Flag,
            no,
            "Whether the agent logs in again as soon as it finds other credentials than before. For method \"aws\".",
        ),
    ],
    foreign: &[],
};

/// `auto_auth { method … }`.
pub const METHOD: Table = Table {
    stanza: "auto_auth: method",
    about: "By what the agent logs in: `method \"approle\" { … }`, or `method { type = \"approle\" … }`. A login that \
            fails is tried again after a wait, and a token is kept as long as it lives, however long no server answers.",
    keys: &[
        key(
            "mount_path",
            Takes::Text("path"),
            || "auth/ and the type".into(),
            "Where the auth method is enabled.",
        ),
        key(
            "config",
            Takes::Stanza,
            none,
            "What the method takes: see below.",
        ),
        key(
            "min_backoff",
            Takes::Duration(Duration::from_millis(100), HOUR),
            || duration(MIN_BACKOFF),
            "The wait after the first login that fails. Each further one is twice as long.",
        ),
        key(
            "max_backoff",
            Takes::Duration(Duration::from_millis(100), DAY),
            || duration(MAX_BACKOFF),
            "The longest wait.",
        ),
        key(
            "exit_on_err",
            Takes::Flag,
            no,
            "Whether the agent ends with an error when a login fails.",
        ),
        key(
            "wrap_ttl",
            WRAP_TTL,
            none,
            "The login's answer is wrapped for so long, and the one sink gets the wrapping token: the agent itself \
             never has the token, renews nothing and passes nothing on.",
        ),
    ],
    foreign: &[(
        "namespace",
        RefusedUnless("root", "there are no namespaces: everything is in the root"),
    )],
};

/// How the agent logs in, and where the token goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoAuth {
    /// `method`.
    pub method: MethodConfig,
    /// `sink`.
    pub sinks: Vec<SinkConfig>,
}

/// By what the agent logs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MethodConfig {
    /// The method, and what it takes.
    pub method: Method,
    /// `mount_path`, below auth/.
    pub mount: String,
    /// `min_backoff`.
    pub min_backoff: Duration,
    /// `max_backoff`.
    pub max_backoff: Duration,
    /// `exit_on_err`.
    pub exit_on_err: bool,
    /// `wrap_ttl`.
    pub wrap_ttl: Option<Duration>,
    /// `enable_reauth_on_new_credentials`.
    pub follows_credentials: bool,
}

impl AutoAuth {
    /// Reads the stanza.
    ///
    /// # Errors
    /// A key is unknown, or its value is no good.
    pub fn read(section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with(&AUTO_AUTH);
        let follows_credentials = section.flag("enable_reauth_on_new_credentials")?;
        let mut methods = section.stanzas("method", true)?.into_iter();
        let Some((kind, of_method)) = methods.next() else {
            return Err(section.error("method", "is needed: by what does the agent log in?"));
        };
        if let Some((_, again)) = methods.next() {
            return Err(again.error("method", "there is a method before it"));
        }
        let mut method = MethodConfig::read(&kind, of_method, warnings)?;
        method.follows_credentials = follows_credentials;
        let mut sinks = Vec::new();
        for (kind, of_sink) in section.stanzas("sink", true)? {
            sinks.push(SinkConfig::read(&kind, of_sink, warnings)?);
        }
        if method.wrap_ttl.is_some() {
            if sinks.len() != 1 {
                let problem = "a wrapped login is opened once: it needs one sink, and no more";
                return Err(section.error("sink", problem));
            }
            if sinks.iter().any(|sink| sink.wrap_ttl.is_some()) {
                let problem = "the method has one, too: what is wrapped isn't wrapped again";
                return Err(section.error("sink: wrap_ttl", problem));
            }
        }
        section.finish(warnings)?;
        Ok(Self { method, sinks })
    }
}

impl MethodConfig {
    fn read(kind: &str, section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let mut section = section.with(&METHOD);
        let mount = section.parse("mount_path", |value| mount(&as_string(value)?))?;
        let config = section.block("config")?;
        let method = Method::read(kind, &section, config, warnings)?;
        let mut duration = |key| section.duration(key);
        let min_backoff = duration("min_backoff")?;
        let max_backoff = duration("max_backoff")?;
        let wrap_ttl = section.lenient_duration("wrap_ttl")?;
        let exit_on_err = section.flag("exit_on_err")?;
        let max_backoff_at = max_backoff.as_ref().map(|set| set.origin.clone());
        let min_backoff = min_backoff.map_or(MIN_BACKOFF, |set| set.value);
        let max_backoff = max_backoff.map_or(MAX_BACKOFF.max(min_backoff), |set| set.value);
        if max_backoff < min_backoff {
            let origin = max_backoff_at.unwrap_or_else(|| section.origin());
            return Err(section.error_at(origin, "max_backoff", "is less than min_backoff"));
        }
        section.finish(warnings)?;
        Ok(Self {
            mount: mount.map_or_else(|| kind.to_owned(), |set| set.value),
            method,
            min_backoff,
            max_backoff,
            exit_on_err,
            wrap_ttl: wrap_ttl.map(|set| set.value),
            follows_credentials: false,
        })
    }
}

/// Vault's agent takes the whole path.
fn mount(text: &str) -> Result<String, String> {
    let path = text.trim_matches('/');
    let path = path.strip_prefix("auth/").unwrap_or(path);
    match path.is_empty() || path == "auth" {
        true => Err("names no auth method: write auth/ and where it is enabled".to_owned()),
        false => Ok(path.to_owned()),
    }
}

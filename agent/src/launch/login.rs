//! Translates the login flags of `tenure run` to the agent's `auto_auth` configuration.

use serde_json::{Map, json};
use tenure_client::Secret;
use tenure_edge::config::Environment;

use crate::auth::config::MethodConfig;
use crate::auth::methods::VARIABLE_SCHEME;
use crate::config::{AgentConfig, Options};

const PREFIXES: [&str; 3] = ["TENURE_", "BAO_", "VAULT_"];

/// For a method and one of its files, the variable that replaces the file, without its prefix.
const VARIABLES: [(&str, &str, &str); 7] = [
    ("approle", "role_id_file_path", "ROLE_ID"),
    ("approle", "secret_id_file_path", "SECRET_ID"),
    ("github", "token_file_path", "AUTH_GITHUB_TOKEN"),
    ("jwt", "path", "JWT"),
    ("ldap", "password_file_path", "LDAP_PASSWORD"),
    ("token_file", "token_file_path", "TOKEN"),
    ("userpass", "password_file_path", "PASSWORD"),
];

/// The agent deletes these methods' files by default, but a command may be run again.
const REMOVAL_KEYS: [(&str, &str); 3] = [
    ("approle", "remove_secret_id_file_after_reading"),
    ("jwt", "remove_jwt_after_reading"),
    ("ldap", "remove_password_after_reading"),
];

/// The variables from which the `aws` method can take credentials.
const AWS_VARIABLES: [&str; 7] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_SECURITY_TOKEN",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
];

/// The source of the token of `tenure run`.
pub enum Login {
    /// An existing token. It is renewed while needed, but never revoked.
    Token(Secret),
    /// A login with one of the agent's auth methods.
    Method {
        /// The method's type, such as `approle`.
        kind: String,
        /// The method's mount, if it is not the default.
        mount: Option<String>,
        /// The keys of the method's `config` stanza, each as `KEY=VALUE`.
        settings: Vec<String>,
    },
}

impl Login {
    /// Returns the agent's configuration for these flags, and its auth method.
    pub(super) fn configure(
        &self,
        options: &Options,
        env: &Environment,
    ) -> Result<(AgentConfig, MethodConfig), String> {
        let load = |document: serde_json::Value| {
            let config = AgentConfig::parse("-login", &document.to_string(), options, env);
            config.map_err(|error| error.to_string())
        };

        let (kind, mount, settings) = match self {
            Self::Token(token) => {
                let config = load(json!({"log_level": "warn"}))?;
                return Ok((config, MethodConfig::from_token(token.clone())));
            }
            Self::Method {
                kind,
                mount,
                settings,
            } => (kind, mount, settings),
        };

        let mut keys = Map::new();
        for (_, key, name) in VARIABLES.iter().filter(|(method, ..)| method == kind) {
            // `Environment::get` omits tokens.
            let mut variables = PREFIXES.iter().map(|prefix| format!("{prefix}{name}"));
            if let Some(variable) = variables.find(|variable| env.get_exact(variable).is_some()) {
                keys.insert(
                    (*key).to_owned(),
                    json!(format!("{VARIABLE_SCHEME}{variable}")),
                );
            }
        }
        for (_, key) in REMOVAL_KEYS.iter().filter(|(method, _)| method == kind) {
            keys.insert((*key).to_owned(), json!(false));
        }

        for setting in settings {
            let (key, value) = setting.split_once('=').ok_or("-login must be KEY=VALUE")?;
            if matches!(key, "secret_key" | "session_token") {
                return Err(format!(
                    "-login: {key} is a secret, and other users can see arguments; use the standard \
                     AWS variables or files"
                ));
            }
            keys.insert(key.to_owned(), json!(value));
        }
        if kind == "aws" {
            keys.entry("type").or_insert(json!("iam"));
        }

        let mount = mount.as_deref().unwrap_or(kind);
        let method = json!({"type": kind, "mount_path": mount, "config": keys});
        let mut config = load(json!({"log_level": "warn", "auto_auth": {"method": [method]}}))?;
        let auto_auth = config.auto_auth.take().ok_or("-method is invalid")?;
        Ok((config, auto_auth.method))
    }

    /// Returns the variables that hold login credentials, whether or not this login uses them.
    pub(super) fn credential_variables(&self) -> Vec<String> {
        let mut names = Vec::from(VARIABLES.map(|(.., name)| name));
        let mut variables = Vec::new();
        if let Self::Method { kind, settings, .. } = self {
            match kind.as_str() {
                "aws" => variables.extend(AWS_VARIABLES.map(str::to_owned)),
                "cert" => names.extend(["CLIENT_CERT", "CLIENT_KEY"]),
                _ => {}
            }
            let named = settings
                .iter()
                .filter_map(|setting| Some(setting.split_once('=')?.1))
                .filter_map(|value| value.strip_prefix(VARIABLE_SCHEME));
            variables.extend(named.map(str::to_owned));
        }
        for name in names {
            variables.extend(PREFIXES.map(|prefix| format!("{prefix}{name}")));
        }
        variables
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn method(kind: &str) -> Login {
        Login::Method {
            kind: kind.to_owned(),
            mount: None,
            settings: Vec::new(),
        }
    }

    #[test]
    fn a_token_variable_replaces_its_file() {
        for (kind, variable) in [
            ("github", "TENURE_AUTH_GITHUB_TOKEN"),
            ("token_file", "VAULT_TOKEN"),
        ] {
            let configure = |value| {
                let env = Environment::from_pairs([(variable, value)], None);
                method(kind).configure(&Options::default(), &env).map(drop)
            };
            assert_eq!(configure("token"), Ok(()), "{kind}");
            assert!(configure("").is_err(), "{kind}");
        }
    }

    #[test]
    fn the_aws_method_hides_all_its_tokens() {
        let hidden = method("aws").credential_variables();
        for name in [
            "AWS_SECURITY_TOKEN",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        ] {
            assert!(hidden.iter().any(|hidden| hidden == name), "{name}");
        }
    }
}

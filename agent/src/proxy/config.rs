//! Parses the `cache`, `api_proxy` and `listener` stanzas.

use tenure_edge::config::{
    ConfigError, ListenAddress, ListenerConfig, ListenerDraft, ListenerTls, Section, Value,
    as_bool, as_string,
};

use super::keys;

/// Which requests use the auto-auth token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenUse {
    /// No requests.
    #[default]
    Never,
    /// Requests without a token.
    IfMissing,
    /// All requests.
    Always,
}

/// A `listener`.
#[derive(Clone, Debug)]
pub struct AgentListener {
    /// The settings shared with the server's listeners.
    pub edge: ListenerConfig,
    /// `require_request_header`.
    pub requires_header: bool,
    /// `role = "metrics_only"`.
    pub metrics_only: bool,
    /// `agent_api { enable_quit }`.
    pub enable_quit: bool,
}

/// The proxy's configuration.
#[derive(Clone, Debug, Default)]
pub struct ProxyConfig {
    /// Whether there is a `cache` stanza.
    pub caches: bool,
    /// `use_auto_auth_token`.
    pub token: TokenUse,
    /// `prepend_configured_namespace`.
    pub prepends_namespace: bool,
    /// `listener`.
    pub listeners: Vec<AgentListener>,
}

impl ProxyConfig {
    /// Parses the proxy's stanzas from one file, and merges them with those of earlier files.
    ///
    /// # Errors
    /// A key is unknown or has an invalid value.
    pub fn read(
        &mut self,
        top: &mut Section,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        if let Some(section) = top.block("cache")? {
            self.caches = true;
            self.read_token(section.with_table(&keys::CACHE), warnings)?;
        }
        if let Some(section) = top.block("api_proxy")? {
            let mut section = section.with_table(&keys::API_PROXY);
            self.prepends_namespace |= section.flag("prepend_configured_namespace")?;
            self.read_token(section, warnings)?;
        }
        for (kind, section) in top.stanzas("listener", true)? {
            self.listeners
                .push(AgentListener::read(&kind, section, warnings)?);
        }
        Ok(())
    }

    fn read_token(
        &mut self,
        mut section: Section,
        warnings: &mut Vec<String>,
    ) -> Result<(), ConfigError> {
        if let Some(configured) = section.parse("use_auto_auth_token", token_use)? {
            self.token = self.token.max(configured.value);
        }
        section.finish(warnings)
    }

    /// Returns warnings about the combined configuration.
    pub fn warnings(&self) -> Vec<String> {
        let exposes_token = |listener: &&AgentListener| {
            let address = listener.edge.address.tcp();
            self.token != TokenUse::Never
                && !listener.metrics_only
                && address.is_some_and(|address| !address.ip().is_loopback())
        };
        let exposed = self.listeners.iter().filter(exposes_token);
        let warning = |listener: &AgentListener| {
            let address = &listener.edge.address;
            format!(
                "listener {address}: any client that can reach this address from another \
                 machine can use the auto-auth token"
            )
        };
        exposed.map(warning).collect()
    }

    /// Returns the listeners' URLs, as printed at startup.
    pub fn addresses(&self) -> Vec<String> {
        let listeners = self.listeners.iter();
        let address = |listener: &AgentListener| match (&listener.edge.address, &listener.edge.tls)
        {
            (ListenAddress::Unix(socket), _) => format!("unix://{}", socket.path.display()),
            (address, ListenerTls::Disabled) => format!("http://{address}"),
            (address, ListenerTls::Files(_)) => format!("https://{address}"),
        };
        listeners.map(address).collect()
    }
}

fn token_use(value: &Value) -> Result<TokenUse, String> {
    match as_bool(value) {
        Ok(true) => Ok(TokenUse::IfMissing),
        Ok(false) => Ok(TokenUse::Never),
        Err(_) if as_string(value).is_ok_and(|text| text == "force") => Ok(TokenUse::Always),
        Err(_) => Err("must be true, false or \"force\"".to_owned()),
    }
}

impl AgentListener {
    fn read(kind: &str, section: Section, warnings: &mut Vec<String>) -> Result<Self, ConfigError> {
        let (mut section, draft) = match kind {
            "tcp" => {
                let mut section = section.with_table(&keys::LISTENER);
                let draft = ListenerDraft::read_local_tcp(&mut section)?;
                (section, draft)
            }
            "unix" => {
                let mut section = section.with_table(&keys::SOCKET);
                let draft = ListenerDraft::read_unix(&mut section)?;
                (section, draft)
            }
            _ => {
                let problem = "only listener \"tcp\" and \"unix\" are supported";
                return Err(section.error("type", problem));
            }
        };

        let requires_header = section.flag("require_request_header")?;
        let role = |value: &Value| match as_string(value)?.as_str() {
            "" | "default" => Ok(false),
            "metrics_only" => Ok(true),
            other => Err(format!("{other:?} is not one of default, metrics_only")),
        };
        let metrics_only = section.parse("role", role)?;

        let mut enable_quit = false;
        if let Some(api) = section.block("agent_api")? {
            let mut api = api.with_table(&keys::AGENT_API);
            enable_quit = api.flag("enable_quit")?;
            api.finish(warnings)?;
        }

        section.finish(warnings)?;
        Ok(Self {
            edge: draft.build(None),
            requires_header,
            metrics_only: metrics_only.is_some_and(|configured| configured.value),
            enable_quit,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tenure_core::hcl;
    use tenure_edge::config::keys::{KeyTable, ValueType, key, no_default};

    use super::*;

    const TOP: KeyTable = KeyTable {
        stanza: "",
        about: "",
        keys: &[
            key("cache", ValueType::Stanza, no_default, ""),
            key("api_proxy", ValueType::Stanza, no_default, ""),
            key("listener", ValueType::Stanza, no_default, ""),
        ],
        unsupported: &[],
    };

    fn read(text: &str) -> Result<(ProxyConfig, Vec<String>), ConfigError> {
        let document = hcl::read(text).unwrap();
        let mut top = Section::top_level(Path::new("agent.hcl").into(), document, &TOP);
        let (mut config, mut warnings) = (ProxyConfig::default(), Vec::new());
        config.read(&mut top, &mut warnings)?;
        warnings.extend(config.warnings());
        Ok((config, warnings))
    }

    #[test]
    fn minimal_proxy_configuration_parses() {
        let text = "cache { use_auto_auth_token = true }\n\
                    listener \"tcp\" { address = \"127.0.0.1:8200\" require_request_header = true }";
        let text = text.replace("8200\" ", "8200\"\n");
        let (config, warnings) = read(&text).unwrap();
        assert!(config.caches && config.listeners[0].requires_header);
        assert_eq!(config.token, TokenUse::IfMissing);
        assert_eq!(config.addresses(), ["http://127.0.0.1:8200"]);
        assert_eq!(warnings, Vec::<String>::new());
    }

    #[test]
    fn listener_options_and_warnings() {
        let (config, warnings) = read(
            "api_proxy { use_auto_auth_token = \"force\" }\ncache {\n persist \"kubernetes\" { path = \"/x\" }\n}\n\
             listener \"tcp\" {\n address = \"0.0.0.0:1\"\n tls_disable = true\n role = \"metrics_only\"\n}\n\
             listener \"tcp\" {\n address = \"0.0.0.0:2\"\n tls_disable = true\n agent_api { enable_quit = true }\n}",
        )
        .unwrap();
        assert_eq!(config.token, TokenUse::Always);
        assert!(config.listeners[0].metrics_only && config.listeners[1].enable_quit);
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(warnings[0].contains("persist") && warnings[1].contains("0.0.0.0:2"));
        // A non-loopback listener must not be plaintext by accident.
        let open = read("listener \"tcp\" { address = \"0.0.0.0:1\" }").unwrap_err();
        assert!(open.to_string().contains("tls_cert_file"), "{open}");
    }
}

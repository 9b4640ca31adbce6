//! The mount's ACME settings.

use std::net::SocketAddr;

use tenure_core::{
    cluster_version,
    request_error::RequestError,
    types::{Cidrs, ClusterVersion},
};
use tenure_url::HttpUrl;

use crate::{
    Content,
    acme::AddressRules,
    backend::{Endpoint, Reply, Verb},
    declare::{Declared, record},
    fields::Field,
    records::Record,
    request::{Request, Scope},
    secrets::pki::{
        role::Role,
        store::{Config, MALFORMED},
    },
};

const NAME: &str = "acme";
const ANY: &str = "*";

pub(super) const NO_BASE_URL: &str = "ACME needs the mount's http:// or https:// URL; set base_url in config/acme, or path in \
     config/cluster";

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::Read, "config/acme", read, "Read the ACME settings."),
    Endpoint {
        fields: AcmeConfig::FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "config/acme",
            write,
            "Configure ACME. Omitted fields keep their values.",
        )
    },
];

record! {
    /// The stored settings.
    pub(super) struct AcmeConfig {
        /// Serve ACME clients, which need no token.
        #[prost(bool, tag = 1)]
        pub enabled: bool = Bool.restricts();
        /// The mount's URL as clients reach it, including any namespace. Defaults to `path` in
        /// `config/cluster`.
        #[prost(string, tag = 2)]
        base_url: String = Text.holds(Content::Url), check(check_base_url);
        /// The role of `acme/directory` as `role:NAME`, or `forbid`.
        #[prost(string, tag = 3)]
        default_directory_policy: String =
            Text.default(r#""forbid""#).restricts(), check(check_policy);
        /// The roles that ACME can use, or `*` for all. If empty, only the default directory's role.
        #[prost(string, repeated, tag = 4)]
        allowed_roles: Vec<String> = StringList.grants().restricts();
        /// The issuers that those roles can use, or `*` for all.
        #[prost(string, repeated, tag = 5)]
        allowed_issuers: Vec<String> = StringList.default(r#"["*"]"#).grants().restricts();
        /// Which accounts need an external account binding: all, only new ones, or none.
        #[prost(string, tag = 6)]
        eab_policy: String =
            Choice(&["always-required", "new-account-required", "not-required"])
                .default(r#""always-required""#).restricts();
        /// Use the role's extended key usages instead of only `ServerAuth`.
        #[prost(bool, tag = 7)]
        pub allow_role_ext_key_usage: bool = Bool.restricts();
        /// The maximum lifetime of a certificate.
        #[prost(uint64, tag = 8)]
        pub max_ttl: u64 = Duration.default("7776000").restricts(), check(check_max_ttl);
        /// The DNS server for challenges, as `IP:port`. Defaults to the node's.
        #[prost(string, tag = 9)]
        dns_resolver: String = Text, check(check_resolver);
        /// The only networks that http-01 connects to. If empty, all but loopback. Only the root
        /// namespace can permit loopback.
        #[prost(string, repeated, tag = 10)]
        challenge_permitted_ip_ranges: Vec<String> = Networks.restricts_unless_empty();
        /// The networks that http-01 never connects to.
        #[prost(string, repeated, tag = 11)]
        challenge_excluded_ip_ranges: Vec<String> = Networks.each_entry_restricts();
    }
}

impl Record for AcmeConfig {
    const KIND: u8 = 23;
}

fn check_base_url(field: &Field, text: String) -> Result<String, RequestError> {
    let problem = match HttpUrl::parse(&text) {
        _ if text.is_empty() => return Ok(text),
        Ok(url) if url.uri().query().is_some() => "must not have a query",
        Ok(_) if !text.is_ascii() => "must be percent-encoded",
        Ok(_) => return Ok(text),
        Err(problem) => problem,
    };
    Err(RequestError::argument(field.name, problem))
}

fn check_policy(field: &Field, text: String) -> Result<String, RequestError> {
    if text == "forbid"
        || text
            .strip_prefix("role:")
            .is_some_and(|name| !name.is_empty())
    {
        return Ok(text);
    }
    let problem = "must be role:NAME or forbid, because ACME always issues through a role";
    Err(RequestError::argument(field.name, problem))
}

fn check_max_ttl(field: &Field, seconds: u64) -> Result<u64, RequestError> {
    match seconds {
        0 => Err(RequestError::argument(
            field.name,
            "must be greater than zero",
        )),
        _ => Ok(seconds),
    }
}

fn check_resolver(field: &Field, text: String) -> Result<String, RequestError> {
    if text.is_empty() || text.parse::<SocketAddr>().is_ok_and(|at| at.port() != 0) {
        return Ok(text);
    }
    let problem = "must be an IP address and a port, such as 10.0.0.2:53";
    Err(RequestError::argument(field.name, problem))
}

/// Fails until every node can read ACME's records.
pub(super) fn require_cluster_version(scope: &Scope<'_>) -> Result<(), RequestError> {
    Ok(cluster_version::require(
        scope.context.view,
        ClusterVersion::V10,
        "ACME",
    )?)
}

impl AcmeConfig {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get(NAME)?.unwrap_or_else(Self::with_defaults))
    }

    /// Returns the mount's URL without a final slash, if it has a usable one.
    pub fn base_url(&self, scope: &Scope<'_>) -> Result<Option<String>, RequestError> {
        let url = match self.base_url.as_str() {
            "" => HttpUrl::parse(&Config::load(scope)?.cluster_path),
            own => HttpUrl::parse(own),
        };
        Ok(url.ok().map(|url| url.base()))
    }

    pub fn default_role(&self) -> Option<&str> {
        self.default_directory_policy.strip_prefix("role:")
    }

    pub fn allows_role(&self, name: &str) -> bool {
        if self.allowed_roles.is_empty() {
            return self.default_role() == Some(name);
        }
        self.allowed_roles
            .iter()
            .any(|one| one == ANY || one == name)
    }

    pub fn allows_issuer(&self, issuers: &Config, id: &str) -> bool {
        let mut allowed = self.allowed_issuers.iter();
        allowed.any(|one| one == ANY || issuers.issuer_id(one) == Some(id))
    }

    pub fn new_accounts_need_binding(&self) -> bool {
        self.eab_policy != "not-required"
    }

    pub fn all_accounts_need_binding(&self) -> bool {
        self.new_accounts_need_binding() && self.eab_policy != "new-account-required"
    }

    pub fn resolver(&self) -> Result<Option<SocketAddr>, RequestError> {
        let text = Some(&self.dns_resolver).filter(|text| !text.is_empty());
        text.map(|text| text.parse().map_err(|_| MALFORMED))
            .transpose()
    }

    pub fn address_rules(&self, scope: &Scope<'_>) -> Result<AddressRules, RequestError> {
        let parse = |list: &[String]| Cidrs::parse(list.iter().map(String::as_str));
        Ok(AddressRules {
            permitted: parse(&self.challenge_permitted_ip_ranges).map_err(|_| MALFORMED)?,
            excluded: parse(&self.challenge_excluded_ip_ranges).map_err(|_| MALFORMED)?,
            node: scope.node_access(),
        })
    }

    /// Returns why no client could get a certificate, whatever else the mount has.
    fn contradiction(&self) -> Option<&'static str> {
        match self.default_role() {
            None if self.allowed_roles.is_empty() => Some(
                "enabled: ACME needs a role; set default_directory_policy=role:NAME or allowed_roles",
            ),
            Some(name) if !self.allows_role(name) => {
                Some("allowed_roles: must include the role in default_directory_policy")
            }
            _ if self.allowed_issuers.is_empty() => {
                Some("allowed_issuers: must not be empty; use * for all issuers")
            }
            _ => None,
        }
    }

    /// Checks the settings against the mount's roles, issuers and path. Returns warnings.
    fn review(&self, scope: &Scope<'_>) -> Result<Vec<String>, RequestError> {
        if let Some(problem) = self.contradiction() {
            return Err(RequestError::invalid(problem));
        }
        let mut warnings = Vec::new();

        let url = self.base_url(scope)?;
        let url = url.ok_or_else(|| RequestError::invalid(NO_BASE_URL))?;
        let path = scope.full_mount_path();
        let decoded = percent_encoding::percent_decode_str(&url).decode_utf8_lossy();
        if !decoded.ends_with(&format!("/v1/{path}")) {
            warnings.push(format!(
                "the base URL does not end in /v1/{path}, so clients reach this mount only if a \
                 proxy rewrites their paths"
            ));
        }

        let listed = self.allowed_roles.iter().map(String::as_str);
        let mut names: Vec<_> = listed.chain(self.default_role()).collect();
        names.sort_unstable();
        names.dedup();
        for name in names.into_iter().filter(|name| *name != ANY) {
            match scope.get::<Role>(name)? {
                None => warnings.push(format!("the role {name:?} does not exist yet")),
                Some(role) => {
                    if let Some(problem) = self.problem_of_role(&role) {
                        return Err(RequestError::invalid(format!(
                            "the role {name:?} {problem}"
                        )));
                    }
                    if role.key_type != "any" {
                        warnings.push(format!(
                            "the role {name:?} accepts only {} keys, but clients choose their own \
                             type; set key_type=any",
                            role.key_type
                        ));
                    }
                }
            }
        }

        let issuers = Config::load(scope)?;
        for name in &self.allowed_issuers {
            if name != ANY && issuers.issuer_id(name).is_none() {
                warnings.push(format!("the issuer {name:?} does not exist yet"));
            }
        }
        Ok(warnings)
    }

    /// Returns why ACME cannot issue through a role.
    pub fn problem_of_role(&self, role: &Role) -> Option<&'static str> {
        let is_server_auth = |usage: &String| usage.eq_ignore_ascii_case("ServerAuth");
        let allows_servers = role.server_flag || role.ext_key_usage.iter().any(is_server_auth);

        if role.no_store {
            Some("has no_store, but ACME must store its certificates")
        } else if !allows_servers && !self.allow_role_ext_key_usage {
            Some("does not allow TLS servers; set its server_flag, or allow_role_ext_key_usage")
        } else {
            None
        }
    }
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(AcmeConfig::load(request)?.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    require_cluster_version(request)?;
    let mut config = AcmeConfig::load(request)?;
    config.update(request)?;

    // Nothing can prevent disabling.
    let warnings = if config.enabled {
        config.review(request)?
    } else {
        Vec::new()
    };

    request.put(NAME, &config)?;
    Ok(Reply {
        warnings,
        ..config.to_reply()
    })
}

//! The LDAP auth configuration and its validation.

use tenure_core::request_error::RequestError;

use crate::{
    Comparison, Content,
    auth::token_fields::TokenFields,
    backend::Reply,
    declare::{Declared, record},
    fields::Field,
    ldap::{
        dn,
        filter::{FilterTemplate, USER_ATTRIBUTE, USER_DN, USERNAME},
        url::LdapUrl,
    },
    limits::LDAP_URLS_MAX,
    records::Record,
    request::{Request, Scope},
    secret_bytes::SecretBytes,
    x509::pem::check_certificates,
};

/// The values of `dereference_aliases`, in the order of their numbers in the protocol.
pub(super) const DEREFERENCE_MODES: &[&str] = &["never", "searching", "finding", "always"];
pub(super) const TLS12: &str = "tls12";
pub(super) const TLS13: &str = "tls13";
/// The key that a read has only if a client certificate is stored.
pub(super) const CLIENT_CERTIFICATE_SET: &str = "client_tls_cert_set";

record! {
    /// The configuration.
    pub(super) struct Config {
        /// Comma-separated ldap:// or ldaps:// URLs, which are tried in order.
        #[prost(string, tag = 1)]
        pub url: String =
            Text.holds(Content::Url)
                .compared_as(Comparison::Expanded(split_urls)).default(r#""ldap://127.0.0.1""#),
            check(check_urls);
        /// Encrypt ldap:// connections with StartTLS.
        #[prost(bool, tag = 2)]
        pub starttls: bool = Bool;
        /// PEM-encoded CA certificates for verifying the server. Defaults to the system trust
        /// store. Requires ldaps:// URLs or starttls.
        #[prost(string, tag = 3)]
        pub certificate: String = Text.holds(Content::KeyFile), check(check_certificates);
        /// Has no effect, and is rejected if TLS is used: servers are always verified.
        #[prost(bool, tag = 4)]
        insecure_tls: bool = Bool;
        /// Lowest TLS version: "tls12" or "tls13". Older values mean "tls12".
        #[prost(string, tag = 5)]
        pub tls_min_version: String = Text.default(r#""tls12""#), check(check_tls_version);
        /// Highest TLS version: "tls12" or "tls13".
        #[prost(string, tag = 6)]
        pub tls_max_version: String = Text.default(r#""tls12""#), check(check_tls_version);
        /// PEM-encoded client certificate. If one is stored, a read returns client_tls_cert_set.
        #[prost(string, tag = 7)]
        pub client_tls_cert: String = Text.holds(Content::KeyFile).write_only();
        /// PEM-encoded key of the client certificate.
        #[prost(message, required, tag = 8)]
        pub client_tls_key: SecretBytes = Text.multiline().secret().write_only();
        /// Time limit for connecting to one server. 0 selects the default.
        #[prost(uint64, tag = 9)]
        pub connection_timeout: u64 = Duration.default("30");
        /// Time limit for one bind or search. 0 selects the default.
        #[prost(uint64, tag = 10)]
        pub request_timeout: u64 = Duration.default("90");
        /// Account that searches for users and groups.
        #[prost(string, tag = 11)]
        pub binddn: String = Text;
        /// Password of binddn.
        #[prost(message, required, tag = 12)]
        pub bindpass: SecretBytes = Text.secret().write_only();
        /// Without binddn, search for users anonymously instead of deriving their DNs.
        #[prost(bool, tag = 13)]
        pub discoverdn: bool = Bool;
        /// DN under which users are stored.
        #[prost(string, tag = 14)]
        pub userdn: String = Text.restricts(), check(check_base);
        /// Attribute that holds the username, such as uid or sAMAccountName.
        #[prost(string, tag = 15)]
        pub userattr: String = Text.compared_as(Comparison::ANY_CASE).default(r#""cn""#),
            check(|field, name| check_attribute(field, name.to_ascii_lowercase()));
        /// Filter that a user's entry must match. It can use {{.UserAttr}} and {{.Username}}.
        #[prost(string, tag = 16)]
        pub userfilter: String = Text.default(r#""({{.UserAttr}}={{.Username}})""#).restricts();
        /// Domain that is appended to the username to form a userPrincipalName.
        #[prost(string, tag = 17)]
        pub upndomain: String = Text.restricts(), check(check_domain);
        /// With upndomain and without binddn, also accept a sAMAccountName as the username.
        #[prost(bool, tag = 18)]
        pub enable_samaccountname_login: bool = Bool;
        /// Name the entity alias after the username instead of the value of userattr.
        #[prost(bool, tag = 19)]
        pub username_as_alias: bool = Bool;
        /// Match the names of user and group mappings case-sensitively.
        #[prost(bool, tag = 20)]
        pub case_sensitive_names: bool = Bool;
        /// Has no effect: empty passwords are always rejected.
        #[prost(bool, tag = 21)]
        deny_null_bind: bool = Bool.default("true");
        /// DN under which groups are searched. If empty, there is no search.
        #[prost(string, tag = 22)]
        pub groupdn: String = Text.restricts(), check(check_base);
        /// Filter that finds a user's groups. It can use {{.UserDN}} and {{.Username}}.
        #[prost(string, tag = 23)]
        groupfilter: String = Text.restricts().default(
            r#""(|(memberUid={{.Username}})(member={{.UserDN}})(uniqueMember={{.UserDN}}))""#
        );
        /// Attribute of the found entries that names the groups, such as cn or memberOf.
        #[prost(string, tag = 24)]
        pub groupattr: String = Text.default(r#""cn""#), check(check_attribute);
        /// Read groups, including nested ones, from Active Directory's tokenGroups instead.
        #[prost(bool, tag = 25)]
        pub use_token_groups: bool = Bool;
        /// Search for groups anonymously.
        #[prost(bool, tag = 26)]
        pub anonymous_group_search: bool = Bool;
        /// If positive, fetch groups in pages of this size.
        #[prost(sint64, tag = 27)]
        pub max_page_size: i64 = SignedNumber;
        /// Take a group's name from its DN only if "CN" is in upper case there.
        #[prost(bool, tag = 28)]
        pub use_pre111_group_cn_behavior: bool = Bool;
        /// When searches follow LDAP aliases.
        #[prost(string, tag = 29)]
        pub dereference_aliases: String = Choice(DEREFERENCE_MODES).default(r#""never""#);
    }
    groups {
        #[prost(message, required, tag = 30)]
        pub token: TokenFields;
    }
    check = Self::check;
}

impl Record for Config {
    const KIND: u8 = 0;
}

fn split_urls(text: &str) -> Vec<String> {
    text.split(',')
        .map(|url| url.trim().to_lowercase())
        .collect()
}

fn parse_urls(text: &str) -> Option<Vec<LdapUrl>> {
    let urls: Vec<_> = text
        .split(',')
        .map(str::trim)
        .filter(|url| !url.is_empty())
        .map(LdapUrl::parse)
        .collect::<Option<_>>()?;
    (1..=LDAP_URLS_MAX).contains(&urls.len()).then_some(urls)
}

/// Returns `text` if it is valid, and otherwise an error for the field.
fn require(
    field: &Field,
    is_valid: bool,
    text: String,
    problem: &str,
) -> Result<String, RequestError> {
    if is_valid {
        Ok(text)
    } else {
        Err(RequestError::argument(field.name, problem))
    }
}

fn check_urls(field: &Field, text: String) -> Result<String, RequestError> {
    let text = text.to_lowercase();
    let problem = format!("must be 1 to {LDAP_URLS_MAX} URLs such as ldaps://host:636");
    require(field, parse_urls(&text).is_some(), text, &problem)
}

fn check_tls_version(field: &Field, version: String) -> Result<String, RequestError> {
    match version.as_str() {
        "tls10" | "tls11" | TLS12 | TLS13 => Ok(version),
        _ => Err(RequestError::invalid(format!(
            "invalid '{}': use {TLS12} or {TLS13}",
            field.name
        ))),
    }
}

fn check_base(field: &Field, text: String) -> Result<String, RequestError> {
    let is_valid = dn::components(&text).is_some();
    let problem = "must be a DN, such as ou=people,dc=example,dc=com";
    require(field, is_valid, text, problem)
}

fn check_attribute(field: &Field, name: String) -> Result<String, RequestError> {
    let is_valid = dn::is_attribute(&name);
    require(field, is_valid, name, "must be the name of an attribute")
}

fn check_domain(field: &Field, domain: String) -> Result<String, RequestError> {
    let is_valid = domain
        .chars()
        .all(|c| c.is_alphanumeric() || "-._".contains(c));
    require(field, is_valid, domain, "must be a domain name")
}

impl Config {
    /// Returns the stored configuration, or the defaults.
    pub fn current(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get("")?.unwrap_or_else(Self::with_defaults))
    }

    /// Returns the form of a user or group name under which its mapping is stored.
    pub fn mapping_name(&self, name: &str) -> String {
        if self.case_sensitive_names {
            name.to_owned()
        } else {
            name.to_lowercase()
        }
    }

    pub fn urls(&self) -> Vec<LdapUrl> {
        parse_urls(&self.url).unwrap_or_default()
    }

    pub fn user_filter(&self) -> Result<FilterTemplate, RequestError> {
        let invalid = |problem| RequestError::argument(Self::FIELD.userfilter.name, problem);
        let filter = FilterTemplate::parse(&self.userfilter, &[USER_ATTRIBUTE, USERNAME])
            .map_err(invalid)?;
        if filter.uses(USERNAME) || !self.searches_first() {
            Ok(filter)
        } else {
            Err(invalid("must contain {{.Username}}".to_owned()))
        }
    }

    pub fn group_filter(&self) -> Result<FilterTemplate, RequestError> {
        FilterTemplate::parse(&self.groupfilter, &[USER_DN, USERNAME])
            .map_err(|problem| RequestError::argument(Self::FIELD.groupfilter.name, problem))
    }

    /// Returns whether a login searches for the user's DN before it binds.
    pub fn searches_first(&self) -> bool {
        self.discoverdn || !self.binddn.is_empty()
    }

    fn check(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        self.user_filter()?;
        self.group_filter()?;

        self.check_client_certificate()?;
        self.check_tls()?;
        self.check_certificates_are_used(request)
    }

    /// Rejects a certificate beside a URL without TLS, to which passwords would go unencrypted. A
    /// stored configuration of that kind still accepts writes of its other settings.
    fn check_certificates_are_used(&self, request: &Request<'_>) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        let plain_url = self.urls().into_iter().find(|url| !url.is_tls);
        let Some(url) = plain_url.filter(|_| !self.starttls) else {
            return Ok(());
        };

        let sets_transport = request.is_given(&fields.url) || request.is_given(&fields.starttls);
        for (field, pem) in [
            (fields.certificate, &self.certificate),
            (fields.client_tls_cert, &self.client_tls_cert),
        ] {
            if !pem.is_empty() && (sets_transport || request.is_given(&field)) {
                let problem = format!(
                    "would not be used for {url}, so passwords would be sent unencrypted; set \
                     starttls=true or use ldaps://, or else clear the certificate"
                );
                return Err(RequestError::argument(field.name, problem));
            }
        }
        Ok(())
    }

    fn check_client_certificate(&self) -> Result<(), RequestError> {
        let certificate = &self.client_tls_cert;
        let key = self.client_tls_key.expose();
        if certificate.is_empty() != key.is_empty() {
            let message = "both client_tls_cert and client_tls_key must be set";
            return Err(RequestError::invalid(message));
        }

        let fields = Self::FIELD;
        check_certificates(&fields.client_tls_cert, certificate.clone())?;
        if !key.is_empty() && tenure_pem::private_key(key).is_err() {
            let problem = "must be an unencrypted PEM key";
            return Err(RequestError::argument(fields.client_tls_key.name, problem));
        }
        Ok(())
    }

    fn check_tls(&self) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        if self.tls_max_version.as_str() < TLS12 {
            let problem = "must be tls12 or tls13";
            return Err(RequestError::argument(fields.tls_max_version.name, problem));
        }
        if self.tls_max_version < self.tls_min_version {
            let problem = "must be at least tls_min_version";
            return Err(RequestError::argument(fields.tls_max_version.name, problem));
        }

        let mut tls_urls = self.urls();
        tls_urls.retain(|url| url.is_tls || self.starttls);
        if self.insecure_tls && !tls_urls.is_empty() {
            let problem = "TLS servers are always verified; set it to false, and put the server's \
                           CA in certificate";
            return Err(RequestError::argument(fields.insecure_tls.name, problem));
        }
        if tls_urls.iter().any(LdapUrl::is_ipv6) {
            let problem = "TLS needs a host name or an IPv4 address";
            return Err(RequestError::argument(fields.url.name, problem));
        }
        Ok(())
    }

    fn warnings(&self) -> Vec<String> {
        let filter = self.userfilter.to_lowercase();
        let warnings = [
            (
                !self.deny_null_bind,
                "deny_null_bind=false has no effect: empty passwords are always rejected",
            ),
            (
                self.tls_min_version.as_str() < TLS12,
                "tls_min_version has no effect below tls12: older versions are never used",
            ),
            (
                self.searches_first()
                    && !filter.contains(".userattr")
                    && !filter.contains(&self.userattr),
                "userfilter does not use userattr: users with the same value of userattr share one \
                 entity",
            ),
        ];

        warnings
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, warning)| warning.to_owned())
            .collect()
    }
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::current(request)?;
    let mut data = config.to_json();
    if !config.client_tls_cert.is_empty() {
        data[CLIENT_CERTIFICATE_SET] = true.into();
    }
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::current(request)?;
    config.update(request)?;

    request.put("", &config)?;
    Ok(Reply {
        warnings: config.warnings(),
        ..Reply::default()
    })
}

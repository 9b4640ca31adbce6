//! Roles, which limit the names, keys, usages and lifetimes of certificates.

use serde_json::Value;
use tenure_core::{request_error::RequestError, types::Cidrs};

use super::{
    csr::CSR,
    extensions::Usages,
    keys::key_kind,
    names::{Organization, OtherName, parse_entries},
    policies,
    public_key::KeyKind,
    signature_options::SignatureOptions,
    store::{Config, ROLE_KIND},
    validity,
};
use crate::{
    Comparison,
    backend::{Endpoint, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    framework::patch::check_patched,
    records::Record,
    request::{Request, Scope},
    unsupported::Unsupported,
};

const UNSUPPORTED: &[Unsupported] = &[
    // hvac adds `common_name` to the parameters that a program reuses for its CA and its roles.
    Unsupported::ignored(&["backend", "common_name"]),
    Unsupported::ignored(&["no_store_metadata"]).with_default("false"),
    Unsupported::rejected(&["allow_token_displayname"], "use allowed_domains_template")
        .with_default("false"),
];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "roles", list, "List all roles."),
    Endpoint::new(Verb::Read, "roles/{role}", read, "Read a role."),
    Endpoint {
        fields: Role::FIELDS,
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Write,
            "roles/{role}",
            write,
            "Create or replace a role. Omitted fields are reset to their defaults.",
        )
    },
    Endpoint {
        fields: Role::FIELDS,
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Patch,
            "roles/{role}",
            patch,
            "Update a role. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "roles/{role}",
        delete,
        "Delete a role. Its certificates stay valid.",
    ),
];

record! {
    /// A stored role.
    #[derive(Clone)]
    pub(super) struct Role {
        /// The domains to which the `allow_` options apply.
        #[prost(string, repeated, tag = 30)]
        pub allowed_domains: Vec<String> =
            StringList.compared_as(super::syntax::DNS_NAME).grants().restricts();
        /// The allowed URIs. `*` matches any characters.
        #[prost(string, repeated, tag = 31)]
        pub allowed_uri_sans: Vec<String> = StringList.grants().restricts();
        /// The allowed other SANs, as `OID;UTF8:pattern`, or `*` for all.
        #[prost(string, repeated, tag = 32)]
        pub allowed_other_sans: Vec<String> =
            StringList
                .compared_as(Comparison::Converted(OtherName::canonical)).grants().restricts();
        /// Limits IP addresses to these CIDR blocks.
        #[prost(string, repeated, tag = 33)]
        pub allowed_ip_sans_cidr: Vec<String> =
            StringList.compared_as(Comparison::Network).restricts_unless_empty();
        /// Patterns for the subject's serialNumber.
        #[prost(string, repeated, tag = 34)]
        pub allowed_serial_numbers: Vec<String> = StringList.grants().restricts();
        /// Patterns for the subject's user IDs.
        #[prost(string, repeated, tag = 35)]
        pub allowed_user_ids: Vec<String> = StringList.grants().restricts();
        /// What a common name may be: `email`, `hostname` or both, or `disabled` to allow anything.
        #[prost(string, repeated, tag = 36)]
        pub cn_validations: Vec<String> =
            StringList.compared_as(Comparison::ANY_CASE).restricts_unless_empty()
                .default(r#"["email","hostname"]"#);
        /// The key usages.
        #[prost(string, repeated, tag = 37)]
        pub key_usage: Vec<String> =
            StringList.compared_as(Comparison::ANY_CASE).cleared_by_null().not_blank()
                .default(r#"["DigitalSignature","KeyAgreement","KeyEncipherment"]"#);
        /// Additional extended key usages, such as `TimeStamping`.
        #[prost(string, repeated, tag = 38)]
        pub ext_key_usage: Vec<String> = StringList.compared_as(Comparison::ANY_CASE).not_blank();
        /// Additional extended key usages, as OIDs.
        #[prost(string, repeated, tag = 39)]
        pub ext_key_usage_oids: Vec<String> = StringList.compared_as(Comparison::OID).not_blank();
        /// Certificate policies: OIDs, or a JSON list of objects with `oid`, `cps` and `notice`.
        #[prost(string, repeated, tag = 40)]
        pub policy_identifiers: Vec<String> =
            Statements.compared_as(Comparison::Expanded(policies::canonical));
        /// The subject's countries (C).
        #[prost(string, repeated, tag = 41)]
        pub country: Vec<String> = StringList;
        /// The subject's states or provinces (ST).
        #[prost(string, repeated, tag = 42)]
        pub province: Vec<String> = StringList;
        /// The subject's localities (L).
        #[prost(string, repeated, tag = 43)]
        pub locality: Vec<String> = StringList;
        /// The subject's street addresses.
        #[prost(string, repeated, tag = 44)]
        pub street_address: Vec<String> = StringList;
        /// The subject's postal codes.
        #[prost(string, repeated, tag = 45)]
        pub postal_code: Vec<String> = StringList;
        /// The subject's organizations (O).
        #[prost(string, repeated, tag = 46)]
        pub organization: Vec<String> = StringList;
        /// The subject's organizational units (OU).
        #[prost(string, repeated, tag = 47)]
        pub ou: Vec<String> = StringList;
        /// Allow any common name, DNS name and e-mail address.
        #[prost(bool, tag = 1)]
        pub allow_any_name: bool = Bool.restricts();
        /// Allow the names in `allowed_domains` themselves.
        #[prost(bool, tag = 2)]
        pub allow_bare_domains: bool = Bool.restricts();
        /// Allow subdomains of `allowed_domains`, at any depth.
        #[prost(bool, tag = 3)]
        pub allow_subdomains: bool = Bool.restricts();
        /// Let `*` in `allowed_domains` match any characters.
        #[prost(bool, tag = 4)]
        pub allow_glob_domains: bool = Bool.restricts();
        /// Allow wildcard names.
        #[prost(bool, tag = 5)]
        pub allow_wildcard_certificates: bool = Bool.default("true").restricts();
        /// Allow `localhost` and `localdomain`.
        #[prost(bool, tag = 6)]
        pub allow_localhost: bool = Bool.default("true").restricts();
        /// Allow IP addresses.
        #[prost(bool, tag = 7)]
        pub allow_ip_sans: bool = Bool.default("true").restricts();
        /// Fill identity templates in `allowed_domains`.
        #[prost(bool, tag = 8)]
        pub allowed_domains_template: bool = Bool.restricts();
        /// Fill identity templates in `allowed_uri_sans`.
        #[prost(bool, tag = 9)]
        pub allowed_uri_sans_template: bool = Bool.restricts();
        /// Accept identity values that contain `*`.
        #[prost(bool, tag = 10)]
        pub allow_globs_in_identity_templates: bool = Bool.restricts();
        /// Require valid host names.
        #[prost(bool, tag = 11)]
        pub enforce_hostnames: bool = Bool.default("true").restricts();
        /// Require a common name.
        #[prost(bool, tag = 12)]
        pub require_cn: bool = Bool.default("true").restricts();
        /// Prefer the CSR's common name.
        #[prost(bool, tag = 13)]
        pub use_csr_common_name: bool = Bool.default("true");
        /// Use the CSR's SANs instead of the request's.
        #[prost(bool, tag = 14)]
        pub use_csr_sans: bool = Bool.default("true");
        /// Allow use by TLS servers.
        #[prost(bool, tag = 15)]
        pub server_flag: bool = Bool.default("true").restricts();
        /// Allow use by TLS clients.
        #[prost(bool, tag = 16)]
        pub client_flag: bool = Bool.default("true").restricts();
        /// Allow use for code signing.
        #[prost(bool, tag = 17)]
        pub code_signing_flag: bool = Bool.restricts();
        /// Allow use for e-mail protection.
        #[prost(bool, tag = 18)]
        pub email_protection_flag: bool = Bool.restricts();
        /// Add basic constraints with `CA:FALSE`.
        #[prost(bool, tag = 19)]
        pub basic_constraints_valid_for_non_ca: bool = Bool;
        /// Sign with PSS if the issuer has an RSA key.
        #[prost(bool, tag = 20)]
        pub use_pss: bool = Bool;
        /// Do not store certificates, so that any node can issue them.
        #[prost(bool, tag = 21)]
        pub no_store: bool = Bool;
        /// Attach a lease whose revocation revokes the certificate.
        #[prost(bool, tag = 22)]
        pub generate_lease: bool = Bool;
        /// The default lifetime. Defaults to the mount's default TTL.
        #[prost(uint64, tag = 70)]
        pub ttl: u64 = Duration;
        /// The maximum lifetime. Defaults to the mount's max TTL.
        #[prost(uint64, tag = 71)]
        pub max_ttl: u64 = Duration.restricts();
        /// How far to backdate certificates.
        #[prost(uint64, tag = 72)]
        pub not_before_duration: u64 = Duration.cleared_by_null().default("30");
        /// The issuer's name or ID.
        #[prost(string, tag = 60)]
        pub issuer_ref: String = Text.default(r#""default""#);
        /// The type of key to generate or require.
        #[prost(string, tag = 61)]
        pub key_type: String =
            Choice(&["rsa", "ec", "ed25519", "any"]).default(r#""rsa""#).restricts();
        /// A fixed expiry time in RFC 3339, instead of a TTL.
        #[prost(string, tag = 62)]
        pub not_after: String = Text.restricts();
        /// Limits a request's `not_after` further: `permit`, `ttl-limited`, `forbid`, or the latest
        /// expiry time.
        #[prost(string, tag = 63)]
        pub not_after_bound: String = Text.default(r#""permit""#).restricts();
        /// A fixed start time in RFC 3339.
        #[prost(string, tag = 64)]
        pub not_before: String = Text.restricts();
        /// Limits a request's `not_before`. `duration` limits it to `not_before_duration` ago.
        #[prost(string, tag = 65)]
        pub not_before_bound: String =
            Choice(&["permit", "duration", "forbid"]).default(r#""permit""#).restricts();
        /// Whether the subject's serialNumber may come from the CSR.
        #[prost(string, tag = 66)]
        pub serial_number_source: String =
            Choice(&["json-csr", "json"]).default(r#""json-csr""#).restricts();
        /// The size of generated keys, and the minimum size of a CSR's key.
        #[prost(uint64, tag = 80)]
        pub key_bits: u64 = Number.restricts();
        /// The hash size if the issuer has an RSA key: 256, 384 or 512.
        #[prost(uint64, tag = 81)]
        pub signature_bits: u64 = Number;
    }
    respond = Self::add_unsupported;
}

impl Record for Role {
    const KIND: u8 = ROLE_KIND;
}

impl Role {
    fn add_unsupported(&self, data: &mut Value) {
        data["allow_token_displayname"] = false.into();
    }

    pub fn load(scope: &Scope<'_>, name: &str) -> Result<Self, RequestError> {
        let role = scope.get(name)?;
        role.ok_or_else(|| RequestError::invalid("unknown role"))
    }

    pub fn organization(&self) -> Organization<'_> {
        Organization {
            country: &self.country,
            province: &self.province,
            locality: &self.locality,
            street_address: &self.street_address,
            postal_code: &self.postal_code,
            organization: &self.organization,
            ou: &self.ou,
        }
    }

    pub fn usages(&self) -> Result<Usages, RequestError> {
        let flags = [
            (self.server_flag, "ServerAuth"),
            (self.client_flag, "ClientAuth"),
            (self.code_signing_flag, "CodeSigning"),
            (self.email_protection_flag, "EmailProtection"),
        ];
        let mut usages = Usages::parse(
            &self.key_usage,
            &self.ext_key_usage,
            &self.ext_key_usage_oids,
        )?;
        usages.prepend(
            flags
                .into_iter()
                .filter_map(|(is_set, name)| is_set.then_some(name)),
        );
        Ok(usages)
    }

    /// Rejects a CSR's key unless it has the role's type and at least its size.
    pub fn check_key(&self, kind: KeyKind) -> Result<(), RequestError> {
        let is_large_enough = kind == KeyKind::Ed25519
            || usize::try_from(self.key_bits).is_ok_and(|bits| kind.bits() >= bits);
        let problem = match self.key_type.as_str() {
            "any" => return Ok(()),
            name if name != kind.name() => format!("the role requires keys of type {name}"),
            _ if !is_large_enough => {
                format!("the role requires a key of at least {} bits", self.key_bits)
            }
            _ => return Ok(()),
        };
        Err(RequestError::argument(CSR.name, problem))
    }

    /// Rejects invalid fields, and puts the others in their stored form.
    fn validate(&mut self) -> Result<(), RequestError> {
        if self.max_ttl > 0 && self.ttl > self.max_ttl {
            return Err(RequestError::argument("ttl", "must not exceed max_ttl"));
        }

        if self.key_type != "any" {
            let bits = key_kind(&self.key_type, self.key_bits)?.bits();
            self.key_bits = u64::try_from(bits).unwrap_or_default();
        }
        SignatureOptions::new(self.signature_bits, self.use_pss)?;
        self.usages()?;
        validity::check_role(self)?;
        self.policy_identifiers = policies::normalize(&self.policy_identifiers)?;

        Cidrs::parse(self.allowed_ip_sans_cidr.iter().map(String::as_str))
            .map_err(|error| RequestError::argument("allowed_ip_sans_cidr", error))?;
        if self.allowed_other_sans != ["*"] {
            let field = "allowed_other_sans";
            let expected = "of the form OID;UTF8:pattern";
            parse_entries(field, &self.allowed_other_sans, expected, OtherName::parse)?;
        }

        if self.cn_validations.is_empty() {
            self.cn_validations = Self::with_defaults().cn_validations;
        }
        for kind in &mut self.cn_validations {
            kind.make_ascii_lowercase();
        }
        let is_kind = |kind: &String| kind == "email" || kind == "hostname";
        if self.cn_validations != ["disabled"] && !self.cn_validations.iter().all(is_kind) {
            let problem = "must be email, hostname or both, or only disabled";
            return Err(RequestError::argument("cn_validations", problem));
        }

        Ok(())
    }
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role: Role = request.get(request.segment("role"))?.ok_or(NOT_FOUND)?;
    Ok(role.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    save(request, Role::with_defaults(), Verb::Write)
}

fn patch(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = Role::load(request, request.segment("role"))?;
    save(request, role, Verb::Patch)
}

fn save(request: &mut Request<'_>, mut role: Role, verb: Verb) -> Result<Reply, RequestError> {
    let key_type = role.key_type.clone();
    // `null` clears a field in a write too.
    role.patch(request)?;
    if verb == Verb::Patch {
        check_patched(&role.to_json().to_string())?;
    }

    // The size of the previous type of key does not apply to the new one.
    if role.key_type != key_type && !request.is_given(&Role::FIELD.key_bits) {
        role.key_bits = 0;
    }

    let requested_bits = role.key_bits;
    role.validate()?;
    // Ed25519 has one size, but Terraform expects to read back the size that it wrote.
    if role.key_type == "ed25519" {
        role.key_bits = requested_bits;
    }

    let mut warnings = Vec::new();
    if role.no_store && role.generate_lease {
        role.generate_lease = false;
        warnings.push("generate_lease was ignored, because no_store is set".to_owned());
    }
    if Config::load(request)?.issuer_id(&role.issuer_ref).is_none() {
        warnings.push("issuer_ref does not refer to an existing issuer yet".to_owned());
    }
    let mount_max = request.mount.effective_ttls(request.context.ttl).max_ttl();
    if role.max_ttl == 0 && role.ttl > mount_max.as_seconds() {
        warnings.push("ttl exceeds the mount's max TTL, which limits it; set max_ttl".to_owned());
    }

    request.put(request.segment("role"), &role)?;
    Ok(Reply {
        warnings,
        ..role.to_reply()
    })
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(request.segment("role"));
    Ok(Reply::default())
}

//! Roles, which limit the names, keys, usages and lifetimes of certificates.

use serde_json::{Value, json};
use tenure_core::{
    cluster_version::{self, ClusterVersion},
    request_error::RequestError,
    types::{Cidrs, Ttl},
};

use super::{
    extensions::{self, Usages},
    keys::key_kind,
    names::{Organization, OtherName, parse_entries},
    policies,
    signer::SignatureOptions,
    store::{Config, DEFAULT, ROLE_KIND},
    validity::{self, DEFAULT_BACKDATE_SECONDS},
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
    unsupported::Unsupported,
};

const UNSUPPORTED: &[Unsupported] = &[
    Unsupported::ignored(&["no_store_metadata"]).with_default("false"),
    Unsupported::rejected(&["allow_token_displayname"], "use allowed_domains_template")
        .with_default("false"),
];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "roles", list, "List all roles."),
    Endpoint::new(Verb::Read, "roles/{role}", read, "Read a role."),
    Endpoint {
        fields: FIELDS,
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Write,
            "roles/{role}",
            write,
            "Create or replace a role. Omitted fields are reset to their defaults.",
        )
    },
    Endpoint {
        fields: FIELDS,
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

/// Defines the stored role, its request fields and its JSON from one table. Each row has the
/// record's tag, the name, the default and the help.
macro_rules! role {
    (
        flags { $($flag_tag:tt $flag:ident = $flag_default:expr, $flag_help:expr;)* }
        lists { $($list_tag:tt $list:ident: $list_kind:ident $(.$list_marker:ident())? = $list_default:expr, $list_help:expr;)* }
        texts { $($text_tag:tt $text:ident: $text_kind:expr => $text_default:expr, $text_help:expr;)* }
        seconds { $($time_tag:tt $time:ident = $time_default:expr, $time_help:expr;)* }
        numbers { $($number_tag:tt $number:ident, $number_help:expr;)* }
    ) => {
        #[derive(Clone, PartialEq, prost::Message)]
        pub(super) struct Role {
            $(#[prost(bool, tag = $flag_tag)] pub $flag: bool,)*
            $(#[prost(string, repeated, tag = $list_tag)] pub $list: Vec<String>,)*
            $(#[prost(string, tag = $text_tag)] pub $text: String,)*
            $(#[prost(uint64, tag = $time_tag)] pub $time: u64,)*
            $(#[prost(uint64, tag = $number_tag)] pub $number: u64,)*
        }

        const FIELDS: &[Field] = &[
            $(Field::new(stringify!($list), FieldKind::$list_kind, $list_help)$(.$list_marker())?,)*
            $(Field::new(stringify!($flag), FieldKind::Bool, $flag_help),)*
            $(Field::new(stringify!($time), FieldKind::Duration, $time_help),)*
            $(Field::new(stringify!($text), $text_kind, $text_help),)*
            $(Field::new(stringify!($number), FieldKind::Number, $number_help),)*
        ];

        impl Role {
            /// Returns a role with the default of every field.
            pub fn new() -> Self {
                Self {
                    $($flag: $flag_default,)*
                    $($list: $list_default.map(|text: &str| text.to_owned()).to_vec(),)*
                    $($text: $text_default.to_owned(),)*
                    $($time: $time_default,)*
                    $($number: 0,)*
                }
            }

            /// Sets the fields that the request has. An empty string selects the default.
            fn update(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
                for field in FIELDS.iter().filter(|field| request.is_given(field)) {
                    let list = || match field.kind {
                        FieldKind::Statements => request.statements(field),
                        _ => request.string_list(field),
                    };
                    let text = |default: &str| {
                        let text = request.text(field)?.filter(|text| !text.is_empty());
                        Ok::<_, RequestError>(text.unwrap_or_else(|| default.to_owned()))
                    };
                    let seconds = || request.duration(field).map(|ttl| ttl.map_or(0, Ttl::as_seconds));
                    match field.name {
                        $(stringify!($flag) => self.$flag = request.boolean(field)? == Some(true),)*
                        $(stringify!($list) => self.$list = list()?.unwrap_or_default(),)*
                        $(stringify!($text) => self.$text = text($text_default)?,)*
                        $(stringify!($time) => self.$time = seconds()?,)*
                        $(stringify!($number) => self.$number = request.number(field)?.unwrap_or(0),)*
                        _ => {}
                    }
                }
                Ok(())
            }

            fn to_json(&self) -> Value {
                let mut data = json!({"allow_token_displayname": false});
                $(data[stringify!($flag)] = json!(self.$flag);)*
                $(data[stringify!($list)] = json!(self.$list);)*
                $(data[stringify!($text)] = json!(self.$text);)*
                $(data[stringify!($time)] = json!(self.$time);)*
                $(data[stringify!($number)] = json!(self.$number);)*
                data
            }
        }
    };
}

role! {
    flags {
        1 allow_any_name = false, "Allow any common name, DNS name and e-mail address.";
        2 allow_bare_domains = false, "Allow the names in `allowed_domains` themselves.";
        3 allow_subdomains = false, "Allow subdomains of `allowed_domains`, at any depth.";
        4 allow_glob_domains = false, "Let `*` in `allowed_domains` match any characters.";
        5 allow_wildcard_certificates = true, "Allow wildcard names. Defaults to true.";
        6 allow_localhost = true, "Allow `localhost` and `localdomain`. Defaults to true.";
        7 allow_ip_sans = true, "Allow IP addresses. Defaults to true.";
        8 allowed_domains_template = false, "Fill identity templates in `allowed_domains`.";
        9 allowed_uri_sans_template = false, "Fill identity templates in `allowed_uri_sans`.";
        10 allow_globs_in_identity_templates = false, "Accept identity values that contain `*`.";
        11 enforce_hostnames = true, "Require valid host names. Defaults to true.";
        12 require_cn = true, "Require a common name. Defaults to true.";
        13 use_csr_common_name = true, "Prefer the CSR's common name. Defaults to true.";
        14 use_csr_sans = true, "Use the CSR's SANs instead of the request's. Defaults to true.";
        15 server_flag = true, "Allow use by TLS servers. Defaults to true.";
        16 client_flag = true, "Allow use by TLS clients. Defaults to true.";
        17 code_signing_flag = false, "Allow use for code signing.";
        18 email_protection_flag = false, "Allow use for e-mail protection.";
        19 basic_constraints_valid_for_non_ca = false, "Add basic constraints with `CA:FALSE`.";
        20 use_pss = false, "Sign with PSS if the issuer has an RSA key.";
        21 no_store = false, "Do not store certificates, so that any node can issue them.";
        22 generate_lease = false, "Attach a lease whose revocation revokes the certificate.";
    }
    lists {
        30 allowed_domains: StringList = [], "The domains to which the `allow_` options apply.";
        31 allowed_uri_sans: StringList = [], "The allowed URIs. `*` matches any characters.";
        32 allowed_other_sans: StringList = [],
            "The allowed other SANs, as `OID;UTF8:pattern`, or `*` for all.";
        33 allowed_ip_sans_cidr: StringList.restricts_unless_empty() = [],
            "Limits IP addresses to these CIDR blocks.";
        34 allowed_serial_numbers: StringList = [], "Patterns for the subject's serialNumber.";
        35 allowed_user_ids: StringList = [], "Patterns for the subject's user IDs.";
        36 cn_validations: StringList.restricts_unless_empty() = ["email", "hostname"],
            "What a common name may be: `email`, `hostname` or both (the default), or `disabled` \
             to allow anything.";
        37 key_usage: StringList = extensions::DEFAULT_KEY_USAGE,
            "The key usages. Defaults to `DigitalSignature`, `KeyAgreement` and `KeyEncipherment`.";
        38 ext_key_usage: StringList = [], "Additional extended key usages, such as `TimeStamping`.";
        39 ext_key_usage_oids: StringList = [], "Additional extended key usages, as OIDs.";
        40 policy_identifiers: Statements = [],
            "Certificate policies: OIDs, or a JSON list of objects with `oid`, `cps` and `notice`.";
        41 country: StringList = [], "The subject's countries (C).";
        42 province: StringList = [], "The subject's states or provinces (ST).";
        43 locality: StringList = [], "The subject's localities (L).";
        44 street_address: StringList = [], "The subject's street addresses.";
        45 postal_code: StringList = [], "The subject's postal codes.";
        46 organization: StringList = [], "The subject's organizations (O).";
        47 ou: StringList = [], "The subject's organizational units (OU).";
    }
    texts {
        60 issuer_ref: FieldKind::Text => DEFAULT, "The issuer's name or ID. Defaults to `default`.";
        61 key_type: FieldKind::Choice(&["rsa", "ec", "ed25519", "any"]) => "rsa",
            "The type of key to generate or require. Defaults to `rsa`.";
        62 not_after: FieldKind::Text => "", "A fixed expiry time in RFC 3339, instead of a TTL.";
        63 not_after_bound: FieldKind::Text => "permit",
            "Limits a request's `not_after` further: `permit` (the default), `ttl-limited`, \
             `forbid`, or the latest expiry time.";
        64 not_before: FieldKind::Text => "", "A fixed start time in RFC 3339.";
        65 not_before_bound: FieldKind::Choice(&["permit", "duration", "forbid"]) => "permit",
            "Limits a request's `not_before`. `duration` limits it to `not_before_duration` ago.";
        66 serial_number_source: FieldKind::Choice(&["json-csr", "json"]) => "json-csr",
            "Whether the subject's serialNumber may come from the CSR. Defaults to `json-csr`.";
    }
    seconds {
        70 ttl = 0, "The default lifetime. Defaults to the mount's default TTL.";
        71 max_ttl = 0, "The maximum lifetime. Defaults to the mount's max TTL.";
        72 not_before_duration = DEFAULT_BACKDATE_SECONDS,
            "How far to backdate certificates. Defaults to 30 seconds.";
    }
    numbers {
        80 key_bits, "The size of generated keys, and the minimum size of a CSR's key.";
        81 signature_bits, "The hash size if the issuer has an RSA key: 256, 384 or 512.";
    }
}

impl Record for Role {
    const KIND: u8 = ROLE_KIND;
}

impl Role {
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
            let (field, expected) = ("allowed_other_sans", "of the form OID;UTF8:pattern");
            parse_entries(field, &self.allowed_other_sans, expected, OtherName::parse)?;
        }
        if self.cn_validations.is_empty() {
            self.cn_validations = Self::new().cn_validations;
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
    Ok(Reply::json(role.to_json().to_string()))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    save(request, Role::new())
}

fn patch(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = Role::load(request, request.segment("role"))?;
    save(request, role)
}

fn save(request: &mut Request<'_>, mut role: Role) -> Result<Reply, RequestError> {
    let key_type = role.key_type.clone();
    role.update(request)?;
    // The size of the previous type of key does not apply to the new one.
    if role.key_type != key_type && !request.is_given(&super::keys::KEY_BITS) {
        role.key_bits = 0;
    }
    let requested_bits = role.key_bits;
    role.validate()?;
    // Ed25519 has one size, but Terraform expects to read back the size that it wrote. Nodes of
    // earlier versions would require that size of a CSR's key.
    if role.key_type == "ed25519"
        && cluster_version::is_at_least(request.context.view, ClusterVersion::V5)
    {
        role.key_bits = requested_bits;
    }
    let mut warnings = Vec::new();
    if role.no_store && std::mem::take(&mut role.generate_lease) {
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
        ..Reply::json(role.to_json().to_string())
    })
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(request.segment("role"));
    Ok(Reply::default())
}

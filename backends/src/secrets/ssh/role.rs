//! Roles, which limit the certificates that callers can request.

use std::collections::BTreeMap;

use serde_json::json;
use tenure_core::{request_error::RequestError, token::ErrorKind};

use super::{key_lengths, options};
use crate::{
    Comparison,
    backend::{Endpoint, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    records::Record,
    request::Request,
    unsupported::Unsupported,
};

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "roles", list, "List all roles."),
    Endpoint::new(Verb::Read, "roles/{role}", read, "Read a role."),
    Endpoint {
        fields: Role::FIELDS,
        unsupported: &[
            Unsupported::rejected(
                &["cidr_list", "exclude_cidr_list"],
                "it applies only to one-time passwords; use the critical option source-address",
            ),
            Unsupported::rejected(&["issuer_ref"], "a mount has one CA key")
                .with_default("default"),
            Unsupported::ignored(&["allow_wildcards_in_identity_templates"]).with_default("false"),
            Unsupported::ignored(&["port"]).with_default("22"),
            // hvac sends the fields of dynamic keys, which Vault has removed.
            Unsupported::ignored(&["admin_user", "install_script", "key", "key_option_specs"]),
            Unsupported::ignored(&["key_bits"]).with_default("1024"),
        ],
        ..Endpoint::new(
            Verb::Write,
            "roles/{role}",
            write,
            "Create or replace a role. Omitted fields get their defaults.",
        )
    },
    Endpoint::new(Verb::Delete, "roles/{role}", delete, "Delete a role."),
];

record! {
    /// A stored role. As in Vault, its lists are comma-separated strings.
    pub(super) struct Role {
        /// Must be `ca`.
        #[prost(string, tag = 1)]
        key_type: String = Text.compared_as(Comparison::ANY_CASE).required(), check(check_key_type);
        /// Whether the role signs user certificates.
        #[prost(bool, tag = 2)]
        pub allow_user_certificates: bool = Bool;
        /// Whether the role signs host certificates.
        #[prost(bool, tag = 3)]
        pub allow_host_certificates: bool = Bool;
        /// Comma-separated principals of user certificates, or `*` for any. If empty, none is
        /// allowed.
        #[prost(string, tag = 4)]
        pub allowed_users: String = Text.compared_as(Comparison::COMMA_LIST).restricts();
        /// Whether `allowed_users` can contain identity templates.
        #[prost(bool, tag = 5)]
        pub allowed_users_template: bool = Bool.restricts();
        /// Comma-separated principals of a user certificate whose request names none. They must be
        /// in `allowed_users`.
        #[prost(string, tag = 6)]
        pub default_user: String = Text.compared_as(Comparison::COMMA_LIST);
        /// Whether `default_user` can contain identity templates.
        #[prost(bool, tag = 7)]
        pub default_user_template: bool = Bool;
        /// Comma-separated domains of host certificates, or `*` for any. If empty, none is allowed.
        #[prost(string, tag = 8)]
        pub allowed_domains: String = Text.compared_as(Comparison::COMMA_LIST).restricts();
        /// Whether `allowed_domains` can contain identity templates.
        #[prost(bool, tag = 9)]
        pub allowed_domains_template: bool = Bool.restricts();
        /// Whether a host's name can be one of `allowed_domains`.
        #[prost(bool, tag = 10)]
        pub allow_bare_domains: bool = Bool;
        /// Whether a host's name can be under one of `allowed_domains`.
        #[prost(bool, tag = 11)]
        pub allow_subdomains: bool = Bool;
        /// Whether a template's value can contain commas, and so allow several names.
        #[prost(bool, tag = 12)]
        pub allow_commas_in_identity_templates: bool = Bool;
        /// Whether a certificate can have no principals. OpenSSH may accept it for any user or
        /// host.
        #[prost(bool, tag = 13)]
        pub allow_empty_principals: bool = Bool;
        /// Comma-separated critical options that a request can set. If empty, it can add any, but
        /// cannot replace a default.
        #[prost(string, tag = 14)]
        pub allowed_critical_options: String = Text.compared_as(Comparison::COMMA_LIST).restricts();
        /// Critical options of every certificate. A request can drop or replace only those in
        /// `allowed_critical_options`.
        #[prost(btree_map = "string, string", tag = 15)]
        pub default_critical_options: BTreeMap<String, String> =
            Map.merges_objects().restricts(), parse(options::parse);
        /// Comma-separated extensions that a request can set, or `*` for any. If empty, it can set
        /// none.
        #[prost(string, tag = 16)]
        pub allowed_extensions: String = Text.compared_as(Comparison::COMMA_LIST).restricts();
        /// Extensions of a certificate whose request sets none.
        #[prost(btree_map = "string, string", tag = 17)]
        pub default_extensions: BTreeMap<String, String> =
            Map.merges_objects(), parse(options::parse);
        /// Whether the values of `default_extensions` can contain identity templates.
        #[prost(bool, tag = 18)]
        pub default_extensions_template: bool = Bool;
        /// Whether a request can set `key_id`.
        #[prost(bool, tag = 19)]
        pub allow_user_key_ids: bool = Bool;
        /// Format of the key ID, with the variables `{{token_display_name}}`, `{{role_name}}` and
        /// `{{public_key_hash}}`.
        #[prost(string, tag = 20)]
        pub key_id_format: String = Text;
        /// Key types that can be signed, each with its exact sizes, such as `{"rsa": [3072, 4096],
        /// "ed25519": 0}`. If empty, any key is allowed.
        #[prost(string, tag = 21)]
        pub allowed_user_key_lengths: String = Object.restricts(),
            parse(key_lengths::parse), show(|stored, _| key_lengths::show(stored));
        /// Signature algorithm of an RSA CA. `default` is `rsa-sha2-256`, and also fits other keys.
        #[prost(string, tag = 22)]
        pub algorithm_signer: String =
            Choice(&["default", "rsa-sha2-256", "rsa-sha2-512"]).default(r#""default""#);
        /// Default lifetime of a certificate. If 0, the mount's default applies.
        #[prost(uint64, tag = 23)]
        pub ttl: u64 = Duration;
        /// Maximum lifetime of a certificate. If 0, the mount's maximum applies.
        #[prost(uint64, tag = 24)]
        pub max_ttl: u64 = Duration.restricts();
        /// How far to backdate a certificate, for hosts whose clocks are behind.
        #[prost(uint64, tag = 25)]
        pub not_before_duration: u64 = Duration.default("30");
    }
    check = Self::check;
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    fn check(&mut self, _: &Request<'_>) -> Result<(), RequestError> {
        if !self.allow_user_certificates && !self.allow_host_certificates {
            return Err(RequestError::invalid(
                "allow_user_certificates or allow_host_certificates must be true",
            ));
        }
        if self.max_ttl != 0 && self.ttl > self.max_ttl {
            let name = Self::FIELD.ttl.name;
            return Err(RequestError::argument(name, "must not exceed max_ttl"));
        }
        Ok(())
    }

    /// Returns warnings about settings that probably do not have the intended effect.
    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let templates = [
            (
                "allowed_users",
                &self.allowed_users,
                self.allowed_users_template,
            ),
            (
                "allowed_domains",
                &self.allowed_domains,
                self.allowed_domains_template,
            ),
            (
                "default_user",
                &self.default_user,
                self.default_user_template,
            ),
        ];
        for (name, value, is_template) in templates {
            if !is_template && value.contains("{{") {
                warnings.push(format!(
                    "the template in {name} is not filled in, because {name}_template is false"
                ));
            }
        }

        warnings
    }
}

fn check_key_type(field: &Field, name: String) -> Result<String, RequestError> {
    match name.to_ascii_lowercase().as_str() {
        "ca" => Ok("ca".to_owned()),
        "otp" => Err(RequestError::new(
            ErrorKind::Unimplemented,
            "NOT_OFFERED",
            "key_type: not supported: Tenure has no one-time SSH passwords; use ca",
        )),
        _ => Err(RequestError::argument(field.name, "must be ca")),
    }
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut reply = request.list::<Role>()?;
    let info = json!({ "key_type": "ca" }).to_string();
    let names = reply.keys.iter();
    reply.key_info = names.map(|name| (name.clone(), info.clone())).collect();
    Ok(reply)
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role: Role = request.get(request.segment("role"))?.ok_or(NOT_FOUND)?;
    Ok(role.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut role = Role::with_defaults();
    role.update(request)?;
    request.put(request.segment("role"), &role)?;
    Ok(Reply {
        warnings: role.warnings(),
        ..Reply::default()
    })
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(request.segment("role"));
    Ok(Reply::default())
}

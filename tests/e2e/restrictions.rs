//! A restriction that cannot be parsed never becomes no restriction. One table lists the fields that
//! restrict access, and the server's OpenAPI document shows whether any is missing from it.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tenure_client::proto::{Texts, WriteTokenRoleRequest};

use crate::api::request_fields::{DevServer, ROOT};
use crate::{TestResult, run};

/// The restricting fields that all auth methods share.
const TOKEN_FIELDS: &str = "token_bound_cidrs bound_cidrs token_num_uses token_max_ttl max_ttl \
    token_explicit_max_ttl token_no_default_policy";

/// Each row has a path, a valid body and fields. In a path, `NAME` is a new name for each write, and
/// a leading `!` means that there is nothing to read back. In a body, `CERT` is a CA certificate.
///
/// A field with a leading `?` may become empty: its list then allows nothing, or Vault also treats
/// blank entries as unset.
const TABLE: &[(&str, &str, &str)] = &[
    (
        "auth/token/roles/NAME",
        "{}",
        "?allowed_policies ?disallowed_policies ?allowed_policies_glob ?disallowed_policies_glob \
         ?allowed_entity_aliases token_bound_cidrs bound_cidrs token_num_uses \
         token_explicit_max_ttl explicit_max_ttl token_no_default_policy",
    ),
    (
        "!auth/token/create",
        "{}",
        "policies bound_cidrs num_uses explicit_max_ttl no_default_policy",
    ),
    (
        "auth/approle/role/NAME",
        "{}",
        "TOKEN bind_secret_id secret_id_bound_cidrs bound_cidr_list secret_id_num_uses \
         secret_id_ttl",
    ),
    ("!auth/approle/role/fixed/secret-id", "{}", "cidr_list token_bound_cidrs num_uses ttl"),
    ("auth/aws/config/client", "{}", "iam_server_id_header_value ?allowed_sts_header_values"),
    (
        "auth/aws/role/NAME",
        r#"{"bound_iam_principal_arn":"arn:aws:iam::123456789012:*"}"#,
        "TOKEN bound_iam_principal_arn bound_account_id bound_vpc_id resolve_aws_unique_ids",
    ),
    ("auth/cert/config", "{}", "disable_binding"),
    (
        "auth/cert/certs/NAME",
        r#"{"certificate":CERT}"#,
        "TOKEN allowed_names allowed_common_names allowed_dns_sans allowed_email_sans \
         allowed_uri_sans allowed_organizational_units allowed_organizations required_extensions \
         ?allowed_metadata_extensions ocsp_enabled ocsp_servers_override ocsp_ca_certificates \
         ocsp_query_all_servers ocsp_this_update_max_age",
    ),
    ("auth/github/config", r#"{"organization":"o","organization_id":1}"#, "TOKEN organization"),
    (
        "auth/jwt/config",
        r#"{"jwt_validation_pubkeys":[CERT]}"#,
        "jwt_validation_pubkeys jwt_supported_algs bound_issuer",
    ),
    (
        "auth/jwt/role/NAME",
        r#"{"user_claim":"sub","allowed_redirect_uris":"https://app.test/"}"#,
        "TOKEN num_uses bound_audiences bound_subject bound_claims bound_claims_type groups_claim \
         allowed_redirect_uris max_age",
    ),
    (
        "auth/kubernetes/config",
        r#"{"kubernetes_host":"https://127.0.0.1","disable_local_ca_jwt":true}"#,
        "pem_keys kubernetes_ca_cert issuer disable_iss_validation",
    ),
    (
        "auth/kubernetes/role/NAME",
        r#"{"bound_service_account_names":"a","bound_service_account_namespaces":"a"}"#,
        "TOKEN num_uses bound_service_account_names bound_service_account_namespaces \
         bound_service_account_namespace_selector audience",
    ),
    ("auth/userpass/users/fixed", "{}", "TOKEN"),
    (
        "aws/roles/NAME",
        r#"{"credential_type":"assumed_role","role_arns":"arn:aws:iam::123456789012:role/a"}"#,
        "role_arns policy_arns policy_document max_sts_ttl",
    ),
    ("aws/roles/NAME", r#"{"credential_type":"iam_user"}"#, "permissions_boundary_arn"),
    (
        "database/config/NAME",
        r#"{"plugin_name":"postgresql-database-plugin","verify_connection":false,
            "connection_url":"postgresql://u:p@127.0.0.1/d"}"#,
        "?allowed_roles",
    ),
    (
        "database/roles/NAME",
        r#"{"db_name":"d","creation_statements":"CREATE ROLE \"{{name}}\""}"#,
        "max_ttl",
    ),
    ("identity/entity/name/NAME", "{}", "disabled"),
    (
        "pki/roles/NAME",
        "{}",
        "?allowed_domains ?allowed_uri_sans ?allowed_other_sans ?allowed_serial_numbers \
         ?allowed_user_ids allowed_ip_sans_cidr cn_validations allowed_domains_template \
         allowed_uri_sans_template enforce_hostnames require_cn max_ttl not_after_bound \
         not_before_bound",
    ),
    (
        "!pki/root/generate/internal",
        r#"{"common_name":"CA","key_type":"ec"}"#,
        "max_path_length permitted_dns_domains permitted_ip_ranges permitted_email_addresses \
         permitted_uri_domains excluded_dns_domains excluded_ip_ranges excluded_email_addresses \
         excluded_uri_domains",
    ),
    ("secret/config", "{}", "cas_required metadata_cas_required"),
    ("transit/keys/NAME", "{}", "exportable"),
    (
        "!transit/keys/fixed/config",
        "{}",
        "min_decryption_version min_encryption_version deletion_allowed",
    ),
];

/// Words in the name of a field that restricts access.
const RESTRICTING_WORDS: &str = "allowed disallowed bound denied required permitted excluded cidr \
    cidrs uses";
/// Fields with such a word that restrict nothing.
const NOT_RESTRICTING: &str = "allowed_response_headers";

/// Values that no restriction consists of.
fn blank_or_mistyped() -> Vec<Value> {
    let values = json!([" ", "\n", "\u{a0}", ",", [""], [" ", ""], [null], [[]], [{}]]);
    values.as_array().cloned().unwrap_or_default()
}

/// Values that are valid for some fields, and malformed or too large for others.
fn malformed() -> Vec<Value> {
    let values = json!([-2, 4_294_967_296_u64, "18446744073709551616", "1ms", "10.0.0.0/33"]);
    values.as_array().cloned().unwrap_or_default()
}

fn fields_of(row: &'static str) -> impl Iterator<Item = &'static str> {
    let expand = |field| {
        if field == "TOKEN" { TOKEN_FIELDS } else { field }
    };
    let fields = row.split_whitespace().map(expand);
    fields.flat_map(str::split_whitespace)
}

/// Returns the first segment of a path, or the first two under `auth/`.
fn mount_of(path: &str) -> String {
    let segments = if path.starts_with("auth/") { 2 } else { 1 };
    Vec::from_iter(path.split('/').take(segments)).join("/")
}

/// Mounts every backend, creates the objects named `fixed`, and returns a CA certificate.
async fn prepare(server: &mut DevServer) -> TestResult<Value> {
    for (group, kinds) in [
        ("auth", "approle aws cert github jwt kubernetes userpass"),
        ("mounts", "aws database pki totp transit"),
    ] {
        for kind in kinds.split(' ') {
            let (path, body) = (format!("sys/{group}/{kind}"), json!({ "type": kind }));
            server.expect(204, "POST", &path, body).await?;
        }
    }
    for (path, body) in [
        ("auth/approle/role/fixed", json!({})),
        ("auth/userpass/users/fixed", json!({ "password": "p" })),
        ("transit/keys/fixed", json!({})),
    ] {
        server.grpc_write(path, &body).await?;
    }
    let (path, body) =
        ("pki/root/generate/internal", json!({ "common_name": "CA", "key_type": "ec" }));
    Ok(server.expect(200, "POST", path, body).await?["data"]["certificate"].take())
}

/// Writes objects, alternately over HTTP and gRPC.
struct Writer {
    server: DevServer,
    count: usize,
}

impl Writer {
    /// Returns the object as it reads back, or `None` if the write was rejected as invalid.
    async fn write(&mut self, pattern: &str, body: &Value) -> TestResult<Option<Value>> {
        self.count += 1;
        let name = format!("name{}", self.count);
        let path = pattern.trim_start_matches('!').replace("NAME", &name);
        // Tokens have their own gRPC calls.
        if self.count.is_multiple_of(2) && !path.starts_with("auth/token/") {
            if self.server.grpc_write(&path, body).await.is_err() {
                return Ok(None);
            }
        } else {
            let http = &mut self.server.http;
            let response = http.request("POST", &path, &body.to_string()).await?;
            if [400, 501].contains(&response.status) {
                return Ok(None);
            }
            ensure!(response.status < 300, "{path}: {}", response.json());
            // A token that lost a restriction has the policies of one that never had it.
            if path == "auth/token/create" {
                return Ok(Some(response.json()["auth"]["policies"].clone()));
            }
        }
        if pattern.starts_with('!') {
            return Ok(Some(Value::Null));
        }
        let read = self.server.expect(200, "GET", &path, Value::Null).await?;
        let object = read["data"].to_string().replace(&name, "");
        Ok(serde_json::from_str(&object).map(Some)?)
    }

    /// Returns the values of `field` that are accepted, although they are no restriction.
    async fn lost_values(
        &mut self,
        path: &str,
        base: &Value,
        field: &str,
    ) -> TestResult<Vec<Value>> {
        let with = |value: &Value| {
            let mut body = base.clone();
            body[field] = value.clone();
            body
        };
        let mut values = blank_or_mistyped();
        if !path.starts_with('!') {
            values.extend(malformed());
        }
        let mut lost = Vec::new();
        for value in values {
            let Some(stored) = self.write(path, &with(&value)).await? else {
                continue;
            };
            // This also resets an object that the next write updates.
            let unset = self.write(path, &with(&json!(""))).await?;
            let is_blank = stored.get(field).is_some_and(|stored| *stored == json!([]));
            if stored.is_null() || is_blank || unset == Some(stored) {
                lost.push(value);
            }
        }
        Ok(lost)
    }
}

/// Returns the mount and name of each field in the OpenAPI document whose name suggests that it
/// restricts access.
fn documented_restrictions(document: &Value) -> BTreeSet<(String, String)> {
    let is_restricting = |name: &&String| {
        let is_word = |word| RESTRICTING_WORDS.split(' ').any(|known| known == word);
        name.split('_').any(is_word) && !NOT_RESTRICTING.split(' ').any(|known| known == *name)
    };
    let mut found = BTreeSet::new();
    for (path, item) in document["paths"].as_object().into_iter().flatten() {
        let schema = &item["post"]["requestBody"]["content"]["application/json"]["schema"];
        let pointer = schema["$ref"].as_str().and_then(|to| to.strip_prefix('#'));
        let schema = pointer.and_then(|to| document.pointer(to)).unwrap_or(schema);
        let fields = schema["properties"].as_object().into_iter();
        let mount = mount_of(path.trim_start_matches("/v1").trim_start_matches('/'));
        let names = fields.flat_map(|fields| fields.keys()).filter(is_restricting);
        found.extend(names.map(|name| (mount.clone(), name.clone())));
    }
    found
}

#[test]
fn no_restriction_is_lost_in_parsing() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        let certificate = prepare(&mut server).await?.to_string();
        let specification = "sys/internal/specs/openapi";
        let document = (server.expect(200, "GET", specification, Value::Null)).await?;
        let mut unlisted = documented_restrictions(&document);
        ensure!(unlisted.len() > 70, "too few fields: {unlisted:?}");
        let mut writer = Writer { server, count: 0 };
        let mut faults = Vec::new();
        for (path, base, fields) in TABLE {
            let base = base.replace("CERT", &certificate);
            let base: Value = serde_json::from_str(&base)?;
            // Otherwise every value would be rejected, whatever its field does with it.
            for _protocol in 0..2 {
                let written = writer.write(path, &base).await?;
                ensure!(written.is_some(), "{path}: invalid body");
            }
            for field in fields_of(fields) {
                let name = field.trim_start_matches('?');
                unlisted.remove(&(mount_of(path.trim_start_matches('!')), name.to_owned()));
                let mut lost = writer.lost_values(path, &base, name).await?;
                if field.starts_with('?') {
                    lost.retain(|value| value[0].is_array() || value[0].is_object());
                }
                if !lost.is_empty() {
                    faults.push(format!("{path}: {name} ignores {}", Value::from(lost)));
                }
            }
        }
        faults.extend(unlisted.iter().map(|(mount, name)| format!("{mount}: add {name} to TABLE")));
        ensure!(faults.is_empty(), "{}", faults.join("\n"));
        Ok(())
    });
}

#[test]
fn blank_entries_are_rejected_only_where_they_would_widen_access() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        let certificate = prepare(&mut server).await?;
        // As in Vault, an empty string or list removes a restriction.
        for (status, field, value) in [
            (204, "allowed_common_names", json!("")),
            (204, "allowed_common_names", json!([])),
            (204, "allowed_common_names", json!(["web", ""])),
            (204, "token_bound_cidrs", json!("")),
            (204, "token_bound_cidrs", json!("10.0.0.0/8,")),
            (204, "token_policies", json!([""])),
            (204, "required_extensions", json!("")),
            (400, "required_extensions", json!(["1.2.3:a", ""])),
        ] {
            let body = json!({ "certificate": certificate, field: value });
            (server.expect(status, "POST", "auth/cert/certs/a", body)).await?;
        }

        let blank = WriteTokenRoleRequest {
            name: "a".to_owned(),
            bound_cidrs: Some(Texts { values: vec![String::new()] }),
            ..Default::default()
        };
        let written = server.grpc.write_token_role(blank).await;
        ensure!(written.is_err(), "a blank CIDR block was stored");
        server.cli_as(ROOT, 2, "token role write a -bound-cidrs=,")?;
        server.cli_as(ROOT, 0, "token role write a -bound-cidrs=")?;

        let exempt = json!({ "rate_limit_exempt_paths": [""] });
        (server.expect(204, "POST", "sys/quotas/config", exempt)).await?;
        let config = (server.expect(200, "GET", "sys/quotas/config", Value::Null)).await?;
        let exempt = &config["data"]["rate_limit_exempt_paths"];
        ensure!(*exempt == json!([]), "exempt: {exempt}");
        Ok(())
    });
}

#[test]
fn a_denied_list_entry_is_denied_in_every_spelling() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        (server.expect(204, "POST", "sys/auth/approle", json!({ "type": "approle" }))).await?;
        let rule = r#"path "auth/approle/role/*" {
            policy = "write"
            denied_parameters = { token_policies = ["admin"] token_bound_cidrs = ["0.0.0.0/0"] }
        }"#;
        server.grpc.write_policy("roles", rule).await?;
        let body = json!({ "policies": ["roles"] });
        let token = (server.expect(200, "POST", "auth/token/create", body)).await?;
        let token = token["auth"]["client_token"].as_str().unwrap_or_default();
        server.http.with_token(token);
        for (status, body) in [
            (204, json!({ "token_policies": ["web"] })),
            (403, json!({ "token_policies": ["web", " admin"] })),
            (403, json!({ "token_policies": "Admin" })),
            (403, json!({ "token_bound_cidrs": "0.0.0.0/0 " })),
        ] {
            (server.expect(status, "POST", "auth/approle/role/a", body)).await?;
        }
        Ok(())
    });
}

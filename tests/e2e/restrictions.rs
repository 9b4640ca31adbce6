//! A restriction that cannot be parsed never becomes no restriction, over HTTP or gRPC. The fields
//! come from the server's OpenAPI document, and so from their declarations.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tenure_client::proto::{Texts, WriteTokenRoleRequest};

use crate::api::request_fields::{DevServer, ROOT};
use crate::{TestResult, run};

/// Valid writes, as path and body. In a path, `NAME` is a new name for each write, and a leading `!`
/// means that there is nothing to read back. In a body, `CERT` is a CA certificate, and `METHOD` is
/// the ID of an MFA method.
const WRITES: &[(&str, &str)] = &[
    ("auth/token/roles/NAME", "{}"),
    ("!auth/token/create", "{}"),
    ("auth/approle/role/NAME", "{}"),
    ("!auth/approle/role/fixed/secret-id", "{}"),
    ("auth/aws/config/client", "{}"),
    ("auth/aws/role/NAME", r#"{"bound_iam_principal_arn":"arn:aws:iam::123456789012:*"}"#),
    ("auth/cert/certs/NAME", r#"{"certificate":CERT}"#),
    ("auth/github/config", r#"{"organization":"o","organization_id":1}"#),
    ("auth/ldap/config", "{}"),
    ("auth/jwt/config", r#"{"jwt_validation_pubkeys":[CERT]}"#),
    ("auth/jwt/role/NAME", r#"{"user_claim":"sub","allowed_redirect_uris":"https://app.test/"}"#),
    (
        "auth/kubernetes/config",
        r#"{"kubernetes_host":"https://127.0.0.1","disable_local_ca_jwt":true}"#,
    ),
    (
        "auth/kubernetes/role/NAME",
        r#"{"bound_service_account_names":"a","bound_service_account_namespaces":"a"}"#,
    ),
    ("auth/userpass/users/fixed", "{}"),
    ("aws/config/lease", r#"{"lease":0,"lease_max":"2h"}"#),
    (
        "aws/roles/NAME",
        r#"{"credential_type":"assumed_role","role_arns":"arn:aws:iam::123456789012:role/a"}"#,
    ),
    ("aws/roles/NAME", r#"{"credential_type":"iam_user"}"#),
    (
        "database/config/NAME",
        r#"{"plugin_name":"postgresql-database-plugin","verify_connection":false,
            "connection_url":"postgresql://u:p@127.0.0.1/d"}"#,
    ),
    ("database/roles/NAME", r#"{"db_name":"d","creation_statements":"CREATE ROLE \"{{name}}\""}"#),
    ("identity/entity/name/NAME", "{}"),
    (
        "identity/mfa/login-enforcement/NAME",
        r#"{"mfa_method_ids":METHOD,"auth_method_types":"ldap"}"#,
    ),
    ("identity/oidc/key/NAME", r#"{"algorithm":"ES256"}"#),
    ("kubernetes/config", r#"{"kubernetes_host":"https://127.0.0.1","service_account_jwt":"a"}"#),
    (
        "kubernetes/roles/NAME",
        r#"{"allowed_kubernetes_namespaces":"a","service_account_name":"a"}"#,
    ),
    ("pki/config/acme", "{}"),
    ("pki/issuer/default", "{}"),
    ("pki/roles/NAME", "{}"),
    ("!pki/root/generate/internal", r#"{"common_name":"CA","key_type":"ec"}"#),
    ("secret/config", "{}"),
    ("spiffe/role/NAME", r#"{"template":"{\"sub\":\"/a\"}"}"#),
    ("ssh/roles/NAME", r#"{"key_type":"ca","allow_user_certificates":true}"#),
    ("transit/config/keys", "{}"),
    ("transit/keys/NAME", "{}"),
    ("!transit/keys/fixed/config", "{}"),
];

/// Values that no restriction consists of.
const BLANK: &str = r#"[" ", "\n", "\u00a0", ",", [""], [" ", ""], [null]]"#;
const MISTYPED: &str = "[[[]], [{}]]";
/// Values that are valid for some fields, and malformed or too large for others.
const MALFORMED: &str = r#"[-2, 4294967296, "18446744073709551616", "1ms", "10.0.0.0/33"]"#;

/// A field that is declared to restrict access.
struct Restriction {
    /// The path in the OpenAPI document, without a leading `/`.
    pattern: String,
    name: String,
    /// Whether the field is a list that drops blank entries, because it allows nothing when it is
    /// empty.
    may_become_empty: bool,
}

impl Restriction {
    /// Returns the restrictions of every write in an OpenAPI document.
    fn all_in(document: &Value) -> Vec<Self> {
        let mut found = Vec::new();
        for (path, item) in document["paths"].as_object().into_iter().flatten() {
            let schema = &item["post"]["requestBody"]["content"]["application/json"]["schema"];
            let pointer = schema["$ref"].as_str().and_then(|to| to.strip_prefix('#'));
            let schema = pointer.and_then(|to| document.pointer(to)).unwrap_or(schema);
            let fields = schema["properties"].as_object().into_iter().flatten();
            let fields = fields.filter(|(_, field)| field["x-tenure-restricts-access"] == true);
            let pattern = path.trim_start_matches("/v1").trim_start_matches('/');
            found.extend(fields.map(|(name, field)| Self {
                pattern: pattern.to_owned(),
                name: name.clone(),
                may_become_empty: field["type"] == "array"
                    && field["x-tenure-rejects-blank"] != true,
            }));
        }
        found
    }

    fn is_at(&self, path: &str) -> bool {
        let (pattern, path) = (self.pattern.split('/'), path.split('/'));
        pattern.clone().count() == path.clone().count()
            && (pattern.zip(path)).all(|(part, segment)| part == segment || part.starts_with('{'))
    }

    /// Returns the field's mount and name.
    fn key(&self) -> (String, &str) {
        (mount_of(&self.pattern), &self.name)
    }
}

/// Returns the first segment of a path, or the first two under `auth/`.
fn mount_of(path: &str) -> String {
    let segments = if path.starts_with("auth/") { 2 } else { 1 };
    Vec::from_iter(path.split('/').take(segments)).join("/")
}

/// Mounts every backend, creates the objects named `fixed`, and returns a CA certificate.
async fn prepare(server: &mut DevServer) -> TestResult<Value> {
    for (group, kinds) in [
        ("auth", "approle aws cert github jwt kubernetes ldap userpass"),
        ("mounts", "aws database kubernetes pki spiffe ssh totp transit"),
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
        restriction: &Restriction,
    ) -> TestResult<Vec<Value>> {
        let field = restriction.name.as_str();
        let with = |value: &Value| {
            let mut body = base.clone();
            body[field] = value.clone();
            body
        };
        let lists: &[&str] = match (path.starts_with('!'), restriction.may_become_empty) {
            (true, _) => &[MISTYPED, BLANK],
            (false, true) => &[MISTYPED, MALFORMED],
            (false, false) => &[MISTYPED, BLANK, MALFORMED],
        };
        let mut values = Vec::new();
        for list in lists {
            values.extend(serde_json::from_str::<Vec<Value>>(list)?);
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

#[test]
#[ignore = "system: heavy load"]
fn no_restriction_is_lost_in_parsing() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        let certificate = prepare(&mut server).await?.to_string();
        let method = server.expect(200, "POST", "identity/mfa/method/totp", json!({"issuer": "a"}));
        let method = method.await?["data"]["method_id"].to_string();

        let specification = "sys/internal/specs/openapi";
        let document = (server.expect(200, "GET", specification, Value::Null)).await?;
        let restrictions = Restriction::all_in(&document);
        // The unit tests of the routes cover `sys/`, where many writes cannot be repeated.
        let keys = restrictions.iter().map(Restriction::key);
        let mut untested: BTreeSet<_> = keys.filter(|(mount, _)| mount != "sys").collect();
        ensure!(untested.len() > 150, "too few fields: {untested:?}");
        // Its write needs an API server, so the backends' unit tests cover it.
        untested.remove(&("kubernetes".to_owned(), "audiences"));
        let mut writer = Writer { server, count: 0 };
        let mut faults = Vec::new();
        for (path, base) in WRITES {
            let base = base.replace("METHOD", &method).replace("CERT", &certificate);
            let base: Value = serde_json::from_str(&base)?;
            // Otherwise every value would be rejected, whatever its field does with it.
            for _protocol in 0..2 {
                let written = writer.write(path, &base).await?;
                ensure!(written.is_some(), "{path}: invalid body");
            }
            let plain_path = path.trim_start_matches('!');
            for restriction in restrictions.iter().filter(|one| one.is_at(plain_path)) {
                untested.remove(&restriction.key());
                let name = &restriction.name;
                let lost = writer.lost_values(path, &base, restriction).await?;
                if !lost.is_empty() {
                    faults.push(format!("{path}: {name} ignores {}", Value::from(lost)));
                }
            }
        }
        faults.extend(
            untested
                .iter()
                .map(|(mount, name)| format!("{mount}: add a write with {name} to WRITES")),
        );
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

        for list in ["allowed", "disallowed"] {
            for flag in [format!("{list}-policies"), format!("{list}-policies-glob")] {
                server.cli_as(ROOT, 2, &format!("token role write a -{flag}=,"))?;
                server.cli_as(ROOT, 0, &format!("token role write a -{flag}="))?;
                for (status, value) in [(400, json!(",")), (204, json!("a,")), (204, json!([]))] {
                    let body = json!({ flag.replace('-', "_"): value });
                    (server.expect(status, "POST", "auth/token/roles/a", body)).await?;
                }
            }
        }
        let comma = WriteTokenRoleRequest {
            name: "a".to_owned(),
            disallowed_policies: Some(Texts { values: vec![",".to_owned()] }),
            ..Default::default()
        };
        let written = server.grpc.write_token_role(comma).await;
        ensure!(written.is_err(), "a comma was stored as a policy name");

        // A certificate without usages is valid for any.
        for field in ["key_usage", "ext_key_usage", "ext_key_usage_oids"] {
            for (status, value) in [(400, json!(",")), (200, json!("")), (200, json!([]))] {
                (server.expect(status, "POST", "pki/roles/a", json!({ field: value }))).await?;
            }
        }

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

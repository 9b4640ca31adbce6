//! Every request field is either applied, rejected or reported as ignored, over HTTP, over gRPC and
//! in the CLI.

use std::process::Output;
use std::time::Duration;

use serde_json::{Value, json};
use tenure_client::{Client, DEADLINE_MS, Secret, proto};
use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, tenure_binary, wait_until};
use tenure_tests::{Process, Scenario, time_limit};

use crate::http_client::Http;
use crate::{TestResult, run};

pub const ROOT: &str = "request-fields-root";

/// A development server, with a root client for each protocol.
pub struct DevServer {
    _process: Process,
    address: String,
    home: std::path::PathBuf,
    pub http: Http,
    pub grpc: Client,
}

impl DevServer {
    pub async fn start(scenario: &Scenario) -> TestResult<Self> {
        let (socket, home) = (free_address(), scenario.dir().to_owned());
        let mut command = tenure_tests::command(tenure_binary()?);
        command.args(["server", "-dev", "-dev-no-store-token"]);
        command.arg(format!("-dev-listen-address={socket}"));
        command.arg(format!("-dev-root-token-id={ROOT}"));
        command.env("HOME", &home).env("TMPDIR", &home);
        let process = Process::spawn(command, &scenario.logs(), "dev")?;
        let mut http = wait_until("the dev server is healthy", WAIT_TIMEOUT, async || {
            let mut http = Http::plain(socket, ROOT).await?;
            http.request("GET", "sys/health", "").await?.must_be(200)?;
            TestResult::Ok(http)
        })
        .await?;
        // Scripts use `secret/` as soon as the server is healthy.
        http.request("GET", "sys/mounts/secret", "").await?.must_be(200)?;
        let address = format!("http://{socket}");
        let deadline = time_limit(Duration::from_millis(DEADLINE_MS));
        let grpc = Client::builder().addresses([address.as_str()]).deadline(deadline);
        let grpc = grpc.token(Secret::new(ROOT.to_owned())).build()?;
        Ok(Self { _process: process, address, home, http, grpc })
    }

    /// Sends a request over HTTP, checks its status and returns its body.
    pub async fn expect(
        &mut self,
        status: u16,
        method: &str,
        path: &str,
        body: Value,
    ) -> TestResult<Value> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = self.http.request(method, path, &body).await?;
        Ok(response.must_be(status).map_err(|error| format!("{method} {path}: {error}"))?.json())
    }

    pub async fn grpc_write(
        &self,
        path: &str,
        body: &Value,
    ) -> Result<proto::WriteResponse, tenure_client::Error> {
        let request = proto::WriteRequest {
            path: path.to_owned(),
            data: body.to_string().into_bytes(),
            ..Default::default()
        };
        self.grpc.write(request).await
    }

    /// Runs the CLI, checks its exit code, and returns its standard output and standard error.
    pub fn cli_as(&self, token: &str, code: i32, line: &str) -> TestResult<(String, String)> {
        let mut command = tenure_tests::command(tenure_binary()?);
        command.args(line.split(' ')).env("HOME", &self.home);
        command.env("TENURE_ADDR", &self.address).env("TENURE_TOKEN", token);
        let Output { status, stdout, stderr } = command.output()?;
        let [out, err] = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        ensure!(status.code() == Some(code), "{line}: {status}: {out} {err}");
        Ok((out, err))
    }

    fn cli(&self, line: &str) -> TestResult<(String, String)> {
        self.cli_as(ROOT, 0, line)
    }
}

fn ensure_contains(whole: impl ToString, part: &str) -> TestResult {
    let whole = whole.to_string();
    ensure!(whole.contains(part), "{part:?} is not in {whole}");
    Ok(())
}

fn ensure_equal(found: &Value, expected: &Value) -> TestResult {
    ensure!(found == expected, "{found}, expected {expected}");
    Ok(())
}

#[test]
fn unsupported_fields_are_rejected_and_change_nothing() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        for line in [
            "auth enable userpass",
            "auth enable aws",
            "secrets enable transit",
            "write auth/userpass/users/u password=old",
        ] {
            server.cli(line)?;
        }
        let policy = json!({ "policy": r#"path "a" { capabilities = ["read"] }"# });
        let role = json!({ "bound_iam_principal_arn": "arn:aws:iam::123456789012:role/*" });
        let plaintext = json!({ "plaintext": "YQ==" });
        let quota = json!({ "rate": 10_000, "path": "secret/" });
        // Each case lists: the path to write, the path to read if it differs, a valid body, the
        // unsupported field, a value that is rejected, and the default value, which is accepted.
        for (path, read, mut body, field, value, default) in [
            ("sys/policies/acl/a", None, policy.clone(), "ttl", json!("1h"), json!(0)),
            ("sys/policy/b", None, policy, "cas", json!(0), Value::Null),
            ("sys/quotas/rate-limit/q", None, quota, "group_by", json!("none"), json!("ip")),
            ("auth/aws/role/r", None, role, "bound_vpc_id", json!("vpc-1"), json!([])),
            (
                "auth/userpass/users/v",
                None,
                json!({ "password": "p" }),
                "token_strictly_bind_ip",
                json!(true),
                json!(false),
            ),
            (
                "transit/encrypt/k",
                Some("transit/keys/k"),
                plaintext,
                "padding_scheme",
                json!("pkcs1v15"),
                json!("oaep"),
            ),
        ] {
            let message = format!("{field}: not supported");
            body[field] = value;
            ensure_contains(server.expect(400, "POST", path, body.clone()).await?, &message)?;
            let error = server.grpc_write(path, &body).await.err();
            ensure_contains(error.ok_or(format!("gRPC accepted {field}"))?, &message)?;
            server.expect(404, "GET", read.unwrap_or(path), Value::Null).await?;
            body[field] = default;
            let written = server.grpc_write(path, &body).await?;
            ensure_equal(&json!(written.warnings), &json!([]))?;
        }
        let in_batch = json!({ "batch_input": [{ "plaintext": "YQ==", "nonce": "YQ==" }] });
        for (method, path, body, field) in [
            (
                "POST",
                "auth/userpass/users/u",
                json!({ "password_hash": "$2a$10$x" }),
                "password_hash",
            ),
            ("POST", "transit/encrypt/k", in_batch, "nonce"),
            ("POST", "sys/leases/revoke/a/b", json!({ "lease_id": "a/c" }), "lease_id"),
            (
                "POST",
                "secret/data/a?recover_snapshot_id=1",
                json!({ "data": {} }),
                "recover_snapshot_id",
            ),
            ("GET", "secret/data/a?read_snapshot_id=1", Value::Null, "read_snapshot_id"),
            ("GET", "transit/export/hmac-key/k?version=1", Value::Null, "version"),
            ("LIST", "secret/metadata?exclude_deleted=true", Value::Null, "exclude_deleted"),
        ] {
            ensure_contains(server.expect(400, method, path, body).await?, &format!("{field}: "))?;
        }
        Ok(())
    });
}

#[test]
fn a_write_with_an_unknown_field_changes_nothing() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        for line in [
            "secrets enable transit",
            "auth enable approle",
            "kv put secret/a k=v",
            "write -f transit/keys/k",
        ] {
            server.cli(line)?;
        }
        let in_body = "unknown query parameter: dry_run; a write takes its fields from the body";
        for (method, path, body, expected) in [
            (
                "POST",
                "auth/approle/role/r",
                json!({ "token_bound_cidr": "10.0.0.0/8" }),
                "unknown field: token_bound_cidr (did you mean token_bound_cidrs?)",
            ),
            (
                "POST",
                "auth/token/create",
                json!({ "token_policies": ["app"] }),
                "unknown field: token_policies (did you mean policies?)",
            ),
            ("POST", "auth/token/create", json!({ "policy": "app" }), "policy: not supported"),
            (
                "POST",
                "auth/token/create",
                json!({ "policies": "" }),
                "policies: is an empty string",
            ),
            ("POST", "auth/token/create-orphan", json!({ "policy": "" }), "policy: not supported"),
            (
                "POST",
                "sys/mounts/m",
                json!({ "type": "kv", "max_lease_ttl": "1h" }),
                "unknown field: max_lease_ttl (did you mean config.max_lease_ttl?)",
            ),
            ("POST", "auth/token/revoke-entity?dry_run=true", json!({ "entity": "e" }), in_body),
            ("POST", "secret/data/a?dry_run", json!({ "data": {} }), in_body),
            (
                "POST",
                "sys/storage/raft/snapshot?dry_run=true",
                json!({}),
                "unknown query parameter: dry_run",
            ),
            ("DELETE", "secret/data/a", json!({ "versions": [2] }), "unknown field: versions"),
            ("DELETE", "secret/data/a?version=2", Value::Null, "unknown query parameter: version"),
            (
                "POST",
                "transit/encrypt/k",
                json!({ "batch_input": [{ "plaintext": "", "contxt": "YQ==" }] }),
                "unknown batch_input field: contxt (did you mean context?)",
            ),
        ] {
            let response = server.expect(400, method, path, body).await?;
            ensure_contains(response["errors"][0].to_string(), expected)?;
        }
        server
            .http
            .request("DELETE", "secret/data/a", r#"{"versions":[2],}"#)
            .await?
            .must_be(400)?;
        let (_, error) = server.cli_as(ROOT, 2, "write auth/approle/role/r tokn_ttl=1h")?;
        ensure_contains(error, "did you mean token_ttl?")?;

        server.expect(404, "GET", "auth/approle/role/r", Value::Null).await?;
        ensure_contains(server.cli("kv get -field=k secret/a")?.0, "v")?;
        let tokens = server.expect(200, "LIST", "auth/token/accessors", Value::Null).await?;
        ensure_equal(&tokens["data"]["keys"][1], &Value::Null)
    });
}

#[test]
fn a_write_accepts_what_the_server_returned() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        for line in [
            "secrets enable transit",
            "write -f transit/keys/k",
            "auth enable userpass",
            "auth tune -user-lockout-threshold=3 userpass",
        ] {
            server.cli(line)?;
        }

        let batch = json!({ "batch_input": [{ "plaintext": "YQ==" }] });
        let encrypted = server.expect(200, "POST", "transit/encrypt/k", batch).await?;
        let batch = json!({ "batch_input": encrypted["data"]["batch_results"] });
        server.expect(200, "POST", "transit/decrypt/k", batch).await?;

        let tuning = server.expect(200, "GET", "sys/auth/userpass/tune", Value::Null).await?;
        server.expect(200, "POST", "sys/auth/userpass/tune", tuning["data"].clone()).await?;

        // node-vault sends the parts of the path too.
        let user = json!({ "mount_point": "userpass", "username": "Ann", "password": "p" });
        server.expect(204, "POST", "auth/userpass/users/Ann", user).await.map(drop)
    });
}

#[test]
fn ignored_fields_are_named_and_aliases_are_used() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        for line in [
            "secrets enable transit",
            "auth enable approle",
            "kv put secret/a k=v",
            "write transit/keys/k exportable=true allow_plaintext_backup=true",
        ] {
            server.cli(line)?;
        }
        let batch = json!({ "associated_data": "YQ==", "batch_input": [{ "plaintext": "", "contxt": "" }] });
        for (method, path, body, expected) in [
            (
                "POST",
                "auth/approle/role/r",
                json!({ "token_tll": 0 }),
                vec!["fields were ignored: token_tll"],
            ),
            (
                "POST",
                "auth/token/create?ttl=",
                json!({ "tll": "" }),
                vec!["fields were ignored: tll", "query parameters were ignored: ttl"],
            ),
            (
                "GET",
                "sys/mounts?a%0A=1",
                Value::Null,
                vec![r#"query parameters were ignored: "a\n""#],
            ),
            ("GET", "secret/data/a?verison=1", Value::Null, vec!["fields were ignored: verison"]),
            (
                "LIST",
                "secret/metadata?limit=1&aftr=a",
                Value::Null,
                vec!["query parameters were ignored: aftr"],
            ),
            (
                "DELETE",
                "secret/data/a",
                json!({ "versions": [] }),
                vec!["fields were ignored: versions"],
            ),
            (
                "POST",
                "sys/unseal",
                json!({ "reset": true, "kye": null }),
                vec!["fields were ignored: kye"],
            ),
            (
                "POST",
                "transit/encrypt/k",
                batch,
                vec![
                    "fields of batch_input items were ignored: contxt",
                    "fields outside batch_input were ignored: associated_data",
                ],
            ),
        ] {
            let expected: Vec<_> = expected.iter().map(|rest| format!("these {rest}")).collect();
            ensure_equal(
                &server.expect(200, method, path, body).await?["warnings"],
                &json!(expected),
            )?;
        }

        let backup = server.cli("read -field=backup transit/backup/k")?.0;
        server
            .expect(204, "POST", "transit/restore", json!({ "backup": backup, "name": "copy" }))
            .await?;
        server.cli("read transit/keys/copy")?;

        let entity = server.cli("write -field=id identity/entity name=e")?.0;
        let accessor = server.cli("read -field=accessor sys/auth/approle")?.0;
        let alias = json!({ "name": "a", "entity_id": entity, "mount_accessor": accessor });
        let alias = server.expect(200, "POST", "identity/entity-alias", alias).await?;
        ensure_equal(&alias["data"]["canonical_id"], &json!(entity))?;

        let token = server.cli("token create -wrap-ttl=1m -field=wrapping_token")?.0;
        let path = format!("sys/wrapping/lookup?token={token}");
        let found = server.expect(200, "GET", &path, Value::Null).await?;
        ensure_equal(&found["data"]["creation_path"], &json!("auth/token/create"))
    });
}

/// Mount and role settings read back exactly as they were written. Terraform destroys and recreates
/// a resource if one of these settings differs.
#[test]
fn settings_read_back_as_they_were_written() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        let flags = ["seal_wrap", "local", "external_entropy_access"];
        let config = json!({
            "force_no_cache": true,
            "listing_visibility": "unauth",
            "passthrough_request_headers": ["X-A"],
            "allowed_response_headers": ["X-B"],
        });
        for (group, path, kind) in
            [("secrets", "sys/mounts", "generic"), ("auth", "sys/auth", "approle")]
        {
            let mut body = json!({ "type": kind, "config": config });
            flags.iter().for_each(|flag| body[*flag] = json!(true));
            server.expect(204, "POST", &format!("{path}/http"), body).await?;
            server.cli(&format!(
                "{group} enable -path=cli -seal-wrap -local -external-entropy-access -force-no-cache \
                 -listing-visibility=unauth -passthrough-request-headers=X-A -allowed-response-headers=X-B {kind}"
            ))?;
            let over_http = server.expect(200, "GET", path, Value::Null).await?["data"].take();
            let over_grpc = server.cli(&format!("{group} list -format=json"))?.0;
            let over_grpc: Value = serde_json::from_str(&over_grpc)?;
            ensure_equal(&over_http["http/"]["type"], &json!(kind))?;
            for mount in
                [&over_http["http/"], &over_http["cli/"], &over_grpc["http/"], &over_grpc["cli/"]]
            {
                flags.iter().try_for_each(|flag| ensure_equal(&mount[*flag], &json!(true)))?;
                for (name, value) in config.as_object().into_iter().flatten() {
                    ensure_equal(&mount["config"][name], value)?;
                }
            }
            // Terraform clears a list by sending one empty string.
            let tune = json!({ "passthrough_request_headers": [""], "force_no_cache": false });
            server.expect(204, "POST", &format!("{path}/cli/tune"), tune).await?;
            server.cli(&format!("{group} tune -local=false cli"))?;
            let tuned = server.expect(200, "GET", &format!("{path}/cli"), Value::Null).await?;
            let config = &tuned["config"];
            ensure_equal(
                &json!([
                    tuned["local"],
                    tuned["seal_wrap"],
                    config["force_no_cache"],
                    config["passthrough_request_headers"]
                ]),
                &json!([false, true, true, null]),
            )?;
        }
        server.cli("write auth/http/role/r token_ttl=1h")?;
        let accessor = server
            .cli(
                "write -field=secret_id_accessor auth/http/role/r/secret-id cidr_list=10.1.2.3/16",
            )?
            .0;
        let lookup = format!(
            "write -field=cidr_list auth/http/role/r/secret-id-accessor/lookup secret_id_accessor={accessor}"
        );
        ensure_contains(server.cli(&lookup)?.0, "[10.1.2.3/16]")
    });
}

#[test]
fn identity_options_apply_over_http_and_grpc() {
    run(async |scenario| {
        const SLASHES: &str = "allow_slashes_in_identity_templates";
        const WILDCARDS: &str = "allow_wildcards_in_identity_templates";
        let mut server = DevServer::start(scenario).await?;
        let rule = r#"path "secret/{{identity.entity.metadata.project}}/*" { policy = "read" }"#;
        let body = json!({ "policy": rule, SLASHES: true });
        (server.expect(204, "PUT", "sys/policies/acl/http", body)).await?;
        let read = server.grpc.get_policy("http").await?;
        ensure_equal(&json!(read.allow_slashes_in_identity_templates), &json!(true))?;
        let file = server.home.join("policy.hcl");
        std::fs::write(&file, rule)?;
        let flag = "-allow-wildcards-in-identity-templates";
        server.cli(&format!("policy write {flag} cli {}", file.display()))?;
        let read = (server.expect(200, "GET", "sys/policy/cli", Value::Null)).await?;
        ensure_equal(&json!([read[SLASHES], read[WILDCARDS]]), &json!([null, true]))?;

        let config = json!({ "case_insensitive_aliases": true });
        let body = json!({ "type": "kv", "config": config });
        server.expect(400, "POST", "sys/mounts/kv", body).await?;
        let body = json!({ "type": "userpass", "config": config });
        server.expect(204, "POST", "sys/auth/http", body).await?;
        server.cli("auth enable -path=cli -case-insensitive-aliases userpass")?;
        server.cli("auth enable -path=tuned userpass")?;
        (server.expect(204, "POST", "sys/auth/tuned/tune", config)).await?;
        let listed = server.cli("auth list -format=json")?.0;
        let listed: Value = serde_json::from_str(&listed)?;
        let entity = json!({ "policies": "http", "metadata": { "project": "acme/shop" } });
        let entity = (server.expect(200, "POST", "identity/entity", entity)).await?["data"].take();
        for name in ["http", "cli", "tuned"] {
            let mount = &listed[format!("{name}/")];
            ensure_equal(&mount["config"]["case_insensitive_aliases"], &json!(true))?;
            let alias = json!({
                "name": "Bob.Smith",
                "canonical_id": entity["id"],
                "mount_accessor": mount["accessor"],
            });
            (server.expect(200, "POST", "identity/entity-alias", alias)).await?;
            server.cli(&format!("write auth/{name}/users/bob.smith password=p"))?;
            let path = format!("auth/{name}/login/bob.smith");
            let login = (server.expect(200, "POST", &path, json!({ "password": "p" }))).await?;
            ensure_equal(&login["auth"]["entity_id"], &entity["id"])?;
            let query =
                json!({ "token": login["auth"]["client_token"], "path": "secret/acme/shop/x" });
            let found = (server.expect(200, "POST", "sys/capabilities", query)).await?;
            ensure_equal(&found["capabilities"], &json!(["list", "read"]))?;
        }
        let lookup = json!({ "id": entity["id"] });
        let found = (server.expect(200, "POST", "identity/lookup/entity", lookup)).await?;
        ensure_equal(&found["data"]["aliases"][0]["name"], &json!("Bob.Smith"))
    });
}

#[test]
fn the_cli_prints_every_part_of_a_response() {
    run(async |scenario| {
        let server = DevServer::start(scenario).await?;
        let mut token =
            server.cli("write -wrap-ttl=1m -field=wrapping_token sys/wrapping/wrap k=kept")?.0;
        // Each rewrap spends the token, so the next one works only if the new token was printed.
        for flag in [
            "-format=table",
            "-format=json",
            "-format=yaml",
            "-field=wrapping_token",
            "-wrap-ttl=1m",
        ] {
            let (out, err) =
                server.cli(&format!("write {flag} sys/wrapping/rewrap token={token} extra="))?;
            ensure_contains(format!("{out}{err}"), "were ignored: extra")?;
            let printed = out.split([' ', '"', '\n']).find(|word| word.starts_with("hvs."));
            token = printed.ok_or(format!("{flag} printed no token: {out}"))?.to_owned();
        }
        ensure_contains(server.cli(&format!("unwrap -field=k {token}"))?.0, "kept")?;

        for line in ["secrets enable transit", "kv put secret/a k=v"] {
            server.cli(line)?;
        }
        for line in [
            "write FORMAT auth/token/create extra=",
            "write FORMAT auth/token/roles/r extra=",
            "write FORMAT secret/config extra=",
            "patch FORMAT secret/metadata/a extra=",
            "read FORMAT secret/data/a extra=1",
            "read FORMAT sys/mounts extra=1",
        ] {
            ensure_contains(
                server.cli(&line.replace("FORMAT", "-format=table"))?.1,
                "ignored: extra",
            )?;
            ensure_contains(
                server.cli(&line.replace("FORMAT", "-format=yaml"))?.0,
                "ignored: extra",
            )?;
            let out = server.cli(&line.replace("FORMAT", "-format=json"))?.0;
            let out: Value = serde_json::from_str(&out)?;
            ensure_contains(&out["warnings"], "ignored: extra")?;
        }
        let (out, err) = server.cli("write -field=token auth/token/create extra=")?;
        ensure_contains(out, "hvs.")?;
        ensure_contains(err, "ignored: extra")?;

        let batch = server.home.join("batch.json");
        std::fs::write(&batch, r#"{"batch_input":[{"plaintext":"YQ=="},{"plaintext":"!"}]}"#)?;
        let line = format!("write transit/encrypt/k @{}", batch.display());
        let (out, err) = server.cli_as(ROOT, 2, &line)?;
        ensure_contains(out, "vault:v1:")?;
        ensure_contains(err, "some items of the batch failed")
    });
}

#[test]
fn lease_requests_without_sudo_say_that_they_cover_only_the_callers_leases() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        server.grpc.write_policy("service", crate::SERVICE_POLICY).await?;
        let token = server.cli("token create -policy=service -field=token")?.0;
        let grant = "write -field=lease_id sys/leases/grant/app ttl=1h";
        let other = server.cli(grant)?.0;
        let own_lease = server.cli_as(&token, 0, grant)?.0;

        ensure_contains(server.cli_as(&token, 0, "lease list app")?.1, "own leases were listed")?;
        ensure_contains(server.cli_as(&token, 0, "lease count app")?.1, "own leases were counted")?;
        server.http.with_token(&token);
        for (method, path, verb) in
            [("LIST", "sys/leases/lookup/app", "listed"), ("GET", "sys/leases/count", "counted")]
        {
            let response = server.expect(200, method, path, Value::Null).await?;
            ensure_contains(&response["warnings"], &format!("own leases were {verb}"))?;
        }

        let path = "sys/leases/revoke-prefix/app";
        server.expect(403, "POST", path, Value::Null).await?;
        let (_, err) = server.cli_as(&token, 2, "lease revoke -prefix app")?;
        ensure_contains(err, "-own")?;
        server.cli(&format!("lease lookup {own_lease}"))?;

        let (out, _) = server.cli_as(&token, 0, "lease revoke -prefix -own app")?;
        ensure_contains(&out, "your own leases")?;
        server.cli_as(ROOT, 2, &format!("lease lookup {own_lease}"))?;
        server.expect(204, "POST", path, json!({ "own_leases_only": true })).await?;
        server.cli(&format!("lease lookup {other}"))?;

        server.http.with_token(ROOT);
        server.expect(204, "POST", path, Value::Null).await?;
        server.cli("lease grant app/again")?;
        let root_response = server.grpc.revoke_prefix_with_response("app").await?;
        ensure!(root_response == proto::RevokePrefixResponse::default(), "{root_response:?}");
        Ok(())
    });
}

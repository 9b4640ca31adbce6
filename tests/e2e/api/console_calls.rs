//! The calls that the web console depends on: draft policies, public mounts, detailed kv lists, form
//! hints and the active node's metrics.

use prost::Message;
use serde_json::json;
use tenure_client::{Secret, proto};
use tenure_proto::Rpc;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};
use tonic::{Code, Status};

use crate::support::{http_client::Http, raw_grpc};
use crate::{create_token, run, single_node, start, token_request};

async fn call<R: Rpc>(
    cluster: &ServerCluster,
    node: usize,
    token: &Secret,
    request: R,
) -> Result<R::Answer, Status> {
    let channel = raw_grpc::channel(cluster, node).unwrap();
    let response =
        raw_grpc::call(&channel, R::METHOD, request.encode_to_vec(), Some(token.expose())).await?;
    Ok(R::Answer::decode(response).unwrap())
}

fn draft(name: &str, policy: &str, paths: &[&str]) -> proto::CheckPolicyRequest {
    proto::CheckPolicyRequest {
        name: name.to_owned(),
        policy: policy.to_owned(),
        paths: paths.iter().map(|path| (*path).to_owned()).collect(),
        ..Default::default()
    }
}

/// Returns each path's result as `capabilities by rule in policies`.
fn decisions(response: proto::CheckPolicyResponse) -> Vec<String> {
    let describe = |path: proto::PathCapabilities| {
        let rule = path.rule.unwrap();
        format!("{} by {} in {}", path.capabilities.join(","), rule.path, rule.policies.join(","))
    };
    response.paths.into_iter().map(describe).collect()
}

#[test]
fn a_draft_policy_is_checked_without_being_stored() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let (root, client) = (cluster.root(), cluster.client()?);
        let (member, accessor) = create_token(&client, token_request("member")).await?;

        let invalid = draft("a", "\npath \"a\" {\n  capabilities = [\"raed\"]\n}", &["a"]);
        let response = call(&cluster, 0, &member, invalid).await?;
        let error = response.error.ok_or("no error")?;
        assert_eq!((error.line, error.column, response.paths.len()), (Some(3), Some(19), 0));
        ensure!(error.message.contains("unknown capability"), "{error:?}");
        for invalid in [draft("a", "", &[]), draft("root", "# no rules", &[])] {
            let error = call(&cluster, 0, &member, invalid).await?.error.ok_or("no error")?;
            assert_eq!(error.line, None, "{error:?}");
        }
        let ineffective = "\npath \"a\" { capabilities = [\"read\"], mfa_methods = [\"x\"] }";
        let response = call(&cluster, 0, &member, draft("a", ineffective, &[])).await?;
        assert_eq!((response.error, response.warnings[0].line), (None, Some(2)));

        let text = r#"
            path "kv/*" { capabilities = ["read", "list"] }
            path "kv/admin" { capabilities = ["deny"] }
            path "home/{{identity.entity.name}}" { capabilities = ["read"] }"#;
        let paths = ["kv/a", "kv/admin", "auth/token/create"];
        let alone = decisions(call(&cluster, 0, &member, draft("a", text, &paths)).await?);
        assert_eq!(alone, ["list,read by kv/* in a", "deny by kv/admin in a", "deny by  in a"]);

        // Stored policies and other tokens need permissions of their own.
        let other_policies = vec!["service".to_owned()];
        let combined = proto::CheckPolicyRequest { other_policies, ..draft("a", text, &paths) };
        let replacing = proto::CheckPolicyRequest { accessor, ..draft("service", text, &paths) };
        for (request, expected) in [
            (combined, "update by auth/token/create in service"),
            (replacing, "deny by  in default,service"),
        ] {
            let denied = call(&cluster, 0, &member, request.clone()).await.unwrap_err();
            assert_eq!(denied.code(), Code::PermissionDenied);
            assert_eq!(decisions(call(&cluster, 0, &root, request).await?)[2], expected);
        }
        // The token still has the stored policy.
        call(&cluster, 0, &member, token_request("child")).await?;
        ensure!(client.read_policy("a").await.is_err(), "the draft was stored");

        let mut api = Http::connect(&cluster, 0, root.expose()).await?;
        let role = r#"{"allowed_entity_aliases":["*"]}"#;
        api.request("POST", "auth/token/roles/r", role).await?.must_be(204)?;
        let token = r#"{"entity_alias":"e","policies":["default"]}"#;
        let token = api.request("POST", "auth/token/create/r", token).await?;
        let entity = format!("identity/entity/id/{}", token.text("/auth/entity_id")?);
        api.request("POST", &entity, r#"{"name":"ada"}"#).await?;
        let accessor = token.text("/auth/accessor")?;
        let templated = proto::CheckPolicyRequest { accessor, ..draft("a", text, &["home/ada"]) };
        // Inspecting tokens is not enough to probe their entities, or to check a large draft.
        let inspector = r#"
            path "sys/capabilities-accessor" { capabilities = ["update"] }
            path "sys/policies/acl/*" { capabilities = ["read"] }"#;
        client.write_policy("service", inspector).await?;
        for request in [templated.clone(), draft("a", &"# comment\n".repeat(7_000), &[])] {
            let denied = call(&cluster, 0, &member, request.clone()).await.unwrap_err();
            ensure!(denied.message().contains("requires update on its path"), "{denied:?}");
            assert_eq!(call(&cluster, 0, &root, request).await?.error, None);
        }
        assert_eq!(
            decisions(call(&cluster, 0, &root, templated).await?),
            ["read by home/ada in a"]
        );

        let too_many = call(&cluster, 0, &root, draft("a", text, &["a"; 257])).await.unwrap_err();
        assert_eq!(too_many.code(), Code::InvalidArgument);
        Ok(())
    });
}

#[test]
fn only_unauth_mounts_are_listed_without_a_token() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let mut api = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        for (name, visibility) in [("staff", "unauth"), ("robots", "hidden"), ("others", "")] {
            let config = json!({ "listing_visibility": visibility });
            let mount = json!({ "type": "userpass", "description": name, "config": config });
            api.request("POST", &format!("sys/auth/{name}"), &mount.to_string()).await?;
        }
        let path = "sys/internal/ui/mounts";
        let listed = api.with_token("").request("GET", path, "").await?.must_be(200)?.json();
        let staff = json!({ "description": "staff", "options": {}, "type": "userpass" });
        assert_eq!(listed["data"], json!({ "auth": { "staff/": staff }, "secret": {} }));
        for path in ["sys/auth", "sys/mounts", "sys/internal/ui/mounts/auth/staff"] {
            api.request("GET", path, "").await?.must_be(403)?;
        }
        api.with_token("unknown").request("GET", path, "").await?.must_be(403)?;
        let (member, _) = create_token(&cluster.client()?, token_request("member")).await?;
        let listed = api.with_token(member.expose()).request("GET", path, "").await?.json();
        let methods = listed["data"]["auth"].as_object().ok_or("no auth methods")?;
        assert_eq!(Vec::from_iter(methods.keys()), ["staff/", "token/"]);
        Ok(())
    });
}

#[test]
fn detailed_lists_have_metadata_and_forms_have_hints() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.root();
        let mut api = Http::connect(&cluster, 0, root.expose()).await?;
        api.request("POST", "sys/mounts/kv", r#"{"type":"kv-v2"}"#).await?.must_be(204)?;
        for name in ["a/b", "a/b", "a/b/c", "a/d/e"] {
            let data = r#"{"data":{"password":"a"}}"#;
            api.request("POST", &format!("kv/data/{name}"), data).await?.must_be(200)?;
        }
        let metadata = api.request("GET", "kv/metadata/a/b", "").await?.json()["data"].take();
        let listed = api.request("LIST", "kv/detailed-metadata/a", "").await?.json();
        let details = json!({ "b": metadata, "b/": {}, "d/": {} });
        assert_eq!(listed["data"], json!({ "keys": ["b", "b/", "d/"], "key_info": details }));
        api.request("LIST", "kv/detailed-metadata/none", "").await?.must_be(404)?;

        // 50 secrets with 32 KB of metadata each exceed one page.
        let custom = (0..64).map(|key| (key.to_string(), json!("x".repeat(512))));
        let large = json!({ "custom_metadata": serde_json::Map::from_iter(custom) }).to_string();
        for name in 0..50 {
            api.request("POST", &format!("kv/metadata/large/{name}"), &large)
                .await?
                .must_be(204)?;
        }
        let path = "kv/detailed-metadata/large".to_owned();
        let mut request = proto::ListRequest { path, page_size: 500, ..Default::default() };
        let mut first = call(&cluster, 0, &root, request.clone()).await?;
        request.page_token = std::mem::take(&mut first.next_page_token);
        ensure!(!request.page_token.is_empty(), "the page is not limited by its size");
        first.key_info.extend(call(&cluster, 0, &root, request).await?.key_info);
        assert_eq!(first.key_info.len(), 50);

        let policy = r#"path "kv/metadata/*" { capabilities = ["list"] }"#;
        api.request("POST", "sys/auth/userpass", r#"{"type":"userpass"}"#).await?.must_be(204)?;
        let document = api.request("GET", "sys/internal/specs/openapi", "").await?.json();
        let user = &document["paths"]["/auth/userpass/users/{name}"];
        assert_eq!(user["x-vault-createSupported"], true, "{user}");
        let secret = &document["paths"]["/kv/data/{path}"];
        let allows_slashes =
            [user, secret].map(|item| item["parameters"][0]["x-tenure-multi-segment"] == true);
        assert_eq!(allows_slashes, [false, true]);
        let schema = &user["post"]["requestBody"]["content"]["application/json"]["schema"]["$ref"];
        let schema = schema.as_str().and_then(|name| document.pointer(&name[1..]));
        let fields = &schema.ok_or("no schema")?["properties"];
        assert_eq!(fields["password"]["x-vault-displayAttrs"], json!({ "sensitive": true }));
        assert_eq!(fields["token_ttl"].get("x-vault-displayAttrs"), None);

        cluster.client()?.write_policy("service", policy).await?;
        let (member, _) = create_token(&cluster.client()?, token_request("member")).await?;
        api.with_token(member.expose()).request("LIST", "kv/metadata/a", "").await?.must_be(200)?;
        api.request("LIST", "kv/detailed-metadata/a", "").await?.must_be(403).map(drop)
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_standby_returns_the_metrics_of_the_active_node() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(2)?).await?;
        let (active, standby) = (cluster.wait_active().await?, cluster.standby().await?);
        let request = proto::GetActiveNodeMetricsRequest {};
        let metrics = call(&cluster, standby, &cluster.root(), request).await?;
        assert_eq!(metrics.node_id, cluster.member(active).await?.node_id);
        let text = metrics.text;
        ensure!(text.contains("\ntenure_requests_total{") && text.ends_with("# EOF\n"), "{text}");
        ensure!(!text.contains("_bucket{"), "{text}");
        let (member, _) = create_token(&cluster.client()?, token_request("member")).await?;
        let denied = call(&cluster, standby, &member, request).await.unwrap_err();
        assert_eq!(denied.code(), Code::PermissionDenied);
        Ok(())
    });
}

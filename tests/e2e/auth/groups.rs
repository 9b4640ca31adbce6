//! Identity groups on a real cluster: a change on the active node applies at once to the tokens and
//! watches that a standby serves, and to its lists.

use serde_json::{Value, json};
use tenure_client::Secret;

use crate::engines::kv_watch::{WATCHER_POLICY, expect_failure, mount_kv, open};
use crate::http_client::{Http, HttpResponse};
use crate::operations::backup::{restore, save};
use crate::{TestResult, run, stable_cluster};

const SECRET: &str = "kv/data/app/a";

async fn post(http: &mut Http, path: &str, data: Value, status: u16) -> TestResult<HttpResponse> {
    let response = http.request("POST", path, &data.to_string()).await?;
    response.must_be(status)
}

#[test]
fn losing_a_group_ends_reads_and_watches_on_a_standby() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let (standby, root) = (cluster.standby().await?, cluster.root());
        let active = cluster.wait_active().await?;
        let admin = &mut Http::connect(&cluster, active, root.expose()).await?;
        mount_kv(&cluster.client()?, "kv", 2).await?;
        post(admin, SECRET, json!({"data": {"n": 1}}), 200).await?;
        let policy = json!({ "policy": WATCHER_POLICY });
        post(admin, "sys/policies/acl/watcher", policy, 204).await?;
        let role = json!({"allowed_entity_aliases": "app-*", "allowed_policies": "default"});
        post(admin, "auth/token/roles/apps", role, 204).await?;

        let user = &mut Http::connect(&cluster, standby, root.expose()).await?;
        let alias = json!({"entity_alias": "app-1"});
        let created = post(user, "auth/token/create/apps", alias, 200).await?;
        let (token, entity) =
            (created.text("/auth/client_token")?, created.text("/auth/entity_id")?);
        user.with_token(&token);
        let client = cluster.root_at(standby)?.with_token(Secret::new(token))?;
        let team = post(admin, "identity/group/name/team", json!({}), 200).await?;
        let team = team.text("/data/id")?;
        post(admin, "identity/group/name/top", json!({}), 200).await?;

        for (method, group, change) in [
            ("POST", "team", r#"{"member_entity_ids":[]}"#),
            ("POST", "top", r#"{"member_group_ids":[]}"#),
            ("POST", "top", r#"{"policies":[]}"#),
            ("DELETE", "team", ""),
        ] {
            let members = json!({ "member_entity_ids": [entity] });
            post(admin, "identity/group/name/team", members, 204).await?;
            let grant = json!({"member_group_ids": [team], "policies": "watcher"});
            post(admin, "identity/group/name/top", grant, 204).await?;
            user.request("GET", SECRET, "").await?.must_be(200)?;
            let own = user.request("GET", "auth/token/lookup-self", "").await?;
            ensure!(own.json()["data"]["identity_policies"] == json!(["watcher"]), "{}", own.body);
            let asked = post(user, "sys/capabilities-self", json!({ "path": SECRET }), 200).await?;
            ensure!(asked.json()["data"]["capabilities"] == json!(["read"]), "{}", asked.body);
            let (mut watch, _) = open(&client, "kv", "app/").await?;

            let path = format!("identity/group/name/{group}");
            admin.request(method, &path, change).await?.must_be(204)?;
            user.request("GET", SECRET, "").await?.must_be(403)?;
            expect_failure(&mut watch, "PERMISSION_DENIED").await?;
        }
        Ok(())
    });
}

/// Checks the listed size of the group `id` twice, so that the second list comes from the cache.
async fn expect_members(http: &mut Http, id: &str, count: usize) -> TestResult {
    for _ in 0..2 {
        let list = http.request("LIST", "identity/group/id", "").await?.must_be(200)?;
        let listed = &list.json()["data"]["key_info"][id]["num_member_entities"];
        ensure!(*listed == count, "expected {count} members: {}", list.body);
    }
    Ok(())
}

#[test]
fn listed_member_count_follows_changes_a_restart_and_a_restore() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let (standby, root) = (cluster.standby().await?, cluster.root());
        let active = cluster.wait_active().await?;
        let admin = &mut Http::connect(&cluster, active, root.expose()).await?;
        post(admin, "sys/namespaces/shop", json!({}), 200).await?;
        admin.in_namespace("shop");

        let mut ids = Vec::new();
        for _ in 0..4 {
            ids.push(post(admin, "identity/entity", json!({}), 200).await?.text("/data/id")?);
        }
        let members = json!({ "member_entity_ids": ids });
        let team = post(admin, "identity/group/name/team", members, 200).await?.text("/data/id")?;

        let reader = &mut Http::connect(&cluster, standby, root.expose()).await?;
        expect_members(reader.in_namespace("shop"), &team, 4).await?;
        let snapshot = save(&cluster.client()?).await?;

        admin
            .request("DELETE", &format!("identity/entity/id/{}", ids[0]), "")
            .await?
            .must_be(204)?;
        expect_members(reader, &team, 3).await?;

        cluster.restart(standby).await?;
        cluster.unseal(standby).await?;
        cluster.wait_converged().await?;
        reader.reconnect().await?;
        expect_members(reader, &team, 3).await?;

        let members = json!({ "member_entity_ids": [ids[1]] });
        post(admin, "identity/group/name/team", members, 204).await?;
        expect_members(reader, &team, 1).await?;

        restore(&cluster.client()?, &snapshot, false).await?;
        cluster.wait_converged().await?;
        expect_members(reader, &team, 4).await?;
        expect_members(admin, &team, 4).await
    });
}

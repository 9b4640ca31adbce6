//! Quotas in a cluster: per-node rate limits by client address, and lease count quotas that hold
//! under races and leader changes.

use std::time::Duration;

use tenure_client::proto::{
    CountLeasesBy, CreateTokenRequest, GrantLeaseRequest, RateLimit, TokenType,
    WriteTokenRoleRequest,
};
use tenure_client::{Client, Code};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};
use tonic::Status;
use tonic_types::StatusExt;

use crate::http_client::Http;
use crate::support::http_table::RoundRobinHttp;
use crate::support::raw_grpc;
use crate::{
    ALL_NODES, TestResult, create_token, run, seconds, stable_cluster, three_nodes, token_request,
};

const LIMITED_PATH: &str = "sys/policies/acl/default";
/// A second local address.
const OTHER_ADDRESS: [u8; 4] = [127, 0, 0, 2];

fn rate_limit(name: &str, path: &str, rate: u64, interval: i64) -> RateLimit {
    RateLimit {
        name: name.to_owned(),
        path: path.to_owned(),
        rate,
        interval: seconds(interval),
        block_interval: None,
        inheritable: Some(path.is_empty()),
    }
}

/// Reads the limited path until a request is rejected, and returns how many succeeded.
async fn count_until_limited(http: &mut Http) -> TestResult<u32> {
    for count in 0..100 {
        match http.request("GET", LIMITED_PATH, "").await? {
            response if response.status == 200 => {}
            response => {
                response.must_be(429)?;
                return Ok(count);
            }
        }
    }
    Err(failure!("nothing is limited"))
}

#[test]
#[ignore = "system: heavy load"]
fn a_rate_limit_on_a_name_counts_every_spelling() {
    run(async |scenario| {
        let cluster = crate::single_node(scenario).await?;
        let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
        http.request("POST", "sys/auth/userpass", r#"{"type":"userpass"}"#).await?.must_be(204)?;
        for (limited, spellings) in [("ann", ["Ann", "ANN"]), ("Bob", ["bob", "BOB"])] {
            let path = |name| format!("auth/userpass/users/{name}");
            cluster.client()?.write_rate_limit(rate_limit(limited, &path(limited), 1, 600)).await?;
            for (name, status) in [(spellings[0], 404), (spellings[1], 429), ("Other", 404)] {
                http.request("GET", &path(name), "").await?.must_be(status)?;
            }
        }
        Ok(())
    });
}

/// Each node counts requests separately for each client address, before it looks up the token. A
/// change to a rate limit applies immediately.
#[test]
#[ignore = "system: heavy load"]
fn a_rate_limit_is_by_node_and_address() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.root();
        for (round, rate) in [3_u32, 5].into_iter().enumerate() {
            let writer = cluster.root_at(round)?;
            // Only the quota with the longest matching path applies.
            writer.write_rate_limit(rate_limit("wide", "sys/policies", 1, 600)).await?;
            let written = rate_limit("narrow", "sys/policies/acl", rate.into(), 600);
            writer.write_rate_limit(written).await?;
            for index in ALL_NODES {
                let reader = cluster.root_at(index)?;
                // Reads are linearizable, so after this one the node has applied the change.
                let actual = reader.read_rate_limit("narrow").await?;
                ensure!(actual.rate == u64::from(rate), "{actual:?}");
                let mut http = Http::connect(&cluster, index, root.expose()).await?;
                let count = count_until_limited(&mut http).await?;
                ensure!(count == rate, "node {index}: {count}, not {rate}");
                // A new connection from the same address is the same client. The limit applies
                // before its token is checked.
                let mut again = Http::connect(&cluster, index, "made-up").await?;
                again.request("GET", LIMITED_PATH, "").await?.must_be(429)?;
                let mut other =
                    Http::connect_from(&cluster, OTHER_ADDRESS, index, root.expose()).await?;
                let count = count_until_limited(&mut other).await?;
                ensure!(count == rate, "node {index}, from the other address: {count}");
                check_limited_over_grpc(&cluster, index).await?;
                // Uncovered paths and always-exempt endpoints are not limited.
                http.request("GET", "auth/token/lookup-self", "").await?.must_be(200)?;
                http.request("GET", "sys/seal-status", "").await?.must_be(200)?;
            }
        }
        check_exemptions_and_headers(&cluster).await?;
        for name in ["narrow", "wide", "told", "none"] {
            cluster.root_at(2)?.delete_rate_limit(name).await?;
        }
        for index in ALL_NODES {
            let reader = cluster.root_at(index)?;
            let none = reader.list_rate_limits().await?;
            ensure!(none.is_empty(), "{none:?}");
            reader.read_policy("default").await?;
        }
        Ok(())
    });
}

async fn check_limited_over_grpc(cluster: &ServerCluster, index: usize) -> TestResult {
    let channel = raw_grpc::channel(cluster, index)?;
    let path = "/tenure.v1.PolicyService/ReadPolicy";
    // Field 1, "default".
    let message = b"\x0a\x07default".to_vec();
    let root = cluster.root();
    let result = raw_grpc::call(&channel, path, message, Some(root.expose())).await;
    let error: Status = result.err().ok_or("served over gRPC")?;
    let (reason, applied) = raw_grpc::details(&error)?;
    let retry_delay = error.get_error_details().retry_info().cloned();
    let retry_delay = retry_delay.and_then(|info| info.retry_delay);
    ensure!(
        error.code() == Code::ResourceExhausted
            && reason == "RATE_LIMITED"
            && applied == "no"
            && retry_delay.is_some_and(|retry_delay| {
                !retry_delay.is_zero() && retry_delay <= Duration::from_secs(600)
            }),
        "{error:?}"
    );
    Ok(())
}

/// Checks exempt paths and the rate limit response headers.
async fn check_exemptions_and_headers(cluster: &ServerCluster) -> TestResult {
    let root = cluster.client()?;
    root.write_quota_config(None, Some(true)).await?;
    let limited = rate_limit("told", "auth/token/lookup-self", 2, 600);
    root.write_rate_limit(limited).await?;
    let reader = cluster.root_at(1)?;
    reader.read_quota_config().await?;
    let mut http = Http::connect(cluster, 1, cluster.root().expose()).await?;
    for (status, left) in [(200, 1), (200, 0), (429, 0)] {
        let response = http.request("GET", "auth/token/lookup-self", "").await?.must_be(status)?;
        let head = response.head.to_ascii_lowercase();
        let has_headers = head.contains("x-ratelimit-limit: 2")
            && head.contains(&format!("x-ratelimit-remaining: {left}"))
            && head.contains("retry-after: ") == (status == 429);
        ensure!(has_headers, "{head}");
    }
    let exempt = Some(vec!["auth/token/lookup-self".to_owned()]);
    root.write_quota_config(exempt, Some(false)).await?;
    reader.read_quota_config().await?;
    let response = http.request("GET", "auth/token/lookup-self", "").await?.must_be(200)?;
    ensure!(!response.head.to_ascii_lowercase().contains("x-ratelimit"), "{response:?}");
    Ok(())
}

fn lease_request(path: &str) -> GrantLeaseRequest {
    GrantLeaseRequest { path: path.to_owned(), ttl: seconds(3600), ..GrantLeaseRequest::default() }
}

/// Tries to grant `times` leases and returns how many succeeded. With `allow_errors`, any error is
/// tolerated.
async fn grant_many(
    client: Client,
    path: &str,
    times: usize,
    allow_errors: bool,
) -> TestResult<u64> {
    let mut served = 0;
    for _ in 0..times {
        match client.grant_lease(lease_request(path)).await {
            Ok(_) => served += 1,
            Err(error) if error.reason() == Some("QUOTA_EXCEEDED") => {
                ensure!(error.code() == Code::ResourceExhausted, "{error}");
            }
            Err(_) if allow_errors => {}
            Err(error) => return Err(error.to_string().into()),
        }
    }
    Ok(served)
}

async fn wait_until_counted(root: &Client, name: &str) -> TestResult {
    let done = || async {
        match root.read_lease_count(name).await {
            Ok(quota) if !quota.counting => Ok(()),
            Ok(quota) => Err(failure!("{quota:?}")),
            Err(error) => Ok(Err(error.to_string())?),
        }
    };
    wait_until("the quota has counted existing leases", WAIT_TIMEOUT, done).await?;
    Ok(())
}

/// A lease count quota is never exceeded by races across three nodes. It counts existing leases,
/// releases revoked ones, and does not affect sibling paths.
#[test]
#[ignore = "system: heavy load"]
fn a_lease_count_is_exact_over_all_nodes() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        let (owner, _) = create_token(&root, token_request("owner")).await?;
        let client = |index: usize| cluster.node(index).map(|node| node.client_with_token(&owner));
        let before = grant_many(client(0)?, "race/old", 7, false).await?;
        ensure!(before == 7, "{before} of 7");
        root.write_lease_count("race", "race", 40).await?;
        wait_until_counted(&root, "race").await?;
        let mut tasks = tokio::task::JoinSet::new();
        for task in 0..12 {
            tasks.spawn(grant_many(client(task % 3)?, "race/new", 10, false));
        }
        let mut served = 0;
        while let Some(task) = tasks.join_next().await {
            served += task??;
        }
        let quota = root.read_lease_count("race").await?;
        let listed = root.count_leases("race").await?;
        ensure!(
            served == 33 && quota.count == 40 && listed == 40,
            "{served} served, {listed} listed: {quota:?}"
        );
        let sibling = grant_many(client(1)?, "racer", 3, false).await?;
        ensure!(sibling == 3, "{sibling} of 3 under a sibling path");
        // Revoked leases free capacity, at the latest when they are cleaned up.
        root.revoke_prefix("race/old").await?;
        let freed = || async {
            match root.read_lease_count("race").await {
                Ok(quota) if quota.count == 33 => Ok(()),
                Ok(quota) => Err(failure!("{quota:?}")),
                Err(error) => Ok(Err(error.to_string())?),
            }
        };
        wait_until("the revoked leases are released", WAIT_TIMEOUT, freed).await?;
        let again = grant_many(client(2)?, "race/new", 10, false).await?;
        ensure!(again == 7, "{again}, not 7");
        // Revoking the owner releases all its leases.
        cluster.root_at(1)?.revoke_token(&owner).await?;
        let empty = || async {
            match root.read_lease_count("race").await {
                Ok(quota) if quota.count == 0 => Ok(()),
                Ok(quota) => Err(failure!("{quota:?}")),
                Err(error) => Ok(Err(error.to_string())?),
            }
        };
        wait_until("all leases are released", WAIT_TIMEOUT, empty).await?;
        Ok(())
    });
}

/// The leader is killed during a race. The counter still matches the stored leases and is within
/// the quota.
#[test]
#[ignore = "system: elections"]
fn a_change_of_leader_loses_no_count() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?;
        let (owner, _) = create_token(&root, token_request("owner")).await?;
        root.write_lease_count("fail", "fail", 60).await?;
        wait_until_counted(&root, "fail").await?;
        let active = cluster.wait_active().await?;
        let mut tasks = tokio::task::JoinSet::new();
        for index in ALL_NODES.into_iter().filter(|index| *index != active) {
            for _ in 0..3 {
                let client = cluster.node(index)?.client_with_token(&owner);
                tasks.spawn(grant_many(client, "fail/over", 30, true));
            }
        }
        let has_ten_leases = || async {
            match root.read_lease_count("fail").await {
                Ok(quota) if quota.count >= 10 => Ok(()),
                Ok(quota) => Err(failure!("{quota:?}")),
                Err(error) => Ok(Err(error.to_string())?),
            }
        };
        wait_until("some are granted", WAIT_TIMEOUT, has_ten_leases).await?;
        cluster.node_mut(active)?.kill();
        let mut served = 0;
        while let Some(task) = tasks.join_next().await {
            served += task??;
        }
        cluster.wait_active_except(&[active]).await?;
        let quota = root.read_lease_count("fail").await?;
        let listed = root.count_leases("fail").await?;
        ensure!(
            quota.count == listed && served <= listed && listed <= 60,
            "{served} served, {listed} listed: {quota:?}"
        );
        Ok(())
    });
}

/// Covers lease counts by token, path and role, irrevocable leases, `revoke-force` and
/// `sync=false`.
#[test]
#[ignore = "system: heavy load"]
fn leases_are_counted_by_owner_path_and_role() {
    run(async |scenario| {
        let cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        let (many, accessor) = create_token(&root, token_request("many")).await?;
        let (few, _) = create_token(&root, token_request("few")).await?;
        let client_at =
            |index: usize, token| cluster.node(index).map(|node| node.client_with_token(token));
        grant_many(client_at(0, &many)?, "top/a/x", 5, false).await?;
        grant_many(client_at(1, &few)?, "top/b", 2, false).await?;
        grant_many(client_at(2, &few)?, "topper", 1, false).await?;
        let standby = cluster.root_at(1)?;
        let count_by = |prefix, count_by| standby.count_leases_by(prefix, count_by);
        let (count, groups) = count_by("", CountLeasesBy::Token).await?;
        let first = groups.first().ok_or("no groups")?;
        ensure!(
            (count, first.count) == (8, 5) && first.key == accessor && first.name == "token-many",
            "{count} {groups:?}"
        );
        let (count, groups) = count_by("top", CountLeasesBy::Path).await?;
        let actual: Vec<_> = groups.iter().map(|one| (one.key.as_str(), one.count)).collect();
        ensure!(count == 7 && actual == [("top/a", 5), ("top/b", 2)], "{count} {actual:?}");
        let role =
            WriteTokenRoleRequest { name: "ci".to_owned(), ..WriteTokenRoleRequest::default() };
        root.write_token_role(role).await?;
        for kind in [TokenType::Service, TokenType::Batch] {
            let role_request = CreateTokenRequest {
                role: "ci".to_owned(),
                r#type: kind.into(),
                ..token_request("role")
            };
            let (token, _) = create_token(&root, role_request).await?;
            grant_many(cluster.node(1)?.client_with_token(&token), "roles", 1, false).await?;
        }
        let (count, groups) = count_by("roles", CountLeasesBy::Role).await?;
        let actual: Vec<_> =
            (groups.iter()).map(|one| (one.key.as_str(), one.name.as_str(), one.count)).collect();
        ensure!((count, &*actual) == (2, &[("ci", "", 2)]), "{count} {actual:?}");
        root.revoke_prefix("roles").await?;
        let mut api = RoundRobinHttp::connect(&cluster, cluster.root().expose()).await?;
        api.check_all(&[
            (
                "GET",
                "sys/leases/count?by=role&prefix=auth",
                "",
                200,
                r#"{"data":{"lease_count":4,"counts":{"":3,"ci":1}}}"#,
            ),
            (
                "GET",
                "sys/leases/count?by=path",
                "",
                200,
                r#"{"data":{"lease_count":8,"counts":{"top":7,"topper":1}}}"#,
            ),
            ("GET", "sys/leases/count?by=colour", "", 400, ""),
            (
                "GET",
                "sys/leases/count?type=irrevocable",
                "",
                200,
                r#"{"data":{"lease_count":0,"counts":{}}}"#,
            ),
            (
                "GET",
                "sys/leases?type=irrevocable&limit=none",
                "",
                200,
                r#"{"data":{"lease_count":0,"leases":[]}}"#,
            ),
            ("GET", "sys/leases?type=other", "", 400, ""),
            ("GET", "sys/leases", "", 404, ""),
            ("POST", "sys/leases/revoke-prefix/topper", r#"{"sync":false}"#, 202, ""),
            ("POST", "sys/leases/revoke-force/top/b", "", 204, ""),
        ])
        .await?;
        let left = standby.count_leases("").await?;
        ensure!(left == 5, "{left} left");
        // Force needs sudo.
        match client_at(2, &many)?.revoke_force("top").await {
            Err(error) if error.code() == Code::PermissionDenied => Ok(()),
            other => Err(failure!("{other:?}")),
        }
    });
}

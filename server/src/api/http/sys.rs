//! HTTP routes that need no token: health, seal status, leader, init, unseal and join. They respond
//! without an envelope, and use the same implementations as gRPC.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use http::StatusCode;
use serde_json::{Value, json};
use tenure_proto::v1;
use tonic::Status;

use super::{
    HttpCaller, ReplyFuture,
    body::{Input, QueryParams},
    cluster::peer_url,
    keys::{take_pgp_key, take_pgp_keys, take_share},
    reply::Reply,
    route::{Operation, Route, read, write},
    time, unsupported,
};
use crate::{api::Services, audit::BLOCKED, error::Error, operations::UnauthenticatedCall};

/// The `active_time` that Vault and OpenBao report for a node that is not active.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The Vault release whose API Tenure follows. Clients such as Terraform's provider read it from
/// `sys/seal-status`, and silently omit the fields that older releases lack.
const VAULT_API_VERSION: &str = "2.0.1";

type UnauthenticatedHandler = fn(Arc<Services>, HttpCaller, Input) -> ReplyFuture;

/// The routes that need no token.
pub const UNAUTHENTICATED_ROUTES: [(Route, UnauthenticatedHandler); 8] = [
    (read("/v1/sys/health"), |services, _, input| {
        Box::pin(health(services, input))
    }),
    (
        Route {
            operation: Operation::Head,
            pattern: "/v1/sys/health",
        },
        |services, _, input| Box::pin(health(services, input)),
    ),
    (read("/v1/sys/seal-status"), |services, _, _| {
        Box::pin(seal_status(services))
    }),
    (read("/v1/sys/leader"), |services, _, _| {
        Box::pin(leader(services))
    }),
    (read("/v1/sys/init"), |services, _, _| {
        Box::pin(init_status(services))
    }),
    (write("/v1/sys/init"), |services, _, input| {
        Box::pin(init(services, input))
    }),
    (write("/v1/sys/unseal"), |services, caller, input| {
        Box::pin(unseal(services, caller, input))
    }),
    (write("/v1/sys/storage/raft/join"), |services, _, input| {
        Box::pin(join(services, input))
    }),
];

async fn status(services: &Services) -> Result<v1::SealStatus, Status> {
    let instance = &services.pipeline.instance;
    let response = v1::GetSealStatusRequest {}.execute(instance, None).await?;
    Ok(response.status.unwrap_or_default())
}

/// A node's health, as reported to load balancers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeHealth {
    Uninitialized,
    Sealed,
    /// Unsealed, but not in contact with a leader that has a quorum, or not keeping up with it.
    NoQuorum,
    /// No audit device is writable, so calls are rejected.
    Unaudited,
    /// Removed from the cluster.
    Removed,
    Standby,
    Active,
}

impl NodeHealth {
    fn from_status(status: &v1::SealStatus) -> Self {
        match (status.initialized, status.sealed, &status.ha) {
            (false, ..) => Self::Uninitialized,
            (true, true, _) => Self::Sealed,
            (true, false, Some(ha)) if ha.removed => Self::Removed,
            (true, false, Some(ha)) if ha.no_quorum => Self::NoQuorum,
            (true, false, _)
                if status
                    .problems
                    .iter()
                    .any(|problem| problem.kind == BLOCKED) =>
            {
                Self::Unaudited
            }
            (true, false, Some(ha)) if ha.active => Self::Active,
            (true, false, _) => Self::Standby,
        }
    }

    /// Returns the HTTP status for this state, applying the overrides in the query.
    fn code(self, query: &QueryParams) -> Result<StatusCode, Error> {
        // Parse all overrides, so that a typo is reported before the state that needs it occurs.
        let status_override = |name: &str, default: u16| match query.get(name) {
            None | Some("") => Ok(default),
            Some(text) => text
                .parse()
                .ok()
                .filter(|code| (200..1000).contains(code))
                .ok_or_else(|| {
                    Error::invalid_argument(format!(
                        "{name}: must be an HTTP status code from 200 to 999"
                    ))
                }),
        };
        let (active, standby) = (
            status_override("activecode", 200)?,
            status_override("standbycode", 429)?,
        );
        let (sealed, uninitialized) = (
            status_override("sealedcode", 503)?,
            status_override("uninitcode", 501)?,
        );
        let removed = status_override("removedcode", 503)?;
        let code = match self {
            Self::Uninitialized => uninitialized,
            Self::Sealed => sealed,
            // These states cannot be overridden, because the node cannot serve requests.
            Self::NoQuorum | Self::Unaudited => 503,
            Self::Removed => removed,
            Self::Standby if query.is_true("standbyok") => active,
            Self::Standby => standby,
            Self::Active => active,
        };
        StatusCode::from_u16(code).map_err(|_| Error::invalid_argument("invalid HTTP status code"))
    }
}

/// Looks up every query parameter of `sys/health`, for its documentation.
pub(super) fn read_health_query(query: &QueryParams) {
    drop(NodeHealth::Standby.code(query));
}

async fn health(services: Arc<Services>, input: Input) -> Result<Reply, Status> {
    let status = status(&services).await?;
    let can_serve = services.pipeline.state.node.can_serve_reads();
    let node_health = match NodeHealth::from_status(&status) {
        NodeHealth::Active | NodeHealth::Standby if !can_serve => NodeHealth::NoQuorum,
        node_health => node_health,
    };
    let code = node_health.code(&input.query)?;
    let now = std::time::SystemTime::now();
    let now = now.duration_since(std::time::UNIX_EPOCH);
    let mut body = json!({
        "initialized": status.initialized,
        "sealed": status.sealed,
        "standby": !status.ha.as_ref().is_some_and(|ha| ha.active),
        "performance_standby": false,
        "replication_performance_mode": "disabled",
        "replication_dr_mode": "disabled",
        "server_time_utc": now.map_or(0, |since| since.as_secs()),
        "version": status.version,
        "removed_from_cluster": node_health == NodeHealth::Removed,
        "problems": status.problems.iter().map(problem_json).collect::<Vec<_>>(),
    });
    add_cluster_identity(&mut body, &status);
    let reply = Reply::bare(code, body);
    // A 204 must not have a body, even if it comes from an override.
    Ok(if code == StatusCode::NO_CONTENT {
        reply.without_body()
    } else {
        reply
    })
}

fn problem_json(problem: &v1::Problem) -> Value {
    json!({
        "kind": problem.kind,
        "text": problem.text,
        "since": time(problem.since.as_ref()),
    })
}

/// Adds the cluster's name and ID, which only an unsealed node reports.
fn add_cluster_identity(body: &mut Value, status: &v1::SealStatus) {
    if !status.cluster_id.is_empty() {
        body["cluster_name"] = status.cluster_name.clone().into();
        body["cluster_id"] = status.cluster_id.clone().into();
    }
}

fn seal_status_reply(status: &v1::SealStatus) -> Reply {
    let mut body = json!({
        "type": status.r#type,
        "initialized": status.initialized,
        "sealed": status.sealed,
        "t": status.threshold,
        "n": status.shares,
        "progress": status.progress,
        "nonce": status.nonce,
        "version": VAULT_API_VERSION,
        "tenure_version": status.version,
        "migration": status.migration,
        "recovery_seal": status.recovery_seal,
        "storage_type": status.storage_type,
    });
    if status.recovery_seal {
        body["recovery_seal_type"] = "shamir".into();
    }
    if !status.join_error.is_empty() {
        body["join_error"] = status.join_error.as_str().into();
    }
    if let Some(ha) = &status.ha
        && ha.pending_cluster_version != 0
    {
        body["pending_cluster_version"] = ha.pending_cluster_version.into();
    }
    add_cluster_identity(&mut body, status);
    Reply::bare(StatusCode::OK, body)
}

async fn seal_status(services: Arc<Services>) -> Result<Reply, Status> {
    Ok(seal_status_reply(&status(&services).await?))
}

async fn leader(services: Arc<Services>) -> Result<Reply, Status> {
    let status = status(&services).await?;
    match NodeHealth::from_status(&status) {
        NodeHealth::Uninitialized => return Err(Error::not_initialized().into()),
        NodeHealth::Sealed => return Err(Error::sealed().into()),
        // An unsealed node reports what it knows, even if that is no leader.
        NodeHealth::Unaudited
        | NodeHealth::NoQuorum
        | NodeHealth::Removed
        | NodeHealth::Standby
        | NodeHealth::Active => {}
    }
    let ha = status.ha.unwrap_or_default();
    let body = json!({
        "ha_enabled": true,
        "is_self": ha.active,
        "leader_address": ha.leader_address,
        "leader_cluster_address": peer_url(&ha.leader_cluster_address),
        "active_time": ha.active_since.map_or_else(|| NEVER.to_owned(), |at| at.to_string()),
        "performance_standby": false,
        "performance_standby_last_remote_wal": 0,
        "raft_committed_index": ha.committed_index,
        "raft_applied_index": ha.applied_index,
    });
    Ok(Reply::bare(StatusCode::OK, body))
}

async fn init_status(services: Arc<Services>) -> Result<Reply, Status> {
    let initialized = status(&services).await?.initialized;
    let body = json!({ "initialized": initialized });
    Ok(Reply::bare(StatusCode::OK, body))
}

pub(super) fn init_request(input: &mut Input) -> Result<v1::InitRequest, Error> {
    let fields = &mut input.fields;
    let call = v1::InitRequest {
        secret_shares: fields.count("secret_shares")?.unwrap_or(0),
        secret_threshold: fields.count("secret_threshold")?.unwrap_or(0),
        recovery_shares: fields.count("recovery_shares")?.unwrap_or(0),
        recovery_threshold: fields.count("recovery_threshold")?.unwrap_or(0),
        pgp_keys: take_pgp_keys(fields, "pgp_keys")?,
        root_token_pgp_key: take_pgp_key(fields, "root_token_pgp_key")?,
        recovery_pgp_keys: take_pgp_keys(fields, "recovery_pgp_keys")?,
    };
    if fields
        .count("stored_shares")?
        .is_some_and(|count| count > 1)
    {
        let message =
            "stored_shares: must be 0 or 1, because the seal provider stores a single key";
        return Err(Error::invalid_argument(message));
    }
    Ok(call)
}

async fn init(services: Arc<Services>, mut input: Input) -> Result<Reply, Status> {
    let call = init_request(&mut input)?;
    let warnings = input.review(&[])?;
    let response = call.execute(&services.pipeline.instance, None).await?;
    let hex = |shares: &[Vec<u8>]| shares.iter().map(hex::encode).collect::<Vec<_>>();
    let base64 = |shares: &[Vec<u8>]| {
        let encoded = shares.iter().map(|share| STANDARD.encode(share));
        encoded.collect::<Vec<_>>()
    };
    let mut body = json!({
        "keys": hex(&response.shares),
        "keys_base64": base64(&response.shares),
        "root_token": response.root_token,
    });
    if !response.recovery_shares.is_empty() {
        body["recovery_keys"] = hex(&response.recovery_shares).into();
        body["recovery_keys_base64"] = base64(&response.recovery_shares).into();
    }
    Ok(Reply::bare(StatusCode::OK, body).with_warnings(warnings))
}

pub(super) fn unseal_request(input: &mut Input) -> Result<v1::UnsealRequest, Error> {
    let fields = &mut input.fields;
    let reset = fields.flag("reset")?.unwrap_or(false);
    let migrate = fields.flag("migrate")?.unwrap_or(false);
    let share = if reset {
        fields.text("key")?;
        Vec::new()
    } else {
        take_share(fields)?
    };
    Ok(v1::UnsealRequest {
        share,
        reset,
        migrate,
    })
}

async fn unseal(
    services: Arc<Services>,
    caller: HttpCaller,
    mut input: Input,
) -> Result<Reply, Status> {
    let call = unseal_request(&mut input)?;
    let warnings = input.review(&[])?;
    let remote = caller.request(()).remote_addr();
    let response = call.execute(&services.pipeline.instance, remote).await?;
    Ok(seal_status_reply(&response.status.unwrap_or_default()).with_warnings(warnings))
}

pub(super) fn join_request(input: &mut Input) -> Result<v1::JoinRequest, Error> {
    let fields = &mut input.fields;
    Ok(v1::JoinRequest {
        peer_addresses: Vec::new(),
        join_token: fields.text("join_token")?,
        leader_api_address: fields.text("leader_api_addr")?,
    })
}

async fn join(services: Arc<Services>, mut input: Input) -> Result<Reply, Status> {
    let call = join_request(&mut input)?;
    let warnings = input.review(unsupported::JOIN)?;
    if call.leader_api_address.is_empty() {
        return Err(Error::invalid_argument("leader_api_addr: is required").into());
    }
    call.execute(&services.pipeline.instance, None).await?;
    Ok(Reply::bare(StatusCode::OK, json!({ "joined": true })).with_warnings(warnings))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(node_health: NodeHealth, query: &str) -> Option<u16> {
        let query = QueryParams::from_query(query).ok()?;
        node_health.code(&query).ok().map(|code| code.as_u16())
    }

    #[test]
    fn health_status_codes_match_vault() {
        use NodeHealth::{Active, NoQuorum, Removed, Sealed, Standby, Unaudited, Uninitialized};
        for (node_health, query, expected) in [
            (Active, "", Some(200)),
            (Standby, "", Some(429)),
            (Sealed, "", Some(503)),
            (Uninitialized, "", Some(501)),
            (NoQuorum, "", Some(503)),
            (
                NoQuorum,
                "standbyok=true&standbycode=200&activecode=200",
                Some(503),
            ),
            (Removed, "", Some(503)),
            (Unaudited, "standbyok=true&activecode=200", Some(503)),
            (Removed, "removedcode=530&standbyok=true", Some(530)),
            (Active, "activecode=299", Some(299)),
            (Standby, "standbyok=true", Some(200)),
            (Standby, "standbyok=true&activecode=203", Some(203)),
            (Standby, "perfstandbyok=true", Some(429)),
            (Standby, "standbycode=299", Some(299)),
            (Sealed, "sealedcode=203", Some(203)),
            (Uninitialized, "uninitcode=202", Some(202)),
            (Uninitialized, "sealedcode=204", Some(501)),
            (Active, "activecode=abc", None),
            (Active, "sealedcode=abc", None),
            (Active, "activecode=99", None),
            (Active, "activecode=1000", None),
            (Active, "activecode=-200", None),
        ] {
            assert_eq!(
                code(node_health, query),
                expected,
                "{node_health:?} {query}"
            );
        }
    }
}

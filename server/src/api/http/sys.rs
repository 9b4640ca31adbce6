//! HTTP routes that need no token: health, seal status, leader, init, unseal and join. They respond
//! without an envelope, and use the same implementations as gRPC.

use std::{
    sync::{Arc, LazyLock},
    time::{Duration, UNIX_EPOCH},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::StatusCode;
use serde_json::{Value, json};
use tenure_backends::fields::Field;
use tenure_proto::v1;
use tonic::Status;

use super::{
    HttpCaller, ReplyFuture,
    body::Input,
    cluster::peer_url,
    fields::{Fields, invalid},
    key_fields::{self, KEY, PGP_KEYS, SECRET_SHARES, SECRET_THRESHOLD},
    query::QueryParams,
    reply::Reply,
    route::{Operation, Route, read, write},
    sys_fields::{health as parameter, init, join, unseal},
    time, unsupported,
};
use crate::{
    api::Services, audit::BLOCKED, error::Error, operations::UnauthenticatedCall,
    self_init::PendingCheck,
};

/// The `active_time` that Vault and OpenBao report for a node that is not active.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The Vault release whose API Tenure follows. Clients such as Terraform's provider read it from
/// `sys/seal-status`, and silently omit the fields that older releases lack.
const VAULT_API_VERSION: &str = "2.0.1";

/// When the binary was built, in RFC 3339: `SOURCE_DATE_EPOCH` if the build set it, and otherwise
/// the time at which the file was written.
static BUILD_DATE: LazyLock<String> = LazyLock::new(|| {
    let seconds = option_env!("SOURCE_DATE_EPOCH").and_then(|seconds| seconds.parse().ok());
    let since_epoch = seconds.map(Duration::from_secs).or_else(|| {
        let binary = std::env::current_exe().ok()?.metadata().ok()?;
        binary.modified().ok()?.duration_since(UNIX_EPOCH).ok()
    });
    let seconds = i64::try_from(since_epoch.unwrap_or_default().as_secs()).unwrap_or(0);
    prost_types::Timestamp { seconds, nanos: 0 }.to_string()
});

const fn health_route(operation: Operation) -> Route {
    Route::new(operation, "/v1/sys/health")
        .with_fields(parameter::ALL)
        .with_help("Reports the node's health in the status code.")
}

/// Returns a HEAD route, for health checks with `wget --spider`.
const fn probe(pattern: &'static str) -> Route {
    Route::new(Operation::Head, pattern).with_help("Returns only the status code of a GET request.")
}

type UnauthenticatedHandler = fn(Arc<Services>, HttpCaller, Input) -> ReplyFuture;

/// The routes that need no token.
pub const UNAUTHENTICATED_ROUTES: [(Route, UnauthenticatedHandler); 11] = [
    (health_route(Operation::Read), |services, _, input| {
        Box::pin(health(services, input))
    }),
    (health_route(Operation::Head), |services, _, input| {
        Box::pin(health(services, input))
    }),
    (
        read("/v1/sys/seal-status").with_help("Returns the node's seal status."),
        |services, _, _| Box::pin(seal_status(services)),
    ),
    (
        read("/v1/sys/leader").with_help("Returns the active node's address."),
        |services, _, _| Box::pin(leader(services)),
    ),
    (
        read("/v1/sys/init").with_help("Returns whether the cluster is initialized."),
        |services, _, _| Box::pin(init_status(services)),
    ),
    (probe("/v1/sys/seal-status"), |services, _, _| {
        Box::pin(seal_status(services))
    }),
    (probe("/v1/sys/leader"), |services, _, _| {
        Box::pin(leader(services))
    }),
    (probe("/v1/sys/init"), |services, _, _| {
        Box::pin(init_status(services))
    }),
    (
        write("/v1/sys/init")
            .with_shown_once(&[
                "keys",
                "keys_base64",
                "recovery_keys",
                "recovery_keys_base64",
                "root_token",
            ])
            .with_fields(init::ALL)
            .with_help("Initializes a new cluster."),
        |services, _, input| Box::pin(init(services, input)),
    ),
    (
        write("/v1/sys/unseal")
            .with_fields(unseal::ALL)
            .with_help("Submits a key share to unseal the node."),
        |services, caller, input| Box::pin(unseal(services, caller, input)),
    ),
    (
        write("/v1/sys/storage/raft/join")
            .with_fields(join::ALL)
            .with_unsupported(unsupported::JOIN)
            .with_help("Joins the node to a cluster."),
        |services, _, input| Box::pin(join(services, input)),
    ),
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
    /// The cluster has initialized itself, and is not configured yet.
    Unconfigured,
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
            (true, false, _) if is_active(status) => Self::Active,
            (true, false, _) => Self::Standby,
        }
    }

    /// Returns the HTTP status for this state, applying the overrides in the query.
    fn code(self, query: &QueryParams) -> Result<StatusCode, Error> {
        // Parse all overrides, so that a typo is reported before the state that needs it occurs.
        let status = |field: &Field| {
            let code = query
                .get(field)
                .or(field.default)
                .and_then(|text| text.parse().ok());
            let code = code.filter(|code: &u16| (200..1000).contains(code));
            code.ok_or_else(|| invalid(field, "must be an HTTP status code from 200 to 999"))
        };

        let active = status(&parameter::ACTIVE)?;
        let standby = status(&parameter::STANDBY)?;
        let sealed = status(&parameter::SEALED)?;
        let uninitialized = status(&parameter::UNINITIALIZED)?;
        let removed = status(&parameter::REMOVED)?;

        let code = match self {
            Self::Uninitialized => uninitialized,
            Self::Sealed => sealed,
            // These states cannot be overridden, because the node cannot serve requests.
            Self::NoQuorum | Self::Unaudited | Self::Unconfigured => 503,
            Self::Removed => removed,
            Self::Standby if query.is_true(parameter::STANDBY_OK.name) => active,
            Self::Standby => standby,
            Self::Active => active,
        };
        StatusCode::from_u16(code).map_err(|_| Error::invalid_argument("invalid HTTP status code"))
    }
}

/// An open snapshot counts as active, because its clients have no other node to use.
fn is_active(status: &v1::SealStatus) -> bool {
    status.snapshot_time.is_some() || status.ha.as_ref().is_some_and(|ha| ha.active)
}

async fn health(services: Arc<Services>, input: Input) -> Result<Reply, Status> {
    let status = status(&services).await?;
    let node = &services.pipeline.state.node;
    let can_serve = node.can_serve_reads();
    let is_pending = || PendingCheck::default().is_pending(node) == Some(true);
    let node_health = match NodeHealth::from_status(&status) {
        NodeHealth::Active | NodeHealth::Standby if !can_serve => NodeHealth::NoQuorum,
        NodeHealth::Active | NodeHealth::Standby if is_pending() => NodeHealth::Unconfigured,
        node_health => node_health,
    };
    let code = node_health.code(&input.query)?;

    let now = std::time::SystemTime::now();
    let now = now.duration_since(UNIX_EPOCH);
    let mut body = json!({
        "initialized": status.initialized,
        "sealed": status.sealed,
        "standby": !is_active(&status),
        "performance_standby": false,
        "enterprise": false,
        "replication_performance_mode": "disabled",
        "replication_dr_mode": "disabled",
        "server_time_utc": now.map_or(0, |since| since.as_secs()),
        "version": status.version,
        "removed_from_cluster": node_health == NodeHealth::Removed,
        "problems": status.problems.iter().map(problem_json).collect::<Vec<_>>(),
    });
    if status.ha.as_ref().is_some_and(|ha| ha.non_voter) {
        body["non_voter"] = true.into();
    }
    // As in Vault, only an unsealed standby has a connection to report.
    if let Some(ha) = status
        .ha
        .as_ref()
        .filter(|_| !status.sealed && !is_active(&status))
    {
        body["ha_connection_healthy"] = (!ha.no_quorum && !ha.removed).into();
    }
    add_cluster_identity(&mut body, &status);

    let reply = Reply::bare(code, body);
    // A 204 must not have a body, even if it comes from an override.
    if code == StatusCode::NO_CONTENT {
        Ok(reply.without_body())
    } else {
        Ok(reply)
    }
}

fn problem_json(problem: &v1::Problem) -> Value {
    json!({
        "kind": problem.kind,
        "text": problem.text,
        "since": time(problem.since.as_ref()),
    })
}

/// Adds the cluster's name and ID, which only an unsealed node reports, and an open snapshot's time.
fn add_cluster_identity(body: &mut Value, status: &v1::SealStatus) {
    if !status.cluster_id.is_empty() {
        body["cluster_name"] = status.cluster_name.clone().into();
        body["cluster_id"] = status.cluster_id.clone().into();
    }
    if status.snapshot_time.is_some() {
        body["snapshot_time"] = time(status.snapshot_time.as_ref());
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
        "build_date": *BUILD_DATE,
        "migration": status.migration,
        "recovery_seal": status.recovery_seal,
        "storage_type": status.storage_type,
    });

    if status.recovery_seal {
        body["recovery_seal_type"] = "shamir".into();
    }
    if status.recovery_unseal {
        body["recovery_unseal"] = true.into();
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
        | NodeHealth::Unconfigured
        | NodeHealth::Active => {}
    }

    let ha = status.ha.unwrap_or_default();
    let body = json!({
        "ha_enabled": status.snapshot_time.is_none(),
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

pub(super) fn init_request(fields: &Fields) -> Result<v1::InitRequest, Error> {
    key_fields::check_stored_shares(fields)?;
    Ok(v1::InitRequest {
        secret_shares: fields.count(&SECRET_SHARES)?.unwrap_or(0),
        secret_threshold: fields.count(&SECRET_THRESHOLD)?.unwrap_or(0),
        recovery_shares: fields.count(&init::RECOVERY_SHARES)?.unwrap_or(0),
        recovery_threshold: fields.count(&init::RECOVERY_THRESHOLD)?.unwrap_or(0),
        pgp_keys: key_fields::pgp_keys(fields, &PGP_KEYS)?,
        root_token_pgp_key: key_fields::pgp_key(fields, &init::ROOT_TOKEN_PGP_KEY)?,
        recovery_pgp_keys: key_fields::pgp_keys(fields, &init::RECOVERY_PGP_KEYS)?,
    })
}

async fn init(services: Arc<Services>, input: Input) -> Result<Reply, Status> {
    let call = init_request(&input.fields)?;
    let warnings = input.review()?;
    let response = call.execute(&services.pipeline.instance, None).await?;
    let hex = |shares: &[Vec<u8>]| shares.iter().map(hex::encode).collect::<Vec<_>>();
    let base64 = |shares: &[Vec<u8>]| {
        shares
            .iter()
            .map(|share| STANDARD.encode(share))
            .collect::<Vec<_>>()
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

pub(super) fn unseal_request(fields: &Fields) -> Result<v1::UnsealRequest, Error> {
    let reset = fields.flag(&unseal::RESET)?;
    let migrate = fields.flag(&unseal::MIGRATE)?;
    let share = if reset {
        fields.text(&KEY).map(|_| Vec::new())?
    } else {
        key_fields::share(fields)?
    };
    Ok(v1::UnsealRequest {
        share,
        reset,
        migrate,
        recover: fields.flag(&unseal::RECOVER)?,
    })
}

async fn unseal(
    services: Arc<Services>,
    caller: HttpCaller,
    input: Input,
) -> Result<Reply, Status> {
    let call = unseal_request(&input.fields)?;
    let warnings = input.review()?;
    let remote = caller.request(()).remote_addr();
    let response = call.execute(&services.pipeline.instance, remote).await?;
    Ok(seal_status_reply(&response.status.unwrap_or_default()).with_warnings(warnings))
}

pub(super) fn join_request(fields: &Fields) -> Result<v1::JoinRequest, Error> {
    Ok(v1::JoinRequest {
        peer_addresses: Vec::new(),
        join_token: fields.text(&join::JOIN_TOKEN)?,
        leader_api_address: fields.text(&join::LEADER_API_ADDR)?,
        non_voter: fields.flag(&join::NON_VOTER)?,
    })
}

async fn join(services: Arc<Services>, input: Input) -> Result<Reply, Status> {
    let call = join_request(&input.fields)?;
    let warnings = input.review()?;
    if call.leader_api_address.is_empty() {
        return Err(invalid(&join::LEADER_API_ADDR, "is required").into());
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

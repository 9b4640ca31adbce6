//! HTTP routes for authenticated node and cluster operations: `sys/ha-status`,
//! `sys/version-history`, `sys/step-down`, `sys/seal` and `sys/storage/raft/…`.

use serde_json::{Map, Value, json};
use tenure_backends::{
    fields::{
        Field,
        FieldKind::{Duration, Text},
    },
    unsupported::Unsupported,
};
use tenure_proto::v1;
use tenure_raft::node::SAMPLE_AGE_MAX;

use super::{
    HttpCall,
    body::Input,
    cluster_version,
    reply::Reply,
    route::{Route, list, read, write},
    time, unsupported,
};
use crate::error::Error;

const HA_STATUS: &str = "/v1/sys/ha-status";
const CONFIGURATION: &str = "/v1/sys/storage/raft/configuration";
const AUTOPILOT: &str = "/v1/sys/storage/raft/autopilot/state";
const AUTOPILOT_CONFIGURATION: &str = "/v1/sys/storage/raft/autopilot/configuration";

/// The warning on a response that no quorum has confirmed.
const WITHOUT_QUORUM: &str = "there is no quorum: this response and the token's authorization are based on this \
     node's last known state";

const TTL: Field = Field::new("ttl", Duration, "TTL of the join token, at most 24 hours.")
    .default("900")
    .ignored_if_empty()
    .restricts();
const SERVER_ID: Field = Field::new("server_id", Text, "Name of the member.").required();

impl HttpCall for v1::GetClusterStatusRequest {
    const ROUTES: &'static [Route] = &[
        read(HA_STATUS).with_help("Lists the nodes, and shows which one is active."),
        read(CONFIGURATION).with_help("Lists the Raft members."),
        read(AUTOPILOT).with_help("Returns the health of each member."),
        read(AUTOPILOT_CONFIGURATION).with_help("Returns the autopilot settings, which are fixed."),
        read(cluster_version::STATUS).with_help(
            "Returns the cluster version, and the highest version that each member supports.",
        ),
    ];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let view = match input.pattern {
            HA_STATUS => v1::ClusterLook::Ha,
            AUTOPILOT => v1::ClusterLook::Health,
            AUTOPILOT_CONFIGURATION => v1::ClusterLook::Watch,
            cluster_version::STATUS => v1::ClusterLook::Version,
            _ => v1::ClusterLook::Unspecified,
        };
        Ok(Self { look: view.into() })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let without_quorum = response.without_quorum;
        let mut reply = match input.pattern {
            HA_STATUS => ha_status(response),
            AUTOPILOT => Reply::data(autopilot_state(&response)),
            AUTOPILOT_CONFIGURATION => Reply::data(autopilot_configuration()),
            cluster_version::STATUS => cluster_version::status(response),
            _ => configuration(response),
        };
        if without_quorum {
            reply.warn(WITHOUT_QUORUM.to_owned());
        }
        reply
    }
}

fn configuration(response: v1::GetClusterStatusResponse) -> Reply {
    let servers = response.members.into_iter().map(|member| {
        json!({
            "node_id": member.name,
            "address": member.peer_address,
            "leader": member.leader,
            "voter": member.role == i32::from(v1::MemberRole::Voter),
        })
    });
    let servers: Vec<_> = servers.collect();
    Reply::data(json!({ "config": { "index": 0, "servers": servers } }))
}

fn ha_status(response: v1::GetClusterStatusResponse) -> Reply {
    let nodes = response.members.into_iter().map(|member| {
        json!({
            "hostname": member.name,
            "api_address": member.api_address,
            "cluster_address": peer_url(&member.peer_address),
            "active_node": member.active,
            "last_echo": null,
            "version": member.state.map(|state| state.version),
        })
    });
    let nodes = nodes.collect::<Vec<_>>().into();
    Reply::data_and_fields(Map::from_iter([("nodes".to_owned(), nodes)]))
}

/// Returns the members in the format of Vault's autopilot state.
fn autopilot_state(response: &v1::GetClusterStatusResponse) -> Value {
    let is_voter = |member: &v1::Member| member.role == i32::from(v1::MemberRole::Voter);
    let member_names = |voters: bool| {
        response
            .members
            .iter()
            .filter(|member| is_voter(member) == voters)
            .map(|member| member.name.clone())
            .collect::<Vec<_>>()
    };

    let leader = response.members.iter().find(|member| member.leader);
    let servers = response.members.iter().map(|member| {
        let status = match (member.leader, is_voter(member)) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "non-voter",
        };

        let state = member.state.clone().unwrap_or_default();
        let server = json!({
            "id": member.name,
            "name": member.name,
            "address": member.peer_address,
            "node_status": if member.state.is_some() { "alive" } else { "failed" },
            "last_term": response.term,
            "last_index": state.applied_index,
            "healthy": member.healthy(),
            "status": status,
            "node_type": if is_voter(member) { "voter" } else { "non-voter" },
            "version": state.version,
        });
        (member.name.clone(), server)
    });

    json!({
        "healthy": !response.without_quorum && response.members.iter().all(v1::Member::healthy),
        "failure_tolerance": response.failure_tolerance(),
        "leader": leader.map(|member| member.name.clone()),
        "voters": member_names(true),
        "non_voters": member_names(false),
        "servers": servers.collect::<Map<_, _>>(),
    })
}

/// Returns the fixed autopilot configuration. Learners become voters once they have caught up, and
/// dead members stay until an operator removes them.
fn autopilot_configuration() -> Value {
    json!({
        "cleanup_dead_servers": false,
        "dead_server_last_contact_threshold": "0s",
        "last_contact_threshold": format!("{}s", SAMPLE_AGE_MAX.as_secs()),
        "max_trailing_logs": 0,
        "min_quorum": 0,
        "server_stabilization_time": "0s",
    })
}

/// Formats a peer address as a URL, as Vault and OpenBao do. Peer connections always use TLS.
pub fn peer_url(peer_address: &str) -> String {
    match peer_address {
        "" => String::new(),
        address if address.contains("://") => address.to_owned(),
        address => format!("https://{address}"),
    }
}

impl HttpCall for v1::ListVersionsRequest {
    const ROUTES: &'static [Route] = &[list("/v1/sys/version-history")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self::default())
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let mut names = Vec::new();
        let mut key_info = Map::new();
        for entry_version in response.versions {
            let entry = json!({
                "previous_version": names.last(),
                "timestamp_installed": time(entry_version.first_active.as_ref()),
                // Builds do not record their date.
                "build_date": "",
            });
            key_info.insert(entry_version.version.clone(), entry);
            names.push(entry_version.version);
        }
        Reply::data(json!({ "keys": names, "key_info": key_info }))
    }
}

impl HttpCall for v1::CreateJoinTokenRequest {
    /// Vault has no such route.
    const ROUTES: &'static [Route] =
        &[write("/v1/sys/storage/raft/join-token").with_shown_once(&["join_token"])];
    const FIELDS: &'static [Field] = &[TTL];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let ttl = input.fields.duration(&TTL)?;
        Ok(Self { ttl })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(json!({
            "join_token": response.join_token,
            "expire_time": time(response.expire_time.as_ref()),
        }))
    }
}

macro_rules! member_calls {
    ($($request:ident, $module:ident, $path:literal;)*) => {$(
        impl HttpCall for v1::$request {
            const ROUTES: &'static [Route] = &[write($path)];
            const FIELDS: &'static [Field] = &[SERVER_ID];
            const UNSUPPORTED: &'static [Unsupported] = unsupported::CHANGE_PEER;

            fn from_http(input: &mut Input) -> Result<Self, Error> {
                let peer = Some(v1::$module::Peer::Name(server_id(input)?));
                Ok(Self { peer })
            }
        }
    )*};
}

member_calls! {
    RemovePeerRequest, remove_peer_request, "/v1/sys/storage/raft/remove-peer";
    PromotePeerRequest, promote_peer_request, "/v1/sys/storage/raft/promote";
    DemotePeerRequest, demote_peer_request, "/v1/sys/storage/raft/demote";
}

fn server_id(input: &Input) -> Result<String, Error> {
    match input.fields.text(&SERVER_ID)? {
        name if name.is_empty() => Err(Error::invalid_argument("server_id: is required")),
        name => Ok(name),
    }
}

impl HttpCall for v1::StepDownRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/step-down")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }
}

impl HttpCall for v1::SealRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/seal")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }
}

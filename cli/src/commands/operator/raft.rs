//! `tenure operator raft`: manages cluster membership.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::{Map, Value};
use tenure_client::{
    Peer,
    proto::{GetClusterStatusResponse, Member, MemberRole},
};

use super::{
    super::common::{CommonArgs, Context},
    fence, join, recover, snapshot, verify,
};
use crate::{
    connection::ConnectionArgs,
    duration,
    failure::{Failure, code},
    output::{Envelope, Report, columns, key_values, time},
    progress,
};

/// Subcommands of `tenure operator raft`.
#[derive(Subcommand, Debug)]
pub(crate) enum RaftCommand {
    /// Create a short-lived token that lets new servers join
    JoinToken(JoinTokenArgs),
    /// Join an uninitialized server to a cluster
    Join(join::JoinArgs),
    /// List the Raft members and their state
    ListPeers(ListPeersArgs),
    /// Permanently remove a member from the cluster
    RemovePeer(PeerArgs),
    /// Make a non-voter (a read replica) a voter
    Promote(PeerArgs),
    /// Make a voter a non-voter (a read replica)
    Demote(PeerArgs),
    /// Make a stopped server the only member of its cluster, after the permanent loss of quorum or of a single node's log
    Recover(recover::RecoverArgs),
    /// Permanently stop the members that a recovery removed. Run it on the recovered cluster
    Fence(fence::FenceArgs),
    /// Check that all members have the same, undamaged state
    ///
    /// The exit code is 0 if they do, 1 if there is no result for a member or for the whole check, and
    /// 2 if a member is damaged or the states differ.
    Verify(verify::VerifyArgs),
    /// Save, restore, inspect, verify and open snapshots
    #[command(subcommand, arg_required_else_help = true)]
    Snapshot(snapshot::SnapshotCommand),
}

/// Flags of `tenure operator raft join-token`.
#[derive(Args, Clone, Debug)]
pub(crate) struct JoinTokenArgs {
    /// TTL of the join token. If 0 or omitted, the server's default applies
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ttl: Option<Duration>,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure operator raft list-peers`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListPeersArgs {
    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure operator raft remove-peer`, `promote` and `demote`.
#[derive(Args, Clone, Debug)]
pub(crate) struct PeerArgs {
    /// Node name of the member
    #[arg(required_unless_present = "node_id", conflicts_with = "node_id")]
    name: Option<String>,

    /// Numeric Raft ID of the member, instead of its name
    #[arg(long, value_name = "NUMBER")]
    node_id: Option<u64>,

    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(crate) async fn run(command: RaftCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        RaftCommand::JoinToken(args) => join_token(args, context).await?,
        RaftCommand::Join(args) => join::run(args, context).await?,
        RaftCommand::ListPeers(args) => list_peers(args, context).await?,
        RaftCommand::RemovePeer(args) => remove_peer(args, context).await?,
        RaftCommand::Promote(args) => promote(args, context).await?,
        RaftCommand::Demote(args) => demote(args, context).await?,
        RaftCommand::Recover(args) => recover::run(args, context).await?,
        RaftCommand::Fence(args) => return fence::run(args, context).await,
        RaftCommand::Verify(args) => return verify::run(args, context).await,
        RaftCommand::Snapshot(command) => snapshot::run(command, context).await?,
    }
    Ok(code::OK)
}

#[derive(Serialize)]
struct JoinTokenBody {
    join_token: String,
    expire_time: Option<String>,
}

async fn join_token(args: JoinTokenArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = context.client(&args.common)?;
    let created = client
        .create_join_token(args.ttl.filter(|ttl| !ttl.is_zero()))
        .await
        .map_err(|error| Failure::call("creating join token", &error))?;
    let body = JoinTokenBody {
        join_token: created.token.expose().to_owned(),
        expire_time: created.expire_time.as_ref().map(time),
    };
    let expiry = body.expire_time.clone().unwrap_or_else(|| "n/a".to_owned());
    let table = key_values(&[
        ("join_token".to_owned(), body.join_token.clone()),
        ("expire_time".to_owned(), expiry),
    ]);
    let report = Report::flat(table, body)?;
    args.common
        .output
        .show(&report, context.env, context.console)
}

/// A superset of `vault operator raft list-peers -format=json`.
#[derive(Clone, Serialize)]
struct PeersBody {
    config: PeersConfig,
}

#[derive(Clone, Serialize)]
struct PeersConfig {
    index: u64,
    servers: Vec<PeerBody>,
}

#[derive(Clone, Serialize)]
struct PeerBody {
    node_id: String,
    id: u64,
    address: String,
    api_address: String,
    leader: bool,
    active: bool,
    voter: bool,
    non_voter: bool,
    sealed: Option<bool>,
    applied_index: Option<u64>,
    clock_skew_ms: Option<i64>,
    version: Option<String>,
}

async fn list_peers(args: ListPeersArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = context.client(&args.common)?;
    let status = client
        .cluster_status()
        .await
        .map_err(|error| Failure::call("listing peers", &error))?;
    let report = peers_report(&status, client.last_request_id());
    args.common
        .output
        .show(&report, context.env, context.console)
}

/// The warning for a member list that no quorum has confirmed.
const WITHOUT_QUORUM: &str = "there is no quorum: this is the responding server's last known state";

fn peers_report(
    status: &GetClusterStatusResponse,
    request_id: Option<String>,
) -> Report<Envelope<PeersBody, ()>> {
    let servers: Vec<PeerBody> = status.members.iter().map(peer_body).collect();
    let rows: Vec<Vec<String>> = servers.iter().map(peer_row).collect();
    let body = PeersBody {
        config: PeersConfig {
            index: status.committed_index,
            servers,
        },
    };
    let fields = match serde_json::to_value(&body) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    };

    let warnings: Vec<String> = status
        .without_quorum
        .then(|| WITHOUT_QUORUM.to_owned())
        .into_iter()
        .chain(status.members.iter().filter_map(suspect_warning))
        .collect();
    Report {
        table: columns(
            &["Node", "Address", "State", "Voter", "Sealed", "Applied"],
            &rows,
        ),
        document: Envelope::data(body)
            .with_ttl_and_warnings(0, &warnings)
            .with_request_id(request_id),
        fields,
        warnings,
    }
}

fn suspect_warning(member: &Member) -> Option<String> {
    let is_suspect = member.state.as_ref()?.suspect;
    is_suspect.then(|| {
        format!(
            "the state of {} is damaged or has diverged; replace that member",
            member.name
        )
    })
}

fn peer_body(member: &Member) -> PeerBody {
    let state = member.state.as_ref();
    PeerBody {
        node_id: member.name.clone(),
        id: member.node_id,
        address: member.peer_address.clone(),
        api_address: member.api_address.clone(),
        leader: member.leader,
        active: member.active,
        voter: member.role() == MemberRole::Voter,
        non_voter: member.role() == MemberRole::NonVoter,
        sealed: state.map(|state| state.sealed),
        applied_index: state.map(|state| state.applied_index),
        clock_skew_ms: state.and_then(|state| {
            let skew = state.clock_skew.as_ref()?;
            Some(skew.seconds * 1000 + i64::from(skew.nanos) / 1_000_000)
        }),
        version: state.map(|state| state.version.clone()),
    }
}

fn peer_row(peer: &PeerBody) -> Vec<String> {
    let state = match (peer.leader, peer.sealed) {
        (true, _) => "leader",
        (false, Some(_)) if peer.non_voter => "replica",
        (false, Some(_)) => "follower",
        (false, None) => "unreachable",
    };
    let or_na = |value: Option<String>| value.unwrap_or_else(|| "n/a".to_owned());
    vec![
        peer.node_id.clone(),
        peer.address.clone(),
        state.to_owned(),
        peer.voter.to_string(),
        or_na(peer.sealed.map(|sealed| sealed.to_string())),
        or_na(peer.applied_index.map(|index| index.to_string())),
    ]
}

impl PeerArgs {
    fn peer(&self) -> Peer {
        match self.node_id {
            Some(id) => Peer::Id(id),
            None => Peer::Name(self.name.clone().unwrap_or_default()),
        }
    }
}

async fn remove_peer(args: PeerArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = args.connection.client(context.env, context.console)?;
    progress::wait("Removing peer", client.remove_peer(args.peer()))
        .await
        .map_err(|error| Failure::call("removing peer", &error))?;
    context.console.line("Peer removed successfully!")
}

async fn promote(args: PeerArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = args.connection.client(context.env, context.console)?;
    progress::wait("Promoting peer", client.promote_peer(args.peer()))
        .await
        .map_err(|error| Failure::call("promoting peer", &error))?;
    context.console.line("Peer promoted successfully!")
}

async fn demote(args: PeerArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let client = args.connection.client(context.env, context.console)?;
    progress::wait("Demoting peer", client.demote_peer(args.peer()))
        .await
        .map_err(|error| Failure::call("demoting peer", &error))?;

    context.console.error(
        "Also set retry_join_as_non_voter in the node's configuration. Otherwise it rejoins as a \
         voter if it loses its data.",
    );
    context.console.line("Peer demoted successfully!")
}

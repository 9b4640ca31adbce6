//! Admits joining nodes. The leader verifies the credentials, allocates an ID through the log, and
//! adds the node as a learner. Other members forward the call to the leader, once.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver};
use prost::Message;
use tenure_proto::internal as wire;
use tokio::time::Instant;
use tonic::Status;
use wire::{join_request::Proof, join_service_client::JoinServiceClient};

use super::{
    Core, Node,
    cluster_version::check_joining_node,
    join::{JOIN_CALL_TIMEOUT, membership_bytes, with_join_timeout},
    join_token::token_key,
};
use crate::{
    batch::SubmitError,
    codec,
    limits::{FORMAT, NODE_ADDRESS_BYTES_MAX},
    peers::is_valid_name_or_address,
    txn::{Op, ReadSet, Record, Txn},
    types::{Member, NodeId, Role},
    view::{View, ViewError},
};

/// State machine key of the last allocated node ID. The first byte is this crate's key prefix.
const LAST_NODE_ID: &[u8] = b"\x01n";
const CONFLICT_RETRIES: usize = 16;

impl Node {
    /// Admits a node if this node is the leader, and otherwise forwards the request.
    pub(super) async fn admit(
        &self,
        peer_key: Bytes,
        from_member: Option<NodeId>,
        request: wire::JoinRequest,
    ) -> Result<wire::JoinResponse, Status> {
        let core = self
            .core()
            .ok_or_else(|| Status::unavailable("this node does not belong to a cluster yet"))?;

        let forwarded = !request.forwarded_public_key.is_empty();
        if forwarded && from_member.is_none() {
            return Err(Status::permission_denied(
                "only members may forward a join request",
            ));
        }

        if core.leadership().is_none() {
            if forwarded {
                return Err(Status::unavailable("the leader has changed; try again"));
            }
            return self.forward_join(core, peer_key, request).await;
        }

        if request.format > Role::from_non_voter(request.non_voter).join_format() {
            return Err(Status::failed_precondition(format!(
                "the joining node uses peer protocol version {}, but this cluster uses {FORMAT}",
                request.format
            )));
        }

        let public_key = if forwarded {
            request.forwarded_public_key.clone()
        } else {
            peer_key
        };
        let member = joining_member(&request, public_key)?;

        // Check the credentials before the name, so that unauthenticated callers cannot discover
        // member names. Do not use up the token yet, so that it still works after a name conflict.
        let token = match &request.proof {
            Some(Proof::JoinToken(secret)) => {
                let token = token_key(secret);
                self.plan_allocation(core, &local_view(core)?, &member, Some(&token))?;
                Some(token)
            }
            Some(Proof::Challenge(proof)) => {
                let now_ms = core.clock.now_ms();
                let gate = &self.shared.join_gate;
                gate.verify(&member.public_key, proof, now_ms)?;
                None
            }
            None => {
                return Err(Status::invalid_argument(
                    "the join request has no credentials",
                ));
            }
        };

        check_joining_node(core, &request)?;
        core.check_role_is_supported(member.role)
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        self.check_name(core, &member).await?;
        let id = self.allocate(&member, token).await?;

        let _guard = self.shared.membership_lock.lock().await;
        // The cluster version may have been raised while this call waited for the lock.
        check_joining_node(core, &request)?;
        let failed = |error| Status::unavailable(format!("failed to add the node: {error}"));
        let stored = core.settled_membership().await.map_err(failed)?;
        // A retry gets its earlier ID, and that member may have been promoted since.
        if stored.membership().voter_ids().any(|voter| voter == id) {
            return Err(Status::unavailable("the membership has changed; try again"));
        }

        // Store the current addresses: the node may have joined earlier from another address.
        let add = ChangeMembers::SetNodes(BTreeMap::from([(id, member.clone())]));
        // A non-voter gets a new ID for each attempt, so drop those of its earlier ones.
        let membership = stored.membership();
        let has_same_key = |other: &NodeId| {
            membership
                .get_node(other)
                .is_some_and(|known| known.public_key == member.public_key)
        };
        let earlier = membership
            .non_write_voter_ids()
            .filter(has_same_key)
            .collect();
        let change = ChangeMembers::Batch(vec![ChangeMembers::RemoveNodes(earlier), add]);
        core.commit_change(&stored, change, false)
            .await
            .map_err(failed)?;

        if let Some(Proof::Challenge(proof)) = &request.proof {
            self.shared.join_gate.admitted(&member, proof);
        }
        self.join_response(core, id, member, &request.proof)
    }

    fn join_response(
        &self,
        core: &Core,
        id: NodeId,
        member: Member,
        proof: &Option<Proof>,
    ) -> Result<wire::JoinResponse, Status> {
        let metrics = core.raft.metrics();
        let stored = Arc::clone(&metrics.borrow_watched().membership_config);
        let mut membership = codec::membership_to_proto(stored.membership());
        membership.nodes.insert(id, codec::member_to_proto(&member));

        let cluster_id = core.identity.cluster_id;
        let cluster_proof = match proof {
            Some(Proof::Challenge(proof)) => self
                .shared
                .join_gate
                .prove(
                    proof,
                    &cluster_id,
                    &membership_bytes(&membership),
                    core.clock.now_ms(),
                )
                .ok_or_else(|| Status::unavailable("this node was sealed during the join"))?,
            _ => Bytes::new(),
        };

        Ok(wire::JoinResponse {
            cluster_id: Bytes::copy_from_slice(&cluster_id),
            node_id: id,
            membership: Some(membership),
            cluster_proof,
        })
    }

    async fn forward_join(
        &self,
        core: &Core,
        peer_key: Bytes,
        mut request: wire::JoinRequest,
    ) -> Result<wire::JoinResponse, Status> {
        let leader = core.raft.metrics().borrow_watched().current_leader;
        let leader = leader.ok_or_else(|| Status::unavailable("there is no leader"))?;
        request.forwarded_public_key = peer_key;
        let channel = self
            .shared
            .peers
            .channel(leader)
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let joined = JoinServiceClient::new(channel)
            .join(with_join_timeout(request))
            .await?;
        Ok(joined.into_inner())
    }

    /// Allocates an ID for a new node. A retry with the same credentials and key gets the same ID.
    async fn allocate(&self, member: &Member, token: Option<Bytes>) -> Result<NodeId, Status> {
        let core = self
            .core()
            .ok_or_else(|| Status::unavailable("this node does not belong to a cluster yet"))?;
        let deadline = Instant::now() + JOIN_CALL_TIMEOUT;
        for _ in 0..CONFLICT_RETRIES {
            let (txn, id) =
                self.plan_allocation(core, &local_view(core)?, member, token.as_ref())?;
            let Some(txn) = txn else { return Ok(id) };
            match self.submit(txn, deadline).await {
                Ok(_) => return Ok(id),
                Err(SubmitError::Conflict) => {}
                Err(error) => return Err(Status::unavailable(error.to_string())),
            }
        }
        Err(Status::unavailable(
            "too many nodes are joining at once; try again",
        ))
    }

    /// Returns the node's ID and, unless it is already allocated, the transaction that allocates
    /// it. Rejects an invalid token.
    fn plan_allocation(
        &self,
        core: &Core,
        view: &View,
        member: &Member,
        token: Option<&Bytes>,
    ) -> Result<(Option<Txn>, NodeId), Status> {
        let unavailable = |error: ViewError| Status::unavailable(error.to_string());
        let metrics = core.raft.metrics();
        let stored = Arc::clone(&metrics.borrow_watched().membership_config);
        let mut known = stored.membership().nodes();

        // A known key means a retry after a lost response. A voter's ID is never handed out again,
        // because a node that lost its log must not vote under its old ID. Neither is a non-voter's,
        // which may have been a voter.
        let is_voter = |id: NodeId| stored.membership().voter_ids().any(|voter| voter == id);
        if token.is_none()
            && let Some((id, known)) =
                known.find(|(_, known)| known.public_key == member.public_key)
            && !is_voter(*id)
            && !known.role.is_non_voter()
        {
            return Ok((None, *id));
        }

        let last = view.get(LAST_NODE_ID).map_err(unavailable)?;
        let allocated = last.as_ref().map_or(0, decode_node_id);
        let in_use = stored.membership().nodes().map(|(id, _)| *id).max();
        let id = allocated.max(in_use.unwrap_or(0)) + 1;

        let mut reads = ReadSet {
            keys: vec![Bytes::from_static(LAST_NODE_ID)],
            ranges: Vec::new(),
        };
        let mut ops = vec![Op::Put {
            key: Bytes::from_static(LAST_NODE_ID),
            value: Bytes::copy_from_slice(&id.to_be_bytes()),
            create_revision: last.map(|record| record.create_revision),
        }];

        if let Some(key) = token {
            let record = view
                .get(key)
                .map_err(unavailable)?
                .ok_or_else(invalid_token_error)?;
            let mut token =
                wire::JoinToken::decode(record.value.clone()).map_err(|_| invalid_token_error())?;
            if token.expires_ms <= core.clock.now_ms() {
                return Err(invalid_token_error());
            }
            match token.node_id {
                Some(id) if token.public_key == member.public_key && !is_voter(id) => {
                    return Ok((None, id));
                }
                Some(_) => return Err(invalid_token_error()),
                None => {}
            }

            token.node_id = Some(id);
            token.public_key = member.public_key.clone();
            reads.keys.push(key.clone());
            ops.push(Op::Put {
                key: key.clone(),
                value: token.encode_to_vec().into(),
                create_revision: Some(record.create_revision),
            });
        }

        let txn = Txn {
            read_revision: view.revision(),
            reads,
            ops,
            ..Txn::default()
        };
        Ok((Some(txn), id))
    }
}

fn local_view(core: &Core) -> Result<View, Status> {
    core.state
        .view()
        .map_err(|error| Status::unavailable(error.to_string()))
}

/// Returns the single error used for unknown, used and expired tokens.
fn invalid_token_error() -> Status {
    Status::permission_denied("the join token is unknown, used or expired")
}

fn decode_node_id(record: &Record) -> NodeId {
    record
        .value
        .first_chunk::<8>()
        .map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

fn joining_member(request: &wire::JoinRequest, public_key: Bytes) -> Result<Member, Status> {
    let validate = |what: &str, text: &str| {
        if is_valid_name_or_address(text) {
            Ok(())
        } else {
            Err(Status::invalid_argument(format!(
                "{what} must be 1 to {NODE_ADDRESS_BYTES_MAX} printable ASCII characters \
                 without spaces"
            )))
        }
    };

    validate("name", &request.name)?;
    validate("peer_address", &request.peer_address)?;
    validate("api_address", &request.api_address)?;

    Ok(Member {
        name: request.name.clone(),
        peer_address: request.peer_address.clone(),
        api_address: request.api_address.clone(),
        public_key,
        role: Role::from_non_voter(request.non_voter),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tenure_testing::time_limit;
    use tonic::Code;

    use super::*;
    use crate::{
        clock::SystemClock,
        node::{ChangeMemberError, NodeConfig, TokensOnly, join_token::JoinToken},
        options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES, Timing},
        state::NoObserver,
        tls::PeerTlsOptions,
    };

    const TIMEOUT: Duration = Duration::from_secs(20);

    /// Starts an active single-node cluster.
    async fn single_node(dir: &std::path::Path) -> Node {
        let config = NodeConfig {
            data_dir: dir.to_owned(),
            name: "alone".to_owned(),
            peer_listen: "127.0.0.1:0".parse().unwrap(),
            peer_address: "127.0.0.1:1".to_owned(),
            api_address: "http://127.0.0.1:2".to_owned(),
            seeds: Vec::new(),
            timing: Timing::default(),
            snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
            trailing_entries: TRAILING_ENTRIES,
            cache_bytes: crate::rocks::STATE_CACHE_BYTES,
            clock: Arc::new(SystemClock),
            tls: PeerTlsOptions::default(),
        };
        let routes = tonic::service::Routes::default();
        let node = Node::start(config, Arc::new(NoObserver), Arc::new(TokensOnly), routes);
        let node = node.await.unwrap();
        node.bootstrap().await.unwrap();
        node.set_unsealed(true).await;
        let deadline = Instant::now() + time_limit(TIMEOUT);
        while node.activate().await.is_err() {
            assert!(Instant::now() < deadline, "not active in time");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        node
    }

    /// Sends a join request and returns the allocated ID.
    async fn join(node: &Node, name: &str, key: &'static str, secret: &[u8]) -> Result<u64, Code> {
        let joined = node.admit(key.into(), None, request(name, secret)).await;
        joined
            .map(|joined| joined.node_id)
            .map_err(|status| status.code())
    }

    fn request(name: &str, secret: &[u8]) -> wire::JoinRequest {
        wire::JoinRequest {
            format: FORMAT,
            non_voter: false,
            name: name.to_owned(),
            peer_address: "127.0.0.1:3".to_owned(),
            api_address: "http://127.0.0.1:4".to_owned(),
            proof: Some(Proof::JoinToken(Bytes::copy_from_slice(secret))),
            forwarded_public_key: Bytes::new(),
            // As in a release without cluster versions.
            supported_cluster_version: 0,
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn non_voters_need_the_cluster_version() {
        let dir = tempfile::tempdir().unwrap();
        let node = single_node(dir.path()).await;
        let deadline = Instant::now() + time_limit(TIMEOUT);
        let minted = node.mint_join_token(time_limit(TIMEOUT), deadline).await;
        let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
        let request = wire::JoinRequest {
            format: Role::NonVoter.join_format(),
            non_voter: true,
            supported_cluster_version: crate::limits::CLUSTER_VERSION,
            ..request("replica", secret.as_slice())
        };
        let join = |request| node.admit("a".into(), None, request);
        let rejected = join(request.clone()).await.unwrap_err();
        assert!(
            rejected.message().contains("cluster version 6"),
            "{rejected}"
        );
        let demoted = node.set_role(1, Role::NonVoter).await;
        assert!(matches!(demoted, Err(ChangeMemberError::VersionTooLow(1))));

        let raised = node.raise_cluster_version(Default::default(), deadline);
        raised.await.unwrap();
        // A member that runs an earlier release drops the role when it forwards the request.
        let without_role = wire::JoinRequest {
            non_voter: false,
            ..request.clone()
        };
        let rejected = join(without_role).await.unwrap_err();
        assert_eq!(rejected.code(), Code::FailedPrecondition);
        assert_eq!(join(request.clone()).await.unwrap().node_id, 2);
        assert!(node.status().unwrap().members[1].is_non_voter());
        // The node starts over under the same name. Until the old entry is gone, the name is ambiguous.
        let minted = node.mint_join_token(time_limit(TIMEOUT), deadline).await;
        let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
        let again = wire::JoinRequest {
            proof: Some(Proof::JoinToken(Bytes::copy_from_slice(secret.as_slice()))),
            ..request
        };
        node.admit("b".into(), None, again).await.unwrap();
        let demoted = node.set_role(2, Role::NonVoter).await;
        assert!(
            matches!(demoted, Err(ChangeMemberError::NameInUse)),
            "{demoted:?}"
        );
        node.remove(3).await.unwrap();
        // It has never responded, so as a voter it would stop the cluster.
        let promoted = node.set_role(2, Role::Voter).await;
        assert!(matches!(promoted, Err(ChangeMemberError::NotCaughtUp)));
        node.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn join_token_stays_usable_after_name_conflict() {
        let dir = tempfile::tempdir().unwrap();
        let node = single_node(dir.path()).await;
        let minted = node
            .mint_join_token(time_limit(TIMEOUT), Instant::now() + time_limit(TIMEOUT))
            .await;
        let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
        let secret = secret.as_slice();
        // An unauthenticated caller does not learn that the name is taken.
        let result = join(&node, "alone", "a", b"made up").await;
        assert_eq!(result, Err(Code::PermissionDenied));
        let result = join(&node, "alone", "a", secret).await;
        assert_eq!(result, Err(Code::AlreadyExists));
        // Use a new key, as a node with an emptied data directory would. With the same key, even a
        // used token would be accepted, so the test would prove nothing.
        assert_eq!(join(&node, "other", "b", secret).await, Ok(2));
        let result = join(&node, "third", "c", secret).await;
        assert_eq!(result, Err(Code::PermissionDenied));
        node.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn an_older_binary_cannot_join_after_the_cluster_version_is_raised() {
        let dir = tempfile::tempdir().unwrap();
        let node = single_node(dir.path()).await;
        let raised = node
            .raise_cluster_version(Default::default(), Instant::now() + time_limit(TIMEOUT))
            .await;
        assert_eq!(raised.unwrap().previous, 1);
        let minted = node
            .mint_join_token(time_limit(TIMEOUT), Instant::now() + time_limit(TIMEOUT))
            .await;
        let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
        let result = join(&node, "old", "a", secret.as_slice()).await;
        assert_eq!(result, Err(Code::FailedPrecondition));
        assert_eq!(node.status().unwrap().members.len(), 1);
        node.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn an_unreachable_learner_blocks_the_raise() {
        let dir = tempfile::tempdir().unwrap();
        let node = single_node(dir.path()).await;
        let minted = node
            .mint_join_token(time_limit(TIMEOUT), Instant::now() + time_limit(TIMEOUT))
            .await;
        let secret = JoinToken::decode(&minted.unwrap()).unwrap().secret;
        assert_eq!(join(&node, "old", "a", secret.as_slice()).await, Ok(2));
        let raised = node
            .raise_cluster_version(Default::default(), Instant::now() + time_limit(TIMEOUT))
            .await;
        let error = raised.unwrap_err().to_string();
        assert!(error.contains("old is unreachable"), "{error}");
        assert_eq!(node.view().unwrap().cluster_version(), 1);
        node.shutdown().await;
    }
}

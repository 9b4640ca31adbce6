//! Admits joining nodes. The leader verifies the credentials, allocates an ID through the log, and
//! adds the node as a learner. Other members forward the call to the leader, once.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use openraft::{ChangeMembers, async_runtime::watch::WatchReceiver};
use prost::Message;
use tenure_platform::reached;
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
    types::{Member, Membership, NodeId, Role},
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

        // A second copy of this state could outvote the right one.
        if self.is_divergence_enforced() {
            return Err(Status::unavailable(
                "the leader's state has diverged; unseal a healthy voter first",
            ));
        }

        check_joining_node(core, &request)?;
        self.check_name(core, &member).await?;
        self.check_key(core, &member).await?;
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

        check_not_overtaken(stored.membership(), &request, &member, id)?;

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
        reached("join proposed");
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

/// Fails if the key has received another ID than `id` since the request's challenge. This request may
/// have been overtaken by its retry, and the node would never learn that its ID was replaced.
fn check_not_overtaken(
    membership: &Membership,
    request: &wire::JoinRequest,
    joining: &Member,
    id: NodeId,
) -> Result<(), Status> {
    let Some(previous_id) = request.previous_node_id else {
        return Ok(());
    };

    let is_overtaken = membership.nodes().any(|(other, known)| {
        known.public_key == joining.public_key && *other > previous_id && *other != id
    });
    if is_overtaken {
        return Err(Status::unavailable(
            "another join request of this node was applied first; try again",
        ));
    }

    Ok(())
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

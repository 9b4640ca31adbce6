//! The joining node's side of a join. It presents a short-lived join token, or answers a challenge
//! to prove that it has a quorum of unseal shares. IDs are allocated through the log and never
//! reused. A wiped node that rejoins under the same name replaces its old ID once it has caught up
//! (see `membership`).

use std::{
    collections::BTreeMap,
    error::Error as _,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use prost::Message;
use tenure_proto::internal as wire;
use tonic::{Code, Status};
use wire::{join_request::Proof, join_service_client::JoinServiceClient};
use zeroize::Zeroizing;

use super::{INVALID_CHALLENGE_RESPONSE, Node, StartError, join_token::JoinToken};
use crate::{
    codec,
    data_dir::{files, layout::INITIAL_MEMBERS_FILE},
    identity::NodeIdentity,
    limits::CLUSTER_VERSION,
    peer_server::async_trait,
    peers::JoinPin,
    types::{Member, NodeId, Role},
};

/// The joining node's side of the challenge. Handles one exchange at a time.
#[async_trait]
pub trait ChallengeSolver: Send + Sync + 'static {
    /// Computes the answer to a challenge.
    ///
    /// # Errors
    /// [`JoinError::WrongQuorum`] if the shares belong to another cluster, or
    /// [`JoinError::Provider`].
    async fn solve(&self, public_key: &[u8], challenge: &[u8]) -> Result<Bytes, JoinError>;
    /// Returns whether the cluster's proof is valid.
    fn verify_cluster_proof(
        &self,
        answer: &[u8],
        cluster_id: &[u8; 16],
        membership: &[u8],
        proof: &[u8],
    ) -> bool;
}

/// The credential that a joining node presents.
#[derive(Clone)]
pub enum JoinCredential {
    /// A join token.
    Token(Arc<Zeroizing<String>>),
    /// Knowledge of the unseal quorum.
    Quorum(Arc<dyn ChallengeSolver>),
}

/// An error from joining a cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The node already belongs to a cluster.
    #[error("this node already belongs to a cluster")]
    Initialized,
    /// The join token is malformed.
    #[error("malformed join token")]
    Malformed,
    /// No address responded.
    #[error("no member could be reached: {0}")]
    Unreachable(String),
    /// The cluster rejected the join.
    #[error("the cluster rejected the join: {0}")]
    Refused(String),
    /// The shares do not match the cluster, or the cluster's proof is invalid.
    #[error("the unseal shares do not match this cluster")]
    WrongQuorum,
    /// The seal provider failed to decrypt the cluster's challenge.
    #[error("{0}")]
    Provider(String),
    /// The node failed to start with its new identity.
    #[error(transparent)]
    Start(#[from] StartError),
}

impl JoinError {
    /// Returns the more informative of two errors: the later one, unless it is only `Unreachable`.
    fn most_informative(self, next: Self) -> Self {
        match (&self, &next) {
            (Self::Unreachable(_), _) => next,
            (_, Self::Unreachable(_)) => self,
            _ => next,
        }
    }
}

/// Timeout of one call to a member.
pub(super) const JOIN_CALL_TIMEOUT: Duration = Duration::from_secs(10);

impl Node {
    /// Joins a cluster through any of the peer `addresses` (`host:port`), and starts Raft. Can be
    /// retried if no member was reachable.
    ///
    /// # Errors
    /// See [`JoinError`].
    pub async fn join(
        &self,
        addresses: &[String],
        credential: &JoinCredential,
        role: Role,
    ) -> Result<(), JoinError> {
        let _guard = self.shared.initializing.lock().await;
        if self.is_initialized() {
            return Err(JoinError::Initialized);
        }
        let mut last_error = JoinError::Unreachable("no address was given".to_owned());
        for address in addresses {
            match self.join_through(address, credential, role).await {
                Ok(response) => return self.complete_join(response).await,
                Err(JoinError::Malformed) => return Err(JoinError::Malformed),
                Err(error) => last_error = last_error.most_informative(error),
            }
        }
        Err(last_error)
    }

    /// Requests a challenge from the members at `addresses`, without solving it.
    ///
    /// # Errors
    /// See [`JoinError`].
    pub async fn fetch_challenge(&self, addresses: &[String]) -> Result<Bytes, JoinError> {
        let mut last_error = JoinError::Unreachable("no address was given".to_owned());
        for address in addresses {
            let connect = self.shared.peers.join_channel(address, JoinPin::Unpinned);
            let channel = match connect.await {
                Ok((channel, _)) => channel,
                Err(error) => {
                    last_error = last_error
                        .most_informative(JoinError::Unreachable(format!("{address}: {error}")));
                    continue;
                }
            };

            let mut client = JoinServiceClient::new(channel);
            match client
                .challenge(with_join_timeout(wire::ChallengeRequest {}))
                .await
            {
                Ok(response) => {
                    self.shared.found_cluster.store(true, Ordering::Release);
                    return Ok(response.into_inner().challenge);
                }
                Err(status) => last_error = last_error.most_informative(to_join_error(status)),
            }
        }

        Err(last_error)
    }

    /// Joins through one member. If the leader rejects a challenge that this node could solve, that
    /// challenge was outdated, as after a rekey. A new one shows whether the shares still match.
    async fn join_through(
        &self,
        address: &str,
        credential: &JoinCredential,
        role: Role,
    ) -> Result<wire::JoinResponse, JoinError> {
        for _ in 0..2 {
            match self.request_join(address, credential, role).await {
                Err(JoinError::Refused(reason)) if reason == INVALID_CHALLENGE_RESPONSE => {}
                result => return result,
            }
        }

        Err(JoinError::Unreachable(format!(
            "{address} issues join challenges that the leader rejects, as when it has not applied a \
             rekey yet; try again with the current key shares"
        )))
    }

    async fn request_join(
        &self,
        address: &str,
        credential: &JoinCredential,
        role: Role,
    ) -> Result<wire::JoinResponse, JoinError> {
        let token = match credential {
            JoinCredential::Token(text) => {
                Some(JoinToken::decode(text).ok_or(JoinError::Malformed)?)
            }
            JoinCredential::Quorum(_) => None,
        };
        let pin = match &token {
            Some(token) => JoinPin::Fingerprints(token.fingerprints.clone()),
            None => JoinPin::Unpinned,
        };

        let connect = self.shared.peers.join_channel(address, pin);
        let (channel, _key) = connect
            .await
            .map_err(|error| JoinError::Unreachable(format!("{address}: {error}")))?;
        let mut client = JoinServiceClient::new(channel);

        let (proof, answer, previous_node_id) = match credential {
            JoinCredential::Token(_) => {
                let secret = token.as_ref().map(|token| token.secret.to_vec());
                (
                    Proof::JoinToken(secret.unwrap_or_default().into()),
                    None,
                    None,
                )
            }
            JoinCredential::Quorum(solver) => {
                let response = client
                    .challenge(with_join_timeout(wire::ChallengeRequest {}))
                    .await
                    .map_err(to_join_error)?
                    .into_inner();

                let answer = solver
                    .solve(&self.public_key(), &response.challenge)
                    .await?;
                let proof = wire::ChallengeProof {
                    challenge: response.challenge,
                    answer: answer.clone(),
                };
                (
                    Proof::Challenge(proof),
                    Some(answer),
                    response.previous_node_id,
                )
            }
        };

        let member = self.shared.own_member();
        let request = wire::JoinRequest {
            format: role.join_format(),
            non_voter: role.is_non_voter(),
            name: member.name,
            peer_address: member.peer_address,
            api_address: member.api_address,
            proof: Some(proof),
            forwarded_public_key: Bytes::new(),
            supported_cluster_version: CLUSTER_VERSION,
            previous_node_id,
        };

        let joined = client.join(with_join_timeout(request)).await;
        let joined = joined.map_err(to_join_error)?.into_inner();

        if let Some(token) = &token
            && joined.cluster_id != token.cluster_id.as_slice()
        {
            return Err(JoinError::Refused(
                "the cluster ID does not match the join token".to_owned(),
            ));
        }

        if let (JoinCredential::Quorum(solver), Some(answer)) = (credential, answer) {
            let cluster_id = cluster_id(&joined)?;
            let membership = joined.membership.clone().unwrap_or_default();
            let proof = &joined.cluster_proof;
            if !solver.verify_cluster_proof(
                &answer,
                &cluster_id,
                &membership_bytes(&membership),
                proof,
            ) {
                return Err(JoinError::WrongQuorum);
            }
        }

        Ok(joined)
    }

    /// Stores the identity that the cluster assigned, and starts Raft with it.
    async fn complete_join(&self, joined: wire::JoinResponse) -> Result<(), JoinError> {
        let members = decode_members(&joined.membership.clone().unwrap_or_default());
        let identity = NodeIdentity {
            cluster_id: cluster_id(&joined)?,
            node_id: joined.node_id,
            name: self.shared.config.name.clone(),
        };

        // Ask before Raft starts. The leader would promote this node, and its exit could then cost the
        // cluster its quorum.
        self.shared.peers.set_cluster_id(identity.cluster_id);
        self.shared.peers.set_initial_members(&members);
        if let Err(outdated) = self.supporters(&members, joined.node_id).await {
            return Err(JoinError::Refused(format!(
                "{outdated}. Stop this node, and remove it with `tenure operator raft remove-peer`"
            )));
        }

        // The log has no membership yet. Persist the members, so that they are still trusted after
        // a restart.
        let dir = &self.shared.config.data_dir;
        let membership = joined.membership.clone().unwrap_or_default();
        files::replace_file(&dir.join(INITIAL_MEMBERS_FILE), &membership.encode_to_vec()).map_err(
            |source| StartError::Io {
                what: "failed to store the initial membership".to_owned(),
                source,
            },
        )?;
        identity.save(dir).map_err(StartError::from)?;

        self.start_core(identity).await?;
        Ok(())
    }
}

fn decode_members(membership: &wire::Membership) -> BTreeMap<NodeId, Member> {
    membership
        .nodes
        .iter()
        .map(|(id, node)| (*id, codec::member_from_proto(node)))
        .collect()
}

impl Node {
    /// Trusts the members from the join response until the log contains a membership.
    pub(super) fn trust_initial_members(&self) {
        let path = self.shared.config.data_dir.join(INITIAL_MEMBERS_FILE);
        let stored = std::fs::read(path).ok();
        if let Some(stored) =
            stored.and_then(|bytes| wire::Membership::decode(bytes.as_slice()).ok())
        {
            self.shared
                .peers
                .set_initial_members(&decode_members(&stored));
        }
    }
}

fn cluster_id(joined: &wire::JoinResponse) -> Result<[u8; 16], JoinError> {
    <[u8; 16]>::try_from(joined.cluster_id.as_ref())
        .map_err(|_| JoinError::Refused("the response has no cluster ID".to_owned()))
}

/// Encodes a membership canonically, for proofs. Protobuf maps have no defined order.
pub(super) fn membership_bytes(membership: &wire::Membership) -> Vec<u8> {
    let nodes: BTreeMap<_, _> = membership.nodes.iter().collect();
    let mut bytes = Vec::new();
    for (id, node) in nodes {
        bytes.extend_from_slice(&id.to_be_bytes());
        bytes.extend(node.encode_length_delimited_to_vec());
    }
    bytes
}

pub(super) fn with_join_timeout<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(JOIN_CALL_TIMEOUT);
    request
}

fn to_join_error(status: Status) -> JoinError {
    let message = status.message().to_owned();
    match status.code() {
        // tonic reports a broken connection as UNKNOWN, and its own timeout as CANCELLED. A member
        // that forwards the request to the leader relays those codes.
        Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled => {
            JoinError::Unreachable(message)
        }
        // The member is busy with other joins.
        Code::ResourceExhausted => JoinError::Unreachable(message),
        // Only an error of the local transport has a source.
        _ if status.source().is_some() => JoinError::Unreachable(message),
        _ => JoinError::Refused(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transient_failure_is_not_a_rejection() {
        let reset = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
        let mut protocol_error = Status::internal("h2 protocol error");
        protocol_error.set_source(Arc::new(reset));
        for status in [
            Status::unknown("transport error"),
            Status::cancelled("Timeout expired"),
            Status::resource_exhausted("too many nodes are joining at once"),
            protocol_error,
        ] {
            assert!(matches!(to_join_error(status), JoinError::Unreachable(_)));
        }
        let denied = to_join_error(Status::permission_denied("the token has expired"));
        assert!(matches!(denied, JoinError::Refused(_)));
    }
}

//! The `ClusterService` calls that remove, promote and demote a member.

use tenure_core::token::Administer;
use tenure_edge::listen::Applied;
use tenure_proto::v1;
use tenure_raft::{
    node::{ChangeMemberError, Node},
    types::{NodeId, Role},
};
use tokio::time::timeout_at;
use tonic::Code;

use crate::{
    error::Error,
    pipeline::{Access, Call, Effect, EffectContext},
};

/// A member, as a request identifies it.
enum Peer<'a> {
    Id(NodeId),
    Name(&'a str),
}

#[derive(Clone, Copy)]
enum Change {
    Remove,
    SetRole(Role),
}

macro_rules! member_calls {
    ($($request:ident, $module:ident, $action:ident, $change:expr;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::Write;
            type Action = Administer;

            fn action(&self) -> Result<Administer, Error> {
                Ok(Administer::$action)
            }

            fn effect<'a>(
                &'a self,
                context: &'a EffectContext<'a>,
            ) -> Option<Effect<'a, Self::Answer>> {
                let peer = self.peer.as_ref().map(|peer| match peer {
                    v1::$module::Peer::NodeId(id) => Peer::Id(*id),
                    v1::$module::Peer::Name(name) => Peer::Name(name),
                });
                Some(Box::pin(async move {
                    change_member(context, peer, $change).await.map(|()| None)
                }))
            }
        }
    )*};
}

member_calls! {
    RemovePeerRequest, remove_peer_request, RemoveMember, Change::Remove;
    PromotePeerRequest, promote_peer_request, PromoteMember, Change::SetRole(Role::Voter);
    DemotePeerRequest, demote_peer_request, DemoteMember, Change::SetRole(Role::NonVoter);
}

async fn change_member(
    context: &EffectContext<'_>,
    peer: Option<Peer<'_>>,
    change: Change,
) -> Result<(), Error> {
    let node = &context.instance.state.node;
    let peer = peer.ok_or_else(|| Error::invalid_argument("peer: is required"))?;
    let changed = async {
        let id = find(node, peer).ok_or(ChangeMemberError::Unknown)?;
        match change {
            Change::Remove => node.remove(id).await,
            Change::SetRole(role) => node.set_role(id, role).await,
        }
    };
    match timeout_at(context.requester.deadline, changed).await {
        Ok(changed) => changed.map_err(|error| to_api_error(&error, change)),
        Err(_) => Err(Error::deadline(Applied::Maybe)),
    }
}

fn find(node: &Node, peer: Peer<'_>) -> Option<NodeId> {
    match peer {
        Peer::Id(id) => Some(id),
        Peer::Name(name) => {
            let members = node.status()?.members;
            members
                .iter()
                .find(|entry| entry.member.name == name)
                .map(|entry| entry.id)
        }
    }
}

fn to_api_error(error: &ChangeMemberError, change: Change) -> Error {
    let (code, reason) = match (error, change) {
        (ChangeMemberError::NotLeader, _) => return Error::no_active_node(),
        (ChangeMemberError::Leader, _) => (Code::FailedPrecondition, "LEADER"),
        (ChangeMemberError::Unknown, _) => (Code::NotFound, "NO_SUCH_MEMBER"),
        (_, Change::Remove) => (Code::FailedPrecondition, "NOT_REMOVED"),
        (_, Change::SetRole(_)) => (Code::FailedPrecondition, "ROLE_NOT_CHANGED"),
    };
    let mut api_error = Error::new(code, reason, error.to_string());
    if let ChangeMemberError::Failed(_) = error {
        // A change of voters takes two steps, and the first may have been committed.
        api_error.applied = Applied::Maybe;
    }
    api_error
}

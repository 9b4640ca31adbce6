//! `ClusterService.RaiseClusterVersion`.

use tenure_core::token::Administer;
use tenure_proto::v1;
use tenure_raft::node::RaiseError;
use tonic::Code;

use crate::{
    error::Error,
    pipeline::{Access, Call, Effect, EffectContext},
};

impl Call for v1::RaiseClusterVersionRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RaiseClusterVersion)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let node = context.instance.state.node.clone();
            let deadline = context.requester.deadline;

            // A separate task keeps joins blocked until the commit even if the caller disconnects.
            let task = tokio::spawn(async move { node.raise_cluster_version(deadline).await });

            let interrupted = |_| Error::internal("raising the cluster version was interrupted");
            match task.await.map_err(interrupted)? {
                Ok(raised) => Ok(Some(v1::RaiseClusterVersionResponse {
                    previous_version: raised.previous,
                    cluster_version: raised.current,
                    warnings: raised.unconfirmed.iter().map(unconfirmed_warning).collect(),
                })),
                Err(RaiseError::Submit(error)) => Err(error.into()),
                Err(error @ RaiseError::MembersNotReady(_)) => Err(Error::new(
                    Code::FailedPrecondition,
                    "MEMBERS_NOT_READY",
                    error.to_string(),
                )),
            }
        }))
    }
}

fn unconfirmed_warning(name: impl AsRef<str>) -> String {
    format!(
        "{} has not confirmed the cluster version yet; it applies the version when it catches up",
        name.as_ref()
    )
}

//! Authorization for `BackupService`, and `ResumeExpiration`. The snapshot data itself is streamed
//! by `crate::backup`.
//!
//! `plan` computes a call's writes and response without committing them. A `Permit` proves
//! authorization, and a `Scope` is the caller and the state that the call reads. `effect` is the
//! work that a call does on the executing node, after any commit.

use tenure_core::{
    state::ExpirationHolds,
    token::{Administer, Permit},
};
use tenure_proto::v1;
use tonic::Code;

use super::convert::timestamp;
use crate::{
    error::Error,
    pipeline::{Access, Call, Effect, EffectContext, Planned, Scope},
};

impl Call for v1::SaveSnapshotRequest {
    const ACCESS: Access = Access::Read;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::SaveSnapshot)
    }
}

impl Call for v1::RestoreOptions {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        if self.recover && !self.force {
            return Err(Error::invalid_argument("recover: requires force"));
        }
        if self.force {
            Ok(Administer::ForceRestoreSnapshot)
        } else {
            Ok(Administer::RestoreSnapshot)
        }
    }
}

impl Call for v1::ResumeExpirationRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::ResumeExpiration)
    }

    fn plan(
        &self,
        _permit: &Permit<'_, Administer>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        // A restore pauses lease expiration until an operator resumes it. The "hold" is the stored
        // record of that pause, and its value is the time at which the pause began.
        let pause = scope.context.view.get::<ExpirationHolds>(&())?;
        let pause = pause.ok_or_else(|| {
            let message = "there is nothing to resume: lease expiration is not paused";
            Error::new(Code::FailedPrecondition, "NOT_HELD", message)
        })?;
        let mut planned = Planned::read_only(v1::ResumeExpirationResponse {
            held_since: Some(timestamp(pause.value)),
        });
        planned.txn.delete::<ExpirationHolds>(&());
        Ok(planned)
    }

    fn effect<'a>(&'a self, _context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            tracing::warn!("expiration resumed after a restore or a recovery");
            Ok(None)
        }))
    }
}

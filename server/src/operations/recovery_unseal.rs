//! `KeyService` calls that enable and disable recovery unseal. No listener allows them without a
//! token, and the active node executes them.

use tenure_core::{
    token::{Administer, QuorumStep},
    types::Secret,
};
use tenure_proto::v1;

use crate::{
    error::Error,
    pipeline::{Access, Call, Effect, EffectContext, ShareCharge},
    seal::RecoveryUnsealStatus,
};

fn to_proto(status: RecoveryUnsealStatus) -> Option<v1::RecoveryUnsealStatus> {
    Some(v1::RecoveryUnsealStatus {
        enabled: status.enabled,
        started: status.nonce.is_some(),
        nonce: status.nonce.unwrap_or_default(),
        progress: status.progress.into(),
        required: status.required.into(),
    })
}

impl Call for v1::GetRecoveryUnsealRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RecoveryUnseal(QuorumStep::Show))
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let attempts = &context.instance.attempts;
            let status = attempts.recovery_unseal_status(&context.requester).await?;
            Ok(Some(v1::GetRecoveryUnsealResponse {
                status: to_proto(status),
            }))
        }))
    }
}

impl Call for v1::StartRecoveryUnsealSetupRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RecoveryUnseal(QuorumStep::Start))
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let attempts = &context.instance.attempts;
            let status = attempts.start_recovery_unseal(&context.requester).await?;
            Ok(Some(v1::StartRecoveryUnsealSetupResponse {
                status: to_proto(status),
            }))
        }))
    }
}

impl Call for v1::UpdateRecoveryUnsealSetupRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn share_charge(&self) -> Option<ShareCharge<'_>> {
        Some(ShareCharge::Share(&self.share))
    }

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RecoveryUnseal(QuorumStep::Update))
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let attempts = &context.instance.attempts;
            let share = Secret::new(self.share.clone());
            let status = attempts
                .update_recovery_unseal(share, &self.nonce, &context.requester)
                .await?;
            Ok(Some(v1::UpdateRecoveryUnsealSetupResponse {
                status: to_proto(status),
            }))
        }))
    }
}

impl Call for v1::CancelRecoveryUnsealSetupRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RecoveryUnseal(QuorumStep::Cancel))
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let attempts = &context.instance.attempts;
            attempts.cancel_recovery_unseal();
            Ok(Some(v1::CancelRecoveryUnsealSetupResponse {}))
        }))
    }
}

impl Call for v1::DisableRecoveryUnsealRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::DisableRecoveryUnseal)
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        Some(Box::pin(async move {
            let attempts = &context.instance.attempts;
            attempts.disable_recovery_unseal(&context.requester).await?;
            Ok(Some(v1::DisableRecoveryUnsealResponse {}))
        }))
    }
}

//! `KeyService` calls that enable and disable recovery unseal. All of them require a token.

use tenure_core::token::{Administer, QuorumStep};
use tenure_proto::v1;

use crate::{
    error::Error,
    pipeline::{Access, Call},
};

impl Call for v1::GetRecoveryUnsealRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RecoveryUnseal(QuorumStep::Show))
    }
}

impl Call for v1::StartRecoveryUnsealSetupRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RecoveryUnseal(QuorumStep::Start))
    }
}

impl Call for v1::UpdateRecoveryUnsealSetupRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RecoveryUnseal(QuorumStep::Update))
    }
}

impl Call for v1::CancelRecoveryUnsealSetupRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::RecoveryUnseal(QuorumStep::Cancel))
    }
}

impl Call for v1::DisableRecoveryUnsealRequest {
    const ACCESS: Access = Access::Write;
    type Action = Administer;

    fn action(&self) -> Result<Administer, Error> {
        Ok(Administer::DisableRecoveryUnseal)
    }
}

//! Executes the calls that a listener can allow without a token: rekey and generate-root, which a
//! threshold of key shares authorizes. No other call takes this path.

use tenure_core::policy::Operation;
use tonic::Code;

use super::{
    AnyCall, Context, Execution, Pipeline, effect::AuthorizedBy, wrap::wrapping_unsupported,
};
use crate::{error::Error, telemetry::Stage};

impl Pipeline {
    /// Executes a call that the listener allows without a token.
    pub(super) async fn execute_unauthenticated(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<Execution, Error> {
        // An authorized token is handled as usual. An invalid or unauthorized one counts as no
        // token.
        if context.token().is_ok() {
            match self
                .execute_authorized(call, context, call.kind().access)
                .await
            {
                Err(error)
                    if matches!(error.code, Code::Unauthenticated | Code::PermissionDenied) => {}
                result => return result,
            }
        }

        if context.wrap.is_some() {
            return Err(wrapping_unsupported());
        }

        context.timeline.enter(Stage::Read);
        drop(self.state.pin_confirmed(context.deadline).await?);
        context.audit.set_unauthenticated(Operation::Update);
        self.audit_request(call, context, None).await?;

        let result = self.run_effect(
            call,
            context,
            AuthorizedBy::Listener,
            call.default_response(),
        );
        result.await.map(Execution::Done)
    }
}

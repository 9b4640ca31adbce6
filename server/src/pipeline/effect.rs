//! Runs a call's node-local effect: work on this node, such as sealing it, that runs after the
//! call's writes, if any, have committed.

use super::{AnyCall, CallResponse, Context, EffectContext, Pipeline, ShareCharge};
use crate::{error::Error, requester::Requester, telemetry::Stage};

/// What allowed a call.
#[derive(Clone, Copy)]
pub(super) enum AuthorizedBy {
    /// The policies of the caller's token.
    Token {
        /// Whether a quorum confirmed the state that the token was checked against.
        is_quorum_confirmed: bool,
    },
    /// The listener, which allows the call without a token. A quorum has confirmed the state.
    Listener,
}

impl Pipeline {
    /// Applies the key share rate limit, then runs the call's node-local effect, if any.
    pub(super) async fn run_effect(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        authorized_by: AuthorizedBy,
        response: CallResponse,
    ) -> Result<CallResponse, Error> {
        let effect_context = self.effect_context(context, authorized_by);
        if let Some(charge) = call.share_charge() {
            // Clients that submit fake key shares must not use up the rate limit of clients that
            // hold a real one.
            let is_known_share = |share| self.instance.attempts.knows_share(share);
            let is_holder = matches!(charge, ShareCharge::Share(share) if is_known_share(share));
            let is_authorized = effect_context.requester.is_authorized;
            self.instance
                .share_rate
                .spend(&context.remote, is_authorized || is_holder)?;
        }
        match call.effect(&effect_context) {
            Some(effect) => {
                context.timeline.enter(Stage::Node);
                let result = effect.await?.unwrap_or(response);
                Box::pin(self.wrap_effect(call, context, result)).await
            }
            None => Ok(response),
        }
    }

    /// Returns whether the call has a node-local effect.
    pub(super) fn has_effect(&self, call: &dyn AnyCall, context: &Context) -> bool {
        let authorized_by = AuthorizedBy::Token {
            is_quorum_confirmed: false,
        };
        let effect_context = self.effect_context(context, authorized_by);
        call.effect(&effect_context).is_some()
    }

    fn effect_context<'a>(
        &'a self,
        context: &'a Context,
        authorized_by: AuthorizedBy,
    ) -> EffectContext<'a> {
        EffectContext {
            instance: &self.instance,
            requester: Requester {
                remote: &context.remote,
                is_authorized: matches!(authorized_by, AuthorizedBy::Token { .. }),
                deadline: context.deadline,
                is_quorum_confirmed: match authorized_by {
                    AuthorizedBy::Token {
                        is_quorum_confirmed,
                    } => is_quorum_confirmed,
                    AuthorizedBy::Listener => true,
                },
            },
        }
    }
}

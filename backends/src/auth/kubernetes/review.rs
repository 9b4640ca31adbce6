//! Verifies a token with the Kubernetes TokenReview API.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{claims::Claims, config::Config};
use crate::{
    errors::{LOGIN_DENIED, UNREACHABLE},
    kubernetes::ApiServer,
    request::Request,
};

const PATH: &str = "/apis/authentication.k8s.io/v1/tokenreviews";

/// Checks that Kubernetes accepts the token and that its identity matches the claims. If Tenure's
/// own reviewer token is rejected, the error is "unavailable" rather than a denied login.
pub fn check(
    request: &Request<'_>,
    config: &Config,
    jwt: &str,
    claims: &Claims,
    audience: &str,
) -> Result<(), RequestError> {
    let api = config.api_server(request)?;
    let audiences = match audience {
        // Without this, the API rejects a token that was issued for other audiences.
        "" => json!(claims.audiences),
        audience => json!([audience]),
    };
    let review = json!({
        "apiVersion": "authentication.k8s.io/v1",
        "kind": "TokenReview",
        "spec": { "token": jwt, "audiences": audiences },
    });

    let token = if api.token.is_empty() { jwt } else { api.token };
    let reviewer = ApiServer { token, ..api };
    let (status, body) = request.call_https(reviewer.with_body("POST", PATH, &review))?;
    let body = match status {
        200 | 201 => serde_json::from_slice::<Value>(body).ok(),
        401 | 403 if api.token.is_empty() => {
            return Err(LOGIN_DENIED.with_cause(
                "Kubernetes rejected the token, or its service account may not review \
                 tokens and token_reviewer_jwt is not set",
            ));
        }
        401 | 403 => {
            return Err(UNREACHABLE.with_cause(
                "Kubernetes denied Tenure's TokenReview request: token_reviewer_jwt is no \
                 longer valid, or its service account is not bound to system:auth-delegator",
            ));
        }
        _ => None,
    };
    let body = body.ok_or(
        UNREACHABLE
            .with_cause("Kubernetes returned an invalid response to the TokenReview request"),
    )?;

    let review_status = &body["status"];
    let account = &claims.account;
    let username = format!(
        "system:serviceaccount:{}:{}",
        account.namespace, account.name
    );
    let is_authenticated = review_status["authenticated"] == true
        && review_status["user"]["username"] == username.as_str()
        && review_status["user"]["uid"] == account.uid.as_str();
    if is_authenticated {
        Ok(())
    } else {
        Err(LOGIN_DENIED.with_cause("Kubernetes did not authenticate the service account token"))
    }
}

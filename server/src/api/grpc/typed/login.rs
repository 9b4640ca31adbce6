//! The typed logins of `AuthService`.

use serde_json::{Value, json};
use tenure_core::mount::LOGIN_MFA;
use tenure_proto::v1;

use super::{GenericCall, TypedCall, json::RequestData, kv::Version};
use crate::{error::Error, pipeline::CallResponse};

/// Implements a typed login from its default mount, and its path below the mount and its fields.
macro_rules! logins {
    ($($request:ident -> $response:ident, $mount:literal, |$call:ident| $path:expr, $data:expr;)*) => {$(
        impl TypedCall for v1::$request {
            default_mount!($mount);

            fn translate(&self, _: Version) -> Result<GenericCall, Error> {
                let $call = self;
                let login = v1::LoginRequest {
                    path: format!("{}/{}", self.mount(), $path),
                    data: $data.encode(),
                };
                Ok(GenericCall { call: Box::new(login), mount: None })
            }

            fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
                let v1::LoginResponse { auth, warnings } = response.into_message()?;
                Ok(v1::$response { auth, warnings })
            }
        }
    )*};
}

logins! {
    LoginAppRoleRequest -> LoginAppRoleResponse, "approle", |call| "login",
        RequestData::default()
            .optional("role_id", call.role_id.as_str())
            .optional("secret_id", call.secret_id.as_str());
    LoginKubernetesRequest -> LoginKubernetesResponse, "kubernetes", |call| "login",
        RequestData::default()
            .optional("role", call.role.as_str())
            .optional("jwt", call.jwt.as_str());
    LoginUserpassRequest -> LoginUserpassResponse, "userpass",
        |call| format!("login/{}", call.username),
        RequestData::default().optional("password", call.password.as_str());
    LoginGithubRequest -> LoginGithubResponse, "github", |call| "login",
        RequestData::default().optional("token", call.token.as_str());
    LoginJwtRequest -> LoginJwtResponse, "jwt", |call| "login",
        RequestData::default()
            .optional("role", call.role.as_str())
            .optional("jwt", call.jwt.as_str());
    LoginCertRequest -> LoginCertResponse, "cert", |call| "login",
        RequestData::default().optional("name", call.name.as_str());
    LoginAwsRequest -> LoginAwsResponse, "aws", |call| "login",
        RequestData::default()
            .optional("role", call.role.as_str())
            .with("iam_http_request_method", "POST")
            .optional_bytes("iam_request_url", call.url.as_bytes())
            .optional_bytes("iam_request_body", call.body.as_bytes())
            .bytes("iam_request_headers", json!(call.headers).to_string().as_bytes());
}

impl TypedCall for v1::ValidateMfaRequest {
    fn mount(&self) -> &str {
        LOGIN_MFA
    }

    fn translate(&self, _: Version) -> Result<GenericCall, Error> {
        let payload = self
            .codes
            .iter()
            .map(|(method, code)| (method, json!([code])));
        let data = RequestData::default()
            .optional("mfa_request_id", self.mfa_request_id.as_str())
            .with("mfa_payload", Value::from_iter(payload));

        let write = v1::WriteRequest {
            path: format!("{LOGIN_MFA}/validate"),
            data: data.encode(),
            request_id: String::new(),
        };
        Ok(GenericCall {
            call: Box::new(write),
            mount: None,
        })
    }

    fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
        let v1::WriteResponse { auth, warnings, .. } = response.into_message()?;
        Ok(v1::ValidateMfaResponse { auth, warnings })
    }
}

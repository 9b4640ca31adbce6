//! AWS IAM login. The CLI signs an STS request and passes it to the server; it never calls STS with
//! it.

use std::collections::BTreeMap;

use tenure_outbound::aws::{AwsKeys, keys::CredentialChain, login};

use super::method::{LoginCredentials, parameters};
use crate::failure::Failure;

/// Output of `tenure auth help aws`.
pub(super) const HELP: &str = "\
Usage: tenure login -method=aws [role=NAME] [header_value=TEXT] [region=REGION]

  Logs in as an IAM user or role. Credentials come from the standard AWS chain: the environment
  (AWS_ACCESS_KEY_ID and others), a web identity token, ~/.aws, and container or instance metadata.
  They sign an identity request. The secret key is never sent.

      $ tenure login -method=aws role=app

Parameters:

  role                     Role of the auth method. Default: the name of your IAM user or role.
  header_value             Value of the server ID header (iam_server_id_header_value).
  region                   Region to sign for, if the server uses regional STS (sts_region).
                           With auto, the region of the environment or the instance.
  aws_access_key_id, aws_secret_access_key, aws_security_token
                           Credentials to use instead of the chain. Other users of this machine can
                           see arguments, so prefer environment variables.";

/// Returns a signed `GetCallerIdentity` request as login credentials.
pub(super) async fn signed_request(arguments: &[String]) -> Result<LoginCredentials, Failure> {
    let accepted_parameters = [
        "role",
        "header_value",
        "region",
        "aws_access_key_id",
        "aws_secret_access_key",
        "aws_security_token",
    ];
    let params = parameters(arguments, &accepted_parameters)?;
    let text = |name: &str| params.get(name).copied().unwrap_or_default();

    let keys = resolve_credentials(&params)
        .await
        .map_err(|error| Failure::local(format!("Error: {error}")))?;
    let region = CredentialChain::default()
        .login_region(text("region"))
        .await;

    let data = login(&keys, text("role"), &region, text("header_value"))
        .map_err(|error| Failure::local(format!("Error signing the AWS request: {error}")))?;
    Ok(LoginCredentials {
        path: "login".to_owned(),
        data,
    })
}

/// Returns the AWS credentials from the parameters, or else from the default credential chain.
async fn resolve_credentials(params: &BTreeMap<&str, &str>) -> Result<AwsKeys, String> {
    let text = |name: &str| params.get(name).filter(|text| !text.is_empty());
    match (text("aws_access_key_id"), text("aws_secret_access_key")) {
        (Some(id), Some(secret)) => Ok(AwsKeys::new(
            id,
            secret,
            text("aws_security_token").copied(),
        )),
        (None, None) => CredentialChain::default().find().await,
        _ => Err("aws_access_key_id and aws_secret_access_key must be used together".to_owned()),
    }
}

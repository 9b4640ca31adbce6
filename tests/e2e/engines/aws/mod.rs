//! Dynamic AWS credentials, IAM logins and the KMS seal, tested against moto, which enforces
//! signatures and policies.

mod interrupted;
mod keys;
pub mod login;
mod seal;

use std::time::Duration;

use serde_json::json;
use tenure_tests::Scenario;
use tenure_tests::moto::{AwsKey, Moto};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, wait_until};

use crate::http_client::{Http, HttpResponse};
use crate::{TestResult, start};

/// The timeout for operations that involve moto.
const AWS_TIMEOUT: Duration = Duration::from_secs(60);

/// Extracts the credentials and the lease ID from a response.
fn parse_credentials(response: &HttpResponse) -> TestResult<(AwsKey, String)> {
    let token = response.text("/data/security_token");
    let key = AwsKey {
        id: response.text("/data/access_key")?,
        secret: response.text("/data/secret_key")?,
        token: token.unwrap_or_default(),
    };
    Ok((key, response.text("/lease_id")?))
}

/// Starts three nodes with the AWS engine configured for moto. The role `reader` creates IAM users
/// that can list buckets, and `session` assumes an IAM role.
async fn start_with_aws_engine(scenario: &Scenario) -> TestResult<(ServerCluster, Moto, Http)> {
    start_with_aws_engine_on(scenario, ServerOptions::new(3)?).await
}

async fn start_with_aws_engine_on(
    scenario: &Scenario,
    options: ServerOptions,
) -> TestResult<(ServerCluster, Moto, Http)> {
    let moto = Moto::start(&scenario.logs())?;
    scenario.log("moto is up");
    let mut cluster = start(scenario, options).await?;
    let (standby, root) = (cluster.standby().await?, cluster.root());
    let mut http = Http::connect(&cluster, standby, root.expose()).await?;
    let config = json!({
        "access_key": moto.admin.id,
        "secret_key": moto.admin.secret,
        "iam_endpoint": moto.url(),
        "sts_endpoint": moto.url(),
        "region": "us-east-1",
    });
    let reader = json!({
        "credential_type": "iam_user",
        "policy_arns": moto.policy,
        "policy_document": r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}"#,
        "iam_groups": "apps",
        "iam_tags": {"team": "shop"},
        "user_path": "/tenure/",
    });
    let session = json!({
        "credential_type": "assumed_role",
        "role_arns": moto.role,
        "default_sts_ttl": "15m",
    });
    for (path, data) in [
        ("sys/mounts/aws", json!({"type": "aws"})),
        ("aws/config/lease", json!({"lease": "10m", "lease_max": "1h"})),
        ("aws/roles/reader", reader),
        ("aws/roles/session", session),
        ("aws/config/root", config),
    ] {
        http.request("POST", path, &data.to_string()).await?.must_be(204)?;
    }
    Ok((cluster, moto, http))
}

async fn wait_for_no_users(moto: &Moto) -> TestResult {
    wait_until("no user is left", AWS_TIMEOUT, async || {
        let users = moto.users()?;
        ensure!(users.is_empty(), "{users:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

//! The aws engine on a fake IAM, as a source of renewable credentials that needs no other program.

use serde_json::json;
use tokio::net::TcpListener;

use crate::TestResult;
use crate::support::{http_client::Http, http_stub};

/// The path that issues a credential.
pub const CREDENTIALS: &str = "aws/creds/app";

/// The response to every action. It lists nothing, so a user has nothing to detach.
const RESPONSE: &str = "<Response><Account>1</Account><AccessKeyId>key</AccessKeyId>\
                        <SecretAccessKey>secret</SecretAccessKey></Response>";

/// Mounts the engine in the namespace of `http`. The fake runs until the test ends.
pub async fn mount(http: &mut Http) -> TestResult {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = http_stub::serve(&mut stream, |_, _| Ok(("200 OK", RESPONSE.to_owned()))).await;
        }
    });

    let root = json!({
        "access_key": "root",
        "secret_key": "root-secret",
        "iam_endpoint": endpoint,
        "sts_endpoint": endpoint,
    });
    let role = json!({"credential_type": "iam_user", "iam_groups": "readers"});
    let mount = json!({"type": "aws", "config": {"default_lease_ttl": "30m"}});

    http.write("sys/mounts/aws", mount).await?;
    http.write("aws/config/root", root).await?;
    http.write("aws/roles/app", role).await?;
    Ok(())
}

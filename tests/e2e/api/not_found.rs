//! Responses for a path at which nothing exists.

use serde_json::{Value, json};
use tenure_client::proto::LoginAppRoleRequest;

use super::request_fields::DevServer;
use crate::{TestResult, create_token, run, token_request};

#[test]
#[ignore = "system: other programs"]
fn missing_objects_are_named_and_return_404() {
    run(async |scenario| {
        let mut server = DevServer::start(scenario).await?;
        let secret = json!({ "data": { "a": "b" } });
        server.expect(200, "POST", "secret/data/gone", secret).await?;
        server.expect(204, "DELETE", "secret/data/gone", Value::Null).await?;
        server.expect(204, "POST", "sys/mounts/v1", json!({ "type": "kv" })).await?;
        for nameless in "secret/data secret/data/ secret/metadata secret/subkeys v1".split(' ') {
            server.expect(404, "GET", nameless, Value::Null).await?;
        }
        grpc_errors_name_the_resolved_path(&server).await
    });
}

async fn grpc_errors_name_the_resolved_path(server: &DevServer) -> TestResult {
    let client = &server.grpc;
    let login = LoginAppRoleRequest {
        role_id: "a".to_owned(),
        secret_id: "b".to_owned(),
        ..Default::default()
    };
    let (token, _) = create_token(client, token_request("in-a-path")).await?;
    let with_token = format!("cubbyhole/{}", token.expose());
    for (path, error) in [
        ("secret/data/secret/a", client.get_secret("", "secret/a").await.err()),
        ("secret/gone", client.get_secret("", "gone").await.err()),
        ("v1/a", client.get_secret("v1", "a").await.err()),
        ("other/", client.get_secret("other", "a").await.err()),
        ("database/", client.issue_database_credential("", "a").await.err()),
        ("auth/approle/login", client.login_approle(login).await.err()),
        ("sys/policies/acl/a", client.read_policy("a").await.err()),
        ("auth/token/roles/a", client.read("auth/token/roles/a", b"").await.err()),
        ("cubbyhole/(a token)", client.read(&with_token, b"").await.err()),
    ] {
        let message = error.as_ref().map_or("no error", |error| error.message());
        ensure!(message.contains(&format!("({path}")), "{path} is not in {message:?}");
    }
    Ok(())
}

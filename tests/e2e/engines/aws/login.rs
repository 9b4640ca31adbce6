//! IAM logins, with signatures that moto verifies.

use base64::{Engine, engine::general_purpose::STANDARD};
use tenure_outbound::aws::{AwsEndpoint, AwsKeys, signature};
use zeroize::Zeroizing;

use super::*;
use crate::cli::generic_commands::Shell;
use crate::{TestResult, run, run_with_input};

pub const STS_REQUEST_BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";

/// Returns the encoded headers of an STS `GetCallerIdentity` request, signed with `key`.
pub fn signed_headers(key: &AwsKey, server_id: &str) -> TestResult<String> {
    let keys = AwsKeys::new(
        &key.id,
        &key.secret,
        Some(&key.token).filter(|token| !token.is_empty()).map(String::as_str),
    );
    let zeroizing = |text: &str| Zeroizing::new(text.to_owned());
    let form = "application/x-www-form-urlencoded; charset=utf-8";
    let mut headers = vec![("content-type".to_owned(), zeroizing(form))];
    if !server_id.is_empty() {
        headers.push(("x-vault-aws-iam-server-id".to_owned(), zeroizing(server_id)));
    }
    let endpoint = AwsEndpoint::sts("", "");
    headers.extend(signature(&keys, ("sts", &endpoint), &headers, STS_REQUEST_BODY.as_bytes())?);
    let headers: std::collections::BTreeMap<_, _> =
        headers.iter().map(|(name, value)| (name, value.as_str())).collect();
    Ok(STANDARD.encode(json!(headers).to_string()))
}

async fn log_in(http: &mut Http, role: &str, headers: &str) -> TestResult<HttpResponse> {
    let credentials = json!({
        "role": role,
        "iam_http_request_method": "POST",
        "iam_request_url": STANDARD.encode("https://sts.amazonaws.com/"),
        "iam_request_body": STANDARD.encode(STS_REQUEST_BODY),
        "iam_request_headers": headers,
    });
    http.with_token("").request("POST", "auth/aws/login", &credentials.to_string()).await
}

#[test]
#[ignore = "system: other programs"]
fn iam_users_and_roles_log_in() {
    run(async |scenario| {
        let (cluster, moto, mut http) = start_with_aws_engine(scenario).await?;
        let client = json!({
            "access_key": moto.admin.id,
            "secret_key": moto.admin.secret,
            "iam_endpoint": moto.url(),
            "sts_endpoint": moto.url(),
            "iam_server_id_header_value": "vault.example.com",
        });
        let role = |arn: &str| json!({"auth_type": "iam", "bound_iam_principal_arn": arn, "policies": "default", "ttl": "1h"});
        for (path, data) in [
            ("sys/auth/aws", json!({"type": "aws"})),
            ("auth/aws/config/client", client),
            ("auth/aws/role/web", role(&moto.role)),
            ("auth/aws/role/apps", role("arn:aws:iam::123456789012:role/apps/*")),
            ("auth/aws/role/admin", role("arn:aws:iam::123456789012:user/admin")),
        ] {
            http.request("POST", path, &data.to_string()).await?.must_be(204)?;
        }
        let session = http.request("GET", "aws/sts/session", "").await?.must_be(200)?;
        let (session, _) = parse_credentials(&session)?;
        let server = "vault.example.com";
        let mut anonymous = Http::connect(&cluster, 0, "").await?;
        for (key, role, id, status) in [
            (&moto.admin, "admin", server, 200),
            (&moto.admin, "", server, 200),
            (&moto.admin, "web", server, 403),
            (&moto.admin, "admin", "other.example.com", 400),
            (&session, "web", server, 200),
            (&session, "apps", server, 200),
            (&session, "admin", server, 403),
        ] {
            let response = log_in(&mut anonymous, role, &signed_headers(key, id)?).await?;
            ensure!(response.status == status, "{role} {id}: {response:?}");
        }
        let forged = AwsKey { secret: "guessed".to_owned(), ..moto.admin.clone() };
        let rejected = log_in(&mut anonymous, "admin", &signed_headers(&forged, server)?).await?;
        ensure!(rejected.status == 403, "{rejected:?}");

        // A role of another account is looked up through the role in `config/sts`.
        let other = "arn:aws:iam::210987654321:role";
        let batch = moto.assume(&format!("{other}/jobs/batch"))?;
        for (path, data) in [
            ("config/sts/210987654321", json!({"sts_role": format!("{other}/lookup")})),
            ("role/batch", role(&format!("{other}/jobs/batch"))),
            ("role/jobs", role(&format!("{other}/jobs/*"))),
        ] {
            http.request("POST", &format!("auth/aws/{path}"), &data.to_string())
                .await?
                .must_be(204)?;
        }
        for (role, status) in [("batch", 200), ("jobs", 200), ("apps", 403)] {
            log_in(&mut anonymous, role, &signed_headers(&batch, server)?)
                .await?
                .must_be(status)?;
        }

        // The CLI signs the request itself.
        let mut shell = Shell::new(&cluster, 1, scenario.dir())?;
        shell.token.clear();
        let mut command = shell.command(&[
            "login",
            "-method=aws",
            "-no-store",
            "-field=token",
            "role=admin",
            "header_value=vault.example.com",
        ])?;
        command.env("AWS_ACCESS_KEY_ID", &moto.admin.id);
        command.env("AWS_SECRET_ACCESS_KEY", &moto.admin.secret);
        let output = run_with_input(&mut command, "")?;
        let token = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(token.starts_with("hvs."), "{output:?}");
        let lookup =
            anonymous.with_token(token.trim()).request("GET", "auth/token/lookup-self", "").await?;
        let lookup = lookup.must_be(200)?;
        let json = lookup.json();
        ensure!(
            json["data"]["meta"]["canonical_arn"] == "arn:aws:iam::123456789012:user/admin"
                && json["data"]["path"] == "auth/aws/login",
            "{lookup:?}"
        );
        anonymous.request("POST", "auth/token/renew-self", "{}").await?.must_be(200)?;
        http.request("DELETE", "auth/aws/role/admin", "").await?.must_be(204)?;
        anonymous.request("POST", "auth/token/renew-self", "{}").await?.must_be(400).map(drop)
    });
}

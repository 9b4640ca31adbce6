//! The lifecycle of dynamic AWS credentials: creation through any node, renewal and revocation.

use super::*;
use crate::cli::generic_commands::Shell;
use crate::support::guides;
use crate::{run, single_node};

/// Fails if Tenure does not remove an IAM user's attached resources first, because AWS then refuses
/// to delete the user.
#[test]
#[ignore = "system: other programs"]
fn credentials_work_until_their_lease_is_revoked() {
    run(async |scenario| {
        let (mut cluster, moto, mut http) = start_with_aws_engine(scenario).await?;
        let policy = json!({"policy": "path \"aws/creds/reader\" { capabilities = [\"read\"] }"});
        let path = "sys/policies/acl/reader";
        http.request("PUT", path, &policy.to_string()).await?.must_be(204)?;
        let created = http.request("POST", "auth/token/create", r#"{"policies":["reader"]}"#);
        let token = created.await?.must_be(200)?.text("/auth/client_token")?;
        let standby = cluster.standby().await?;
        let mut service = Http::connect(&cluster, standby, &token).await?;
        let response = service.request("GET", "aws/creds/reader", "").await?.must_be(200)?;
        let (credentials, lease) = parse_credentials(&response)?;
        ensure!(
            response.json()["lease_duration"] == 600 && lease.starts_with("aws/creds/reader/"),
            "{response:?}"
        );
        ensure!(moto.grants_read_access(&credentials)?, "the key doesn't work");
        let renewal = json!({"lease_id": lease, "increment": 1200}).to_string();
        let renewed = service.request("POST", "sys/leases/renew", &renewal).await?.must_be(200)?;
        ensure!(renewed.json()["lease_duration"] == 1200, "{renewed:?}");
        scenario.log("a service has a key that works");

        // Resources that were added to the user later are deleted too.
        let user = moto.users()?.pop().ok_or("no user")?;
        let add_resources = format!(
            "iam = client('iam')\niam.create_login_profile(UserName='{user}', Password='Aa1!aaaaaaaaaa')\n\
             iam.create_access_key(UserName='{user}')"
        );
        moto.run(&moto.admin, &add_resources)?;
        let revoke = json!({ "token": token }).to_string();
        http.request("POST", "auth/token/revoke", &revoke).await?.must_be(204)?;
        wait_until("AWS rejects the key", AWS_TIMEOUT, async || {
            ensure!(!moto.grants_read_access(&credentials)?, "the revoked key is still accepted");
            Ok(())
        })
        .await?;
        wait_for_no_users(&moto).await?;
        scenario.log("the key was revoked with the service's token");

        // A wrapped response does not reveal the credentials.
        let headers =
            format!("x-vault-token: {}\r\nx-vault-wrap-ttl: 60\r\n", cluster.root().expose());
        let wrapped = http.send("GET", "/v1/aws/creds/reader", &headers, "").await?.must_be(200)?;
        ensure!(!wrapped.body.contains("secret_key"), "{wrapped:?}");
        let unwrap_body = json!({"token": wrapped.text("/wrap_info/token")?}).to_string();
        let unwrapped =
            http.request("POST", "sys/wrapping/unwrap", &unwrap_body).await?.must_be(200)?;
        let (credentials, lease) = parse_credentials(&unwrapped)?;
        ensure!(moto.grants_read_access(&credentials)?, "the wrapped key doesn't work");
        let revoke = json!({ "lease_id": lease }).to_string();
        http.request("POST", "sys/leases/revoke", &revoke).await?.must_be(204)?;
        ensure!(
            !moto.grants_read_access(&credentials)? && moto.users()?.is_empty(),
            "the key or its user remains after revocation"
        );

        // POST also issues credentials, and unmounting revokes them.
        let response = http.request("POST", "aws/creds/reader", "{}").await?.must_be(200)?;
        let (credentials, _) = parse_credentials(&response)?;
        http.request("DELETE", "sys/mounts/aws", "").await?.must_be(204)?;
        ensure!(
            !moto.grants_read_access(&credentials)? && moto.users()?.is_empty(),
            "the key or its user remains after the unmount"
        );
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_role_is_assumed_and_the_root_key_replaced() {
    run(async |scenario| {
        let (cluster, moto, mut http) = start_with_aws_engine(scenario).await?;
        let response =
            http.request("POST", "aws/sts/session", r#"{"ttl":"20m"}"#).await?.must_be(200)?;
        let (credentials, lease) = parse_credentials(&response)?;
        // The lease covers the credentials' remaining time, in whole seconds.
        let seconds = response.json()["lease_duration"].as_u64().unwrap_or_default();
        ensure!(
            (1140..=1200).contains(&seconds) && lease.starts_with("aws/sts/session/"),
            "{response:?}"
        );
        let caller_arn =
            moto.run(&credentials, "print(client('sts').get_caller_identity()['Arn'])")?;
        ensure!(caller_arn.contains("assumed-role/web/vault-root-session-"), "{caller_arn}");

        // The CLI sends a request ID, so this read also covers the code that stores a response in
        // order to replay it to a retry.
        let shell = Shell::new(&cluster, 1, scenario.dir())?;
        let read = shell.run_ok(&["read", "-format=json", "aws/creds/reader"])?;
        let read: serde_json::Value = serde_json::from_str(&read)?;
        let field = |name: &str| read["data"][name].as_str().unwrap_or_default().to_owned();
        let credentials =
            AwsKey { id: field("access_key"), secret: field("secret_key"), token: String::new() };
        ensure!(
            moto.grants_read_access(&credentials)?,
            "the credentials from the CLI do not work: {read}"
        );
        let token = ["write", "-field=security_token", "aws/sts/session", "ttl=15m"];
        ensure!(!shell.run_ok(&token)?.is_empty(), "no token");

        let rotated = http.request("POST", "aws/config/rotate-root", "").await?.must_be(200)?;
        let new = rotated.text("/data/access_key")?;
        ensure!(new != moto.admin.id, "rotate-root returned the old access key");
        ensure!(rotated.text("/warnings/0").is_err(), "a confirmed deletion has a warning");
        let old = moto.run(&moto.admin, "client('iam').list_users()").err();
        ensure!(old.is_some_and(|old| old.contains("InvalidClientTokenId")), "the old key works");
        let (issued, _) =
            parse_credentials(&http.request("GET", "aws/creds/reader", "").await?.must_be(200)?)?;
        ensure!(
            moto.grants_read_access(&issued)?,
            "credentials issued after the rotation do not work"
        );
        http.request("POST", "aws/config/rotate-root", "").await?.must_be(200)?;
        http.request("POST", "sys/leases/revoke-prefix/aws", "").await?.must_be(204)?;
        // Revocation used the current root key.
        ensure!(!moto.grants_read_access(&issued)?, "the revoked key still works");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn aws_guide_works() {
    run(async |scenario| {
        let mut moto = Moto::start(&scenario.logs())?;
        let cluster = single_node(scenario).await?;
        // The guide rotates the first user's key, so logins need a second user.
        let output = moto.run(
            &moto.admin,
            "
iam, rights = client('iam'), {'Version': '2012-10-17', 'Statement': [{'Effect': 'Allow', 'Action': 'iam:*', 'Resource': '*'}]}
iam.create_user(UserName='logins')
iam.put_user_policy(UserName='logins', PolicyName='all', PolicyDocument=json.dumps(rights))
key = iam.create_access_key(UserName='logins')['AccessKey']
print(key['AccessKeyId'], key['SecretAccessKey'])",
        )?;
        let (id, secret) = output.split_once(' ').ok_or("no key")?;
        let logins = AwsKey { id: id.to_owned(), secret: secret.to_owned(), token: String::new() };
        let endpoints = format!("iam_endpoint={0} sts_endpoint={0}", moto.url());
        let engine = guides::read(
            "secrets/aws.md",
            &[
                ("write aws/config/root", &format!("write aws/config/root {endpoints}")),
                ("arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess", &moto.policy),
            ],
        )?;
        let client = "write auth/aws/config/client";
        let auth = guides::read(
            "auth/aws.md",
            &[
                (client, &format!("{client} {endpoints}")),
                ("123456789012:role/orders", "123456789012:user/logins"),
            ],
        )?;
        for (page, key) in [(engine, &moto.admin), (auth, &logins)] {
            let variables =
                [("AWS_ACCESS_KEY_ID", key.id.as_str()), ("AWS_SECRET_ACCESS_KEY", &key.secret)];
            guides::run_commands(&cluster, scenario, &page, &variables).await?;
        }
        moto.admin = logins;
        wait_for_no_users(&moto).await
    });
}

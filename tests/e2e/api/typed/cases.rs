//! Every typed call, with the generic call that it must be equivalent to.

use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use serde_json::{Value, json};
use tenure_proto::{Rpc, v1};
use tenure_tests::Scenario;
use tenure_tests::moto::Moto;
use tenure_tests::postgres::Postgres;
use tenure_tests::server_cluster::ServerCluster;

use super::{Caller, request, strings};
use crate::auth::github::FakeGitHub;
use crate::auth::jwt::IssuerKey;
use crate::auth::kubernetes::{FakeKubernetes, pod_token};
use crate::engines::aws::login::{STS_REQUEST_BODY, signed_headers};
use crate::{TestResult, seconds};

/// The generic method of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Read,
    Write,
    Patch,
    List,
    Scan,
    Delete,
    Login,
}

type ResponseCheck = Box<dyn Fn(&[u8]) -> bool>;

/// A typed call and its generic equivalent.
pub struct Case {
    pub method: &'static str,
    pub message: &'static str,
    pub request: Vec<u8>,
    pub verb: Verb,
    pub path: &'static str,
    pub data: Value,
    /// Checks the encoded typed response, starting from the state of [`reset_secrets`].
    pub is_expected: ResponseCheck,
}

fn case<R: Rpc>(
    request: R,
    (verb, path, data): (Verb, &'static str, Value),
    is_expected: fn(R::Answer) -> bool,
) -> Case {
    Case {
        method: R::METHOD,
        message: R::MESSAGE,
        request: request.encode_to_vec(),
        verb,
        path,
        data,
        is_expected: Box::new(move |response| R::Answer::decode(response).is_ok_and(is_expected)),
    }
}

/// Stores `old/dir/app` in kv version 1, and `secret/dir/app` with a deleted version 1 and a
/// readable version 2.
pub async fn reset_secrets(root: &Caller) -> TestResult {
    root.call(request!(DeleteRequest { path: "secret/metadata/dir/app" })).await?;
    for (path, data) in [
        ("old/dir/app", json!({"a": "1"})),
        ("secret/data/dir/app", json!({"data": {"a": "1"}})),
        ("secret/data/dir/app", json!({"data": {"a": "2"}})),
        ("secret/delete/dir/app", json!({"versions": [1]})),
    ] {
        root.write(path, data).await?;
    }
    Ok(())
}

#[rustfmt::skip]
pub async fn kv(root: &Caller) -> TestResult<Vec<Case>> {
    use Verb::*;
    root.write("sys/mounts/secret", json!({"type": "kv-v2"})).await?;
    root.write("sys/mounts/old", json!({"type": "kv"})).await?;
    let (path, data) = ("dir/app", strings([("b", "3")]));
    Ok(vec![
        case(request!(GetSecretRequest { path: path, version: 2_u64 }),
            (Read, "secret/data/dir/app", json!({"version": 2})),
            |got| got.secret.is_some_and(|secret| secret.version == 2 && secret.data["a"] == "2")),
        case(request!(GetSecretRequest { mount: "old", path: path }),
            (Read, "old/dir/app", json!({})),
            |got| got.secret.is_some_and(|secret| secret.json == r#"{"a":"1"}"#)),
        case(request!(PutSecretRequest { path: path, data: data.clone() }),
            (Write, "secret/data/dir/app", json!({"data": {"b": "3"}})),
            |got| got.version == 3 && got.create_time.is_some()),
        case(request!(PutSecretRequest { mount: "old/", path: path, json: r#"{"b":3}"# }),
            (Write, "old/dir/app", json!({"b": 3})),
            |got| got.version == 0),
        case(request!(PatchSecretRequest { path: path, data: data, remove: vec!["a".to_owned()] }),
            (Patch, "secret/data/dir/app", json!({"data": {"a": null, "b": "3"}})),
            |got| got.version == 3),
        case(request!(ListSecretsRequest { path: "dir" }),
            (List, "secret/metadata/dir", json!({})),
            |got| got.keys == ["app"]),
        case(request!(ListSecretsRequest { mount: "old", path: "dir/", recursive: true }),
            (Scan, "old/dir", json!({})),
            |got| got.keys == ["app"]),
        case(request!(DeleteSecretRequest { path: path }),
            (Delete, "secret/data/dir/app", json!({})), |_| true),
        case(request!(DeleteSecretRequest { mount: "old", path: path }),
            (Delete, "old/dir/app", json!({})), |_| true),
        case(request!(DeleteSecretRequest { path: path, versions: [2_u64] }),
            (Write, "secret/delete/dir/app", json!({"versions": [2]})), |_| true),
        case(request!(UndeleteSecretRequest { path: path, versions: [1_u64] }),
            (Write, "secret/undelete/dir/app", json!({"versions": [1]})), |_| true),
        case(request!(DestroySecretRequest { path: path, versions: [1_u64, 2] }),
            (Write, "secret/destroy/dir/app", json!({"versions": [1, 2]})), |_| true),
        case(request!(DestroySecretRequest { path: path, all_versions: true }),
            (Delete, "secret/metadata/dir/app", json!({})), |_| true),
        case(request!(GetSecretMetadataRequest { path: path }),
            (Read, "secret/metadata/dir/app", json!({})),
            |got| got.current_version == 2 && got.versions[0].delete_time.is_some()),
    ])
}

#[rustfmt::skip]
pub async fn transit(root: &Caller) -> TestResult<Vec<Case>> {
    use Verb::Write;
    /// Not valid UTF-8.
    const RAW: &[u8] = b"\xff\0raw";
    root.write("sys/mounts/transit", json!({"type": "transit"})).await?;
    root.write("transit/keys/aes", json!({"derived": true})).await?;
    root.write("transit/keys/ec", json!({"type": "ecdsa-p256"})).await?;
    let (raw, context) = (STANDARD.encode(RAW), STANDARD.encode("c"));
    let plain = json!({"plaintext": raw, "context": context, "associated_data": raw});
    let signing = json!({"input": raw, "hash_algorithm": "sha2-384", "marshaling_algorithm": "jws"});
    let result = async |path, data: &Value, field: &str| {
        let data = root.write(path, data.clone()).await?;
        data[field].as_str().map(str::to_owned).ok_or_else(|| failure!("no {field}"))
    };
    let ciphertext = result("transit/encrypt/aes", &plain, "ciphertext").await?;
    let signature = result("transit/sign/ec", &signing, "signature").await?;
    let hmac = result("transit/hmac/aes", &json!({"input": raw}), "hmac").await?;
    let cipher = json!({"ciphertext": ciphertext, "context": context, "associated_data": raw});
    let options = request!(SignatureOptions {
        hash_algorithm: v1::HashAlgorithm::Sha2384,
        marshaling_algorithm: v1::MarshalingAlgorithm::Jws,
    });
    let mut verifying = signing.clone();
    verifying["signature"] = json!(signature);
    let item = request!(CiphertextItem { ciphertext: &ciphertext, context: "c", associated_data: RAW });
    Ok(vec![
        case(request!(EncryptRequest { key: "aes", plaintext: RAW, context: "c", associated_data: RAW }),
            (Write, "transit/encrypt/aes", plain.clone()),
            |got| got.ciphertext.starts_with("vault:v1:") && got.key_version == 1),
        case(request!(DecryptRequest { key: "aes", ciphertext: &ciphertext, context: "c", associated_data: RAW }),
            (Write, "transit/decrypt/aes", cipher.clone()),
            |got| got.plaintext == RAW),
        case(request!(RewrapCiphertextRequest { key: "aes", ciphertext: &ciphertext, context: "c", associated_data: RAW }),
            (Write, "transit/rewrap/aes", cipher.clone()),
            |got| got.ciphertext.starts_with("vault:v1:")),
        case(request!(SignRequest { key: "ec", input: RAW, options: options }),
            (Write, "transit/sign/ec", signing),
            |got| got.signature.starts_with("vault:v1:")),
        case(request!(VerifyRequest { key: "ec", input: RAW, signature: &signature, options: options }),
            (Write, "transit/verify/ec", verifying),
            |got| got.valid),
        case(request!(GenerateHmacRequest { key: "aes", input: RAW, hash_algorithm: v1::HashAlgorithm::Sha2512 }),
            (Write, "transit/hmac/aes", json!({"input": raw, "algorithm": "sha2-512"})),
            |got| got.hmac.len() == "vault:v1:".len() + 88),
        case(request!(GenerateDataKeyRequest { key: "aes", bits: 128_u32, context: "c" }),
            (Write, "transit/datakey/plaintext/aes", json!({"bits": 128, "context": context})),
            |got| got.plaintext.len() == 16),
        case(request!(GenerateDataKeyRequest { key: "aes", ciphertext_only: true, context: "c" }),
            (Write, "transit/datakey/wrapped/aes", json!({"context": context})),
            |got| got.plaintext.is_empty() && !got.ciphertext.is_empty()),
        case(request!(BatchEncryptRequest {
                key: "aes",
                items: [request!(PlaintextItem { plaintext: RAW, context: "c", associated_data: RAW })],
                key_version: 1_u32,
            }),
            (Write, "transit/encrypt/aes", json!({"batch_input": [plain], "key_version": 1})),
            |got| got.results[0].key_version == 1),
        case(request!(BatchDecryptRequest { key: "aes", items: [item.clone()] }),
            (Write, "transit/decrypt/aes", json!({"batch_input": [cipher]})),
            |got| got.results[0].plaintext == RAW),
        case(request!(BatchRewrapCiphertextRequest { key: "aes", items: [item] }),
            (Write, "transit/rewrap/aes", json!({"batch_input": [cipher]})),
            |got| got.results[0].ciphertext.starts_with("vault:v1:")),
        case(request!(BatchSignRequest { key: "ec", items: [request!(SignItem { input: RAW })] }),
            (Write, "transit/sign/ec", json!({"batch_input": [{"input": raw}]})),
            |got| got.results[0].signature.starts_with("vault:v1:")),
        case(request!(BatchVerifyRequest {
                key: "aes",
                items: [request!(VerifyItem { input: RAW, hmac: &hmac }), request!(VerifyItem { hmac: &hmac })],
            }),
            (Write, "transit/verify/aes",
                json!({"batch_input": [{"input": raw, "hmac": hmac}, {"input": "", "hmac": hmac}]})),
            |got| got.results[0].valid && !got.results[1].valid),
        case(request!(BatchGenerateHmacRequest { key: "aes", items: [request!(HmacItem { input: RAW })] }),
            (Write, "transit/hmac/aes", json!({"batch_input": [{"input": raw}]})),
            |got| got.results[0].hmac.starts_with("vault:v1:")),
    ])
}

/// The external systems that credentials and logins need.
pub struct ExternalSystems {
    database: Postgres,
    aws: Moto,
    github: FakeGitHub,
    kubernetes: FakeKubernetes,
}

impl ExternalSystems {
    pub async fn start(cluster: &ServerCluster, scenario: &Scenario) -> TestResult<Self> {
        Ok(Self {
            database: Postgres::start(&scenario.logs())?,
            aws: Moto::start(&scenario.logs())?,
            github: FakeGitHub::start(cluster, scenario, &["ann"]).await?,
            kubernetes: FakeKubernetes::start(cluster, scenario).await?,
        })
    }

    fn aws_config(&self) -> Value {
        json!({
            "access_key": self.aws.admin.id,
            "secret_key": self.aws.admin.secret,
            "iam_endpoint": self.aws.url(),
            "sts_endpoint": self.aws.url(),
        })
    }
}

#[rustfmt::skip]
pub async fn credentials(root: &Caller, systems: &ExternalSystems) -> TestResult<Vec<Case>> {
    use Verb::{Read, Write};
    /// The callers' tokens expire before the leases do.
    fn is_leased(lease: Option<v1::CredentialLease>) -> bool {
        lease.is_some_and(|lease| {
            !lease.lease_id.is_empty() && lease.lease_duration.is_some() && lease.token_expire_time.is_some()
        })
    }
    systems.database.sql("CREATE ROLE admin LOGIN SUPERUSER PASSWORD 'pw'; CREATE ROLE reports LOGIN")?;
    let url = format!("postgresql://{{{{username}}}}:{{{{password}}}}@{}/postgres?sslmode=disable", systems.database.address);
    let creation = r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"#;
    for (path, data) in [
        ("sys/mounts/database", json!({"type": "database"})),
        ("database/config/pg", json!({
            "plugin_name": "postgresql-database-plugin", "connection_url": url,
            "username": "admin", "password": "pw", "allowed_roles": "*",
        })),
        ("database/roles/app", json!({"db_name": "pg", "creation_statements": creation})),
        ("database/static-roles/reports", json!({"db_name": "pg", "username": "reports", "rotation_period": "1h"})),
        ("sys/mounts/aws", json!({"type": "aws"})),
        ("aws/config/root", systems.aws_config()),
        ("aws/roles/user", json!({"credential_type": "iam_user", "policy_arns": systems.aws.policy})),
        ("aws/roles/session", json!({"credential_type": "assumed_role", "role_arns": systems.aws.role})),
        ("sys/mounts/spiffe", json!({"type": "spiffe"})),
        ("spiffe/config", json!({"trust_domain": "example.org", "jwt_signing_algorithm": "ES256"})),
        ("spiffe/role/app", json!({"template": r#"{"sub": "/app"}"#})),
    ] {
        root.write(path, data).await?;
    }
    Ok(vec![
        case(request!(IssueDatabaseCredentialRequest { role: "app" }),
            (Read, "database/creds/app", json!({})),
            |got| got.username.starts_with("v-") && !got.password.is_empty() && is_leased(got.lease)),
        case(request!(GetStaticCredentialRequest { role: "reports" }),
            (Read, "database/static-creds/reports", json!({})),
            |got| got.credential.is_some_and(|got| {
                got.username == "reports" && !got.password.is_empty()
                    && got.rotation_period == seconds(3600) && got.last_rotation_time.is_some()
            })),
        case(request!(IssueAwsCredentialRequest { role: "user" }),
            (Read, "aws/creds/user", json!({})),
            |got| !got.secret_key.is_empty() && got.session_token.is_empty() && is_leased(got.lease)),
        case(request!(IssueAwsCredentialRequest { role: "session", sts: true, ttl: seconds(3000), role_session_name: "me" }),
            (Write, "aws/sts/session", json!({"ttl": 3000, "role_session_name": "me"})),
            |got| !got.session_token.is_empty() && got.arn.ends_with("/me") && is_leased(got.lease)),
        case(request!(IssueSvidRequest { role: "app" }),
            (Write, "spiffe/role/app/mintx509", json!({})),
            |got| got.spiffe_id == "spiffe://example.org/app" && got.certificate.contains("CERTIFICATE")
                && got.private_key.contains("PRIVATE KEY") && got.expire_time.is_some() && got.bundle_sequence > 0),
    ])
}

#[rustfmt::skip]
pub async fn logins(root: &Caller, cluster: &ServerCluster, systems: &ExternalSystems) -> TestResult<Vec<Case>> {
    use Verb::Login;
    fn is_token(auth: Option<v1::Auth>) -> bool {
        auth.is_some_and(|auth| !auth.client_token.is_empty())
    }
    for method in ["approle", "userpass", "github", "kubernetes", "jwt", "aws"] {
        root.write(&format!("sys/auth/{method}"), json!({"type": method})).await?;
    }
    let issuer_key = IssuerKey::generate("1")?;
    let ci_token = issuer_key.sign(json!({}))?;
    for (path, data) in [
        ("auth/jwt/config", json!({"jwt_validation_pubkeys": issuer_key.pem()})),
        ("auth/jwt/role/ci", json!({"role_type": "jwt", "user_claim": "sub", "bound_audiences": "tenure"})),
        ("auth/approle/role/app", json!({"role_id": "app-id"})),
        ("auth/approle/role/app/custom-secret-id", json!({"secret_id": "app-secret"})),
        ("sys/auth/cert", json!({"type": "cert"})),
        ("auth/cert/certs/nodes", json!({"certificate": cluster.ca.pem()})),
        ("auth/userpass/users/ann", json!({"password": "ann-password"})),
        ("auth/github/config", systems.github.config(&cluster.ca).parse()?),
        ("auth/kubernetes/config", json!({
            "kubernetes_host": systems.kubernetes.url(), "kubernetes_ca_cert": cluster.ca.pem(),
            "token_reviewer_jwt": "reviewer-1", "disable_local_ca_jwt": true,
        })),
        ("auth/kubernetes/role/shop", json!({
            "bound_service_account_names": "orders", "bound_service_account_namespaces": "shop",
        })),
        ("auth/aws/config/client", systems.aws_config()),
        ("auth/aws/role/admin", json!({"bound_iam_principal_arn": "arn:aws:iam::123456789012:user/admin"})),
    ] {
        root.write(path, data).await?;
    }
    let (jwt, url) = (pod_token("shop", "orders"), "https://sts.amazonaws.com/");
    let encoded_headers = signed_headers(&systems.aws.admin, "")?;
    let headers = STANDARD.decode(&encoded_headers)?;
    let headers: std::collections::BTreeMap<String, String> = serde_json::from_slice(&headers)?;
    Ok(vec![
        case(request!(LoginAppRoleRequest { role_id: "app-id", secret_id: "app-secret" }),
            (Login, "auth/approle/login", json!({"role_id": "app-id", "secret_id": "app-secret"})),
            |got| is_token(got.auth)),
        case(request!(LoginCertRequest { name: "nodes" }),
            (Login, "auth/cert/login", json!({"name": "nodes"})),
            |got| is_token(got.auth)),
        case(request!(LoginUserpassRequest { username: "ann", password: "ann-password" }),
            (Login, "auth/userpass/login/ann", json!({"password": "ann-password"})),
            |got| is_token(got.auth)),
        case(request!(LoginGithubRequest { token: "ghp_ann" }),
            (Login, "auth/github/login", json!({"token": "ghp_ann"})),
            |got| is_token(got.auth)),
        case(request!(LoginKubernetesRequest { role: "shop", jwt: &jwt }),
            (Login, "auth/kubernetes/login", json!({"role": "shop", "jwt": jwt})),
            |got| is_token(got.auth)),
        case(request!(LoginJwtRequest { role: "ci", jwt: &ci_token }),
            (Login, "auth/jwt/login", json!({"role": "ci", "jwt": ci_token})),
            |got| is_token(got.auth)),
        case(request!(LoginAwsRequest { role: "admin", url: url, body: STS_REQUEST_BODY, headers: headers }),
            (Login, "auth/aws/login", json!({
                "role": "admin", "iam_http_request_method": "POST", "iam_request_url": STANDARD.encode(url),
                "iam_request_body": STANDARD.encode(STS_REQUEST_BODY), "iam_request_headers": encoded_headers,
            })),
            |got| is_token(got.auth)),
    ])
}

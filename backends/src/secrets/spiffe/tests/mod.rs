mod denials;
mod minting;
mod names;
mod rotation;

use std::time::Duration;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use rustls_pki_types::{CertificateDer, UnixTime};
use tenure_core::{request_error::RequestError, types::TokenId};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use crate::{auth::userpass, jose::jws::UnverifiedToken, testing::*};

const BY_NAME: &str = r#"{"sub": "/service/{{identity.entity.name}}"}"#;

/// A mount with the role `app`, which names a service after its entity.
struct Fixture {
    cluster: TestCluster,
}

struct Service {
    token: TokenId,
    entity: String,
}

impl Fixture {
    fn new() -> Self {
        Self::on(TestCluster::new(1))
    }

    fn on(mut cluster: TestCluster) -> Self {
        cluster.mount("spiffe", &super::BACKEND);
        cluster.mount("auth/userpass", &userpass::BACKEND);
        cluster.write_policy(
            "service",
            r#"path "spiffe/role/*" { capabilities = ["update"] }"#,
        );

        let mut fixture = Self { cluster };
        let config = json!({
            "trust_domain": "spiffe://example.org",
            "jwt_signing_algorithm": "ES256",
            "jwt_issuer_url": "https://tenure.test",
        });
        fixture.write("spiffe/config", config);
        fixture.write("spiffe/role/app", json!({"template": BY_NAME}));
        fixture
    }

    fn write(&mut self, path: &str, data: Value) -> Value {
        self.cluster.write(path, data).unwrap()
    }

    fn refusal(&mut self, path: &str, data: Value) -> String {
        self.cluster.write(path, data).unwrap_err().to_string()
    }

    fn accessor(&self, method: &str) -> String {
        let tables = self.cluster.rows::<tenure_core::state::Mounts>();
        let mut mounts = tables.iter().flat_map(|table| table.value.iter());
        mounts
            .find(|mount| mount.backend == method)
            .unwrap()
            .accessor
            .clone()
    }

    /// Logs in as a user, and gives its entity the same name.
    fn log_in(&mut self, name: &str) -> Service {
        let user = json!({"password": "a", "token_policies": "service", "token_ttl": "700h"});
        self.write(&format!("auth/userpass/users/{name}"), user);
        let path = format!("auth/userpass/login/{name}");
        let token = self
            .cluster
            .log_in(&path, json!({"password": "a"}))
            .unwrap()
            .id;

        let alias = json!({"alias_name": name, "alias_mount_accessor": self.accessor("userpass")});
        let entity = text(&self.write("identity/lookup/entity", alias)["id"]).to_owned();
        self.write(
            &format!("identity/entity/id/{entity}"),
            json!({"name": name}),
        );
        Service { token, entity }
    }

    fn mint(&mut self, service: &Service, kind: &str, data: Value) -> Result<Value, RequestError> {
        let (path, body) = (format!("spiffe/role/app/mint{kind}"), data.to_string());
        let request = TestRequest::Write(body.as_bytes());
        self.cluster
            .request_as(&service.token, &path, request)
            .map(reply_json)
    }

    fn x509(&mut self, service: &Service) -> Value {
        self.mint(service, "x509", json!({})).unwrap()
    }

    fn jwt(&mut self, service: &Service) -> String {
        text(&self.mint(service, "jwt", json!({"audience": "a"})).unwrap()["token"]).to_owned()
    }

    fn trust(&mut self) -> Value {
        self.cluster.read("spiffe/trust/current").unwrap()
    }

    /// Returns whether a TLS library accepts the certificate now, for both sides of a connection.
    fn is_trusted(&self, svid: &Value, trust: &Value) -> bool {
        let cas: Vec<_> = list(&trust["x509_authorities"]).iter().map(der).collect();
        let anchors: Vec<_> = cas
            .iter()
            .map(|ca| anchor_from_trusted_cert(ca).unwrap())
            .collect();
        let now = UnixTime::since_unix_epoch(Duration::from_millis(self.cluster.now.get()));

        let leaf = der(&svid["certificate"]);
        let leaf = EndEntityCert::try_from(&leaf).unwrap();
        [KeyUsage::server_auth(), KeyUsage::client_auth()]
            .iter()
            .all(|usage| {
                leaf.verify_for_usage(ALL_VERIFICATION_ALGS, &anchors, &[], now, usage, None, None)
                    .is_ok()
            })
    }

    /// Returns the claims of a JWT that the published keys verify.
    fn verify(&mut self, token: &str) -> Option<Value> {
        let keys = self.public("spiffe/.well-known/keys");
        UnverifiedToken::parse(token, &[])
            .ok()?
            .verify_with_jwks(list(&keys["keys"]))
    }

    fn public(&mut self, path: &str) -> Value {
        let reply = self.cluster.read_with(path, json!({})).unwrap();
        serde_json::from_slice(&reply.raw.unwrap().body).unwrap()
    }

    /// Applies the watched list as a service does.
    fn is_denied(&mut self, svid: &Value) -> bool {
        let trust = self.trust();
        [&svid["spiffe_id"], &svid["entity_id"]]
            .into_iter()
            .any(|id| {
                let entry = list(&trust["denials"])
                    .iter()
                    .rfind(|entry| entry["id"] == *id);
                entry.is_some_and(|entry| {
                    entry["before"]
                        .as_u64()
                        .is_none_or(|before| svid["sequence"].as_u64().unwrap() < before)
                })
            })
    }

    fn wait(&mut self, seconds: u64) {
        self.cluster.advance_seconds(seconds);
        self.cluster.run_periodic("spiffe");
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

fn der(pem: &Value) -> CertificateDer<'static> {
    pem::parse(text(pem)).unwrap().into_contents().into()
}

fn header(token: &str) -> Value {
    let (header, _) = token.split_once('.').unwrap();
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header).unwrap()).unwrap()
}

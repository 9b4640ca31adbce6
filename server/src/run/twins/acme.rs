//! The ACME content of a namespace, which needs signed requests.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use super::{
    openapi,
    server::{ROOT_TOKEN, Server},
    twin::Twin,
};

/// Registers an account with an order, and sets the variables `acme_account` and `renewal_id`.
pub async fn add_content(server: &Server, twin: &mut Twin<'_>) {
    let key = Ed25519KeyPair::generate().unwrap();
    let post = async |path: &str, mut header: Value, payload: Value| {
        let read = openapi::request("GET", "pki/acme/new-nonce", String::new());
        let nonce = server.send(twin.name, ROOT_TOKEN, read).await;
        header["alg"] = "EdDSA".into();
        header["nonce"] = nonce.headers["replay-nonce"].to_str().unwrap().into();
        header["url"] = twin.expand(&format!("http://<canary>/v1/{path}")).into();

        let [protected, payload] =
            [header, payload].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signature = key.sign(format!("{protected}.{payload}").as_bytes());
        let signature = URL_SAFE_NO_PAD.encode(signature);
        let body = json!({"protected": protected, "payload": payload, "signature": signature});

        let write = openapi::request("POST", path, body.to_string());
        let response = server.send(twin.name, ROOT_TOKEN, write).await;
        assert!(response.is_success, "{}: {path}: {response}", twin.name);
        response.headers["location"].to_str().unwrap().to_owned()
    };

    let public_key = URL_SAFE_NO_PAD.encode(key.public_key());
    let header = json!({"jwk": {"kty": "OKP", "crv": "Ed25519", "x": public_key}});
    let url = post("pki/acme/new-account", header, json!({})).await;
    let order = json!({"identifiers": [{"type": "dns", "value": "app.test"}]});
    post("pki/acme/new-order", json!({"kid": url}), order).await;

    // The key identifier is wrong, but it is compared only after the certificate has been read.
    let serial = hex::decode(twin.variables["serial"].replace(':', "")).unwrap();
    let renewal_id = format!("AA.{}", URL_SAFE_NO_PAD.encode(serial));
    let (_, account) = url.rsplit_once('/').unwrap();
    twin.variables.extend([
        ("acme_account".to_owned(), account.to_owned()),
        ("renewal_id".to_owned(), renewal_id),
    ]);
}

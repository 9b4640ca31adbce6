//! Tests of the formats that only migrated data has. The fixture has backups from Vault 2.0.1 and
//! OpenBao 2.7.2, and outputs that those servers produced with the keys.

use base64::{Engine, engine::general_purpose::STANDARD};

use super::*;

/// Restores the fixture's keys, and returns each check as its path, request and response.
fn restore(cluster: &mut TestCluster) -> Vec<(String, Value, Value)> {
    let fixture: Vec<Value> = serde_json::from_str(include_str!("old_data.json")).unwrap();
    let mut checks = Vec::new();
    for key in fixture {
        let name = text(&key, "key");
        let backup = json!({ "backup": key["backup"] });
        cluster.write(&format!("t/restore/{name}"), backup).unwrap();
        for check in key["checks"].as_array().unwrap() {
            let path = format!("t/{}/{name}", check[0].as_str().unwrap());
            checks.push((path, check[1].clone(), check[2].clone()));
        }
    }
    checks
}

#[test]
fn old_ciphertexts_signatures_and_hmacs_are_accepted() {
    let mut cluster = transit_cluster(1);
    let checks = restore(&mut cluster);
    assert_eq!(checks.len(), 31);
    for (path, request, expected) in checks {
        let response = cluster.write(&path, request.clone());
        let response = response.unwrap_or_else(|error| panic!("{path} {request}: {error}"));
        match expected {
            Value::Null => assert_eq!(
                decrypt(&mut cluster, "vault-rsa", &text(&response, "ciphertext")),
                HELLO
            ),
            expected => assert_eq!(response, expected, "{path} {request}"),
        }
    }
    assert_eq!(cluster.read("t/keys/vault-hmac").unwrap()["type"], "hmac");
}

#[test]
fn altered_rsa_signatures_are_invalid() {
    let mut cluster = transit_cluster(2);
    let checks = restore(&mut cluster).into_iter();
    for (path, request, _) in checks.filter(|(path, ..)| path == "t/verify/vault-rsa") {
        let signature = STANDARD
            .decode(&text(&request, "signature")["vault:v1:".len()..])
            .unwrap();
        let mut flipped = signature.clone();
        flipped[255] ^= 1;
        let padded = [&[0], signature.as_slice()].concat();
        let signatures = [flipped, padded, vec![0; 256], vec![0xff; 256], vec![1]];
        let signatures =
            signatures.map(|bytes| ("signature", format!("vault:v1:{}", STANDARD.encode(bytes))));
        let mut changes = Vec::from(signatures);
        changes.push(("input", "b3RoZXI=".to_owned()));
        if request["signature_algorithm"] != "pkcs1v15" {
            changes.push(("salt_length", "3".to_owned()));
        }
        for (field, value) in changes {
            let mut request = request.clone();
            request[field] = value.into();
            let response = cluster.write(&path, request.clone()).unwrap();
            assert_eq!(response["valid"], false, "{request}");
        }
    }
}

#[test]
fn pkcs1_padding_needs_an_exportable_rsa_key() {
    let mut cluster = transit_cluster(3);
    for options in [
        json!({"type": "rsa-2048"}),
        json!({"type": "aes256-gcm96", "exportable": true}),
    ] {
        let name = text(&options, "type");
        cluster.write(&format!("t/keys/{name}"), options).unwrap();
        let request =
            json!({"ciphertext": encrypt(&mut cluster, &name), "padding_scheme": "pkcs1v15"});
        let error = cluster
            .write(&format!("t/decrypt/{name}"), request)
            .unwrap_err();
        assert!(error.to_string().contains("exportable RSA key"), "{error}");
    }
}

//! Tests of key management and key versions.

use tenure_core::state::{ExpirationHolds, Txn};

use super::*;

#[test]
fn key_types_support_their_advertised_operations() {
    let mut cluster = transit_cluster(1);
    // Skip the larger RSA keys, which take seconds to generate and differ only in size.
    for key_type in crate::secrets::transit::key_type::TYPES {
        if ["rsa-3072", "rsa-4096"].contains(&key_type) {
            continue;
        }
        let path = format!("t/keys/{key_type}");
        let key_size = if key_type == "hmac" { 64 } else { 0 };
        let new = json!({"type": key_type, "key_size": key_size});
        let key = cluster.write(&path, new).unwrap();
        assert_eq!(key, cluster.read(&path).unwrap());
        assert_eq!(key["type"], key_type);
        let encrypts = cluster.write(
            &format!("t/encrypt/{key_type}"),
            json!({"plaintext": HELLO}),
        );
        assert_eq!(key["supports_encryption"], encrypts.is_ok(), "{key_type}");
        if let Ok(encrypted) = encrypts {
            let encrypted = text(&encrypted, "ciphertext");
            assert_eq!(decrypt(&mut cluster, key_type, &encrypted), HELLO);
        }
        let signed = cluster.write(&format!("t/sign/{key_type}"), json!({"input": HELLO}));
        assert_eq!(key["supports_signing"], signed.is_ok(), "{key_type}");
        let Ok(signed) = signed else { continue };
        for (input, valid) in [(HELLO, true), ("aGVsbG9v", false)] {
            let request = json!({"input": input, "signature": signed["signature"]});
            let verified = cluster.write(&format!("t/verify/{key_type}"), request);
            assert_eq!(verified.unwrap(), json!({"valid": valid}), "{key_type}");
        }
    }
    for key_size in [0, 31, 513] {
        let new = json!({"type": "hmac", "key_size": key_size});
        assert_eq!(
            reason(cluster.write("t/keys/none", new)),
            "INVALID_ARGUMENT"
        );
    }
    let key_names = cluster.list("t/keys").unwrap();
    assert_eq!(key_names.len(), 10);
}

#[test]
fn old_versions_decrypt_until_disallowed() {
    let mut cluster = transit_cluster(2);
    cluster.write("t/keys/k", json!({})).unwrap();
    let ciphertexts: Vec<_> = (1..=3)
        .map(|version| {
            let ciphertexts = encrypt(&mut cluster, "k");
            assert!(ciphertexts.starts_with(&format!("vault:v{version}:")));
            cluster.write("t/keys/k/rotate", json!({})).unwrap();
            ciphertexts
        })
        .collect();
    let configure = |cluster: &mut TestCluster, config: Value| {
        let changed = cluster.write("t/keys/k/config", config);
        changed.err().map(|error| error.to_string())
    };
    let trim = |cluster: &mut TestCluster, version: u32| {
        let trimmed = cluster.write("t/keys/k/trim", json!({"min_available_version": version}));
        reason(trimmed)
    };
    assert!(configure(&mut cluster, json!({"min_decryption_version": 5})).is_some());
    assert_eq!(
        configure(&mut cluster, json!({"min_decryption_version": 2})),
        None
    );
    assert!(decrypt(&mut cluster, "k", &ciphertexts[0]).contains("too old"));
    let unreadable = json!({"plaintext": HELLO, "key_version": 1});
    assert_eq!(
        reason(cluster.write("t/encrypt/k", unreadable)),
        "INVALID_ARGUMENT"
    );
    assert_eq!(decrypt(&mut cluster, "k", &ciphertexts[1]), HELLO);
    assert!(configure(&mut cluster, json!({"min_encryption_version": 1})).is_some());

    // Versions that may still be used cannot be trimmed.
    assert_eq!(trim(&mut cluster, 2), "INVALID_ARGUMENT");
    assert_eq!(
        configure(&mut cluster, json!({"min_encryption_version": 3})),
        None
    );
    assert_eq!(trim(&mut cluster, 3), "INVALID_ARGUMENT");
    assert_eq!(trim(&mut cluster, 2), "OK");
    assert_eq!(trim(&mut cluster, 1), "INVALID_ARGUMENT");
    assert!(configure(&mut cluster, json!({"min_decryption_version": 1})).is_some());
    assert_eq!(decrypt(&mut cluster, "k", &ciphertexts[1]), HELLO);
    let rewrapped = cluster.write("t/rewrap/k", json!({"ciphertext": ciphertexts[1]}));
    let rewrapped = text(&rewrapped.unwrap(), "ciphertext");
    assert!(rewrapped.starts_with("vault:v4:"));
    assert_eq!(decrypt(&mut cluster, "k", &rewrapped), HELLO);

    let refused = cluster.delete("t/keys/k").unwrap_err().to_string();
    assert!(refused.contains("deletion is not allowed"), "{refused}");
    assert_eq!(
        configure(&mut cluster, json!({"deletion_allowed": true})),
        None
    );
    cluster.delete("t/keys/k").unwrap();
    assert_eq!(reason(cluster.read("t/keys/k")), "SECRET_NOT_FOUND");
    assert!(cluster.rows::<tenure_core::state::BackendRows>().is_empty());
}

/// Writing nothing is what allows a standby to serve these endpoints.
#[test]
fn crypto_endpoints_write_nothing() {
    let mut cluster = transit_cluster(3);
    cluster.write("t/keys/k", json!({})).unwrap();
    cluster
        .write("t/keys/s", json!({"type": "rsa-2048"}))
        .unwrap();
    let ciphertext = encrypt(&mut cluster, "k");
    let signature = cluster.write("t/sign/s", json!({"input": HELLO})).unwrap();
    let before = cluster.store.records().clone();
    let body = json!({
        "plaintext": HELLO, "input": HELLO, "ciphertext": ciphertext, "signature": signature["signature"],
    });
    let mut paths = Vec::new();
    for endpoint in BACKEND
        .endpoints
        .iter()
        .filter(|endpoint| endpoint.runs_on_standby)
    {
        let key = match endpoint.path {
            path if path.starts_with("sign") || path.starts_with("verify") => "s",
            _ => "k",
        };
        let path = endpoint
            .path
            .replace("{name}", key)
            .replace("{kind}", "wrapped");
        let path = path
            .replace("{algorithm}", "sha2-512")
            .replace("{source}", "all");
        let path = path.replace("{bytes}", "8");
        let mut body = body.clone();
        body.as_object_mut()
            .unwrap()
            .retain(|name, _| endpoint.has_field(name));
        let done = cluster.write(&format!("t/{path}"), body);
        done.unwrap_or_else(|error| panic!("the request to {path} failed: {error}"));
        assert!(
            *cluster.store.records() == before,
            "{path} modified the store"
        );
        paths.push(path);
    }
    assert_eq!(paths.len(), 15);
}

#[test]
fn keys_rotate_automatically_when_due() {
    let mut cluster = transit_cluster(4);
    let names = ["a", "b", "c", "d", "often"];
    for name in names {
        let period = if name == "often" { "1h" } else { "2h" };
        let new = json!({"auto_rotate_period": period, "exportable": true});
        cluster.write(&format!("t/keys/{name}"), new).unwrap();
    }
    cluster.write("t/keys/never", json!({})).unwrap();
    let disable_rotation = json!({"auto_rotate_period": 0});
    cluster.write("t/keys/d/config", disable_rotation).unwrap();
    let versions = |cluster: &mut TestCluster| {
        cluster.run_periodic("t");
        // Using a key that is due does not trigger or wait for its rotation.
        ["a", "b", "c", "d", "often", "never"].map(|name| encrypt(cluster, name)[7..8].to_owned())
    };
    assert_eq!(versions(&mut cluster).concat(), "111111");
    cluster.advance_seconds(3_599);
    assert_eq!(versions(&mut cluster).concat(), "111111");
    cluster.advance_seconds(1);
    assert!(encrypt(&mut cluster, "often").starts_with("vault:v1:"));
    assert_eq!(versions(&mut cluster).concat(), "111121");
    cluster.advance_seconds(3_600);
    assert_eq!(versions(&mut cluster).concat(), "222131");
    // Keys that are rotated in the same transaction get different material.
    let key = |cluster: &mut TestCluster, name: &str| {
        let keys = cluster.read(&format!("t/export/encryption-key/{name}"));
        text(&keys.unwrap()["keys"], "2")
    };
    assert_ne!(key(&mut cluster, "a"), key(&mut cluster, "b"));
}

#[test]
fn automatic_rotation_waits_while_expiration_is_held() {
    let mut cluster = transit_cluster(4);
    let key = json!({"auto_rotate_period": "1h"});
    cluster.write("t/keys/a", key).unwrap();
    cluster.advance_seconds(3_600);

    let mut hold = Txn::default();
    hold.insert_plain::<ExpirationHolds>(&(), &cluster.now)
        .unwrap();
    let mut resume = Txn::default();
    resume.delete::<ExpirationHolds>(&());

    for (txn, prefix) in [(hold, "vault:v1:"), (resume, "vault:v2:")] {
        cluster.store.commit(txn.into_ops());
        cluster.run_periodic("t");

        assert!(encrypt(&mut cluster, "a").starts_with(prefix));
    }
}

#[test]
fn export_requires_exportable_key() {
    let mut cluster = transit_cluster(5);
    cluster
        .write("t/keys/k", json!({"type": "ecdsa-p256"}))
        .unwrap();
    for path in ["t/export/signing-key/k", "t/export/hmac-key/k"] {
        assert_eq!(reason(cluster.read(path)), "INVALID_ARGUMENT", "{path}");
    }
    assert_eq!(
        reason(cluster.read("t/backup/k")),
        "TRANSIT_BACKUP_DISALLOWED"
    );
    let public = cluster.read("t/export/public-key/k").unwrap();
    let public = text(&public["keys"], "1");
    assert!(public.starts_with("-----BEGIN PUBLIC KEY-----\n"));
    cluster
        .write("t/keys/k/config", json!({"exportable": true}))
        .unwrap();
    // `exportable` cannot be disabled again.
    cluster
        .write("t/keys/k/config", json!({"exportable": false}))
        .unwrap();
    let private = cluster.read("t/export/signing-key/k/latest").unwrap();
    let private = text(&private["keys"], "1");
    assert!(private.starts_with("-----BEGIN EC PRIVATE KEY-----\n"));
    assert_eq!(
        reason(cluster.read("t/export/signing-key/k/2")),
        "INVALID_ARGUMENT"
    );
    assert_eq!(
        reason(cluster.read("t/backup/k")),
        "TRANSIT_BACKUP_DISALLOWED"
    );
}

#[test]
fn the_cache_size_is_stored() {
    let mut cluster = transit_cluster(6);
    assert_eq!(cluster.read("t/cache-config").unwrap(), json!({"size": 0}));
    cluster
        .write("t/cache-config", json!({"size": 10}))
        .unwrap();
    for size in [-1, 1, 9] {
        assert_eq!(
            reason(cluster.write("t/cache-config", json!({"size": size}))),
            "INVALID_ARGUMENT"
        );
    }
    cluster
        .write("t/config/keys", json!({"disable_upsert": true}))
        .unwrap();
    assert_eq!(cluster.read("t/cache-config").unwrap(), json!({"size": 10}));
    cluster.write("t/cache-config", json!({})).unwrap();
    assert_eq!(cluster.read("t/cache-config").unwrap(), json!({"size": 0}));
    assert_eq!(
        cluster.read("t/config/keys").unwrap()["disable_upsert"],
        true
    );
}

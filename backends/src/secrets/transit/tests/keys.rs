//! Tests of key management and key versions.

use super::*;

#[test]
fn key_types_support_their_advertised_operations() {
    let mut world = cluster(1);
    // Skip the larger RSA keys, which take seconds to generate and differ only in size.
    for key_type in crate::secrets::transit::key_type::TYPES {
        if ["rsa-3072", "rsa-4096"].contains(&key_type) {
            continue;
        }
        let path = format!("t/keys/{key_type}");
        let key_size = if key_type == "hmac" { 64 } else { 0 };
        let new = json!({"type": key_type, "key_size": key_size});
        let key = world.write(&path, new).unwrap();
        assert_eq!(key, world.read(&path).unwrap());
        assert_eq!(key["type"], key_type);
        let encrypts = world.write(
            &format!("t/encrypt/{key_type}"),
            json!({"plaintext": HELLO}),
        );
        assert_eq!(key["supports_encryption"], encrypts.is_ok(), "{key_type}");
        if let Ok(encrypted) = encrypts {
            let encrypted = text(&encrypted, "ciphertext");
            assert_eq!(decrypt(&mut world, key_type, &encrypted), HELLO);
        }
        let signed = world.write(&format!("t/sign/{key_type}"), json!({"input": HELLO}));
        assert_eq!(key["supports_signing"], signed.is_ok(), "{key_type}");
        let Ok(signed) = signed else { continue };
        for (input, valid) in [(HELLO, true), ("aGVsbG9v", false)] {
            let request = json!({"input": input, "signature": signed["signature"]});
            let verified = world.write(&format!("t/verify/{key_type}"), request);
            assert_eq!(verified.unwrap(), json!({"valid": valid}), "{key_type}");
        }
    }
    for key_size in [0, 31, 513] {
        let new = json!({"type": "hmac", "key_size": key_size});
        assert_eq!(reason(world.write("t/keys/none", new)), "INVALID_ARGUMENT");
    }
    let lists = world.list("t/keys").unwrap();
    assert_eq!(lists.len(), 9);
}

#[test]
fn old_versions_decrypt_until_disallowed() {
    let mut world = cluster(2);
    world.write("t/keys/k", json!({})).unwrap();
    let ciphertexts: Vec<_> = (1..=3)
        .map(|version| {
            let ciphertexts = encrypt(&mut world, "k");
            assert!(ciphertexts.starts_with(&format!("vault:v{version}:")));
            world.write("t/keys/k/rotate", json!({})).unwrap();
            ciphertexts
        })
        .collect();
    let configure = |world: &mut TestCluster, config: Value| {
        let changed = world.write("t/keys/k/config", config);
        changed.err().map(|error| error.to_string())
    };
    let trim = |world: &mut TestCluster, version: u32| {
        let trimmed = world.write("t/keys/k/trim", json!({"min_available_version": version}));
        reason(trimmed)
    };
    assert!(configure(&mut world, json!({"min_decryption_version": 5})).is_some());
    assert_eq!(
        configure(&mut world, json!({"min_decryption_version": 2})),
        None
    );
    assert!(decrypt(&mut world, "k", &ciphertexts[0]).contains("too old"));
    let unreadable = json!({"plaintext": HELLO, "key_version": 1});
    assert_eq!(
        reason(world.write("t/encrypt/k", unreadable)),
        "INVALID_ARGUMENT"
    );
    assert_eq!(decrypt(&mut world, "k", &ciphertexts[1]), HELLO);
    assert!(configure(&mut world, json!({"min_encryption_version": 1})).is_some());

    // Versions that may still be used cannot be trimmed.
    assert_eq!(trim(&mut world, 2), "INVALID_ARGUMENT");
    assert_eq!(
        configure(&mut world, json!({"min_encryption_version": 3})),
        None
    );
    assert_eq!(trim(&mut world, 3), "INVALID_ARGUMENT");
    assert_eq!(trim(&mut world, 2), "OK");
    assert_eq!(trim(&mut world, 1), "INVALID_ARGUMENT");
    assert!(configure(&mut world, json!({"min_decryption_version": 1})).is_some());
    assert_eq!(decrypt(&mut world, "k", &ciphertexts[1]), HELLO);
    let again = world.write("t/rewrap/k", json!({"ciphertext": ciphertexts[1]}));
    let again = text(&again.unwrap(), "ciphertext");
    assert!(again.starts_with("vault:v4:"));
    assert_eq!(decrypt(&mut world, "k", &again), HELLO);

    let refused = world.delete("t/keys/k").unwrap_err().to_string();
    assert!(refused.contains("deletion is not allowed"), "{refused}");
    assert_eq!(
        configure(&mut world, json!({"deletion_allowed": true})),
        None
    );
    world.delete("t/keys/k").unwrap();
    assert_eq!(reason(world.read("t/keys/k")), "SECRET_NOT_FOUND");
    assert!(world.rows::<tenure_core::state::BackendRows>().is_empty());
}

/// Writing nothing is what allows a standby to serve these endpoints.
#[test]
fn crypto_endpoints_write_nothing() {
    let mut world = cluster(3);
    world.write("t/keys/k", json!({})).unwrap();
    world
        .write("t/keys/s", json!({"type": "rsa-2048"}))
        .unwrap();
    let ciphertext = encrypt(&mut world, "k");
    let signature = world.write("t/sign/s", json!({"input": HELLO})).unwrap();
    let before = world.store.records().clone();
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
        let done = world.write(&format!("t/{path}"), body.clone());
        done.unwrap_or_else(|error| panic!("the request to {path} failed: {error}"));
        assert!(
            *world.store.records() == before,
            "{path} modified the store"
        );
        paths.push(path);
    }
    assert_eq!(paths.len(), 15);
}

#[test]
fn keys_rotate_automatically_when_due() {
    let mut world = cluster(4);
    let names = ["a", "b", "c", "d", "often"];
    for name in names {
        let period = if name == "often" { "1h" } else { "2h" };
        let new = json!({"auto_rotate_period": period, "exportable": true});
        world.write(&format!("t/keys/{name}"), new).unwrap();
    }
    world.write("t/keys/never", json!({})).unwrap();
    let none = json!({"auto_rotate_period": 0});
    world.write("t/keys/d/config", none).unwrap();
    let versions = |world: &mut TestCluster| {
        world.run_periodic("t");
        // Using a key that is due does not trigger or wait for its rotation.
        ["a", "b", "c", "d", "often", "never"].map(|name| encrypt(world, name)[7..8].to_owned())
    };
    assert_eq!(versions(&mut world).concat(), "111111");
    world.advance_seconds(3_599);
    assert_eq!(versions(&mut world).concat(), "111111");
    world.advance_seconds(1);
    assert!(encrypt(&mut world, "often").starts_with("vault:v1:"));
    assert_eq!(versions(&mut world).concat(), "111121");
    world.advance_seconds(3_600);
    assert_eq!(versions(&mut world).concat(), "222131");
    // Keys that are rotated in the same transaction get different material.
    let key = |world: &mut TestCluster, name: &str| {
        let keys = world.read(&format!("t/export/encryption-key/{name}"));
        text(&keys.unwrap()["keys"], "2")
    };
    assert_ne!(key(&mut world, "a"), key(&mut world, "b"));
}

#[test]
fn export_requires_exportable_key() {
    let mut world = cluster(5);
    world
        .write("t/keys/k", json!({"type": "ecdsa-p256"}))
        .unwrap();
    for path in [
        "t/export/signing-key/k",
        "t/export/hmac-key/k",
        "t/backup/k",
    ] {
        assert_eq!(reason(world.read(path)), "INVALID_ARGUMENT", "{path}");
    }
    let public = world.read("t/export/public-key/k").unwrap();
    let public = text(&public["keys"], "1");
    assert!(public.starts_with("-----BEGIN PUBLIC KEY-----\n"));
    world
        .write("t/keys/k/config", json!({"exportable": true}))
        .unwrap();
    // `exportable` cannot be disabled again.
    world
        .write("t/keys/k/config", json!({"exportable": false}))
        .unwrap();
    let private = world.read("t/export/signing-key/k/latest").unwrap();
    let private = text(&private["keys"], "1");
    assert!(private.starts_with("-----BEGIN EC PRIVATE KEY-----\n"));
    assert_eq!(
        reason(world.read("t/export/signing-key/k/2")),
        "INVALID_ARGUMENT"
    );
    assert_eq!(reason(world.read("t/backup/k")), "INVALID_ARGUMENT");
}

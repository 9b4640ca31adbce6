//! Tests of backups and of compatibility with OpenBao 2.7.2. The fixture has its backups of each
//! key type, and outputs produced with those keys.

use base64::{Engine, engine::general_purpose::STANDARD};

use super::*;

#[test]
fn what_openbao_made_is_read_here() {
    let made: Vec<Value> = serde_json::from_str(include_str!("openbao.json")).unwrap();
    assert_eq!(made.len(), 13);
    let mut world = world(1);
    for made in made {
        let name = text(&made, "key");
        let backup = json!({ "backup": made["backup"] });
        world.write(&format!("t/restore/{name}"), backup).unwrap();
        for check in made["checks"].as_array().unwrap() {
            // The operation, optionally followed by `|` and a path suffix after the key name.
            let done = check[0].as_str().unwrap();
            let path = match done.split_once('|') {
                Some((verb, behind)) => format!("t/{verb}/{name}{behind}"),
                None if done == "config" => format!("t/keys/{name}/config"),
                None => format!("t/{done}/{name}"),
            };
            let answer = world.write(&path, check[1].clone());
            let answer = answer.unwrap_or_else(|refusal| panic!("{path}: {refusal}"));
            if !check[2].is_null() {
                assert_eq!(answer, check[2], "{path} {}", check[1]);
            }
        }
    }
}

#[test]
fn a_backup_is_the_key_with_all_its_versions() {
    let mut world = world(2);
    for key_type in ["aes256-gcm96", "ecdsa-p521", "ed25519", "rsa-2048", "hmac"] {
        let mut may = json!({"type": key_type, "exportable": true, "allow_plaintext_backup": true});
        if key_type == "hmac" {
            may["key_size"] = 32.into();
        }
        world.write(&format!("t/keys/{key_type}"), may).unwrap();
        if key_type != "rsa-2048" {
            let rotated = world.write(&format!("t/keys/{key_type}/rotate"), json!({}));
            rotated.unwrap();
        }
        let mut backup = world.read(&format!("t/backup/{key_type}")).unwrap();
        let again = world.write("t/restore", backup.clone());
        assert!(again.unwrap_err().to_string().contains("already exists"));
        backup["force"] = true.into();
        world.write("t/restore/copy", backup).unwrap();
        let part = match key_type {
            "aes256-gcm96" => "encryption-key",
            "hmac" => "hmac-key",
            _ => "signing-key",
        };
        let mut keys = |name: &str| {
            let paths = [format!("t/export/{part}/{name}"), format!("t/keys/{name}")];
            paths.map(|path| world.read(&path).unwrap()["keys"].clone())
        };
        assert_eq!(keys(key_type), keys("copy"), "{key_type}");
    }
}

#[test]
fn what_is_no_backup_is_refused() {
    let mut world = world(3);
    let may = json!({"type": "ecdsa-p256", "exportable": true, "allow_plaintext_backup": true});
    world.write("t/keys/a", may).unwrap();
    let backup = text(&world.read("t/backup/a").unwrap(), "backup");
    let whole = String::from_utf8(crate::json::base64(&backup).unwrap()).unwrap();
    let digits = "9".repeat(500_000);
    for (from, to) in [
        ("{\"policy\"", "{\"polity\""),
        ("{\"policy\"", "[\"policy\""),
        ("\"type\":1", "\"type\":6"),
        ("\"type\":1", "\"type\":11"),
        ("\"latest_version\":1", "\"latest_version\":4294967295"),
        ("\"latest_version\":1", "\"latest_version\":0"),
        ("\"hmac_key\":\"", "\"hmac_key\":\"%"),
        ("\"min_available_version\":0", "\"min_available_version\":2"),
        ("\"ec_d\":", "\"ec_d\":1"),
        ("\"ec_d\":", &format!("\"ec_d\":{digits}")),
        ("\"ec_d\"", "\"ec_e\""),
        ("\"vault:", "\"vault:"),
    ] {
        let other = whole.replacen(from, to, 1);
        let changed = other != whole;
        let other = STANDARD.encode(&other);
        let restored = world.write("t/restore/b", json!({ "backup": other }));
        assert_eq!(reason(restored) == "OK", !changed, "{from} {to:.40}");
    }
    for backup in ["", "%", "e30=", "AAAA"] {
        let restored = world.write("t/restore/c", json!({ "backup": backup }));
        assert_eq!(reason(restored), "INVALID_ARGUMENT", "{backup}");
    }
}

/// OpenBao expects the archive to exclude trimmed versions.
#[test]
fn a_backup_of_a_trimmed_key_says_where_its_archive_begins() {
    let mut world = world(4);
    let may = json!({"exportable": true, "allow_plaintext_backup": true});
    world.write("t/keys/a", may).unwrap();
    for _ in 0..3 {
        world.write("t/keys/a/rotate", json!({})).unwrap();
    }
    let versions = json!({"min_decryption_version": 3, "min_encryption_version": 3});
    world.write("t/keys/a/config", versions).unwrap();
    let trim = json!({"min_available_version": 3});
    world.write("t/keys/a/trim", trim).unwrap();
    let sealed = encrypt(&mut world, "a");
    let backup = text(&world.read("t/backup/a").unwrap(), "backup");
    let whole = String::from_utf8(crate::json::base64(&backup).unwrap()).unwrap();
    assert!(
        whole.contains(r#""archive_version":2,"archive_min_version":3,"#),
        "{whole}"
    );
    let restored = world.write("t/restore/b", json!({ "backup": backup }));
    restored.unwrap();
    assert_eq!(decrypt(&mut world, "b", &sealed), HELLO);
    // A key with an invalid name could never be deleted.
    let named = STANDARD.encode(whole.replace(r#""name":"a""#, r#""name":"..""#));
    assert_eq!(
        reason(world.write("t/restore", json!({ "backup": named }))),
        "INVALID_ARGUMENT"
    );
}

/// The oldest keys have no HMAC key. An empty key is rejected, because anyone could forge its
/// HMACs.
#[test]
fn a_version_without_a_key_for_hmac_makes_none() {
    let mut world = world(5);
    let may = json!({"exportable": true, "allow_plaintext_backup": true});
    world.write("t/keys/a", may).unwrap();
    let backup = text(&world.read("t/backup/a").unwrap(), "backup");
    let whole = String::from_utf8(crate::json::base64(&backup).unwrap()).unwrap();
    let (before, rest) = whole.split_once(r#""hmac_key":""#).unwrap();
    let (_, after) = rest.split_once('"').unwrap();
    let old = STANDARD.encode(format!(r#"{before}"hmac_key":null{after}"#));
    world
        .write("t/restore/b", json!({ "backup": old }))
        .unwrap();
    assert_eq!(
        reason(world.write("t/hmac/b", json!({"input": HELLO}))),
        "INVALID_ARGUMENT"
    );
}

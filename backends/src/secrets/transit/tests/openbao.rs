//! Tests of backups and of compatibility with OpenBao 2.7.2. The fixture has its backups of each
//! key type, and outputs produced with those keys.

use base64::{Engine, engine::general_purpose::STANDARD};

use super::*;

#[test]
fn openbao_backups_and_outputs_are_compatible() {
    let fixture: Vec<Value> = serde_json::from_str(include_str!("openbao.json")).unwrap();
    assert_eq!(fixture.len(), 13);
    let mut cluster = transit_cluster(1);
    for fixture in fixture {
        let name = text(&fixture, "key");
        let backup = json!({ "backup": fixture["backup"] });
        cluster.write(&format!("t/restore/{name}"), backup).unwrap();
        for check in fixture["checks"].as_array().unwrap() {
            // The operation, optionally followed by `|` and a path suffix after the key name.
            let operation = check[0].as_str().unwrap();
            let path = match operation.split_once('|') {
                Some((verb, suffix)) => format!("t/{verb}/{name}{suffix}"),
                None if operation == "config" => format!("t/keys/{name}/config"),
                None => format!("t/{operation}/{name}"),
            };
            let response = cluster.write(&path, check[1].clone());
            let response =
                response.unwrap_or_else(|error| panic!("the request to {path} failed: {error}"));
            if !check[2].is_null() {
                assert_eq!(response, check[2], "{path} {}", check[1]);
            }
        }
    }
}

#[test]
fn backup_restores_all_versions() {
    let mut cluster = transit_cluster(2);
    for key_type in ["aes256-gcm96", "ecdsa-p521", "ed25519", "rsa-2048", "hmac"] {
        let mut options =
            json!({"type": key_type, "exportable": true, "allow_plaintext_backup": true});
        if key_type == "hmac" {
            options["key_size"] = 32.into();
        }
        cluster
            .write(&format!("t/keys/{key_type}"), options)
            .unwrap();
        if key_type != "rsa-2048" {
            let rotated = cluster.write(&format!("t/keys/{key_type}/rotate"), json!({}));
            rotated.unwrap();
        }
        let mut backup = cluster.read(&format!("t/backup/{key_type}")).unwrap();
        let again = cluster.write("t/restore", backup.clone());
        assert!(again.unwrap_err().to_string().contains("already exists"));
        backup["force"] = true.into();
        cluster.write("t/restore/copy", backup).unwrap();
        let part = match key_type {
            "aes256-gcm96" => "encryption-key",
            "hmac" => "hmac-key",
            _ => "signing-key",
        };
        let mut keys = |name: &str| {
            let paths = [format!("t/export/{part}/{name}"), format!("t/keys/{name}")];
            paths.map(|path| cluster.read(&path).unwrap()["keys"].clone())
        };
        assert_eq!(keys(key_type), keys("copy"), "{key_type}");
    }
}

#[test]
fn invalid_backup_is_rejected() {
    let mut cluster = transit_cluster(3);
    let options = json!({"type": "ecdsa-p256", "exportable": true, "allow_plaintext_backup": true});
    cluster.write("t/keys/a", options).unwrap();
    let backup = text(&cluster.read("t/backup/a").unwrap(), "backup");
    let backup_json = String::from_utf8(crate::json::base64(&backup).unwrap()).unwrap();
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
        let modified = backup_json.replacen(from, to, 1);
        let changed = modified != backup_json;
        let modified = STANDARD.encode(&modified);
        let restored = cluster.write("t/restore/b", json!({ "backup": modified }));
        assert_eq!(reason(restored) == "OK", !changed, "{from} {to:.40}");
    }
    for backup in ["", "%", "e30=", "AAAA"] {
        let restored = cluster.write("t/restore/c", json!({ "backup": backup }));
        assert_eq!(reason(restored), "INVALID_ARGUMENT", "{backup}");
    }
}

/// OpenBao expects the archive to exclude trimmed versions.
#[test]
fn backup_of_trimmed_key_records_archive_start() {
    let mut cluster = transit_cluster(4);
    let options = json!({"exportable": true, "allow_plaintext_backup": true});
    cluster.write("t/keys/a", options).unwrap();
    for _ in 0..3 {
        cluster.write("t/keys/a/rotate", json!({})).unwrap();
    }
    let versions = json!({"min_decryption_version": 3, "min_encryption_version": 3});
    cluster.write("t/keys/a/config", versions).unwrap();
    let trim = json!({"min_available_version": 3});
    cluster.write("t/keys/a/trim", trim).unwrap();
    let encrypted = encrypt(&mut cluster, "a");
    let backup = text(&cluster.read("t/backup/a").unwrap(), "backup");
    let backup_json = String::from_utf8(crate::json::base64(&backup).unwrap()).unwrap();
    assert!(
        backup_json.contains(r#""archive_version":2,"archive_min_version":3,"#),
        "{backup_json}"
    );
    let restored = cluster.write("t/restore/b", json!({ "backup": backup }));
    restored.unwrap();
    assert_eq!(decrypt(&mut cluster, "b", &encrypted), HELLO);
    // A key with an invalid name could never be deleted.
    let invalid_name_backup =
        STANDARD.encode(backup_json.replace(r#""name":"a""#, r#""name":"..""#));
    assert_eq!(
        reason(cluster.write("t/restore", json!({ "backup": invalid_name_backup }))),
        "INVALID_ARGUMENT"
    );
}

/// The oldest keys have no HMAC key. An empty key is rejected, because anyone could forge its
/// HMACs.
#[test]
fn version_without_hmac_key_rejects_hmac() {
    let mut cluster = transit_cluster(5);
    let options = json!({"exportable": true, "allow_plaintext_backup": true});
    cluster.write("t/keys/a", options).unwrap();
    let backup = text(&cluster.read("t/backup/a").unwrap(), "backup");
    let backup_json = String::from_utf8(crate::json::base64(&backup).unwrap()).unwrap();
    let (before, rest) = backup_json.split_once(r#""hmac_key":""#).unwrap();
    let (_, after) = rest.split_once('"').unwrap();
    let old = STANDARD.encode(format!(r#"{before}"hmac_key":null{after}"#));
    cluster
        .write("t/restore/b", json!({ "backup": old }))
        .unwrap();
    assert_eq!(
        reason(cluster.write("t/hmac/b", json!({"input": HELLO}))),
        "INVALID_ARGUMENT"
    );
}

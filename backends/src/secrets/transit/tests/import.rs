//! Tests of key import. `import.json` has private keys in PKCS #8 that were generated for these
//! tests, and a key that Python's `cryptography` wrapped with each hash function.

use base64::{Engine, engine::general_purpose::STANDARD};
use prost::Message;
use tenure_core::{request_error::RequestError, state::BackendRows, types::ClusterVersion};

use super::*;
use crate::{
    records::Record,
    secrets::transit::{
        import::WrappingKey,
        key::Key,
        key_type::{KeyType, TYPES},
        key_wrap::{self, OaepHash},
        material::SecretBytes,
    },
};

const AES_KEY: &[u8] = &[7; 32];

fn fixture(name: &str) -> Vec<u8> {
    let fixture: Value = serde_json::from_str(include_str!("import.json")).unwrap();
    STANDARD.decode(text(&fixture, name)).unwrap()
}

fn wrapped(cluster: &mut TestCluster, key: &[u8]) -> Vec<u8> {
    let public_key = text(&cluster.read("t/wrapping_key").unwrap(), "public_key");
    key_wrap::wrap(&public_key, OaepHash::parse("").unwrap(), key).unwrap()
}

/// Writes `fields` and the wrapped key to `t/keys/PATH`.
fn import(
    cluster: &mut TestCluster,
    path: &str,
    key: &[u8],
    mut fields: Value,
) -> Result<Value, RequestError> {
    fields["ciphertext"] = STANDARD.encode(wrapped(cluster, key)).into();
    cluster.write(&format!("t/keys/{path}"), fields)
}

fn assert_fails(result: Result<Value, RequestError>, problem: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(problem), "{problem}: {error}");
}

#[test]
fn every_key_type_is_imported_and_backed_up() {
    let mut cluster = transit_cluster(1);

    for name in TYPES {
        let key_type = KeyType::parse(name).unwrap();
        let key = match key_type.aead() {
            Some(aead) => vec![7; aead.key_len()],
            None if key_type == KeyType::Hmac => vec![7; 45],
            None => fixture(name),
        };
        let fields = json!({"type": name, "exportable": true, "allow_plaintext_backup": true});
        import(&mut cluster, &format!("{name}/import"), &key, fields).unwrap();

        let read = cluster.read(&format!("t/keys/{name}")).unwrap();
        assert_eq!(read["imported_key"], true);
        assert_eq!(read["imported_key_allow_rotation"], false);

        if key_type.signs() {
            let public = text(&read["keys"]["1"], "public_key");
            let public: String = public.lines().filter(|l| !l.starts_with('-')).collect();
            assert_eq!(public, STANDARD.encode(fixture(&format!("{name} public"))));

            let signed = cluster.write(&format!("t/sign/{name}"), json!({"input": HELLO}));
            let body = json!({"input": HELLO, "signature": signed.unwrap()["signature"]});
            let verified = cluster.write(&format!("t/verify/{name}"), body);
            assert_eq!(verified.unwrap()["valid"], true, "{name}");
        } else {
            let part = if name == "hmac" { "hmac" } else { "encryption" };
            let exported = cluster.read(&format!("t/export/{part}-key/{name}"));
            assert_eq!(exported.unwrap()["keys"]["1"], STANDARD.encode(&key));
        }

        let mut backup = cluster.read(&format!("t/backup/{name}")).unwrap();
        backup["force"] = true.into();
        cluster.write("t/restore", backup).unwrap();
        assert_eq!(cluster.read(&format!("t/keys/{name}")).unwrap(), read);
    }
}

#[test]
fn keys_of_another_implementation_are_unwrapped_only_with_their_hash() {
    const HASHES: [&str; 4] = ["SHA1", "SHA256", "sha384", "Sha512"];
    let private = fixture("rsa-4096");

    for wrapped_with in HASHES {
        let ciphertext = fixture(&wrapped_with.to_uppercase());

        for name in HASHES {
            let key = key_wrap::unwrap(&private, OaepHash::parse(name).unwrap(), &ciphertext);
            let expected = (name == wrapped_with).then_some(AES_KEY);
            assert_eq!(key.as_ref().map(SecretBytes::expose), expected);
        }
    }
}

#[test]
fn bad_input_is_rejected_and_stores_nothing() {
    let mut cluster = transit_cluster(2);
    let foreign = json!({"ciphertext": STANDARD.encode(fixture("SHA256"))});
    let early = cluster.write("t/keys/k/import", foreign.clone());
    assert_fails(early, "no wrapping key yet");

    let valid = wrapped(&mut cluster, AES_KEY);
    cluster.write("t/keys/generated", json!({})).unwrap();
    let before = cluster.store.records().clone();

    let with = |bytes: &[u8]| json!({"ciphertext": STANDARD.encode(bytes)});
    let damaged = |index: usize| {
        let mut bytes = valid.clone();
        bytes[index] ^= 1;
        with(&bytes)
    };
    let mut wrong_hash = with(&valid);
    wrong_hash["hash_function"] = "SHA1".into();
    let truncated = with(&valid[..544]);
    let above_modulus = with(&[0xff; 552]);
    let errors = [
        foreign,
        wrong_hash,
        damaged(9),
        damaged(520),
        truncated,
        above_modulus,
    ]
    .map(|body| {
        cluster
            .write("t/keys/k/import", body)
            .unwrap_err()
            .to_string()
    });
    assert!(errors[0].contains("failed to unwrap"), "{errors:?}");
    assert!(errors.iter().all(|error| *error == errors[0]), "{errors:?}");

    for (body, problem) in [
        (json!({}), "ciphertext"),
        (json!({"ciphertext": "?"}), "valid base64"),
        (with(&valid[..512]), "invalid length"),
        (with(&valid[..551]), "invalid length"),
        (json!({"public_key": "a"}), "without its private key"),
    ] {
        assert_fails(cluster.write("t/keys/k/import", body), problem);
    }

    for (fields, problem) in [
        (json!({"hash_function": "SHA224"}), "is not supported"),
        (json!({"hash_function": "MD5"}), "must be one of"),
        (json!({"type": "des"}), "must be one of"),
        (json!({"type": "aes128-gcm96"}), "16 raw bytes"),
        (json!({"type": "hmac", "derived": true}), "derivation"),
        (json!({"convergent_encryption": true}), "convergent"),
        (json!({"auto_rotate_period": "2h"}), "allow_rotation"),
    ] {
        assert_fails(import(&mut cluster, "k/import", AES_KEY, fields), problem);
    }

    for (path, problem) in [
        ("generated/import", "existing key"),
        ("generated/import_version", "only be used with an imported"),
        ("k/import_version", "key not found"),
    ] {
        assert_fails(import(&mut cluster, path, AES_KEY, json!({})), problem);
    }

    for (key_type, key, problem) in [
        ("hmac", vec![7; 31], "32 to 512"),
        ("hmac", vec![7; 513], "32 to 512"),
        ("ed25519", AES_KEY.to_vec(), "PKCS #8"),
        ("ed25519", fixture("ecdsa-p256"), "another algorithm"),
        ("ecdsa-p384", fixture("ecdsa-p256"), "or curve"),
        ("ecdsa-p256", fixture("other point"), "consistent"),
        ("ecdsa-p256", fixture("small scalar"), "weak"),
        ("rsa-2048", fixture("rsa-3072"), "another size"),
        ("rsa-2048", fixture("rsa-1024"), "another size"),
        ("rsa-2048", fixture("rsa-2048")[..600].to_vec(), "PKCS #8"),
        ("rsa-2048", fixture("other modulus"), "consistent"),
        ("rsa-2048", fixture("small exponent"), "exponent"),
        ("rsa-2048", fixture("small prime"), "too small"),
        ("rsa-2048", fixture("close primes"), "too close"),
        ("rsa-2048", fixture("composite factor"), "not prime"),
    ] {
        let fields = json!({ "type": key_type });
        assert_fails(import(&mut cluster, "k/import", &key, fields), problem);
    }

    assert!(*cluster.store.records() == before);
}

#[test]
fn an_imported_key_rotates_only_if_that_was_allowed() {
    let mut cluster = transit_cluster(3);
    let fields = json!({"exportable": true, "allow_plaintext_backup": true});
    import(&mut cluster, "fixed/import", AES_KEY, fields).unwrap();
    let fields = json!({"allow_rotation": true, "auto_rotate_period": "1h"});
    import(&mut cluster, "free/import", AES_KEY, fields).unwrap();

    let old = encrypt(&mut cluster, "fixed");
    import(&mut cluster, "fixed/import_version", &[8; 32], json!({})).unwrap();
    assert!(encrypt(&mut cluster, "fixed").starts_with("vault:v2:"));
    assert_eq!(decrypt(&mut cluster, "fixed", &old), HELLO);

    // Vault stores a period for such a key, so its backups can have one.
    let backup = text(&cluster.read("t/backup/fixed").unwrap(), "backup");
    let mut backup: Value = serde_json::from_slice(&STANDARD.decode(backup).unwrap()).unwrap();
    backup["policy"]["auto_rotate_period"] = 3_600_000_000_000_u64.into();
    let backup = json!({"backup": STANDARD.encode(backup.to_string())});
    cluster.write("t/restore/copy", backup).unwrap();

    cluster.advance_seconds(3_600);
    cluster.run_periodic("t");

    for key in ["t/keys/fixed", "t/keys/copy"] {
        let rotated = cluster.write(&format!("{key}/rotate"), json!({}));
        assert_fails(rotated, "does not allow rotation");
        let config = format!("{key}/config");
        let period = json!({"auto_rotate_period": "2h"});
        assert_fails(cluster.write(&config, period), "allow_rotation");

        let read = cluster.write(&config, json!({"deletion_allowed": true}));
        assert_eq!(read.unwrap()["latest_version"], 2);
    }

    let free = cluster.read("t/keys/free").unwrap();
    assert_eq!(free["latest_version"], 2);
    assert_eq!(free["imported_key"], false);
    assert!(free.get("imported_key_allow_rotation").is_none());
}

#[test]
fn import_and_the_restriction_need_cluster_version_10() {
    let mut source = transit_cluster(4);
    let mut cluster = transit_cluster(5);
    cluster.store.set_cluster_version(ClusterVersion::V9);
    let body = json!({"ciphertext": STANDARD.encode(fixture("SHA256"))});

    let mut backup = |name: &str, allow_rotation: bool| {
        let mut fields = json!({"exportable": true, "allow_plaintext_backup": true});
        fields["allow_rotation"] = allow_rotation.into();
        import(&mut source, &format!("{name}/import"), AES_KEY, fields).unwrap();
        source.read(&format!("t/backup/{name}")).unwrap()
    };

    for result in [
        cluster.read("t/wrapping_key"),
        cluster.write("t/keys/k/import", body.clone()),
        cluster.write("t/keys/k/import_version", body),
        cluster.write("t/restore", backup("fixed", false)),
    ] {
        assert_eq!(reason(result), "CLUSTER_VERSION_TOO_LOW");
    }
    assert!(cluster.rows::<BackendRows>().is_empty());

    cluster.write("t/restore", backup("free", true)).unwrap();
    cluster.write("t/keys/free/rotate", json!({})).unwrap();
}

#[test]
fn stored_bytes_are_frozen() {
    // Before cluster version 10, an imported key has only field 14, and can be rotated.
    let mut key = Key::decode(&b"\x38\x01\x70\x01"[..]).unwrap();
    assert!(key.imported && !key.rotation_disallowed);
    key.rotation_disallowed = true;
    assert_eq!(key.encode_to_vec(), b"\x38\x01\x70\x01\x78\x01");

    let key = WrappingKey {
        private: SecretBytes::new(b"a".to_vec()),
        public: b"b".to_vec(),
    };
    assert_eq!(key.encode_to_vec(), b"\x0a\x03\x0a\x01a\x12\x01b");
    assert_eq!(WrappingKey::KIND, 4);
}

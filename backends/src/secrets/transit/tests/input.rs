//! Tests of large requests, and of values that were saved to a file.

use super::*;
use crate::limits::{BATCH_ITEMS_MAX, TRANSIT_DATA_BYTES_MAX, TRANSIT_ENCRYPT_DATA_BYTES_MAX};

/// Returns a value as shells, Windows editors and mail programs save it.
fn saved_forms(value: &str) -> [String; 3] {
    let (first_line, second_line) = value.split_at(20);
    [
        format!("{value}\n"),
        format!("\u{feff}{value}\r\n"),
        format!("{first_line}\n{second_line}\n"),
    ]
}

#[test]
fn saved_ciphertexts_signatures_and_hmacs_are_accepted() {
    let mut cluster = transit_cluster(1);
    for ciphertext in saved_forms(&encrypt(&mut cluster, "k")) {
        assert_eq!(decrypt(&mut cluster, "k", &ciphertext), HELLO);
        let rewrapped = cluster.write("t/rewrap/k", json!({ "ciphertext": ciphertext }));
        assert_eq!(reason(rewrapped), "OK");
    }
    cluster
        .write("t/keys/s", json!({"type": "ed25519"}))
        .unwrap();
    for (path, field) in [("t/sign/s", "signature"), ("t/hmac/s", "hmac")] {
        let response = cluster.write(path, json!({ "input": HELLO })).unwrap();
        for saved in saved_forms(&text(&response, field)) {
            let verified = cluster.write("t/verify/s", json!({"input": HELLO, field: saved}));
            assert_eq!(verified.unwrap()["valid"], true, "{saved:?}");
        }
    }
}

#[test]
fn the_largest_batch_is_decrypted_in_one_request() {
    let mut cluster = transit_cluster(2);
    let item_bytes = TRANSIT_ENCRYPT_DATA_BYTES_MAX / BATCH_ITEMS_MAX;
    let plaintext = "eHh4".repeat((item_bytes - r#"{"plaintext":""},"#.len() - 1) / 4);
    let items = vec![json!({ "plaintext": plaintext }); BATCH_ITEMS_MAX];
    let encrypted = cluster
        .write("t/encrypt/k", json!({ "batch_input": items }))
        .unwrap();
    let results = encrypted["batch_results"].as_array().unwrap().iter();
    let items: Vec<_> = results
        .map(|item| json!({"ciphertext": item["ciphertext"]}))
        .collect();
    let decrypted = cluster
        .write("t/decrypt/k", json!({ "batch_input": items }))
        .unwrap();
    assert_eq!(
        decrypted["batch_results"][BATCH_ITEMS_MAX - 1]["plaintext"],
        plaintext
    );
    let too_large = json!({"ciphertext": "A".repeat(TRANSIT_DATA_BYTES_MAX)});
    assert_eq!(reason(cluster.write("t/decrypt/k", too_large)), "TOO_LARGE");
}

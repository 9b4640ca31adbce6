//! Tests of the cryptographic endpoints' inputs and outputs.

use super::*;

#[test]
fn a_missing_key_is_named() {
    let mut cluster = TestCluster::new(1);
    cluster.mount("transit", &crate::secrets::transit::BACKEND);
    let error = cluster.write("transit/hmac/cards", json!({"input": "aGk="}));
    let error = error.unwrap_err().to_string();
    assert_eq!(error, "encryption key not found: no key is named \"cards\"");
}

#[test]
fn encrypt_creates_missing_key() {
    let mut cluster = transit_cluster(1);
    assert!(!cluster.exists("t/encrypt/a"));
    let encrypted = encrypt(&mut cluster, "a");
    assert!(cluster.exists("t/encrypt/a"));
    assert_eq!(decrypt(&mut cluster, "a", &encrypted), HELLO);
    assert!(decrypt(&mut cluster, "b", &encrypted).contains("not found"));
    // A request with invalid options creates no key.
    let with_context = json!({"plaintext": HELLO, "context": "AAAA"});
    for request in [
        json!({"plaintext": HELLO, "convergent_encryption": true}),
        json!({"batch_input": [with_context, {"plaintext": HELLO}]}),
    ] {
        assert_eq!(
            reason(cluster.write("t/encrypt/b", request)),
            "INVALID_ARGUMENT"
        );
    }
    assert!(!cluster.exists("t/encrypt/b"));
    cluster
        .write("t/config/keys", json!({"disable_upsert": true}))
        .unwrap();
    let result = cluster.write("t/encrypt/b", json!({"plaintext": HELLO}));
    assert_eq!(reason(result), "INVALID_ARGUMENT");
}

#[test]
fn invalid_ciphertexts_and_hmacs_are_rejected() {
    let mut cluster = transit_cluster(2);
    let encrypted = encrypt(&mut cluster, "k");
    let (truncated, longer) = (
        &encrypted[..encrypted.len() - 4],
        format!("{encrypted}AAAA"),
    );
    for ciphertext in [
        "",
        "x",
        "vault:v",
        "vault:v1",
        "vault:v1:",
        "vault:v1:AAAA",
        "vault:v1:%",
        "vault:v2:AAAA",
        "vault:v-1:AAAA",
        "vault:v99999999999:AAAA",
        "vault:vä:AAAA",
        truncated,
        &longer,
    ] {
        let decrypted = cluster.write("t/decrypt/k", json!({ "ciphertext": ciphertext }));
        assert_eq!(reason(decrypted), "INVALID_ARGUMENT", "{ciphertext}");
        let request = json!({ "input": HELLO, "hmac": ciphertext });
        let verified = cluster.write("t/verify/k", request);
        assert!(
            verified.is_err() || verified.unwrap() == json!({"valid": false}),
            "{ciphertext}"
        );
    }
}

#[test]
fn each_context_derives_its_own_key() {
    let mut cluster = transit_cluster(3);
    let options = json!({"derived": true, "convergent_encryption": true});
    cluster.write("t/keys/k", options).unwrap();
    let mut encrypted = |context: &str, associated_data: &str| {
        let request =
            json!({"plaintext": HELLO, "context": context, "associated_data": associated_data});
        let encrypted = cluster.write("t/encrypt/k", request);
        encrypted.map(|encrypted| text(&encrypted, "ciphertext"))
    };
    assert_eq!(reason(encrypted("", "")), "INVALID_ARGUMENT");
    let one = encrypted("AAAA", "").unwrap();
    assert_eq!(encrypted("AAAA", "").unwrap(), one);
    assert_ne!(encrypted("BBBB", "").unwrap(), one);
    // The nonce is the ciphertext's prefix. Reusing it with different associated data would reveal
    // the authentication key.
    let nonce = |encrypted: String| encrypted["vault:v1:".len()..][..16].to_owned();
    let nonces = ["", "AAAA", "BBBB"]
        .map(|associated_data| nonce(encrypted("AAAA", associated_data).unwrap()));
    assert!(nonces[0] != nonces[1] && nonces[1] != nonces[2] && nonces[0] != nonces[2]);
    let wrong_context = json!({"ciphertext": one, "context": "BBBB"});
    assert_eq!(
        reason(cluster.write("t/decrypt/k", wrong_context)),
        "INVALID_ARGUMENT"
    );
}

#[test]
fn each_batch_item_has_its_own_result() {
    let mut cluster = transit_cluster(4);
    let mixed_batch = |status: u32| {
        let items = json!([
            {"plaintext": HELLO, "reference": "one"}, {"plaintext": "%"}, {}, {"plaintext": "", "key_version": 1},
        ]);
        let mixed_batch = json!({"batch_input": items, "partial_failure_response_code": status});
        mixed_batch.to_string()
    };
    let send = |cluster: &mut TestCluster, path: &str, body: String| {
        cluster.request(path, TestRequest::Write(body.as_bytes()))
    };
    let reply = send(&mut cluster, "t/encrypt/k", mixed_batch(0)).unwrap();
    assert_eq!(reply.partial_status, Some(400));
    let results = reply_json(reply)["batch_results"].clone();
    let succeeded: Vec<_> = results
        .as_array()
        .unwrap()
        .iter()
        .map(|result| result["error"].is_null())
        .collect();
    assert_eq!(succeeded, [true, false, false, true]);
    assert_eq!(
        (&results[0]["reference"], &results[1]["reference"]),
        (&json!("one"), &json!(""))
    );
    assert_eq!(
        send(&mut cluster, "t/encrypt/k", mixed_batch(207))
            .unwrap()
            .partial_status,
        Some(207)
    );
    assert_eq!(
        reason(send(&mut cluster, "t/encrypt/k", mixed_batch(204))),
        "INVALID_ARGUMENT"
    );

    let valid_batch = json!({"batch_input": [{"ciphertext": results[3]["ciphertext"]}]});
    let reply = send(&mut cluster, "t/decrypt/k", valid_batch.to_string()).unwrap();
    assert_eq!(reply.partial_status, None);
    assert_eq!(
        reply_json(reply),
        json!({"batch_results": [{"plaintext": "", "reference": ""}]})
    );
    let none = json!({"batch_input": []}).to_string();
    assert_eq!(
        reason(send(&mut cluster, "t/decrypt/k", none)),
        "INVALID_ARGUMENT"
    );
}

/// A large batch runs in the compute pool, and its results keep their order.
#[test]
fn batch_signatures_match_their_inputs() {
    let mut cluster = transit_cluster(5);
    cluster
        .write("t/keys/k", json!({"type": "ecdsa-p384"}))
        .unwrap();
    let inputs: Vec<_> = (0..20)
        .map(|number| format!("AAA{}", (b'A' + number) as char))
        .collect();
    let mut items: Vec<_> = inputs
        .iter()
        .map(|input| json!({ "input": input }))
        .collect();
    items.insert(7, json!({"input": "%"}));
    let signed = cluster
        .write("t/sign/k", json!({ "batch_input": items }))
        .unwrap();
    let signed = signed["batch_results"].as_array().unwrap();
    assert!(signed[7]["signature"].is_null());
    for (item, signed) in items
        .iter()
        .zip(signed)
        .filter(|(_, signed)| signed["error"].is_null())
    {
        let request = json!({"input": item["input"], "signature": signed["signature"]});
        assert_eq!(
            cluster.write("t/verify/k", request).unwrap(),
            json!({"valid": true})
        );
    }
    let many = vec![json!({"input": HELLO}); 4_001];
    let result = cluster.write("t/sign/k", json!({ "batch_input": many }));
    assert!(result.unwrap_err().to_string().contains("too much work"));
}

/// Checks digests of FIPS 180 and FIPS 202 algorithms.
#[test]
fn hashes_match_known_digests() {
    let mut cluster = transit_cluster(6);
    for (path, body, sum) in [
        (
            "hash",
            json!({}),
            "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824",
        ),
        (
            "hash/sha3-256",
            json!({"format": "hex"}),
            "3338be694f50c5f338814986cdf0686453a888b84f424d792af4b9202398f392",
        ),
        (
            "hash/sha2-256",
            json!({"format": "base64"}),
            "LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=",
        ),
    ] {
        let mut body = body;
        body["input"] = HELLO.into();
        assert_eq!(
            cluster.write(&format!("t/{path}"), body).unwrap(),
            json!({ "sum": sum })
        );
    }
    for path in [
        "t/hash/md5",
        "t/hash/sha1",
        "t/random/0",
        "t/random/131073",
        "t/random/x/1",
    ] {
        let result = cluster.write(path, json!({"input": HELLO}));
        assert_eq!(reason(result), "INVALID_ARGUMENT", "{path}");
    }
    for (path, length) in [
        ("t/random", 44),
        ("t/random/3", 4),
        ("t/random/platform/6", 8),
    ] {
        let random = cluster.write(path, json!({})).unwrap();
        assert_eq!(text(&random, "random_bytes").len(), length, "{path}");
    }
}

#[test]
fn data_key_is_returned_with_its_ciphertext() {
    let mut cluster = transit_cluster(7);
    cluster.write("t/keys/k", json!({})).unwrap();
    let response = cluster
        .write("t/datakey/plaintext/k", json!({"bits": 128}))
        .unwrap();
    let encrypted = text(&response, "ciphertext");
    assert_eq!(
        decrypt(&mut cluster, "k", &encrypted),
        text(&response, "plaintext")
    );
    let wrapped = cluster.write("t/datakey/wrapped/k", json!({})).unwrap();
    assert!(wrapped["plaintext"].is_null());
    for (path, bits) in [("t/datakey/x/k", 256), ("t/datakey/wrapped/k", 100)] {
        assert_eq!(
            reason(cluster.write(path, json!({ "bits": bits }))),
            "INVALID_ARGUMENT"
        );
    }
}

/// Verification rejects input that is easily forged or ambiguous.
#[test]
fn incomplete_or_ambiguous_verification_is_rejected() {
    let mut cluster = transit_cluster(8);
    cluster
        .write("t/keys/k", json!({"type": "ecdsa-p256"}))
        .unwrap();
    let input = json!({ "input": HELLO });
    let signature = text(
        &cluster.write("t/sign/k", input.clone()).unwrap(),
        "signature",
    );
    let hmac = text(&cluster.write("t/hmac/k", input).unwrap(), "hmac");
    for request in [
        json!({"signature": signature}),
        json!({"signature": signature, "input": "", "prehashed": true}),
        json!({"hmac": hmac}),
        json!({"hmac": hmac, "signature": signature, "input": HELLO}),
        json!({"batch_input": [{"hmac": hmac, "input": HELLO}, {"signature": signature, "input": HELLO}]}),
    ] {
        let verified = cluster.write("t/verify/k", request.clone());
        assert_eq!(reason(verified), "INVALID_ARGUMENT", "{request}");
    }
}

#[test]
fn largest_plaintext_can_be_decrypted() {
    let mut cluster = transit_cluster(9);
    let plaintext_with_len = |length: usize| "A".repeat(length.div_ceil(3) * 4);
    let longest = crate::limits::TRANSIT_INPUT_BYTES_MAX / 3 * 3;
    let plaintext = plaintext_with_len(longest);
    let encrypted = cluster.write("t/encrypt/k", json!({ "plaintext": plaintext }));
    let encrypted = text(&encrypted.unwrap(), "ciphertext");
    assert_eq!(decrypt(&mut cluster, "k", &encrypted), plaintext);
    let longer = cluster.write(
        "t/encrypt/k",
        json!({"plaintext": plaintext_with_len(longest + 6)}),
    );
    assert_eq!(reason(longer), "INVALID_ARGUMENT");
    // A request without a valid plaintext creates no key.
    let none = cluster.write(
        "t/encrypt/none",
        json!({"batch_input": [{}, {"plaintext": "%"}]}),
    );
    assert_eq!(result_count(none.unwrap()), 2);
    assert!(!cluster.exists("t/encrypt/none"));
}

fn result_count(response: Value) -> usize {
    response["batch_results"].as_array().unwrap().len()
}

#[test]
fn pss_signs_with_any_salt_length_that_fits() {
    let mut cluster = transit_cluster(20);
    cluster
        .write("t/keys/k", json!({"type": "rsa-2048"}))
        .unwrap();
    for (hash, bytes_max) in [("sha2-256", 222), ("sha2-384", 206), ("sha2-512", 190)] {
        let request =
            |salt: u32| json!({"input": HELLO, "hash_algorithm": hash, "salt_length": salt});
        for salt in [1, 20, bytes_max] {
            let signature = text(
                &cluster.write("t/sign/k", request(salt)).unwrap(),
                "signature",
            );
            for (expected_salt, is_valid) in [(salt, true), (0, true), (salt + 1, false)] {
                let mut request = request(expected_salt);
                request["signature"] = signature.as_str().into();
                let verified = cluster.write("t/verify/k", request).unwrap();
                assert_eq!(verified["valid"], is_valid, "{hash} {salt} {expected_salt}");
            }
        }
        let error = cluster
            .write("t/sign/k", request(bytes_max + 1))
            .unwrap_err();
        assert!(
            error.to_string().contains(&format!("at most {bytes_max}")),
            "{error}"
        );
    }
}

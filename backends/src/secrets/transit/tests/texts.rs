//! Tests of the cryptographic endpoints' inputs and outputs.

use super::*;

#[test]
fn a_key_that_is_not_there_is_made_by_its_first_use() {
    let mut world = world(1);
    assert!(!world.exists("t/encrypt/a"));
    let sealed = encrypt(&mut world, "a");
    assert!(world.exists("t/encrypt/a"));
    assert_eq!(decrypt(&mut world, "a", &sealed), HELLO);
    assert!(decrypt(&mut world, "b", &sealed).contains("not found"));
    // A request with invalid options creates no key.
    let with = json!({"plaintext": HELLO, "context": "AAAA"});
    for asked in [
        json!({"plaintext": HELLO, "convergent_encryption": true}),
        json!({"batch_input": [with, {"plaintext": HELLO}]}),
    ] {
        assert_eq!(
            reason(world.write("t/encrypt/b", asked)),
            "INVALID_ARGUMENT"
        );
    }
    assert!(!world.exists("t/encrypt/b"));
    world
        .write("t/config/keys", json!({"disable_upsert": true}))
        .unwrap();
    let refused = world.write("t/encrypt/b", json!({"plaintext": HELLO}));
    assert_eq!(reason(refused), "INVALID_ARGUMENT");
}

#[test]
fn what_no_key_has_made_is_refused() {
    let mut world = world(2);
    let sealed = encrypt(&mut world, "k");
    let (cut, longer) = (&sealed[..sealed.len() - 4], format!("{sealed}AAAA"));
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
        cut,
        &longer,
    ] {
        let opened = world.write("t/decrypt/k", json!({ "ciphertext": ciphertext }));
        assert_eq!(reason(opened), "INVALID_ARGUMENT", "{ciphertext}");
        let shown = json!({ "input": HELLO, "hmac": ciphertext });
        let verified = world.write("t/verify/k", shown);
        assert!(
            verified.is_err() || verified.unwrap() == json!({"valid": false}),
            "{ciphertext}"
        );
    }
}

#[test]
fn each_context_has_a_key_of_its_own() {
    let mut world = world(3);
    let make = json!({"derived": true, "convergent_encryption": true});
    world.write("t/keys/k", make).unwrap();
    let mut sealed = |context: &str, beside: &str| {
        let asked = json!({"plaintext": HELLO, "context": context, "associated_data": beside});
        let sealed = world.write("t/encrypt/k", asked);
        sealed.map(|sealed| text(&sealed, "ciphertext"))
    };
    assert_eq!(reason(sealed("", "")), "INVALID_ARGUMENT");
    let one = sealed("AAAA", "").unwrap();
    assert_eq!(sealed("AAAA", "").unwrap(), one);
    assert_ne!(sealed("BBBB", "").unwrap(), one);
    // The nonce is the ciphertext's prefix. Reusing it with different associated data would reveal
    // the authentication key.
    let nonce = |sealed: String| sealed["vault:v1:".len()..][..16].to_owned();
    let nonces = ["", "AAAA", "BBBB"].map(|beside| nonce(sealed("AAAA", beside).unwrap()));
    assert!(nonces[0] != nonces[1] && nonces[1] != nonces[2] && nonces[0] != nonces[2]);
    let open = json!({"ciphertext": one, "context": "BBBB"});
    assert_eq!(reason(world.write("t/decrypt/k", open)), "INVALID_ARGUMENT");
}

#[test]
fn each_of_many_has_its_own_result() {
    let mut world = world(4);
    let many = |status: u32| {
        let items = json!([
            {"plaintext": HELLO, "reference": "one"}, {"plaintext": "%"}, {}, {"plaintext": "", "key_version": 1},
        ]);
        let many = json!({"batch_input": items, "partial_failure_response_code": status});
        many.to_string()
    };
    let ask = |world: &mut TestCluster, path: &str, body: String| {
        world.ask(path, TestRequest::Write(body.as_bytes()))
    };
    let reply = ask(&mut world, "t/encrypt/k", many(0)).unwrap();
    assert_eq!(reply.partial_status, Some(400));
    let results = shown(reply)["batch_results"].clone();
    let kinds: Vec<_> = results
        .as_array()
        .unwrap()
        .iter()
        .map(|result| result["error"].is_null())
        .collect();
    assert_eq!(kinds, [true, false, false, true]);
    assert_eq!(
        (&results[0]["reference"], &results[1]["reference"]),
        (&json!("one"), &json!(""))
    );
    assert_eq!(
        ask(&mut world, "t/encrypt/k", many(207))
            .unwrap()
            .partial_status,
        Some(207)
    );
    assert_eq!(
        reason(ask(&mut world, "t/encrypt/k", many(204))),
        "INVALID_ARGUMENT"
    );

    let whole = json!({"batch_input": [{"ciphertext": results[3]["ciphertext"]}]});
    let reply = ask(&mut world, "t/decrypt/k", whole.to_string()).unwrap();
    assert_eq!(reply.partial_status, None);
    assert_eq!(
        shown(reply),
        json!({"batch_results": [{"plaintext": "", "reference": ""}]})
    );
    let none = json!({"batch_input": []}).to_string();
    assert_eq!(
        reason(ask(&mut world, "t/decrypt/k", none)),
        "INVALID_ARGUMENT"
    );
}

/// A large batch runs in the compute pool, and its results keep their order.
#[test]
fn many_signatures_belong_to_their_inputs() {
    let mut world = world(5);
    world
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
    let signed = world
        .write("t/sign/k", json!({ "batch_input": items }))
        .unwrap();
    let signed = signed["batch_results"].as_array().unwrap();
    assert!(signed[7]["signature"].is_null());
    for (item, signed) in items
        .iter()
        .zip(signed)
        .filter(|(_, signed)| signed["error"].is_null())
    {
        let shown = json!({"input": item["input"], "signature": signed["signature"]});
        assert_eq!(
            world.write("t/verify/k", shown).unwrap(),
            json!({"valid": true})
        );
    }
    let many = vec![json!({"input": HELLO}); 4_001];
    let refused = world.write("t/sign/k", json!({ "batch_input": many }));
    assert!(refused.unwrap_err().to_string().contains("too much work"));
}

/// Checks digests of FIPS 180 and FIPS 202 algorithms.
#[test]
fn hashes_are_those_of_the_standards() {
    let mut world = world(6);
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
            world.write(&format!("t/{path}"), body).unwrap(),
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
        let asked = world.write(path, json!({"input": HELLO}));
        assert_eq!(reason(asked), "INVALID_ARGUMENT", "{path}");
    }
    for (path, length) in [
        ("t/random", 44),
        ("t/random/3", 4),
        ("t/random/platform/6", 8),
    ] {
        let random = world.write(path, json!({})).unwrap();
        assert_eq!(text(&random, "random_bytes").len(), length, "{path}");
    }
}

#[test]
fn a_data_key_is_given_beside_its_ciphertext() {
    let mut world = world(7);
    world.write("t/keys/k", json!({})).unwrap();
    let given = world
        .write("t/datakey/plaintext/k", json!({"bits": 128}))
        .unwrap();
    let sealed = text(&given, "ciphertext");
    assert_eq!(decrypt(&mut world, "k", &sealed), text(&given, "plaintext"));
    let wrapped = world.write("t/datakey/wrapped/k", json!({})).unwrap();
    assert!(wrapped["plaintext"].is_null());
    for (path, bits) in [("t/datakey/x/k", 256), ("t/datakey/wrapped/k", 100)] {
        assert_eq!(
            reason(world.write(path, json!({ "bits": bits }))),
            "INVALID_ARGUMENT"
        );
    }
}

/// Verification rejects input that is easily forged or ambiguous.
#[test]
fn what_is_verified_is_whole() {
    let mut world = world(8);
    world
        .write("t/keys/k", json!({"type": "ecdsa-p256"}))
        .unwrap();
    let input = json!({ "input": HELLO });
    let signature = text(
        &world.write("t/sign/k", input.clone()).unwrap(),
        "signature",
    );
    let hmac = text(&world.write("t/hmac/k", input).unwrap(), "hmac");
    for shown in [
        json!({"signature": signature}),
        json!({"signature": signature, "input": "", "prehashed": true}),
        json!({"hmac": hmac}),
        json!({"hmac": hmac, "signature": signature, "input": HELLO}),
        json!({"batch_input": [{"hmac": hmac, "input": HELLO}, {"signature": signature, "input": HELLO}]}),
    ] {
        let verified = world.write("t/verify/k", shown.clone());
        assert_eq!(reason(verified), "INVALID_ARGUMENT", "{shown}");
    }
}

#[test]
fn what_is_encrypted_can_be_sent_back() {
    let mut world = world(9);
    let text_of = |length: usize| "A".repeat(length.div_ceil(3) * 4);
    let longest = crate::limits::KEY_USE_BYTES_MAX / 3 * 3;
    let plaintext = text_of(longest);
    let sealed = world.write("t/encrypt/k", json!({ "plaintext": plaintext }));
    let sealed = text(&sealed.unwrap(), "ciphertext");
    assert_eq!(decrypt(&mut world, "k", &sealed), plaintext);
    let longer = world.write("t/encrypt/k", json!({"plaintext": text_of(longest + 6)}));
    assert_eq!(reason(longer), "INVALID_ARGUMENT");
    // A request without a valid plaintext creates no key.
    let none = world.write(
        "t/encrypt/none",
        json!({"batch_input": [{}, {"plaintext": "%"}]}),
    );
    assert_eq!(shown_results(none.unwrap()), 2);
    assert!(!world.exists("t/encrypt/none"));
}

fn shown_results(answer: Value) -> usize {
    answer["batch_results"].as_array().unwrap().len()
}

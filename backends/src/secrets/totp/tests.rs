//! Tests of TOTP keys, their URLs, and single-use codes.

use tenure_core::types::UnixMillis;

use super::*;
use crate::{secret_bytes::SecretBytes, testing::*};

/// The key from the RFC 6238 test vectors, in base32.
const KEY: &str = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ";

fn totp_cluster(seed: u64) -> TestCluster {
    let mut cluster = TestCluster::new(seed);
    cluster.mount("t", &BACKEND);
    cluster
}

fn code(cluster: &mut TestCluster, name: &str) -> String {
    let response = cluster.read(&format!("t/code/{name}")).unwrap();
    response["code"].as_str().unwrap().to_owned()
}

/// Validates a code, and returns the result or the error as a string.
fn check(cluster: &mut TestCluster, name: &str, code: &str) -> String {
    match cluster.write(&format!("t/code/{name}"), json!({"code": code})) {
        Ok(response) => response["valid"].to_string(),
        Err(error) => error.to_string(),
    }
}

/// Uses the test vectors in RFC 6238, appendix B.
#[test]
fn codes_match_rfc_6238_vectors() {
    for (algorithm, bytes, codes) in [
        (
            "SHA1",
            20,
            [
                "94287082", "07081804", "14050471", "89005924", "69279037", "65353130",
            ],
        ),
        (
            "SHA256",
            32,
            [
                "46119246", "68084774", "67062674", "91819424", "90698825", "77737706",
            ],
        ),
        (
            "SHA512",
            64,
            [
                "90693936", "25091201", "99943326", "93441116", "38618901", "47863826",
            ],
        ),
    ] {
        let key = key::Key {
            secret: SecretBytes::new("1234567890".repeat(7).as_bytes()[..bytes].to_vec()),
            issuer: String::new(),
            account: String::new(),
            period_s: 30,
            algorithm: algorithm.to_owned(),
            digits: 8,
            skew: 1,
            used_time_steps: Vec::new(),
        };
        let times = [
            59,
            1_111_111_109,
            1_111_111_111,
            1_234_567_890,
            2_000_000_000,
            20_000_000_000_u64,
        ];
        assert_eq!(
            times.map(|at| code::code(&key, at / 30).unwrap()),
            codes,
            "{algorithm}"
        );
    }
}

#[test]
fn code_is_accepted_only_once() {
    let mut cluster = totp_cluster(1);
    cluster
        .write("t/keys/k", json!({"key": KEY, "digits": 8}))
        .unwrap();
    cluster.now = UnixMillis::new(59_000);
    assert_eq!(code(&mut cluster, "k"), "94287082");
    let response = cluster.read("t/code/k").unwrap();
    assert_eq!(
        (&response["expire_time"], &response["period"]),
        (&json!(60), &json!("30s"))
    );
    assert_eq!(check(&mut cluster, "k", "00000000"), "false");
    assert_eq!(check(&mut cluster, "k", "00000000"), "false");
    let already_used_error = "code already used; wait until the next time period";
    assert_eq!(check(&mut cluster, "k", "94287082"), "true");
    assert_eq!(check(&mut cluster, "k", "94287082"), already_used_error);
    // Rewriting the key does not make the code valid again.
    cluster
        .write("t/keys/k", json!({"key": KEY, "digits": 8}))
        .unwrap();
    assert_eq!(check(&mut cluster, "k", "94287082"), already_used_error);
    // A code is within the skew for only one more period.
    cluster.advance_seconds(30);
    assert_eq!(check(&mut cluster, "k", "94287082"), already_used_error);
    let next = code(&mut cluster, "k");
    cluster.advance_seconds(30);
    assert_eq!(check(&mut cluster, "k", "94287082"), "false");
    assert_eq!(check(&mut cluster, "k", &next), "true");
    // A code from the next period is accepted too, since a phone's clock may be ahead.
    cluster.advance_seconds(60);
    let ahead = code(&mut cluster, "k");
    cluster.now = UnixMillis::new(cluster.now.get() - 30_000);
    assert_eq!(check(&mut cluster, "k", &ahead), "true");
    for invalid in ["", "123456", "1234567890"] {
        let message = check(&mut cluster, "k", invalid);
        assert!(message.starts_with("code: "), "{message}");
    }
    for result in [
        cluster.read("t/code/none"),
        cluster.write("t/code/none", json!({"code": "000000"})),
    ] {
        assert_eq!(reason(result), "INVALID_ARGUMENT");
    }
    cluster
        .write("t/keys/exact", json!({"key": KEY, "skew": 0}))
        .unwrap();
    let old = code(&mut cluster, "exact");
    cluster.advance_seconds(30);
    assert_eq!(check(&mut cluster, "exact", &old), "false");
    // Rewriting the key with a larger skew or fewer digits does not make a used code valid again.
    let write = |cluster: &mut TestCluster, skew: u64, digits: u64| {
        let key = json!({"key": KEY, "skew": skew, "digits": digits});
        cluster.write("t/keys/exact", key).unwrap();
    };
    write(&mut cluster, 0, 8);
    let first = code(&mut cluster, "exact");
    assert_eq!(check(&mut cluster, "exact", &first), "true");
    cluster.advance_seconds(30);
    let second = code(&mut cluster, "exact");
    assert_eq!(check(&mut cluster, "exact", &second), "true");
    write(&mut cluster, 1, 8);
    assert_eq!(check(&mut cluster, "exact", &first), already_used_error);
    write(&mut cluster, 1, 6);
    assert_eq!(
        check(&mut cluster, "exact", &second[2..]),
        already_used_error
    );
}

/// A generated key that is imported from its URL produces the same codes.
#[test]
fn keys_are_generated_with_url_and_qr_code() {
    let mut cluster = totp_cluster(2);
    for (options, code_length) in [
        (json!({}), 6),
        (
            json!({"algorithm": "SHA512", "digits": 8, "period": "1m", "key_size": 64, "skew": 0}),
            8,
        ),
    ] {
        let mut request =
            json!({"generate": true, "issuer": "Shop & Co", "account_name": "ann:x@example.com"});
        for (name, value) in options.as_object().unwrap() {
            request[name] = value.clone();
        }
        let generated = cluster.write("t/keys/own", request).unwrap();
        let link = generated["url"].as_str().unwrap();
        assert!(
            link.starts_with("otpauth://totp/Shop%20%26%20Co:ann%3Ax@example.com?algorithm=SHA"),
            "{link}"
        );
        assert!(
            generated["barcode"]
                .as_str()
                .unwrap()
                .starts_with("iVBORw0KGgo")
        );
        cluster.write("t/keys/app", json!({"url": link})).unwrap();
        let data = cluster.read("t/keys/own").unwrap();
        assert_eq!(data["account_name"], "ann:x@example.com");
        assert_eq!(data, cluster.read("t/keys/app").unwrap());
        let generated = code(&mut cluster, "app");
        assert_eq!(generated.len(), code_length);
        assert_eq!(check(&mut cluster, "own", &generated), "true");
    }
    let base = json!({"generate": true, "issuer": "i", "account_name": "a"});
    let mut with = |name: &str, value: Value| {
        let mut request = base.clone();
        request[name] = value;
        cluster
            .write("t/keys/k", request)
            .map_err(|error| error.to_string())
    };
    assert_eq!(with("exported", json!(false)), Ok(Value::Null));
    assert!(with("qr_size", json!(0)).unwrap().get("barcode").is_none());
    for (name, value) in [
        ("qr_size", json!(10)),
        ("qr_size", json!(1_000_000)),
        ("key_size", json!(0)),
        ("key_size", json!(1_000_000)),
        ("issuer", json!("")),
        ("issuer", json!("x".repeat(513))),
        ("account_name", json!(null)),
        ("digits", json!(7)),
        ("skew", json!(2)),
        ("period", json!(0)),
        ("key", json!(KEY)),
        ("url", json!("otpauth://totp/a?secret=GEZDGNBV")),
        ("algorithm", json!("MD5")),
    ] {
        let message = with(name, value).unwrap_err();
        assert!(message.starts_with(&format!("{name}: ")), "{message}");
    }
}

#[test]
fn keys_are_imported() {
    let mut cluster = totp_cluster(3);
    // Keys are accepted with spaces, padding and lower case.
    cluster
        .write(
            "t/keys/k",
            json!({"key": "gezd gnbv gy3t qojq gezd gnbv gy3t qojq===="}),
        )
        .unwrap();
    cluster.write("t/keys/same", json!({"key": KEY})).unwrap();
    assert_eq!(code(&mut cluster, "k"), code(&mut cluster, "same"));
    cluster
        .write("t/keys/k", json!({"key": "GEZDGNBVGY"}))
        .unwrap();
    cluster
        .write("t/keys/same", json!({"key": "GEZDGNBVGZ"}))
        .unwrap();
    assert_eq!(code(&mut cluster, "k"), code(&mut cluster, "same"));
    assert_eq!(cluster.list("t/keys").unwrap(), ["k", "same"]);
    for (link, issuer, account) in [
        (
            "otpauth://totp/V:%20a%40x?secret=GEZDGNBV&image=x",
            "V",
            "a@x",
        ),
        (
            "otpauth://totp/a?issuer=A+B%20C&secret=GEZDGNBV&period=60&digits=8&algorithm=sha256",
            "A B C",
            "a",
        ),
        (
            "otpauth://totp/A%3AB:a%3Ax?secret=GEZDGNBV&issuer=A%3AB",
            "A:B",
            "a:x",
        ),
        (
            "otpauth://totp/Old:a?secret=GEZDGNBV&issuer=New",
            "New",
            "a",
        ),
    ] {
        cluster
            .write("t/keys/u", json!({"url": link, "issuer": "Field"}))
            .unwrap();
        let data = cluster.read("t/keys/u").unwrap();
        assert_eq!(
            (&data["issuer"], &data["account_name"]),
            (&json!(issuer), &json!(account))
        );
    }
    for (name, invalid) in [
        ("key", ""),
        ("key", "1"),
        ("key", "===="),
        ("url", "https://example.com?secret=GEZDGNBV"),
        ("url", "otpauth://hotp/a?secret=GEZDGNBV"),
        ("url", "otpauth://totp/a"),
        ("url", "otpauth://totp/a?secret="),
        ("url", "otpauth://totp/a?secret=1"),
        ("url", "otpauth://totp/%ff?secret=GEZDGNBV"),
        ("url", "otpauth://totp/a?secret=GEZDGNBV&period=x"),
    ] {
        let result = cluster.write("t/keys/none", json!({name: invalid}));
        let message = result.err().unwrap().to_string();
        assert!(message.starts_with(name), "{message}");
    }
    let huge_period_url = "otpauth://totp/a?secret=GEZDGNBV&period=18446744073709551615";
    let result = cluster.write("t/keys/none", json!({"url": huge_period_url}));
    assert_eq!(result.err().unwrap().to_string(), "period: is too long");
    cluster.delete("t/keys/u").unwrap();
    assert_eq!(reason(cluster.read("t/keys/u")), "SECRET_NOT_FOUND");
}

//! Tests of TOTP keys, their URLs, and single-use codes.

use tenure_core::types::UnixMillis;

use super::*;
use crate::{secret_bytes::SecretBytes, testing::*};

/// The key from the RFC 6238 test vectors, in base32.
const KEY: &str = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ";

fn world(seed: u64) -> TestCluster {
    let mut world = TestCluster::new(seed);
    world.mount("t", &BACKEND);
    world
}

fn code(world: &mut TestCluster, name: &str) -> String {
    let given = world.read(&format!("t/code/{name}")).unwrap();
    given["code"].as_str().unwrap().to_owned()
}

/// Validates a code, and returns the result or the error as a string.
fn check(world: &mut TestCluster, name: &str, code: &str) -> String {
    match world.write(&format!("t/code/{name}"), json!({"code": code})) {
        Ok(answer) => answer["valid"].to_string(),
        Err(refusal) => refusal.to_string(),
    }
}

/// Uses the test vectors in RFC 6238, appendix B.
#[test]
fn codes_are_those_of_the_standard() {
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
            used: Vec::new(),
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

/// Covers "totp" in `docs/semantics.md`.
#[test]
fn a_code_counts_once() {
    let mut world = world(1);
    world
        .write("t/keys/k", json!({"key": KEY, "digits": 8}))
        .unwrap();
    world.now = UnixMillis::new(59_000);
    assert_eq!(code(&mut world, "k"), "94287082");
    let given = world.read("t/code/k").unwrap();
    assert_eq!(
        (&given["expire_time"], &given["period"]),
        (&json!(60), &json!("30s"))
    );
    assert_eq!(check(&mut world, "k", "00000000"), "false");
    assert_eq!(check(&mut world, "k", "00000000"), "false");
    let used = "code already used; wait until the next time period";
    assert_eq!(check(&mut world, "k", "94287082"), "true");
    assert_eq!(check(&mut world, "k", "94287082"), used);
    // Rewriting the key does not make the code valid again.
    world
        .write("t/keys/k", json!({"key": KEY, "digits": 8}))
        .unwrap();
    assert_eq!(check(&mut world, "k", "94287082"), used);
    // A code is within the skew for only one more period.
    world.pass(30);
    assert_eq!(check(&mut world, "k", "94287082"), used);
    let next = code(&mut world, "k");
    world.pass(30);
    assert_eq!(check(&mut world, "k", "94287082"), "false");
    assert_eq!(check(&mut world, "k", &next), "true");
    // A code from the next period is accepted too, since a phone's clock may be ahead.
    world.pass(60);
    let ahead = code(&mut world, "k");
    world.now = UnixMillis::new(world.now.get() - 30_000);
    assert_eq!(check(&mut world, "k", &ahead), "true");
    for wrong in ["", "123456", "1234567890"] {
        let told = check(&mut world, "k", wrong);
        assert!(told.starts_with("code: "), "{told}");
    }
    for asked in [
        world.read("t/code/none"),
        world.write("t/code/none", json!({"code": "000000"})),
    ] {
        assert_eq!(reason(asked), "INVALID_ARGUMENT");
    }
    world
        .write("t/keys/exact", json!({"key": KEY, "skew": 0}))
        .unwrap();
    let old = code(&mut world, "exact");
    world.pass(30);
    assert_eq!(check(&mut world, "exact", &old), "false");
    // Rewriting the key with a larger skew or fewer digits does not make a used code valid again.
    let write = |world: &mut TestCluster, skew: u64, digits: u64| {
        let key = json!({"key": KEY, "skew": skew, "digits": digits});
        world.write("t/keys/exact", key).unwrap();
    };
    write(&mut world, 0, 8);
    let first = code(&mut world, "exact");
    assert_eq!(check(&mut world, "exact", &first), "true");
    world.pass(30);
    let second = code(&mut world, "exact");
    assert_eq!(check(&mut world, "exact", &second), "true");
    write(&mut world, 1, 8);
    assert_eq!(check(&mut world, "exact", &first), used);
    write(&mut world, 1, 6);
    assert_eq!(check(&mut world, "exact", &second[2..]), used);
}

/// A generated key that is imported from its URL produces the same codes.
#[test]
fn keys_are_made_for_apps() {
    let mut world = world(2);
    for (options, code_length) in [
        (json!({}), 6),
        (
            json!({"algorithm": "SHA512", "digits": 8, "period": "1m", "key_size": 64, "skew": 0}),
            8,
        ),
    ] {
        let mut wish =
            json!({"generate": true, "issuer": "Shop & Co", "account_name": "ann:x@example.com"});
        for (name, value) in options.as_object().unwrap() {
            wish[name] = value.clone();
        }
        let made = world.write("t/keys/own", wish).unwrap();
        let link = made["url"].as_str().unwrap();
        assert!(
            link.starts_with("otpauth://totp/Shop%20%26%20Co:ann%3Ax@example.com?algorithm=SHA"),
            "{link}"
        );
        assert!(made["barcode"].as_str().unwrap().starts_with("iVBORw0KGgo"));
        world.write("t/keys/app", json!({"url": link})).unwrap();
        let shown = world.read("t/keys/own").unwrap();
        assert_eq!(shown["account_name"], "ann:x@example.com");
        assert_eq!(shown, world.read("t/keys/app").unwrap());
        let made = code(&mut world, "app");
        assert_eq!(made.len(), code_length);
        assert_eq!(check(&mut world, "own", &made), "true");
    }
    let base = json!({"generate": true, "issuer": "i", "account_name": "a"});
    let mut with = |name: &str, value: Value| {
        let mut wish = base.clone();
        wish[name] = value;
        world
            .write("t/keys/k", wish)
            .map_err(|refusal| refusal.to_string())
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
        let told = with(name, value).unwrap_err();
        assert!(told.starts_with(&format!("{name}: ")), "{told}");
    }
}

#[test]
fn keys_of_others_are_taken() {
    let mut world = world(3);
    // Keys are accepted with spaces, padding and lower case.
    world
        .write(
            "t/keys/k",
            json!({"key": "gezd gnbv gy3t qojq gezd gnbv gy3t qojq===="}),
        )
        .unwrap();
    world.write("t/keys/same", json!({"key": KEY})).unwrap();
    assert_eq!(code(&mut world, "k"), code(&mut world, "same"));
    world
        .write("t/keys/k", json!({"key": "GEZDGNBVGY"}))
        .unwrap();
    world
        .write("t/keys/same", json!({"key": "GEZDGNBVGZ"}))
        .unwrap();
    assert_eq!(code(&mut world, "k"), code(&mut world, "same"));
    assert_eq!(world.list("t/keys").unwrap(), ["k", "same"]);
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
            "otpauth://totp/Old:a?secret=GEZDGNBV&issuer=New",
            "New",
            "a",
        ),
    ] {
        world
            .write("t/keys/u", json!({"url": link, "issuer": "Field"}))
            .unwrap();
        let shown = world.read("t/keys/u").unwrap();
        assert_eq!(
            (&shown["issuer"], &shown["account_name"]),
            (&json!(issuer), &json!(account))
        );
    }
    for (name, wrong) in [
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
        let refused = world.write("t/keys/none", json!({name: wrong}));
        let told = refused.err().unwrap().to_string();
        assert!(told.starts_with(name), "{told}");
    }
    let endless = "otpauth://totp/a?secret=GEZDGNBV&period=18446744073709551615";
    let refused = world.write("t/keys/none", json!({"url": endless}));
    assert_eq!(refused.err().unwrap().to_string(), "period: is too long");
    world.delete("t/keys/u").unwrap();
    assert_eq!(reason(world.read("t/keys/u")), "SECRET_NOT_FOUND");
}

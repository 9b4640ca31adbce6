//! Tests of invalid paths, invalid data and denied requests.

use tenure_core::{
    mount::{self, ManageMounts},
    token::{authorize, identify},
    types::{
        Path,
        limits::{JSON_DEPTH_MAX, JSON_VALUES_MAX, SECRET_DATA_BYTES_MAX},
    },
};

use crate::testing::*;

#[test]
fn invalid_paths_are_rejected() {
    let mut cluster = TestCluster::with_kv(1, 1);
    let long = format!("kv/{}", "a".repeat(257));
    let deep = format!("kv{}", "/a".repeat(33));
    for path in [
        "",
        "/",
        "kv//a",
        "kv/../kv/a",
        "kv/.",
        "/kv/a",
        "kv/a\n",
        "kv/\0",
        &long,
        &deep,
    ] {
        let written = cluster.write(path, json!({"k": 1}));
        assert_eq!(reason(written), "INVALID_ARGUMENT", "{path:?}");
        assert_eq!(reason(cluster.read(path)), "INVALID_ARGUMENT", "{path:?}");
        assert_eq!(reason(cluster.delete(path)), "INVALID_ARGUMENT", "{path:?}");
    }
    assert_eq!(reason(cluster.list("kv//")), "INVALID_ARGUMENT");
    // Paths are case-sensitive and are not percent-decoded here.
    for path in ["KV/a", "kv2/a", "%6bv/a"] {
        assert_eq!(reason(cluster.read(path)), "MOUNT_NOT_FOUND", "{path}");
    }
    for path in ["sys/mounts", "auth/token/create", "sys"] {
        assert_eq!(reason(cluster.read(path)), "RESERVED_PATH", "{path}");
    }
}

#[test]
fn invalid_data_is_rejected() {
    let mut cluster = TestCluster::with_kv(2, 1);
    let deep = format!(
        r#"{{"k":{}{}}}"#,
        "[".repeat(JSON_DEPTH_MAX),
        "]".repeat(JSON_DEPTH_MAX)
    );
    let unclosed_brackets = format!(r#"{{"k":{}"#, "[".repeat(500_000));
    let cases: [&[u8]; 10] = [
        b"null",
        b"[]",
        b"1",
        b"{",
        br#"{"k":1}}"#,
        br#"{"k":}"#,
        b"{\"k\":\"\xff\"}",
        br#"{"k":1} x"#,
        deep.as_bytes(),
        unclosed_brackets.as_bytes(),
    ];
    for data in cases {
        let written = cluster.request("kv/a", TestRequest::Write(data));
        assert_eq!(reason(written), "INVALID_ARGUMENT");
    }
    let huge = format!(r#"{{"k":"{}"}}"#, "x".repeat(SECRET_DATA_BYTES_MAX - 8));
    cluster
        .request("kv/a", TestRequest::Write(huge.as_bytes()))
        .unwrap();
    let huge = format!(r#"{{"k":"{}"}}"#, "x".repeat(SECRET_DATA_BYTES_MAX - 7));
    assert_eq!(
        reason(cluster.request("kv/a", TestRequest::Write(huge.as_bytes()))),
        "TOO_LARGE"
    );
    // Brackets inside strings do not count towards the depth.
    let text = format!(r#"{{"k":"\"{}"}}"#, "[".repeat(1_000));
    cluster
        .request("kv/a", TestRequest::Write(text.as_bytes()))
        .unwrap();
    assert_eq!(
        reason(cluster.request("kv", TestRequest::List("zz", 1))),
        "INVALID_ARGUMENT"
    );
}

#[test]
fn patch_cannot_exceed_size_limit() {
    let mut cluster = TestCluster::with_kv(3, 2);
    let half = "x".repeat(SECRET_DATA_BYTES_MAX * 2 / 3);
    cluster
        .write("kv/data/a", json!({"data": {"a": half}}))
        .unwrap();
    let patched = cluster.patch("kv/data/a", json!({"data": {"b": half}}));
    assert_eq!(reason(patched), "TOO_LARGE");
}

#[test]
fn a_patch_accepts_exactly_the_results_that_a_write_accepts() {
    let mut cluster = TestCluster::with_kv(3, 2);
    let overhead = r#"{"data":{"a":0,"b":""}}"#.len();
    let text = |more| json!("x".repeat(SECRET_DATA_BYTES_MAX - overhead + more));
    let list = |more| json!(vec![0; JSON_VALUES_MAX - 3 + more]);

    for (b, is_valid) in [
        (text(0), true),
        (text(1), false),
        (list(0), true),
        (list(1), false),
    ] {
        let written = cluster.write("kv/data/whole", json!({"data": {"a": 0, "b": b}}));
        assert_eq!(written.is_ok(), is_valid);

        let first = json!({"data": {"a": 0}});
        cluster.write("kv/data/a", first.clone()).unwrap();
        let patched = cluster.patch("kv/data/a", json!({"data": {"b": b}}));
        assert_eq!(patched.is_ok(), is_valid);
        if let Err(error) = patched {
            assert!(error.message.starts_with("the result of the patch"));
            assert_eq!(cluster.read("kv/data/a").unwrap()["data"], first["data"]);
        }
    }
}

#[test]
fn unknown_fields_are_named_without_their_values() {
    let mut cluster = TestCluster::with_kv(4, 2);
    for (body, expected) in [
        (
            json!({"data": {}, "dada": "secret"}),
            "unknown field: dada (did you mean data?)",
        ),
        (
            json!({"data": {}, "options": {"cass": 1}}),
            "unknown option: cass (did you mean cas?)",
        ),
        (
            json!({"data": {}, "cas": 1}),
            "cas: not supported: set it inside options",
        ),
    ] {
        assert_eq!(
            cluster.write("kv/data/a", body).unwrap_err().message,
            expected
        );
    }
    let text = br#"{"data":{},"options":{"cass":0},"cas":0,"dada":""}"#;
    let reply = cluster
        .request("kv/data/a", TestRequest::Write(text))
        .unwrap();
    let expected = [
        "these options were ignored: cass",
        "these fields were ignored: dada",
    ];
    assert_eq!(reply.warnings, expected);
    let read = cluster.request("kv/data/a", TestRequest::Read(br#"{"verison":"1"}"#));
    assert_eq!(
        read.unwrap().warnings,
        ["these fields were ignored: verison"]
    );
}

#[test]
fn unauthorized_paths_are_denied_whether_or_not_they_exist() {
    let mut cluster = TestCluster::with_kv(5, 1);
    let token = cluster.child();
    for path in ["kv/a", "sys/x", "none/x", "cubbyholes/a"] {
        for request in [
            TestRequest::Read(b""),
            TestRequest::Write(b"{}"),
            TestRequest::Delete,
        ] {
            let result = cluster.request_as(&token, path, request);
            assert_eq!(reason(result), "PERMISSION_DENIED", "{path}");
        }
    }
}

/// Data that only some JSON parsers accept is rejected, because policy constraints could not check
/// it.
#[test]
fn data_that_policies_cannot_parse_is_rejected() {
    let mut cluster = TestCluster::with_kv(6, 1);
    cluster.write_policy(
        "maker",
        r#"path "kv/*" { capabilities = ["create", "update"] denied_parameters = { "no" = [] } }"#,
    );
    let token = cluster.child();
    for text in [
        r#"{"no":1,"x":1e999}"#,
        r#"{"no":1,"x":"\ud800"}"#,
        r#"{"no":1,"x":[{"y":1e999}]}"#,
    ] {
        let result = cluster.request_as(&token, "kv/a", TestRequest::Write(text.as_bytes()));
        assert_eq!(reason(result), "INVALID_ARGUMENT", "{text}");
        let result = cluster.request("kv/a", TestRequest::Write(text.as_bytes()));
        assert_eq!(reason(result), "INVALID_ARGUMENT", "{text}");
    }
    let denied = cluster.request_as(&token, "kv/a", TestRequest::Write(br#"{"no":1}"#));
    assert_eq!(reason(denied), "PERMISSION_DENIED");
    let many = format!("{{\"a\":[{}0]}}", "{\"\":0},".repeat(20_000));
    let result = cluster.request("kv/a", TestRequest::Write(many.as_bytes()));
    assert_eq!(reason(result), "INVALID_ARGUMENT");
    assert!(!cluster.exists("kv/a"));
}

/// A caller with only `create` can write a new secret if it satisfies the parameter constraints.
/// The choice between create and update does not depend on those constraints.
#[test]
fn a_new_secret_with_the_required_parameters_is_created() {
    let mut cluster = TestCluster::with_kv(7, 1);
    cluster.write_policy(
        "maker",
        r#"path "kv/new/*" { capabilities = ["create"] required_parameters = ["owner"] }"#,
    );
    let token = cluster.child();
    let mut write =
        |path, text: &[u8]| reason(cluster.request_as(&token, path, TestRequest::Write(text)));
    assert_eq!(write("kv/new/a", br#"{"x":1}"#), "PERMISSION_DENIED");
    assert_eq!(write("kv/new/a", br#"{"owner":"x"}"#), "OK");
    assert_eq!(write("kv/new/a", br#"{"owner":"y"}"#), "PERMISSION_DENIED");
    assert_eq!(write("kv/b", br#"{"owner":"x"}"#), "PERMISSION_DENIED");
}

/// The private marker keys of `serde_json` have no special meaning, so policies and limits see
/// exactly what is stored. Every value of a duplicate key is checked, and integers are compared
/// exactly.
#[test]
fn policies_see_what_is_stored() {
    let mut cluster = TestCluster::with_kv(8, 1);
    cluster.write_policy(
        "maker",
        r#"path "kv/*" {
            capabilities = ["create", "update"]
            allowed_parameters = { "role" = ["user", ["user"], 18446744073709551616] "*" = [] }
            denied_parameters = { "n" = [18446744073709551616] }
        }"#,
    );
    let token = cluster.child();
    for (text, expected) in [
        (r#"{"role":"user"}"#, "OK"),
        (r#"{"role":["us\u0065r"],"x":{"role":"admin"}}"#, "OK"),
        (r#"{"role":18446744073709551616}"#, "OK"),
        (r#"{"role":"admin"}"#, "PERMISSION_DENIED"),
        (r#"{"role":18446744073709551617}"#, "PERMISSION_DENIED"),
        (r#"{"n":18446744073709551616}"#, "PERMISSION_DENIED"),
        (r#"{"role":"admin","role":"user"}"#, "PERMISSION_DENIED"),
        (
            r#"{"role":{"$serde_json::private::RawValue":"\"user\""}}"#,
            "PERMISSION_DENIED",
        ),
        (
            r#"{"role":{"$serde_json::private::Number":"18446744073709551616"}}"#,
            "PERMISSION_DENIED",
        ),
        (
            r#"{"$serde_json::private::RawValue":"{\"role\":\"user\"}","role":"admin"}"#,
            "PERMISSION_DENIED",
        ),
    ] {
        let result = cluster.request_as(&token, "kv/a", TestRequest::Write(text.as_bytes()));
        assert_eq!(reason(result), expected, "{text}");
    }
    let marker_key_body = br#"{"$serde_json::private::RawValue":"no JSON"}"#;
    assert_eq!(
        reason(cluster.request("kv/a", TestRequest::Write(marker_key_body))),
        "OK"
    );
}

/// A denied value is denied in any spelling, and an allowed value is allowed only as spelled.
#[test]
fn parameter_constraints_handle_alternate_spellings() {
    let mut cluster = TestCluster::with_kv(13, 2);
    cluster.write_policy(
        "maker",
        r#"path "kv/config" {
            capabilities = ["update"]
            denied_parameters = { "max_versions" = ["3"] "delete_version_after" = ["1h"] }
        }
        path "kv/metadata/a" {
            capabilities = ["create", "update"]
            allowed_parameters = { "max_versions" = ["3"] "cas_required" = [true] }
        }
        path "kv/destroy/a" {
            capabilities = ["update"]
            denied_parameters = { "versions" = [1] }
        }"#,
    );
    let token = cluster.child();
    for (path, text, expected) in [
        ("kv/config", r#"{"max_versions":"3"}"#, "PERMISSION_DENIED"),
        ("kv/config", r#"{"max_versions":3}"#, "PERMISSION_DENIED"),
        (
            "kv/config",
            r#"{"delete_version_after":3600}"#,
            "PERMISSION_DENIED",
        ),
        ("kv/config", r#"{"max_versions":4}"#, "OK"),
        ("kv/metadata/a", r#"{"max_versions":"3"}"#, "OK"),
        ("kv/metadata/a", r#"{"max_versions":3}"#, "OK"),
        (
            "kv/metadata/a",
            r#"{"max_versions":4}"#,
            "PERMISSION_DENIED",
        ),
        ("kv/metadata/a", r#"{"cas_required":"true"}"#, "OK"),
        (
            "kv/metadata/a",
            r#"{"cas_required":false}"#,
            "PERMISSION_DENIED",
        ),
        ("kv/destroy/a", r#"{"versions":["1"]}"#, "PERMISSION_DENIED"),
        ("kv/destroy/a", r#"{"versions":"2,1"}"#, "PERMISSION_DENIED"),
        ("kv/destroy/a", r#"{"versions":"2,3"}"#, "OK"),
    ] {
        let result = cluster.request_as(&token, path, TestRequest::Write(text.as_bytes()));
        assert_eq!(reason(result), expected, "{path} {text}");
    }
}

/// JSON inside a string is never parsed, so it cannot bypass the size and depth limits.
#[test]
fn json_inside_strings_is_not_parsed() {
    let mut cluster = TestCluster::with_kv(9, 2);
    let inner = format!("[{}0]", "0,".repeat(200_000));
    let mut nested = format!("{}{}", "[".repeat(60), "]".repeat(60));
    for _ in 0..8 {
        let text = Value::from(nested).to_string();
        nested = format!(r#"{{"$serde_json::private::RawValue":{text}}}"#);
    }
    for text in [
        Value::from(inner).to_string(),
        Value::from(nested).to_string(),
    ] {
        let raw_value_marker = format!(r#"{{"$serde_json::private::RawValue":{text}}}"#);
        let stored = format!(r#"{{"data":{{"k":{raw_value_marker}}}}}"#);
        let result = cluster.request("kv/data/a", TestRequest::Write(stored.as_bytes()));
        assert_eq!(reason(result), "OK");
        for field in ["max_versions", "cas_required", "delete_version_after"] {
            let body = format!(r#"{{"{field}":{raw_value_marker}}}"#);
            for path in ["kv/config", "kv/metadata/a"] {
                let result = cluster.request(path, TestRequest::Write(body.as_bytes()));
                assert_eq!(reason(result), "INVALID_ARGUMENT", "{field}");
            }
        }
        for value in [&raw_value_marker, &format!(r#"{{"k":{raw_value_marker}}}"#)] {
            let body = format!(r#"{{"custom_metadata":{value}}}"#);
            for request in [
                TestRequest::Write(body.as_bytes()),
                TestRequest::Patch(body.as_bytes()),
            ] {
                let result = reason(cluster.request("kv/metadata/a", request));
                assert_eq!(result, "INVALID_ARGUMENT");
            }
        }
        let versions_body = format!(r#"{{"versions":{raw_value_marker}}}"#);
        let result = cluster.request("kv/destroy/a", TestRequest::Write(versions_body.as_bytes()));
        assert_eq!(reason(result), "INVALID_ARGUMENT");
    }
}

/// The limit on the number of versions applies to both the list and the string form.
#[test]
fn versions_are_bounded() {
    let mut cluster = TestCluster::with_kv(10, 2);
    cluster.write("kv/data/a", json!({"data": {}})).unwrap();
    let numbers = |n: usize| (1..=n).map(|n| n.to_string()).collect::<Vec<_>>().join(",");
    for (text, expected) in [
        (format!(r#"{{"versions":"{}"}}"#, numbers(1_000)), "OK"),
        (
            format!(r#"{{"versions":[{}]}}"#, numbers(1_001)),
            "INVALID_ARGUMENT",
        ),
        (
            format!(r#"{{"versions":"{}"}}"#, numbers(1_001)),
            "INVALID_ARGUMENT",
        ),
        (
            format!(r#"{{"versions":"{}1"}}"#, "1,".repeat(200_000)),
            "OK",
        ),
    ] {
        let result = cluster.request("kv/undelete/a", TestRequest::Write(text.as_bytes()));
        assert_eq!(reason(result), expected, "{:.40}", text);
    }
}

/// The length limit applies only to the secret's name, so no upgrade, remount or endpoint prefix
/// makes a secret unreachable.
#[test]
fn longest_name_stays_reachable_after_upgrade_and_remount() {
    let mut cluster = TestCluster::with_kv(11, 1);
    let root = cluster.root.clone();
    let many = vec!["a"; 32].join("/");
    let long = [vec!["b".repeat(255); 4].join("/"), "b".to_owned()].concat();
    for name in [&many, &long] {
        cluster
            .write(&format!("kv/{name}"), json!({"k": 1}))
            .unwrap();
        cluster
            .write(&format!("cubbyhole/{name}"), json!({"k": 1}))
            .unwrap();
        for mount in ["kv", "cubbyhole"] {
            let longer = cluster.write(&format!("{mount}/{name}/c"), json!({"k": 1}));
            assert_eq!(reason(longer), "INVALID_ARGUMENT");
        }
    }
    let to = [vec!["m".repeat(255); 4].join("/"), "m".to_owned()].concat();
    let (from, moved) = (Path::parse("kv").unwrap(), Path::parse(&to).unwrap());
    cluster.upgrade("kv");
    cluster
        .commit(|context, random| {
            let caller = identify(context, &root)?;
            let action = ManageMounts::Remount;
            mount::remount(&authorize(context, &caller, action)?, &from, moved, random)
        })
        .unwrap();
    let one = json!({"versions": [1]});
    for name in [&many, &long] {
        assert_eq!(
            cluster.read(&format!("{to}/data/{name}")).unwrap()["data"]["k"],
            1
        );
        for verb in ["delete", "undelete", "destroy"] {
            cluster
                .write(&format!("{to}/{verb}/{name}"), one.clone())
                .unwrap();
        }
        cluster.delete(&format!("{to}/metadata/{name}")).unwrap();
        let longer = cluster.write(&format!("{to}/data/{name}/c"), json!({"data": {}}));
        assert_eq!(reason(longer), "INVALID_ARGUMENT");
    }
}

/// In a patch, `null` resets a field to its default, as in RFC 7396. In a write it does too, except
/// for a duration, which is unchanged. Vault and OpenBao behave the same.
#[test]
fn null_resets_metadata_field() {
    let mut cluster = TestCluster::with_kv(12, 2);
    let body = json!({
        "max_versions": 5, "cas_required": true, "delete_version_after": "1h",
        "custom_metadata": {"a": "1"},
    });
    cluster.write("kv/metadata/a", body.clone()).unwrap();
    let fields = [
        "max_versions",
        "cas_required",
        "delete_version_after",
        "custom_metadata",
    ];
    let default_value = [json!(0), json!(false), json!("0s"), Value::Null];
    for (field, default_value) in fields.into_iter().zip(default_value) {
        cluster.write("kv/metadata/a", body.clone()).unwrap();
        cluster
            .write("kv/metadata/a", json!({field: null}))
            .unwrap();
        let is_unchanged = field == "delete_version_after";
        assert_eq!(
            cluster.read("kv/metadata/a").unwrap()[field] != default_value,
            is_unchanged
        );
        cluster.write("kv/metadata/a", body.clone()).unwrap();
        cluster
            .patch("kv/metadata/a", json!({field: null}))
            .unwrap();
        assert_eq!(
            cluster.read("kv/metadata/a").unwrap()[field],
            default_value,
            "{field}"
        );
    }
}

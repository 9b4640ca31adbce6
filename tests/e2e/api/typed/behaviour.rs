//! What the typed calls add to the generic ones: conversions, defaults and errors.

use serde_json::json;

use super::*;
use crate::{TestResult, run, seconds, single_node};

#[test]
fn typed_calls_convert_requests_and_responses() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = Caller::root(&cluster, 0)?;
        for (path, kind) in [("secret", "kv-v2"), ("team/old", "kv"), ("transit", "transit")] {
            root.write(&format!("sys/mounts/{path}"), json!({"type": kind})).await?;
        }
        secrets_are_exact(&root).await?;
        versions_change(&root).await?;
        invalid_requests_change_nothing(&root).await?;
        batch_items_fail_separately(&root).await?;
        leases_report_their_tokens_expiry(&root).await
    });
}

async fn get(root: &Caller, mount: &str, path: &str) -> TestResult<v1::KvSecret> {
    let response = root.call(request!(GetSecretRequest { mount: mount, path: path })).await?;
    Ok(response.secret.ok_or("no secret")?)
}

async fn secrets_are_exact(root: &Caller) -> TestResult {
    let json = r#"{"id": 18446744073709551617, "ratio": 1.10, "list": [1, null], "text": "\"é\n"}"#;
    let data = [
        ("id", "18446744073709551617"),
        ("ratio", "1.10"),
        ("list", "[1, null]"),
        ("text", "\"é\n"),
    ];
    for mount in ["secret", "team/old"] {
        assert!(root.call(request!(ListSecretsRequest { mount: mount })).await?.keys.is_empty());
        root.call(request!(PutSecretRequest { mount: mount, path: "a/b", json: json })).await?;
        let secret = get(root, mount, "a/b").await?;
        assert_eq!((secret.json.as_str(), secret.data), (json, strings(data)));
        assert_eq!(root.call(request!(ListSecretsRequest { mount: mount })).await?.keys, ["a/"]);
        let all = request!(ListSecretsRequest { mount: mount, recursive: true });
        assert_eq!(root.call(all).await?.keys, ["a/b"]);
    }
    Ok(())
}

async fn versions_change(root: &Caller) -> TestResult {
    let put = |cas: u64| {
        request!(PutSecretRequest {
            path: "app",
            data: strings([("a", "1"), ("b", "2")]),
            cas: cas
        })
    };
    let settings = json!({"max_versions": 20, "delete_version_after": "90m", "custom_metadata": {"team": "shop"}});
    root.write("secret/metadata/app", settings).await?;
    for version in 0..10 {
        assert_eq!(root.call(put(version)).await?.version, version + 1);
    }
    root.expect_error(put(0), "CAS_MISMATCH", "").await?;
    let patch = request!(PatchSecretRequest {
        path: "app",
        data: strings([("c", "3")]),
        remove: ["a".to_owned()]
    });
    root.call(patch).await?;
    let secret = get(root, "", "app").await?;
    assert_eq!((secret.version, secret.data), (11, strings([("b", "2"), ("c", "3")])));
    assert_eq!(secret.custom_metadata, strings([("team", "shop")]));
    assert_eq!(secret.delete_time.unwrap().seconds - secret.create_time.unwrap().seconds, 5400);

    // A retried delete must not delete a version that was written in between.
    let delete = request!(DeleteSecretRequest { path: "app", request_id: "delete" });
    root.call(delete.clone()).await?;
    root.expect_error(request!(GetSecretRequest { path: "app" }), "SECRET_NOT_FOUND", "deleted")
        .await?;
    root.call(put(11)).await?;
    root.call(delete).await?;
    assert_eq!(get(root, "", "app").await?.version, 12);

    root.call(request!(DestroySecretRequest { path: "app", versions: [2_u64] })).await?;
    let metadata = root.call(request!(GetSecretMetadataRequest { path: "app" })).await?;
    let versions: Vec<_> =
        metadata.versions.iter().map(|info| (info.version, info.destroyed)).collect();
    assert_eq!(versions, Vec::from_iter((1..=12).map(|version| (version, version == 2))));
    assert_eq!((metadata.max_versions, metadata.delete_version_after), (20, seconds(5400)));
    Ok(())
}

async fn invalid_requests_change_nothing(root: &Caller) -> TestResult {
    let (invalid, wrong_type) = ("INVALID_ARGUMENT", "WRONG_MOUNT_TYPE");
    let data = || strings([("a", "1")]);
    for (request, reason, phrase) in [
        (request!(PutSecretRequest { data: data() }), invalid, "path: "),
        (request!(PutSecretRequest { path: "new" }), invalid, "data or json"),
        (
            request!(PutSecretRequest { path: "new", data: data(), json: "{}" }),
            invalid,
            "cannot be combined",
        ),
        (request!(PutSecretRequest { path: "new", json: "[]" }), invalid, "JSON object"),
        (
            request!(PutSecretRequest { path: "new", json: r#"{},"options":{"cas":0}"# }),
            invalid,
            "JSON object",
        ),
        (
            request!(PutSecretRequest { mount: "team/old", path: "new", data: data(), cas: 0_u64 }),
            wrong_type,
            "kv version 2",
        ),
        (
            request!(PutSecretRequest { mount: "transit", path: "keys/new", data: data() }),
            wrong_type,
            "of type transit",
        ),
        (
            request!(PutSecretRequest { mount: "team", path: "old/new", data: data() }),
            "MOUNT_NOT_FOUND",
            "",
        ),
        (
            request!(PutSecretRequest { mount: "secret/data", path: "new", data: data() }),
            "MOUNT_NOT_FOUND",
            "",
        ),
    ] {
        root.expect_error(request, reason, phrase).await?;
    }
    let encrypt = request!(EncryptRequest { mount: "team/old", key: "new", plaintext: "p" });
    root.expect_error(encrypt.clone(), wrong_type, "transit").await?;
    root.expect_error(request!(SignRequest { key: "k/sha1" }), invalid, "key: ").await?;
    let hmac = request!(GenerateHmacRequest { key: "k", hash_algorithm: 99 });
    root.expect_error(hmac, invalid, "hash_algorithm: ").await?;
    root.expect_error(request!(DestroySecretRequest { path: "app" }), invalid, "all_versions")
        .await?;
    root.expect_error(request!(ListSecretsRequest { mount: "none" }), "MOUNT_NOT_FOUND", "")
        .await?;
    let stored =
        root.call(request!(ListSecretsRequest { mount: "team/old", recursive: true })).await?;
    assert_eq!(stored.keys, ["a/b"]);

    // Only an authorized caller learns what is mounted.
    let other =
        root.child(request!(CreateTokenRequest { policies: ["default".to_owned()] })).await?;
    other.expect_error(encrypt, "PERMISSION_DENIED", "").await
}

async fn batch_items_fail_separately(root: &Caller) -> TestResult {
    let encrypted = root.call(request!(EncryptRequest { key: "k" })).await?;
    let items = [encrypted.ciphertext.as_str(), "vault:v1:AAAA", ""];
    let items = items.map(|ciphertext| request!(CiphertextItem { ciphertext: ciphertext }));
    let results =
        root.call(request!(BatchDecryptRequest { key: "k", items: items })).await?.results;
    let failed: Vec<_> = results.iter().map(|result| !result.error.is_empty()).collect();
    assert_eq!(failed, [false, true, true]);
    root.expect_error(request!(BatchDecryptRequest { key: "k" }), "INVALID_ARGUMENT", "items: ")
        .await
}

async fn leases_report_their_tokens_expiry(root: &Caller) -> TestResult {
    let token =
        |ttl| request!(CreateTokenRequest { policies: ["service".to_owned()], ttl: seconds(ttl) });
    let parent = root.child(token(600)).await?;
    let parent_expiry = parent.call(v1::LookupSelfRequest {}).await?.token.unwrap().expire_time;
    assert!(parent_expiry.is_some());
    let child = parent.child(token(7200)).await?;
    let batch = parent
        .child(v1::CreateTokenRequest { r#type: v1::TokenType::Batch.into(), ..token(7200) })
        .await?;
    for (owner, ttl, expected) in [
        (&parent, 3600, parent_expiry),
        (&child, 3600, parent_expiry),
        (&batch, 3600, parent_expiry),
        (&parent, 60, None),
        (root, 3600, None),
    ] {
        let granted =
            owner.call(request!(GrantLeaseRequest { path: "work", ttl: seconds(ttl) })).await?;
        let id = &granted.lease_id;
        let found = root.call(request!(LookupLeaseRequest { lease_id: id })).await?.lease.unwrap();
        let renewed = owner.call(request!(RenewLeaseRequest { lease_id: id })).await?;
        // `KeepAlive` is a streaming method. Calling it like a unary one sends one message and
        // returns the response to it.
        let keep_alive =
            request!(KeepAliveRequest { renewals: [request!(LeaseRenewal { lease_id: id })] });
        let kept = owner.call(keep_alive).await?.results.remove(0);
        let reported = [
            granted.token_expire_time,
            found.token_expire_time,
            renewed.token_expire_time,
            kept.token_expire_time,
        ];
        assert_eq!(reported, [expected; 4], "{ttl}");
    }
    Ok(())
}

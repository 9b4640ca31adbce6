use super::*;

fn tidy(cluster: &mut TestCluster, settings: Value) -> Value {
    cluster.write("pki/tidy", settings).unwrap();
    cluster.run_periodic("pki");
    cluster.read("pki/tidy-status").unwrap()
}

fn is_stored(cluster: &mut TestCluster, serial: &str) -> bool {
    cluster.read(&format!("pki/cert/{serial}")).is_ok()
}

#[test]
fn tidy_deletes_only_what_expired_before_its_buffer() {
    let cluster = &mut cluster();
    assert_eq!(
        cluster.read("pki/tidy-status").unwrap()["state"],
        "Inactive"
    );
    let old: Vec<_> = (0..12).map(|_| issue(cluster, "1h")).collect();
    let [recent, valid] = ["9h", "20h"].map(|ttl| issue(cluster, ttl));
    let revoked = ["1h", "6h", "20h"].map(|ttl| issue_and_revoke(cluster, ttl));
    cluster.advance_seconds(10 * HOUR);

    let settings = json!({"tidy_cert_store": true, "safety_buffer": "2h",
        "revoked_safety_buffer": "20h", "page_size": 5});
    let status = tidy(cluster, settings);
    assert_eq!(
        (&status["state"], &status["cert_store_deleted_count"]),
        (&json!("Finished"), &json!(12))
    );
    assert!(!old.iter().any(|serial| is_stored(cluster, serial)));
    assert!(is_stored(cluster, &recent) && is_stored(cluster, &valid));
    assert_eq!(listed(cluster, "a").len(), 3);

    let status = tidy(
        cluster,
        json!({"tidy_revocation_list": true, "safety_buffer": "5h"}),
    );
    assert_eq!(status["revoked_cert_deleted_count"], 1);
    let remaining = sorted([&revoked[1], &revoked[2]]);
    assert_eq!(listed(cluster, "a"), remaining);
    assert_eq!(cluster.list("pki/certs/revoked").unwrap(), remaining);
    assert_eq!(
        revoked.map(|serial| is_stored(cluster, &serial)),
        [false, true, true]
    );
}

#[test]
fn paused_tidy_runs_alone_and_can_be_cancelled() {
    let cluster = &mut cluster();
    for _ in 0..20 {
        issue(cluster, "1h");
    }
    cluster.advance_seconds(100 * HOUR);
    let settings = json!({"tidy_cert_store": true, "page_size": 5, "pause_duration": "1500ms"});
    let first = tidy(cluster, settings);
    assert_eq!(
        (&first["state"], &first["pause_duration"]),
        (&json!("Running"), &json!("1500ms"))
    );
    assert_eq!(tidy(cluster, json!({"tidy_revoked_certs": true})), first);
    cluster.advance_seconds(8);
    cluster.run_periodic("pki");
    let cancelled = cluster.write("pki/tidy-cancel", json!({})).unwrap();
    assert_eq!(cancelled["state"], "Cancelled");
    // Two steps have run. The root's certificate may have been among their rows.
    assert!((9..=10).contains(&cancelled["cert_store_deleted_count"].as_u64().unwrap()));
    cluster.advance_seconds(HOUR);
    cluster.run_periodic("pki");
    assert_eq!(cluster.read("pki/tidy-status").unwrap(), cancelled);
}

#[test]
fn automatic_tidy_runs_at_its_interval_and_keeps_the_default_issuer() {
    let cluster = &mut cluster();
    add_root(cluster, "b", "2h");
    for invalid in [json!({"enabled": true}), json!({"safety_buffer": 0})] {
        assert_eq!(
            reason(cluster.write("pki/config/auto-tidy", invalid)),
            "INVALID_ARGUMENT"
        );
    }
    let settings = json!({"enabled": true, "tidy_cert_store": true, "tidy_expired_issuers": true,
        "safety_buffer": 1, "issuer_safety_buffer": 1});
    let written = cluster.write("pki/config/auto-tidy", settings).unwrap();
    assert_eq!(written["interval_duration"], 12 * HOUR);
    assert_eq!(cluster.read("pki/config/auto-tidy").unwrap(), written);
    cluster.run_periodic("pki");
    let serial = issue(cluster, "1h");
    for (hours, is_kept) in [(11, true), (1, false), (800, false)] {
        cluster.advance_seconds(hours * HOUR);
        cluster.run_periodic("pki");
        assert_eq!(is_stored(cluster, &serial), is_kept);
        assert_eq!(cluster.read("pki/issuer/b").is_ok(), is_kept);
        assert!(cluster.read("pki/issuer/a").is_ok());
    }
}

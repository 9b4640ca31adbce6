//! Tests of the endpoints for barred logins, and of what such a login reveals.

use tenure_core::types::ClusterVersion;

use super::*;

const BARS: &str = "identity/entity-alias/barred";

/// Returns a fixture in which ann's enforced entity has been deleted.
fn with_bar() -> Fixture {
    let mut f = Fixture::unenforced();
    f.enforce("staff", json!({"identity_entity_ids": f.ann}));
    f.cluster
        .delete(&format!("identity/entity/id/{}", f.ann))
        .unwrap();
    f
}

#[test]
fn a_barred_login_looks_like_wrong_credentials_and_logs_the_remedy() {
    let mut f = with_bar();

    let error = f.log_in("ann", "").unwrap_err();
    assert_eq!(error.message, f.log_in("nobody", "").unwrap_err().message);

    let warning = error.log_warning.unwrap();
    let (_, path) = warning.rsplit_once(' ').unwrap();
    assert!(
        path.starts_with(BARS) && !warning.contains("ann"),
        "{warning}"
    );

    f.cluster.delete(path).unwrap();
    f.log_in("ann", "").unwrap();
}

#[test]
fn the_list_describes_each_bar() {
    let mut f = with_bar();

    let list = f.cluster.request(BARS, TestRequest::List("", 10)).unwrap();

    let bar: Value = serde_json::from_str(&list.key_info[&list.keys[0]]).unwrap();
    for (field, expected) in [
        ("names", json!(["ann"])),
        ("mount_path", json!("auth/staff/")),
        ("entity_id", json!(f.ann)),
        ("disabled", json!(false)),
        ("enforcements", json!(["staff"])),
    ] {
        assert_eq!(bar[field], expected, "{field}");
    }
}

#[test]
fn deleting_a_bar_by_name_fails() {
    let mut f = with_bar();

    assert_eq!(
        reason(f.cluster.delete(&format!("{BARS}/ann"))),
        "INVALID_ARGUMENT"
    );
}

#[test]
fn the_list_needs_cluster_version_10() {
    let mut f = Fixture::unenforced();
    f.cluster.store.set_cluster_version(ClusterVersion::V9);

    assert_eq!(reason(f.cluster.list(BARS)), "CLUSTER_VERSION_TOO_LOW");
}

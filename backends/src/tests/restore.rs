//! A restore revives no secret ID or password.

use tenure_core::restore::{Report, ReturnedKind};

use crate::{
    auth::{approle, userpass},
    testing::*,
};

const ROLE: &str = "auth/a/role/app";

fn with_role() -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.mount("auth/a", &approle::BACKEND);
    cluster.write(ROLE, json!({"role_id": "app"})).unwrap();
    cluster
}

fn add_secret_id(cluster: &mut TestCluster, secret_id: &str, uses: u64) {
    let request = json!({"secret_id": secret_id, "num_uses": uses});
    let path = format!("{ROLE}/custom-secret-id");
    cluster.write(&path, request).unwrap();
}

fn use_secret_id(cluster: &mut TestCluster, secret_id: &str) -> bool {
    let request = json!({"role_id": "app", "secret_id": secret_id});
    cluster.log_in("auth/a/login", request).is_ok()
}

fn set_password(cluster: &mut TestCluster, user: &str, password: &str) {
    let path = format!("auth/u/users/{user}");
    cluster.write(&path, json!({"password": password})).unwrap();
}

fn use_password(cluster: &mut TestCluster, user: &str, password: &str) -> bool {
    let path = format!("auth/u/login/{user}");
    cluster.log_in(&path, json!({"password": password})).is_ok()
}

fn returned(report: &Report) -> Vec<(ReturnedKind, &str)> {
    let objects = report.returned.iter();
    objects.map(|(kind, path)| (*kind, path.as_str())).collect()
}

#[test]
fn spent_and_destroyed_secret_ids_stay_invalid() {
    let mut cluster = with_role();
    for (secret_id, uses) in [("spent", 1), ("twice", 2), ("destroyed", 0), ("kept", 0)] {
        add_secret_id(&mut cluster, secret_id, uses);
    }
    let snapshot = cluster.store.clone();

    assert!(use_secret_id(&mut cluster, "spent") && use_secret_id(&mut cluster, "twice"));
    let destroy = format!("{ROLE}/secret-id/destroy");
    cluster
        .write(&destroy, json!({"secret_id": "destroyed"}))
        .unwrap();
    assert_eq!(cluster.restore(&snapshot).secret_ids, 2);

    let results = ["spent", "destroyed", "twice", "twice", "kept"]
        .map(|secret_id| use_secret_id(&mut cluster, secret_id));
    assert_eq!(results, [false, false, true, false, true]);
}

#[test]
fn a_deleted_role_or_mount_returns_only_with_its_unlimited_secret_ids() {
    for expected in [(ReturnedKind::Role, ROLE), (ReturnedKind::Mount, "auth/a/")] {
        let mut cluster = with_role();
        add_secret_id(&mut cluster, "limited", 5);
        add_secret_id(&mut cluster, "unlimited", 0);
        let snapshot = cluster.store.clone();

        match expected.0 {
            ReturnedKind::Role => cluster.delete(ROLE).unwrap(),
            _ => cluster.delete_mount("auth/a"),
        }
        assert_eq!(returned(&cluster.restore(&snapshot)), [expected]);

        assert!(!use_secret_id(&mut cluster, "limited"));
        assert!(use_secret_id(&mut cluster, "unlimited"));
    }
}

#[test]
fn replaced_and_deleted_passwords_stay_invalid_in_a_namespace() {
    let mut cluster = TestCluster::new(1);
    cluster.namespace = cluster.create_namespace("shop");
    cluster.mount("auth/u", &userpass::BACKEND);
    for user in ["changed", "deleted", "kept"] {
        set_password(&mut cluster, user, "old");
    }
    let snapshot = cluster.store.clone();

    set_password(&mut cluster, "changed", "new");
    cluster.delete("auth/u/users/deleted").unwrap();
    let settings = json!({"token_policies": "later"});
    cluster.write("auth/u/users/kept", settings).unwrap();
    let report = cluster.restore(&snapshot);

    assert_eq!(report.passwords, 2);
    assert_eq!(
        returned(&report),
        [(ReturnedKind::User, "shop/auth/u/users/deleted")]
    );
    let results = [
        ("changed", "old"),
        ("changed", "new"),
        ("deleted", "old"),
        ("kept", "old"),
    ]
    .map(|(user, password)| use_password(&mut cluster, user, password));
    assert_eq!(results, [false, true, false, true]);

    let kept = cluster.read("auth/u/users/kept").unwrap();
    assert_eq!(kept["token_policies"], json!([]));
    assert!(cluster.read("auth/u/users/deleted").is_ok());
}

#[test]
fn an_auth_method_is_unusable_once_no_user_keeps_a_password() {
    for (deleted, unusable) in [(&["ann"][..], 0), (&["ann", "bob"], 1)] {
        let mut cluster = TestCluster::new(1);
        cluster.mount("auth/u", &userpass::BACKEND);
        for user in ["ann", "bob"] {
            set_password(&mut cluster, user, "old");
        }
        let snapshot = cluster.store.clone();

        set_password(&mut cluster, "successor", "new");
        for user in deleted {
            cluster.delete(&format!("auth/u/users/{user}")).unwrap();
        }

        assert_eq!(
            cluster.restore(&snapshot).unusable_auth_methods.len(),
            unusable
        );
    }
}

#[test]
fn a_deleted_mount_returns_with_its_passwords() {
    let mut cluster = TestCluster::new(1);
    cluster.mount("auth/u", &userpass::BACKEND);
    set_password(&mut cluster, "ann", "old");
    let snapshot = cluster.store.clone();

    cluster.delete_mount("auth/u");
    let report = cluster.restore(&snapshot);

    assert_eq!(returned(&report), [(ReturnedKind::Mount, "auth/u/")]);
    assert!(use_password(&mut cluster, "ann", "old"));
}

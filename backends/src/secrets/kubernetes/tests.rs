//! Tests of what the engine accepts and plans. The driver's tests cover the calls to Kubernetes.

use std::cell::RefCell;

use tenure_core::{
    mount::{ManageMounts, unmount},
    request_error::RequestError,
    state::Credentials,
    token::{Plan, authorize, authorize_with, identify},
    types::{Path, Ttl},
};

use super::BACKEND;
use crate::{
    Reply, Target, Verb, external_call,
    follow_up::{CreateCredential, FollowUp},
    kubernetes::{KubernetesCreation, ObjectKind::*},
    testing::*,
};

const RULES: &str = "rules:\n- apiGroups: ['']\n  resources: [pods]\n  verbs: [list]";
const ROLE: &str = "k8s/roles/app";

fn configure(mut cluster: TestCluster) -> TestCluster {
    cluster.mount("k8s", &BACKEND);
    let config = json!({"kubernetes_host": "kube.test:6443", "service_account_jwt": "canary"});
    cluster.write("k8s/config", config).unwrap();
    cluster
}

/// Returns the fields of a role for the namespace `shop`.
fn in_shop(mut fields: Value) -> Value {
    if fields["allowed_kubernetes_namespaces"].is_null() {
        fields["allowed_kubernetes_namespaces"] = json!("shop");
    }
    fields
}

fn with_role(fields: Value) -> TestCluster {
    let mut cluster = configure(TestCluster::new(1));
    cluster.write(ROLE, in_shop(fields)).unwrap();
    cluster
}

/// Plans and commits a request for a token, and returns what the driver would create.
fn issue(
    cluster: &mut TestCluster,
    fields: Value,
) -> Result<(Reply, Option<KubernetesCreation>), RequestError> {
    let (root, data) = (cluster.root.clone(), fields.to_string());
    let follow_up = RefCell::new(None);

    let reply = cluster.execute(|context, random, calls| {
        let caller = identify(context, &root)?;
        let target = Target::find(
            context,
            &caller,
            "k8s/creds/app",
            Verb::Write,
            data.as_bytes(),
        )?;
        let permit = authorize_with(context, &caller, target.action(), &target)?;
        let planned = target.run(&permit, Default::default(), random, calls)?;
        follow_up.replace(planned.after_commit.follow_up);
        Ok(Plan {
            txn: planned.txn,
            response: planned.reply,
        })
    })?;

    let Some(FollowUp::Issue(issue)) = follow_up.take() else {
        return Ok((reply, None));
    };
    let CreateCredential::Kubernetes(creation) = issue.create else {
        panic!("expected Kubernetes objects");
    };
    Ok((reply, Some(creation)))
}

fn creation(cluster: &mut TestCluster, fields: Value) -> KubernetesCreation {
    issue(cluster, fields).unwrap().1.unwrap()
}

/// Returns the error of a request for a token, which must leave no credential.
fn rejection(cluster: &mut TestCluster, fields: Value) -> String {
    let before = cluster.rows::<Credentials>().len();
    let error = issue(cluster, fields).err().unwrap();

    assert_eq!(cluster.rows::<Credentials>().len(), before);
    error.to_string()
}

#[test]
fn a_disabled_mount_with_leases_allows_only_repairs() {
    let mut cluster = with_role(json!({"service_account_name": "a"}));
    creation(&mut cluster, json!({}));
    let (root, path) = (cluster.root.clone(), Path::parse("k8s").unwrap());

    let unmounted = cluster.commit(|context, random| {
        let caller = identify(context, &root)?;
        let permit = authorize(context, &caller, ManageMounts::Unmount(path.clone()))?;
        unmount(&permit, &path, random)
    });
    unmounted.unwrap();

    let config = json!({"service_account_jwt": "new"});
    cluster.write("k8s/config", config).unwrap();
    assert_eq!(reason(cluster.read(ROLE)), "MOUNT_NOT_FOUND");
    assert_eq!(reason(issue(&mut cluster, json!({}))), "MOUNT_NOT_FOUND");
}

#[test]
fn each_kind_of_role_has_its_objects() {
    let wide = json!({"cluster_role_binding": true, "kubernetes_namespace": "lab"});

    for (role, request, kinds) in [
        (
            json!({"service_account_name": "deployer"}),
            json!({}),
            vec![Secret],
        ),
        (
            json!({"kubernetes_role_name": "system:reader"}),
            json!({}),
            vec![ServiceAccount, RoleBinding],
        ),
        (
            json!({"generated_role_rules": RULES}),
            json!({}),
            vec![ServiceAccount, Role, RoleBinding],
        ),
        (
            json!({"generated_role_rules": RULES, "kubernetes_role_type": "clusterrole", "allowed_kubernetes_namespaces": "*"}),
            wide,
            vec![ServiceAccount, ClusterRole, ClusterRoleBinding],
        ),
    ] {
        let objects = creation(&mut with_role(role), request).objects;

        assert_eq!(Vec::from_iter(objects.kinds()), kinds);
        assert!(objects.has_unique_name);
    }
}

#[test]
fn invalid_roles_are_rejected() {
    let rule = |extra: &str| json!({"generated_role_rules": format!("{RULES}\n{extra}")});
    let with = |name: &str, value: Value| json!({"kubernetes_role_name": "reader", name: value});

    for (fields, expected) in [
        (json!({}), "exactly one"),
        (with("service_account_name", json!("a")), "exactly one"),
        (
            json!({"service_account_name": "../../kube-system/serviceaccounts/a"}),
            "service_account_name: must be",
        ),
        (json!({"kubernetes_role_name": "a/b"}), "not a valid name"),
        (
            with("allowed_kubernetes_namespaces", json!("team-*")),
            "use a selector",
        ),
        (
            with("allowed_kubernetes_namespaces", json!([])),
            "is required unless",
        ),
        (
            with(
                "allowed_kubernetes_namespace_selector",
                json!("matchLabel: {a: b}"),
            ),
            "matchLabel",
        ),
        (
            with("kubernetes_role_type", json!("Group")),
            "Role or ClusterRole",
        ),
        (
            with("name_template", json!("v-{{.RoleName}}-{{unix_time}}")),
            "use the random function",
        ),
        (
            with("name_template", json!("a/{{random 20 | lowercase}}")),
            "must produce",
        ),
        (
            with("extra_labels", json!({"tenure.dev/expires": "0"})),
            "reserved",
        ),
        (
            with(
                "extra_labels",
                json!({"rbac.authorization.k8s.io/aggregate-to-view": "true"}),
            ),
            "reserved",
        ),
        (with("extra_labels", json!({"a": "b c"})), "each value"),
        (with("extra_annotations", json!({"a b": "c"})), "each key"),
        (
            with("token_default_audiences", json!(vec!["a"; 17])),
            "at most 16",
        ),
        (
            with("unrevocable", json!(true)),
            "only with service_account_name",
        ),
        (rule("  resourceName: [a]"), "unknown key \"resourceName\""),
        (rule("  resourceNames: []"), "at least one string"),
        (rule("  resourceNames: a"), "at least one string"),
        (rule("  verbs: [get]"), "not valid JSON or YAML"),
        (rule("- verbs: [get]"), "rule 2: needs apiGroups"),
        (
            rule("- {verbs: [get], nonResourceURLs: [/healthz]}"),
            "needs kubernetes_role_type",
        ),
        (
            rule("aggregationRule: {}"),
            "unknown key \"aggregationRule\"",
        ),
        (
            json!({"generated_role_rules": "rules: []"}),
            "list of rules",
        ),
    ] {
        let mut cluster = configure(TestCluster::new(1));

        let error = cluster
            .write(ROLE, in_shop(fields.clone()))
            .unwrap_err()
            .to_string();

        assert!(error.contains(expected), "{fields}: {error}");
        assert!(!cluster.exists(ROLE));
    }
}

#[test]
fn a_limited_role_gives_no_access_to_other_namespaces() {
    let mut cluster =
        with_role(json!({"kubernetes_role_name": "view", "kubernetes_role_type": "ClusterRole"}));

    for (fields, expected) in [
        (
            json!({"kubernetes_namespace": "lab"}),
            "is not in the role's",
        ),
        (
            json!({"kubernetes_namespace": "shop/../lab"}),
            "must be 1 to 63",
        ),
        (json!({"kubernetes_namespace": "*"}), "must be 1 to 63"),
        (
            json!({"cluster_role_binding": true}),
            "grants access to all namespaces",
        ),
    ] {
        let error = rejection(&mut cluster, fields);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_selector_admits_only_a_namespace_with_matching_labels() {
    let selector = "matchExpressions: [{key: stage, operator: NotIn, values: [prod]}]";
    let mut cluster = with_role(
        json!({"service_account_name": "a", "allowed_kubernetes_namespace_selector": selector}),
    );
    let request = json!({"kubernetes_namespace": "lab"});

    for (status, body, expected) in [
        (
            200,
            json!({"metadata": {"name": "lab", "labels": {"stage": "prod"}}}),
            "does not match",
        ),
        (200, json!({}), "failed to read"),
        (
            403,
            json!({"kind": "Status", "message": "forbidden"}),
            "403: forbidden",
        ),
    ] {
        cluster.https_mock = Box::new(move |_| Some((status, body.clone())));

        let error = rejection(&mut cluster, request.clone());
        assert!(error.contains(expected), "{error}");
    }

    cluster.https_mock = Box::new(|_| Some((200, json!({"metadata": {"name": "lab"}}))));
    assert_eq!(creation(&mut cluster, request).objects.namespace, "lab");
}

#[test]
fn a_lease_can_be_shorter_than_its_token() {
    let mut cluster = with_role(json!({"service_account_name": "a", "token_max_ttl": "1h"}));

    for (ttl, lease_seconds, token_seconds) in [("5s", 5, 600), ("2h", 3_600, 3_600)] {
        let (reply, creation) = issue(&mut cluster, json!({"ttl": ttl})).unwrap();

        assert_eq!(
            reply.lease.unwrap().ttl.map(Ttl::as_seconds),
            Some(lease_seconds)
        );
        assert_eq!(creation.unwrap().token.seconds, token_seconds);
    }
}

#[test]
fn a_name_from_a_custom_template_does_not_count_as_unique() {
    let template = "v-{{random 1 | sha256 | truncate 40}}";
    let mut cluster = with_role(json!({"kubernetes_role_name": "a", "name_template": template}));

    assert!(!creation(&mut cluster, json!({})).objects.has_unique_name);
}

#[test]
fn an_unrevocable_role_creates_only_a_token_and_warns() {
    let mut cluster = with_role(json!({"service_account_name": "a", "unrevocable": true}));
    let token = json!({"spec": {"expirationSeconds": 900}, "status": {"token": "t"}});
    cluster.https_mock = Box::new(move |_| Some((201, token.clone())));

    let (reply, creation) = issue(&mut cluster, json!({"ttl": "1h"})).unwrap();

    assert!(creation.is_none());
    assert!(reply.warnings[0].contains("unrevocable"));
    assert_eq!(reply.lease.unwrap().ttl.map(Ttl::as_seconds), Some(900));
    assert!(rejection(&mut cluster, json!({"ttl": "5m"})).contains("at least ten minutes"));
}

#[test]
fn leases_keep_their_cluster() {
    let mut cluster = with_role(json!({"service_account_name": "a"}));
    creation(&mut cluster, json!({}));

    assert_eq!(reason(cluster.delete("k8s/config")), "CONNECTION_IN_USE");
    for (fields, expected) in [
        (
            json!({"kubernetes_host": "other.test"}),
            "CONNECTION_IN_USE",
        ),
        (json!({"kubernetes_host": ""}), "CONNECTION_IN_USE"),
        (
            json!({"kubernetes_host": "https://kube.test:6443/", "service_account_jwt": "new"}),
            "OK",
        ),
        (
            json!({"kubernetes_host": "other.test", "same_cluster": true}),
            "OK",
        ),
    ] {
        assert_eq!(reason(cluster.write("k8s/config", fields)), expected);
    }
}

#[test]
fn only_the_root_uses_the_node() {
    for (cluster, is_root) in [
        (TestCluster::new(1), true),
        (TestCluster::in_tenant(1), false),
    ] {
        let mut cluster = configure(cluster);
        cluster.service_account = Some(external_call::ServiceAccount {
            token: "pod".to_owned().into(),
            ca_certificates: String::new(),
        });
        cluster
            .write(ROLE, in_shop(json!({"service_account_name": "a"})))
            .unwrap();

        assert_eq!(cluster.read("k8s/check").is_ok(), is_root);
        assert_eq!(
            cluster
                .write("k8s/config", json!({"kubernetes_host": ""}))
                .is_ok(),
            is_root
        );

        cluster
            .write("k8s/config", json!({"service_account_jwt": ""}))
            .unwrap();
        assert_eq!(issue(&mut cluster, json!({})).is_ok(), is_root);

        cluster
            .write("k8s/config", json!({"disable_local_ca_jwt": true}))
            .unwrap();
        assert!(rejection(&mut cluster, json!({})).contains("service_account_jwt"));
    }
}

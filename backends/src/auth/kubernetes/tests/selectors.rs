//! Tests of roles that select namespaces by label.

use super::*;

const FIELD: &str = "bound_service_account_namespace_selector";
const TEAM_SHOP: &str = r#"{"matchLabels":{"team":"shop"}}"#;
/// Matches a namespace without labels, so unreadable labels must not count as none.
const NOT_FROZEN: &str = "matchExpressions: [{key: frozen, operator: DoesNotExist}]";

fn cluster_with(selector: &str) -> TestCluster {
    let config = json!({ "kubernetes_host": "k8s", "token_reviewer_jwt": "own" });
    let mut cluster = new_cluster(1, config);

    let role = json!({ "bound_service_account_namespaces": [], FIELD: selector });
    cluster.write(ROLE_PATH, role).unwrap();
    cluster
}

/// Installs an API server with this response for the namespace. `None` refuses the connection.
fn serve(cluster: &mut TestCluster, response: Option<(u16, Value)>) {
    mock_api_server(cluster, 201, &unsigned(&claims()));
    let review = std::mem::replace(&mut cluster.https_mock, Box::new(|_| None));

    cluster.https_mock = Box::new(move |request| {
        if request.method == "POST" {
            return review(request);
        }

        assert_eq!(request.url, "https://k8s/api/v1/namespaces/shop");
        assert_eq!(header(request, "authorization"), "Bearer own");
        response.clone()
    });
}

fn labelled(labels: Value) -> Option<(u16, Value)> {
    Some((
        200,
        json!({ "metadata": { "name": "shop", "labels": labels } }),
    ))
}

fn log_in(cluster: &mut TestCluster) -> Result<TokenId, RequestError> {
    Ok(cluster.log_in(LOGIN, login_data(&unsigned(&claims())))?.id)
}

#[test]
fn every_requirement_must_be_met() {
    for (selector, expected) in [
        (TEAM_SHOP, true),
        (
            "{\n\t\"matchLabels\": {\n\t\t\"a.io\\/tier\":\t\"1\"\n\t}\n}\n",
            true,
        ),
        (
            "\u{feff}---\r\nmatchLabels:\r\n  team: shop # ours\r\n",
            true,
        ),
        ("matchLabels: {team: shop, a.io/tier: '2'}", false),
        ("matchLabels: {team: Shop}", false),
        ("matchLabels: {missing: ''}", false),
        (NOT_FROZEN, true),
        (
            "matchExpressions: [{key: team, operator: DoesNotExist}]",
            false,
        ),
        ("matchExpressions: [{key: team, operator: Exists}]", true),
        (
            "matchExpressions: [{key: team, operator: In, values: [a, shop]}]",
            true,
        ),
        (
            "matchExpressions: [{key: team, operator: NotIn, values: [shop]}]",
            false,
        ),
        (
            "matchExpressions: [{key: other, operator: NotIn, values: [a]}]",
            true,
        ),
        (
            "matchLabels: {team: shop}\nmatchExpressions: [{key: a, operator: Exists}]",
            false,
        ),
    ] {
        let mut cluster = cluster_with(selector);
        serve(
            &mut cluster,
            labelled(json!({ "team": "shop", "a.io/tier": "1" })),
        );

        assert_eq!(log_in(&mut cluster).is_ok(), expected, "{selector}");
        assert_eq!(cluster.read(ROLE_PATH).unwrap()[FIELD], selector);
    }
}

#[test]
fn a_selector_that_could_be_misread_is_rejected() {
    let mut cluster = cluster_with(TEAM_SHOP);

    for selector in [
        " ",
        "{}",
        "team=shop",
        "team: shop",
        "matchLabels: {}",
        "matchLabels: {a: 1}",
        "matchLabels: {a: }",
        "matchLabels: {a: b, a: c}",
        "matchLabels: {a: b}\nmatchExpression: []",
        "matchLabels: {a: b}\n---\nmatchLabels: {c: d}",
        "matchExpressions: [a]",
        "matchExpressions: [{key: a, operator: In}]",
        "matchExpressions: [{key: a, operator: Exists, value: b}]",
        "matchExpressions: [{key: a, operator: Exists, values: [b]}]",
        "matchExpressions: [{key: a, operator: NotIn, values: ['prod*']}]",
        &"- ".repeat(8_000),
    ] {
        let error = cluster
            .write(ROLE_PATH, json!({ FIELD: selector }))
            .unwrap_err();
        assert!(error.to_string().starts_with(FIELD), "{selector}: {error}");
    }

    // The role would have no namespace left.
    cluster.write(ROLE_PATH, json!({ FIELD: "" })).unwrap_err();
}

#[test]
fn a_namespace_whose_labels_cannot_be_read_does_not_match() {
    let mut cluster = cluster_with(NOT_FROZEN);
    serve(&mut cluster, labelled(Value::Null));
    let token = log_in(&mut cluster).unwrap();

    for response in [
        None,
        Some((403, json!({}))),
        Some((500, json!({ "metadata": { "name": "shop" } }))),
        Some((200, json!({}))),
        Some((200, json!({ "metadata": { "name": "other" } }))),
        labelled(json!([])),
    ] {
        serve(&mut cluster, response);
        assert_eq!(reason(log_in(&mut cluster)), "PERMISSION_DENIED");
        assert_eq!(reason(cluster.renew(&token)), "SYSTEM_UNREACHABLE");
    }

    // A listed namespace needs no labels.
    let listed = json!({ "bound_service_account_namespaces": "shop" });
    cluster.write(ROLE_PATH, listed).unwrap();
    log_in(&mut cluster).unwrap();
}

#[test]
fn a_renewal_reads_the_labels_again() {
    let mut cluster = cluster_with(TEAM_SHOP);
    serve(&mut cluster, labelled(json!({ "team": "shop" })));
    let token = log_in(&mut cluster).unwrap();
    cluster.renew(&token).unwrap();

    serve(&mut cluster, labelled(json!({ "team": "lab" })));
    assert_eq!(reason(cluster.renew(&token)), "NOT_RENEWABLE");
}

#[test]
fn null_removes_the_selector() {
    let mut cluster = cluster_with(TEAM_SHOP);
    let role = json!({ "bound_service_account_namespaces": "lab", FIELD: null });
    cluster.write(ROLE_PATH, role).unwrap();

    assert_eq!(cluster.read(ROLE_PATH).unwrap()[FIELD], "");
}

/// Later releases must read these bytes as a role with a selector.
#[test]
fn the_stored_form_of_cluster_version_7_is_readable() {
    let stored = b"\x0a\x03web\x2a\x00\x32\x13matchLabels: {a: b}";
    let role = Role::decode(&stored[..]).unwrap();

    assert_eq!(role.namespace_selector, "matchLabels: {a: b}");
    assert!(role.check_name("web").is_ok() && !role.lists_namespace("shop"));
}

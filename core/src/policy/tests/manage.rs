//! Tests of writing, reading, deleting and listing policies in a test cluster.

use crate::{
    policy::{
        DeletePolicy, ListPolicies, ManagePolicyError, ReadPolicy, ShowCapabilities, WritePolicy,
        capabilities, delete, list, read, write,
    },
    state::{Policies, PolicyRecord, TemplateOptions, Txn, View, ViewReadSet},
    token::{
        Create, CreateRequest, TokenError, TokenTarget, authorize, create, identify,
        tests::{
            TestCluster, policies,
            races::{conflict, plan},
        },
    },
    types::{Namespace, PolicyName, TokenId},
};

const TEXT: &str = r#"path "auth/token/create" { capabilities = ["update"] }"#;

fn name(text: &str) -> PolicyName {
    PolicyName::parse(text).unwrap()
}

fn reason<T>(result: Result<T, ManagePolicyError>) -> &'static str {
    result.map_or_else(|error| error.reason(), |_| "OK")
}

fn put_policy(
    cluster: &mut TestCluster,
    token_id: &TokenId,
    policy: &str,
    text: &str,
) -> Result<(), ManagePolicyError> {
    cluster.commit(|context, random| {
        let caller = identify(context, token_id)?;
        let permit = authorize(
            context,
            &caller,
            WritePolicy(PolicyRecord::new(name(policy), text.into())),
        )?;
        write(&permit, random)
    })?;
    Ok(())
}

fn delete_policy(
    cluster: &mut TestCluster,
    token_id: &TokenId,
    policy: &str,
) -> Result<(), ManagePolicyError> {
    cluster.commit(|context, _| {
        let caller = identify(context, token_id)?;
        delete(&authorize(context, &caller, DeletePolicy(name(policy)))?)
    })
}

fn read_policy(
    cluster: &TestCluster,
    token_id: &TokenId,
    policy: &str,
) -> Result<String, ManagePolicyError> {
    cluster.read(|context| {
        let caller = identify(context, token_id)?;
        Ok(read(&authorize(context, &caller, ReadPolicy(name(policy)))?)?.text)
    })
}

fn list_names(cluster: &TestCluster, token_id: &TokenId, limit: usize) -> Vec<String> {
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let page = cluster
            .read(|context| -> Result<_, ManagePolicyError> {
                let caller = identify(context, token_id)?;
                list(
                    &authorize(context, &caller, ListPolicies)?,
                    after.as_ref(),
                    limit,
                )
            })
            .unwrap();
        found.extend(page.names.iter().map(ToString::to_string));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    found.sort();
    found
}

#[test]
fn policies_are_stored_verbatim_and_listed_in_pages() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let json = r#"{"path": {"a": {"capabilities": ["read"]}}}"#;
    // Some clients send base64. Each write replaces the previous text.
    let encoded = "cGF0aCAiYSIgeyBjYXBhYmlsaXRpZXMgPSBbInJlYWQiXSB9";
    for (text, stored) in [
        (TEXT, TEXT),
        (json, json),
        (encoded, r#"path "a" { capabilities = ["read"] }"#),
    ] {
        put_policy(&mut cluster, &root, " One ", text).unwrap();
        assert_eq!(read_policy(&cluster, &root, "ONE").unwrap(), stored);
    }
    for n in 0..7 {
        put_policy(&mut cluster, &root, &format!("p{n}"), TEXT).unwrap();
    }
    let listed = list_names(&cluster, &root, 3);
    let expected = [
        "default", "one", "p0", "p1", "p2", "p3", "p4", "p5", "p6", "root",
    ];
    assert_eq!(listed, expected);
    assert_eq!(list_names(&cluster, &root, 500), expected);
    delete_policy(&mut cluster, &root, "p3").unwrap();
    delete_policy(&mut cluster, &root, "p3").unwrap();
    assert_eq!(
        reason(read_policy(&cluster, &root, "p3")),
        "POLICY_NOT_FOUND"
    );
}

#[test]
fn built_in_changes_and_malformed_policies_are_rejected() {
    let (mut cluster, root) = TestCluster::with_root(2);
    assert_eq!(
        reason(put_policy(&mut cluster, &root, "root", TEXT)),
        "POLICY_BUILT_IN"
    );
    assert_eq!(
        reason(delete_policy(&mut cluster, &root, "root")),
        "POLICY_BUILT_IN"
    );
    assert_eq!(
        reason(delete_policy(&mut cluster, &root, "default")),
        "POLICY_BUILT_IN"
    );
    assert_eq!(read_policy(&cluster, &root, "root").unwrap(), "");
    for text in ["", "path", "path \"a\" { capabilities = [\"fly\"] }"] {
        let result = put_policy(&mut cluster, &root, "a", text);
        assert_eq!(reason(result), "POLICY_MALFORMED", "{text:?}");
    }
    assert_eq!(
        reason(read_policy(&cluster, &root, "a")),
        "POLICY_NOT_FOUND"
    );
}

#[test]
fn policy_change_applies_immediately_and_conflicts_with_older_plans() {
    let (mut cluster, root) = TestCluster::with_root(3);
    cluster.write_policy("default", TEXT);
    let token = cluster
        .create(
            &root,
            CreateRequest {
                policies: policies(&["default"]),
                ..Default::default()
            },
        )
        .unwrap()
        .id;
    assert_eq!(
        reason(read_policy(&cluster, &token, "x")),
        "PERMISSION_DENIED"
    );
    let allow = r#"path "sys/policies/acl/+" { capabilities = ["read", "list"] }"#;
    cluster.write_policy("default", allow);
    assert_eq!(
        reason(read_policy(&cluster, &token, "x")),
        "POLICY_NOT_FOUND"
    );
    cluster.write_policy("default", TEXT);
    // The request is planned while it is allowed, and the policy changes before it commits. The
    // second plan hits the ACL cache, and must still have the policy in its read set.
    for _ in 0..2 {
        let (reads, _) = plan(&mut cluster, |context, random| -> Result<_, TokenError> {
            let caller = identify(context, &token)?;
            let permit = authorize(context, &caller, Create::default())?;
            create(&permit, CreateRequest::default(), random)
        });
        let (_, change) = plan_write(&mut cluster, &root, "default", allow);
        assert!(conflict(&reads, change));
    }
}

fn plan_write(
    cluster: &mut TestCluster,
    token_id: &TokenId,
    policy: &str,
    text: &str,
) -> (ViewReadSet, Txn) {
    plan(cluster, |context, random| -> Result<_, ManagePolicyError> {
        let caller = identify(context, token_id)?;
        let action = WritePolicy(PolicyRecord::new(name(policy), text.into()));
        write(&authorize(context, &caller, action)?, random)
    })
}

#[test]
fn large_policy_is_compiled_once_and_follows_its_changes() {
    let (mut cluster, root) = TestCluster::with_root(7);
    let rule =
        |path: &str, capability| format!("path {path:?} {{ capabilities = [{capability:?}] }}\n");
    let large = |capability| -> String {
        (0..200)
            .map(|n| rule(&format!("s/{n}/*"), capability))
            .chain([rule("home/{{identity.entity.name}}/*", capability)])
            .collect()
    };
    cluster.write_policy("large", &large("read"));
    let tokens = [("a", "deny"), ("b", "update")].map(|(name, capability)| {
        cluster.write_policy(name, &rule("s/1/*", capability));
        let request = CreateRequest {
            policies: policies(&["large", name]),
            ..Default::default()
        };
        cluster.create(&root, request).unwrap().id
    });
    let acls = |cluster: &TestCluster| {
        tokens.each_ref().map(|token| {
            let acl = cluster.read(|context| -> Result<_, TokenError> {
                Ok(identify(context, token)?.entry().acl(context)?)
            });
            acl.unwrap()
        })
    };
    let [a, b] = acls(&cluster);
    let [in_a, in_b] =
        [&a, &b].map(|acl| acl.rule_sets().find(|set| set.rules.len() == 200).unwrap());
    assert!(std::ptr::eq(in_a, in_b));
    assert!(cluster.cache.acls.take_acl_usage().bytes < 4_096);
    assert_eq!(a.capabilities("s/1/x"), ["deny"]);
    assert_eq!(a.capabilities("s/2/x"), ["read"]);
    assert_eq!(b.capabilities("s/1/x"), ["read", "update"]);

    cluster.write_policy("large", &large("list"));
    let [a, b] = acls(&cluster);
    assert_eq!(a.capabilities("s/2/x"), ["list"]);
    assert_eq!(b.capabilities("s/1/x"), ["list", "update"]);
}

#[test]
fn idle_tokens_do_not_keep_every_old_version_of_a_policy() {
    let (mut cluster, root) = TestCluster::with_root(8);
    let text: String = (0..900)
        .map(|n| format!("path \"{n}{}\" {{ capabilities = [] }}\n", "/+".repeat(500)))
        .collect();

    let acl_bytes: Vec<_> = (0..5)
        .map(|version| {
            let record = PolicyRecord::new(name("large"), text.clone());
            let key = crate::policy::policy_key(&cluster.barrier, &record.name);
            let mut txn = Txn::default();
            txn.insert_in::<Policies>(
                &View::root(&cluster.store, &cluster.barrier),
                &key,
                &record,
                &mut cluster.random,
            )
            .unwrap();
            cluster.store.commit(txn.into_ops());

            let request = CreateRequest {
                policies: policies(&["large", &format!("own{version}")]),
                ..Default::default()
            };
            let token = cluster.create(&root, request).unwrap().id;
            assert_eq!(
                reason(read_policy(&cluster, &token, "x")),
                "PERMISSION_DENIED"
            );
            cluster.cache.acls.take_acl_usage().bytes
        })
        .collect();

    assert!(cluster.cache.acls.take_policy_usage().bytes > 10 * text.len());
    assert!(!acl_bytes.is_sorted(), "{acl_bytes:?}");
}

/// A missing policy is in the read set too, because once created it may deny what the others grant.
#[test]
fn creating_a_policy_conflicts_with_older_plans() {
    let (mut cluster, root) = TestCluster::with_root(6);
    let token = cluster.child(&root, "later");
    let (reads, _) = plan(&mut cluster, |context, random| -> Result<_, TokenError> {
        let caller = identify(context, &token)?;
        let permit = authorize(context, &caller, Create::default())?;
        create(&permit, CreateRequest::default(), random)
    });
    let deny = r#"path "auth/token/create" { capabilities = ["deny"] }"#;
    let (_, change) = plan_write(&mut cluster, &root, "later", deny);
    assert!(conflict(&reads, change));
}

#[test]
fn capabilities_describe_the_target_token() {
    let (mut cluster, root) = TestCluster::with_root(4);
    let token = cluster.child(&root, "default");
    let query = |cluster: &TestCluster, target: TokenTarget, paths: &[&str]| {
        let paths: Vec<_> = paths.iter().map(ToString::to_string).collect();
        cluster.read(|context| {
            let caller = identify(context, &root)?;
            let action = ShowCapabilities(target, paths);
            let results = capabilities(&authorize(context, &caller, action)?, false)?;
            assert!(results.iter().all(|one| one.rule.is_none()));
            let results = results.into_iter().map(|one| one.capabilities);
            Ok::<_, ManagePolicyError>(results.collect::<Vec<_>>())
        })
    };
    let paths = ["/auth/token/create", "auth/token/lookup", "a//b"];
    let token_capabilities = query(&cluster, TokenTarget::Id(token.clone()), &paths).unwrap();
    assert_eq!(token_capabilities, [["update"], ["deny"], ["deny"]]);
    let root_capabilities = query(&cluster, TokenTarget::Caller, &paths).unwrap();
    assert_eq!(root_capabilities, [["root"], ["root"], ["root"]]);
    assert_eq!(
        reason(query(&cluster, TokenTarget::Caller, &[])),
        "INVALID_ARGUMENT"
    );
    cluster
        .revoke(&root, TokenTarget::Id(token.clone()))
        .unwrap();
    let revoked = query(&cluster, TokenTarget::Id(token), &paths);
    assert_eq!(reason(revoked), "TOKEN_NOT_FOUND");
}

/// A caller who may read all of a token's policies gets the deciding rule and its source policies.
#[test]
fn explanation_requires_read_access_to_the_policies() {
    let (mut cluster, root) = TestCluster::with_root(7);
    put_policy(
        &mut cluster,
        &root,
        "a",
        r#"path "s/+/x" { capabilities = ["read"] }"#,
    )
    .unwrap();
    let both = r#"path "s/+/x" { capabilities = ["list"] required_parameters = ["why"] }
        path "sys/capabilities-self" { capabilities = ["update"] }
        path "sys/policies/acl/a" { capabilities = ["read"] }"#;
    put_policy(&mut cluster, &root, "b", both).unwrap();
    let request = CreateRequest {
        policies: policies(&["a", "b"]),
        no_default_policy: true,
        ..CreateRequest::default()
    };
    let token = cluster.create(&root, request).unwrap().id;
    let query = |cluster: &TestCluster, token_id: &TokenId, target: TokenTarget| {
        let paths = vec!["s/1/x".to_owned(), "other".to_owned()];
        cluster.read(|context| {
            let caller = identify(context, token_id)?;
            let action = ShowCapabilities(target, paths);
            capabilities(&authorize(context, &caller, action)?, true)
        })
    };
    let results = query(&cluster, &root, TokenTarget::Id(token.clone())).unwrap();
    let rule = results[0].rule.clone().unwrap();
    assert_eq!(rule.path.as_deref(), Some("s/+/x"));
    assert_eq!(rule.policies, [name("a"), name("b")]);
    assert_eq!(rule.required_parameters, ["why"]);
    assert_eq!(results[0].capabilities, ["list", "read"]);
    let rule = results[1].rule.clone().unwrap();
    assert_eq!((rule.path, rule.policies.len()), (None, 2));
    // The token may read only one of its two policies.
    let result = query(&cluster, &token, TokenTarget::Caller);
    assert_eq!(reason(result), "PERMISSION_DENIED");
    let more = both.replace("acl/a", "acl/+");
    put_policy(&mut cluster, &root, "b", &more).unwrap();
    assert!(query(&cluster, &token, TokenTarget::Caller).is_ok());
}

#[test]
fn policy_and_path_with_the_same_name_hash_differently() {
    let (mut cluster, root) = TestCluster::with_root(5);
    put_policy(&mut cluster, &root, "db", TEXT).unwrap();
    let stored: Vec<_> = cluster.store.records().keys().cloned().collect();
    let path = cluster
        .barrier
        .name_chain(&Namespace::ROOT, ["db"].into_iter());
    let contains_path_hash =
        |key: &[u8]| key.windows(16).any(|part| part == &path.as_bytes()[..16]);
    assert!(!stored.iter().any(|key| contains_path_hash(key)));
    let key = crate::policy::policy_key(&cluster.barrier, &name("db"));
    assert!(stored.contains(&cluster.view().key_of::<Policies>(&key)));
}

#[test]
fn large_policies_and_fractional_wrapping_ttls_are_stored() {
    let (mut cluster, root) = TestCluster::with_root(30);
    let rule =
        |team| format!("path \"secret/data/team{team}/*\" {{ capabilities = [\"read\"] }}\n");
    let ttl = |ttl: &str| format!("path \"x\" {{ max_wrapping_ttl = \"{ttl}\" }}");

    for text in [ttl("1.5h"), ttl("60000ms"), (0..5_000).map(rule).collect()] {
        assert_eq!(reason(put_policy(&mut cluster, &root, "p", &text)), "OK");
    }
}

#[test]
fn template_options_are_stored() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    let text = r#"path "a/{{identity.entity.aliases.auth_userpass_1.name}}" {
        capabilities = ["read"]
    }"#;
    for (user, path, allow_slashes) in [("x/y", "a/x/y", true), ("x*", "a/xy", false)] {
        let record = PolicyRecord {
            templates: TemplateOptions {
                allow_slashes,
                allow_wildcards: !allow_slashes,
            },
            ..PolicyRecord::new(name("p"), text.into())
        };
        let put = |cluster: &mut TestCluster| {
            reason(cluster.commit(|context, random| {
                let caller = identify(context, &root)?;
                write(
                    &authorize(context, &caller, WritePolicy(record.clone()))?,
                    random,
                )
            }))
        };
        let params = crate::token::tests::logins::params_with_policies(&["p"]);
        let token = cluster.log_in(&mount, user, params).unwrap().id;
        assert_eq!(put(&mut cluster), "OK");
        assert!(cluster.can_read(&token, path));
        // A write replaces the options too.
        put_policy(&mut cluster, &root, "p", text).unwrap();
        assert!(!cluster.can_read(&token, path));
    }
}

#[test]
fn a_long_event_pattern_is_rejected_unless_it_is_already_stored() {
    let (mut cluster, root) = TestCluster::with_root(1);
    for (bytes, expected) in [(128, "OK"), (129, "POLICY_MALFORMED")] {
        let pattern = "a".repeat(bytes);
        let text = format!(
            r#"path "a" {{ capabilities = ["subscribe"] subscribe_event_types = ["{pattern}"] }}"#
        );
        let written = put_policy(&mut cluster, &root, "p", &text);
        assert_eq!(reason(written), expected);
        crate::policy::parse(&text).unwrap();
    }
}

#[test]
fn a_restriction_on_a_path_that_never_matches_is_rejected() {
    let (mut cluster, root) = TestCluster::with_root(1);
    let broad = r#"path "a/*" { capabilities = ["read", "update"] }"#;
    for path in [r#""a/{{identity.entity.nme}}/*""#, r#""b" "a/b""#] {
        for (rule, expected) in [
            (r#"capabilities = ["read", "update", "list"]"#, "OK"),
            (r#"capabilities = ["read"]"#, "POLICY_MALFORMED"),
            (
                r#"policy = "write" required_parameters = ["x"]"#,
                "POLICY_MALFORMED",
            ),
            (
                r#"policy = "write" max_wrapping_ttl = "1m""#,
                "POLICY_MALFORMED",
            ),
        ] {
            let text = format!("{broad} path {path} {{ {rule} }}");
            let written = put_policy(&mut cluster, &root, "p", &text);
            assert_eq!(reason(written), expected, "{text}");
            // An earlier release may have stored it.
            crate::policy::parse(&text).unwrap();
        }
    }
    let broad = r#"path "a/{{identity.entity.id}}/*" { capabilities = ["read", "update"] }"#;
    for (path, expected) in [
        ("a/{{identity.entity.id}}/{{typo}}/*", "POLICY_MALFORMED"),
        ("a/{{typo}}/*", "OK"),
    ] {
        let text = format!(r#"{broad} path "{path}" {{ capabilities = ["read"] }}"#);
        let written = put_policy(&mut cluster, &root, "p", &text);
        assert_eq!(reason(written), expected, "{text}");
    }
}

//! Tests of tokens issued by auth methods, and of their entities.

use super::{
    races::{conflict, plan},
    *,
};
use crate::{
    identity::{self, EntityChange},
    policy::Operation,
    state::{MountRecord, Mounts, RoleTokenType},
    types::{Cidrs, EntityId, MountId},
};

impl TestCluster {
    /// Creates a cluster with a root token and an auth method with a default TTL of 1h and a max
    /// TTL of 4h.
    pub(crate) fn with_auth_method(seed: u64) -> (Self, TokenId, MountRecord) {
        let (mut cluster, root) = Self::with_root(seed);
        let mount = MountRecord {
            path: Path::parse("auth/userpass").unwrap(),
            id: MountId::issue(&mut cluster.random),
            accessor: "auth_userpass_1".into(),
            description: String::new(),
            default_ttl: Some(ttl("1h")),
            max_ttl: Some(ttl("4h")),
            created: cluster.now,
            backend: "userpass".into(),
            options: [].into(),
            token_type: RoleTokenType::default(),
            moved_from: None,
            user_lockout: None,
            audit: crate::state::AuditNonHmacKeys::default(),
            attributes: Default::default(),
            closing: false,
            case_insensitive_aliases: false,
        };
        cluster.write_mounts(vec![mount.clone()]);
        (cluster, root, mount)
    }

    pub(crate) fn write_mounts(&mut self, mounts: Vec<MountRecord>) {
        let mut txn = Txn::default();
        txn.insert_in::<Mounts>(
            &View::new(&self.store, &self.barrier, self.namespace.clone()),
            &(),
            &mounts,
            &mut self.random,
        )
        .unwrap();
        self.apply(txn);
    }

    pub(crate) fn log_in(
        &mut self,
        mount: &MountRecord,
        user: &str,
        params: TokenParams,
    ) -> Result<CreatedToken, TokenError> {
        let path = format!("{}/login/{user}", mount.path.as_str());
        let params = TokenParams {
            display_name: user.to_owned(),
            ..params
        };
        self.commit(|context, random| login(context, mount, &path, user, params, vec![7], random))
    }

    fn change_entity(&mut self, id: EntityId, change: EntityChange) {
        self.commit(|context, random| identity::write(context, Some(&id), change, random))
            .unwrap();
    }

    pub(crate) fn can_read(&self, token: &TokenId, path: &str) -> bool {
        let allowed = self.read(|context| -> Result<_, TokenError> {
            let acl = identify(context, token)?.entry().acl(context)?;
            Ok(acl.decide(path, Operation::Read, None).allowed())
        });
        allowed.unwrap()
    }
}

pub(crate) fn params_with_policies(names: &[&str]) -> TokenParams {
    TokenParams {
        policies: policies(names),
        ..TokenParams::default()
    }
}

fn disabled(disabled: bool) -> EntityChange {
    EntityChange {
        disabled: Some(disabled),
        ..EntityChange::default()
    }
}

#[test]
fn login_issues_an_orphan_token_with_an_entity() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(51);
    let first = cluster
        .log_in(&mount, "ann", params_with_policies(&["p"]))
        .unwrap();
    let info = &first.info;
    assert_eq!(
        (info.display_name.as_str(), info.path.as_str(), info.orphan),
        ("userpass-ann", "auth/userpass/login/ann", true)
    );
    assert_eq!(info.policies, policies(&["default", "p"]));
    let without_default = TokenParams {
        no_default_policy: true,
        ..params_with_policies(&["p"])
    };
    let second = cluster.log_in(&mount, "ann", without_default).unwrap();
    assert_eq!(second.info.policies, policies(&["p"]));
    let batch = TokenParams {
        token_type: Some(TokenType::Batch),
        ..params_with_policies(&["p"])
    };
    let batch_token = cluster.log_in(&mount, "ann", batch).unwrap();
    let bob = cluster
        .log_in(&mount, "bob", params_with_policies(&["p"]))
        .unwrap();
    assert!(info.entity.is_some() && info.entity != bob.info.entity);
    assert_eq!(second.info.entity, info.entity);
    for token in [&first, &batch_token] {
        let looked_up = cluster.lookup(&token.id, TokenTarget::Caller).unwrap();
        assert_eq!(
            (looked_up.entity, looked_up.kind),
            (info.entity, token.info.kind)
        );
    }
    // One commit revokes all tokens of the auth method.
    let other = cluster.child(&root, "default");
    cluster.revoke_path(&root, "auth/userpass").unwrap();
    for token in [first, second, batch_token, bob] {
        assert!(!cluster.is_valid(&token.id));
    }
    assert!(cluster.is_valid(&other));
}

#[test]
fn mount_and_auth_method_determine_login_ttl_and_type() {
    let (mut cluster, _, mut mount) = TestCluster::with_auth_method(52);
    let some_ttl = |text: &str| Some(ttl(text));
    for (requested_ttl, max, explicit, period, expected) in [
        (None, None, None, None, "1h"),
        (some_ttl("9h"), None, None, None, "4h"),
        (None, some_ttl("20m"), None, None, "20m"),
        (some_ttl("3h"), None, some_ttl("2h"), None, "2h"),
        (some_ttl("3h"), None, None, some_ttl("30m"), "30m"),
        (
            some_ttl("0"),
            some_ttl("0"),
            some_ttl("0"),
            some_ttl("0"),
            "1h",
        ),
    ] {
        let params = TokenParams {
            ttl: requested_ttl,
            max_ttl: max,
            explicit_max_ttl: explicit,
            period,
            ..params_with_policies(&["p"])
        };
        let created = cluster.log_in(&mount, "ann", params).unwrap();
        assert_eq!(created.info.ttl, some_ttl(expected), "{expected}");
    }
    let with_type = |token_type| TokenParams {
        token_type,
        ..params_with_policies(&["p"])
    };
    let (service, batch) = (Some(TokenType::Service), Some(TokenType::Batch));
    for (kind, requested, expected) in [
        (RoleTokenType::Batch, service, batch),
        (RoleTokenType::Service, batch, service),
        (RoleTokenType::DefaultBatch, None, batch),
        (RoleTokenType::DefaultBatch, service, service),
    ] {
        mount.token_type = kind;
        let created = cluster.log_in(&mount, "ann", with_type(requested)).unwrap();
        assert_eq!(Some(created.info.kind), expected, "{kind:?}");
    }
}

#[test]
fn invalid_login_settings_are_rejected() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(53);
    let root = cluster.log_in(&mount, "ann", params_with_policies(&["root"]));
    assert_eq!(reason(root), "INVALID_ARGUMENT");
    // A batch token has no record in which to count uses.
    let use_limited = TokenParams {
        token_type: Some(TokenType::Batch),
        num_uses: std::num::NonZeroU32::new(3),
        ..params_with_policies(&["p"])
    };
    let use_limited = cluster.log_in(&mount, "ann", use_limited);
    assert_eq!(reason(use_limited), "INVALID_ARGUMENT");
    let bound = TokenParams {
        bound_cidrs: Cidrs::parse(["10.0.0.0/8"]).unwrap(),
        ..params_with_policies(&["p"])
    };
    for (address, expected) in [("11.0.0.1", "WRONG_CREDENTIALS"), ("10.0.0.1", "OK")] {
        cluster.remote = address.parse().ok();
        let created = cluster.log_in(&mount, "ann", bound.clone());
        assert_eq!(reason(created), expected);
    }
    cluster.remote = "11.0.0.1".parse().ok();
    let login_from_any_address = TokenParams {
        login_from_any_address: true,
        ..bound.clone()
    };
    let created = cluster.log_in(&mount, "ann", login_from_any_address);
    assert_eq!(reason(created), "OK");
    // The address is checked before the settings, whose error would reveal that the credentials
    // were correct.
    cluster.remote = None;
    let use_limited = TokenParams {
        token_type: Some(TokenType::Batch),
        num_uses: std::num::NonZeroU32::new(3),
        ..bound
    };
    let use_limited = cluster.log_in(&mount, "ann", use_limited);
    assert_eq!(reason(use_limited), "WRONG_CREDENTIALS");
}

#[test]
fn tokens_of_a_disabled_or_deleted_entity_are_rejected() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(54);
    let token = cluster
        .log_in(&mount, "ann", params_with_policies(&["p"]))
        .unwrap();
    let entity = token.info.entity.unwrap();
    let batch = TokenParams {
        token_type: Some(TokenType::Batch),
        ..params_with_policies(&["p"])
    };
    let batch_token = cluster.log_in(&mount, "ann", batch).unwrap().id;
    let token = token.id;
    let child = cluster.child(&token, "default");
    let tokens = [&token, &batch_token, &child];
    let validity = |cluster: &TestCluster| tokens.map(|token| cluster.is_valid(token));
    let callers = tokens.map(|token| cluster.read(|context| identify(context, token)).unwrap());

    cluster.change_entity(entity, disabled(true));
    assert_eq!(validity(&cluster), [false; 3]);
    for caller in &callers {
        let renewal = Renew(TokenTarget::Caller, TtlRequest::Default);
        let rejected = cluster.read(|context| authorize(context, caller, renewal).map(drop));
        assert_eq!(reason(rejected), "INVALID_TOKEN");
    }
    let rejected = cluster.log_in(&mount, "ann", params_with_policies(&["p"]));
    assert_eq!(reason(rejected), "ENTITY_DISABLED");
    // An operator can still look up and revoke the entity's tokens.
    let looked_up = cluster
        .lookup(&root, TokenTarget::Id(token.clone()))
        .unwrap();
    assert_eq!(looked_up.entity, Some(entity));
    cluster
        .revoke(&root, TokenTarget::Id(child.clone()))
        .unwrap();
    cluster.change_entity(entity, disabled(false));
    assert_eq!(validity(&cluster), [true, true, false]);

    cluster
        .commit(|context, random| identity::delete(context, &entity, random))
        .unwrap();
    assert_eq!(validity(&cluster), [false; 3]);
    let new = cluster
        .log_in(&mount, "ann", params_with_policies(&["p"]))
        .unwrap();
    assert!(cluster.is_valid(&new.id) && new.info.entity != Some(entity));
    assert_eq!(validity(&cluster), [false; 3]);
}

/// A plan that depends on a caller conflicts with concurrently disabling or deleting its entity.
#[test]
fn request_conflicts_with_disabling_or_deleting_its_entity() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(55);
    let token = cluster
        .log_in(&mount, "ann", params_with_policies(&["p"]))
        .unwrap();
    let entity = token.info.entity.unwrap();
    let (reads, _) = plan(&mut cluster, |context, random| {
        let caller = identify(context, &token.id)?;
        let permit = authorize(context, &caller, Create::default())?;
        create(&permit, CreateRequest::default(), random)
    });
    let (_, change) = plan(&mut cluster, |context, random| {
        identity::write(context, Some(&entity), disabled(true), random)
    });
    let (_, deletion) = plan(&mut cluster, |context, random| {
        identity::delete(context, &entity, random)
    });
    assert!(conflict(&reads, change) && conflict(&reads, deletion));
}

#[test]
fn policy_templates_are_rendered_per_entity() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(56);
    let own_policy = r#"
        path "home/{{identity.entity.name}}" { capabilities = ["read"] }
        path "mail/{{identity.entity.aliases.auth_userpass_1.name}}" { capabilities = ["read"] }
        path "shared" { capabilities = ["read"] }
    "#;
    cluster.write_policy("own", own_policy);
    let [ann, bob] = ["ann", "bob"].map(|user| {
        let created = cluster
            .log_in(&mount, user, params_with_policies(&["own"]))
            .unwrap();
        let name = EntityChange {
            name: Some(format!("the {user}")),
            ..EntityChange::default()
        };
        cluster.change_entity(created.info.entity.unwrap(), name);
        created
    });
    let no_entity = cluster.child(&root, "own");
    let paths = [
        "home/the ann",
        "home/the bob",
        "mail/ann",
        "mail/bob",
        "shared",
    ];
    let readable =
        |cluster: &TestCluster, token: &TokenId| paths.map(|path| cluster.can_read(token, path));
    // Alternate, so that each lookup runs with another token's ACL in the cache.
    for _ in 0..2 {
        assert_eq!(
            readable(&cluster, &ann.id),
            [true, false, true, false, true]
        );
        assert_eq!(
            readable(&cluster, &bob.id),
            [false, true, false, true, true]
        );
        assert_eq!(
            readable(&cluster, &no_entity),
            [false, false, false, false, true]
        );
    }
    let name = EntityChange {
        name: Some("else".into()),
        ..EntityChange::default()
    };
    cluster.change_entity(ann.info.entity.unwrap(), name);
    assert_eq!(
        readable(&cluster, &ann.id),
        [false, false, true, false, true]
    );
    cluster.write_policy("own", r#"path "shared" { capabilities = ["read"] }"#);
    assert_eq!(
        readable(&cluster, &bob.id),
        [false, false, false, false, true]
    );
}

#[test]
fn entity_policies_are_evaluated_on_each_use() {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(57);
    cluster.write_policy("more", r#"path "more" { capabilities = ["read"] }"#);
    let token = cluster
        .log_in(&mount, "ann", params_with_policies(&["p"]))
        .unwrap();
    let child = cluster
        .create(&token.id, CreateRequest::default())
        .unwrap()
        .id;
    let entity = token.info.entity.unwrap();
    let can_read_more =
        |cluster: &TestCluster| [&token.id, &child].map(|token| cluster.can_read(token, "more"));
    assert_eq!(can_read_more(&cluster), [false; 2]);
    let with_policies = |names: &[&str]| EntityChange {
        policies: Some(policies(names).into()),
        ..EntityChange::default()
    };
    cluster.change_entity(entity, with_policies(&["more"]));
    assert_eq!(can_read_more(&cluster), [true; 2]);
    for (caller, target) in [
        (&token.id, TokenTarget::Caller),
        (&root, TokenTarget::Id(token.id.clone())),
    ] {
        let looked_up = cluster.lookup(caller, target).unwrap();
        assert_eq!(looked_up.policies, policies(&["default", "p"]));
        assert_eq!(looked_up.identity_policies, policies(&["more"]));
    }
    // A token cannot pass its entity's policies on to a child.
    let request = CreateRequest {
        policies: policies(&["more"]),
        ..CreateRequest::default()
    };
    let rejected = cluster.create(&token.id, request);
    assert_eq!(reason(rejected), "POLICIES_NOT_SUBSET");
    cluster.change_entity(entity, with_policies(&[]));
    assert_eq!(can_read_more(&cluster), [false; 2]);
}

#[test]
fn renewal_uses_the_auth_methods_current_settings() {
    let (mut cluster, _, mut mount) = TestCluster::with_auth_method(58);
    let token = cluster
        .log_in(&mount, "ann", params_with_policies(&["p"]))
        .unwrap()
        .id;
    let id = mount.id;
    let renewed =
        |cluster: &mut TestCluster, current_params: Option<TokenParams>, increment: &str| {
            let renewed = cluster.commit(|context, random| {
                let caller = identify(context, &token)?;
                let permit = authorize(
                    context,
                    &caller,
                    Renew(TokenTarget::Caller, ttl_request(increment)),
                )?;
                let login = login_to_renew(&permit)?.unwrap();
                assert_eq!((login.mount, login.alias.as_str()), (id, "ann"));
                assert_eq!(login.renewal.expose().as_slice(), [7]);
                renew(&permit, current_params, random)
            });
            renewed.map(|renewed| renewed.info.ttl.unwrap())
        };
    let rejected = "NOT_RENEWABLE";
    assert_eq!(reason(renewed(&mut cluster, None, "1h")), rejected);
    let changed = Some(params_with_policies(&["p", "q"]));
    assert_eq!(reason(renewed(&mut cluster, changed, "1h")), rejected);
    let non_renewable = TokenParams {
        renewable: false,
        ..params_with_policies(&["p"])
    };
    assert_eq!(
        reason(renewed(&mut cluster, Some(non_renewable), "1h")),
        rejected
    );

    cluster.wait("10m");
    let unchanged_params = || Some(params_with_policies(&["default", "p"]));
    assert_eq!(
        renewed(&mut cluster, unchanged_params(), "9h").unwrap(),
        ttl("3h50m")
    );
    let shorter = TokenParams {
        max_ttl: Some(ttl("30m")),
        ..params_with_policies(&["p"])
    };
    let left = renewed(&mut cluster, Some(shorter), "9h");
    assert_eq!(left.unwrap(), ttl("20m"));
    let periodic = TokenParams {
        period: Some(ttl("7m")),
        ..params_with_policies(&["p"])
    };
    let left = renewed(&mut cluster, Some(periodic), "9h");
    assert_eq!(left.unwrap(), ttl("7m"));
    mount.max_ttl = Some(ttl("15m"));
    cluster.write_mounts(vec![mount]);
    assert_eq!(
        renewed(&mut cluster, unchanged_params(), "9h").unwrap(),
        ttl("5m")
    );
    cluster.write_mounts(Vec::new());
    assert_eq!(
        reason(renewed(&mut cluster, unchanged_params(), "1h")),
        rejected
    );
}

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
    pub(crate) fn with_method(seed: u64) -> (Self, TokenId, MountRecord) {
        let (mut world, root) = Self::with_root(seed);
        let mount = MountRecord {
            path: Path::parse("auth/userpass").unwrap(),
            id: MountId::issue(&mut world.random),
            accessor: "auth_userpass_1".into(),
            description: String::new(),
            default_ttl: Some(ttl("1h")),
            max_ttl: Some(ttl("4h")),
            created: world.now,
            backend: "userpass".into(),
            options: [].into(),
            token_type: RoleTokenType::default(),
            moved_from: None,
            user_lockout: None,
            audit: crate::state::AuditedInClear::default(),
            attributes: Default::default(),
            closing: false,
        };
        world.write_mounts(vec![mount.clone()]);
        (world, root, mount)
    }

    pub(crate) fn write_mounts(&mut self, mounts: Vec<MountRecord>) {
        let mut txn = Txn::default();
        txn.insert::<Mounts>(&self.barrier, &(), &mounts, &mut self.random)
            .unwrap();
        self.apply(txn);
    }

    pub(crate) fn log_in(
        &mut self,
        mount: &MountRecord,
        user: &str,
        terms: TokenParams,
    ) -> Result<CreatedToken, TokenError> {
        let path = format!("{}/login/{user}", mount.path.as_str());
        let terms = TokenParams {
            display_name: user.to_owned(),
            ..terms
        };
        self.commit(|context, random| login(context, mount, &path, user, terms, vec![7], random))
    }

    fn change_entity(&mut self, id: EntityId, change: EntityChange) {
        self.commit(|context, random| identity::write(context, Some(&id), change, random))
            .unwrap();
    }

    pub(crate) fn reads(&self, token: &TokenId, path: &str) -> bool {
        let allowed = self.read(|context| -> Result<_, TokenError> {
            let acl = identify(context, token)?.entry().acl(context)?;
            Ok(acl.decide(path, Operation::Read, None).allowed())
        });
        allowed.unwrap()
    }
}

pub(crate) fn granting(names: &[&str]) -> TokenParams {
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
fn a_login_gives_an_orphan_of_an_entity() {
    let (mut world, root, mount) = TestCluster::with_method(51);
    let first = world.log_in(&mount, "ann", granting(&["p"])).unwrap();
    let info = &first.info;
    assert_eq!(
        (info.display_name.as_str(), info.path.as_str(), info.orphan),
        ("userpass-ann", "auth/userpass/login/ann", true)
    );
    assert_eq!(info.policies, policies(&["default", "p"]));
    let bare = TokenParams {
        no_default_policy: true,
        ..granting(&["p"])
    };
    let second = world.log_in(&mount, "ann", bare).unwrap();
    assert_eq!(second.info.policies, policies(&["p"]));
    let batch = TokenParams {
        token_type: Some(TokenType::Batch),
        ..granting(&["p"])
    };
    let sealed = world.log_in(&mount, "ann", batch).unwrap();
    let bob = world.log_in(&mount, "bob", granting(&["p"])).unwrap();
    assert!(info.entity.is_some() && info.entity != bob.info.entity);
    assert_eq!(second.info.entity, info.entity);
    for token in [&first, &sealed] {
        let shown = world.lookup(&token.id, Target::Caller).unwrap();
        assert_eq!((shown.entity, shown.kind), (info.entity, token.info.kind));
    }
    // One commit revokes all tokens of the auth method.
    let other = world.child(&root, "default");
    world.revoke_path(&root, "auth/userpass").unwrap();
    for token in [first, second, sealed, bob] {
        assert!(!world.alive(&token.id));
    }
    assert!(world.alive(&other));
}

#[test]
fn the_mount_and_the_auth_method_bound_a_login() {
    let (mut world, _, mut mount) = TestCluster::with_method(52);
    let time = |text: &str| Some(ttl(text));
    for (of, max, explicit, period, wanted) in [
        (None, None, None, None, "1h"),
        (time("9h"), None, None, None, "4h"),
        (None, time("20m"), None, None, "20m"),
        (time("3h"), None, time("2h"), None, "2h"),
        (time("3h"), None, None, time("30m"), "30m"),
        (time("0"), time("0"), time("0"), time("0"), "1h"),
    ] {
        let terms = TokenParams {
            ttl: of,
            max_ttl: max,
            explicit_max_ttl: explicit,
            period,
            ..granting(&["p"])
        };
        let made = world.log_in(&mount, "ann", terms).unwrap();
        assert_eq!(made.info.ttl, time(wanted), "{wanted}");
    }
    let of_kind = |token_type| TokenParams {
        token_type,
        ..granting(&["p"])
    };
    let (service, batch) = (Some(TokenType::Service), Some(TokenType::Batch));
    for (kind, asked, wanted) in [
        (RoleTokenType::Batch, service, batch),
        (RoleTokenType::Service, batch, service),
        (RoleTokenType::DefaultBatch, None, batch),
        (RoleTokenType::DefaultBatch, service, service),
    ] {
        mount.token_type = kind;
        let made = world.log_in(&mount, "ann", of_kind(asked)).unwrap();
        assert_eq!(Some(made.info.kind), wanted, "{kind:?}");
    }
}

#[test]
fn what_no_login_gives_is_refused() {
    let (mut world, _, mount) = TestCluster::with_method(53);
    let root = world.log_in(&mount, "ann", granting(&["root"]));
    assert_eq!(reason(root), "INVALID_ARGUMENT");
    // A batch token has no record in which to count uses.
    let counted = TokenParams {
        token_type: Some(TokenType::Batch),
        num_uses: std::num::NonZeroU32::new(3),
        ..granting(&["p"])
    };
    let counted = world.log_in(&mount, "ann", counted);
    assert_eq!(reason(counted), "INVALID_ARGUMENT");
    let bound = TokenParams {
        bound_cidrs: Cidrs::parse(["10.0.0.0/8"]).unwrap(),
        ..granting(&["p"])
    };
    for (address, wanted) in [("11.0.0.1", "WRONG_CREDENTIALS"), ("10.0.0.1", "OK")] {
        world.remote = address.parse().ok();
        let made = world.log_in(&mount, "ann", bound.clone());
        assert_eq!(reason(made), wanted);
    }
    world.remote = "11.0.0.1".parse().ok();
    let given_anywhere = TokenParams {
        given_anywhere: true,
        ..bound.clone()
    };
    let made = world.log_in(&mount, "ann", given_anywhere);
    assert_eq!(reason(made), "OK");
    // The address is checked before the settings, whose error would reveal that the credentials
    // were correct.
    world.remote = None;
    let counted = TokenParams {
        token_type: Some(TokenType::Batch),
        num_uses: std::num::NonZeroU32::new(3),
        ..bound
    };
    let counted = world.log_in(&mount, "ann", counted);
    assert_eq!(reason(counted), "WRONG_CREDENTIALS");
}

#[test]
fn a_disabled_or_deleted_entity_refuses_its_tokens() {
    let (mut world, root, mount) = TestCluster::with_method(54);
    let token = world.log_in(&mount, "ann", granting(&["p"])).unwrap();
    let entity = token.info.entity.unwrap();
    let batch = TokenParams {
        token_type: Some(TokenType::Batch),
        ..granting(&["p"])
    };
    let sealed = world.log_in(&mount, "ann", batch).unwrap().id;
    let token = token.id;
    let child = world.child(&token, "default");
    let all = [&token, &sealed, &child];
    let alive = |world: &TestCluster| all.map(|token| world.alive(token));
    let callers = all.map(|token| world.read(|context| identify(context, token)).unwrap());

    world.change_entity(entity, disabled(true));
    assert_eq!(alive(&world), [false; 3]);
    for caller in &callers {
        let renewal = Renew(Target::Caller, TtlRequest::Default);
        let refused = world.read(|context| authorize(context, caller, renewal).map(drop));
        assert_eq!(reason(refused), "INVALID_TOKEN");
    }
    let refused = world.log_in(&mount, "ann", granting(&["p"]));
    assert_eq!(reason(refused), "WRONG_CREDENTIALS");
    // An operator can still look up and revoke the entity's tokens.
    let shown = world.lookup(&root, Target::Id(token.clone())).unwrap();
    assert_eq!(shown.entity, Some(entity));
    world.revoke(&root, Target::Id(child.clone())).unwrap();
    world.change_entity(entity, disabled(false));
    assert_eq!(alive(&world), [true, true, false]);

    world
        .commit(|context, _| identity::delete(context, &entity))
        .unwrap();
    assert_eq!(alive(&world), [false; 3]);
    let new = world.log_in(&mount, "ann", granting(&["p"])).unwrap();
    assert!(world.alive(&new.id) && new.info.entity != Some(entity));
    assert_eq!(alive(&world), [false; 3]);
}

/// A plan that depends on a caller conflicts with concurrently disabling or deleting its entity.
#[test]
fn a_call_and_the_end_of_its_entity_collide() {
    let (mut world, _, mount) = TestCluster::with_method(55);
    let token = world.log_in(&mount, "ann", granting(&["p"])).unwrap();
    let entity = token.info.entity.unwrap();
    let (reads, _) = plan(&mut world, |context, random| {
        let caller = identify(context, &token.id)?;
        let permit = authorize(context, &caller, Create::default())?;
        create(&permit, CreateRequest::default(), random)
    });
    let (_, change) = plan(&mut world, |context, random| {
        identity::write(context, Some(&entity), disabled(true), random)
    });
    let (_, end) = plan(&mut world, |context, _| identity::delete(context, &entity));
    assert!(conflict(&reads, change) && conflict(&reads, end));
}

#[test]
fn each_entity_fills_templates_in_its_own_way() {
    let (mut world, root, mount) = TestCluster::with_method(56);
    let own = r#"
        path "home/{{identity.entity.name}}" { capabilities = ["read"] }
        path "mail/{{identity.entity.aliases.auth_userpass_1.name}}" { capabilities = ["read"] }
        path "shared" { capabilities = ["read"] }
    "#;
    world.write_policy("own", own);
    let [ann, bob] = ["ann", "bob"].map(|user| {
        let made = world.log_in(&mount, user, granting(&["own"])).unwrap();
        let name = EntityChange {
            name: Some(format!("the {user}")),
            ..EntityChange::default()
        };
        world.change_entity(made.info.entity.unwrap(), name);
        made
    });
    let nobody = world.child(&root, "own");
    let paths = [
        "home/the ann",
        "home/the bob",
        "mail/ann",
        "mail/bob",
        "shared",
    ];
    let rights = |world: &TestCluster, token: &TokenId| paths.map(|path| world.reads(token, path));
    // Alternate, so that each lookup runs with the other's ACL in the cache.
    for _ in 0..2 {
        assert_eq!(rights(&world, &ann.id), [true, false, true, false, true]);
        assert_eq!(rights(&world, &bob.id), [false, true, false, true, true]);
        assert_eq!(rights(&world, &nobody), [false, false, false, false, true]);
    }
    let name = EntityChange {
        name: Some("else".into()),
        ..EntityChange::default()
    };
    world.change_entity(ann.info.entity.unwrap(), name);
    assert_eq!(rights(&world, &ann.id), [false, false, true, false, true]);
    world.write_policy("own", r#"path "shared" { capabilities = ["read"] }"#);
    assert_eq!(rights(&world, &bob.id), [false, false, false, false, true]);
}

/// Row `identity policies` of the table that maps Vault's behaviour to tests.
#[test]
fn policies_of_an_entity_count_at_each_use() {
    let (mut world, root, mount) = TestCluster::with_method(57);
    world.write_policy("more", r#"path "more" { capabilities = ["read"] }"#);
    let token = world.log_in(&mount, "ann", granting(&["p"])).unwrap();
    let child = world.child(&token.id, "default");
    let entity = token.info.entity.unwrap();
    let can = |world: &TestCluster| [&token.id, &child].map(|token| world.reads(token, "more"));
    assert_eq!(can(&world), [false; 2]);
    let set = |names: &[&str]| EntityChange {
        policies: Some(policies(names)),
        ..EntityChange::default()
    };
    world.change_entity(entity, set(&["more"]));
    assert_eq!(can(&world), [true; 2]);
    for (caller, target) in [
        (&token.id, Target::Caller),
        (&root, Target::Id(token.id.clone())),
    ] {
        let shown = world.lookup(caller, target).unwrap();
        assert_eq!(shown.policies, policies(&["default", "p"]));
        assert_eq!(shown.identity_policies, policies(&["more"]));
    }
    // A token cannot pass its entity's policies on to a child.
    let wish = CreateRequest {
        policies: policies(&["more"]),
        ..CreateRequest::default()
    };
    let refused = world.create(&token.id, wish);
    assert_eq!(reason(refused), "POLICIES_NOT_SUBSET");
    world.change_entity(entity, set(&[]));
    assert_eq!(can(&world), [false; 2]);
}

#[test]
fn a_login_is_renewed_as_its_auth_method_says_now() {
    let (mut world, _, mut mount) = TestCluster::with_method(58);
    let token = world.log_in(&mount, "ann", granting(&["p"])).unwrap().id;
    let id = mount.id;
    let renewed = |world: &mut TestCluster, verdict: Option<TokenParams>, by: &str| {
        let renewed = world.commit(|context, random| {
            let caller = identify(context, &token)?;
            let permit = authorize(context, &caller, Renew(Target::Caller, of(by)))?;
            let login = login_of(&permit)?.unwrap();
            assert_eq!((login.mount, login.alias.as_str()), (id, "ann"));
            assert_eq!(login.renewal.expose().as_slice(), [7]);
            renew(&permit, verdict, random)
        });
        renewed.map(|renewed| renewed.info.ttl.unwrap())
    };
    let refused = "NOT_RENEWABLE";
    assert_eq!(reason(renewed(&mut world, None, "1h")), refused);
    let changed = Some(granting(&["p", "q"]));
    assert_eq!(reason(renewed(&mut world, changed, "1h")), refused);
    let fixed = TokenParams {
        renewable: false,
        ..granting(&["p"])
    };
    assert_eq!(reason(renewed(&mut world, Some(fixed), "1h")), refused);

    world.wait("10m");
    let same = || Some(granting(&["default", "p"]));
    assert_eq!(renewed(&mut world, same(), "9h").unwrap(), ttl("3h50m"));
    let shorter = TokenParams {
        max_ttl: Some(ttl("30m")),
        ..granting(&["p"])
    };
    let left = renewed(&mut world, Some(shorter), "9h");
    assert_eq!(left.unwrap(), ttl("20m"));
    let periodic = TokenParams {
        period: Some(ttl("7m")),
        ..granting(&["p"])
    };
    let left = renewed(&mut world, Some(periodic), "9h");
    assert_eq!(left.unwrap(), ttl("7m"));
    mount.max_ttl = Some(ttl("15m"));
    world.write_mounts(vec![mount]);
    assert_eq!(renewed(&mut world, same(), "9h").unwrap(), ttl("5m"));
    world.write_mounts(Vec::new());
    assert_eq!(reason(renewed(&mut world, same(), "1h")), refused);
}

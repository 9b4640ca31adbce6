//! Tests of the mount rules.

mod attributes;

use super::{built_in::BUILT_IN, *};
use crate::{
    random::Random,
    state::{
        AuditedInClear, BackendKey, BackendRecord, BackendRows, MountRecord, Mounts, RoleTokenType,
        SecretRecord, Secrets, Tokens, Txn, View,
    },
    token::{Caller, Context, Plan, TokenError, authorize, identify, tests::TestCluster},
    types::{Path, Secret, TokenId, Ttl, limits::MOUNT_OPTIONS_BYTES_MAX},
};

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn kv(at: &str) -> NewMount {
    NewMount {
        path: path(at),
        kind: Kind::Secrets,
        backend: "kv".into(),
        options: [].into(),
        description: String::new(),
        default_ttl: None,
        max_ttl: None,
        token_type: RoleTokenType::default(),
        audit: AuditedInClear::default(),
        attributes: Default::default(),
    }
}

fn userpass(at: &str) -> NewMount {
    NewMount {
        kind: Kind::Auth,
        backend: "userpass".into(),
        ..kv(at)
    }
}

fn version(version: &str) -> Change {
    Change {
        options: [("version".into(), version.into())].into(),
        ..Change::default()
    }
}

fn ttl(seconds: u64) -> Option<Ttl> {
    Some(Ttl::from_seconds(seconds).unwrap())
}

fn reason<T>(result: Result<T, MountError>) -> &'static str {
    match result {
        Ok(_) => "OK",
        Err(error) => error.reason(),
    }
}

impl TestCluster {
    fn mount(&mut self, caller: &TokenId, new: NewMount) -> Result<MountInfo, MountError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let action = ManageMounts::Mount(new.path.clone());
            mount(&authorize(context, &caller, action)?, new, random)
        })
    }

    fn unmount(&mut self, caller: &TokenId, at: &str) -> Result<bool, MountError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            unmount(
                &authorize(context, &caller, ManageMounts::Unmount(path(at)))?,
                &path(at),
                random,
            )
        })
    }

    fn tune(&mut self, caller: &TokenId, at: &str, to: Change) -> Result<MountInfo, MountError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let permit = authorize(context, &caller, ManageMounts::Tune(path(at)))?;
            tune(&permit, &path(at), to, random)
        })
    }

    fn remount(&mut self, caller: &TokenId, from: &str, to: &str) -> Result<MountInfo, MountError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let action = ManageMounts::Remount;
            let permit = authorize(context, &caller, action)?;
            remount(&permit, &path(from), path(to), random)
        })
    }

    /// Routes a path and returns the mount path and the remainder.
    fn routed(&self, text: &str) -> Option<(String, String)> {
        let path = path(text);
        match self.read(|context| route(context, &path)) {
            Ok(Route { mount, below }) => Some((mount.path.as_str().to_owned(), below.join("/"))),
            Err(MountError::Reserved) => Some(("reserved".to_owned(), String::new())),
            Err(MountError::NotFound) => None,
            Err(error) => panic!("{error}"),
        }
    }

    /// Creates a token whose source path is `path`.
    fn made_at(&mut self, root: &TokenId, path: &str) -> TokenId {
        let token = self.child(root, "default");
        let hash = self.barrier.token_hash(&token);
        let made = |context: Context<'_>, random: &mut dyn Random| {
            let mut row = context.view.get::<Tokens>(&hash)?.unwrap();
            row.value.path = path.to_owned();
            let mut txn = Txn::default();
            txn.update(context.view.barrier(), &row, random)?;
            Ok::<_, MountError>(Plan { txn, response: () })
        };
        self.commit(made).unwrap();
        token
    }

    fn lists(&self, caller: &TokenId, which: ManageMounts) -> Vec<MountRecord> {
        let listed = self.read(|context| {
            let caller = identify(context, caller)?;
            list(&authorize(context, &caller, which)?)
        });
        listed.unwrap().into_iter().map(|one| one.mount).collect()
    }
}

/// Guards against matching a mount path as a string prefix instead of by whole segments.
#[test]
fn a_path_belongs_to_the_mount_above_it_by_whole_segments() {
    let (mut world, root) = TestCluster::with_root(1);
    for at in ["a", "b/c/d", "a b", "ab"] {
        world.mount(&root, kv(at)).unwrap();
    }
    world.mount(&root, userpass("auth/up")).unwrap();
    let routed = |text| world.routed(text);
    let to = |mount: &str, rest: &str| Some((mount.to_owned(), rest.to_owned()));
    assert_eq!(routed("a"), to("a", ""));
    assert_eq!(routed("a/x/y"), to("a", "x/y"));
    assert_eq!(routed("ab/x"), to("ab", "x"));
    assert_eq!(routed("a b/x"), to("a b", "x"));
    assert_eq!(routed("b/c/d/e"), to("b/c/d", "e"));
    assert_eq!(routed("cubbyhole/x"), to("cubbyhole", "x"));
    assert_eq!(routed("identity/x/y"), to("identity", "x/y"));
    assert_eq!(routed("auth/up/login/x"), to("auth/up", "login/x"));
    for reserved in ["sys", "sys/mounts", "auth/token/create", "auth/token"] {
        assert_eq!(routed(reserved), to("reserved", ""), "{reserved}");
    }
    for none in [
        "b",
        "b/c",
        "b/c/dd",
        "abc",
        "A",
        "cubbyholes/x",
        "auth",
        "auth/upx",
        "up/login/x",
    ] {
        assert_eq!(routed(none), None, "{none}");
    }
}

/// Guards against treating only the exact path as in use.
#[test]
fn no_mount_lies_under_or_above_another() {
    let (mut world, root) = TestCluster::with_root(2);
    world.mount(&root, kv("a/b")).unwrap();
    for at in ["a", "a/b", "a/b/c"] {
        assert_eq!(
            reason(world.mount(&root, kv(at))),
            "MOUNT_PATH_IN_USE",
            "{at}"
        );
    }
    world.mount(&root, kv("a/bb")).unwrap();
    world.mount(&root, kv("c")).unwrap();
    assert_eq!(
        reason(world.remount(&root, "c", "a/b/c")),
        "MOUNT_PATH_IN_USE"
    );
    // A mount may move under or above its own old path.
    world.remount(&root, "c", "c/d").unwrap();
    world.remount(&root, "c/d", "c").unwrap();
}

#[test]
fn built_in_mounts_stay_as_they_are() {
    let (mut world, root) = TestCluster::with_root(3);
    for at in ["sys", "auth/token", "cubbyhole"] {
        assert_eq!(reason(world.unmount(&root, at)), "BUILT_IN_MOUNT", "{at}");
        let tuned = world.tune(&root, at, Change::default());
        assert_eq!(reason(tuned), "BUILT_IN_MOUNT", "{at}");
        assert_eq!(
            reason(world.remount(&root, at, "x")),
            "BUILT_IN_MOUNT",
            "{at}"
        );
    }
    for at in [
        "sys/x",
        "auth/x",
        "cubbyhole",
        "cubbyhole/x",
        "identity",
        "audit/x",
        "a*",
        "a/+",
        "tune",
        "a/tune",
    ] {
        assert_eq!(
            reason(world.mount(&root, kv(at))),
            "INVALID_ARGUMENT",
            "{at}"
        );
    }
    world.mount(&root, kv("a")).unwrap();
    for to in ["cubbyhole/a", "b/tune"] {
        assert_eq!(reason(world.remount(&root, "a", to)), "INVALID_ARGUMENT");
    }
    for kept in ["sys", "cubbyhole", "identity", "auth/token"] {
        assert_eq!(reason(world.unmount(&root, kept)), "BUILT_IN_MOUNT");
    }
    let all = world.lists(&root, ManageMounts::List);
    let shown: Vec<_> = (all.iter())
        .map(|one| (one.path.as_str(), one.backend.as_str()))
        .collect();
    let expected = [
        ("a", "kv"),
        ("auth/token", "token"),
        ("cubbyhole", "cubbyhole"),
        ("identity", "identity"),
        ("sys", "system"),
    ];
    assert_eq!(shown, expected);
}

#[test]
fn auth_methods_are_mounted_under_auth_and_nothing_else_is() {
    let (mut world, root) = TestCluster::with_root(12);
    for (at, expected) in [
        ("up", "INVALID_ARGUMENT"),
        ("auth", "INVALID_ARGUMENT"),
        ("authx/up", "INVALID_ARGUMENT"),
        ("auth/tune", "INVALID_ARGUMENT"),
        ("auth/token", "MOUNT_PATH_IN_USE"),
        ("auth/token/up", "MOUNT_PATH_IN_USE"),
        ("auth/up", "OK"),
        ("auth/up/x", "MOUNT_PATH_IN_USE"),
        ("auth/team/up", "OK"),
    ] {
        assert_eq!(reason(world.mount(&root, userpass(at))), expected, "{at}");
    }
    world.mount(&root, kv("a")).unwrap();
    for (from, to, expected) in [
        ("a", "auth/a", "INVALID_ARGUMENT"),
        ("auth/up", "up", "INVALID_ARGUMENT"),
        ("auth/up", "auth/team", "MOUNT_PATH_IN_USE"),
        ("auth/up", "auth/up2", "OK"),
    ] {
        assert_eq!(reason(world.remount(&root, from, to)), expected, "{from}");
    }
    let methods = world.lists(&root, ManageMounts::ListAuth);
    let shown = methods.iter().map(|one| one.path.as_str());
    assert_eq!(
        shown.collect::<Vec<_>>(),
        ["auth/team/up", "auth/token", "auth/up2"]
    );
    assert!(methods[0].accessor.starts_with("auth_userpass_"));
}

/// Tokens are revoked in the commit that disables or moves their auth method. They must neither
/// outlive it nor be inherited by another method at the same path.
#[test]
fn tokens_end_with_the_auth_method_that_made_them() {
    let (mut world, root) = TestCluster::with_root(13);
    for at in ["auth/a", "auth/ab", "auth/c"] {
        world.mount(&root, userpass(at)).unwrap();
    }
    world.mount(&root, kv("kv")).unwrap();
    let [a, ab, c, other] = [
        "auth/a/login/x",
        "auth/ab/login/x",
        "auth/c/login/x",
        "kv/x",
    ]
    .map(|at| world.made_at(&root, at));
    let alive = |world: &TestCluster| [&a, &ab, &c, &other].map(|token| world.alive(token));
    assert!(world.unmount(&root, "auth/a").unwrap());
    assert_eq!(alive(&world), [false, true, true, true]);
    world.remount(&root, "auth/c", "auth/d").unwrap();
    assert_eq!(alive(&world), [false, true, false, true]);
    // Secrets engines issue no tokens, so nothing is revoked.
    world.remount(&root, "kv", "kv2").unwrap();
    world.unmount(&root, "kv2").unwrap();
    assert_eq!(alive(&world), [false, true, false, true]);
    // Tokens from a later method at the same path are valid.
    world.mount(&root, userpass("auth/a")).unwrap();
    let new = world.made_at(&root, "auth/a/login/x");
    assert!(world.alive(&new));
}

#[test]
fn the_kind_of_tokens_is_a_matter_of_auth_methods() {
    let (mut world, root) = TestCluster::with_root(14);
    let batch = |new| NewMount {
        token_type: RoleTokenType::Batch,
        ..new
    };
    let made = world.mount(&root, batch(userpass("auth/a"))).unwrap();
    assert_eq!(made.mount.token_type, RoleTokenType::Batch);
    let service = Change {
        token_type: Some(RoleTokenType::Service),
        ..Change::default()
    };
    let tuned = world.tune(&root, "auth/a", service.clone()).unwrap();
    assert_eq!(tuned.mount.token_type, RoleTokenType::Service);
    let kept = world.tune(&root, "auth/a", Change::default()).unwrap();
    assert_eq!(kept.mount.token_type, RoleTokenType::Service);
    world.mount(&root, kv("b")).unwrap();
    let refused = [
        reason(world.mount(&root, batch(kv("c")))),
        reason(world.tune(&root, "b", service)),
    ];
    assert_eq!(refused, ["INVALID_ARGUMENT"; 2]);
}

/// Guards against not comparing the default TTL with the system maximum.
#[test]
fn the_default_life_is_within_the_longest() {
    let (mut world, root) = TestCluster::with_root(4);
    let long = NewMount {
        default_ttl: ttl(100),
        max_ttl: ttl(99),
        ..kv("a")
    };
    assert_eq!(reason(world.mount(&root, long)), "INVALID_ARGUMENT");
    let system = world.ttl.max_ttl().as_seconds();
    let longer = NewMount {
        default_ttl: ttl(system + 1),
        ..kv("a")
    };
    assert_eq!(
        reason(world.mount(&root, longer.clone())),
        "INVALID_ARGUMENT"
    );
    let both = NewMount {
        max_ttl: ttl(system + 2),
        ..longer
    };
    world.mount(&root, both).unwrap();
    let shorter = Change {
        max_ttl: Some(ttl(5)),
        ..Change::default()
    };
    assert_eq!(
        reason(world.tune(&root, "a", shorter.clone())),
        "INVALID_ARGUMENT"
    );
    let reset = Change {
        default_ttl: Some(None),
        ..shorter
    };
    let tuned = world.tune(&root, "a", reset).unwrap();
    let configured = |info: &MountInfo| (info.mount.default_ttl, info.mount.max_ttl);
    assert_eq!(configured(&tuned), (None, ttl(5)));
    let holds = (tuned.effective.default_ttl(), tuned.effective.max_ttl());
    assert_eq!(holds, (ttl(5).unwrap(), ttl(5).unwrap()));
    // Omitted settings keep their values.
    let described = Change {
        description: Some("x".into()),
        ..Change::default()
    };
    let described = world.tune(&root, "a", described).unwrap();
    assert_eq!(configured(&described), (None, ttl(5)));
}

#[test]
fn kv_goes_from_version_1_to_2_and_never_back() {
    let (mut world, root) = TestCluster::with_root(5);
    // The version defaults to 1.
    assert_eq!(world.mount(&root, kv("a")).unwrap().mount.version(), 1);
    let tuned = world.tune(&root, "a", version("2")).unwrap();
    assert_eq!(tuned.mount.version(), 2);
    let refused = [
        reason(world.tune(&root, "a", version("1"))),
        reason(world.tune(&root, "a", version("two"))),
        reason(world.tune(&root, "b", version("2"))),
    ];
    assert_eq!(
        refused,
        ["KV_DOWNGRADE", "INVALID_ARGUMENT", "MOUNT_NOT_FOUND"]
    );
}

/// Options are limited in size because every request to a mount reads them.
#[test]
fn options_are_bounded_and_those_that_are_not_named_stay() {
    let (mut world, root) = TestCluster::with_root(15);
    let with = |name: &str, value: String| Change {
        options: [(name.to_owned(), value)].into(),
        ..Change::default()
    };
    world.mount(&root, kv("a")).unwrap();
    world.tune(&root, "a", version("2")).unwrap();
    let fits = "x".repeat(MOUNT_OPTIONS_BYTES_MAX - "version2o".len());
    let tuned = world.tune(&root, "a", with("o", fits.clone())).unwrap();
    assert_eq!((tuned.mount.options.len(), tuned.mount.version()), (2, 2));
    for refused in [with("o", fits + "x"), with("o", "\n".into())] {
        assert_eq!(reason(world.tune(&root, "a", refused)), "INVALID_ARGUMENT");
    }
}

/// Guards against unmount leaving rows in the `secret` table.
#[test]
fn unmounting_deletes_what_the_mount_held_and_nothing_else() {
    let (mut world, root) = TestCluster::with_root(6);
    for at in ["a", "b"] {
        let info = world.mount(&root, kv(at)).unwrap();
        let id = info.mount.id;
        let key = crate::names::Place::new(&world.barrier, id, &["x"]).key();
        let record = SecretRecord {
            data: Secret::new(b"{}".to_vec()),
            written: world.now,
        };
        let mut txn = Txn::default();
        txn.insert::<Secrets>(&world.barrier, &key, &record, &mut world.random)
            .unwrap();
        let key = BackendKey::new(&world.barrier, id, 255, "x");
        let record = BackendRecord {
            name: "x".into(),
            data: Secret::new(Vec::new()),
        };
        txn.insert::<BackendRows>(&world.barrier, &key, &record, &mut world.random)
            .unwrap();
        world.apply(txn);
    }
    assert_eq!(world.rows::<Secrets>().len(), 2);
    let before = world.routed("a").is_some();
    assert!(before && world.unmount(&root, "a").unwrap());
    assert_eq!(world.rows::<Secrets>().len(), 1);
    assert_eq!(world.rows::<BackendRows>().len(), 1);
    assert!(!world.unmount(&root, "a").unwrap());
    assert_eq!(world.rows::<Mounts>()[0].value.len(), 1);
    // A new mount at the same path gets a new ID.
    let again = world.mount(&root, kv("a")).unwrap();
    assert!(
        world
            .rows::<Secrets>()
            .iter()
            .all(|row| row.key.0 != again.mount.id)
    );
}

#[test]
fn only_root_handles_mounts() {
    let (mut world, root) = TestCluster::with_root(7);
    let child = world.child(&root, "default");
    let refused = world.mount(&child, kv("a")).unwrap_err();
    assert!(matches!(
        refused,
        MountError::Token(TokenError::NotGranted(_))
    ));
}

/// Clients send this preflight request before each call, with policies that mention only secret
/// paths.
///
/// Guards against revealing a mount to a caller whose rule merely shares a string prefix with it.
#[test]
fn a_mount_is_shown_to_whoever_has_a_right_in_it() {
    let (mut world, root) = TestCluster::with_root(10);
    for at in ["kv", "kv2", "team/a"] {
        world.mount(&root, kv(at)).unwrap();
    }
    for (policy, shown) in [
        (r#"path "kv/x" { capabilities = ["read"] }"#, vec!["kv"]),
        (r#"path "kv2/*" { capabilities = ["list"] }"#, vec!["kv2"]),
        (
            r#"path "team/+/x" { capabilities = ["create"] }"#,
            vec!["team/a"],
        ),
        (
            r#"path "kv*" { capabilities = ["read"] }"#,
            vec!["kv", "kv2"],
        ),
        (r#"path "kv/*" { capabilities = ["deny"] }"#, vec![]),
        (
            r#"path "sys/internal/ui/mounts/kv" { capabilities = ["read"] }"#,
            vec!["kv"],
        ),
    ] {
        world.write_policy("p", policy);
        let token = world.child(&root, "p");
        let seen = world.read(|context| visible(context, &identify(context, &token)?));
        let seen = seen.unwrap().into_iter();
        let mut seen: Vec<_> = seen.map(|one| one.mount.path.as_str().to_owned()).collect();
        // Every token has capabilities in the built-in mounts.
        seen.retain(|at| !BUILT_IN.contains(&at.as_str()));
        assert_eq!(seen, shown, "{policy}");
        for at in ["kv", "kv2", "team/a"] {
            let found = world.read(|context| {
                answering(
                    context,
                    &identify(context, &token)?,
                    &path(&format!("{at}/y")),
                )
            });
            let wanted = shown.contains(&at) && !policy.contains("internal");
            let said = reason(found);
            assert_eq!(said == "OK", wanted, "{policy} {at} {said}");
            assert!(wanted || said == "PERMISSION_DENIED", "{said}");
        }
        // A caller without access cannot learn whether a mount exists.
        let none = world
            .read(|context| answering(context, &identify(context, &token)?, &path("nowhere/y")));
        assert_eq!(reason(none), "PERMISSION_DENIED");
    }
    let none =
        world.read(|context| answering(context, &identify(context, &root)?, &path("nowhere/y")));
    assert_eq!(reason(none), "MOUNT_NOT_FOUND");
}

fn visible(context: Context<'_>, caller: &Caller) -> Result<Vec<MountInfo>, MountError> {
    list(&authorize(context, caller, ManageMounts::ListVisible)?)
}

fn answering(context: Context<'_>, caller: &Caller, path: &Path) -> Result<MountInfo, MountError> {
    read(&authorize(context, caller, to_show(context, path)?)?)
}

#[test]
fn a_mount_says_where_it_was_before() {
    let (mut world, root) = TestCluster::with_root(11);
    let made = world.mount(&root, kv("a")).unwrap().mount;
    assert_eq!(made.moved_from, None);
    world.remount(&root, "a", "b").unwrap();
    let found = world.read(|context| {
        let caller = identify(context, &root)?;
        read(&authorize(
            context,
            &caller,
            ManageMounts::ReadMove(made.id),
        )?)
    });
    let found = found.unwrap().mount;
    assert_eq!((found.path, found.moved_from), (path("b"), Some(path("a"))));
    // A caller with access to the mount may have had none at its old path, so that path is hidden.
    let shown = world.read(|context| {
        let caller = identify(context, &root)?;
        let mut shown = visible(context, &caller)?;
        shown.push(answering(context, &caller, &path("b/x"))?);
        Ok::<_, MountError>(shown)
    });
    let shown = shown.unwrap().into_iter().map(|one| one.mount);
    let shown: Vec<_> = shown.collect();
    assert_eq!(shown.iter().filter(|one| one.path == path("b")).count(), 2);
    assert!(shown.iter().all(|one| one.moved_from.is_none()));
}

#[test]
fn the_table_is_bounded() {
    let (mut world, root) = TestCluster::with_root(8);
    for index in 0..crate::types::limits::MOUNTS_MAX {
        world.mount(&root, kv(&format!("m{index}"))).unwrap();
    }
    assert_eq!(reason(world.mount(&root, kv("more"))), "TOO_MANY_MOUNTS");
    let long = NewMount {
        description: "x".repeat(513),
        ..kv("n")
    };
    world.unmount(&root, "m0").unwrap();
    assert_eq!(reason(world.mount(&root, long)), "INVALID_ARGUMENT");
}

/// Guards against reading the mount table without adding it to the read set.
#[test]
fn a_call_on_a_path_rests_on_the_mount_table() {
    let (mut world, root) = TestCluster::with_root(9);
    let table = crate::state::key_of::<Mounts>(&());
    // Three cases: no table yet, a cache miss, and a cache hit.
    for expected in ["MOUNT_NOT_FOUND", "OK", "OK"] {
        let view = View::new(&world.store, &world.barrier);
        let path = path("a/b");
        let found = route(world.context(&view), &path);
        assert_eq!(reason(found), expected);
        assert!(view.into_reads().keys.contains(&table));
        if expected == "MOUNT_NOT_FOUND" {
            world.mount(&root, kv("a")).unwrap();
        }
    }
}

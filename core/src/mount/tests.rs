//! Tests of the mount operations.

mod attributes;
mod limits;

use super::{built_in::BUILT_IN, *};
use crate::{
    random::Random,
    state::{
        AuditNonHmacKeys, BackendKey, BackendRecord, BackendRows, MountRecord, Mounts,
        RoleTokenType, SecretRecord, Secrets, Tokens, Txn, View,
    },
    token::{CallerToken, Context, Plan, TokenError, authorize, identify, tests::TestCluster},
    types::{Path, Secret, TokenId, Ttl, limits::MOUNT_OPTIONS_BYTES_MAX},
};

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn kv(mount_path: &str) -> NewMount {
    NewMount {
        path: path(mount_path),
        kind: MountKind::Secrets,
        backend: "kv".into(),
        options: [].into(),
        description: String::new(),
        default_ttl: None,
        max_ttl: None,
        token_type: RoleTokenType::default(),
        audit: AuditNonHmacKeys::default(),
        attributes: Default::default(),
        case_insensitive_aliases: false,
    }
}

fn userpass(mount_path: &str) -> NewMount {
    NewMount {
        kind: MountKind::Auth,
        backend: "userpass".into(),
        ..kv(mount_path)
    }
}

fn version(version: &str) -> MountChange {
    MountChange {
        options: [("version".into(), version.into())].into(),
        ..MountChange::default()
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

    fn unmount(&mut self, caller: &TokenId, mount_path: &str) -> Result<bool, MountError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            unmount(
                &authorize(context, &caller, ManageMounts::Unmount(path(mount_path)))?,
                &path(mount_path),
                random,
            )
        })
    }

    fn tune(
        &mut self,
        caller: &TokenId,
        mount_path: &str,
        to: MountChange,
    ) -> Result<MountInfo, MountError> {
        self.commit(|context, random| {
            let caller = identify(context, caller)?;
            let permit = authorize(context, &caller, ManageMounts::Tune(path(mount_path)))?;
            tune(&permit, &path(mount_path), to, random)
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
    fn resolve_route(&self, text: &str) -> Option<(String, String)> {
        let path = path(text);
        match self.read(|context| route(context, &path)) {
            Ok(Route {
                mount,
                subpath: segments,
            }) => Some((mount.path.as_str().to_owned(), segments.join("/"))),
            Err(MountError::Reserved) => Some(("reserved".to_owned(), String::new())),
            Err(MountError::NotFound) => None,
            Err(error) => panic!("failed to route {text}: {error}"),
        }
    }

    /// Creates a token whose source path is `path`.
    fn token_from_path(&mut self, root: &TokenId, path: &str) -> TokenId {
        let token = self.child(root, "default");
        let hash = self.barrier.token_hash(&token);
        let set_path = |context: Context<'_>, random: &mut dyn Random| {
            let mut row = context.view.get::<Tokens>(&hash)?.unwrap();
            row.value.path = path.to_owned();
            let mut txn = Txn::default();
            txn.update(context.view.barrier(), &row, random)?;
            Ok::<_, MountError>(Plan { txn, response: () })
        };
        self.commit(set_path).unwrap();
        token
    }

    fn list_mounts(&self, caller: &TokenId, action: ManageMounts) -> Vec<MountRecord> {
        let listed = self.read(|context| {
            let caller = identify(context, caller)?;
            list(&authorize(context, &caller, action)?)
        });
        listed
            .unwrap()
            .into_iter()
            .map(|entry| entry.mount)
            .collect()
    }
}

/// Guards against matching a mount path as a string prefix instead of by whole segments.
#[test]
fn routing_matches_whole_segments() {
    let (mut cluster, root) = TestCluster::with_root(1);
    for mount_path in ["a", "b/c/d", "a b", "ab"] {
        cluster.mount(&root, kv(mount_path)).unwrap();
    }
    cluster.mount(&root, userpass("auth/up")).unwrap();
    let resolve_route = |text| cluster.resolve_route(text);
    let to = |mount: &str, rest: &str| Some((mount.to_owned(), rest.to_owned()));
    assert_eq!(resolve_route("a"), to("a", ""));
    assert_eq!(resolve_route("a/x/y"), to("a", "x/y"));
    assert_eq!(resolve_route("ab/x"), to("ab", "x"));
    assert_eq!(resolve_route("a b/x"), to("a b", "x"));
    assert_eq!(resolve_route("b/c/d/e"), to("b/c/d", "e"));
    assert_eq!(resolve_route("cubbyhole/x"), to("cubbyhole", "x"));
    assert_eq!(resolve_route("identity/x/y"), to("identity", "x/y"));
    assert_eq!(resolve_route("auth/up/login/x"), to("auth/up", "login/x"));
    for reserved in ["sys", "sys/mounts", "auth/token/create", "auth/token"] {
        assert_eq!(resolve_route(reserved), to("reserved", ""), "{reserved}");
    }
    for unmatched in [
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
        assert_eq!(resolve_route(unmatched), None, "{unmatched}");
    }
}

/// Guards against treating only the exact path as in use.
#[test]
fn mounts_cannot_be_nested() {
    let (mut cluster, root) = TestCluster::with_root(2);
    cluster.mount(&root, kv("a/b")).unwrap();
    for mount_path in ["a", "a/b", "a/b/c"] {
        assert_eq!(
            reason(cluster.mount(&root, kv(mount_path))),
            "MOUNT_PATH_IN_USE",
            "{mount_path}"
        );
    }
    cluster.mount(&root, kv("a/bb")).unwrap();
    cluster.mount(&root, kv("c")).unwrap();
    assert_eq!(
        reason(cluster.remount(&root, "c", "a/b/c")),
        "MOUNT_PATH_IN_USE"
    );
    // A mount may move under or above its own old path.
    cluster.remount(&root, "c", "c/d").unwrap();
    cluster.remount(&root, "c/d", "c").unwrap();
}

#[test]
fn built_in_mounts_cannot_be_changed() {
    let (mut cluster, root) = TestCluster::with_root(3);
    for mount_path in ["sys", "auth/token", "cubbyhole"] {
        assert_eq!(
            reason(cluster.unmount(&root, mount_path)),
            "BUILT_IN_MOUNT",
            "{mount_path}"
        );
        let tuned = cluster.tune(&root, mount_path, MountChange::default());
        assert_eq!(reason(tuned), "BUILT_IN_MOUNT", "{mount_path}");
        assert_eq!(
            reason(cluster.remount(&root, mount_path, "x")),
            "BUILT_IN_MOUNT",
            "{mount_path}"
        );
    }
    for mount_path in [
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
            reason(cluster.mount(&root, kv(mount_path))),
            "INVALID_ARGUMENT",
            "{mount_path}"
        );
    }
    cluster.mount(&root, kv("a")).unwrap();
    for to in ["cubbyhole/a", "b/tune"] {
        assert_eq!(reason(cluster.remount(&root, "a", to)), "INVALID_ARGUMENT");
    }
    for built_in in ["sys", "cubbyhole", "identity", "auth/token"] {
        assert_eq!(reason(cluster.unmount(&root, built_in)), "BUILT_IN_MOUNT");
    }
    let mounts = cluster.list_mounts(&root, ManageMounts::List);
    let listed: Vec<_> = (mounts.iter())
        .map(|entry| (entry.path.as_str(), entry.backend.as_str()))
        .collect();
    let expected = [
        ("a", "kv"),
        ("auth/token", "token"),
        ("cubbyhole", "cubbyhole"),
        ("identity", "identity"),
        ("sys", "system"),
    ];
    assert_eq!(listed, expected);
}

#[test]
fn only_auth_methods_are_mounted_under_auth() {
    let (mut cluster, root) = TestCluster::with_root(12);
    for (mount_path, expected) in [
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
        assert_eq!(
            reason(cluster.mount(&root, userpass(mount_path))),
            expected,
            "{mount_path}"
        );
    }
    cluster.mount(&root, kv("a")).unwrap();
    for (from, to, expected) in [
        ("a", "auth/a", "INVALID_ARGUMENT"),
        ("auth/up", "up", "INVALID_ARGUMENT"),
        ("auth/up", "auth/team", "MOUNT_PATH_IN_USE"),
        ("auth/up", "auth/up2", "OK"),
    ] {
        assert_eq!(reason(cluster.remount(&root, from, to)), expected, "{from}");
    }
    let methods = cluster.list_mounts(&root, ManageMounts::ListAuth);
    let listed = methods.iter().map(|entry| entry.path.as_str());
    assert_eq!(
        listed.collect::<Vec<_>>(),
        ["auth/team/up", "auth/token", "auth/up2"]
    );
    assert!(methods[0].accessor.starts_with("auth_userpass_"));
}

/// Tokens are revoked in the commit that disables or moves their auth method. They must neither
/// outlive it nor be inherited by another method at the same path.
#[test]
fn disabling_or_moving_an_auth_method_revokes_its_tokens() {
    let (mut cluster, root) = TestCluster::with_root(13);
    for mount_path in ["auth/a", "auth/ab", "auth/c"] {
        cluster.mount(&root, userpass(mount_path)).unwrap();
    }
    cluster.mount(&root, kv("kv")).unwrap();
    let [a, ab, c, other] = [
        "auth/a/login/x",
        "auth/ab/login/x",
        "auth/c/login/x",
        "kv/x",
    ]
    .map(|mount_path| cluster.token_from_path(&root, mount_path));
    let alive = |cluster: &TestCluster| [&a, &ab, &c, &other].map(|token| cluster.is_valid(token));
    assert!(cluster.unmount(&root, "auth/a").unwrap());
    assert_eq!(alive(&cluster), [false, true, true, true]);
    cluster.remount(&root, "auth/c", "auth/d").unwrap();
    assert_eq!(alive(&cluster), [false, true, false, true]);
    // Secrets engines issue no tokens, so nothing is revoked.
    cluster.remount(&root, "kv", "kv2").unwrap();
    cluster.unmount(&root, "kv2").unwrap();
    assert_eq!(alive(&cluster), [false, true, false, true]);
    // Tokens from a later method at the same path are valid.
    cluster.mount(&root, userpass("auth/a")).unwrap();
    let new = cluster.token_from_path(&root, "auth/a/login/x");
    assert!(cluster.is_valid(&new));
}

#[test]
fn token_type_applies_only_to_auth_methods() {
    let (mut cluster, root) = TestCluster::with_root(14);
    let batch = |new| NewMount {
        token_type: RoleTokenType::Batch,
        ..new
    };
    let created = cluster.mount(&root, batch(userpass("auth/a"))).unwrap();
    assert_eq!(created.mount.token_type, RoleTokenType::Batch);
    let service = MountChange {
        token_type: Some(RoleTokenType::Service),
        ..MountChange::default()
    };
    let tuned = cluster.tune(&root, "auth/a", service.clone()).unwrap();
    assert_eq!(tuned.mount.token_type, RoleTokenType::Service);
    let unchanged = cluster
        .tune(&root, "auth/a", MountChange::default())
        .unwrap();
    assert_eq!(unchanged.mount.token_type, RoleTokenType::Service);
    cluster.mount(&root, kv("b")).unwrap();
    let rejected = [
        reason(cluster.mount(&root, batch(kv("c")))),
        reason(cluster.tune(&root, "b", service)),
    ];
    assert_eq!(rejected, ["INVALID_ARGUMENT"; 2]);
}

/// Guards against not comparing the default TTL with the system maximum.
#[test]
fn default_ttl_cannot_exceed_max_ttl() {
    let (mut cluster, root) = TestCluster::with_root(4);
    let long = NewMount {
        default_ttl: ttl(100),
        max_ttl: ttl(99),
        ..kv("a")
    };
    assert_eq!(reason(cluster.mount(&root, long)), "INVALID_ARGUMENT");
    let system = cluster.ttl.max_ttl().as_seconds();
    let longer = NewMount {
        default_ttl: ttl(system + 1),
        ..kv("a")
    };
    assert_eq!(
        reason(cluster.mount(&root, longer.clone())),
        "INVALID_ARGUMENT"
    );
    let both = NewMount {
        max_ttl: ttl(system + 2),
        ..longer
    };
    cluster.mount(&root, both).unwrap();
    let shorter = MountChange {
        max_ttl: Some(ttl(5)),
        ..MountChange::default()
    };
    assert_eq!(
        reason(cluster.tune(&root, "a", shorter.clone())),
        "INVALID_ARGUMENT"
    );
    let reset = MountChange {
        default_ttl: Some(None),
        ..shorter
    };
    let tuned = cluster.tune(&root, "a", reset).unwrap();
    let configured = |info: &MountInfo| (info.mount.default_ttl, info.mount.max_ttl);
    assert_eq!(configured(&tuned), (None, ttl(5)));
    let effective = (tuned.effective.default_ttl(), tuned.effective.max_ttl());
    assert_eq!(effective, (ttl(5).unwrap(), ttl(5).unwrap()));
    // Omitted settings keep their values.
    let described = MountChange {
        description: Some("x".into()),
        ..MountChange::default()
    };
    let described = cluster.tune(&root, "a", described).unwrap();
    assert_eq!(configured(&described), (None, ttl(5)));
}

#[test]
fn kv_can_be_upgraded_but_not_downgraded() {
    let (mut cluster, root) = TestCluster::with_root(5);
    // The version defaults to 1.
    assert_eq!(cluster.mount(&root, kv("a")).unwrap().mount.version(), 1);
    let tuned = cluster.tune(&root, "a", version("2")).unwrap();
    assert_eq!(tuned.mount.version(), 2);
    let rejected = [
        reason(cluster.tune(&root, "a", version("1"))),
        reason(cluster.tune(&root, "a", version("two"))),
        reason(cluster.tune(&root, "b", version("2"))),
    ];
    assert_eq!(
        rejected,
        ["KV_DOWNGRADE", "INVALID_ARGUMENT", "MOUNT_NOT_FOUND"]
    );
}

/// Options are limited in size because every request to a mount reads them.
#[test]
fn options_are_size_limited_and_merged() {
    let (mut cluster, root) = TestCluster::with_root(15);
    let with = |name: &str, value: String| MountChange {
        options: [(name.to_owned(), value)].into(),
        ..MountChange::default()
    };
    cluster.mount(&root, kv("a")).unwrap();
    cluster.tune(&root, "a", version("2")).unwrap();
    let fits = "x".repeat(MOUNT_OPTIONS_BYTES_MAX - "version2o".len());
    let tuned = cluster.tune(&root, "a", with("o", fits.clone())).unwrap();
    assert_eq!((tuned.mount.options.len(), tuned.mount.version()), (2, 2));
    for rejected in [with("o", fits + "x"), with("o", "\n".into())] {
        assert_eq!(
            reason(cluster.tune(&root, "a", rejected)),
            "INVALID_ARGUMENT"
        );
    }
}

/// Guards against unmount leaving rows in the `secret` table.
#[test]
fn unmount_deletes_only_that_mounts_data() {
    let (mut cluster, root) = TestCluster::with_root(6);
    for mount_path in ["a", "b"] {
        let info = cluster.mount(&root, kv(mount_path)).unwrap();
        let id = info.mount.id;
        let key = crate::names::NamePath::new(&cluster.barrier, id, &["x"]).key();
        let record = SecretRecord {
            data: Secret::new(b"{}".to_vec()),
            written: cluster.now,
        };
        let mut txn = Txn::default();
        txn.insert::<Secrets>(&cluster.barrier, &key, &record, &mut cluster.random)
            .unwrap();
        let key = BackendKey::new(&cluster.barrier, id, 255, "x");
        let record = BackendRecord {
            name: "x".into(),
            data: Secret::new(Vec::new()),
        };
        txn.insert::<BackendRows>(&cluster.barrier, &key, &record, &mut cluster.random)
            .unwrap();
        cluster.apply(txn);
    }
    assert_eq!(cluster.rows::<Secrets>().len(), 2);
    let before = cluster.resolve_route("a").is_some();
    assert!(before && cluster.unmount(&root, "a").unwrap());
    assert_eq!(cluster.rows::<Secrets>().len(), 1);
    assert_eq!(cluster.rows::<BackendRows>().len(), 1);
    assert!(!cluster.unmount(&root, "a").unwrap());
    assert_eq!(cluster.rows::<Mounts>()[0].value.len(), 1);
    // A new mount at the same path gets a new ID.
    let again = cluster.mount(&root, kv("a")).unwrap();
    assert!(
        cluster
            .rows::<Secrets>()
            .iter()
            .all(|row| row.key.0 != again.mount.id)
    );
}

#[test]
fn default_policy_cannot_manage_mounts() {
    let (mut cluster, root) = TestCluster::with_root(7);
    let child = cluster.child(&root, "default");
    let rejected = cluster.mount(&child, kv("a")).unwrap_err();
    assert!(matches!(
        rejected,
        MountError::Token(TokenError::NotGranted(_))
    ));
}

/// Before each call, clients look up the mount that serves the path. Their policies mention only
/// secret paths, so any capability within the mount must allow the lookup.
///
/// Guards against revealing a mount to a caller whose rule merely shares a string prefix with it.
#[test]
fn mount_is_visible_with_any_capability_in_it() {
    let (mut cluster, root) = TestCluster::with_root(10);
    for mount_path in ["kv", "kv2", "team/a"] {
        cluster.mount(&root, kv(mount_path)).unwrap();
    }
    for (policy, listed) in [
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
        cluster.write_policy("p", policy);
        let token = cluster.child(&root, "p");
        let seen = cluster.read(|context| list_visible(context, &identify(context, &token)?));
        let seen = seen.unwrap().into_iter();
        let mut seen: Vec<_> = seen
            .map(|entry| entry.mount.path.as_str().to_owned())
            .collect();
        // Every token has capabilities in the built-in mounts.
        seen.retain(|mount_path| !BUILT_IN.contains(&mount_path.as_str()));
        assert_eq!(seen, listed, "{policy}");
        for mount_path in ["kv", "kv2", "team/a"] {
            let found = cluster.read(|context| {
                look_up_mount(
                    context,
                    &identify(context, &token)?,
                    &path(&format!("{mount_path}/y")),
                )
            });
            let expected = listed.contains(&mount_path) && !policy.contains("internal");
            let actual = reason(found);
            assert_eq!(actual == "OK", expected, "{policy} {mount_path} {actual}");
            assert!(expected || actual == "PERMISSION_DENIED", "{actual}");
        }
        // A caller without access cannot learn whether a mount exists.
        let result = cluster.read(|context| {
            look_up_mount(context, &identify(context, &token)?, &path("nowhere/y"))
        });
        assert_eq!(reason(result), "PERMISSION_DENIED");
    }
    let result = cluster
        .read(|context| look_up_mount(context, &identify(context, &root)?, &path("nowhere/y")));
    assert_eq!(reason(result), "MOUNT_NOT_FOUND");
}

fn list_visible(context: Context<'_>, caller: &CallerToken) -> Result<Vec<MountInfo>, MountError> {
    list(&authorize(context, caller, ManageMounts::ListVisible)?)
}

fn look_up_mount(
    context: Context<'_>,
    caller: &CallerToken,
    path: &Path,
) -> Result<MountInfo, MountError> {
    read(&authorize(context, caller, lookup_action(context, path)?)?)
}

#[test]
fn moved_mount_reports_its_previous_path() {
    let (mut cluster, root) = TestCluster::with_root(11);
    let created = cluster.mount(&root, kv("a")).unwrap().mount;
    assert_eq!(created.moved_from, None);
    cluster.remount(&root, "a", "b").unwrap();
    let found = cluster.read(|context| {
        let caller = identify(context, &root)?;
        read(&authorize(
            context,
            &caller,
            ManageMounts::ReadRemountStatus(created.id),
        )?)
    });
    let found = found.unwrap().mount;
    assert_eq!((found.path, found.moved_from), (path("b"), Some(path("a"))));
    // A caller with access to the mount may have had none at its old path, so that path is hidden.
    let listed = cluster.read(|context| {
        let caller = identify(context, &root)?;
        let mut listed = list_visible(context, &caller)?;
        listed.push(look_up_mount(context, &caller, &path("b/x"))?);
        Ok::<_, MountError>(listed)
    });
    let listed = listed.unwrap().into_iter().map(|entry| entry.mount);
    let listed: Vec<_> = listed.collect();
    assert_eq!(
        listed
            .iter()
            .filter(|entry| entry.path == path("b"))
            .count(),
        2
    );
    assert!(listed.iter().all(|entry| entry.moved_from.is_none()));
}

/// Guards against reading the mount table without adding it to the read set.
#[test]
fn routing_adds_the_mount_table_to_the_read_set() {
    let (mut cluster, root) = TestCluster::with_root(9);
    let table = cluster.view().key_of::<Mounts>(&());
    // Three cases: no table yet, a cache miss, and a cache hit.
    for expected in ["MOUNT_NOT_FOUND", "OK", "OK"] {
        let view = View::root(&cluster.store, &cluster.barrier);
        let path = path("a/b");
        let found = route(cluster.context(&view), &path);
        assert_eq!(reason(found), expected);
        assert!(view.into_reads().keys.contains(&table));
        if expected == "MOUNT_NOT_FOUND" {
            cluster.mount(&root, kv("a")).unwrap();
        }
    }
}

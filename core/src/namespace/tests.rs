//! Tests of creating, listing and deleting namespaces.

mod deletion;
mod mounts;

use super::*;
use crate::{
    mount::{self, ManageMounts, MountKind, NewMount},
    random::Random,
    request_error::RequestError,
    state::{MountRecord, Namespaces, Op, RowCounts, Txn},
    testing::TestRandom,
    token::{Action, Context, Permit, Plan, authorize, identify, tests::TestCluster},
    types::{Meta, Namespace, Path, TokenId, limits::NAMESPACES_MAX},
};

type Outcome<T> = Result<T, RequestError>;

fn reason<T>(result: Outcome<T>) -> &'static str {
    result.err().map_or("OK", |error| error.reason)
}

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn permit<'a, A: Action>(
    context: Context<'a>,
    token: &TokenId,
    action: A,
) -> Outcome<Permit<'a, A>> {
    Ok(authorize(context, &identify(context, token)?, action)?)
}

/// A request with the root token, which takes one name.
type Request<T> = fn(Context<'_>, &TokenId, &str, &mut dyn Random) -> Outcome<Plan<T>>;

fn creation(
    context: Context<'_>,
    token: &TokenId,
    name: &str,
    random: &mut dyn Random,
) -> Outcome<Plan<Namespace>> {
    let permit = permit(context, token, ManageNamespaces::Write(Name::parse(name)?))?;
    let plan = write(&permit, Meta::default(), random)?;
    Ok(Plan {
        txn: plan.txn,
        response: plan.response.namespace,
    })
}

fn closing(
    context: Context<'_>,
    token: &TokenId,
    name: &str,
    random: &mut dyn Random,
) -> Outcome<Plan<Option<Namespace>>> {
    delete(
        &permit(context, token, ManageNamespaces::Delete(Name::parse(name)?))?,
        random,
    )
}

/// Mounts the backend that the path's last segment names.
fn mounting(
    context: Context<'_>,
    token: &TokenId,
    at: &str,
    random: &mut dyn Random,
) -> Outcome<Plan<MountRecord>> {
    let new = NewMount {
        path: path(at),
        kind: MountKind::for_path(&path(at)),
        backend: at.rsplit('/').next().unwrap().to_owned(),
        options: Default::default(),
        description: String::new(),
        default_ttl: None,
        max_ttl: None,
        token_type: Default::default(),
        audit: Default::default(),
        attributes: Default::default(),
        case_insensitive_aliases: false,
    };

    let plan = mount::mount(
        &permit(context, token, ManageMounts::Mount(path(at)))?,
        new,
        random,
    )?;
    Ok(Plan {
        txn: plan.txn,
        response: plan.response.mount,
    })
}

fn unmounting(
    context: Context<'_>,
    token: &TokenId,
    at: &str,
    random: &mut dyn Random,
) -> Outcome<Plan<bool>> {
    let permit = permit(context, token, ManageMounts::Unmount(path(at)))?;
    Ok(mount::unmount(&permit, &path(at), random)?)
}

const ROOT: &Namespace = &Namespace::ROOT;

/// A cluster with the namespace `shop`.
struct Fixture {
    cluster: TestCluster,
    token: TokenId,
}

impl Fixture {
    fn with_shop() -> (Self, Namespace) {
        let (cluster, token) = TestCluster::with_root(1);
        let mut fixture = Self { cluster, token };

        let shop = fixture.send(ROOT, creation, "shop").unwrap();
        (fixture, shop)
    }

    fn send<T>(&mut self, namespace: &Namespace, request: Request<T>, name: &str) -> Outcome<T> {
        self.cluster.commit(|context, random| {
            context.in_namespace(namespace, |context| {
                request(context, &self.token, name, random)
            })
        })
    }

    /// Commits writes that no request makes.
    fn store(
        &mut self,
        namespace: &Namespace,
        writes: impl FnOnce(Context<'_>, &mut Txn, &mut dyn Random),
    ) {
        let stored: Outcome<()> = self.cluster.commit(|context, random| {
            let mut txn = Txn::default();
            context.in_namespace(namespace, |context| writes(context, &mut txn, random));
            Ok(Plan { txn, response: () })
        });

        stored.unwrap();
    }

    /// Returns whether `second` conflicts with `first`, if both are planned on the current state.
    fn conflicts<A, B>(
        &self,
        first: (&Namespace, Request<A>, &str),
        second: (&Namespace, Request<B>, &str),
    ) -> bool {
        let random = &mut TestRandom::new(2);
        let view = self.cluster.view();
        let context = self.cluster.context(&view);

        let written = context.in_namespace(first.0, |context| {
            first.1(context, &self.token, first.2, random)
        });
        view.take_reads();

        let planned = context.in_namespace(second.0, |context| {
            second.1(context, &self.token, second.2, random)
        });
        assert_eq!(reason(planned), "OK");

        let reads = view.reads();
        written.unwrap().txn.ops().iter().any(|op| match op {
            Op::Put { key, .. } | Op::Delete(key) => {
                reads.keys.contains(key)
                    || reads
                        .ranges
                        .iter()
                        .any(|(start, end)| start <= key && key < end)
            }
            _ => false,
        })
    }

    fn paths(
        &self,
        namespace: &Namespace,
        token: &TokenId,
        action: ListNamespaces,
    ) -> Outcome<Vec<String>> {
        let root = self.cluster.view();
        let view = root.in_namespace(namespace);
        let permit = permit(self.cluster.context(&view), token, action)?;
        let mut paths = Vec::new();

        loop {
            let page = list(&permit, paths.last().map_or("", String::as_str), 100)?;
            paths.extend(
                page.records
                    .iter()
                    .map(|record| record.namespace.path().to_owned()),
            );

            if !page.has_more {
                return Ok(paths);
            }
        }
    }
}

#[test]
fn malformed_and_reserved_names_are_rejected() {
    let too_long = "a".repeat(65);
    let malformed = [
        "",
        "/",
        ".",
        "..",
        ".a",
        "a.",
        "a b",
        "a/b",
        "a//",
        "/a",
        "*",
        "+",
        "é",
        "a\n",
        too_long.as_str(),
    ];
    let reserved = [
        "root",
        "root/",
        "Root",
        "sys",
        "auth",
        "audit",
        "identity",
        "cubbyhole",
        "api-lock",
    ];

    for name in malformed.into_iter().chain(reserved) {
        assert_eq!(reason(Name::parse(name)), "INVALID_ARGUMENT", "{name:?}");
    }

    for name in ["a", "a/", "A.b-c_9", "rooted", "a".repeat(64).as_str()] {
        assert_eq!(reason(Name::parse(name)), "OK", "{name:?}");
    }
}

#[test]
fn the_name_root_never_leads_to_a_parent() {
    for (header, expected) in [
        ("", Some("")),
        ("/root/", Some("")),
        ("shop/eu", Some("shop/eu/")),
        ("/shop/", Some("shop/")),
        ("shop/root", None),
        ("root/shop", None),
        ("shop/..", None),
        ("shop//eu", None),
        ("1/2/3/4/5/6/7/8/9", None),
    ] {
        assert_eq!(parse_path(header).ok().as_deref(), expected, "{header:?}");
    }
}

#[test]
fn a_path_is_split_after_its_deepest_namespace() {
    let (mut f, shop) = Fixture::with_shop();
    f.send(&shop, creation, "eu").unwrap();

    for (text, expected) in [
        ("shop/eu/kv/a", ("shop/eu/", "kv/a")),
        ("shop/eu", ("shop/", "eu")),
        ("shop/root/kv", ("shop/", "root/kv")),
        ("Shop/kv", ("", "Shop/kv")),
        ("eu/kv", ("", "eu/kv")),
    ] {
        let (found, rest) = f.cluster.read(|context| split(context, text)).unwrap();

        let found = found.as_ref().map_or("", |record| record.namespace.path());
        assert_eq!((found, rest), expected);
    }
}

#[test]
fn creation_is_one_commit_of_two_rows_and_can_be_repeated() {
    let (mut f, _) = Fixture::with_shop();
    let rows = f.cluster.store.records().len();

    let lab = f.send(ROOT, creation, "lab").unwrap();

    assert_eq!(f.send(ROOT, creation, "lab").unwrap(), lab);
    assert_eq!(f.cluster.store.records().len(), rows + 2);
}

#[test]
fn depth_and_number_are_limited() {
    let (mut f, shop) = Fixture::with_shop();

    let deepest = (1..8).fold(shop.clone(), |parent, _| {
        f.send(&parent, creation, "sub").unwrap()
    });
    assert_eq!(
        reason(f.send(&deepest, creation, "sub")),
        "INVALID_ARGUMENT"
    );

    f.store(ROOT, |context, txn, _| {
        RowCounts::set_in_cluster::<Namespaces>(context.view, txn, NAMESPACES_MAX - 1)
    });
    assert!(f.conflicts((ROOT, creation, "one"), (&shop, creation, "other")));

    f.send(&shop, creation, "last").unwrap();
    assert_eq!(
        reason(f.send(ROOT, creation, "more")),
        "TOO_MANY_NAMESPACES"
    );
    assert_eq!(reason(f.send(&shop, creation, "last")), "OK");
}

#[test]
fn hundreds_of_siblings_are_listed_in_order() {
    let (mut f, shop) = Fixture::with_shop();
    let created: Vec<_> = (0..510)
        .map(|index| {
            f.send(&shop, creation, &format!("{index:03}"))
                .unwrap()
                .path()
                .to_owned()
        })
        .collect();

    assert_eq!(
        f.paths(&shop, &f.token, ListNamespaces::Children).unwrap(),
        created
    );
}

#[test]
fn a_list_reveals_no_other_namespace() {
    let (mut f, shop) = Fixture::with_shop();
    let eu = f.send(&shop, creation, "eu").unwrap();
    f.send(&eu, creation, "de").unwrap();
    f.send(ROOT, creation, "shop2").unwrap();

    assert_eq!(
        f.paths(&shop, &f.token, ListNamespaces::Children).unwrap(),
        ["shop/eu/"]
    );
    assert_eq!(
        f.paths(&shop, &f.token, ListNamespaces::Descendants)
            .unwrap(),
        ["shop/eu/", "shop/eu/de/"]
    );

    f.cluster
        .write_policy("reach", r#"path "shop/kv/*" { capabilities = ["read"] }"#);
    let reader = f.cluster.child(&f.token, "reach");

    assert_eq!(
        f.paths(ROOT, &reader, ListNamespaces::Visible).unwrap(),
        ["shop/"]
    );
    assert!(
        f.paths(&shop, &reader, ListNamespaces::Visible)
            .unwrap()
            .is_empty()
    );
    assert_eq!(
        reason(f.paths(ROOT, &reader, ListNamespaces::Children)),
        "PERMISSION_DENIED"
    );
}

//! Tests of tokens in the namespaces `shop`, `shop/eu` and `lab`, which use the same names as the root.

mod creation;
mod revocation;
mod targets;

use super::{logins::params_with_policies, *};
use crate::{state::MountRecord, types::MountId};

const ADMIN_POLICY: &str =
    r#"path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }"#;
const TOKEN_TYPES: [TokenType; 2] = [TokenType::Service, TokenType::Batch];

/// A namespace with an auth method, and an administrator whose token is a child of the root token.
struct Tenant {
    namespace: Namespace,
    mount: MountRecord,
    admin: TokenId,
}

impl Tenant {
    /// Sends the next requests to this namespace.
    fn enter<'a>(&self, cluster: &'a mut TestCluster) -> &'a mut TestCluster {
        cluster.namespace = self.namespace.clone();
        cluster
    }

    /// Logs in as `ann`, with the policy `admin`.
    fn log_in(&self, cluster: &mut TestCluster, kind: TokenType) -> CreatedToken {
        let params = TokenParams {
            token_type: Some(kind),
            ..params_with_policies(&["admin"])
        };
        self.enter(cluster)
            .log_in(&self.mount, "ann", params)
            .unwrap()
    }
}

/// Returns the root, `shop`, `shop/eu` and `lab`. The root's administrator is the root token.
fn tenants() -> (TestCluster, [Tenant; 4]) {
    let (mut cluster, root, mount) = TestCluster::with_auth_method(1);
    let shop = cluster.create_namespace("shop");
    let lab = cluster.create_namespace("lab");
    cluster.namespace = shop.clone();
    let eu = cluster.create_namespace("eu");

    let tenants = [Namespace::ROOT, shop, eu, lab].map(|namespace| {
        let mount = MountRecord {
            id: MountId::issue(&mut cluster.random),
            ..mount.clone()
        };
        cluster.namespace = namespace.clone();
        cluster.write_mounts(vec![mount.clone()]);
        cluster.write_policy("admin", ADMIN_POLICY);

        let admin = if namespace.is_root() {
            root.clone()
        } else {
            cluster.child(&root, "admin")
        };
        Tenant {
            namespace,
            mount,
            admin,
        }
    });

    (cluster, tenants)
}

fn permit<'a, A: Action>(
    context: Context<'a>,
    token: &TokenId,
    action: A,
) -> Result<Permit<'a, A>, TokenError> {
    authorize(context, &identify(context, token)?, action)
}

/// Creates the role `app`.
fn write_app_role(cluster: &mut TestCluster, admin: &TokenId, change: RoleChange) -> CreatePath {
    let name = crate::types::RoleName::parse("app").unwrap();
    cluster
        .commit(|context, random| {
            let permit = permit(context, admin, ManageRoles::Write(name.clone(), false))?;
            write_role(&permit, name.clone(), change, random)
        })
        .unwrap();

    CreatePath::Role(name)
}

#[test]
fn a_token_is_usable_only_at_or_below_its_namespace() {
    let (mut cluster, [root, shop, eu, lab]) = tenants();

    for kind in TOKEN_TYPES {
        let token = shop.log_in(&mut cluster, kind).id;

        for (tenant, is_usable) in [(&root, false), (&shop, true), (&eu, true), (&lab, false)] {
            assert_eq!(tenant.enter(&mut cluster).is_valid(&token), is_usable);

            let entry = cluster
                .read(|context| find(context, &token))
                .unwrap()
                .unwrap();
            assert!(entry.identity().is_some());

            let selected = cluster
                .read(|context| other_namespace_of(context, &token))
                .unwrap();
            assert_eq!(
                selected.as_ref().unwrap_or(&tenant.namespace),
                &shop.namespace
            );

            let handled = cluster
                .read(|context| TokenHandle::new(&entry).entry(context))
                .unwrap();
            assert_eq!(handled.is_some(), is_usable);
        }
    }
}

#[test]
fn an_identified_caller_cannot_move_to_a_sibling_on_the_same_view() {
    let (mut cluster, [_, shop, _, lab]) = tenants();

    let moved = shop.enter(&mut cluster).read(|context| {
        let caller = identify(context, &shop.admin)?;
        context.in_namespace(&lab.namespace, |context| caller.validate_in(context))
    });

    assert_eq!(reason(moved), "INVALID_TOKEN");
}

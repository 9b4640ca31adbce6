//! Lists and unlocks users who are locked out after too many failed logins. Names of nonexistent
//! users are locked too, but are never listed.

use tenure_core::{
    policy::{NameInPath, Operation},
    request_error::RequestError,
    state::{BackendRows, MountRecord, ReadError, Table, Txn, key_of, range_of, successor},
    token::{Action, Context, Permit, RequiredAccess},
    types::{MountId, Path, limits::PAGE_ROWS_MAX},
};

use crate::framework::{
    backend::Backend,
    external_call::ExternalCalls,
    failed_logins::{Failures, LockoutRules},
    records::{Record, decode},
    request::Page,
};

/// An operation on locked users.
pub enum ManageLockedUsers {
    /// Lists locked users.
    List,
    /// Unlocks a user.
    Unlock {
        /// The path that policies authorize.
        path: Path,
        /// The accessor of the auth method.
        mount_accessor: String,
        /// The user's name in that auth method.
        name: String,
    },
}

impl ManageLockedUsers {
    /// Creates the action that unlocks a user.
    ///
    /// # Errors
    /// Fails if the accessor and name do not form a valid path.
    pub fn unlock(mount_accessor: &str, name: &str) -> Result<Self, RequestError> {
        let path = format!("sys/locked-users/{mount_accessor}/unlock/{name}");
        let path = Path::parse_logical(&path);
        Ok(Self::Unlock {
            path: path.map_err(|error| RequestError::argument("alias_identifier", error))?,
            mount_accessor: mount_accessor.to_owned(),
            name: name.to_owned(),
        })
    }
}

impl Action for ManageLockedUsers {
    fn required_access(&self) -> RequiredAccess<'_> {
        match self {
            Self::List => RequiredAccess::new(Operation::Read, "sys/locked-users"),
            Self::Unlock { path, .. } => RequiredAccess::new(Operation::Update, path.as_str()),
        }
    }
}

/// A locked user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockedUser {
    /// The accessor of the auth method.
    pub mount_accessor: String,
    /// The user's name in that auth method.
    pub name: String,
}

/// Returns a page of currently locked users, for one auth method or for all, and the next page's
/// token, which is empty on the last page. Each page scans a bounded number of lock records,
/// including expired ones. Users of descendant namespaces are not included.
///
/// # Errors
/// Fails if the state cannot be read or the page token is invalid.
pub fn locked_users(
    permit: &Permit<'_, ManageLockedUsers>,
    mount_accessor: Option<&str>,
    page: Page<'_>,
) -> Result<(Vec<LockedUser>, String), RequestError> {
    let context = permit.context();
    let after = page.start(BackendRows::read_key)?;
    let mounts = context.cache.mounts.singleton(context.view)?;
    let is_selected = |mount: &&MountRecord| {
        mount_accessor.is_none_or(|accessor| mount.accessor == accessor)
            && after.is_none_or(|after| after.mount <= mount.id)
    };
    let mut mounts: Vec<_> = mounts
        .iter()
        .flat_map(|mounts| mounts.iter())
        .filter(is_selected)
        .collect();
    mounts.sort_by_key(|mount| mount.id);

    let mut users = Vec::new();
    let mut remaining = page.limit.clamp(1, PAGE_ROWS_MAX);
    for mount in mounts {
        let prefix = [mount.id.as_bytes().as_slice(), &[Failures::KIND]].concat();
        let (mut start, end) = range_of::<BackendRows>(&prefix);
        if let Some(after) = after.filter(|after| after.mount == mount.id) {
            start = start.max(successor(&key_of::<BackendRows>(&after)));
        }

        let rules = LockoutRules::for_mount(mount);
        loop {
            let rows = context
                .view
                .scan::<BackendRows>((start, end.clone()), remaining)?;
            let Some(last) = rows.last().map(|row| row.key) else {
                break;
            };

            remaining = remaining.saturating_sub(rows.len());
            for row in rows {
                let failures: Failures = decode(&row.value)?;
                if rules.is_some_and(|rules| failures.is_locked(&rules, context.now)) {
                    users.push(LockedUser {
                        mount_accessor: mount.accessor.clone(),
                        name: row.value.name,
                    });
                }
            }

            if remaining == 0 {
                let mut token = Vec::new();
                BackendRows::write_key(&last, &mut token);
                return Ok((users, hex::encode(token)));
            }
            start = successor(&key_of::<BackendRows>(&last));
        }
    }

    Ok((users, String::new()))
}

/// Unlocks the user named in the permit and resets the failure count. Succeeds even if the user is
/// not locked.
///
/// # Errors
/// Fails if no auth method has the accessor, or if the state cannot be read.
pub fn unlock_user(
    permit: &Permit<'_, ManageLockedUsers>,
    calls: &ExternalCalls,
) -> Result<Txn, RequestError> {
    let context = permit.context();
    let mut txn = Txn::default();
    let ManageLockedUsers::Unlock {
        mount_accessor,
        name,
        ..
    } = permit.action()
    else {
        return Ok(txn);
    };

    let (mount, in_path) = find_mount(context, mount_accessor)?.ok_or_else(|| {
        RequestError::argument(
            "mount_accessor",
            "no auth method with logins has this accessor in this namespace; use an accessor \
             from sys/locked-users or sys/auth, not a mount path",
        )
    })?;
    let name = in_path.map_or_else(
        || name.clone(),
        |in_path| {
            NameInPath {
                segment: 0,
                ..in_path
            }
            .normalize(name)
        },
    );
    calls.login.unlock(context, mount, &name, &mut txn);

    Ok(txn)
}

/// Returns the auth method with this accessor and, if its locks are case-insensitive, the position of
/// the user's name in the path of an unlock request.
pub(super) fn find_mount(
    context: Context<'_>,
    accessor: &str,
) -> Result<Option<(MountId, Option<NameInPath>)>, ReadError> {
    let mounts = context.cache.mounts.singleton(context.view)?;
    let mut mounts = mounts.iter().flat_map(|mounts| mounts.iter());
    Ok(mounts
        .find(|mount| mount.accessor == accessor)
        .and_then(|mount| {
            let backend = Backend::for_mount(mount)?;
            let ignores_case =
                backend.logins.as_ref()?.case_insensitive || backend.has_case_insensitive_lockout;
            Some((mount.id, ignores_case.then_some(NameInPath::LOCKED_USER)))
        }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tenure_core::{
        mount::{self, LockoutChange, ManageMounts, MountChange},
        state::Mounts,
        token::{Plan, authorize, identify},
        types::Ttl,
    };

    use super::*;
    use crate::{auth::userpass, limits::LOGIN_FAILURES_MAX, testing::TestCluster};

    fn new_cluster(seed: u64) -> TestCluster {
        let mut cluster = TestCluster::new(seed);
        for mount_path in ["auth/one", "auth/two"] {
            cluster.mount(mount_path, &userpass::BACKEND);
            for name in ["ann", "bob", "cid"] {
                let user = json!({"password": "pw"});
                cluster
                    .write(&format!("{mount_path}/users/{name}"), user)
                    .unwrap();
            }
        }
        cluster
    }

    fn accessor(cluster: &TestCluster, mount_index: usize) -> String {
        cluster.rows::<Mounts>()[0].value[mount_index]
            .accessor
            .clone()
    }

    fn fail_logins(cluster: &mut TestCluster, path: &str, times: u32) {
        for _ in 0..times {
            let result = cluster.log_in(path, json!({"password": "no"}));
            assert_eq!(result.err().unwrap().reason, "WRONG_CREDENTIALS");
        }
    }

    fn can_log_in(cluster: &mut TestCluster, path: &str) -> bool {
        cluster.log_in(path, json!({"password": "pw"})).is_ok()
    }

    /// Returns the locked users from all pages, using pages of size `limit`.
    fn list_locked(
        cluster: &mut TestCluster,
        accessor: Option<&str>,
        limit: usize,
    ) -> Vec<(String, String)> {
        let (root, mut found, mut after) = (cluster.root.clone(), Vec::new(), String::new());
        loop {
            let page = cluster.commit(|context, _| {
                let caller = identify(context, &root)?;
                let permit = authorize(context, &caller, ManageLockedUsers::List)?;
                let after = &after;
                let response = locked_users(&permit, accessor, Page { after, limit })?;
                let txn = Txn::default();
                Ok::<_, RequestError>(Plan { txn, response })
            });
            let (users, next) = page.unwrap();
            assert!(users.len() <= limit);
            let users = users.into_iter();
            found.extend(users.map(|user| (user.mount_accessor, user.name)));
            if next.is_empty() {
                found.sort();
                return found;
            }
            after = next;
        }
    }

    fn unlock(cluster: &mut TestCluster, accessor: &str, name: &str) -> Result<(), RequestError> {
        let root = cluster.root.clone();
        cluster.execute(|context, _, calls| {
            let caller = identify(context, &root)?;
            let action = ManageLockedUsers::unlock(accessor, name)?;
            let txn = unlock_user(&authorize(context, &caller, action)?, calls)?;
            Ok(Plan { txn, response: () })
        })
    }

    #[test]
    fn unlock_rejects_an_unknown_accessor() {
        let mut cluster = new_cluster(1);
        for accessor in ["one", "auth_userpass_00000000"] {
            let error = unlock(&mut cluster, accessor, "ann").unwrap_err();
            assert!(error.message.starts_with("mount_accessor: no auth method"));
        }
    }

    #[test]
    fn locked_users_are_listed_and_unlocked() {
        let mut cluster = new_cluster(1);
        let (one, two) = (accessor(&cluster, 0), accessor(&cluster, 1));
        assert!(list_locked(&mut cluster, None, 1).is_empty());
        for path in ["one/login/Ann", "one/login/bob", "two/login/cid"] {
            fail_logins(&mut cluster, &format!("auth/{path}"), LOGIN_FAILURES_MAX);
        }
        // A nonexistent user is locked but not listed.
        fail_logins(&mut cluster, "auth/one/login/zed", LOGIN_FAILURES_MAX);
        let user = |accessor: &String, name: &str| (accessor.clone(), name.to_owned());
        let mut expected = vec![user(&one, "ann"), user(&one, "bob"), user(&two, "cid")];
        expected.sort();
        for limit in 1..5 {
            assert_eq!(list_locked(&mut cluster, None, limit), expected);
        }
        let in_second_mount = list_locked(&mut cluster, Some(&two), 1);
        assert_eq!(in_second_mount, [user(&two, "cid")]);
        assert!(list_locked(&mut cluster, Some("other"), 1).is_empty());

        // Unlocking is case-insensitive, like login, and succeeds for unknown users.
        for (accessor, name) in [(&one, "ANN"), (&one, "zed"), (&two, "bob")] {
            unlock(&mut cluster, accessor, name).unwrap();
        }
        assert!(can_log_in(&mut cluster, "auth/one/login/ann"));
        assert!(!can_log_in(&mut cluster, "auth/one/login/bob"));
        fail_logins(&mut cluster, "auth/one/login/zed", 1);
        // Unlocking also resets a count that is below the threshold.
        fail_logins(&mut cluster, "auth/two/login/ann", LOGIN_FAILURES_MAX - 1);
        unlock(&mut cluster, &two, "ann").unwrap();
        fail_logins(&mut cluster, "auth/two/login/ann", LOGIN_FAILURES_MAX - 1);
        assert!(can_log_in(&mut cluster, "auth/two/login/ann"));
    }

    #[test]
    fn lockout_follows_mount_tuning() {
        let mut cluster = new_cluster(2);
        let one = accessor(&cluster, 0);
        let tune = |cluster: &mut TestCluster, change: LockoutChange| {
            let (root, mount_path) = (cluster.root.clone(), Path::parse("auth/one").unwrap());
            let tuned = cluster.commit(|context, random| {
                let caller = identify(context, &root)?;
                let permit = authorize(context, &caller, ManageMounts::Tune(mount_path.clone()))?;
                let change = MountChange {
                    user_lockout: Some(change),
                    ..MountChange::default()
                };
                mount::tune(&permit, &mount_path, change, random)
            });
            tuned.unwrap();
        };
        let minute = Ttl::from_seconds(60).ok();
        let two_failures = LockoutChange {
            threshold: Some(std::num::NonZeroU32::new(2)),
            duration: Some(minute),
            ..LockoutChange::default()
        };
        tune(&mut cluster, two_failures);
        fail_logins(&mut cluster, "auth/one/login/ann", 2);
        fail_logins(&mut cluster, "auth/two/login/ann", 2);
        assert!(!can_log_in(&mut cluster, "auth/one/login/ann"));
        assert!(can_log_in(&mut cluster, "auth/two/login/ann"));
        let disabled = |disabled| LockoutChange {
            disabled: Some(disabled),
            ..LockoutChange::default()
        };
        tune(&mut cluster, disabled(true));
        assert!(list_locked(&mut cluster, None, 9).is_empty());
        fail_logins(&mut cluster, "auth/one/login/ann", 9);
        tune(&mut cluster, disabled(false));
        assert_eq!(
            list_locked(&mut cluster, None, 9),
            [(one, "ann".to_owned())]
        );
        cluster.advance_seconds(60);
        assert!(list_locked(&mut cluster, None, 9).is_empty());
        // The failure count outlasts the lock, so one more failure locks the name again.
        fail_logins(&mut cluster, "auth/one/login/ann", 1);
        assert!(!can_log_in(&mut cluster, "auth/one/login/ann"));
        cluster.advance_seconds(60);
        assert!(can_log_in(&mut cluster, "auth/one/login/ann"));
    }
}

//! Tests of LDAP tokens that were recorded at cluster version 6, in the spelling of their alias or
//! of their login.

use super::*;
use crate::{
    lease::{self, LeaseListScope, ListLeases, RevokeLease},
    policy::NameInPath,
    quota::{self, QuotaError, ReadLeaseCount, WriteLeaseCount},
    state::{Leases, MountRecord, ReadError},
    types::LeaseId,
};

const LOGIN: &str = "auth/ldap/login/";
const MAIL: [&str; 3] = ["JD@example.com", "jd@example.com", "jd@EXAMPLE.com"];

/// Finds the username in a login's path, as the LDAP auth method declares it.
pub(super) fn find_name(_: Context<'_>, path: &str) -> Result<Option<NameInPath>, ReadError> {
    Ok(path.starts_with(LOGIN).then_some(NameInPath {
        segment: 3,
        is_rest: true,
        is_ascii: false,
    }))
}

fn login_path(name: &str) -> Path {
    Path::parse(&format!("{LOGIN}{name}")).unwrap()
}

/// Returns the context in which to write rows. Those of cluster version 6 keep a username's spelling,
/// as they do at a mount that declares no username.
fn for_writing(context: Context<'_>, is_old: bool) -> Context<'_> {
    if is_old {
        Context {
            find_name: |_, _| Ok(None),
            ..context
        }
    } else {
        context
    }
}

/// A cluster whose LDAP mount has case-sensitive aliases.
struct Fixture {
    cluster: TestCluster,
    root: TokenId,
    mount: MountRecord,
    /// Whether tokens and quotas are written as at cluster version 6.
    is_old: bool,
}

impl Fixture {
    fn new() -> Self {
        let (mut cluster, root, mut mount) = TestCluster::with_auth_method(1);
        mount.path = Path::parse("auth/ldap").unwrap();
        mount.backend = "ldap".into();
        cluster.write_mounts(vec![mount.clone()]);

        Self {
            cluster,
            root,
            mount,
            is_old: true,
        }
    }

    fn upgrade(&mut self) {
        self.is_old = false;
    }

    /// Logs in to the account that the directory spells `JDoe`.
    fn issue(&mut self, name: &str, kind: TokenType) -> Result<CreatedToken, TokenError> {
        let path = login_path(name);
        let params = TokenParams {
            token_type: Some(kind),
            ..TokenParams::default()
        };

        self.cluster.commit(|context, random| {
            login(
                for_writing(context, self.is_old),
                &self.mount,
                path.as_str(),
                "JDoe",
                params,
                Vec::new(),
                random,
            )
        })
    }

    fn log_in(&mut self, name: &str) -> TokenId {
        self.issue(name, TokenType::Service).unwrap().id
    }

    fn revoke_prefix(&mut self, name: &str) {
        let action = RevokePrefix::Normal(login_path(name));
        let revoked = self.cluster.commit(|context, random| {
            revoke_prefix(
                &authorize(context, &identify(context, &self.root)?, action)?,
                random,
            )
        });

        revoked.unwrap();
    }

    fn page(&self, name: &str, after: Option<&NameChain>, limit: usize) -> lease::LeasePage {
        let action = ListLeases::Under(Some(login_path(name)));
        let page = self.cluster.read(|context| {
            let caller = identify(context, &self.root)?;
            lease::list_children(
                &authorize(context, &caller, action)?,
                LeaseListScope::Managed,
                after,
                limit,
            )
        });

        page.unwrap()
    }

    fn list(&self, name: &str, limit: usize) -> Vec<LeaseId> {
        let mut ids = Vec::new();
        let mut after = None;
        loop {
            let page = self.page(name, after.as_ref(), limit);
            assert!(page.leases.len() <= limit);

            ids.extend(page.leases.into_iter().map(|lease| lease.id));
            after = page.next;
            if after.is_none() {
                return ids;
            }
        }
    }

    /// Writes a quota, and returns whether it had to count the existing tokens.
    fn write_quota(&mut self, quota: &str, name: &str, max: u64) -> Result<bool, QuotaError> {
        let action = WriteLeaseCount {
            name: Path::parse(quota).unwrap(),
            path: format!("{LOGIN}{name}"),
            inheritable: None,
            max,
        };
        let is_counting = self.cluster.commit(|context, random| {
            let context = for_writing(context, self.is_old);
            quota::write_lease_count(
                &authorize(context, &identify(context, &self.root)?, action)?,
                random,
            )
        })?;

        while self
            .cluster
            .commit(|context, random| quota::count_existing(context, 2, random))?
        {}
        Ok(is_counting)
    }

    fn count(&self, quota: &str) -> u64 {
        let action = ReadLeaseCount(Path::parse(quota).unwrap());
        let read = self.cluster.read(|context| {
            quota::read_lease_count(&authorize(
                context,
                &identify(context, &self.root)?,
                action,
            )?)
        });

        read.unwrap().count
    }
}

#[test]
fn a_prefix_revokes_every_stored_spelling() {
    for (stored, given) in [
        ("JDoe", "jdoe"),
        (MAIL[0], MAIL[2]),
        ("Corp/\u{c5}sa", "corp/\u{e5}SA"),
    ] {
        let mut fixture = Fixture::new();
        let token = fixture.issue(stored, TokenType::Service).unwrap();
        let others = ["JDoe2", "Corp", "Corp/Bob"].map(|name| fixture.log_in(name));
        assert_eq!(token.info.path, login_path(stored).as_str());

        fixture.upgrade();
        fixture.revoke_prefix(given);

        assert!(!fixture.cluster.is_valid(&token.id), "{stored}");
        assert!(others.iter().all(|other| fixture.cluster.is_valid(other)));
    }
}

#[test]
fn a_prefix_revokes_batch_tokens_and_their_leases_in_every_spelling() {
    let mut fixture = Fixture::new();
    let tokens = MAIL.map(|name| fixture.issue(name, TokenType::Batch).unwrap().id);
    let other = fixture.issue("Other", TokenType::Batch).unwrap().id;
    fixture.cluster.grant_to(&tokens[0], "30m");
    fixture.cluster.grant_to(&other, "30m");

    fixture.revoke_prefix(MAIL[1]);
    let later = fixture.issue(MAIL[2], TokenType::Batch).unwrap().id;
    fixture.cluster.run_all_cleanup();

    assert_eq!(
        tokens.map(|token| fixture.cluster.is_valid(&token)),
        [false; 3]
    );
    assert_eq!(
        [other, later].map(|token| fixture.cluster.is_valid(&token)),
        [true; 2]
    );
    assert_eq!(fixture.cluster.rows::<Leases>().len(), 1);
}

#[test]
fn a_listing_has_every_spelling_at_every_page_size() {
    let mut fixture = Fixture::new();
    for name in [MAIL, MAIL, ["Ann", "bob", "JD"]].concat() {
        fixture.log_in(name);
    }
    fixture.upgrade();
    fixture.log_in(MAIL[0]);

    for name in MAIL {
        for limit in [1, 2, 3, 100] {
            assert_eq!(fixture.list(name, limit).len(), 7, "{name} by {limit}");
        }
    }
}

#[test]
fn listed_leases_can_be_revoked_under_the_listed_prefix_between_pages() {
    let mut fixture = Fixture::new();
    let tokens = MAIL.map(|name| fixture.log_in(name));

    let mut after = None;
    for _ in MAIL {
        let page = fixture.page(MAIL[1], after.as_ref(), 1);
        let id = LeaseId::parse(&page.leases[0].id.text().to_lowercase()).unwrap();
        after = page.next;

        let revoked = fixture.cluster.commit(|context, random| {
            lease::revoke(
                &authorize(context, &identify(context, &fixture.root)?, RevokeLease(id))?,
                random,
            )
        });
        revoked.unwrap();
    }

    assert_eq!(
        tokens.map(|token| fixture.cluster.is_valid(&token)),
        [false; 3]
    );
}

#[test]
fn changing_the_maximum_of_an_older_quota_keeps_its_count() {
    let mut fixture = Fixture::new();
    fixture.write_quota("q", "JDoe", 2).unwrap();
    fixture.log_in("JDoe");
    fixture.log_in("JDoe");

    fixture.upgrade();
    assert!(!fixture.write_quota("q", "JDoe", 4).unwrap());
    fixture.log_in("jdoe");
    assert!(!fixture.write_quota("q", "JDoe", 3).unwrap());

    assert_eq!(fixture.count("q"), 3);
    assert_eq!(
        reason(fixture.issue("JDOE", TokenType::Service)),
        "QUOTA_EXCEEDED"
    );
}

#[test]
fn a_quota_written_after_the_upgrade_counts_every_spelling() {
    for is_rewritten in [false, true] {
        let mut fixture = Fixture::new();
        for name in [MAIL, ["Ann", "bob", "JD"]].concat() {
            fixture.log_in(name);
        }
        if is_rewritten {
            fixture.write_quota("q", MAIL[0], 9).unwrap();
        }

        fixture.upgrade();
        fixture.write_quota("q", MAIL[0], 4).unwrap();
        fixture.log_in(MAIL[2]);
        assert_eq!(fixture.count("q"), 4);

        fixture.revoke_prefix(MAIL[1]);
        fixture.cluster.run_all_cleanup();
        fixture.log_in(MAIL[0]);
        assert_eq!(fixture.count("q"), 1);
    }
}

#[test]
fn older_quotas_for_two_spellings_stay_writable_but_a_third_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.write_quota("one", "JDoe", 9).unwrap();
    fixture.write_quota("other", "JDOE", 9).unwrap();

    fixture.upgrade();
    assert!(fixture.write_quota("third", "jdoe", 9).is_err());
    fixture.write_quota("other", "JDOE", 8).unwrap();
    fixture.log_in("jdoe");

    assert_eq!(["one", "other"].map(|quota| fixture.count(quota)), [1, 1]);
}

#[test]
fn a_repeated_listing_finds_a_spelling_that_an_older_quota_has_added() {
    let mut fixture = Fixture::new();
    fixture.write_quota("q", "JDoe", 9).unwrap();
    fixture.log_in("jdoe/Admin");
    fixture.upgrade();
    assert_eq!(fixture.list("JDOE/admin", 10).len(), 1);

    fixture.log_in("jdoe");

    assert_eq!(fixture.list("jdoe", 10).len(), 2);
}

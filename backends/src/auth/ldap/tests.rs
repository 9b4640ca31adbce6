//! Tests of the LDAP auth method with a mock directory. `tests/ldap` uses real ones.

mod mfa;

use std::{cell::RefCell, rc::Rc};

use tenure_core::{
    quota,
    request_error::RequestError,
    token::{Context, CreatedToken, Plan, authorize, identify},
    types::Path,
};

use super::BACKEND;
use crate::{
    ldap::{LdapAccount, LdapCall, LdapEntry, LdapOutcome},
    limits::{LDAP_GROUPS_MAX, LDAP_URLS_MAX, LOGIN_FAILURES_MAX},
    testing::*,
};

const CONFIG: &str = "auth/ldap/config";

/// The mock's only user, and the calls that it has received.
#[derive(Default)]
struct Directory {
    attributes: Vec<(&'static str, &'static str)>,
    groups: Vec<&'static str>,
    password_policies: Vec<Vec<(&'static str, &'static str)>>,
    calls: Vec<LdapCall>,
}

impl Directory {
    fn respond(&mut self, call: &LdapCall) -> LdapOutcome {
        self.calls.push(call.clone());
        if call.password.as_ref().is_some_and(|sent| **sent != "pw") {
            return LdapOutcome::Denied { exists: true };
        }
        let entry = |attributes: &[(&str, &str)]| LdapEntry {
            dn: "uid=Ann,dc=a".to_owned(),
            attributes: (attributes.iter())
                .map(|(name, value)| (name.to_string(), vec![(*value).into()]))
                .collect(),
        };
        let group = |name| LdapEntry {
            dn: format!("cn={name},dc=a"),
            attributes: Vec::new(),
        };
        LdapOutcome::Found(Box::new(LdapAccount {
            user: entry(&[&self.attributes[..], &[("uid", "Ann")]].concat()),
            groups: self.groups.iter().map(group).collect(),
            password_policies: self
                .password_policies
                .iter()
                .map(|one| entry(one))
                .collect(),
            ..LdapAccount::default()
        }))
    }
}

fn setup(settings: Value) -> (TestCluster, Rc<RefCell<Directory>>) {
    let (mut cluster, directory) = (TestCluster::new(1), Rc::<RefCell<Directory>>::default());
    let mock = Rc::clone(&directory);
    cluster.ldap = Box::new(move |call| mock.borrow_mut().respond(call));
    cluster.mount("auth/ldap", &BACKEND);
    let base = json!({"userdn": "dc=a", "userattr": "uid", "groupdn": "dc=a"});
    for body in [base, settings] {
        cluster.write(CONFIG, body).unwrap();
    }
    (cluster, directory)
}

fn service_account() -> Value {
    json!({"binddn": "cn=service", "bindpass": "secret"})
}

fn log_in(
    cluster: &mut TestCluster,
    name: &str,
    password: &str,
) -> Result<CreatedToken, RequestError> {
    let path = format!("auth/ldap/login/{name}");
    cluster.log_in(&path, json!({ "password": password }))
}

#[test]
fn usernames_stay_text_in_every_kind_of_bind() {
    let domain = json!({"upndomain": "a.test", "enable_samaccountname_login": true});
    for (settings, bind_name, filter) in [
        (service_account(), None, r"(uid=\2a,x)"),
        (json!({}), Some(r"uid=*\2cx,dc=a"), r"(uid=\2a,x)"),
        (
            domain,
            Some("*,x@a.test"),
            r"(|(userPrincipalName=\2a,x@a.test)(sAMAccountName=\2a,x))",
        ),
    ] {
        let (mut cluster, directory) = setup(settings);
        assert_eq!(
            reason(log_in(&mut cluster, "*,x", "no")),
            "WRONG_CREDENTIALS"
        );
        let calls = &directory.borrow().calls;
        assert_eq!(calls.len(), 1);
        assert_eq!(calls[0].bind_name.as_deref(), bind_name);
        assert_eq!(calls[0].user_search.filter, filter);
    }
}

#[test]
fn rejected_logins_do_not_reach_the_directory() {
    let (mut cluster, directory) = setup(json!({"deny_null_bind": false}));
    for (name, password) in [("ann", ""), ("ann ", "pw")] {
        assert_eq!(
            reason(log_in(&mut cluster, name, password)),
            "INVALID_ARGUMENT"
        );
    }
    for name in ["ann", "ANN", "\u{ff41}nn"]
        .iter()
        .cycle()
        .take(LOGIN_FAILURES_MAX as usize)
    {
        assert_eq!(
            reason(log_in(&mut cluster, name, "no")),
            "WRONG_CREDENTIALS"
        );
    }
    assert_eq!(
        reason(log_in(&mut cluster, "Ann", "pw")),
        "PERMISSION_DENIED"
    );
    cluster.write(CONFIG, json!({"binddn": "cn=a"})).unwrap();
    let without_bindpass = log_in(&mut cluster, "bob", "pw").err().unwrap();
    assert!(without_bindpass.message.contains("no bindpass"));
    assert_eq!(directory.borrow().calls.len(), LOGIN_FAILURES_MAX as usize);
}

#[test]
fn an_outage_is_not_a_failed_login() {
    let (mut cluster, _) = setup(json!({}));
    cluster.ldap = Box::new(|_| LdapOutcome::Unreachable);
    for _ in 0..=LOGIN_FAILURES_MAX {
        assert_eq!(
            reason(log_in(&mut cluster, "ann", "pw")),
            "SYSTEM_UNREACHABLE"
        );
    }
}

#[test]
fn an_interrupted_bind_is_not_an_error_that_clients_retry() {
    let (mut cluster, _) = setup(json!({}));
    cluster.ldap = Box::new(|_| LdapOutcome::BindInterrupted);
    assert_eq!(reason(log_in(&mut cluster, "ann", "pw")), "SYSTEM_REFUSED");
}

#[test]
fn renewal_notices_account_changes_without_the_password() {
    let (mut cluster, directory) = setup(service_account());
    let token = log_in(&mut cluster, "ann", "pw").unwrap().id;
    for (attribute, is_renewed) in [
        (("userAccountControl", "512"), true),
        (("userAccountControl", "514"), false),
        (("msDS-User-Account-Control-Computed", "16"), false),
        (("accountExpires", "0"), true),
        (("accountExpires", "9223372036854775807"), true),
        (("accountExpires", "132000000000000000"), false),
        (("nsaccountlock", "TRUE"), false),
        (("pwdAccountLockedTime", "000001010000Z"), false),
        (("pwdEndTime", "19700101000000Z"), false),
        (("pwdEndTime", "99990101000000.5+0130"), true),
        (("pwdEndTime", "9999010100-01"), true),
        (("pwdEndTime", "never"), false),
        (("pwdStartTime", "197001010000Z"), true),
        (("pwdStartTime", "99990101000000Z"), false),
        (("krbPrincipalExpiration", "19700101000000Z"), false),
        (("krbPrincipalExpiration", "99990101000000Z"), true),
        (("pwdLastSet", "1"), false),
        (("entryUUID", "another"), false),
        (("uid", "another"), false),
    ] {
        directory.borrow_mut().attributes = vec![attribute];
        assert_eq!(cluster.renew(&token).is_ok(), is_renewed, "{attribute:?}");
    }
    let renewals = &directory.borrow().calls[1..];
    assert!(renewals.iter().all(|call| call.password.is_none()));
}

#[test]
fn renewal_applies_the_password_policy() {
    let locks = |seconds| vec![("pwdLockout", "TRUE"), ("pwdLockoutDuration", seconds)];
    let locked = ("pwdAccountLockedTime", "19700101000001Z");
    let changed = ("pwdChangedTime", "19700101000001Z");
    let (expires, grace) = (("pwdMaxAge", "1"), ("pwdGraceAuthNLimit", "3"));
    for (attribute, policies, is_renewed) in [
        (locked, vec![locks("1"), vec![]], true),
        (locked, vec![], false),
        (locked, vec![locks("0")], false),
        (locked, vec![locks("1"), locks("99999999999")], false),
        ((locked.0, "000001010000Z"), vec![locks("1")], false),
        (changed, vec![vec![expires]], false),
        (changed, vec![vec![expires, grace]], true),
        (changed, vec![vec![expires], vec![]], true),
    ] {
        let (mut cluster, directory) = setup(service_account());
        directory.borrow_mut().attributes = vec![attribute];
        directory.borrow_mut().password_policies = policies.clone();
        let token = log_in(&mut cluster, "ann", "pw").unwrap().id;
        let renewed = cluster.renew(&token);
        assert_eq!(renewed.is_ok(), is_renewed, "{attribute:?} {policies:?}");
    }
}

#[test]
fn renewal_checks_groups() {
    // An anonymous search may not see every group, so even an unmapped one must stay.
    for (settings, may_leave_unmapped) in [(service_account(), true), (json!({}), false)] {
        let (mut cluster, directory) = setup(settings);
        let mapping = json!({"policies": "app"});
        cluster.write("auth/ldap/groups/DEV", mapping).unwrap();
        directory.borrow_mut().groups = vec!["Dev", "other"];
        let token = log_in(&mut cluster, "ann", "pw").unwrap().id;
        cluster.renew(&token).unwrap();
        directory.borrow_mut().groups = vec!["Dev"];
        assert_eq!(cluster.renew(&token).is_ok(), may_leave_unmapped);
        directory.borrow_mut().groups = vec!["other"];
        assert!(cluster.renew(&token).is_err());
    }
}

#[test]
fn invalid_settings_are_rejected_by_name() {
    let (mut cluster, _) = setup(service_account());
    let urls = |count| vec!["ldap://a.test"; count].join(",");
    let valid = json!({"url": urls(LDAP_URLS_MAX), "insecure_tls": true});
    cluster.write(CONFIG, valid).unwrap();
    let before = cluster.read(CONFIG).unwrap();
    for (body, field) in [
        (json!({"url": urls(LDAP_URLS_MAX + 1)}), "url"),
        (
            json!({"url": "ldap://a.test,ldaps://b.test"}),
            "insecure_tls",
        ),
        (json!({"starttls": true}), "insecure_tls"),
        (
            json!({"url": "ldaps://[::1]", "insecure_tls": false}),
            "url",
        ),
        (json!({"tls_min_version": "tls13"}), "tls_max_version"),
        (json!({"tls_max_version": "tls11"}), "tls_max_version"),
        (json!({"certificate": "ca.pem"}), "certificate"),
        (json!({"userfilter": "(uid=ann)"}), "userfilter"),
        (json!({"groupfilter": "(a={{.UserAttr}})"}), "groupfilter"),
        (json!({"userattr": "a)(b"}), "userattr"),
    ] {
        let message = cluster.write(CONFIG, body).unwrap_err().message;
        assert!(message.starts_with(&format!("{field}: ")), "{message}");
    }
    assert_eq!(cluster.read(CONFIG).unwrap(), before);
}

#[test]
fn a_certificate_needs_tls_for_every_url() {
    let (mut cluster, _) = setup(service_account());
    let rcgen::CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed([]).unwrap();
    let ca = json!({"certificate": cert.pem()});
    let client = json!({"certificate": "", "client_tls_cert": cert.pem(),
        "client_tls_key": signing_key.serialize_pem()});

    for (field, mut body) in [("certificate", ca), ("client_tls_cert", client)] {
        for (url, starttls, is_valid) in [
            ("ldap://a.test", false, false),
            ("ldaps://b.test,ldap://a.test", false, false),
            ("ldaps://a.test", false, true),
            ("ldap://a.test", true, true),
        ] {
            (body["url"], body["starttls"]) = (json!(url), json!(starttls));
            let error = cluster.write(CONFIG, body.clone()).err();
            let expected = format!("{field}: would not be used for ldap://a.test:389");
            assert_eq!(error.is_none(), is_valid, "{field} {url}");
            assert!(error.is_none_or(|error| error.message.starts_with(&expected)));
        }
        assert!(cluster.write(CONFIG, json!({"starttls": false})).is_err());
    }
}

#[test]
fn a_stored_unused_certificate_blocks_neither_logins_nor_other_settings() {
    let (mut cluster, _) = setup(json!({}));
    let mount = cluster.rows::<tenure_core::state::Mounts>()[0].value[0].clone();
    let stored = cluster.commit(|context, random| {
        let mut config =
            super::config::Config::current(&crate::request::Scope::for_mount(context, &mount))?;
        config.certificate = "unused".to_owned();
        let mut txn = Default::default();
        crate::records::write(context, (mount.id, "".into()), &config, &mut txn, random)?;
        Ok::<_, RequestError>(Plan { txn, response: () })
    });
    stored.unwrap();

    cluster.write(CONFIG, json!({"token_ttl": "1h"})).unwrap();
    log_in(&mut cluster, "ann", "pw").unwrap();
    let moved = cluster.write(CONFIG, json!({"url": "ldap://b.test"}));
    assert!(moved.unwrap_err().message.starts_with("certificate: "));
}

#[test]
fn a_user_mapping_has_a_limited_number_of_groups() {
    let (mut cluster, _) = setup(json!({}));
    let mut write = |count: usize| {
        let groups: Vec<_> = (0..count).map(|number| number.to_string()).collect();
        cluster.write("auth/ldap/users/ann", json!({"groups": groups.join(",")}))
    };
    assert_eq!(reason(write(LDAP_GROUPS_MAX + 1)), "INVALID_ARGUMENT");
    write(LDAP_GROUPS_MAX).unwrap();
    log_in(&mut cluster, "ann", "pw").unwrap();
}

#[test]
fn an_older_quota_on_a_mixed_case_name_still_applies() {
    let (mut cluster, _) = setup(service_account());
    let root = cluster.root.clone();

    let written = cluster.commit(|context, random| {
        // Before cluster version 7, a quota kept the spelling of a username.
        let context = Context {
            find_name: |_, _| Ok(None),
            ..context
        };
        let action = quota::WriteLeaseCount {
            name: Path::parse("q").unwrap(),
            path: "auth/ldap/login/Ann".to_owned(),
            inheritable: None,
            max: 1,
        };
        let permit = authorize(context, &identify(context, &root)?, action)?;
        quota::write_lease_count(&permit, random)
    });
    written.unwrap();
    while cluster
        .commit(|context, random| quota::count_existing(context, 100, random))
        .unwrap()
    {}

    log_in(&mut cluster, "Ann", "pw").unwrap();

    assert_eq!(reason(log_in(&mut cluster, "Ann", "pw")), "QUOTA_EXCEEDED");
}

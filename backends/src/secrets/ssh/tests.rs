//! Tests of the engine's rules. `cli/tests/integration/dev_server/ssh.rs` checks its keys and signatures with
//! OpenSSH.

use ssh_key::Certificate;
use tenure_core::{request_error::RequestError, types::TokenId};

use crate::{auth::userpass, limits::SSH_PRINCIPALS_MAX, testing::*};

const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPthDecJhcJNX2ynB/bGDDt8Go9U5G2z1HOb6/+RztxT ann@laptop\n";

/// A mount with a CA, and the token that requests certificates.
struct Engine {
    cluster: TestCluster,
    token: TokenId,
}

fn merged(mut base: Value, more: Value) -> Value {
    let fields = base.as_object_mut().unwrap();
    fields.extend(more.as_object().unwrap().clone());
    base
}

impl Engine {
    fn new(role: Value) -> Self {
        let mut cluster = TestCluster::new(1);
        cluster.mount("ssh", &super::BACKEND);
        (cluster.write("ssh/config/ca", json!({"key_type": "ed25519"}))).unwrap();
        let token = cluster.root.clone();
        let mut engine = Self { cluster, token };
        engine.role(role).unwrap();
        engine
    }

    fn role(&mut self, fields: Value) -> Result<Value, RequestError> {
        let base = json!({
            "key_type": "ca", "allow_user_certificates": true, "allow_host_certificates": true,
        });
        self.cluster.write("ssh/roles/r", merged(base, fields))
    }

    /// Switches to a token whose entity has this value in its metadata `names`.
    fn log_in(&mut self, names: &str) {
        let cluster = &mut self.cluster;
        if cluster.list("auth/people/users").is_err() {
            cluster.mount("auth/people", &userpass::BACKEND);
            cluster.write_policy("maker", r#"path "ssh/*" { capabilities = ["update"] }"#);
            let user = json!({"password": "p", "token_policies": "maker"});
            cluster.write("auth/people/users/ann", user).unwrap();
            let login = cluster.log_in("auth/people/login/ann", json!({"password": "p"}));
            self.token = login.unwrap().id;
        }
        let id = cluster.list("identity/entity/id").unwrap().remove(0);
        let entity = json!({"metadata": {"names": names}});
        (cluster.write(&format!("identity/entity/id/{id}"), entity)).unwrap();
    }

    fn sign(&mut self, fields: Value) -> Result<Certificate, String> {
        let body = merged(json!({"public_key": KEY}), fields).to_string();
        let request = TestRequest::Write(body.as_bytes());
        let reply = self.cluster.request_as(&self.token, "ssh/sign/r", request);
        let data = reply_json(reply.map_err(|error| error.to_string())?);
        let certificate = Certificate::from_openssh(data["signed_key"].as_str().unwrap()).unwrap();
        assert_eq!(data["serial_number"], format!("{:x}", certificate.serial()));
        Ok(certificate)
    }

    /// Returns the signed principals, or `None` if the request is rejected.
    fn principals(&mut self, cert_type: &str, requested: Value) -> Option<String> {
        let signed = self.sign(json!({"cert_type": cert_type, "valid_principals": requested}));
        Some(signed.ok()?.valid_principals().join(","))
    }
}

#[test]
fn no_certificate_lacks_principals_by_accident() {
    let any = json!({"allowed_users": "*", "allowed_domains": "*"});
    let mut engine = Engine::new(any.clone());
    for cert_type in ["user", "host"] {
        for blank in [json!(null), json!(""), json!(" "), json!(", ,\n")] {
            assert_eq!(engine.principals(cert_type, blank), None);
        }
    }
    let empty = merged(any, json!({"allow_empty_principals": true}));
    engine.role(empty.clone()).unwrap();
    assert_eq!(engine.principals("user", json!(null)).unwrap(), "");
    assert_eq!(engine.principals("user", json!(",")), None);
    for (default, expected) in [
        ("ann", Some("ann")),
        (" ", None),
        ("{{identity.entity.name}}", None),
    ] {
        let role = json!({"default_user": default, "default_user_template": true});
        engine.role(merged(empty.clone(), role)).unwrap();
        assert_eq!(engine.principals("user", json!("")).as_deref(), expected);
    }
}

#[test]
fn principals_must_be_allowed() {
    let role = json!({"allowed_users": "ann, bob,*", "allowed_domains": "example.com"});
    let mut engine = Engine::new(merged(role.clone(), json!({"allow_subdomains": true})));
    assert_eq!(
        engine.principals("user", json!("bob, ann,bob,")).unwrap(),
        "ann,bob"
    );
    for name in ["root", "Ann", "ann,root", "a.example.com"] {
        assert_eq!(engine.principals("user", json!(name)), None, "{name}");
    }
    assert!(
        engine
            .principals("host", json!("a.b.example.com"))
            .is_some()
    );
    for name in [
        "example.com",
        ".example.com",
        "badexample.com",
        "a\0.example.com",
        "ann",
    ] {
        assert_eq!(engine.principals("host", json!(name)), None, "{name}");
    }
    (engine.role(merged(role, json!({"allow_bare_domains": true})))).unwrap();
    assert!(engine.principals("host", json!("example.com")).is_some());
    assert_eq!(engine.principals("host", json!("a.example.com")), None);
    (engine.role(json!({"allowed_domains": "*", "allow_host_certificates": false}))).unwrap();
    assert_eq!(engine.principals("host", json!("a")), None);
    assert_eq!(engine.principals("user", json!("ann")), None);
}

#[test]
fn the_number_of_principals_is_limited() {
    let mut engine = Engine::new(json!({"allowed_users": "*"}));
    let names = |count| json!(Vec::from_iter((0..count).map(|n| format!("u{n}"))).join(","));
    assert!(
        engine
            .principals("user", names(SSH_PRINCIPALS_MAX))
            .is_some()
    );
    let error = engine.sign(json!({"valid_principals": names(SSH_PRINCIPALS_MAX + 1)}));
    assert_eq!(
        error.unwrap_err(),
        "valid_principals: has more than 256 names"
    );
}

#[test]
fn template_values_cannot_widen_a_role() {
    let template = "{{identity.entity.metadata.names}}";
    let role = json!({
        "allowed_users": format!("guest,{template}"), "allowed_users_template": true,
        "default_user": template, "default_user_template": true,
    });
    let mut engine = Engine::new(role.clone());
    assert!(engine.principals("user", json!("guest")).is_some());
    for name in [template, "{{", ""] {
        assert_eq!(engine.principals("user", json!(name)), None, "{name}");
    }
    engine.log_in("ann");
    assert_eq!(engine.principals("user", json!(null)).unwrap(), "ann");
    for value in ["*", "ann,root", "", "root ", "\u{a0}root"] {
        engine.log_in(value);
        for name in ["root", "*", "guest", ""] {
            assert_eq!(
                engine.principals("user", json!(name)),
                None,
                "{value} {name}"
            );
        }
    }
    (engine.role(merged(
        role,
        json!({"allow_commas_in_identity_templates": true}),
    )))
    .unwrap();
    engine.log_in("ann,deploy");
    assert_eq!(
        engine.principals("user", json!(null)).unwrap(),
        "ann,deploy"
    );
}

#[test]
fn template_values_cannot_widen_the_default_user() {
    let mut engine = Engine::new(json!({
        "allowed_users": "*", "default_user": "{{identity.entity.metadata.names}}",
        "default_user_template": true,
    }));
    for (value, expected) in [
        ("ann", Some("ann")),
        ("*", None),
        ("ann,root", None),
        ("root ", None),
    ] {
        engine.log_in(value);
        assert_eq!(engine.principals("user", json!(null)).as_deref(), expected);
    }
}

#[test]
fn a_request_cannot_remove_an_option_that_it_cannot_set() {
    let mut engine = Engine::new(json!({
        "allowed_users": "ann", "default_user": "ann", "allowed_critical_options": "source-address",
        "default_critical_options": [{"force-command": "backup"}, {"verify-required": null}],
    }));
    let signed = engine.sign(json!({"critical_options": {"source-address": "10.0.0.0/8"}}));
    assert_eq!(
        json!(signed.unwrap().critical_options().0),
        json!({"force-command": "backup", "source-address": "10.0.0.0/8", "verify-required": ""})
    );
    let error = engine.sign(json!({"critical_options": {"force-command": "sh"}}));
    assert!(error.unwrap_err().contains("allowed_critical_options"));
}

#[test]
fn a_default_option_stays_unless_the_role_lists_it() {
    let role = json!({
        "allowed_users": "ann", "default_user": "ann",
        "default_critical_options": {"force-command": "backup"},
    });
    let mut engine = Engine::new(role.clone());
    let sign = |engine: &mut Engine, options: Value| {
        let signed = engine.sign(json!({"critical_options": options}));
        signed.map(|certificate| json!(certificate.critical_options().0))
    };

    let both = json!({"force-command": "backup", "verify-required": ""});
    for requested in [json!({"verify-required": ""}), both.clone()] {
        assert_eq!(sign(&mut engine, requested).unwrap(), both);
    }
    let shell = json!({"force-command": "sh"});
    let error = sign(&mut engine, shell.clone()).unwrap_err();
    assert!(error.contains("cannot replace the role's default force-command"));

    let listed = json!({"allowed_critical_options": "force-command"});
    engine.role(merged(role, listed)).unwrap();
    assert_eq!(sign(&mut engine, shell.clone()).unwrap(), shell);
}

#[test]
fn a_host_certificate_cannot_have_the_critical_options_of_users() {
    let mut engine = Engine::new(json!({
        "allowed_domains": "*", "default_critical_options": {"force-command": "ls"},
    }));
    let error = engine.sign(json!({"cert_type": "host", "valid_principals": "a"}));
    assert!(error.unwrap_err().contains("cannot have force-command"));
}

#[test]
fn extensions_are_the_defaults_or_allowed_ones() {
    let mut engine = Engine::new(json!({
        "allowed_users": "ann", "default_user": "ann", "allowed_extensions": "permit-user-rc",
        "default_extensions": {"permit-pty": "", "login@x": "{{identity.entity.metadata.names}}"},
        "default_extensions_template": true,
    }));
    let extensions = |engine: &mut Engine, requested: Value| {
        let signed = engine.sign(json!({"extensions": requested}));
        signed.map_or(Value::Null, |signed| json!(signed.extensions().0))
    };
    assert_eq!(
        extensions(&mut engine, json!({})),
        json!({"permit-pty": ""})
    );
    assert_eq!(
        extensions(&mut engine, json!("permit-user-rc=")),
        json!({"permit-user-rc": ""})
    );
    assert_eq!(
        extensions(&mut engine, json!({"permit-pty": ""})),
        Value::Null
    );
    engine.log_in("ann");
    assert_eq!(
        extensions(&mut engine, json!({})),
        json!({"permit-pty": "", "login@x": "ann"})
    );
    engine.log_in("*");
    assert_eq!(extensions(&mut engine, json!({})), Value::Null);
}

#[test]
fn lifetime_and_key_id_follow_the_role() {
    let mut engine = Engine::new(json!({
        "allowed_users": "ann", "default_user": "ann", "ttl": "5m", "max_ttl": "1h",
        "key_id_format": "{{role_name}}-{{token_display_name}}",
    }));
    let now = engine.cluster.now.as_seconds();
    for (ttl, seconds) in [(json!(null), 300), (json!(0), 300), (json!("1h"), 3600)] {
        let signed = engine.sign(json!({"ttl": ttl})).unwrap();
        assert_eq!(
            (signed.valid_after(), signed.valid_before()),
            (now - 30, now + seconds)
        );
        assert_eq!(signed.key_id(), "r-root");
    }
    for (name, value) in [
        ("ttl", "3601"),
        ("ttl", "-1"),
        ("key_id", "x"),
        ("public_key", "x"),
    ] {
        assert!(
            engine
                .sign(json!({name: value}))
                .unwrap_err()
                .starts_with(name)
        );
    }
}

#[test]
fn key_lengths_limit_signed_and_generated_keys() {
    let mut engine = Engine::new(json!({}));
    for (lengths, allows_ed25519, allows_p384) in [
        (json!({}), true, true),
        (json!({"ssh-ed25519": 0, "ec": [256]}), true, false),
        (json!({"ed25519": [], "ecdsa": "256,384"}), false, true),
        (json!({"ecdsa-sha2-nistp384": 0}), false, true),
        (json!({"ED25519": 0}), false, false),
    ] {
        let role = json!({
            "allowed_users": "ann", "default_user": "ann", "allowed_user_key_lengths": lengths,
        });
        engine.role(role).unwrap();
        assert_eq!(engine.sign(json!({})).is_ok(), allows_ed25519, "{lengths}");
        let issued =
            (engine.cluster).write("ssh/issue/r", json!({"key_type": "ec", "key_bits": 384}));
        assert_eq!(issued.is_ok(), allows_p384, "{lengths}");
    }
}

#[test]
fn a_ca_is_never_replaced_or_imported_with_another_public_key() {
    let mut engine = Engine::new(json!({"allowed_users": "ann", "default_user": "ann"}));
    let cluster = &mut engine.cluster;
    let issued = cluster
        .write("ssh/issue/r", json!({"key_type": "ed25519"}))
        .unwrap();
    let import = json!({"private_key": issued["private_key"]});
    let error = cluster.write("ssh/config/ca", import.clone()).unwrap_err();
    assert!(error.to_string().contains("already configured"));
    cluster.delete("ssh/config/ca").unwrap();
    for more in [
        json!({"public_key": KEY}),
        json!({"generate_signing_key": true}),
    ] {
        let result = cluster.write("ssh/config/ca", merged(import.clone(), more));
        assert_eq!(reason(result), "INVALID_ARGUMENT");
    }
    let ca = cluster.write("ssh/config/ca", import.clone()).unwrap();
    cluster.delete("ssh/config/ca").unwrap();
    let (_, without_type) = ca["public_key"].as_str().unwrap().split_once(' ').unwrap();
    let body = merged(import.clone(), json!({"public_key": without_type}));
    let error = cluster.write("ssh/config/ca", body).unwrap_err();
    assert!(error.to_string().contains("must start with the key's type"));
    assert_eq!(engine.sign(json!({})).unwrap_err(), super::NO_CA);
    engine.cluster.write("ssh/config/ca", import).unwrap();
    let issued = Certificate::from_openssh(issued["signed_key"].as_str().unwrap()).unwrap();
    assert_eq!(
        engine.sign(json!({})).unwrap().signature_key(),
        issued.public_key()
    );
}

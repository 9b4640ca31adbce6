//! Roots, intermediates, imports, chains and defaults.

use x509_cert::ext::pkix::BasicConstraints;

use super::*;

impl Pki {
    /// Has `parent` sign a CSR for the named key, and imports the result under `name`.
    fn cross_sign(&mut self, key: &str, parent: &str, name: &str) {
        let request = self.post(
            "intermediate/cross-sign",
            json!({"key_ref": key, "common_name": key}),
        );
        let data = json!({"csr": request["csr"], "ttl": "100h"});
        let signed = self.post(&format!("issuer/{parent}/sign-intermediate"), data);
        let imported = self.post(
            "intermediate/set-signed",
            json!({"certificate": signed["certificate"]}),
        );
        let id = imported["imported_issuers"][0].as_str().unwrap();
        self.patch(&format!("issuer/{id}"), json!({"issuer_name": name}));
    }

    fn intermediate(&mut self, name: &str, parent: &str) {
        self.post(
            "keys/generate/internal",
            json!({"key_type": "ec", "key_name": name}),
        );
        self.cross_sign(name, parent, name);
    }

    /// Returns the names of the issuers in an issuer's chain.
    fn chain(&mut self, issuer: &str) -> String {
        let ids = self.0.list("pki/issuers").unwrap();
        let all: Vec<_> = ids
            .iter()
            .map(|id| self.get(&format!("issuer/{id}")))
            .collect();
        let chain = self.get(&format!("issuer/{issuer}"))["ca_chain"].take();
        let names = chain.as_array().unwrap().iter().map(|pem| {
            let found = all.iter().find(|issuer| issuer["certificate"] == *pem);
            found.unwrap()["issuer_name"].as_str().unwrap()
        });
        names.collect::<Vec<_>>().join(" ")
    }

    fn issue_from(&mut self, issuer: &str) -> Value {
        self.role(json!({"allow_any_name": true, "issuer_ref": issuer}));
        self.post("issue/r", json!({"common_name": "a.test"}))
    }
}

#[test]
fn every_type_of_key_can_be_exported_imported_and_used() {
    for (key_type, bits) in [
        ("rsa", 2048),
        ("ec", 256),
        ("ec", 384),
        ("ec", 521),
        ("ed25519", 0),
    ] {
        let request = json!({"common_name": "Root", "key_type": key_type, "key_bits": bits});
        let root = Pki::empty().post(
            "root/generate/exported",
            merged(request, json!({"format": "pem_bundle"})),
        );
        let mut pki = Pki::empty();
        let imported = pki.post("config/ca", json!({"pem_bundle": root["certificate"]}));
        let again = pki.post("config/ca", json!({"pem_bundle": root["certificate"]}));
        assert_eq!(again["existing_issuers"], imported["imported_issuers"]);
        assert_eq!(again["existing_keys"], imported["imported_keys"]);
        assert_eq!(pki.get("key/default")["key_type"], key_type);
        for options in [
            json!({"signature_bits": 512}),
            json!({"use_pss": true, "signature_bits": 384}),
        ] {
            pki.role(merged(json!({"require_cn": false}), options));
            let issued = pki.post("issue/r", json!({"common_name": "localhost"}));
            assert!(
                pki.verifies(&issued, &root["issuing_ca"]),
                "{key_type} {bits}"
            );
        }
    }
}

#[test]
fn key_may_be_imported_after_its_certificate() {
    let request = json!({"common_name": "Root", "key_type": "ec", "private_key_format": "pkcs8"});
    let (root, mut pki) = (
        Pki::empty().post("root/generate/exported", request),
        Pki::empty(),
    );
    let (certificate, key) = (
        root["certificate"].as_str().unwrap(),
        root["private_key"].as_str().unwrap(),
    );
    pki.role(json!({"require_cn": false}));
    pki.post("issuers/import/cert", json!({"pem_bundle": certificate}));
    pki.rejects("issue/r", json!({}), "no default issuer");
    pki.post("keys/import", json!({"pem_bundle": key}));
    let leaf = pki.post("issue/r", json!({}))["certificate"].take();
    for (text, problem) in [
        (leaf.as_str().unwrap(), "not a CA certificate"),
        (&format!("{key}\n{}", &certificate[..100]), "incomplete"),
        (&key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "is encrypted"),
        (
            &certificate.replace("CERTIFICATE", "PRIVATE KEY"),
            "private key 1 is not",
        ),
        ("ca.pem", "no PEM block"),
    ] {
        pki.rejects(
            "issuers/import/bundle",
            json!({"pem_bundle": text}),
            problem,
        );
    }
    pki.rejects(
        "intermediate/set-signed",
        json!({"certificate": key}),
        "private keys",
    );
}

#[test]
fn issuer_name_is_copied_byte_for_byte() {
    let (mut pki, root) = Pki::with_root();
    let component = "0.9.2342.19200300.100.1.25";
    let subject = name(&[
        (component, "test"),
        (component, "corp"),
        ("2.5.4.11", "b"),
        ("2.5.4.11", "a"),
    ]);
    let key = new_key();
    let request = json!({"csr": csr_for(&key, &subject, &[]), "use_csr_values": true});
    let signed = pki.post("root/sign-intermediate", request)["certificate"].take();
    let key = crate::secrets::pki::pem::encode("PRIVATE KEY", key.private.expose());
    let imported = pki.post(
        "config/ca",
        json!({"pem_bundle": format!("{}\n{key}", signed.as_str().unwrap())}),
    );
    let issued = pki.issue_from(imported["imported_issuers"][0].as_str().unwrap());
    assert!(
        der(&issued["certificate"])
            .windows(subject.len())
            .any(|part| part == subject)
    );
    assert!(pki.verifies(&issued, &root));
}

#[test]
fn chains_follow_cross_signing_and_deletion() {
    let mut pki = Pki::empty();
    let (old, new) = (pki.root("old"), pki.root("new"));
    pki.intermediate("team", "new");
    assert_eq!(pki.chain("team"), "team new");
    let issued = pki.issue_from("team");
    assert!(pki.verifies(&issued, &new) && !pki.verifies(&issued, &old));

    pki.cross_sign("new", "old", "new-by-old");
    assert_eq!(pki.chain("team"), "team new new-by-old old");
    let issued = pki.issue_from("team");
    assert!(pki.verifies(&issued, &new) && pki.verifies(&issued, &old));
    // The two roots now form a cycle.
    pki.cross_sign("old", "new", "old-by-new");
    assert_eq!(pki.chain("team"), "team new new-by-old old old-by-new");

    pki.patch("issuer/team", json!({"manual_chain": "self,new-by-old"}));
    assert_eq!(pki.chain("team"), "team new-by-old");
    pki.rejects(
        "issuer/team",
        json!({"manual_chain": "new"}),
        "must start with",
    );
    pki.0.delete("pki/issuer/new-by-old").unwrap();
    assert_eq!(pki.chain("team"), "team");
    pki.patch("issuer/team", json!({"manual_chain": ""}));
    assert_eq!(pki.chain("team"), "team new");

    let signed = pki.post("issuer/old/sign-self-issued", json!({"certificate": new}));
    assert_eq!(
        decode(&signed["certificate"]).serial_number,
        decode(&new).serial_number
    );
    pki.post(
        "issuers/import/cert",
        json!({"pem_bundle": signed["certificate"]}),
    );
    let issued = pki.issue_from("team");
    assert!(pki.verifies(&issued, &old));
}

#[test]
fn constraints_limit_an_intermediate() {
    let mut pki = Pki::empty();
    let data = json!({"common_name": "Root", "key_type": "ec", "max_path_length": 1, "ttl": "10h", "excluded_dns_domains": "bank.test"});
    let root = pki.post("root/generate/internal", data);
    let csr = pki.post(
        "intermediate/generate/internal",
        json!({"common_name": "Team", "key_type": "ec"}),
    );
    let request = json!({
        "csr": csr["csr"],
        "permitted_dns_domains": "shop.test",
        "excluded_dns_domains": ".pay.shop.test",
        "permitted_ip_ranges": "10.16.0.0/12",
    });
    let path = "root/sign-intermediate";
    pki.rejects(
        path,
        merged(request.clone(), json!({"max_path_length": 1})),
        "at most 0",
    );
    pki.rejects(
        path,
        merged(request.clone(), json!({"common_name": "ca.bank.test"})),
        "name constraints",
    );
    let enforced = merged(
        request.clone(),
        json!({"enforce_leaf_not_after_behavior": true}),
    );
    pki.rejects(path, enforced, "beyond the expiration");
    let signed = pki.post(path, request.clone());
    assert_eq!(signed["expiration"], root["expiration"]);
    let constraints = extension::<BasicConstraints>(&signed["certificate"]).unwrap();
    assert_eq!(constraints.path_len_constraint, Some(0));
    pki.post(
        "config/issuers",
        json!({"default_follows_latest_issuer": true}),
    );
    pki.post(
        "intermediate/set-signed",
        json!({"certificate": signed["certificate"]}),
    );
    pki.rejects(path, request, "cannot sign other CAs");

    pki.role(json!({"allow_any_name": true, "require_cn": false}));
    let issued = pki.post(
        "issue/r",
        json!({"alt_names": "shop.test,pay.shop.test", "ip_sans": "10.31.0.1"}),
    );
    assert!(pki.verifies(&issued, &root["certificate"]));
    for (field, name) in [
        ("alt_names", "myshop.test"),
        ("alt_names", "a.pay.shop.test"),
        ("ip_sans", "10.32.0.1"),
        ("ip_sans", "::1"),
    ] {
        pki.rejects("issue/r", json!({field: name}), "name constraints");
    }
}

#[test]
fn root_is_rotated_replaced_and_deleted() {
    let (mut pki, first) = Pki::with_root();
    let next = pki.post(
        "root/rotate/existing",
        json!({"common_name": "root", "key_ref": "root"}),
    );
    assert_eq!(
        (&next["issuer_name"], &next["key_name"]),
        (&json!("next"), &json!("root"))
    );
    assert_eq!(pki.issue_from("default")["issuing_ca"], first);
    assert_eq!(
        pki.post("root/replace", json!({}))["default"],
        next["issuer_id"]
    );
    let issued = pki.issue_from("default");
    assert!(issued["issuing_ca"] == next["certificate"] && pki.verifies(&issued, &first));

    for name in [
        "root",
        "default",
        "a/b",
        next["issuer_id"].as_str().unwrap(),
    ] {
        pki.rejects(
            "root/generate/existing",
            json!({"issuer_name": name}),
            "issuer_name: ",
        );
    }
    pki.rejects(
        "root/generate/existing",
        json!({"key_type": "rsa"}),
        "key_type: ",
    );
    pki.rejects(
        "issuer/next",
        json!({"revocation_signature_algorithm": "Ed25519"}),
        "ECDSAWithSHA256",
    );
    let changed = pki.patch("issuer/next", json!({"usage": "crl-signing"}));
    assert_eq!(
        (&changed["usage"], &changed["issuer_name"]),
        (&json!("crl-signing,read-only"), &json!("next"))
    );
    pki.rejects(
        "issue/r",
        json!({"common_name": "a.test"}),
        "issuing-certificates",
    );
    assert_eq!(pki.post("issuer/next", json!({}))["issuer_name"], "");

    assert_eq!(reason(pki.0.delete("pki/key/root")), "INVALID_ARGUMENT");
    pki.0.delete("pki/issuer/default").unwrap();
    pki.rejects(
        "issue/r",
        json!({"common_name": "a.test"}),
        "no default issuer",
    );
    pki.0.delete("pki/root").unwrap();
    for path in [
        "pki/issuer/root",
        "pki/issuer/root/pem",
        "pki/issuer/root/crl",
        "pki/key/root",
    ] {
        assert_eq!(reason(pki.0.read(path)), "PKI_REFERENCE_NOT_FOUND");
    }
    assert_eq!(reason(pki.0.list("pki/keys")), "SECRET_NOT_FOUND");
}

#[test]
fn cross_signing_keeps_the_signature_algorithm() {
    let mut pki = Pki::empty();
    pki.post("root/generate/internal", json!({"common_name": "Old"}));
    // Both roots use one key, because generating an RSA key is slow.
    let data = json!({"common_name": "New", "use_pss": true, "signature_bits": 384});
    let new = pki.post("root/generate/existing", data)["certificate"].take();
    let signed = pki.post("root/sign-self-issued", json!({"certificate": new}));
    let signed = decode(&signed["certificate"]);
    assert_eq!(signed.issuer.to_string(), "CN=Old");
    assert_eq!(signed.signature.oid, der::oid::db::rfc5912::ID_RSASSA_PSS);
    assert_eq!(signed.signature, decode(&new).signature);
}

#[test]
fn an_imported_ca_can_have_a_large_path_length() {
    let (key, mut params) = (
        rcgen::KeyPair::generate().unwrap(),
        rcgen::CertificateParams::default(),
    );
    let constraints = |length: u32| sequence(&[asn1::TRUE, &asn1::integer(&length.to_be_bytes())]);
    let extension =
        rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 19], constraints(0x7fff_ffff));
    params.custom_extensions.push(extension);
    let bundle = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
    let data = json!({"pem_bundle": bundle.replace("-----END", "\n-----END")}).to_string();
    let (mut pki, request) = (Pki::empty(), TestRequest::Write(data.as_bytes()));
    pki.0.request("pki/issuers/import/bundle", request).unwrap();

    let csr = csr(&name(&[("2.5.4.3", "Team")]), &[]);
    let signed = pki.post("root/sign-intermediate", json!({"csr": csr}));
    let extensions = decode(&signed["certificate"]).extensions.unwrap();
    let inherited = constraints(0x7fff_fffe);
    assert!(
        extensions
            .iter()
            .any(|one| one.extn_value.as_bytes() == inherited)
    );
}

//! Checks that every backend accepts unusual certificates, PEM layouts and OIDs.

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, IsCa, KeyPair,
    date_time_ymd,
};

use crate::{
    auth, secrets,
    testing::*,
    x509::{asn1, pem},
};

fn ca(change: impl FnOnce(&mut CertificateParams)) -> String {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    pem::encode_file(pem::CERTIFICATE, certificate.der())
}

/// Removes a certificate's version and extensions, which makes it version 1.
fn as_version_1(text: &str) -> String {
    let blocks = pem::decode(text).unwrap();
    let outer = asn1::parse_sequence(&blocks[0].der).unwrap();
    let fields = asn1::parse_sequence(outer[0].der).unwrap();
    let body = asn1::sequence(&Vec::from_iter(fields[1..7].iter().map(|field| field.der)));
    let der = asn1::sequence(&[&body, outer[1].der, outer[2].der]);
    pem::encode_file(pem::CERTIFICATE, &der)
}

#[test]
fn unusual_values_are_accepted() {
    let mut cluster = TestCluster::new(1);
    cluster.mount("auth/cert", &auth::cert::BACKEND);
    cluster.mount("auth/jwt", &auth::jwt::JWT);
    cluster.mount("auth/kubernetes", &auth::kubernetes::BACKEND);
    cluster.mount("database", &secrets::database::BACKEND);
    cluster.mount("pki", &secrets::pki::BACKEND);
    let plain = ca(|_| {});
    let (spaced, marked) = (
        plain.replace('\n', "\n\n"),
        format!("{plain}\u{feff}{plain}"),
    );
    let ancient = ca(|params| params.not_before = date_time_ymd(1960, 1, 1));
    let long_path = ca(|params| {
        let value = asn1::sequence(&[asn1::TRUE, &asn1::integer(&[1, 0])]);
        let extension = CustomExtension::from_oid_content(&[2, 5, 29, 19], value);
        (params.is_ca, params.custom_extensions) = (IsCa::NoCa, vec![extension]);
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, "long");
    });
    let (version_1, uuid) = (
        as_version_1(&plain),
        "2.25.329800735698586629295641978511506172918",
    );
    let uuid_pattern = format!("hex:{uuid}:*");
    let cert = ("auth/cert/certs/a", json!({ "certificate": plain }));
    let (jwt, kubernetes) = (
        ("auth/jwt/config", json!({})),
        ("auth/kubernetes/config", json!({})),
    );
    let pki = ("pki/issuers/import/cert", json!({}));
    let root = (
        "pki/root/generate/internal",
        json!({ "common_name": "root", "key_type": "ec" }),
    );
    let connection = |plugin: &str, url: &str| json!({ "plugin_name": plugin, "connection_url": url, "verify_connection": false });
    let postgres = (
        "database/config/p",
        connection("postgresql-database-plugin", "host=db"),
    );
    let mysql = (
        "database/config/m",
        connection("mysql-database-plugin", "tcp(db)/"),
    );
    let rows: [(_, &str, &str); 14] = [
        (&cert, "certificate", &spaced),
        (&cert, "certificate", &ancient),
        (&cert, "certificate", &long_path),
        (&cert, "ocsp_ca_certificates", &spaced),
        (&cert, "allowed_metadata_extensions", uuid),
        (&cert, "allowed_metadata_extensions", "1.02.3"),
        (&cert, "required_extensions", &uuid_pattern),
        (&jwt, "jwt_validation_pubkeys", &spaced),
        (&jwt, "jwt_validation_pubkeys", &ancient),
        (&kubernetes, "pem_keys", &spaced),
        (&pki, "pem_bundle", &long_path),
        (&root, "max_path_length", "256"),
        (&postgres, "tls_certificate", &version_1),
        (&mysql, "tls_ca", &marked),
    ];

    for ((path, body), field, value) in rows {
        let mut body = body.clone();
        body[field] = value.into();
        assert_eq!(reason(cluster.write(path, body)), "OK", "{path} {field}");
    }
}

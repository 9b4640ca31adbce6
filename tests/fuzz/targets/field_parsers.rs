//! Targets for the small formats of request fields. Related parsers share a target and its input.

use tenure_backends::{
    fuzz,
    ldap::{
        dn,
        filter::{FilterTemplate, USER_ATTRIBUTE, USER_DN, USERNAME},
        url::LdapUrl,
    },
    limits::PASSWORD_CHARS,
    secrets::totp,
};
use tenure_core::testing::TestRandom;
use tenure_outbound::{aws::query, fuzz::default_access_key};
use tenure_pgp::PgpKey;
use tenure_raft::node::fuzz::rewrite_join_token;

use super::assert_idempotent;

/// The targets by name.
pub const TARGETS: &[super::Target] = &[
    ("auth_field", auth_field),
    ("generator", generator),
    ("key_text", key_text),
    ("ldap_name", ldap_name),
    ("pgp_key", pgp_key),
    ("pki_name", pki_name),
];

/// 2026-11-23 in Unix seconds, at which the OpenPGP seeds are valid.
const PGP_NOW: u64 = 1_795_426_400;

/// ARNs, `Authorization` headers and presigned queries have one canonical form, and an AWS profile
/// never takes the key of the next one. The input is also tried as an AWS response, a label selector
/// and metadata.
fn auth_field(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);

    assert_idempotent(&text, fuzz::canonical_arn);
    assert_idempotent(&text, fuzz::rewrite_aws_authorization);
    assert_idempotent(&text, fuzz::rewrite_aws_query);

    let extended = format!("{text}\n[other]\naws_access_key_id = OTHER\n");
    assert_eq!(default_access_key(&extended), default_access_key(&text));

    let _ = query::parse_response(200, bytes);
    let _ = fuzz::is_valid_selector(&text);
    let _ = fuzz::is_valid_secret_id_metadata(&text);
}

/// Every accepted password policy yields a printable password of an allowed length. The input is
/// also tried as a username template.
fn generator(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let mut random = TestRandom::new(1);

    if let Some(password) = fuzz::generate_password(&text, &mut random) {
        assert!(PASSWORD_CHARS.contains(&password.chars().count()));
        assert!(!password.contains(char::is_control));
    }

    let _ = fuzz::render_username(&text, &mut random);
}

/// Transit backups, SSH keys, `otpauth` URLs and join tokens can be read after being written. No
/// ciphertext has key version 0, and no MFA code is empty.
fn key_text(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);

    assert_idempotent(&text, fuzz::rewrite_transit_backup);
    assert_idempotent(&text, fuzz::rewrite_ssh_key);
    assert_idempotent(&text, totp::fuzz::rewrite_url);
    assert_idempotent(&text, rewrite_join_token);

    assert_ne!(fuzz::transit_key_version(&text), Some(0));
    assert!(!fuzz::mfa_codes(bytes, "app").contains(&Some(String::new())));
}

/// No username changes the structure of a DN or a filter, and a URL survives formatting.
fn ldap_name(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes).into_owned();

    let name = format!("cn={},dc=example", dn::escape(&text));
    assert_eq!(
        dn::relative_to(&name, "dc=example"),
        Some(vec![("cn", text.clone())])
    );

    if dn::components(&text).is_some() {
        assert_eq!(dn::relative_to(&text, &text), Some(Vec::new()));
    }

    if let Ok(filter) = FilterTemplate::parse(&text, &[USERNAME, USER_DN, USER_ATTRIBUTE]) {
        let operators = |username: &str| {
            let rendered = filter.render(&[(USERNAME, username)]);
            rendered.matches(['(', ')', '*']).count()
        };
        assert_eq!(operators(&text), operators("ann"));

        for item in filter.username_items() {
            let _ = item.username_in(&text);
        }
    }

    assert_idempotent(&text, |text| Some(LdapUrl::parse(text)?.to_string()));
}

/// A key share can be encrypted to every accepted key.
fn pgp_key(bytes: &[u8]) {
    if let Ok(key) = PgpKey::parse(bytes, PGP_NOW) {
        assert!(key.encrypt(&[7; 66]).is_ok());
    }
}

/// OIDs and numbers keep their value when they are respelled, a URI's host contains no delimiter,
/// and names become printable ASCII.
fn pki_name(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);

    if let Some(der) = fuzz::encode_oid(&text) {
        assert_eq!(fuzz::encode_oid(&fuzz::canonical_oid(&text)), Some(der));
    }

    if let Some(serial) = fuzz::rewrite_serial(&text) {
        assert_eq!(fuzz::rewrite_serial(&format!("00:{serial}")), Some(serial));
    }

    if let Some(digits) = fuzz::rewrite_decimal(&text) {
        assert_eq!(digits.trim_start_matches('0'), text.trim_start_matches('0'));
    }

    if let Some(host) = fuzz::uri_host(&text) {
        assert!(!host.contains(['/', '\\', '?', '#', '@', '%']));
    }

    if let Some(name) = fuzz::certificate_name(&text) {
        assert!(name.bytes().all(|byte| byte.is_ascii_graphic()));
    }
}

//! Entry points into private parsers, for the targets in `tests/fuzz`, which assert the properties.
//! Nothing else may call them.

use std::hint::black_box;

use tenure_core::{random::Random, types::UnixMillis};

use crate::{
    auth::{
        approle::secret_id,
        aws::{principal::Principal, signature},
        cert::{
            certificate::Certificate,
            chain,
            crl_parser::{self, CrlFile},
            ocsp_response::{Query, Status},
        },
    },
    fields::{Field, FieldKind},
    jose::jws::{PublicKey, UnverifiedToken},
    kubernetes::selector::Selector,
    mfa::MfaCodes,
    name_template,
    password_policy::Policy,
    secrets::{
        database::plugins::Plugin,
        pki::{acme, revocation::ocsp::OcspRequest, syntax},
        ssh,
        transit::{backup_format, key::split_prefix},
    },
    x509::private_key::KeyPair,
    x509::{
        asn1::{self, Element},
        certificate::{Csr, Signed},
        decimal, name, pem,
        serial::Serial,
        uri,
    },
};

/// 2030-01-01, at which the seeds are valid.
const NOW: UnixMillis = UnixMillis::new(1_893_456_000_000);

/// Decodes a DER structure down to its primitive values, and encodes it again.
pub fn reencode_der(der: &[u8]) -> Option<Vec<u8>> {
    fn reencode(element: Element<'_>, levels: u8) -> Option<Vec<u8>> {
        const CONSTRUCTED: u8 = 0x20;
        black_box((element.time(), element.oid(), name::decode_string(element)));
        if element.tag & CONSTRUCTED == 0 {
            return Some(asn1::element(element.tag, &[element.content]));
        }
        let children: Vec<_> = element
            .children(element.tag)?
            .into_iter()
            .map(|child| reencode(child, levels.checked_sub(1)?))
            .collect::<Option<_>>()?;
        Some(asn1::element(element.tag, &children))
    }
    reencode(Element::parse(der)?, 32)
}

/// Returns the label and content of each PEM block.
pub fn decode_pem(text: &str) -> Option<Vec<(String, Vec<u8>)>> {
    let blocks = pem::decode(text).ok()?.into_iter();
    Some(blocks.map(|one| (one.label, one.der.to_vec())).collect())
}

/// Encodes one PEM block.
pub fn encode_pem(label: &str, der: &[u8]) -> String {
    pem::encode_file(label, der)
}

/// Returns whether a CSR is well-formed and signed by its own key.
pub fn verifies_csr(der: &[u8]) -> bool {
    Csr::parse(der).is_some_and(|csr| {
        black_box((name::parse(csr.subject), csr.extensions.alt_names()));
        csr.signed.is_signed_by(csr.public_key)
    })
}

/// Takes concatenated certificates, starting with the leaf. Returns the leaf's signed part if it
/// has a valid chain to `ca`, which defaults to the last certificate.
pub fn verify_chain<'a>(mut der: &'a [u8], ca: Option<&'a [u8]>) -> Option<&'a [u8]> {
    let mut certificates = Vec::new();
    while let Some((element, rest)) = Element::split(der) {
        certificates.push(Certificate::parse(element.der)?);
        der = rest;
    }
    certificates.extend(ca.and_then(Certificate::parse));
    let (leaf, issuers) = certificates.split_first()?;
    let issuers: Vec<_> = issuers.iter().rev().collect();
    // A fuzzer cannot sign, so it reaches these rules only without the signatures.
    black_box((
        leaf.common_name(),
        chain::validate(&issuers, leaf, NOW).ok(),
    ));
    let (ca, intermediates) = issuers.split_first()?;
    let path = chain::issuers(leaf, intermediates, ca, NOW)?.ok()?;
    (!path.is_empty()).then_some(leaf.fields.signed.body)
}

/// Returns the serial numbers in a CRL file, in DER or PEM.
pub fn revoked_serials(content: &[u8]) -> Option<Vec<Vec<u8>>> {
    let file = CrlFile {
        content: content.to_vec(),
        trusted: Vec::new(),
    };
    Some(crl_parser::parse_file(&file)?.serials)
}

/// Imports a private key. Returns its public key, and its PKCS #8 and traditional encodings.
pub fn import_private_key(der: &[u8]) -> Option<(Vec<u8>, [Vec<u8>; 2])> {
    let pair = KeyPair::parse(der)?;
    let traditional = pair.traditional().map(|(_, der)| der.to_vec());
    let encodings = [
        pair.private.expose().to_vec(),
        traditional.unwrap_or_default(),
    ];
    Some((pair.public, encodings))
}

/// Returns the encoded certificate IDs in an OCSP request.
pub fn ocsp_request_ids(der: &[u8]) -> Option<Vec<&[u8]>> {
    let ids = OcspRequest::parse(der)?.certificates.into_iter();
    Some(ids.map(|id| id.der).collect())
}

/// Returns the signed part of an OCSP response that reports `leaf` as good.
pub fn verify_ocsp_response<'a>(der: &'a [u8], leaf: &[u8], issuer: &[u8]) -> Option<&'a [u8]> {
    let query = Query {
        leaf: &Certificate::parse(leaf)?,
        issuer: &Certificate::parse(issuer)?,
        trusted: &[],
        max_age_s: None,
        now: NOW,
    };
    let status = query.read(der);
    let typed = asn1::parse_sequence(asn1::parse_sequence(der)?.get(1)?.content)?;
    let basic = asn1::parse_sequence(typed.get(1)?.content)?;
    let data = Signed::from_fields(basic.get(..3)?)?.body;
    // A fuzzer cannot sign, so it reaches this parser only without the signature.
    black_box(query.read_data(data));
    (status == Status::Good).then_some(data)
}

/// Returns the claims of a JWT that one of the JSON Web Keys signed.
pub fn verify_jwt(token: &str, jwks: &[serde_json::Value]) -> Option<serde_json::Value> {
    black_box(
        jwks.iter()
            .filter_map(PublicKey::from_jwk)
            .all(|key| key.is_supported()),
    );
    let token = UnverifiedToken::parse(token, &[]).ok()?;
    black_box(token.check_at_hash("access token").ok());
    token.verify_with_jwks(jwks)
}

/// Parses the body of an ACME request. Returns its signed payload if the key in its header verifies
/// it. A fuzzer cannot sign, so it reaches the payload's parsers through [`acme_order_names`].
pub fn verify_acme_request(body: &[u8]) -> Option<serde_json::Value> {
    acme::fuzz::verify_request(body)
}

/// Runs every parser of ACME payloads. Returns the names that a new order would have.
pub fn acme_order_names(payload: &serde_json::Value) -> Option<Vec<String>> {
    acme::fuzz::order_names(payload)
}

/// Returns the names of the claims that an identity token's template yields for an entity's name.
pub fn template_claims(template: &str, entity_name: &str) -> Option<Vec<String>> {
    let identity = tenure_core::policy::Identity {
        name: entity_name.to_owned(),
        ..Default::default()
    };
    let claims = crate::identity::oidc::template::render(template, &identity, NOW.as_seconds());
    Some(claims.ok()?.into_iter().map(|(name, _)| name).collect())
}

/// Returns a database plugin's `connection_url` as a read returns it.
pub fn redact_url(plugin: &str, url: &str) -> String {
    let plugin = Plugin::named(plugin);
    black_box(((plugin.database_target)(url), (plugin.url_warning)(url)));
    black_box((plugin.has_literal_credentials)(url));
    (plugin.redact_url)(url)
}

/// Renders a username template.
pub fn render_username(template: &str, random: &mut dyn Random) -> Option<String> {
    let entries = [("DisplayName", "token-zoë"), ("RoleName", "read-only")];
    name_template::render(template, entries, NOW, random).ok()
}

/// Generates a password from a password policy.
pub fn generate_password(policy: &str, random: &mut dyn Random) -> Option<String> {
    let password = Policy::parse(policy).ok()?.generate(random);
    Some(password.expose().to_owned())
}

/// Restores a transit key from a backup's JSON, and backs it up again. The result is empty if only
/// the second step fails.
pub fn rewrite_transit_backup(json: &str) -> Option<String> {
    let key = backup_format::read(json.as_bytes()).filter(|key| !key.is_empty())?;
    let backup = backup_format::write(&key).unwrap_or_default();

    Some(String::from_utf8_lossy(&backup).into_owned())
}

/// Returns the key version of a transit ciphertext or signature.
pub fn transit_key_version(text: &str) -> Option<u32> {
    split_prefix(text).ok().map(|(version, _)| version)
}

/// Parses an OpenSSH public key, and formats it again.
pub fn rewrite_ssh_key(text: &str) -> Option<String> {
    let field = Field::new("public_key", FieldKind::Text, "");
    let key = ssh::keys::parse_public(&field, text).ok()?;

    ssh::keys::format_public(key).ok()
}

/// Encodes a dotted OID in DER.
pub fn encode_oid(text: &str) -> Option<Vec<u8>> {
    asn1::parse_oid(text)
}

/// Returns a dotted OID in the spelling that roles compare.
pub fn canonical_oid(text: &str) -> String {
    asn1::canonical_oid(text)
}

/// Parses a certificate's serial number, and formats it again.
pub fn rewrite_serial(text: &str) -> Option<String> {
    Some(Serial::parse(text)?.to_string())
}

/// Parses a decimal number of up to 512 bits, and formats it again.
pub fn rewrite_decimal(digits: &str) -> Option<String> {
    let number = decimal::parse(digits, 64)?;
    Some(decimal::format(&number).as_str().to_owned())
}

/// Returns the host of a URI that a certificate may contain.
pub fn uri_host(text: &str) -> Option<&str> {
    black_box(uri::has_dot_segment(text));
    uri::host(text).filter(|_| uri::is_valid(text))
}

/// Returns an email address or a host name as a certificate would contain it.
pub fn certificate_name(text: &str) -> Option<String> {
    if text.contains('@') {
        return syntax::email(text);
    }

    let host = syntax::to_ascii(text)?.into_owned();
    syntax::is_host(&host).then_some(host)
}

/// Returns the canonical ARN of an AWS user, role or session.
pub fn canonical_arn(arn: &str) -> Option<String> {
    Some(Principal::parse(arn)?.canonical())
}

/// Returns the `Authorization` header that an AWS login would forward.
pub fn rewrite_aws_authorization(header: &str) -> Option<String> {
    let (_, rebuilt) = signature::parse_authorization(header)?;
    Some(rebuilt.expose().to_owned())
}

/// Returns the query that a presigned AWS login would forward, with every value byte escaped.
pub fn rewrite_aws_query(query: &str) -> Option<String> {
    let (_, parameters) = signature::parse_presigned_query(query, UnixMillis::new(0)).ok()?;
    let pairs = parameters.iter().map(|(name, value)| {
        let escaped = percent_encoding::NON_ALPHANUMERIC;
        let value = percent_encoding::utf8_percent_encode(value.expose(), escaped);
        format!("{name}={value}")
    });

    Some(Vec::from_iter(pairs).join("&"))
}

/// Returns whether a string is a valid Kubernetes label selector.
pub fn is_valid_selector(text: &str) -> bool {
    Selector::parse(text).is_ok()
}

/// Returns whether a string is valid metadata for an AppRole secret ID.
pub fn is_valid_secret_id_metadata(text: &str) -> bool {
    secret_id::parse_metadata(text, "role").is_ok()
}

/// Parses an `X-Vault-MFA` header and an `mfa_payload`, and returns each one's code for a method.
pub fn mfa_codes(bytes: &[u8], method: &str) -> [Option<String>; 2] {
    let header = MfaCodes::from_headers(&[bytes.to_vec().into()]);
    let payload = MfaCodes::from_payload(&String::from_utf8_lossy(bytes));

    [header, payload].map(|codes| Some(codes.ok()?.find(method, "").ok()??.expose().clone()))
}

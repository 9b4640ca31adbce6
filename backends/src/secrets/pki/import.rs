//! Imports CA certificates, private keys and CRLs from PEM.

use std::collections::BTreeMap;

use prost::Message;
use serde_json::json;
use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::{
    certificate::Certificate,
    issuer_set::{Added, IssuerSet},
    keys::{self, KEY_NAME},
    output, pem,
    private_key::KeyPair,
    revocation::{import_crls, keep_revoked},
    store::MALFORMED,
};
use crate::{
    backend::{Endpoint, EndpointHandler, Reply, Verb},
    external_call::KeyComputation,
    fields::{Field, FieldKind},
    limits::{PKI_CERTIFICATE_BYTES_MAX, PKI_ISSUERS_MAX},
    request::Request,
};

const PARSE_KEY: KeyComputation = KeyComputation {
    name: "pki: parse a key",
    // The output for an invalid key is empty.
    run: |der, _| {
        Some(Zeroizing::new(
            KeyPair::parse(der)
                .map(|key| key.encode_to_vec())
                .unwrap_or_default(),
        ))
    },
};

const BUNDLE: Field = Field::new(
    "pem_bundle",
    FieldKind::Text,
    "The PEM blocks to import. Private keys are unencrypted PKCS #1, SEC 1 or PKCS #8.",
)
.required()
.secret()
.multiline();
const CERTIFICATE: Field = Field::new(
    "certificate",
    FieldKind::Text,
    "The signed CA certificate in PEM, optionally with its chain.",
)
.required()
.secret()
.multiline()
.unmasked();

const fn endpoint(
    path: &'static str,
    run: EndpointHandler,
    fields: &'static [Field],
    help: &'static str,
) -> Endpoint {
    Endpoint {
        fields,
        ..Endpoint::new(Verb::Write, path, run, help)
    }
}

pub(super) const ENDPOINTS: &[Endpoint] = &[
    endpoint(
        "issuers/import/bundle",
        import_bundle,
        &[BUNDLE],
        "Import CA certificates, private keys and the revocations in their CRLs. Those that the \
         mount already has are skipped.",
    ),
    endpoint(
        "config/ca",
        import_bundle,
        &[BUNDLE],
        "The same as `issuers/import/bundle`.",
    ),
    endpoint(
        "issuers/import/cert",
        |request| import_certificates(request, &BUNDLE),
        &[BUNDLE],
        "Import CA certificates without private keys.",
    ),
    endpoint(
        "intermediate/set-signed",
        |request| import_certificates(request, &CERTIFICATE),
        &[CERTIFICATE],
        "Import the certificate that another CA signed for a CSR of this mount.",
    ),
    endpoint(
        "keys/import",
        import_key,
        &[BUNDLE, KEY_NAME],
        "Import one private key.",
    ),
];

/// The validated contents of a PEM field.
#[derive(Default)]
pub(super) struct Bundle {
    /// DER encodings of CA certificates.
    pub certificates: Vec<Vec<u8>>,
    keys: Vec<Zeroizing<Vec<u8>>>,
    /// DER encodings of CRLs, which have not been parsed or verified.
    crls: Vec<Vec<u8>>,
}

impl Bundle {
    pub fn read(request: &Request<'_>, field: &Field) -> Result<Self, RequestError> {
        let invalid = |problem: &str| RequestError::argument(field.name, problem);
        let text = Zeroizing::new(request.text(field)?.unwrap_or_default());
        let blocks = pem::decode(&text).map_err(|error| {
            invalid(&format!("has a malformed or incomplete PEM block: {error}"))
        })?;

        let mut bundle = Self::default();
        for (block, number) in blocks.into_iter().zip(1_usize..) {
            let invalid = |problem: &str| invalid(&format!("block {number} {problem}"));
            match block.label.as_str() {
                "X509 CRL" | "CRL" => bundle.crls.push(block.der.to_vec()),
                _ if block.der.len() > PKI_CERTIFICATE_BYTES_MAX => {
                    return Err(invalid(&format!(
                        "exceeds {PKI_CERTIFICATE_BYTES_MAX} bytes"
                    )));
                }
                label if block.is_encrypted || label == "ENCRYPTED PRIVATE KEY" => {
                    return Err(invalid("is encrypted; decrypt it with openssl pkey"));
                }
                "CERTIFICATE" | "X509 CERTIFICATE" => match Certificate::parse(&block.der) {
                    Some(ca) if ca.extensions.is_ca() => {
                        bundle.certificates.push(block.der.to_vec())
                    }
                    Some(_) => return Err(invalid("is not a CA certificate")),
                    None => return Err(invalid("is not a valid certificate")),
                },
                label if label.ends_with("PRIVATE KEY") => bundle.keys.push(block.der),
                "EC PARAMETERS" => {}
                _ => {
                    return Err(invalid(
                        "is neither a certificate nor a private key nor a CRL",
                    ));
                }
            }
        }

        if bundle.crls.len() > PKI_ISSUERS_MAX {
            return Err(invalid(&format!("has more than {PKI_ISSUERS_MAX} CRLs")));
        }
        match bundle.certificates.len().max(bundle.keys.len()) {
            0 if !bundle.crls.is_empty() => {
                Err(invalid("has only CRLs; add the certificate of their CA"))
            }
            0 => Err(invalid(
                "has no PEM block; send the contents of the file, not its name",
            )),
            1..=PKI_ISSUERS_MAX => Ok(bundle),
            _ => Err(invalid(&format!(
                "has more than {PKI_ISSUERS_MAX} certificates or keys"
            ))),
        }
    }

    fn parse_keys(&self, request: &Request<'_>) -> Result<Vec<KeyPair>, RequestError> {
        if self.keys.is_empty() {
            return Ok(Vec::new());
        }
        let parsed = request.compute_parts(PARSE_KEY, self.keys.clone())?;
        let keys = parsed.into_iter().zip(1_usize..).map(|(key, number)| match key {
            [] => Err(RequestError::argument(
                BUNDLE.name,
                format!(
                    "private key {number} is not a valid RSA (2048 to 8192 bits), P-256, P-384, \
                     P-521 or Ed25519 key"
                ),
            )),
            key => KeyPair::decode(key).map_err(|_| MALFORMED),
        });
        keys.collect()
    }
}

fn import_bundle(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let bundle = Bundle::read(request, &BUNDLE)?;
    import(request, &BUNDLE, &bundle)
}

fn import_certificates(request: &mut Request<'_>, field: &Field) -> Result<Reply, RequestError> {
    let bundle = Bundle::read(request, field)?;
    if !bundle.keys.is_empty() {
        let problem = "must not contain private keys; use issuers/import/bundle for those";
        return Err(RequestError::argument(field.name, problem));
    }
    import(request, field, &bundle)
}

fn import(
    request: &mut Request<'_>,
    field: &Field,
    bundle: &Bundle,
) -> Result<Reply, RequestError> {
    let parsed_keys = bundle.parse_keys(request)?;
    let mut set = IssuerSet::load(request)?;
    let mut warnings = Vec::new();

    let keys = parsed_keys
        .iter()
        .map(|key| set.add_key(request, key))
        .collect::<Result<Vec<_>, _>>()?;
    let issuers = bundle
        .certificates
        .iter()
        .map(|der| set.add_issuer(request, der))
        .collect::<Result<Vec<_>, _>>()?;

    for added in issuers.iter().filter(|added| added.is_new) {
        keep_revoked(request, &mut set, &added.id)?;
    }

    let mapping: BTreeMap<_, _> = issuers
        .iter()
        .filter_map(|added| Some((&added.id, set.issuers.get(&added.id)?.key_id.clone())))
        .collect();
    let has_key = |added: &&Added| mapping.get(&added.id).is_some_and(|key| !key.is_empty());
    let signers: Vec<_> = issuers
        .iter()
        .filter(|added| added.is_new)
        .filter(has_key)
        .collect();
    match signers[..] {
        [only] if set.config.default_follows_latest_issuer => {
            set.config.default_issuer.clone_from(&only.id);
        }
        [_, _, ..] => warnings.push("several imported issuers have a key; check config/issuers"),
        _ => {}
    }

    if !issuers.is_empty() && !issuers.iter().any(|added| has_key(&added)) {
        warnings.push("the mount has no private key for these certificates, so they cannot sign");
    }
    warnings.extend(import_crls(request, &mut set, (field, &bundle.crls))?);

    set.save(request)?;

    // Vault reports an empty list as null.
    let ids = |all: &[Added], is_new: bool| {
        let ids: Vec<_> = all
            .iter()
            .filter(|added| added.is_new == is_new)
            .map(|added| added.id.clone())
            .collect();
        Some(ids).filter(|ids| !ids.is_empty())
    };
    let data = json!({
        "imported_issuers": ids(&issuers, true),
        "existing_issuers": ids(&issuers, false),
        "imported_keys": ids(&keys, true),
        "existing_keys": ids(&keys, false),
        "mapping": mapping,
    });
    Ok(output::reply(
        data,
        warnings.into_iter().map(str::to_owned).collect(),
    ))
}

fn import_key(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let bundle = Bundle::read(request, &BUNDLE)?;
    let parsed_keys = bundle.parse_keys(request)?;
    let ([key], [], []) = (&parsed_keys[..], &bundle.certificates[..], &bundle.crls[..]) else {
        return Err(RequestError::argument(
            BUNDLE.name,
            "must contain one private key and nothing else",
        ));
    };

    let mut set = IssuerSet::load(request)?;
    let mut warnings = Vec::new();
    let Added { id, is_new } = set.add_key(request, key)?;
    if is_new {
        let name = keys::new_name(request, &set.config)?;
        set.config.keys.insert(id.clone(), name);
    } else {
        warnings.push("the mount already has this key, and its name was not changed".to_owned());
    }

    set.save(request)?;
    Ok(output::reply(
        keys::describe(&set.config, &id, key)?,
        warnings,
    ))
}

//! Generates root CAs, and CSRs for intermediate CAs.

use serde_json::json;
use tenure_core::request_error::RequestError;

use super::{
    asn1::{self, SET, constructed, element, sequence},
    ca_request::{self, CERTIFICATE_FIELDS, CSR_FIELDS},
    certificate::EXTENSION_REQUEST,
    csr,
    extensions::{ExtensionList, USAGE_FIELDS, Usages},
    issuer_set::{IssuerSet, check_name},
    issuers::ISSUER_NAME,
    keys::{self, EXTERNAL_KEYS, KEY_BITS, KEY_NAME, KEY_TYPE},
    names::Names,
    output::{self, Output},
    private_key::KeyPair,
    signature_options::SignatureOptions,
    signer::{Template, new_serial},
    store::{DEFAULT, NO_SUCH_KEY},
    validity::Validity,
};
use crate::{
    backend::{Endpoint, EndpointHandler, Reply, Verb},
    fields::{Field, FieldKind},
    join::joined,
    request::Request,
    unsupported::Unsupported,
};

const KEY_REF: Field = Field::new(
    "key_ref",
    FieldKind::Text,
    "The name or ID of the key, for the type `existing`.",
)
.default(r#""default""#);
const ADD_BASIC_CONSTRAINTS: Field = Field::new(
    "add_basic_constraints",
    FieldKind::Bool,
    "Request `CA:TRUE` in the CSR, as Active Directory Certificate Services requires.",
);
const KEY_FIELDS: &[Field] = &[KEY_TYPE, KEY_BITS, KEY_NAME, KEY_REF];
const ROOT_FIELDS: &[Field] = joined!(Field, &[CERTIFICATE_FIELDS, KEY_FIELDS, &[ISSUER_NAME]]);
const INTERMEDIATE_FIELDS: &[Field] =
    joined!(Field, &[CSR_FIELDS, KEY_FIELDS, &[ADD_BASIC_CONSTRAINTS]]);
/// The name that `root/rotate` gives the new root, and that `root/replace` looks for.
const NEXT: &str = "next";

const fn root(path: &'static str, run: EndpointHandler, help: &'static str) -> Endpoint {
    Endpoint {
        fields: ROOT_FIELDS,
        unsupported: &[EXTERNAL_KEYS],
        ..Endpoint::new(Verb::Write, path, run, help).with_shown_once(&["private_key"])
    }
}

const UNSUPPORTED_IN_CSR: &[Unsupported] = &[
    EXTERNAL_KEYS,
    // The signing CA chooses the lifetime.
    Unsupported::ignored(&["ttl", "not_after", "not_before"]),
    Unsupported::ignored(&["not_before_duration"]).with_default("30"),
    Unsupported::rejected(
        &["exported"],
        "the path selects whether the key is exported",
    ),
];

const fn intermediate(path: &'static str, help: &'static str) -> Endpoint {
    Endpoint {
        fields: INTERMEDIATE_FIELDS,
        unsupported: UNSUPPORTED_IN_CSR,
        ..Endpoint::new(Verb::Write, path, generate_csr, help).with_shown_once(&["private_key"])
    }
}

pub(super) const ENDPOINTS: &[Endpoint] = &[
    root(
        "root/generate/{type}",
        |request| generate_root(request, ""),
        "Generate a self-signed root CA. The type `internal` generates a key, `exported` also \
         returns it, and `existing` uses `key_ref`.",
    ),
    root(
        "issuers/generate/root/{type}",
        |request| generate_root(request, ""),
        "The same as `root/generate`.",
    ),
    root(
        "root/rotate/{type}",
        |request| generate_root(request, NEXT),
        "Like `root/generate`, but name the issuer `next` by default, for `root/replace`.",
    ),
    intermediate(
        "intermediate/generate/{type}",
        "Generate a CSR for an intermediate CA. The types are those of `root/generate`.",
    ),
    intermediate(
        "issuers/generate/intermediate/{type}",
        "The same as `intermediate/generate`.",
    ),
    intermediate(
        "intermediate/cross-sign",
        "Generate a CSR for an existing key, so that another CA can cross-sign it.",
    ),
];

/// The key of the new CA.
struct CaKey {
    id: String,
    pair: KeyPair,
    is_exported: bool,
}

impl CaKey {
    /// Generates the key or looks it up, as the type in the path says.
    fn obtain(request: &mut Request<'_>, set: &mut IssuerSet) -> Result<Self, RequestError> {
        let kind = request.segment("type");
        let reference = request.text(&KEY_REF)?.filter(|text| !text.is_empty());
        let reference = reference.as_deref().unwrap_or(DEFAULT);
        let (id, pair) = match kind {
            "internal" | "exported" if reference != DEFAULT => {
                return Err(RequestError::argument(
                    KEY_REF.name,
                    "requires the type existing",
                ));
            }
            "internal" | "exported" => keys::add_generated(request, set)?,
            // The path of cross-sign has no type.
            "existing" | "" => existing_key(request, set, reference)?,
            _ => {
                return Err(RequestError::argument(
                    "type",
                    "must be internal, exported or existing",
                ));
            }
        };

        Ok(Self {
            id,
            pair,
            is_exported: kind == "exported",
        })
    }

    fn exported(&self) -> Option<&KeyPair> {
        self.is_exported.then_some(&self.pair)
    }
}

fn existing_key(
    request: &Request<'_>,
    set: &IssuerSet,
    reference: &str,
) -> Result<(String, KeyPair), RequestError> {
    let (id, key) = set
        .config
        .key_id(reference)
        .and_then(|id| set.keys.get_key_value(id))
        .ok_or_else(|| RequestError::argument(KEY_REF.name, NO_SUCH_KEY.message))?;

    let kind = key.public_key()?.kind;
    let differs = |field: &Field, actual: &str| {
        let given = request.text(field)?.unwrap_or_default();
        if given.is_empty() || given == "0" || given == actual {
            Ok(())
        } else {
            Err(RequestError::argument(
                field.name,
                "differs from that of the existing key",
            ))
        }
    };
    differs(&KEY_TYPE, kind.name())?;
    differs(&KEY_BITS, &kind.bits().to_string())?;
    differs(
        &KEY_NAME,
        set.config.keys.get(id).map_or("", String::as_str),
    )?;

    Ok((id.clone(), key.clone()))
}

fn generate_root(request: &mut Request<'_>, default_name: &str) -> Result<Reply, RequestError> {
    let mut set = IssuerSet::load(request)?;
    let mut warnings = Vec::new();

    let mut name = request.text(&ISSUER_NAME)?.unwrap_or_default();
    if name.is_empty() && set.config.issuer_id(default_name).is_none() {
        default_name.clone_into(&mut name);
    }
    check_name(&set.config.issuers, ISSUER_NAME.name, ("", &name))?;

    let mut extensions = ExtensionList::default();
    extensions.set_usages(&Usages::read_for_ca(request, &mut warnings)?);
    ca_request::add_constraints(request, None, &mut extensions)?;
    let subject = ca_request::subject(request, Names::read(request)?, &mut extensions)?;
    warnings.extend(ca_request::subject_warning(&subject));
    let validity = Validity::for_ca(request, &mut warnings)?;
    let options = SignatureOptions::read(request)?;

    match set.config.urls.filled(&set.config, "") {
        Some(urls) => extensions.set_urls(&urls),
        None => warnings.push(
            "the root names no URLs, because their templates use the issuer ID or a missing \
             cluster path"
                .to_owned(),
        ),
    }

    let key = CaKey::obtain(request, &mut set)?;
    let key_id = key.pair.public_key()?.id();
    extensions.set_key_id(&key_id);
    extensions.set_authority_key_id(Some(&key_id));

    let template = Template {
        serial: new_serial(request),
        subject: &subject,
        public_key: &key.pair.public,
        validity,
        extensions,
    };
    let algorithm = options.algorithm(&key.pair)?;
    let der = template.sign(request, &subject, &key.pair, algorithm)?;

    let id = set.add_issuer(request, &der)?.id;
    set.config.issuers.insert(id.clone(), name.clone());
    if let Some(issuer) = set.issuers.get_mut(&id) {
        algorithm
            .name()
            .clone_into(&mut issuer.revocation_signature_algorithm);
    }
    if set.config.default_follows_latest_issuer {
        set.config.default_issuer.clone_from(&id);
    }

    set.save(request)?;
    template.store(request, &id, &der)?;

    let output = Output::read(request)?;
    let mut data = json!({
        "serial_number": template.serial.to_string(),
        "expiration": validity.not_after,
        "issuing_ca": output.certificate(&der),
        "issuer_id": id,
        "issuer_name": name,
        "key_id": key.id,
        "key_name": set.config.keys.get(&key.id),
    });
    output.insert(
        &mut data,
        ("certificate", output.certificate(&der)),
        key.exported(),
        &[],
    )?;
    Ok(output::reply(data, warnings))
}

fn generate_csr(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut set = IssuerSet::load(request)?;
    let mut warnings = Vec::new();

    let mut extensions = ExtensionList::default();
    let subject = ca_request::subject(request, Names::read(request)?, &mut extensions)?;
    if request.boolean(&ADD_BASIC_CONSTRAINTS)?.unwrap_or(false) {
        extensions.set_ca(None);
    }
    let is_given = |field: &Field| {
        request
            .string_list(field)
            .is_ok_and(|list| list.is_some_and(|list| !list.is_empty()))
    };
    if USAGE_FIELDS.iter().any(is_given) {
        extensions.set_usages(&Usages::read_for_ca(request, &mut warnings)?);
    }

    let options = SignatureOptions::read(request)?;

    let key = CaKey::obtain(request, &mut set)?;
    let attribute = extensions.encode().map(|extensions| {
        sequence(&[&asn1::oid(&EXTENSION_REQUEST), &element(SET, &[extensions])])
    });
    let attributes = element(constructed(0), attribute.as_slice());
    let body = sequence(&[
        &asn1::integer(&[0]),
        &subject,
        &key.pair.public,
        &attributes,
    ]);

    let der = key
        .pair
        .sign_structure(request, options.algorithm(&key.pair)?, &body)?;
    set.save(request)?;

    let output = Output::read(request)?;
    let mut data = json!({"key_id": key.id});
    output.insert(
        &mut data,
        ("csr", output.encode(csr::LABEL, &der)),
        key.exported(),
        &[],
    )?;
    Ok(output::reply(data, warnings))
}

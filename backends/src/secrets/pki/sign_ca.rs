//! Signs the certificates of other CAs.

use der::oid::db::rfc5280;
use serde_json::json;
use tenure_core::request_error::RequestError;

use super::{
    ca_request::{self, CERTIFICATE_FIELDS},
    certificate::Certificate,
    csr::{self, CSR},
    extensions::{ExtensionList, Usages},
    import::Bundle,
    issuers::{ISSUER_REF, requested_reference},
    names::Names,
    output::{self, Output},
    public_key::PublicKey,
    signature_options::SignatureOptions,
    signer::{Signer, Template, new_serial},
    store::{Config, MALFORMED},
    validity::Validity,
};
use crate::{
    backend::{Endpoint, EndpointAuth, Reply, Verb},
    fields::{Field, FieldKind},
    join::joined,
    request::Request,
    unsupported::Unsupported,
};

const USE_CSR_VALUES: Field = Field::new(
    "use_csr_values",
    FieldKind::Bool,
    "Take the subject and the extensions from the CSR, instead of from the request.",
);
const SKID: Field = Field::new(
    "skid",
    FieldKind::Text,
    "The subject key identifier in hexadecimal. Defaults to the SHA-1 hash of the key.",
);
const ENFORCE_NOT_AFTER: Field = Field::new(
    "enforce_leaf_not_after_behavior",
    FieldKind::Bool,
    "Apply the issuer's `leaf_not_after_behavior` as it applies to a leaf.",
);
const INTERMEDIATE_FIELDS: &[Field] = joined!(
    Field,
    &[
        &[CSR, USE_CSR_VALUES],
        CERTIFICATE_FIELDS,
        &[SKID, ENFORCE_NOT_AFTER]
    ]
);
// Secret, because a PEM bundle has the private key next to the certificate.
const CERTIFICATE: Field = Field::new(
    "certificate",
    FieldKind::Text,
    "The self-issued CA certificate, in PEM.",
)
.required()
.secret()
.multiline()
.unmasked();
const MATCH_ALGORITHMS: Field = Field::new(
    "require_matching_certificate_algorithms",
    FieldKind::Bool,
    "Reject a certificate whose type of key differs from the issuer's.",
);

/// Signing adds no issuer to this mount.
const UNSUPPORTED: &[Unsupported] = &[Unsupported::ignored(&["issuer_name"])];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: joined!(Field, &[INTERMEDIATE_FIELDS, &[ISSUER_REF]]),
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Write,
            "root/sign-intermediate",
            sign_intermediate,
            "Sign a CSR as an intermediate CA.",
        )
    },
    Endpoint {
        fields: INTERMEDIATE_FIELDS,
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Write,
            "issuer/{issuer_ref}/sign-intermediate",
            sign_intermediate,
            "Like `root/sign-intermediate`, with this issuer.",
        )
    },
    Endpoint {
        caller: EndpointAuth::Sudo,
        fields: &[CERTIFICATE, MATCH_ALGORITHMS, ISSUER_REF],
        ..Endpoint::new(
            Verb::Write,
            "root/sign-self-issued",
            sign_self_issued,
            "Cross-sign another root. The result keeps its serial number, validity and extensions, \
             and is not stored.",
        )
    },
    Endpoint {
        fields: &[CERTIFICATE, MATCH_ALGORITHMS],
        ..Endpoint::new(
            Verb::Write,
            "issuer/{issuer_ref}/sign-self-issued",
            sign_self_issued,
            "Like `root/sign-self-issued`, with this issuer.",
        )
    },
];

/// Returns the longest path length that the signer's CA certificates can have, if it is limited.
fn remaining_path_length(signer: &Signer<'_>) -> Result<Option<u64>, RequestError> {
    match signer.certificate.extensions.path_length() {
        Some(0) => Err(RequestError::invalid(
            "the issuer cannot sign other CAs, because its max_path_length is 0",
        )),
        length => Ok(length.map(|length| length - 1)),
    }
}

fn sign_intermediate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let mut warnings = Vec::new();
    let issuer = config.issuer(request, &requested_reference(request)?)?;
    let signer = Signer::new(request, &config, &issuer)?;
    let der = csr::read(request)?;
    let (csr, key) = csr::verify(&der)?;

    let mut extensions = ExtensionList::default();
    extensions.set_usages(&Usages::read_for_ca(request, &mut warnings)?);
    extensions.set_key_id(&key.id());

    let subject = if request.boolean(&USE_CSR_VALUES)?.unwrap_or(false) {
        csr.copy_extensions(request, &mut extensions)?;
        csr.subject.to_vec()
    } else {
        let mut names = Names::read(request)?;
        let from_csr = csr.subject_names()?;
        if names.common_name.is_empty() {
            names.common_name = from_csr.common_name;
        }
        if names.serial_number.is_empty() {
            names.serial_number = from_csr.serial_number;
        }
        ca_request::subject(request, names, &mut extensions)?
    };
    warnings.extend(ca_request::subject_warning(&subject));
    ca_request::add_constraints(request, remaining_path_length(&signer)?, &mut extensions)?;

    let key_id = request
        .text(&SKID)?
        .unwrap_or_default()
        .replace([':', '-', ' '], "");
    match hex::decode(key_id) {
        Ok(id) if id.is_empty() => {}
        Ok(id) => extensions.set_key_id(&id),
        Err(_) => return Err(RequestError::argument(SKID.name, "must be hexadecimal")),
    }

    let is_enforced = request.boolean(&ENFORCE_NOT_AFTER)?.unwrap_or(false);
    let behavior = match issuer.leaf_not_after_behavior.as_str() {
        "err" if !is_enforced => "truncate",
        behavior => behavior,
    };
    let validity = Validity::for_ca(request, &mut warnings)?;

    let mut template = Template {
        serial: new_serial(request),
        subject: &subject,
        public_key: csr.public_key,
        validity: signer.limit(validity, behavior, &mut warnings)?,
        extensions,
    };
    let signed = signer.sign(request, &mut template, SignatureOptions::read(request)?)?;
    template.store(request, &issuer.id, &signed)?;

    let output = Output::read(request)?;
    let certificate = output.certificate(&signed);
    let parents = issuer.ca_chain(request)?;
    let parents: Vec<_> = parents.iter().map(|der| output.certificate(der)).collect();
    let mut data = json!({
        "serial_number": template.serial.to_string(),
        "expiration": template.validity.not_after,
        "issuing_ca": parents.first(),
        "ca_chain": ([&certificate].into_iter().chain(&parents).collect::<Vec<_>>()),
    });
    output.insert(&mut data, ("certificate", certificate), None, &parents)?;
    Ok(output::reply(data, warnings))
}

fn sign_self_issued(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let invalid = |problem: &str| RequestError::argument(CERTIFICATE.name, problem);
    let bundle = Bundle::read(request, &CERTIFICATE)?;
    let [der] = bundle.certificates.as_slice() else {
        return Err(invalid("must contain exactly one certificate"));
    };
    let original = Certificate::parse(der).ok_or(MALFORMED)?;
    if original.issuer != original.subject {
        return Err(invalid("is not self-issued"));
    }

    let config = Config::load(request)?;
    let issuer = config.issuer(request, &requested_reference(request)?)?;
    let signer = Signer::new(request, &config, &issuer)?;
    remaining_path_length(&signer)?;
    let key_type = PublicKey::parse(original.public_key).map(|key| key.kind.name());
    if request.boolean(&MATCH_ALGORITHMS)?.unwrap_or(false)
        && key_type != Some(signer.key.public_key()?.kind.name())
    {
        return Err(invalid("its type of key differs from the issuer's"));
    }

    let mut extensions = ExtensionList::default();
    // The original's URLs describe its previous issuer.
    extensions.copy(&original.extensions, &rfc5280::ID_PE_AUTHORITY_INFO_ACCESS);
    extensions.remove(&rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS);
    extensions.remove(&rfc5280::ID_CE_FRESHEST_CRL);

    let mut template = Template {
        serial: original.serial.clone(),
        subject: original.subject,
        public_key: original.public_key,
        validity: Validity {
            not_before: original
                .not_before
                .ok_or_else(|| invalid("has a malformed start time"))?,
            not_after: original.not_after,
        },
        extensions,
    };
    let signed = signer.sign(
        request,
        &mut template,
        SignatureOptions::from_identifier(original.signed.algorithm),
    )?;

    let output = Output::default();
    let data = json!({
        "certificate": output.certificate(&signed),
        "issuing_ca": output.certificate(&issuer.certificate),
    });
    Ok(Reply::json(data.to_string()))
}

//! Signs CRLs whose entries the caller supplies, for a CA that is shared with other systems.
//! Nothing is stored, and the mount's own CRLs do not change.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine, engine::general_purpose::STANDARD};
use der::{asn1::ObjectIdentifier, oid::db::rfc5280};
use serde_json::json;
use tenure_core::{request_error::RequestError, types::UnixMillis};

use super::crl::{CrlHeader, CrlSigner, PEM_LABEL};
use crate::{
    Content,
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    json::{self as text, Object},
    request::Request,
    secrets::pki::{
        asn1::{self, SEQUENCE, element, sequence},
        pem,
        serial::Serial,
        store::{Config, Issuer},
    },
    unknown::reject_unknown,
    x509::crl::Crl,
};

const CRL_NUMBER: Field = Field::new("crl_number", FieldKind::Number, "The number of the CRL.");
const BASE_NUMBER: Field = Field::new(
    "delta_crl_base_number",
    FieldKind::Text,
    "Make a delta CRL, based on the complete CRL with this number. Default: -1, for none.",
);
const NEXT_UPDATE: Field = Field::new(
    "next_update",
    FieldKind::Duration,
    "How long the CRL is valid. Default: 72h.",
);
const FORMAT: Field = Field::new(
    "format",
    FieldKind::Choice(&["pem", "der"]),
    "The format of the CRL: PEM, or DER in base64. Default: pem.",
);
const CRLS: Field = Field::new(
    "crls",
    FieldKind::Statements,
    "The CRLs to combine, in PEM. The issuer's key must have signed them.",
)
.holds(Content::KeyFile);
const REVOKED_CERTS: Field = Field::new(
    "revoked_certs",
    FieldKind::Objects,
    "The entries, each with `serial_number`, `revocation_time` and optionally `extensions`.",
);
const EXTENSIONS: Field = Field::new(
    "extensions",
    FieldKind::Objects,
    "Further extensions of the CRL, each with `id`, `critical` and `value` in base64.",
);

const ENTRY_MEMBERS: &[Field] = &[
    Field::new("serial_number", FieldKind::Text, ""),
    Field::new("revocation_time", FieldKind::Text, ""),
    EXTENSIONS,
];
const EXTENSION_MEMBERS: &[Field] = &[
    Field::new("id", FieldKind::Text, ""),
    Field::new("critical", FieldKind::Bool, ""),
    Field::new("value", FieldKind::Text, ""),
];

/// The extensions that the signer adds.
const RESERVED: [ObjectIdentifier; 3] = [
    rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER,
    rfc5280::ID_CE_CRL_NUMBER,
    rfc5280::ID_CE_DELTA_CRL_INDICATOR,
];

pub(in crate::secrets::pki) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: &[CRL_NUMBER, BASE_NUMBER, NEXT_UPDATE, FORMAT, CRLS],
        ..Endpoint::new(
            Verb::Write,
            "issuer/{issuer_ref}/resign-crls",
            combine,
            "Combine CRLs of this issuer into one, and sign it.",
        )
    },
    Endpoint {
        fields: &[
            CRL_NUMBER,
            BASE_NUMBER,
            NEXT_UPDATE,
            FORMAT,
            REVOKED_CERTS,
            EXTENSIONS,
        ],
        ..Endpoint::new(
            Verb::Write,
            "issuer/{issuer_ref}/sign-revocation-list",
            sign_list,
            "Sign a CRL with the given entries.",
        )
    },
];

fn issuer(request: &Request<'_>) -> Result<Issuer, RequestError> {
    Config::load(request)?.issuer(request, request.segment("issuer_ref"))
}

fn sign(
    request: &Request<'_>,
    issuer: &Issuer,
    entries: &[&[u8]],
    extensions: Vec<u8>,
) -> Result<Reply, RequestError> {
    let lifetime = match request.duration(&NEXT_UPDATE)?.map(|ttl| ttl.as_seconds()) {
        Some(0) => {
            return Err(RequestError::argument(
                NEXT_UPDATE.name,
                "must be greater than zero",
            ));
        }
        lifetime => lifetime.unwrap_or(72 * 3_600),
    };

    let base_number = request
        .text(&BASE_NUMBER)?
        .filter(|number| !matches!(number.as_str(), "" | "-1"));
    let base_number = base_number.map(|number| number.parse()).transpose();
    let now = request.context.now.as_seconds();
    let header = CrlHeader {
        number: request.number(&CRL_NUMBER)?.unwrap_or_default(),
        base_number: base_number
            .map_err(|_| RequestError::argument(BASE_NUMBER.name, "must be -1 or greater"))?,
        this_update: now,
        next_update: now + lifetime,
        extensions,
    };

    let signer = CrlSigner::new(request, issuer)?;
    let body = signer.encode(&header, entries)?;
    let der = signer.assemble(&body, &signer.sign(request, &body)?);

    let crl = match request.text(&FORMAT)?.as_deref() {
        Some("der") => STANDARD.encode(der),
        _ => pem::encode_file(PEM_LABEL, &der),
    };
    Ok(Reply::json(json!({ "crl": crl }).to_string()))
}

fn combine(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let issuer = issuer(request)?;
    let invalid = |problem| RequestError::argument(CRLS.name, problem);
    let malformed = || invalid("must be one or more CRLs in PEM");
    let texts = request.statements(&CRLS)?.unwrap_or_default();
    let blocks = pem::decode(&texts.join("\n"))
        .ok()
        .filter(|blocks| !blocks.is_empty());
    let blocks = blocks.ok_or_else(malformed)?;

    let mut earliest = BTreeMap::new();
    for block in &blocks {
        let crl = Crl::parse(&block.der).ok_or_else(malformed)?;
        if !crl.signed.is_signed_by(issuer.parse()?.public_key) {
            return Err(invalid("a CRL was not signed by this issuer"));
        }
        for entry in crl.entries {
            let found = (entry.revoked_at.ok_or_else(malformed)?, entry.der);
            let known = earliest.entry(entry.serial.der).or_insert(found);
            *known = found.min(*known);
        }
    }

    let entries: Vec<_> = earliest.into_values().map(|(_, der)| der).collect();
    sign(request, &issuer, &entries, Vec::new())
}

fn scalar(object: &Object<'_>, name: &str) -> Option<String> {
    text::scalar(object.get(name)?).map(|value| value.into_owned())
}

/// Encodes and concatenates extensions. Returns `None` if one is malformed, reserved or repeated.
fn encode_extensions(objects: &[&str]) -> Option<Vec<u8>> {
    let mut seen = RESERVED.to_vec();
    let mut der = Vec::new();
    for object in objects {
        let object = text::inner_object(object)?;
        let id = ObjectIdentifier::new(&scalar(&object, "id")?).ok();
        let id = id.filter(|id| !seen.contains(id))?;
        let is_critical = match scalar(&object, "critical").filter(|flag| !flag.is_empty()) {
            Some(flag) => text::boolean(&flag)?,
            None => false,
        };
        let value = text::base64(&scalar(&object, "value")?)?;
        der.extend(asn1::extension(&id, is_critical, &value));
        seen.push(id);
    }
    Some(der)
}

/// Returns the serial number and encoding of an entry, or what is wrong with it.
fn encode_entry(object: &str) -> Result<(Serial, Vec<u8>), &'static str> {
    let object = text::inner_object(object).unwrap_or_default();
    let serial = scalar(&object, "serial_number").and_then(|serial| Serial::parse(&serial));
    let serial = serial.ok_or("serial_number must be hexadecimal bytes")?;

    let seconds = scalar(&object, "revocation_time").and_then(|time| {
        UnixMillis::from_rfc3339(&time)
            .map(UnixMillis::as_seconds)
            .or_else(|| time.parse().ok())
    });
    let time = seconds.and_then(asn1::time);
    let time = time.ok_or("revocation_time must be Unix seconds or an RFC 3339 time")?;

    let extensions = match object.get("extensions").copied() {
        None | Some("null" | "\"\"") => Some(Vec::new()),
        Some(list) => text::items(list).and_then(|items| encode_extensions(&items)),
    };
    let extensions = match extensions.ok_or("an extension is malformed, reserved or repeated")? {
        none if none.is_empty() => none,
        extensions => element(SEQUENCE, &[extensions]),
    };

    let der = sequence(&[&asn1::integer(serial.as_bytes()), &time, &extensions]);
    Ok((serial, der))
}

/// Rejects unknown members of entries or extensions, and of the extensions within them.
fn check_members(objects: &[&str], members: &[Field]) -> Result<(), RequestError> {
    for object in objects
        .iter()
        .filter_map(|object| text::inner_object(object))
    {
        let sent = object.iter().map(|(name, value)| (&**name, *value));
        let unused = sent.filter(|(name, _)| !members.iter().any(|field| field.has_name(name)));
        reject_unknown("field", members, &[], unused)?;

        if let Some(extensions) = object
            .get(EXTENSIONS.name)
            .and_then(|list| text::items(list))
        {
            check_members(&extensions, EXTENSION_MEMBERS)?;
        }
    }
    Ok(())
}

fn sign_list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let issuer = issuer(request)?;
    let revoked = request.objects(&REVOKED_CERTS)?.unwrap_or_default();
    let extensions = request.objects(&EXTENSIONS)?.unwrap_or_default();
    check_members(&revoked, ENTRY_MEMBERS)?;
    check_members(&extensions, EXTENSION_MEMBERS)?;

    let mut serials = BTreeSet::new();
    let mut entries = Vec::new();
    for object in revoked {
        let number = entries.len() + 1;
        let invalid = |problem: &str| {
            RequestError::argument(REVOKED_CERTS.name, format!("entry {number}: {problem}"))
        };
        let (serial, der) = encode_entry(object).map_err(invalid)?;
        if !serials.insert(serial) {
            return Err(invalid("an earlier entry has the same serial_number"));
        }
        entries.push(der);
    }

    let extensions = encode_extensions(&extensions);
    let problem = "each needs a distinct id that is not reserved, and a value in base64";
    let extensions = extensions.ok_or_else(|| RequestError::argument(EXTENSIONS.name, problem))?;

    let entries: Vec<_> = entries.iter().map(Vec::as_slice).collect();
    sign(request, &issuer, &entries, extensions)
}

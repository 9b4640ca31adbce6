//! The request fields that describe a CA certificate.

use tenure_core::request_error::RequestError;

use super::{
    constraints,
    extensions::{ExtensionList, USAGE_FIELDS},
    names::{self, Names, Organization},
    output,
    role::Role,
    signature_options::SIGNATURE_FIELDS,
    validity::{self, NOT_BEFORE_DURATION},
};
use crate::{
    Comparison,
    fields::{Field, FieldKind},
    join::joined,
    request::Request,
};

const ORGANIZATION_FIELDS: [Field; 7] = [
    Role::FIELD.country,
    Role::FIELD.province,
    Role::FIELD.locality,
    Role::FIELD.street_address,
    Role::FIELD.postal_code,
    Role::FIELD.organization,
    Role::FIELD.ou,
];
// Text, because it can be negative.
const MAX_PATH_LENGTH: Field = Field::new(
    "max_path_length",
    FieldKind::Text,
    "How many levels of CAs may follow this one, or -1 for no limit. Defaults to one less than its \
     issuer allows.",
)
.compared_as(Comparison::INTEGER)
.restricts();

/// The fields of a CA's certificate or CSR.
pub(super) const CSR_FIELDS: &[Field] = joined!(
    Field,
    &[
        names::FIELDS,
        &ORGANIZATION_FIELDS,
        USAGE_FIELDS,
        SIGNATURE_FIELDS,
        output::FIELDS
    ]
);
/// The fields of a CA's certificate.
pub(super) const CERTIFICATE_FIELDS: &[Field] = joined!(
    Field,
    &[
        CSR_FIELDS,
        validity::FIELDS,
        &[NOT_BEFORE_DURATION, MAX_PATH_LENGTH],
        constraints::FIELDS
    ]
);

/// Returns the encoded subject, and adds the SANs to `extensions`.
pub(super) fn subject(
    request: &Request<'_>,
    mut names: Names,
    extensions: &mut ExtensionList,
) -> Result<Vec<u8>, RequestError> {
    names.complete(request)?;

    let [
        country,
        province,
        locality,
        street_address,
        postal_code,
        organization,
        ou,
    ] = ORGANIZATION_FIELDS.map(|field| request.string_list(&field).map(Option::unwrap_or_default));
    let subject = names.subject(Organization {
        country: &country?,
        province: &province?,
        locality: &locality?,
        street_address: &street_address?,
        postal_code: &postal_code?,
        organization: &organization?,
        ou: &ou?,
    });

    extensions.set_alt_names(&subject, &names.alt.encode());
    Ok(subject)
}

/// Adds the basic constraints and name constraints. `inherited` is the path length that the issuer
/// leaves.
pub(super) fn add_constraints(
    request: &Request<'_>,
    inherited: Option<u64>,
    extensions: &mut ExtensionList,
) -> Result<(), RequestError> {
    let invalid = |problem: &str| RequestError::argument(MAX_PATH_LENGTH.name, problem);
    let written = request
        .text(&MAX_PATH_LENGTH)?
        .filter(|text| !text.is_empty());
    let length = match written.as_deref().map_or("-1", str::trim) {
        "-1" => inherited,
        text => Some(
            text.parse()
                .map_err(|_| invalid("must be a number, or -1 for no limit"))?,
        ),
    };
    if let Some(max) = inherited.filter(|_| length > inherited) {
        return Err(invalid(&format!("the issuer allows at most {max}")));
    }
    extensions.set_ca(length);
    constraints::add(request, extensions)
}

/// Returns a warning if a CA certificate has an empty subject.
pub(super) fn subject_warning(subject: &[u8]) -> Option<String> {
    let warning = "the CA has an empty subject, which most clients reject; set common_name";
    (subject == [super::asn1::SEQUENCE, 0]).then(|| warning.to_owned())
}

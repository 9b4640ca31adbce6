//! The extensions that come from settings: key usages and URLs.

use der::oid::db::rfc5280;
use tenure_core::request_error::RequestError;

use super::{
    asn1::{self, constructed, element, sequence},
    names::parse_entries,
    store::Urls,
};
pub(super) use crate::x509::extension_list::ExtensionList;
use crate::{
    Comparison,
    fields::{Field, FieldKind},
    request::Request,
    x509::{
        extension_list::{CERT_AND_CRL_SIGN, DIGITAL_SIGNATURE},
        name::URI,
    },
};

pub(super) const DEFAULT_KEY_USAGE: [&str; 3] =
    ["DigitalSignature", "KeyAgreement", "KeyEncipherment"];
/// The key usages, in the order of their bits.
const KEY_USAGES: [&str; 9] = [
    "DigitalSignature",
    "ContentCommitment",
    "KeyEncipherment",
    "DataEncipherment",
    "KeyAgreement",
    "CertSign",
    "CRLSign",
    "EncipherOnly",
    "DecipherOnly",
];
const EXTENDED_KEY_USAGES: [(&str, &str); 14] = [
    ("ServerAuth", "1.3.6.1.5.5.7.3.1"),
    ("ClientAuth", "1.3.6.1.5.5.7.3.2"),
    ("CodeSigning", "1.3.6.1.5.5.7.3.3"),
    ("EmailProtection", "1.3.6.1.5.5.7.3.4"),
    ("IPSECEndSystem", "1.3.6.1.5.5.7.3.5"),
    ("IPSECTunnel", "1.3.6.1.5.5.7.3.6"),
    ("IPSECUser", "1.3.6.1.5.5.7.3.7"),
    ("TimeStamping", "1.3.6.1.5.5.7.3.8"),
    ("OCSPSigning", "1.3.6.1.5.5.7.3.9"),
    ("MicrosoftServerGatedCrypto", "1.3.6.1.4.1.311.10.3.3"),
    ("NetscapeServerGatedCrypto", "2.16.840.1.113730.4.1"),
    ("MicrosoftCommercialCodeSigning", "1.3.6.1.4.1.311.2.1.22"),
    ("MicrosoftKernelCodeSigning", "1.3.6.1.4.1.311.61.1.1"),
    ("Any", "2.5.29.37.0"),
];

pub(super) const KEY_USAGE: Field = Field::new(
    "key_usage",
    FieldKind::StringList,
    "Key usages, such as `DigitalSignature`. A CA always has `CertSign` and `CRLSign`.",
)
.compared_as(Comparison::ANY_CASE)
.not_blank();
const EXT_KEY_USAGE: Field = Field::new(
    "ext_key_usage",
    FieldKind::StringList,
    "Extended key usages, such as `ServerAuth`.",
)
.compared_as(Comparison::ANY_CASE)
.not_blank();
const EXT_KEY_USAGE_OIDS: Field = Field::new(
    "ext_key_usage_oids",
    FieldKind::StringList,
    "Extended key usages, as OIDs.",
)
.compared_as(Comparison::OID)
.not_blank();
pub(super) const USAGE_FIELDS: &[Field] = &[KEY_USAGE, EXT_KEY_USAGE, EXT_KEY_USAGE_OIDS];

/// Key usages and extended key usages.
pub(super) struct Usages {
    /// The first usage is the highest bit.
    key: u16,
    /// Encoded object identifiers.
    extended: Vec<Vec<u8>>,
}

impl Usages {
    pub fn parse(
        key: &[String],
        extended: &[String],
        oids: &[String],
    ) -> Result<Self, RequestError> {
        let bit = |name: &str| {
            let index = KEY_USAGES
                .iter()
                .position(|known| known.eq_ignore_ascii_case(name));
            index.map(|index| DIGITAL_SIGNATURE >> index)
        };
        let expected =
            "a key usage, such as DigitalSignature, ContentCommitment or KeyEncipherment";
        let bits = parse_entries(KEY_USAGE.name, key, expected, bit)?;

        let expected = "an extended key usage, such as ServerAuth, ClientAuth or CodeSigning";
        let mut extended = parse_entries(EXT_KEY_USAGE.name, extended, expected, extended_usage)?;
        extended.extend(parse_entries(
            EXT_KEY_USAGE_OIDS.name,
            oids,
            "an OID",
            asn1::parse_oid,
        )?);

        Ok(Self {
            key: bits.into_iter().fold(0, |all, bit| all | bit),
            extended,
        })
    }

    /// Reads [`USAGE_FIELDS`].
    pub fn read(request: &Request<'_>, default_key_usage: &[&str]) -> Result<Self, RequestError> {
        let default = || default_key_usage.iter().map(ToString::to_string).collect();
        Self::parse(
            &request.string_list(&KEY_USAGE)?.unwrap_or_else(default),
            &request.string_list(&EXT_KEY_USAGE)?.unwrap_or_default(),
            &request
                .string_list(&EXT_KEY_USAGE_OIDS)?
                .unwrap_or_default(),
        )
    }

    /// Reads [`USAGE_FIELDS`] for a CA, whose key only signs.
    pub fn read_for_ca(
        request: &Request<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<Self, RequestError> {
        let mut usages = Self::read(request, &[])?;
        if usages.key & !(DIGITAL_SIGNATURE | CERT_AND_CRL_SIGN) != 0 {
            let warning = "key_usage: a CA has only CertSign, CRLSign and DigitalSignature; the \
                           other usages were ignored";
            warnings.push(warning.to_owned());
        }
        usages.key = usages.key & DIGITAL_SIGNATURE | CERT_AND_CRL_SIGN;
        Ok(usages)
    }

    /// Adds extended key usages by name, before the others.
    pub fn prepend<'n>(&mut self, names: impl Iterator<Item = &'n str>) {
        self.extended.splice(..0, names.filter_map(extended_usage));
    }
}

fn extended_usage(name: &str) -> Option<Vec<u8>> {
    let mut known = EXTENDED_KEY_USAGES.iter();
    asn1::parse_oid(known.find(|(known, _)| known.eq_ignore_ascii_case(name))?.1)
}

impl ExtensionList {
    pub(super) fn set_usages(&mut self, usages: &Usages) {
        self.set_key_usage(usages.key);
        let mut extended = Vec::new();
        for usage in &usages.extended {
            if !extended.contains(usage) {
                extended.push(usage.clone());
            }
        }
        // RFC 3161 requires this of a time stamping authority.
        let is_critical =
            extended.len() == 1 && extended.first() == extended_usage("TimeStamping").as_ref();
        self.set_list(&rfc5280::ID_CE_EXT_KEY_USAGE, is_critical, &extended);
    }

    pub(super) fn set_urls(&mut self, urls: &Urls) {
        let ocsp = urls
            .ocsp_servers
            .iter()
            .map(|url| (rfc5280::ID_AD_OCSP, url));
        let issuers = urls.issuing_certificates.iter();
        let access: Vec<_> = ocsp
            .chain(issuers.map(|url| (rfc5280::ID_AD_CA_ISSUERS, url)))
            .map(|(method, url)| sequence(&[&asn1::oid(&method), &element(URI, &[url])]))
            .collect();
        self.set_list(&rfc5280::ID_PE_AUTHORITY_INFO_ACCESS, false, &access);

        for (id, urls) in [
            (
                rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
                &urls.crl_distribution_points,
            ),
            (
                rfc5280::ID_CE_FRESHEST_CRL,
                &urls.delta_crl_distribution_points,
            ),
        ] {
            self.set_list(&id, false, &distribution_points(urls));
        }
    }
}

/// Encodes a DistributionPoint for each URL.
pub(super) fn distribution_points(urls: &[String]) -> Vec<Vec<u8>> {
    let points = urls.iter().map(|url| {
        let full_name = element(constructed(0), &[element(URI, &[url])]);
        sequence(&[&element(constructed(0), &[full_name])])
    });
    points.collect()
}

//! Parses certificate revocation lists (RFC 5280, section 5.1) into slices of their encoding.
//! `x509-cert` cannot read version 1 CRLs, which `openssl ca -gencrl` writes by default.

use super::{
    asn1::{self, Element, GENERALIZED_TIME, INTEGER, SEQUENCE, UTC_TIME, constructed},
    certificate::{Extensions, Signed},
};

/// A CRL whose signature has not been verified. Times are in Unix seconds.
pub(crate) struct Crl<'a> {
    pub signed: Signed<'a>,
    /// The issuer's encoded name.
    pub issuer: &'a [u8],
    pub this_update: u64,
    pub next_update: Option<u64>,
    pub entries: Vec<CrlEntry<'a>>,
    pub extensions: Extensions<'a>,
}

/// A revoked certificate.
pub(crate) struct CrlEntry<'a> {
    /// The serial number, with its sign.
    pub serial: Element<'a>,
    /// Unix seconds, or `None` if the time is malformed.
    pub revoked_at: Option<u64>,
    /// The encoding of the whole entry.
    pub der: &'a [u8],
}

impl<'a> Crl<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let signed = Signed::parse(der)?;
        let mut fields = asn1::parse_sequence(signed.body)?.into_iter().peekable();
        let _version = fields.next_if(|field| field.tag == INTEGER);
        let _algorithm = fields.next()?;
        let issuer = fields.next()?;

        // Anything else that a CA signs, such as a certificate, has no time in this position.
        let this_update = fields.next()?.time()?;
        let next_update =
            match fields.next_if(|field| matches!(field.tag, UTC_TIME | GENERALIZED_TIME)) {
                Some(time) => Some(time.time()?),
                None => None,
            };

        let entries = match fields.next_if(|field| field.tag == SEQUENCE) {
            Some(list) => list.children(SEQUENCE)?,
            None => Vec::new(),
        };
        let extensions = match fields.collect::<Vec<_>>()[..] {
            [] => Extensions::default(),
            [list] => Extensions::parse(list.content_of(constructed(0))?)?,
            _ => return None,
        };

        Some(Self {
            signed,
            issuer: issuer.der,
            this_update,
            next_update,
            entries: entries
                .into_iter()
                .map(CrlEntry::parse)
                .collect::<Option<_>>()?,
            extensions,
        })
    }
}

impl<'a> CrlEntry<'a> {
    fn parse(entry: Element<'a>) -> Option<Self> {
        let fields = entry.children(SEQUENCE)?;
        Some(Self {
            serial: *fields.first().filter(|serial| serial.tag == INTEGER)?,
            revoked_at: fields.get(1).and_then(|time| time.time()),
            der: entry.der,
        })
    }
}

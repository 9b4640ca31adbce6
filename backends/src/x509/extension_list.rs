//! Encodes the extensions of a new certificate or CSR.

use der::{asn1::ObjectIdentifier, oid::db::rfc5280};

use super::{
    asn1::{self, BIT_STRING, OCTET_STRING, SEQUENCE, TRUE, element, sequence},
    certificate::Extensions,
};

pub(crate) const DIGITAL_SIGNATURE: u16 = 0x8000;
pub(crate) const CERT_AND_CRL_SIGN: u16 = 0x0600;

/// The extensions of a new certificate. Setting one replaces an earlier one of its type.
#[derive(Default)]
pub(crate) struct ExtensionList {
    /// The content of each object identifier, and the encoded extension.
    entries: Vec<(Vec<u8>, Vec<u8>)>,
}

impl ExtensionList {
    fn insert(&mut self, id: &[u8], der: Vec<u8>) {
        self.entries.retain(|(other, _)| other != id);
        self.entries.push((id.to_vec(), der));
    }

    pub fn remove(&mut self, id: &ObjectIdentifier) {
        self.entries.retain(|(other, _)| other != id.as_bytes());
    }

    pub fn set(&mut self, id: &ObjectIdentifier, is_critical: bool, value: &[u8]) {
        self.insert(id.as_bytes(), asn1::extension(id, is_critical, value));
    }

    /// Sets an extension whose value is a sequence, unless there are no items.
    pub fn set_list(&mut self, id: &ObjectIdentifier, is_critical: bool, items: &[Vec<u8>]) {
        if !items.is_empty() {
            self.set(id, is_critical, &element(SEQUENCE, items));
        }
    }

    /// Copies all extensions except those of one type.
    pub fn copy(&mut self, extensions: &Extensions<'_>, except: &ObjectIdentifier) {
        for extension in extensions
            .0
            .iter()
            .filter(|one| one.id != except.as_bytes())
        {
            self.insert(extension.id, extension.der.to_vec());
        }
    }

    /// Sets the key usages, unless there are none. The first usage is the highest bit.
    pub fn set_key_usage(&mut self, bits: u16) {
        if bits != 0 {
            // DER omits the trailing zero bits, and counts those that fill the last byte.
            let unused = u8::try_from(bits.trailing_zeros() % 8).unwrap_or_default();
            let bytes = bits.to_be_bytes();
            let bytes = bytes.strip_suffix(&[0]).unwrap_or(&bytes);
            let value = element(BIT_STRING, &[&[unused], bytes]);
            self.set(&rfc5280::ID_CE_KEY_USAGE, true, &value);
        }
    }

    pub fn set_not_ca(&mut self) {
        self.set(&rfc5280::ID_CE_BASIC_CONSTRAINTS, true, &sequence(&[]));
    }

    pub fn set_ca(&mut self, path_length: Option<u64>) {
        let length = path_length.map(|length| asn1::integer(&length.to_be_bytes()));
        let value = sequence(&[TRUE, &length.unwrap_or_default()]);
        self.set(&rfc5280::ID_CE_BASIC_CONSTRAINTS, true, &value);
    }

    pub fn set_key_id(&mut self, id: &[u8]) {
        let value = element(OCTET_STRING, &[id]);
        self.set(&rfc5280::ID_CE_SUBJECT_KEY_IDENTIFIER, false, &value);
    }

    pub fn set_authority_key_id(&mut self, id: Option<&[u8]>) {
        let extension = &rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER;
        match id {
            Some(id) => self.set_list(extension, false, &[element(asn1::primitive(0), &[id])]),
            None => self.remove(extension),
        }
    }

    /// Sets the encoded SANs. They are critical if the subject is empty.
    pub fn set_alt_names(&mut self, subject: &[u8], names: &[Vec<u8>]) {
        let is_critical = subject == [SEQUENCE, 0];
        self.set_list(&rfc5280::ID_CE_SUBJECT_ALT_NAME, is_critical, names);
    }

    /// Returns the encoded sequence, or `None` if it is empty.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let encoded: Vec<_> = self.entries.iter().map(|(_, der)| der).collect();
        (!encoded.is_empty()).then(|| element(SEQUENCE, &encoded))
    }
}

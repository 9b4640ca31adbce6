//! The parsers that [`crate::fuzz`] exposes.

use std::hint::black_box;

use serde_json::Value;

use super::{message::Message, payload, renewal::CertificateId};

pub(crate) fn verify_request(body: &[u8]) -> Option<Value> {
    let message = Message::from_json(&serde_json::from_slice(body).ok()?).ok()?;
    black_box((message.has_mac_of(b"key"), order_names(&message.payload)));

    let key = message.key().ok()??;
    message.is_signed_by(&key.key).then_some(message.payload)
}

pub(crate) fn order_names(object: &Value) -> Option<Vec<String>> {
    black_box((
        payload::contacts(object).is_ok(),
        payload::check_reason(object).is_ok(),
        payload::bytes(object, "csr").is_ok(),
        payload::text(object, "replaces")
            .and_then(CertificateId::parse)
            .is_ok(),
        Message::from_json(&object["externalAccountBinding"]).is_ok(),
    ));
    payload::order_names(object).ok()
}

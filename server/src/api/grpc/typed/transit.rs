//! `TransitService`: the cryptographic endpoints of the transit engine.

use serde_json::Value;
use tenure_proto::v1;

use super::{
    GenericCall, TypedCall,
    json::{RequestData, ResponseData},
    kv::Version,
    segment,
};
use crate::{error::Error, pipeline::CallResponse};

const TRANSIT: &str = "transit";

/// Implements a transit call from its endpoint, its request fields and its response fields. The
/// `Version` argument is the KV engine's version, which transit ignores.
macro_rules! transit_calls {
    ($($request:ident, |$call:ident| $endpoint:expr, $fields:expr,
        |$data:ident| $response:ident { $($name:ident: $value:expr),* $(,)? };)*) => {$(
        impl TypedCall for v1::$request {
            default_mount!(TRANSIT);

            fn translate(&self, _: Version) -> Result<GenericCall, Error> {
                let ($call, mount) = (self, self.mount());
                let write = v1::WriteRequest {
                    path: format!("{mount}/{}/{}", $endpoint, segment("key", &self.key)?),
                    data: $fields.encode(),
                    request_id: String::new(),
                };
                Ok(GenericCall::new(write, mount, TRANSIT))
            }

            fn respond(&self, response: CallResponse, _: Version) -> Result<Self::Answer, Error> {
                let response: v1::WriteResponse = response.into_message()?;
                let $data = ResponseData::parse(&response.data)?;
                Ok(v1::$response { $($name: $value,)* warnings: response.warnings })
            }
        }
    )*};
}

transit_calls! {
    EncryptRequest, |call| "encrypt",
        cipher_input(&call.context, &call.associated_data)
            .bytes("plaintext", &call.plaintext)
            .optional("key_version", call.key_version),
        |data| EncryptResponse {
            ciphertext: data.text("ciphertext")?,
            key_version: data.value("key_version")?,
        };
    DecryptRequest, |call| "decrypt",
        ciphertext(&call.ciphertext, &call.context, &call.associated_data),
        |data| DecryptResponse { plaintext: data.bytes("plaintext")? };
    RewrapCiphertextRequest, |call| "rewrap",
        ciphertext(&call.ciphertext, &call.context, &call.associated_data)
            .optional("key_version", call.key_version),
        |data| RewrapCiphertextResponse {
            ciphertext: data.text("ciphertext")?,
            key_version: data.value("key_version")?,
        };
    SignRequest, |call| "sign",
        with_options(input(&call.input, &call.context), call.options)?
            .optional("key_version", call.key_version),
        |data| SignResponse {
            signature: data.text("signature")?,
            key_version: data.value("key_version")?,
            public_key: data.bytes("public_key")?,
        };
    VerifyRequest, |call| "verify",
        with_options(input(&call.input, &call.context), call.options)?
            .optional("signature", call.signature.as_str())
            .optional("hmac", call.hmac.as_str()),
        |data| VerifyResponse { valid: data.value("valid")? };
    GenerateHmacRequest, |call| "hmac",
        input(&call.input, &[])
            .optional("key_version", call.key_version)
            .optional("algorithm", hash_algorithm(call.hash_algorithm)?),
        |data| GenerateHmacResponse { hmac: data.text("hmac")? };
    GenerateDataKeyRequest,
        |call| if call.ciphertext_only { "datakey/wrapped" } else { "datakey/plaintext" },
        cipher_input(&call.context, &call.associated_data)
            .optional("bits", call.bits)
            .optional("key_version", call.key_version),
        |data| GenerateDataKeyResponse {
            plaintext: data.bytes("plaintext")?,
            ciphertext: data.text("ciphertext")?,
            key_version: data.value("key_version")?,
        };
    BatchEncryptRequest, |call| "encrypt",
        batch(&call.items, plaintext_item)?.optional("key_version", call.key_version),
        |data| BatchEncryptResponse { results: results(&data, ciphertext_result)? };
    BatchDecryptRequest, |call| "decrypt",
        batch(&call.items, ciphertext_item)?,
        |data| BatchDecryptResponse { results: results(&data, plaintext_result)? };
    BatchRewrapCiphertextRequest, |call| "rewrap",
        batch(&call.items, ciphertext_item)?.optional("key_version", call.key_version),
        |data| BatchRewrapCiphertextResponse { results: results(&data, ciphertext_result)? };
    BatchSignRequest, |call| "sign",
        with_options(batch(&call.items, |item| input(&item.input, &item.context))?, call.options)?
            .optional("key_version", call.key_version),
        |data| BatchSignResponse { results: results(&data, sign_result)? };
    BatchVerifyRequest, |call| "verify",
        with_options(batch(&call.items, verify_item)?, call.options)?,
        |data| BatchVerifyResponse { results: results(&data, verify_result)? };
    BatchGenerateHmacRequest, |call| "hmac",
        batch(&call.items, |item| input(&item.input, &[]))?
            .optional("key_version", call.key_version)
            .optional("algorithm", hash_algorithm(call.hash_algorithm)?),
        |data| BatchGenerateHmacResponse { results: results(&data, hmac_result)? };
}

fn cipher_input(context: &[u8], associated_data: &[u8]) -> RequestData {
    RequestData::default()
        .optional_bytes("context", context)
        .optional_bytes("associated_data", associated_data)
}

fn ciphertext(ciphertext: &str, context: &[u8], associated_data: &[u8]) -> RequestData {
    cipher_input(context, associated_data).optional("ciphertext", ciphertext)
}

fn input(input: &[u8], context: &[u8]) -> RequestData {
    RequestData::default()
        .bytes("input", input)
        .optional_bytes("context", context)
}

fn plaintext_item(item: &v1::PlaintextItem) -> RequestData {
    cipher_input(&item.context, &item.associated_data).bytes("plaintext", &item.plaintext)
}

fn ciphertext_item(item: &v1::CiphertextItem) -> RequestData {
    ciphertext(&item.ciphertext, &item.context, &item.associated_data)
}

fn verify_item(item: &v1::VerifyItem) -> RequestData {
    input(&item.input, &item.context)
        .optional("signature", item.signature.as_str())
        .optional("hmac", item.hmac.as_str())
}

fn batch<T>(items: &[T], fields: fn(&T) -> RequestData) -> Result<RequestData, Error> {
    if items.is_empty() {
        return Err(Error::invalid_argument("items: must not be empty"));
    }
    let items: Vec<Value> = items.iter().map(|item| fields(item).into()).collect();
    Ok(RequestData::default().with("batch_input", items))
}

fn with_options(
    data: RequestData,
    options: Option<v1::SignatureOptions>,
) -> Result<RequestData, Error> {
    let options = options.unwrap_or_default();
    let mut data = data
        .optional("hash_algorithm", hash_algorithm(options.hash_algorithm)?)
        .optional("prehashed", options.prehashed);

    for (field, number, names) in [
        (
            "signature_algorithm",
            options.signature_algorithm,
            ["", "pss", "pkcs1v15"],
        ),
        (
            "marshaling_algorithm",
            options.marshaling_algorithm,
            ["", "asn1", "jws"],
        ),
        ("salt_length", options.salt_length, ["", "auto", "hash"]),
    ] {
        data = data.optional(field, enum_name(field, number, &names)?);
    }

    Ok(data)
}

fn hash_algorithm(number: i32) -> Result<&'static str, Error> {
    let names = [
        "", "sha2-224", "sha2-256", "sha2-384", "sha2-512", "sha3-256", "sha3-384", "sha3-512",
        "sha1",
    ];
    enum_name("hash_algorithm", number, &names)
}

/// Returns the engine's name for an enum value. `names` is indexed by the value's number.
fn enum_name(field: &str, number: i32, names: &[&'static str]) -> Result<&'static str, Error> {
    usize::try_from(number)
        .ok()
        .and_then(|index| names.get(index))
        .copied()
        .ok_or_else(|| Error::invalid_argument(format!("{field}: unknown value {number}")))
}

fn results<T>(
    data: &ResponseData<'_>,
    result: fn(&ResponseData<'_>) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    data.objects("batch_results")?.iter().map(result).collect()
}

fn ciphertext_result(data: &ResponseData<'_>) -> Result<v1::CiphertextResult, Error> {
    Ok(v1::CiphertextResult {
        error: data.text("error")?,
        ciphertext: data.text("ciphertext")?,
        key_version: data.value("key_version")?,
    })
}

fn plaintext_result(data: &ResponseData<'_>) -> Result<v1::PlaintextResult, Error> {
    Ok(v1::PlaintextResult {
        error: data.text("error")?,
        plaintext: data.bytes("plaintext")?,
    })
}

fn sign_result(data: &ResponseData<'_>) -> Result<v1::SignResult, Error> {
    Ok(v1::SignResult {
        error: data.text("error")?,
        signature: data.text("signature")?,
        key_version: data.value("key_version")?,
        public_key: data.bytes("public_key")?,
    })
}

fn verify_result(data: &ResponseData<'_>) -> Result<v1::VerifyResult, Error> {
    Ok(v1::VerifyResult {
        error: data.text("error")?,
        valid: data.value("valid")?,
    })
}

fn hmac_result(data: &ResponseData<'_>) -> Result<v1::HmacResult, Error> {
    Ok(v1::HmacResult {
        error: data.text("error")?,
        hmac: data.text("hmac")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_names_follow_the_enum() {
        for number in 1..20 {
            let expected = v1::HashAlgorithm::try_from(number).ok().map(|hash| {
                let name = hash.as_str_name().trim_start_matches("HASH_ALGORITHM_");
                name.to_lowercase().replace('_', "-")
            });
            assert_eq!(hash_algorithm(number).ok(), expected.as_deref());
        }
        assert!(hash_algorithm(-1).is_err());
    }
}

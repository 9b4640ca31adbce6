//! Reads a key share from a prompt, standard input, a file or (with a warning) an argument.

use base64::{Engine, engine::general_purpose::STANDARD};
use tenure_client::Secret;
use zeroize::Zeroizing;

use super::super::common::Context;
use crate::{
    failure::Failure,
    secret_input::{Source, prompt},
};

/// Reads a key share from `source`, or prompts for it if there is none.
pub(super) async fn read(
    source: Option<&str>,
    label: &str,
    context: &mut Context<'_>,
) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let key = match source {
        Some(source) => {
            let source = Source::parse(source, label)?;
            source.read(label, context.console).await?
        }
        None => prompt(label, context.console).await?,
    };
    decode(&key)
}

/// Checks that a status response includes the nonce. If key operations need no token, the server
/// hides the nonce from callers that are not authorized by one.
pub(super) fn require_nonce(nonce: String) -> Result<String, Failure> {
    if nonce.is_empty() {
        let message =
            "Error: the server does not reveal the nonce without a token; pass it with -nonce";
        return Err(Failure::local(message));
    }
    Ok(nonce)
}

/// Decodes a key share from hex or base64. Hex is tried first, because a base64 share is very
/// unlikely to contain only hex digits.
pub(super) fn decode(key: &Secret) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let text = key.expose();
    hex::decode(text)
        .or_else(|_| STANDARD.decode(text))
        .map(Zeroizing::new)
        .map_err(|_| Failure::local("Error: the unseal key is neither hex nor base64"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_hex_or_base64() {
        let share = [7_u8; 33];
        for text in [hex::encode(share), STANDARD.encode(share)] {
            assert_eq!(*decode(&Secret::new(text)).unwrap(), share.to_vec());
        }
        let failure = decode(&Secret::new("not a key: canary")).unwrap_err();
        assert!(!failure.message().unwrap().contains("canary"));
    }
}

//! Validates JWT identities against the trust list.

use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

use super::trust::{Subject, Trust, unix_time};

/// A JWT whose signature is not verified yet.
pub(super) struct Jwt<'a> {
    pub subject: Subject,
    header: Value,
    claims: Value,
    signed_text: &'a str,
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    /// Returns `None` if the token is malformed, or lacks a claim that a denial depends on.
    pub fn parse(token: &'a str) -> Option<Self> {
        let json = |text| serde_json::from_slice::<Value>(&decode(text)?).ok();
        let (signed_text, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed_text.split_once('.')?;
        let claims = json(claims)?;
        Some(Self {
            subject: Subject {
                spiffe_id: claims["sub"].as_str()?.to_owned(),
                entity_id: claims["vault"]["entity"]["id"].as_str()?.to_owned(),
                sequence: claims["vault"]["sequence"].as_u64()?,
            },
            header: json(header)?,
            claims,
            signed_text,
            signature: decode(signature)?,
        })
    }

    /// Returns the claims if the token is valid for `audience`, or else the reason.
    pub fn validate(&self, trust: &Trust, audience: &str) -> Result<&Value, &'static str> {
        let require = |holds: bool, problem| if holds { Ok(()) } else { Err(problem) };
        let mut keys = trust.jwt_authorities.iter();
        let key = keys.find(|key| key["kid"] == self.header["kid"]);
        let key = key.ok_or("its key is not in the bundle")?;
        self.verify(key)
            .ok_or("its signature or algorithm is invalid")?;

        let (claims, now) = (&self.claims, unix_time().as_secs());
        let path = self.subject.spiffe_id.strip_prefix(&trust.id);
        let is_member = path.is_some_and(|path| path.starts_with('/'));
        require(is_member, "its subject is in another trust domain")?;
        require(claims["exp"].as_u64() > Some(now), "it has expired")?;
        require(claims["nbf"].as_u64() <= Some(now), "it is not valid yet")?;
        let mut audiences = claims["aud"].as_array().into_iter().flatten();
        let is_recipient = audiences.any(|one| one == audience);
        require(is_recipient, "it is for another audience")?;
        require(!trust.denies(&self.subject), "its identity is denied")?;
        Ok(claims)
    }

    /// Verifies the signature. Each algorithm reads only the fields of its own key type.
    fn verify(&self, jwk: &Value) -> Option<()> {
        let message = self.signed_text.as_bytes();
        let field = |name: &str| decode(jwk[name].as_str()?);
        let rsa = |algorithm| {
            let (n, e) = (field("n")?, field("e")?);
            let key = RsaPublicKeyComponents { n, e };
            key.verify(algorithm, message, &self.signature).ok()
        };
        let ecdsa = |algorithm: &'static signature::EcdsaVerificationAlgorithm| {
            let point = [vec![4], field("x")?, field("y")?].concat();
            let key = UnparsedPublicKey::new(algorithm, point);
            key.verify(message, &self.signature).ok()
        };

        match self.header["alg"].as_str()? {
            "RS256" => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "ES256" => ecdsa(&signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => ecdsa(&signature::ECDSA_P384_SHA384_FIXED),
            "ES512" => ecdsa(&signature::ECDSA_P521_SHA512_FIXED),
            _ => None,
        }
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

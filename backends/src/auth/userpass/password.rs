//! Password hashing with Argon2id and a random salt per password. One hash takes about 50 ms and 19
//! MiB, with parameters from the OWASP Password Storage Cheat Sheet. Passwords themselves are never
//! stored.

use argon2::{Algorithm, Argon2, Params, Version};
use aws_lc_rs::{constant_time::verify_slices_are_equal, rand};
use prost::Message;
use tenure_core::{
    request_error::RequestError,
    state::{BackendRows, ReadError, Table},
    types::Secret,
};
use zeroize::Zeroizing;

use crate::{external_call::Computation, request::Request};

const MEMORY_KIB: u32 = 19 << 10;
const PASSES: u32 = 2;
const LANES: u32 = 1;
const SALT_BYTES: usize = 16;
const HASH_BYTES: usize = 32;

const HASH: Computation = Computation {
    name: "userpass: hash a password",
    run: hash,
};
const COMPARE: Computation = Computation {
    name: "userpass: compare a password",
    run: compare,
};

/// A password hash and its parameters. Does not implement `Debug` because the hash allows offline
/// guessing.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub(super) struct PasswordHash {
    #[prost(uint32, tag = "1")]
    memory_kib: u32,
    #[prost(uint32, tag = "2")]
    passes: u32,
    #[prost(bytes = "vec", tag = "3")]
    salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    hash: Vec<u8>,
}

impl PasswordHash {
    /// Hashes a new password.
    pub fn new(request: &Request<'_>, password: &Secret<String>) -> Result<Self, RequestError> {
        let password = Zeroizing::new(password.expose().as_bytes().to_vec());
        let hashed = Self::decode(request.compute(HASH, password)?);
        Ok(hashed.map_err(|_| ReadError::Malformed {
            table: BackendRows::NAME,
        })?)
    }

    /// Returns a hash that matches no password, and takes as long to verify as a real one.
    pub fn dummy() -> Self {
        Self {
            memory_kib: MEMORY_KIB,
            passes: PASSES,
            salt: vec![0; SALT_BYTES],
            hash: vec![0; HASH_BYTES],
        }
    }

    /// Returns whether `password` matches this hash.
    pub fn verify(
        &self,
        request: &Request<'_>,
        password: &Secret<String>,
    ) -> Result<bool, RequestError> {
        let mut input = self.encode_length_delimited_to_vec();
        input.extend_from_slice(password.expose().as_bytes());
        let same = request.compute(COMPARE, Zeroizing::new(input))?;
        Ok(same == [1])
    }

    fn compute(&self, password: &[u8]) -> Option<Zeroizing<[u8; HASH_BYTES]>> {
        let params = Params::new(self.memory_kib, self.passes, LANES, Some(HASH_BYTES)).ok()?;
        let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        let mut hash = Zeroizing::new([0; HASH_BYTES]);
        argon2
            .hash_password_into(password, &self.salt, hash.as_mut())
            .ok()
            .map(|()| hash)
    }
}

/// Hashes a password and returns the encoded [`PasswordHash`]. The salt is generated here instead
/// of being passed in, because a request's handler may run several times and must pass the same
/// input to this computation each time.
fn hash(password: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let mut hashed = PasswordHash::dummy();
    rand::fill(&mut hashed.salt).ok()?;
    hashed.hash = hashed.compute(password)?.to_vec();
    Some(Zeroizing::new(hashed.encode_to_vec()))
}

/// Takes a length-delimited [`PasswordHash`] followed by a password. Returns 1 if they match, and 0
/// otherwise.
fn compare(mut input: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let stored = PasswordHash::decode_length_delimited(&mut input).ok()?;
    let hash = stored.compute(input)?;
    let is_same = verify_slices_are_equal(hash.as_slice(), &stored.hash).is_ok();
    Some(Zeroizing::new(vec![is_same.into()]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_matches_only_its_password() {
        let [one, other] =
            [1, 2].map(|_| PasswordHash::decode(hash(b"pw").unwrap().as_slice()).unwrap());
        assert!(one.salt != other.salt && one.hash != other.hash);
        for (stored, password, expected) in [
            (&one, "pw", 1),
            (&one, "pw ", 0),
            (&one, "", 0),
            (&PasswordHash::dummy(), "pw", 0),
        ] {
            let input = [
                &stored.encode_length_delimited_to_vec(),
                password.as_bytes(),
            ]
            .concat();
            assert_eq!(
                compare(&input).unwrap().as_slice(),
                [expected],
                "{password}"
            );
        }
    }

    /// The expected hash was computed with OpenSSL.
    #[test]
    fn hash_matches_argon2id_test_vector() {
        let stored = PasswordHash {
            salt: b"0123456789abcdef".to_vec(),
            ..PasswordHash::dummy()
        };
        let hash = stored.compute(b"correct horse").unwrap();
        assert_eq!(
            hex::encode(hash.as_slice()),
            "ae4d8c8b713876044c8347c76986a9b5655944aaacfffe9bea4dff9e7b6a1899"
        );
    }
}

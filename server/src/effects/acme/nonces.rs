//! ACME's anti-replay nonces. A nonce is a counter with a MAC, and a bitmap tracks the latest ones.
//! The key exists only in this process, so no other node accepts them, and nothing is replicated.

use std::sync::{LazyLock, Mutex, PoisonError};

use aws_lc_rs::{constant_time::verify_slices_are_equal, hmac};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use tenure_backends::acme::NonceExchange;
use tenure_core::random;

use crate::{limits::ACME_NONCES_MAX, random::SystemRandom};

const MAC_BYTES: usize = 16;

/// The nonces of one node. They use no memory until the first ACME request.
pub struct Nonces(LazyLock<Issuer>);

struct Issuer {
    key: hmac::Key,
    window: Mutex<Window>,
}

/// The latest [`ACME_NONCES_MAX`] nonces.
struct Window {
    issued: u64,
    /// One bit for each. A new nonce takes the place of the oldest.
    unused: Vec<u64>,
}

impl Default for Nonces {
    fn default() -> Self {
        Self(LazyLock::new(|| Issuer {
            key: hmac::Key::new(hmac::HMAC_SHA256, &random::array::<32>(&mut SystemRandom)),
            window: Mutex::new(Window {
                issued: 0,
                unused: vec![0; (ACME_NONCES_MAX / 64) as usize],
            }),
        }))
    }
}

impl Nonces {
    /// Spends a nonce, and issues another.
    pub fn exchange(&self, nonce: &str) -> NonceExchange {
        let issuer = &*self.0;
        let spent = issuer.decode(nonce);

        let mut window = issuer.window.lock().unwrap_or_else(PoisonError::into_inner);
        let was_unused = spent.is_some_and(|number| window.spend(number));
        let next = window.issue();
        drop(window);

        NonceExchange {
            was_unused,
            next: URL_SAFE_NO_PAD.encode(issuer.encode(next)),
        }
    }
}

impl Issuer {
    fn encode(&self, number: u64) -> Vec<u8> {
        let mut bytes = number.to_be_bytes().to_vec();
        let mac = hmac::sign(&self.key, &bytes);
        bytes.extend(mac.as_ref().iter().take(MAC_BYTES));
        bytes
    }

    /// Returns the number of a nonce that this node issued.
    fn decode(&self, nonce: &str) -> Option<u64> {
        let bytes = URL_SAFE_NO_PAD.decode(nonce).ok()?;
        let number = u64::from_be_bytes(*bytes.first_chunk()?);
        verify_slices_are_equal(&bytes, &self.encode(number)).ok()?;
        Some(number)
    }
}

impl Window {
    fn issue(&mut self) -> u64 {
        let number = self.issued;
        self.issued += 1;
        self.replace(number, true);
        number
    }

    /// Returns whether the nonce was still valid.
    fn spend(&mut self, number: u64) -> bool {
        self.issued - number <= ACME_NONCES_MAX && self.replace(number, false)
    }

    /// Sets a nonce's bit, and returns its previous value.
    fn replace(&mut self, number: u64, is_unused: bool) -> bool {
        let (word, bit) = (number % ACME_NONCES_MAX / 64, number % 64);
        self.unused.get_mut(word as usize).is_some_and(|word| {
            let was_unused = *word >> bit & 1 == 1;
            *word = *word & !(1 << bit) | u64::from(is_unused) << bit;
            was_unused
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nonce_is_accepted_once_and_only_by_its_node() {
        let [node, other] = [(); 2].map(|()| Nonces::default());
        let [first, second] = [(); 2].map(|()| node.exchange("").next);
        other.exchange("");

        assert!(!other.exchange(&first).was_unused);
        let mut altered = URL_SAFE_NO_PAD.decode(&first).unwrap();
        altered[7] = 1;
        for invalid in ["", "!", &first[..16], &URL_SAFE_NO_PAD.encode(altered)] {
            assert!(!node.exchange(invalid).was_unused, "{invalid}");
        }

        let spent = [&second, &first, &first, &second].map(|nonce| node.exchange(nonce).was_unused);
        assert_eq!(spent, [true, true, false, false]);
    }

    #[test]
    fn nonce_that_has_left_the_window_does_not_spend_its_successor() {
        let node = Nonces::default();
        let oldest = node.exchange("").next;
        assert!(node.exchange(&oldest).was_unused);

        node.0.window.lock().unwrap().issued = ACME_NONCES_MAX;
        let successor = node.exchange("").next;
        assert!(!node.exchange(&oldest).was_unused);
        assert!(node.exchange(&successor).was_unused);
    }
}

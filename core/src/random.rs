//! The random source that callers inject, and unbiased sampling helpers.

use zeroize::Zeroizing;

/// A source of cryptographically secure random bytes.
pub trait Random {
    /// Fills `bytes` with random data. An implementation that fails must not return, because the
    /// process cannot continue safely.
    fn fill(&mut self, bytes: &mut [u8]);
}

/// The alphabet of token IDs and accessors.
const BASE62: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Returns `N` random bytes.
pub fn array<const N: usize>(random: &mut dyn Random) -> [u8; N] {
    let mut bytes = [0; N];
    random.fill(&mut bytes);
    bytes
}

/// Returns a uniformly distributed number below `bound`, or 0 if `bound` is 0.
pub fn below(random: &mut dyn Random, bound: u8) -> u8 {
    if bound == 0 {
        return 0;
    }
    // Rejection sampling avoids modulo bias: discard bytes at or above the largest multiple of
    // `bound`.
    let limit = 256 / u16::from(bound) * u16::from(bound);
    loop {
        let [byte] = array(random);
        if u16::from(byte) < limit {
            return byte % bound;
        }
    }
}

/// Random bytes requested per call to the source. Each call is costly, and this covers most IDs.
const BATCH_BYTES: usize = 32;

/// Appends `count` uniform base62 characters to `text`.
pub fn push_base62(random: &mut dyn Random, count: usize, text: &mut String) {
    // Discard bytes at or above the largest multiple of the alphabet size. They would bias the
    // result towards the first characters.
    let limit = 256 / BASE62.len() * BASE62.len();
    let end = text.len() + count;
    while text.len() < end {
        let batch = Zeroizing::new(array::<BATCH_BYTES>(random));
        let unbiased = batch
            .iter()
            .map(|byte| usize::from(*byte))
            .filter(|byte| *byte < limit)
            .take(end - text.len());
        text.extend(unbiased.map(|byte| char::from(BASE62[byte % BASE62.len()])));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestRandom;

    #[test]
    fn below_is_uniform_and_in_bounds() {
        let mut random = TestRandom::new(1);
        let mut counts = [0u32; 62];
        for _ in 0..62_000 {
            counts[usize::from(below(&mut random, 62))] += 1;
        }
        // 1000 expected each; 5 standard deviations are about 160.
        assert!(
            counts.iter().all(|&count| (840..1160).contains(&count)),
            "{counts:?}"
        );
        assert_eq!(below(&mut random, 1), 0);
        assert_eq!(below(&mut random, 0), 0);
        assert!(below(&mut random, 255) < 255);
    }

    #[test]
    fn base62_has_the_expected_length_and_alphabet() {
        let mut text = String::from("x.");
        push_base62(&mut TestRandom::new(2), 24, &mut text);
        assert_eq!(text.len(), 26);
        assert!(text[2..].bytes().all(|b| b.is_ascii_alphanumeric()));
    }

    #[test]
    fn base62_is_uniform_and_has_the_requested_length() {
        let mut random = TestRandom::new(3);
        let mut text = String::new();
        for length in 0..200 {
            let before = text.len();
            push_base62(&mut random, length, &mut text);
            assert_eq!(text.len(), before + length);
        }
        push_base62(&mut random, 62_000 - text.len(), &mut text);
        for character in BASE62 {
            let count = text.bytes().filter(|b| b == character).count();
            // 1000 expected each; 5 standard deviations are about 160.
            assert!((840..1160).contains(&count), "{count}");
        }
    }
}

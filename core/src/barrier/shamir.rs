//! Shamir's secret sharing over GF(2^8) with polynomial 0x11B. It runs in constant time and uses no
//! lookup tables: no branch or memory address depends on the secret or the shares.
//!
//! As in Vault, a share is the value of each polynomial at x, followed by x. Coefficients may be
//! zero, because excluding zero would leak information about the secret. Combining never reveals
//! which share is wrong.

use subtle::{Choice, ConstantTimeEq};
use zeroize::Zeroizing;

use crate::{
    random::{Random, below},
    types::Secret,
};

/// One share of a secret. With a share count of 1, it is the secret itself.
pub type Share = Secret<Vec<u8>>;

/// Invalid parameters for splitting a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SplitError {
    /// The threshold is zero or exceeds the number of shares.
    #[error("the threshold must be at least 1 and at most the number of shares")]
    Threshold,
    /// With a threshold of 1, every share would equal the secret.
    #[error("a threshold of 1 requires exactly 1 share")]
    ThresholdOne,
    /// The secret is empty.
    #[error("cannot split an empty secret")]
    Empty,
}

/// The shares are malformed. A well-formed but wrong share is not detected here; it produces a
/// different secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CombineError {
    /// There are no shares, or they are too short.
    #[error("a share is missing or too short")]
    Short,
    /// The shares differ in length.
    #[error("the shares have different lengths")]
    Lengths,
    /// Two shares have the same x coordinate.
    #[error("duplicate shares were provided")]
    Duplicate,
    /// A share's x coordinate is zero.
    #[error("a share has an invalid x coordinate")]
    ZeroX,
    /// There are more than 255 shares.
    #[error("too many shares: the maximum is 255")]
    TooMany,
}

/// Splits `secret` into `shares` shares. Any `threshold` of them reconstruct it, and fewer reveal
/// nothing.
pub fn split(
    secret: &[u8],
    shares: u8,
    threshold: u8,
    random: &mut dyn Random,
) -> Result<Vec<Share>, SplitError> {
    check_split(shares, threshold)?;
    if secret.is_empty() {
        return Err(SplitError::Empty);
    }
    if shares == 1 {
        return Ok(vec![Secret::new(secret.to_vec())]);
    }

    // One row per power (x^1, x^2, ...), with one coefficient for each byte of the secret.
    let mut coefficients = Zeroizing::new(vec![0; secret.len() * (usize::from(threshold) - 1)]);
    random.fill(&mut coefficients);
    let xs = distinct_xs(usize::from(shares), random);

    let share = |x: u8| {
        // Allocate the full length now: reallocating would leave a copy in freed memory.
        let mut share = Vec::with_capacity(secret.len() + 1);
        share.resize(secret.len(), 0);

        // Horner's rule, from the highest power down.
        for row in coefficients
            .chunks_exact(secret.len())
            .rev()
            .chain([secret])
        {
            for (y, &coefficient) in share.iter_mut().zip(row) {
                *y = mul(*y, x) ^ coefficient;
            }
        }

        share.push(x);
        Secret::new(share)
    };

    Ok(xs.into_iter().map(share).collect())
}

/// Checks that a share count and threshold are valid together.
pub fn check_split(shares: u8, threshold: u8) -> Result<(), SplitError> {
    if threshold == 0 || threshold > shares {
        return Err(SplitError::Threshold);
    }
    if threshold == 1 && shares > 1 {
        return Err(SplitError::ThresholdOne);
    }
    Ok(())
}

/// Reconstructs a secret. The result is correct only if every share is valid and the threshold is
/// met. A single share is treated as the secret itself.
pub fn combine(shares: &[Share]) -> Result<Secret<Vec<u8>>, CombineError> {
    let first = shares.first().ok_or(CombineError::Short)?.expose();
    if shares.len() > usize::from(u8::MAX) {
        return Err(CombineError::TooMany);
    }
    if shares.len() == 1 {
        if first.is_empty() {
            return Err(CombineError::Short);
        }
        return Ok(Secret::new(first.clone()));
    }

    if shares
        .iter()
        .any(|share| share.expose().len() != first.len())
    {
        return Err(CombineError::Lengths);
    }
    let length = first
        .len()
        .checked_sub(1)
        .filter(|&n| n > 0)
        .ok_or(CombineError::Short)?;

    let xs = Zeroizing::new(
        shares
            .iter()
            .map(|share| share.expose()[length])
            .collect::<Vec<u8>>(),
    );
    check_xs(&xs)?;

    let mut secret = vec![0; length];
    for (i, share) in shares.iter().enumerate() {
        let weight = weight_at_zero(&xs, i);
        for (byte, &y) in secret.iter_mut().zip(share.expose()) {
            *byte ^= mul(weight, y);
        }
    }

    Ok(Secret::new(secret))
}

/// Rejects zero and duplicate x coordinates. Always compares all pairs, to run in constant time.
fn check_xs(xs: &[u8]) -> Result<(), CombineError> {
    let mut zero = Choice::from(0);
    let mut duplicate = Choice::from(0);
    for (i, x) in xs.iter().enumerate() {
        zero |= x.ct_eq(&0);
        for other in &xs[..i] {
            duplicate |= x.ct_eq(other);
        }
    }
    if zero.into() {
        return Err(CombineError::ZeroX);
    }
    if duplicate.into() {
        return Err(CombineError::Duplicate);
    }
    Ok(())
}

/// Returns the Lagrange weight of share `i` at x = 0: the product of x_j / (x_j - x_i).
fn weight_at_zero(xs: &[u8], i: usize) -> u8 {
    let mut weight = 1;
    for (j, &x) in xs.iter().enumerate() {
        if j != i {
            weight = mul(weight, mul(x, inverse(x ^ xs[i])));
        }
    }
    weight
}

/// Returns `count` distinct random coordinates from 1 to 255, so that a share does not reveal how
/// many shares exist.
fn distinct_xs(count: usize, random: &mut dyn Random) -> Vec<u8> {
    let mut xs: Vec<u8> = (1..=u8::MAX).collect();
    for i in 0..count {
        let remaining = u8::MAX - u8::try_from(i).unwrap_or(u8::MAX);
        xs.swap(i, i + usize::from(below(random, remaining)));
    }
    xs.truncate(count);
    xs
}

/// Multiplies in GF(2^8) modulo x^8 + x^4 + x^3 + x + 1. Always takes eight steps.
fn mul(a: u8, b: u8) -> u8 {
    let mut a = a;
    let mut product = 0;
    for bit in 0..8 {
        // 0xff if the bit is set, else 0: masks instead of branches.
        let take = ((b >> bit) & 1).wrapping_neg();
        product ^= a & take;
        let overflow = (a >> 7).wrapping_neg();
        a = (a << 1) ^ (0x1b & overflow);
    }
    product
}

/// Returns the multiplicative inverse, computed as a^254. Returns 0 for 0.
fn inverse(a: u8) -> u8 {
    // 254 = 0b1111_1110: the product of a^2, a^4 … a^128.
    let mut power = a;
    let mut result = 1;
    for _ in 0..7 {
        power = mul(power, power);
        result = mul(result, power);
    }
    result
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::TestRandom;

    /// Textbook multiplication: a polynomial product followed by long division.
    fn naive_mul(a: u8, b: u8) -> u8 {
        let mut product: u16 = 0;
        for bit in 0..8 {
            if b & (1 << bit) != 0 {
                product ^= u16::from(a) << bit;
            }
        }
        for bit in (8..16).rev() {
            if product & (1 << bit) != 0 {
                product ^= 0x11b << (bit - 8);
            }
        }
        u8::try_from(product).unwrap()
    }

    #[test]
    fn field_arithmetic_matches_the_reference() {
        for a in 0..=u8::MAX {
            for b in 0..=u8::MAX {
                assert_eq!(mul(a, b), naive_mul(a, b), "{a} * {b}");
            }
            let expected = (0..=u8::MAX).find(|&b| naive_mul(a, b) == 1).unwrap_or(0);
            assert_eq!(inverse(a), expected, "1 / {a}");
        }
    }

    #[test]
    fn only_subsets_that_meet_the_threshold_reconstruct_the_secret() {
        let mut random = TestRandom::new(11);
        let secret = b"sixteen bytes ok".as_slice();
        for n in 2..=6u8 {
            for t in 2..=n {
                let shares = split(secret, n, t, &mut random).unwrap();
                for subset in 1u32..1 << n {
                    let chosen: Vec<_> = (0..n)
                        .filter(|i| subset & (1 << i) != 0)
                        .map(|i| shares[usize::from(i)].clone())
                        .collect();
                    let enough = chosen.len() >= usize::from(t);
                    let combined = combine(&chosen).unwrap();
                    assert_eq!(
                        combined.expose() == secret,
                        enough,
                        "{t} of {n}, {subset:b}"
                    );
                }
            }
        }
    }

    #[test]
    fn one_share_is_the_secret() {
        let shares = split(b"key", 1, 1, &mut TestRandom::new(1)).unwrap();
        assert_eq!(shares[0].expose(), b"key");
        assert_eq!(combine(&shares).unwrap().expose(), b"key");
    }

    #[test]
    fn invalid_split_parameters_are_rejected() {
        let split = |n, t| split(b"key", n, t, &mut TestRandom::new(1)).err();
        assert_eq!(split(0, 0), Some(SplitError::Threshold));
        assert_eq!(split(3, 0), Some(SplitError::Threshold));
        assert_eq!(split(3, 4), Some(SplitError::Threshold));
        assert_eq!(split(0, 1), Some(SplitError::Threshold));
        assert_eq!(split(3, 1), Some(SplitError::ThresholdOne));
        assert_eq!(split(255, 255), None);
        assert_eq!(
            super::split(b"", 3, 2, &mut TestRandom::new(1)).err(),
            Some(SplitError::Empty)
        );
    }

    #[test]
    fn malformed_shares_are_rejected() {
        let share = |bytes: &[u8]| Secret::new(bytes.to_vec());
        let combine = |shares: &[&[u8]]| {
            combine(&shares.iter().map(|bytes| share(bytes)).collect::<Vec<_>>()).err()
        };
        assert_eq!(combine(&[]), Some(CombineError::Short));
        assert_eq!(combine(&[b""]), Some(CombineError::Short));
        assert_eq!(combine(&[b"a", b"b"]), Some(CombineError::Short));
        assert_eq!(combine(&[&[5, 1], &[6, 1]]), Some(CombineError::Duplicate));
        assert_eq!(combine(&[&[5, 1], &[5, 1]]), Some(CombineError::Duplicate));
        assert_eq!(combine(&[&[5, 1], &[6, 0]]), Some(CombineError::ZeroX));
        assert_eq!(combine(&[&[5, 1], &[6, 6, 2]]), Some(CombineError::Lengths));
        assert_eq!(combine(&[&[5, 1][..]; 256]), Some(CombineError::TooMany));
    }

    #[test]
    fn maximum_split_uses_every_x_once() {
        let mut random = TestRandom::new(5);
        let shares = split(b"k", 255, 255, &mut random).unwrap();
        let mut xs: Vec<u8> = shares.iter().map(|share| share.expose()[1]).collect();
        xs.sort_unstable();
        assert_eq!(xs, (1..=255).collect::<Vec<u8>>());
        assert_eq!(combine(&shares).unwrap().expose(), b"k");
    }

    /// Returns Pearson's chi-square statistic against a uniform distribution.
    fn chi_square(counts: &[u64]) -> f64 {
        let expected = counts.iter().sum::<u64>() as f64 / counts.len() as f64;
        counts
            .iter()
            .map(|&count| (count as f64 - expected).powi(2) / expected)
            .sum()
    }

    /// Below the threshold, shares are independent of the secret. Each byte is uniform (including
    /// zero and the secret's own value), and so is each pair.
    #[test]
    fn shares_below_the_threshold_reveal_nothing() {
        // With 255 degrees of freedom, the mean is 255 and the standard deviation 22.6. Six
        // standard deviations give about a one in a billion chance of a false failure.
        let bound = 255.0 + 6.0 * 22.6;
        let mut random = TestRandom::new(0x5eed);
        for secret in [0u8, 1, 0x53, 0xff] {
            let mut single = [vec![0u64; 256], vec![0; 256]];
            let mut pair = vec![0u64; 256];
            let mut xs = vec![0u64; 255];
            for _ in 0..100_000 {
                let shares = split(&[secret], 3, 3, &mut random).unwrap();
                let y = |i: usize| shares[i].expose()[0];
                single[0][usize::from(y(0))] += 1;
                single[1][usize::from(y(1))] += 1;
                pair[usize::from(y(0) & 0xf0 | y(1) >> 4)] += 1;
                xs[usize::from(shares[0].expose()[1]) - 1] += 1;
            }
            for counts in [&single[0], &single[1], &pair, &xs] {
                let statistic = chi_square(counts);
                assert!(statistic < bound, "secret {secret}: {statistic}");
            }
        }
    }

    /// Checks the statistic itself: it must detect coefficients that are never zero, a flaw that
    /// real libraries have had.
    #[test]
    fn the_statistic_catches_missing_zero_coefficients() {
        let mut random = TestRandom::new(0xbad);
        let mut counts = vec![0u64; 256];
        for _ in 0..100_000 {
            let coefficient = 1 + below(&mut random, 255);
            let x = 1 + below(&mut random, 255);
            counts[usize::from(0x53 ^ mul(coefficient, x))] += 1;
        }
        assert!(chi_square(&counts) > 255.0 + 6.0 * 22.6);
    }

    proptest! {
        #[test]
        fn any_threshold_of_shares_reconstructs_the_secret(
            secret in prop::collection::vec(any::<u8>(), 1..64),
            n in 2u8..20,
            t in 2u8..20,
            seed: u64,
        ) {
            prop_assume!(t <= n);
            let mut random = TestRandom::new(seed);
            let mut shares = split(&secret, n, t, &mut random).unwrap();
            prop_assert!(shares.iter().all(|share| share.expose().len() == secret.len() + 1));
            for i in 0..shares.len() {
                let other = usize::from(below(&mut random, n));
                shares.swap(i, other);
            }
            let combined = combine(&shares[..usize::from(t)]).unwrap();
            prop_assert_eq!(combined.expose(), &secret);
        }
    }
}

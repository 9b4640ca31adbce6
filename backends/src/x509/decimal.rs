//! Converts large integers between big-endian bytes and decimal digits, which Vault uses in key
//! backups and for the serial numbers of client certificates.

use zeroize::Zeroizing;

/// Slightly more than the number of digits in a 4,096-bit integer.
const DIGITS_MAX: usize = 1_300;
/// The number of digits processed at a time.
const CHUNK_DIGITS: usize = 9;
const CHUNK_BASE: u64 = 1_000_000_000;

/// Parses a decimal number into `length` big-endian bytes. Returns `None` if it is invalid or too
/// large.
pub(crate) fn parse(digits: &str, length: usize) -> Option<Zeroizing<Vec<u8>>> {
    let is_number = digits.len() <= DIGITS_MAX && digits.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number || digits.is_empty() {
        return None;
    }

    // Little-endian until the final reverse.
    let mut bytes = Zeroizing::new(vec![0_u8; length]);
    let mut rest = digits;
    while !rest.is_empty() {
        let chunk_len = match rest.len() % CHUNK_DIGITS {
            0 => CHUNK_DIGITS,
            partial => partial,
        };
        let (chunk, tail) = rest.split_at_checked(chunk_len)?;

        // bytes = bytes * CHUNK_BASE + chunk
        let mut carry: u64 = chunk.parse().ok()?;
        for byte in bytes.iter_mut() {
            let sum = u64::from(*byte) * CHUNK_BASE + carry;
            *byte = sum.to_le_bytes()[0];
            carry = sum >> 8;
        }
        if carry > 0 {
            return None;
        }
        rest = tail;
    }

    bytes.reverse();
    Some(bytes)
}

/// Formats big-endian bytes as a decimal number.
pub(crate) fn format(bytes: &[u8]) -> Zeroizing<String> {
    let mut rest = Zeroizing::new(bytes.to_vec());
    let mut chunks = Zeroizing::new(Vec::new());

    // Divide repeatedly. Each remainder is a chunk of digits, the least significant first.
    while rest.iter().any(|byte| *byte > 0) {
        let mut remainder = 0;
        for byte in rest.iter_mut() {
            let value = remainder * 256 + u64::from(*byte);
            *byte = (value / CHUNK_BASE).to_le_bytes()[0];
            remainder = value % CHUNK_BASE;
        }
        chunks.push(remainder);
    }

    let mut out = Zeroizing::new(String::with_capacity(chunks.len() * CHUNK_DIGITS + 1));
    for chunk in chunks.iter().rev() {
        if out.is_empty() {
            out.push_str(&chunk.to_string())
        } else {
            out.push_str(&format!("{chunk:09}"))
        }
    }
    if out.is_empty() {
        out.push('0');
    }

    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimal_round_trips() {
        for (digits, bytes) in [
            ("0", "0000000000"),
            ("255", "00000000ff"),
            ("1000000000", "003b9aca00"),
            ("1099511627775", "ffffffffff"),
        ] {
            let parsed = parse(digits, 5).unwrap();
            assert_eq!(hex::encode(&*parsed), bytes);
            assert_eq!(*format(&parsed), digits);
        }
        for invalid in [
            "",
            "-1",
            "1e3",
            "1099511627776",
            &"0".repeat(DIGITS_MAX + 1),
        ] {
            assert!(parse(invalid, 5).is_none(), "{invalid}");
        }
        let long = "9".repeat(1_233);
        assert_eq!(*format(&parse(&long, 512).unwrap()), long);
    }
}

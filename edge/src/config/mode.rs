//! File modes in configuration files.
//!
//! Strings and numbers with a leading zero are octal. Other numbers are decimal, as in Vault, because JSON has no
//! octal numbers: 256 means 0400. Earlier releases read every number as octal, so some numbers keep that meaning.

use tenure_core::hcl::{NodeKind, Scalar, number};

use super::error::ConfigError;
use super::section::Section;
use super::values::{Value, as_string};

/// The read, write and execute bits.
pub const PERMISSION_BITS: u32 = 0o777;
/// The permission bits, and the setuid, setgid and sticky bits.
pub const MODE_BITS: u32 = 0o7777;
/// The permission bits of users other than the owner and the group.
const OTHER_USER_BITS: u32 = 0o007;

/// A mode, and whether it was written as an octal number without the leading zero.
#[derive(Debug, PartialEq, Eq)]
struct Mode {
    bits: u32,
    lacks_leading_zero: bool,
}

impl Section {
    /// Takes a file mode of at most `max`.
    ///
    /// # Errors
    /// The value is not a valid mode, or could mean either a private or a world-accessible file.
    pub fn mode(&mut self, key: &str, max: u32) -> Result<Option<u32>, ConfigError> {
        let Some(setting) = self.parse(key, |value| parse(value, max))? else {
            return Ok(None);
        };
        let Mode {
            bits,
            lacks_leading_zero,
        } = setting.value;
        if lacks_leading_zero {
            let warning = format!(
                "the number {bits:o} is read as octal, but Vault reads such numbers as decimal; write \"0{bits:o}\""
            );
            self.warn(&setting.origin, key, &warning);
        }
        Ok(Some(bits))
    }
}

fn parse(value: &Value, max: u32) -> Result<Mode, String> {
    let text = as_string(value)?;
    let invalid = || format!("{text:?} is not a valid file mode; use octal, such as \"0640\"");

    let octal = u32::from_str_radix(&text, 8).ok();
    let bits = match (&value.kind, number(&text)) {
        (NodeKind::Text(_), _) => octal,
        (_, Some(Scalar::Integer(integer))) => u32::try_from(integer).ok(),
        _ => None,
    };
    let bits = bits.ok_or_else(invalid)?;

    let mode = match (bits, octal) {
        // Read as decimal, these numbers would be unusual modes (from 512 on they would set the
        // sticky bit), so they are read as octal.
        (400 | 440 | 444 | 512..=7777, Some(octal)) if octal != bits => Mode {
            bits: octal,
            lacks_leading_zero: true,
        },
        // Reject a number that is private as octal but world-accessible as decimal: 500 could mean
        // 0500 or 0764. The exception is 420, the usual way to write 0644 in JSON.
        (_, Some(octal))
            if bits != 420 && octal & OTHER_USER_BITS == 0 && bits & OTHER_USER_BITS != 0 =>
        {
            return Err(format!(
                "the number {text} is ambiguous; write \"0{octal:o}\", or \"0{bits:o}\" to give all users access"
            ));
        }
        _ => Mode {
            bits,
            lacks_leading_zero: false,
        },
    };

    (mode.bits <= max).then_some(mode).ok_or_else(invalid)
}

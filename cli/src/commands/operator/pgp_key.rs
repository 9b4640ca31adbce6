//! Reads PGP public keys from files. Each file has one key, in binary, base64 or armored form.

use std::{fs::File, io::Read};

use tenure_core::types::text;

use crate::failure::Failure;

/// The maximum file size: the server's limit, allowing for base64 encoding.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Reads one key from each file, in order.
pub(super) fn read_all(files: &[String]) -> Result<Vec<Vec<u8>>, Failure> {
    files.iter().map(|file| read(file)).collect()
}

/// Reads the key in `file`. A leading `@` is optional.
pub(super) fn read(file: &str) -> Result<Vec<u8>, Failure> {
    let file = file.trim();
    if file.starts_with("keybase:") {
        return Err(Failure::local(
            "Error: Keybase keys are not supported; export the key to a file and pass its path",
        ));
    }

    let name = file.strip_prefix('@').unwrap_or(file);
    let read_error = |reason: &dyn std::fmt::Display| {
        Failure::local(format!("Error reading the PGP key {name:?}: {reason}"))
    };
    let mut bytes = Vec::new();
    let opened = File::open(name).map_err(|error| read_error(&error))?;
    opened
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| read_error(&error))?;

    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(read_error(&"the file exceeds 64 KiB"));
    }
    if bytes.is_empty() {
        return Err(read_error(&"the file is empty"));
    }

    Ok(decode(bytes))
}

/// Decodes base64, which may span lines. Other text is only converted to UTF-8: the server
/// detects binary and armored keys.
fn decode(bytes: Vec<u8>) -> Vec<u8> {
    let Ok(saved) = text::decode(&bytes) else {
        return bytes;
    };
    text::decode_base64(&saved).unwrap_or_else(|| saved.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::STANDARD};

    use super::*;

    #[test]
    fn a_file_is_binary_base64_or_armored() {
        let key = vec![0x99, 1, 0, 0xff];
        let text = STANDARD.encode(&key);
        let lines = format!("{}\n{}\n", &text[..4], &text[4..]);
        assert_eq!(decode(key.clone()), key);
        assert_eq!(decode(lines.into_bytes()), key);
        let armored = b"-----BEGIN PGP PUBLIC KEY BLOCK-----\n".to_vec();
        assert_eq!(decode(armored.clone()), armored);
    }

    #[test]
    fn missing_empty_and_keybase_keys_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let name = path.display().to_string();
        assert!(read(&name).is_err());
        std::fs::write(&path, b"").unwrap();
        assert!(read(&name).is_err());
        std::fs::write(&path, [0x99; 3]).unwrap();
        assert_eq!(read(&format!("@{name}")).unwrap(), [0x99; 3]);
        assert!(read_all(&[name, "keybase:somebody".into()]).is_err());
    }
}

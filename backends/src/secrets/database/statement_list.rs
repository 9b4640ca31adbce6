//! The encodings that Vault accepts for SQL statements, besides plain text.

use base64::{Engine, engine::general_purpose::STANDARD};

/// Returns the SQL of a statements field. Each entry can be a JSON array of strings, and can be base64-encoded.
pub(super) fn decode(entries: &[String]) -> Vec<String> {
    let decode_entry = |entry: &String| {
        let decoded = STANDARD.decode(entry.trim()).ok();
        let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
        // A one-word statement can be valid base64 by accident.
        let text = decoded.filter(|text| text.contains(' '));
        let text = text.unwrap_or_else(|| entry.clone());
        serde_json::from_str(&text).unwrap_or_else(|_| vec![text])
    };
    entries.iter().flat_map(decode_entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_and_base64_are_decoded() {
        let list = r#"["DROP ROLE \"{{name}}\"", "SELECT 1"]"#;
        let statements = [r#"DROP ROLE "{{name}}""#, "SELECT 1"];
        assert_eq!(decode(&[list.to_owned()]), statements);
        assert_eq!(decode(&[STANDARD.encode(list)]), statements);
        assert_eq!(
            decode(&statements.map(|text| STANDARD.encode(text))),
            statements
        );
        let plain = ["ROLLBACK", "SELECT ARRAY['a']"].map(str::to_owned);
        assert_eq!(decode(&plain), plain);
    }
}

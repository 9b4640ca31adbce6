//! The encodings that Vault accepts for SQL statements, besides plain text.

use base64::{Engine, engine::general_purpose::STANDARD};
use tenure_core::types::text;

use crate::Comparison;

/// Policies compare the decoded statements.
pub(super) const DECODED: Comparison = Comparison::Expanded(|entry| decode(&[entry.to_owned()]));

/// Returns the SQL of a statements field. Each entry can be a JSON array of strings, and can be
/// base64-encoded.
pub(super) fn decode(entries: &[String]) -> Vec<String> {
    let decode_entry = |entry: &String| {
        let entry = text::without_bom(entry);
        // Only line breaks are ignored, because SQL without its spaces can be valid base64.
        let decoded = STANDARD.decode(entry.trim().replace(['\r', '\n'], "")).ok();
        let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
        // A one-word statement can be valid base64 by accident.
        let text = decoded.filter(|text| text.contains(' '));
        let text = text::without_bom(text.as_deref().unwrap_or(entry));
        serde_json::from_str(text).unwrap_or_else(|_| vec![text.to_owned()])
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
        let mut wrapped = STANDARD.encode(format!("\u{feff}{list}"));
        wrapped.insert_str(20, "\r\n");
        assert_eq!(decode(&[wrapped]), statements);
        assert_eq!(decode(&["\u{feff}SELECT 1".to_owned()]), ["SELECT 1"]);
        let plain = ["ROLLBACK", "SELECT ARRAY['a']"].map(str::to_owned);
        assert_eq!(decode(&plain), plain);
    }
}

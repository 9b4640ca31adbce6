//! Escapes and parses distinguished names (RFC 4514).

/// Escapes text for use as an attribute value in a DN.
pub fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for (index, c) in text.char_indices() {
        let is_outer_space = c == ' ' && (index == 0 || index + 1 == text.len());
        if is_outer_space || "\"#+,;<=>\\\0".contains(c) {
            escaped.push_str(&format!("\\{:02x}", u32::from(c)))
        } else {
            escaped.push(c)
        }
    }
    escaped
}

/// Returns the attribute types and unescaped values of a DN, or `None` if `text` is not one.
pub fn components(text: &str) -> Option<Vec<(&str, String)>> {
    let mut components = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (name, tail) = rest.split_once('=')?;
        let (value, tail) = value(tail.trim_start_matches(' '))?;
        components.push((Some(name.trim()).filter(|name| is_attribute(name))?, value));
        rest = tail;
    }
    Some(components)
}

/// Returns the components of `dn` that precede `base`, if it is `base` or is under it. Ignores case.
pub fn relative_to<'a>(dn: &'a str, base: &str) -> Option<Vec<(&'a str, String)>> {
    let mut own = components(dn)?;
    let base = components(base)?;
    let suffix = own.split_off(own.len().checked_sub(base.len())?);
    let mut pairs = suffix.iter().zip(&base);
    let is_under = pairs.all(|(one, other)| {
        one.0.eq_ignore_ascii_case(other.0) && one.1.to_lowercase() == other.1.to_lowercase()
    });
    is_under.then_some(own)
}

/// Returns whether `text` is an attribute description: a name or an OID, with any options.
pub fn is_attribute(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-.;".contains(c))
}

/// Returns the value at the start of `text`, and the text after its separator.
fn value(text: &str) -> Option<(String, &str)> {
    let bytes = text.as_bytes();
    let mut index = 0;
    let mut value = Vec::new();
    // `length` excludes trailing spaces that are not escaped.
    let mut length = 0;
    while let Some(&byte) = bytes.get(index) {
        index += 1;
        match byte {
            b',' | b'+' | b';' => break,
            b'\\' => match bytes.get(index..index + 2).map(hex::decode) {
                Some(Ok(decoded)) => {
                    value.extend(decoded);
                    index += 2;
                }
                _ => {
                    value.push(*bytes.get(index)?);
                    index += 1;
                }
            },
            _ => value.push(byte),
        }
        if byte != b' ' {
            length = value.len();
        }
    }

    value.truncate(length);
    Some((String::from_utf8(value).ok()?, text.get(index..)?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn both_escape_forms_are_parsed() {
        let parsed = components(r"CN=a\, b\C3\A9 , ou = x\ +l=y").unwrap();
        let expected = [("CN", "a, bé"), ("ou", "x "), ("l", "y")];
        assert_eq!(parsed, expected.map(|(name, value)| (name, value.into())));
        for text in ["admins", "a b=c", "cn=a,b", "cn=a\\", r"cn=\ff"] {
            assert_eq!(components(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn an_escaped_value_stays_one_value(text in "[ a,=+#;\\\\\"é0]{0,12}") {
            let dn = format!("uid={},dc=a", escape(&text));
            prop_assert_eq!(components(&dn), Some(vec![("uid", text), ("dc", "a".into())]));
        }
    }
}

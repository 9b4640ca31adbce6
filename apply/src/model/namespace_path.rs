//! Relates policy patterns to namespaces. A namespace's path is empty for the root, and otherwise
//! ends in a slash.

/// Returns the part of a pattern that applies inside `namespace`, or `None` if it matches no path there.
pub(crate) fn local_pattern<'p>(pattern: &'p str, namespace: &str) -> Option<&'p str> {
    let mut rest = pattern;

    for name in namespace.split_terminator('/') {
        let Some((segment, tail)) = rest.split_once('/') else {
            return name.starts_with(rest.strip_suffix('*')?).then_some("*");
        };
        if segment != "+" && segment != name {
            return None;
        }
        rest = tail;
    }

    Some(rest)
}

/// Returns a path's first segment with its slash, or an empty string if it has only one segment.
pub(crate) fn first_directory(path: &str) -> &str {
    path.find('/')
        .and_then(|end| path.get(..=end))
        .unwrap_or_default()
}

/// Returns the namespaces that could contain `path`, starting with the root. For a namespace, these
/// are its ancestors and itself.
pub(crate) fn enclosing(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    let below_root = path
        .match_indices('/')
        .filter_map(|(end, _)| path.get(..=end));
    std::iter::once("").chain(below_root)
}

/// Returns a namespace's ancestors, starting with the root.
pub(crate) fn ancestors(namespace: &str) -> impl DoubleEndedIterator<Item = &str> {
    enclosing(namespace).filter(move |path| *path != namespace)
}

/// Returns the phrase that names a namespace in a message.
pub(crate) fn describe(namespace: &str) -> String {
    if namespace.is_empty() {
        "the root namespace".to_owned()
    } else {
        format!("the namespace {namespace}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_enters_the_namespaces_that_its_segments_match() {
        for (pattern, namespace, expected) in [
            ("kv/app", "", Some("kv/app")),
            ("shop/eu/kv/*", "shop/", Some("eu/kv/*")),
            ("+/+/kv", "shop/eu/", Some("kv")),
            ("sh*", "shop/eu/", Some("*")),
            ("shop/*", "shop2/", None),
            ("shop/*", "Shop/", None),
            ("shop/k*", "shop/eu/", None),
            ("shop", "shop/", None),
            ("+", "shop/", None),
        ] {
            assert_eq!(
                local_pattern(pattern, namespace),
                expected,
                "{pattern} in {namespace}"
            );
        }
    }
}

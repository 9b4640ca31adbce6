//! `namespace_in_state`. A web client names its namespace in the redirect URI, and finds it again at
//! the end of the state. The server never selects a namespace by that value.

use percent_encoding::percent_decode_str;

const PARAMETER: &str = "namespace=";
const STATE_SEPARATOR: &str = ",ns=";

/// Removes the namespace from a redirect URI, and returns the suffix for the state.
pub(super) fn take_state_suffix(redirect_uri: &mut String) -> Option<String> {
    let (base, query) = redirect_uri.split_once('?')?;
    let name = query
        .split('&')
        .find_map(|pair| pair.strip_prefix(PARAMETER))
        .filter(|name| !name.is_empty())?;
    let name = percent_decode_str(name).decode_utf8().ok()?;
    let suffix = format!("{STATE_SEPARATOR}{name}");

    let others = Vec::from_iter(query.split('&').filter(|pair| !pair.starts_with(PARAMETER)));
    let separator = if others.is_empty() { "" } else { "?" };
    let shortened = format!("{base}{separator}{}", others.join("&"));

    *redirect_uri = shortened;
    Some(suffix)
}

/// Returns a state without its namespace, which the client may already have removed.
pub(super) fn without_suffix(state: &str) -> &str {
    state
        .split_once(STATE_SEPARATOR)
        .map_or(state, |(own, _)| own)
}

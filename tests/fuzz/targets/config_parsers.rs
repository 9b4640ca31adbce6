//! Targets for configuration files, and the addresses in them.

use std::net::IpAddr;

use tenure_core::{
    hcl::{self, Item, Node, NodeKind},
    types::Cidrs,
};
use tenure_edge::config::{ApiUrl, HostPort, fuzz::expand_address};
use tenure_outbound::fuzz::uses_proxy;
use tenure_url::HttpUrl;

use super::assert_idempotent;

/// The targets by name.
pub const TARGETS: &[super::Target] = &[
    ("config", config),
    ("address", address),
    ("declarations", declarations),
];

/// The keys and types that make a reader look up a variable, resolve a path or create a directory.
const IMPURE_WORDS: &[&str] = &["aad_env_var", "claim", "inmem"];

/// The reader of `tenure apply` reports every problem with the name of the file.
fn declarations(bytes: &[u8]) {
    let file = tempfile::NamedTempFile::with_suffix(".hcl").unwrap();
    std::fs::write(&file, bytes).unwrap();

    if let Err(error) = tenure_apply::Config::load(&[file.path().to_owned()]) {
        assert!(error.to_string().contains(".hcl"), "{error}");
    }
}

/// Formatting a file does not change whether the agent and the server accept it.
fn config(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let Some(accepted) = acceptance(&text) else {
        return;
    };

    // JSON cannot be formatted.
    if !hcl::is_json(&text) {
        let formatted = hcl::format(&hcl::read(&text).unwrap());
        assert_eq!(acceptance(&formatted), Some(accepted));
    }
}

/// Returns whether the agent and the server accept a file, or `None` if it is malformed or reading
/// it could have side effects.
fn acceptance(text: &str) -> Option<[bool; 2]> {
    let document = hcl::read(text).ok()?;

    document.items.iter().all(is_pure_item).then(|| {
        [
            tenure_agent::fuzz::is_valid_config(text),
            tenure_server::config::fuzz::is_valid_config(text),
        ]
    })
}

fn is_pure_item(item: &Item) -> bool {
    let is_address = item.key.text.to_lowercase().contains("addr");

    is_pure_word(&item.key.text)
        && item.labels.iter().all(|label| is_pure_word(&label.text))
        && is_pure_node(&item.node, is_address)
}

fn is_pure_node(node: &Node, is_address: bool) -> bool {
    match &node.kind {
        NodeKind::Text(word) if is_address => !needs_lookup(&word.text),
        NodeKind::Text(word) => is_pure_word(&word.text),
        NodeKind::List(elements, _) => elements
            .iter()
            .all(|element| is_pure_node(&element.node, is_address)),
        NodeKind::Object(items, _) => items.iter().all(is_pure_item),
        NodeKind::Null | NodeKind::Bool(_) | NodeKind::Number(_) => true,
    }
}

fn is_pure_word(word: &str) -> bool {
    let word = word.to_lowercase();
    !IMPURE_WORDS.iter().any(|impure| word.contains(impure))
}

/// Returns whether a listener with this address would query DNS or the network interfaces.
fn needs_lookup(address: &str) -> bool {
    let has_name = |address: HostPort| address.host().parse::<IpAddr>().is_err();
    address.contains("{{") || HostPort::parse(address, None).is_ok_and(has_name)
}

/// URLs, addresses and CIDR blocks survive formatting, and `*` in `NO_PROXY` exempts a host whatever
/// precedes it. The input is also tried as a proxy's URL and as an address template.
fn address(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);

    assert_idempotent(&text, |text| Some(HttpUrl::parse(text).ok()?.base()));
    assert_idempotent(&text, |text| Some(ApiUrl::parse(text).ok()?.to_string()));
    assert_idempotent(&text, |text| {
        Some(HostPort::parse(text, Some(8201)).ok()?.to_string())
    });
    assert_idempotent(&text, |text| {
        Some(Cidrs::parse(text.split(',')).ok()?.to_string())
    });

    let url = HttpUrl::parse("https://tenure.example:8200").unwrap();
    let _ = uses_proxy(&url, &text, "");
    assert_eq!(
        uses_proxy(&url, "http://proxy.example", &format!("{text},*")),
        Some(false)
    );

    let _ = expand_address(&text);
}

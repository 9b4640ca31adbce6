//! Entry points into the address template parser, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use super::{Interface, expand_with, filter::UP};

/// Expands address templates on an imaginary machine.
pub fn expand_address(text: &str) -> Option<String> {
    let mut interfaces = Vec::new();
    for (name, net) in [
        ("lo", "127.0.0.1/8"),
        ("eth0", "10.0.0.2/24"),
        ("eth1", "fd00::2/64"),
    ] {
        interfaces.push(Interface {
            name: name.to_owned(),
            net: net.parse().ok()?,
            is_default_route: name == "eth0",
            flags: UP,
        });
    }

    expand_with(text, &interfaces).ok()
}

//! The text that a server prints on standard output once it is ready. Under the name `vault`, it has the
//! phrases that scripts and test libraries wait for.

use std::{io::Write, net::SocketAddr, path::Path};

use tenure_server::DevReady;

use crate::{env::Env, token_file};

const VAULT_STARTED: &str = concat!(
    "==> Vault server started! This is Tenure v",
    env!("CARGO_PKG_VERSION"),
    ", a compatible server.\n"
);

/// Prints the banner of a regular server.
pub(super) fn print_started() {
    if Env::process().is_vault() {
        print(VAULT_STARTED);
    }
}

/// Stores the root token if requested, and prints the dev server's banner. Like `operator init`, it
/// deliberately prints the root token and the unseal key.
pub(super) fn print_dev(
    ready: &DevReady<'_>,
    listen: SocketAddr,
    ca_file: Option<&Path>,
    store_token: bool,
) {
    let env = Env::process();
    let (prefix, key_label, token_label) = if env.is_vault() {
        ("VAULT", "Unseal Key", "Root Token")
    } else {
        ("TENURE", "Unseal key", "Root token")
    };

    let (no_tls, export_ca) = match ca_file {
        Some(file) => (
            "",
            format!("    export {prefix}_CACERT='{}'\n", file.display()),
        ),
        None => ("no TLS and ", String::new()),
    };

    let data = match ready.data_directory {
        Some(path) => format!(
            "stays in {}.\n    Save the unseal key: later starts need it, and must omit -dev",
            path.display()
        ),
        None => "is deleted on exit".to_owned(),
    };

    let mut text = format!(
        "==> DEVELOPMENT SERVER. It has {no_tls}one unseal key, and its data {data}.\n    \
         Never use it for real secrets.\n\nIn another terminal:\n\n    export \
         {prefix}_ADDR='{}'\n{export_ca}\n{key_label}: {}\n{token_label}: {}\n",
        ready.address, ready.share, ready.root_token
    );
    if !listen.ip().is_loopback() {
        text += &format!("\nWARNING: other machines can connect to {listen}.\n");
    }
    if ready.has_console {
        text += &format!("\nThe web console is at {}/ui/\n", ready.address);
    }

    if store_token {
        match token_file::store(ready.root_token, &env, Some(ready.address)) {
            Ok(path) => {
                text.push_str(&format!("\nThe root token is in {}.\n", path.display()));
            }
            Err(error) => {
                text.push_str(&format!("\nThe root token could not be stored: {error}\n"));
            }
        }
    }

    // These lines come last, so that a program that waits for one has read the token by then.
    if env.is_vault() {
        text += &format!(
            "\n{VAULT_STARTED}Development mode should NOT be used in production installations!\n"
        );
    }

    print(&text);
}

fn print(text: &str) {
    // Keep serving even if standard output is closed.
    let _ = std::io::stdout().write_all(text.as_bytes());
    let _ = std::io::stdout().flush();
}

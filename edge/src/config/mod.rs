//! Parses Vault-style HCL and JSON configuration files into validated types.
//!
//! This module defines the settings that all processes share, mainly listeners. The server and the
//! agent define the rest in their own key tables. It opens no sockets.

mod address;
mod ciphers;
pub mod defaults;
mod env;
mod error;
mod interfaces;
pub mod keys;
mod listener;
mod mode;
mod proxies;
mod section;
mod settings;
pub mod source;
mod units;
mod values;

pub use address::{ListenAddress, UnixAddress, as_group, as_user, group_id, user_id};
pub(crate) use ciphers::suite_has_name;
pub use env::Environment;
pub use error::{ConfigError, Origin};
#[doc(hidden)]
pub use interfaces::fuzz;
pub use interfaces::{as_address, expand_address_templates, listen_address};
pub use listener::ListenerDraft;
pub use mode::{MODE_BITS, PERMISSION_BITS};
pub use section::{Configured, Section};
pub use settings::{
    ForwardedFor, ListenerConfig, ListenerTls, LogConfig, LogFormat, LogLevel, ProxyProtocol,
    ProxyTrust, TlsFiles, TlsVersion,
};
pub use units::{ApiUrl, HostPort, NodeName, parse_duration};
pub use values::{Value, as_bool, as_duration, as_string, parse_bool};

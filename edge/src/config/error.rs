//! Configuration errors. They name the file, line, column and key, and quote at most the invalid
//! value.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tenure_core::hcl::Position;

/// Where a setting came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A configuration file.
    File {
        /// The file's path, as given.
        path: Arc<Path>,
        /// The position in the file, or `None` for the file as a whole.
        at: Option<Position>,
    },
    /// An environment variable.
    Environment(String),
    /// The default value.
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, at: Some(at) } => {
                write!(f, "{}:{}:{}", path.display(), at.line, at.column)
            }
            Self::File { path, at: None } => write!(f, "{}", path.display()),
            Self::Environment(name) => write!(f, "environment variable {name}"),
            Self::Default => f.write_str("default"),
        }
    }
}

/// An error in a configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A file or directory could not be read.
    #[error("failed to read {}: {source}", path.display())]
    Read {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// A directory has no configuration files, or a file is too large or not text.
    #[error("{}: {problem}", path.display())]
    File {
        /// The file or directory.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
    /// The file is not valid HCL or JSON.
    #[error("{origin}: {message}")]
    Syntax {
        /// The file and position.
        origin: Origin,
        /// The parser's message.
        message: String,
    },
    /// A key is unknown or has an invalid value.
    #[error("{origin}: {key}: {problem}")]
    Key {
        /// Where the key was set.
        origin: Origin,
        /// The key, prefixed with its stanza.
        key: String,
        /// A description of the problem.
        problem: String,
    },
    /// A required setting is missing.
    #[error("{key}: {problem}")]
    Missing {
        /// The key, prefixed with its stanza.
        key: &'static str,
        /// A description of what to set.
        problem: &'static str,
    },
}

//! Finds the user's SSH key pair.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::SshArgs;
use crate::{env::Env, failure::Failure};

/// The default keys in `~/.ssh`, in order of preference.
const DEFAULT_KEYS: [&str; 3] = ["id_ed25519", "id_ecdsa", "id_rsa"];

/// The paths of a key pair.
pub(super) struct KeyFiles {
    public: PathBuf,
    /// `None` if only a public key was given, and its name does not end in `.pub`.
    private: Option<PathBuf>,
}

impl KeyFiles {
    pub fn find(args: &SshArgs, env: &Env) -> Result<Self, Failure> {
        // A shell does not expand the tilde in `-flag=~/file`.
        let expand = |path: &PathBuf| {
            let rest = path.strip_prefix("~").ok().and_then(Path::to_str);
            rest.and_then(|rest| env.home_file(rest))
                .unwrap_or_else(|| path.clone())
        };

        let private = args.private_key_path.as_ref().map(expand);
        if let Some(public) = args.public_key_path.as_ref().map(expand) {
            let is_conventional = public.extension().is_some_and(|suffix| suffix == "pub");
            let private = private.or_else(|| is_conventional.then(|| public.with_extension("")));
            return Ok(Self { public, private });
        }

        let mut defaults = DEFAULT_KEYS
            .iter()
            .filter_map(|name| env.home_file(&format!(".ssh/{name}")));
        let private = private
            .or_else(|| defaults.find(|path| path.with_added_extension("pub").exists()))
            .ok_or_else(|| {
                Failure::local(
                    "Error: no SSH key was found in ~/.ssh. Create one with ssh-keygen, or use \
                     -public-key-path",
                )
            })?;

        Ok(Self {
            public: private.with_added_extension("pub"),
            private: Some(private),
        })
    }

    /// Reads the public key. A private key that was named by mistake is never sent.
    pub fn read_public(&self) -> Result<String, Failure> {
        let path = self.public.display();
        match fs::read_to_string(&self.public) {
            Ok(text) if text.contains("PRIVATE KEY-----") => Err(Failure::local(format!(
                "Error: {path} is a private key; -public-key-path needs the .pub file"
            ))),
            Ok(text) => Ok(text),
            Err(error) => Err(Failure::local(format!("Error reading {path}: {error}"))),
        }
    }

    /// Returns the file for `ssh -i`. Without a private key file, that is the public key, which
    /// selects the key in the SSH agent.
    pub fn private(&self) -> &Path {
        self.private
            .as_deref()
            .filter(|path| path.exists())
            .unwrap_or(&self.public)
    }
}

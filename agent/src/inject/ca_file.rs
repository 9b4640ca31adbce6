//! Keeps the CA certificates that agents receive in step with `-vault-cacert-file`.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use super::table::CA_PEM;
use super::values::Defaults;

/// The injector's defaults, with the current contents of the CA file.
#[derive(Debug)]
pub(super) struct ReloadingDefaults {
    ca_file: Option<PathBuf>,
    last_loaded: Mutex<Defaults>,
}

impl ReloadingDefaults {
    /// Reads the CA file, if there is one. Fails if it is unusable.
    pub(super) fn new(mut defaults: Defaults, ca_file: Option<PathBuf>) -> Result<Self, String> {
        if let Some(path) = &ca_file {
            if defaults.get(&CA_PEM).is_some() {
                return Err("cannot be combined with -vault-cacert-bytes".to_owned());
            }
            load(path, &mut defaults)?;
        }
        let last_loaded = Mutex::new(defaults);
        Ok(Self {
            ca_file,
            last_loaded,
        })
    }

    /// Reads the CA file again and returns the defaults. If the file has become unusable, its
    /// previous contents stay in use.
    pub(super) fn reload(&self) -> Defaults {
        let mut last_loaded = self
            .last_loaded
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(path) = &self.ca_file
            && let Err(error) = load(path, &mut last_loaded)
        {
            tracing::warn!(%error, "failed to reload the CA file; using its previous contents");
        }
        last_loaded.clone()
    }
}

fn load(path: &Path, defaults: &mut Defaults) -> Result<(), String> {
    let name = path.display();
    let pem = fs::read_to_string(path).map_err(|error| format!("cannot read {name}: {error}"))?;
    if pem.contains("PRIVATE KEY") {
        return Err(format!(
            "{name} contains a private key, which would be copied into every injected pod"
        ));
    }
    if !pem.trim_end().ends_with("-----END CERTIFICATE-----") {
        return Err(format!("{name} does not end with a PEM certificate"));
    }
    tenure_pem::certificates(pem.as_bytes()).map_err(|error| format!("{name}: {error}"))?;
    defaults.set(&CA_PEM, &pem)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pem(label: &str, body: &str) -> String {
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
    }

    #[test]
    fn a_changed_file_is_used_unless_it_is_broken() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.crt");
        let old = pem("CERTIFICATE", "MAEB");
        fs::write(&path, &old).unwrap();
        let defaults = ReloadingDefaults::new(Defaults::default(), Some(path.clone())).unwrap();
        assert_eq!(defaults.reload().get(&CA_PEM), Some(old.as_str()));

        let both = old + &pem("CERTIFICATE", "MAEC");
        let damaged = both.replacen("-----", "", 1);
        for contents in [both.as_str(), "", &both[..both.len() - 10], &damaged] {
            fs::write(&path, contents).unwrap();
            assert_eq!(defaults.reload().get(&CA_PEM), Some(both.as_str()));
        }
    }

    #[test]
    fn an_unusable_file_is_rejected_at_startup() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.crt");
        let error = |defaults| ReloadingDefaults::new(defaults, Some(path.clone())).unwrap_err();
        assert!(error(Defaults::default()).contains("cannot read"));
        let certificate = pem("CERTIFICATE", "MAEB");
        for (contents, expected) in [
            ("text".to_owned(), "PEM certificate"),
            (pem("EC PRIVATE KEY", "a2V5") + &certificate, "private key"),
        ] {
            fs::write(&path, contents).unwrap();
            assert!(error(Defaults::default()).contains(expected), "{expected}");
        }
        let mut with_bytes = Defaults::default();
        with_bytes.set(&CA_PEM, &certificate).unwrap();
        assert!(error(with_bytes).contains("-vault-cacert-bytes"));
    }
}

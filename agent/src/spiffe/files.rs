//! Writes the identity and the bundle to files, for programs without a SPIFFE library.

use std::path::{Path, PathBuf};
use std::{fs, io};

use tenure_pem::{CERTIFICATE, encode_file};
use tokio::sync::watch;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::leaf::Leaf;
use super::retry_backoff;
use super::state::State;
use crate::atomic_file;
use crate::wait::until;

/// The key and the certificate share a file, so that they are replaced together.
const IDENTITY: &str = "identity.pem";
const IDENTITY_MODE: u32 = 0o640;
const BUNDLE: &str = "bundle.pem";
const BUNDLE_MODE: u32 = 0o644;

#[derive(Clone)]
pub(super) struct Files(PathBuf);

impl Files {
    /// Creates the directory, and checks that it is writable.
    pub fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        atomic_file::check(&directory.join(IDENTITY))?;
        Ok(Self(directory.to_owned()))
    }

    /// Keeps the files up to date. With `once`, returns when an identity is written.
    pub async fn follow(self, mut states: watch::Receiver<State>, once: bool) {
        let mut backoff = retry_backoff();
        loop {
            let (files, state) = (self.clone(), states.borrow_and_update().clone());
            let has_identity = state.svid.is_some();
            let written = tokio::task::spawn_blocking(move || files.write(&state)).await;
            let wait = match written.map_err(io::Error::other).flatten() {
                Ok(Some(_)) if once && has_identity => return,
                Ok(leaf) => {
                    backoff.reset();
                    leaf.map(|leaf| leaf.remaining())
                }
                Err(error) => {
                    tracing::error!(%error, directory = %self.0.display(), "failed to update the identity's files");
                    Some(backoff.next_delay())
                }
            };
            tokio::select! {
                () = until(wait.map(|wait| Instant::now() + wait)) => {}
                changed = states.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Applies `state`, and returns the certificate that is then on disk. A certificate from an
    /// earlier run stays until it is replaced or rejected.
    pub fn write(&self, state: &State) -> io::Result<Option<Leaf>> {
        // Delete first, so that a failed write cannot preserve a denied key.
        let path = self.0.join(IDENTITY);
        let found = fs::read(&path).map(Zeroizing::new).ok();
        let found = found.and_then(|pem| Leaf::from_pem(&pem));
        let found = found.filter(|leaf| state.rejection(leaf).is_none());
        if found.is_none() && path.exists() {
            fs::remove_file(&path)?;
        }

        if let Some(trust) = &state.trust {
            let cas = trust.x509_authorities.iter();
            let pem: String = cas.map(|der| encode_file(CERTIFICATE, der)).collect();
            replace_if_changed(&self.0.join(BUNDLE), &pem, BUNDLE_MODE)?;
        }

        let svid = state.svid.as_ref();
        let Some(svid) = svid.filter(|svid| state.rejection(&svid.leaf).is_none()) else {
            return Ok(found);
        };
        let key = Zeroizing::new(encode_file("PRIVATE KEY", &svid.key));
        let pem = Zeroizing::new(encode_file(CERTIFICATE, &svid.leaf.der) + &key);
        replace_if_changed(&path, &pem, IDENTITY_MODE)?;
        Ok(Some(svid.leaf.clone()))
    }
}

fn replace_if_changed(path: &Path, pem: &str, mode: u32) -> io::Result<()> {
    if fs::read(path).is_ok_and(|old| *Zeroizing::new(old) == pem.as_bytes()) {
        return Ok(());
    }
    atomic_file::replace(path, pem.as_bytes(), mode, |_| Ok(()))
}

//! The node's TLS key and its cluster-assigned identity. Both are stored in the data directory and
//! never leave the node.
//!
//! **Peers trust the key**, not the certificate. The self-signed certificate only carries the key
//! through TLS, and the peer port ignores its validity period. A key is trusted exactly as long as
//! it is in the membership.
//!
//! The private key must never appear in `Debug` output, errors or logs.

use std::{
    fmt,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use prost::Message;
use rustls::{
    crypto::{CryptoProvider, aws_lc_rs},
    sign::CertifiedKey,
};
use tenure_proto::internal::Identity;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::{
    data_dir::{
        files,
        layout::{CERTIFICATE_FILE, IDENTITY_FILE, KEY_FILE},
    },
    limits::{BASELINE_CLUSTER_VERSION, CLUSTER_VERSION},
    tls::{self, PeerTlsOptions},
    types::NodeId,
};

/// Name in the self-signed certificates. It is never verified.
const CERTIFICATE_NAME: &str = "tenure-peer";

/// An error from loading or storing the node's key or identity.
#[derive(Debug, Error)]
pub enum IdentityError {
    /// A file operation failed.
    #[error("{path}: {source}", path = path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file has invalid content.
    #[error(
        "{path} is damaged: {reason}. {remedy}. If this is the only node, see \
         docs/operations/damaged-nodes.md#repair-a-single-node",
        path = path.display(),
        remedy = remedy(path)
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The problem. Never includes the file's content.
        reason: String,
    },
    /// The configured certificate or key is invalid.
    #[error("invalid peer certificate or key in the configuration: {0}")]
    Configured(String),
    /// The cluster version was raised beyond what this build supports.
    #[error(
        "{path} requires cluster version {found}, this build supports up to {CLUSTER_VERSION}: \
         upgrade this node",
        path = path.display()
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u32,
    },
    /// Key generation failed.
    #[error("failed to generate the node key: {0}")]
    Generate(String),
}

fn remedy(damaged: &Path) -> &'static str {
    if damaged.ends_with(CERTIFICATE_FILE) {
        "Delete that file, and the next start creates it again"
    } else {
        "Restore that file from a copy of this node's volume, or move the data directory aside and \
         join the cluster as a new node"
    }
}

impl IdentityError {
    fn io(path: &Path, source: io::Error) -> Self {
        Self::Io {
            path: path.to_owned(),
            source,
        }
    }

    fn damaged(path: &Path, reason: impl fmt::Display) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}

/// The key pair and certificate that identify this node to its peers.
pub struct NodeKey {
    certified: Arc<CertifiedKey>,
    public_key: Bytes,
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeKey({})", tls::fingerprint_hex(&self.public_key))
    }
}

impl NodeKey {
    /// Returns the certificate and key from `options` if configured. Otherwise loads the pair in
    /// `data_dir`, generating it if needed (ECDSA P-256, self-signed).
    pub fn open(data_dir: &Path, options: &PeerTlsOptions) -> Result<Self, IdentityError> {
        match &options.certificate {
            Some(configured) => Self::from_pem(&configured.certificate_pem, &configured.key_pem)
                .map_err(IdentityError::Configured),
            None => Self::load_or_create(data_dir),
        }
    }

    /// Loads the pair in `data_dir`, or generates it.
    pub fn load_or_create(data_dir: &Path) -> Result<Self, IdentityError> {
        files::create_dir_if_missing(data_dir).map_err(|e| IdentityError::io(data_dir, e))?;
        let key_path = data_dir.join(KEY_FILE);
        let certificate_path = data_dir.join(CERTIFICATE_FILE);

        let key_pem = match read_private(&key_path)? {
            Some(pem) => pem,
            None => {
                let pem = generate_key()?;
                write_atomically(data_dir, KEY_FILE, pem.as_bytes())?;
                pem
            }
        };

        let certificate_pem = match read_optional(&certificate_path)? {
            Some(pem) => pem,
            // The certificate was deleted, or the node crashed between writing the two files. Only
            // the key matters, so generate a new certificate for it.
            None => {
                let pem = self_signed(&key_path, &key_pem)?.into_bytes();
                write_atomically(data_dir, CERTIFICATE_FILE, &pem)?;
                pem
            }
        };

        Self::from_files(data_dir, &certificate_pem, key_pem.as_bytes())
    }

    /// Returns the stored pair, or the error on which a start would fail. Changes nothing.
    pub(crate) fn check_files(data_dir: &Path) -> Result<Option<Self>, IdentityError> {
        let Some(key_pem) = read_optional(&data_dir.join(KEY_FILE))?.map(Zeroizing::new) else {
            return Ok(None);
        };

        match read_optional(&data_dir.join(CERTIFICATE_FILE))? {
            Some(certificate_pem) => Self::from_files(data_dir, &certificate_pem, &key_pem),
            None => Self::load(data_dir),
        }
        .map(Some)
    }

    fn from_files(
        dir: &Path,
        certificate_pem: &[u8],
        key_pem: &[u8],
    ) -> Result<Self, IdentityError> {
        // Check the key separately, so that the error names the file to restore.
        parse_key(key_pem).map_err(|e| IdentityError::damaged(&dir.join(KEY_FILE), e))?;
        Self::from_pem(certificate_pem, key_pem)
            .map_err(|e| IdentityError::damaged(&dir.join(CERTIFICATE_FILE), e))
    }

    /// Loads the pair in `data_dir` without changing anything there.
    pub(crate) fn load(data_dir: &Path) -> Result<Self, IdentityError> {
        let path = data_dir.join(KEY_FILE);
        let key_pem = fs::read_to_string(&path).map_err(|e| IdentityError::io(&path, e))?;

        Self::with_new_certificate(&path, &Zeroizing::new(key_pem))
    }

    /// Generates a pair that is never stored.
    pub(crate) fn ephemeral() -> Result<Self, IdentityError> {
        Self::with_new_certificate(Path::new(KEY_FILE), &generate_key()?)
    }

    fn with_new_certificate(name: &Path, key_pem: &str) -> Result<Self, IdentityError> {
        let certificate_pem = self_signed(name, key_pem)?;

        Self::from_pem(certificate_pem.as_bytes(), key_pem.as_bytes())
            .map_err(|e| IdentityError::damaged(name, e))
    }

    /// Parses a PEM certificate chain and its PEM key.
    fn from_pem(certificate_pem: &[u8], key_pem: &[u8]) -> Result<Self, String> {
        let chain = tenure_pem::certificates(certificate_pem)
            .map_err(|e| format!("the certificate is not valid PEM: {e}"))?;
        let Some(leaf) = chain.first() else {
            return Err("no certificate found".into());
        };
        let public_key =
            tls::certificate_public_key(leaf).map_err(|e| format!("invalid certificate: {e}"))?;
        let certified = CertifiedKey::new(chain, parse_key(key_pem)?);
        certified
            .keys_match()
            .map_err(|_| "the certificate does not match the private key".to_owned())?;
        Ok(Self {
            certified: Arc::new(certified),
            public_key,
        })
    }

    /// Returns the DER SubjectPublicKeyInfo that the membership stores for this node.
    pub fn public_key(&self) -> Bytes {
        self.public_key.clone()
    }

    /// Returns the hex SHA-256 of the public key, for operators to compare.
    pub fn fingerprint(&self) -> String {
        tls::fingerprint_hex(&self.public_key)
    }

    pub(crate) fn certified(&self) -> Arc<CertifiedKey> {
        self.certified.clone()
    }
}

/// A node's identity in its cluster. IDs are allocated through the log and never reused, so a data
/// directory that loses this file becomes a new node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The cluster's ID.
    pub cluster_id: [u8; 16],
    /// The node's ID in that cluster.
    pub node_id: NodeId,
    /// The node's stable name.
    pub name: String,
}

impl NodeIdentity {
    /// Loads the identity from `data_dir`, if there is one.
    pub fn load(data_dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = data_dir.join(IDENTITY_FILE);
        let Some(bytes) = read_optional(&path)? else {
            return Ok(None);
        };

        let identity =
            Identity::decode(bytes.as_slice()).map_err(|e| IdentityError::damaged(&path, e))?;
        if identity.format > CLUSTER_VERSION {
            return Err(IdentityError::NewerFormat {
                path,
                found: identity.format,
            });
        }
        if identity.format == 0 || identity.node_id == 0 || identity.name.is_empty() {
            return Err(IdentityError::damaged(
                &path,
                "the format, node ID or name is missing",
            ));
        }

        let cluster_id = <[u8; 16]>::try_from(identity.cluster_id.as_ref())
            .map_err(|_| IdentityError::damaged(&path, "the cluster ID is not 16 bytes long"))?;
        Ok(Some(Self {
            cluster_id,
            node_id: identity.node_id,
            name: identity.name,
        }))
    }

    /// Writes the identity of a node that has no data yet, atomically and durably.
    pub fn save(&self, data_dir: &Path) -> Result<(), IdentityError> {
        files::create_dir_if_missing(data_dir).map_err(|e| IdentityError::io(data_dir, e))?;
        let bytes = Identity {
            format: BASELINE_CLUSTER_VERSION,
            cluster_id: Bytes::copy_from_slice(&self.cluster_id),
            node_id: self.node_id,
            name: self.name.clone(),
        }
        .encode_to_vec();
        write_atomically(data_dir, IDENTITY_FILE, &bytes)
    }
}

/// Fails unless the next start would load this `identity`, and this `key` if it is a stored one.
pub(crate) fn verify_files(
    data_dir: &Path,
    identity: &NodeIdentity,
    key: Option<&NodeKey>,
) -> Result<(), IdentityError> {
    let changed =
        |name| IdentityError::damaged(&data_dir.join(name), "it is missing or has changed");

    if NodeIdentity::load(data_dir)?.as_ref() != Some(identity) {
        return Err(changed(IDENTITY_FILE));
    }
    if let Some(key) = key
        && NodeKey::check_files(data_dir)?.is_none_or(|stored| stored.public_key != key.public_key)
    {
        return Err(changed(KEY_FILE));
    }
    Ok(())
}

/// Durably records in the identity file that `data_dir` holds data of this cluster version, so that
/// an older binary refuses to start. Call it before such data is written. Never lowers the version.
pub(crate) fn require_cluster_version(data_dir: &Path, version: u32) -> Result<(), IdentityError> {
    let path = data_dir.join(IDENTITY_FILE);
    let Some(bytes) = read_optional(&path)? else {
        return Ok(());
    };
    let mut identity =
        Identity::decode(bytes.as_slice()).map_err(|e| IdentityError::damaged(&path, e))?;
    if identity.format >= version {
        return Ok(());
    }
    identity.format = version;
    write_atomically(data_dir, IDENTITY_FILE, &identity.encode_to_vec())
}

fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, IdentityError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(IdentityError::io(path, e)),
    }
}

/// Reads a private file and resets broader permissions to 0600. Volume managers often add group
/// permissions to such files.
fn read_private(path: &Path) -> Result<Option<Zeroizing<String>>, IdentityError> {
    let Some(bytes) = read_optional(path)?.map(Zeroizing::new) else {
        return Ok(None);
    };
    let mode = fs::metadata(path)
        .map_err(|e| IdentityError::io(path, e))?
        .permissions()
        .mode();
    if mode & 0o077 != 0 {
        tracing::warn!(path = %path.display(), "key file was accessible to other users; resetting its mode to 0600");
        fs::set_permissions(path, fs::Permissions::from_mode(0o600))
            .map_err(|e| IdentityError::io(path, e))?;
    }
    let text =
        std::str::from_utf8(&bytes).map_err(|_| IdentityError::damaged(path, "not a PEM file"))?;
    Ok(Some(Zeroizing::new(text.to_owned())))
}

/// Atomically and durably replaces `dir/name`: writes and syncs a temporary file with mode 0600,
/// renames it, and syncs the directory.
fn write_atomically(dir: &Path, name: &str, content: &[u8]) -> Result<(), IdentityError> {
    let path = dir.join(name);
    let temporary = dir.join(format!(".{name}.new"));

    let write = || -> io::Result<()> {
        match fs::remove_file(&temporary) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }

        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&temporary)?;
        file.write_all(content)?;
        file.sync_all()?;

        fail::fail_point!("identity::before_rename");
        fs::rename(&temporary, &path)?;
        File::open(dir)?.sync_all()
    };

    write().map_err(|e| IdentityError::io(&path, e))
}

fn generate_key() -> Result<Zeroizing<String>, IdentityError> {
    rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .map(|pair| Zeroizing::new(pair.serialize_pem()))
        .map_err(|e| IdentityError::Generate(e.to_string()))
}

fn self_signed(key_path: &Path, key_pem: &str) -> Result<String, IdentityError> {
    let der = tenure_pem::private_key(key_pem.as_bytes())
        .map_err(|e| IdentityError::damaged(key_path, e))?;
    let pair = rcgen::KeyPair::try_from(&der).map_err(|e| IdentityError::damaged(key_path, e))?;
    rcgen::CertificateParams::new(vec![CERTIFICATE_NAME.to_owned()])
        .and_then(|params| params.self_signed(&pair))
        .map(|certificate| certificate.pem())
        .map_err(|e| IdentityError::Generate(e.to_string()))
}

fn parse_key(pem: &[u8]) -> Result<Arc<dyn rustls::sign::SigningKey>, String> {
    let der = tenure_pem::private_key(pem).map_err(|e| e.to_string())?;
    let provider: CryptoProvider = aws_lc_rs::default_provider();
    provider
        .key_provider
        .load_private_key(der)
        .map_err(|_| "unsupported private key type".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn key_is_generated_once_with_private_mode() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let first = NodeKey::load_or_create(&data).unwrap();
        assert_eq!(mode(&data), 0o700);
        assert_eq!(mode(&data.join(KEY_FILE)), 0o600);
        assert_eq!(mode(&data.join(CERTIFICATE_FILE)), 0o600);

        let again = NodeKey::load_or_create(&data).unwrap();
        assert_eq!(first.public_key(), again.public_key());

        fs::remove_file(data.join(CERTIFICATE_FILE)).unwrap();
        let without_certificate = NodeKey::load_or_create(&data).unwrap();
        assert_eq!(first.public_key(), without_certificate.public_key());

        fs::set_permissions(data.join(KEY_FILE), fs::Permissions::from_mode(0o644)).unwrap();
        NodeKey::load_or_create(&data).unwrap();
        assert_eq!(mode(&data.join(KEY_FILE)), 0o600);
    }

    #[test]
    fn damaged_key_error_names_file_but_not_content() {
        let dir = tempfile::tempdir().unwrap();
        NodeKey::load_or_create(dir.path()).unwrap();
        let path = dir.path().join(KEY_FILE);
        let pem = fs::read_to_string(&path).unwrap();
        for damaged in [
            pem.replace("PRIVATE KEY", "SECRET KEY"),
            pem[..pem.len() / 2].to_owned(),
            pem.replacen("M", "A", 1),
            String::new(),
        ] {
            fs::write(&path, &damaged).unwrap();
            let error = NodeKey::load_or_create(dir.path()).unwrap_err();
            assert!(matches!(error, IdentityError::Damaged { .. }), "{error}");
            assert!(error.to_string().contains(KEY_FILE), "{error}");
            let body = pem.lines().nth(1).unwrap();
            assert!(!error.to_string().contains(body));
        }
        // A damaged key is never silently replaced.
        assert_eq!(fs::read_to_string(&path).unwrap(), "");
    }

    #[test]
    fn mismatched_certificate_is_rejected() {
        let a = tempfile::tempdir().unwrap();
        let b = tempfile::tempdir().unwrap();
        NodeKey::load_or_create(a.path()).unwrap();
        NodeKey::load_or_create(b.path()).unwrap();
        fs::copy(
            b.path().join(CERTIFICATE_FILE),
            a.path().join(CERTIFICATE_FILE),
        )
        .unwrap();
        let error = NodeKey::load_or_create(a.path()).unwrap_err();
        assert!(
            error.to_string().contains("does not match the private key"),
            "{error}"
        );
    }

    #[test]
    fn an_identity_survives_the_round_trip() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(NodeIdentity::load(dir.path()).unwrap(), None);
        let identity = NodeIdentity {
            cluster_id: [7; 16],
            node_id: 3,
            name: "tenure-0".into(),
        };
        identity.save(dir.path()).unwrap();
        identity.save(dir.path()).unwrap();
        assert_eq!(NodeIdentity::load(dir.path()).unwrap(), Some(identity));
        assert_eq!(mode(&dir.path().join(IDENTITY_FILE)), 0o600);
    }

    #[test]
    fn damaged_or_newer_identity_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(IDENTITY_FILE);
        fs::write(&path, b"\xff\xff\xff").unwrap();
        assert!(matches!(
            NodeIdentity::load(dir.path()),
            Err(IdentityError::Damaged { .. })
        ));
        fs::write(&path, b"").unwrap();
        assert!(matches!(
            NodeIdentity::load(dir.path()),
            Err(IdentityError::Damaged { .. })
        ));
        let newer = Identity {
            format: CLUSTER_VERSION + 1,
            ..Default::default()
        };
        fs::write(&path, newer.encode_to_vec()).unwrap();
        assert!(matches!(
            NodeIdentity::load(dir.path()),
            Err(IdentityError::NewerFormat { .. })
        ));
    }

    #[test]
    fn debug_shows_a_fingerprint_only() {
        let dir = tempfile::tempdir().unwrap();
        let key = NodeKey::load_or_create(dir.path()).unwrap();
        assert_eq!(
            format!("{key:?}"),
            format!("NodeKey({})", key.fingerprint())
        );
    }
}

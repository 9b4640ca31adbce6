//! The right to use the node's own identity, files and environment. They belong to the cluster's
//! operator, and may even open the seal, so only mounts in the root namespace have it.

use tenure_core::state::View;

/// Proof that a call is made for a mount in the root namespace. Every function that lets a mount use
/// the node's credentials, sockets or files takes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeAccess(());

impl NodeAccess {
    /// Returns the access of the mounts in the view's namespace. The caller's token is irrelevant,
    /// because the namespace's administrators choose where a mount connects to.
    pub fn for_view(view: &View<'_>) -> Option<Self> {
        view.namespace().is_root().then_some(Self(()))
    }
}

/// Something of the node's that a mount's configuration can refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeResource {
    /// The default AWS credential chain.
    AwsCredentials,
    /// Google's Application Default Credentials.
    GoogleIdentity,
    /// The token and CA certificate of the node's pod.
    ServiceAccount,
    /// A Unix socket, whose server may trust the node's system user.
    UnixSocket,
    /// The database on the node itself, which a URL without a host refers to.
    DefaultHost,
    /// The file in `sslrootcert`.
    CaFile,
}

impl NodeResource {
    /// Returns the access that using this resource requires.
    ///
    /// # Errors
    /// There is no access. The message says what to configure instead.
    pub fn require(self, access: Option<NodeAccess>) -> Result<NodeAccess, String> {
        let (resource, remedy) = match self {
            Self::AwsCredentials => ("AWS credentials", "set access_key and secret_key"),
            Self::GoogleIdentity => ("Google identity", "set gsuite_service_account"),
            Self::ServiceAccount => (
                "Kubernetes service account",
                "set kubernetes_ca_cert and token_reviewer_jwt, or disable_local_ca_jwt",
            ),
            Self::UnixSocket => ("Unix sockets", "connect over TCP"),
            Self::DefaultHost => ("address as a default", "specify a host"),
            Self::CaFile => ("files", "replace sslrootcert with tls_ca"),
        };

        access.ok_or_else(|| {
            format!("only the root namespace can use the node's {resource}; {remedy}")
        })
    }
}

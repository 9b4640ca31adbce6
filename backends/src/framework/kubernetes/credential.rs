//! Describes the objects and the token of a Kubernetes credential, for the engine and its driver.

use serde_json::{Value, json};
use tenure_core::types::Ttl;

use super::{ApiResponse, ApiSettings};

/// The start of the names of Tenure's labels.
pub(crate) const LABEL_PREFIX: &str = "tenure.dev/";
/// The label that holds [`IssuedObjects::owner`].
pub const OWNER_LABEL: &str = "tenure.dev/credential";
/// The label that holds the ID of the Tenure cluster.
pub const CLUSTER_LABEL: &str = "tenure.dev/cluster";
/// The label that holds the Unix time by which the lease has expired.
pub(crate) const EXPIRES_LABEL: &str = "tenure.dev/expires";

/// A kind of object that the engine creates. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[expect(missing_docs, reason = "each variant has its name in Kubernetes")]
pub enum ObjectKind {
    Secret = 0,
    ServiceAccount = 1,
    Role = 2,
    ClusterRole = 3,
    RoleBinding = 4,
    ClusterRoleBinding = 5,
}

impl ObjectKind {
    /// Returns the kind's name in Kubernetes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Secret => "Secret",
            Self::ServiceAccount => "ServiceAccount",
            Self::Role => "Role",
            Self::ClusterRole => "ClusterRole",
            Self::RoleBinding => "RoleBinding",
            Self::ClusterRoleBinding => "ClusterRoleBinding",
        }
    }

    pub(crate) fn api_version(self) -> &'static str {
        match self {
            Self::Secret | Self::ServiceAccount => "v1",
            _ => "rbac.authorization.k8s.io/v1",
        }
    }

    /// Returns the API path of the objects of this kind. `namespace` must be a valid name.
    pub fn collection(self, namespace: &str) -> String {
        let version = self.api_version();
        let resource = format!("{}s", self.name().to_lowercase());

        match self {
            Self::Secret | Self::ServiceAccount => {
                format!("/api/{version}/namespaces/{namespace}/{resource}")
            }
            Self::Role | Self::RoleBinding => {
                format!("/apis/{version}/namespaces/{namespace}/{resource}")
            }
            Self::ClusterRole | Self::ClusterRoleBinding => format!("/apis/{version}/{resource}"),
        }
    }
}

/// The objects of one lease, as stored with its credential. The lease commits their names before
/// any is created, and its second commit adds the last two fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct IssuedObjects {
    /// The Kubernetes namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The name of every object.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The kinds, in order of creation.
    #[prost(enumeration = "ObjectKind", repeated, tag = "3")]
    pub kinds: Vec<i32>,
    /// A random value that only these objects have in their [`OWNER_LABEL`].
    #[prost(string, tag = "4")]
    pub owner: String,
    /// Whether the name is so random that no other object can have it by chance.
    #[prost(bool, tag = "5")]
    pub has_unique_name: bool,
    /// The UIDs of the objects that are known to have been created, in order.
    #[prost(string, repeated, tag = "6")]
    pub uids: Vec<String>,
    /// How many objects may have been created. If it is not known, all may have been.
    #[prost(uint32, optional, tag = "7")]
    pub attempted: Option<u32>,
}

impl IssuedObjects {
    /// Returns the API path of the object of this kind.
    pub fn path(&self, kind: ObjectKind) -> String {
        format!("{}/{}", kind.collection(&self.namespace), self.name)
    }

    /// Returns each object that may exist, with its UID if that is known. The binding comes first,
    /// because deleting it ends the access at once.
    pub fn deletion_order(&self) -> Vec<(ObjectKind, Option<&str>)> {
        let count = self.attempted.map_or(usize::MAX, |count| count as usize);
        let uids = self
            .uids
            .iter()
            .map(|uid| Some(uid.as_str()))
            .chain(std::iter::repeat(None));

        let mut objects: Vec<_> = self.kinds().zip(uids).take(count).collect();
        objects.reverse();
        objects
    }
}

/// A request for a service account's token.
pub struct TokenRequest {
    /// The account's namespace.
    pub namespace: String,
    /// The account's name.
    pub account: String,
    /// The audiences. If empty, the token is for the API server.
    pub audiences: Vec<String>,
    /// The token's lifetime.
    pub seconds: u64,
}

impl TokenRequest {
    /// Returns the API path.
    pub fn path(&self) -> String {
        let accounts = ObjectKind::ServiceAccount.collection(&self.namespace);
        format!("{accounts}/{}/token", self.account)
    }

    /// Returns the body. `secret` is the name and UID of a Secret whose deletion ends the token.
    pub fn body(&self, secret: Option<(&str, &str)>) -> Value {
        let mut spec = json!({ "audiences": self.audiences, "expirationSeconds": self.seconds });
        if let Some((name, uid)) = secret {
            spec["boundObjectRef"] =
                json!({ "apiVersion": "v1", "kind": "Secret", "name": name, "uid": uid });
        }

        json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec })
    }

    /// Returns the data for the caller, and the lifetime that Kubernetes gave the token. Returns
    /// `None` if the response has no token.
    pub fn read_response(&self, response: &ApiResponse) -> Option<(String, Ttl)> {
        let token = response.body["status"]["token"].as_str();
        let token = token.filter(|token| response.is_success() && !token.is_empty())?;

        let granted = response.body["spec"]["expirationSeconds"]
            .as_u64()
            .filter(|seconds| *seconds > 0);
        let seconds = granted.map_or(self.seconds, |seconds| seconds.min(self.seconds));

        let data = json!({
            "service_account_name": self.account,
            "service_account_namespace": self.namespace,
            "service_account_token": token,
        });
        Some((data.to_string(), Ttl::from_seconds(seconds).ok()?))
    }
}

/// A credential to create. It has no `Debug`, because it holds a token.
pub struct KubernetesCreation {
    /// The API server.
    pub server: ApiSettings,
    /// What the lease has stored.
    pub objects: IssuedObjects,
    /// The body of each of those objects.
    pub manifests: Vec<Value>,
    /// The token to request once they exist.
    pub token: TokenRequest,
}

/// A credential to revoke.
#[derive(Clone)]
pub struct KubernetesRevocation {
    /// The API server.
    pub server: ApiSettings,
    /// The objects to delete.
    pub objects: IssuedObjects,
}

//! What the Kubernetes auth method, the secrets engine and its driver share.

mod api;
mod credential;
mod response;
pub(crate) mod selector;

pub(crate) use api::check_token;
pub use api::{ApiServer, ApiSettings};
pub use credential::{
    CLUSTER_LABEL, IssuedObjects, KubernetesCreation, KubernetesRevocation, OWNER_LABEL,
    ObjectKind, TokenRequest,
};
pub(crate) use credential::{EXPIRES_LABEL, LABEL_PREFIX};
pub use response::ApiResponse;

//! The engine's API server, and the token with which Tenure calls it.

use tenure_core::{
    lease::credential::connection_has_credentials, request_error::RequestError, token::ErrorKind,
    types::Secret,
};

use super::CONNECTION;
use crate::{
    Comparison, Content, NodeAccess,
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    external_call::{ExternalCall, ExternalResult, Pending},
    fields::Field,
    https_server,
    kubernetes::{ApiServer, ApiSettings, check_token},
    records::Record,
    request::{Request, Scope},
};

const IN_USE: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "CONNECTION_IN_USE",
    "leases of this mount still exist, and the configuration is needed to revoke them",
);

record! {
    /// The configuration.
    pub(super) struct Config {
        /// URL of the Kubernetes API server, such as https://host:port. In the root namespace, it
        /// defaults to the server of Tenure's own cluster.
        #[prost(string, tag = 1)]
        host: String = Text.named("kubernetes_host").holds(Content::Url), check(check_host);
        /// PEM-encoded CA certificates for verifying the API server. Defaults to the CA certificate
        /// of Tenure's pod, or else the system trust store.
        #[prost(string, tag = 2)]
        ca_certificates: String =
            Text.named("kubernetes_ca_cert").holds(Content::KeyFile).restricts(),
            check(https_server::ca_certificates);
        /// Token with which Tenure creates and deletes objects. Defaults to the token of Tenure's
        /// pod.
        #[prost(string, tag = 3)]
        token: String =
            Text.named("service_account_jwt").compared_as(Comparison::TRIMMED).secret().write_only(),
            check(check_token);
        /// If true, the CA certificate and service account token of Tenure's pod are not used.
        /// They are never used outside the root namespace.
        #[prost(bool, tag = 4)]
        disable_local_ca_jwt: bool = Bool.restricts();
    }
    inputs {
        /// Confirms that a changed kubernetes_host is the same cluster. Without it, the host cannot
        /// change while leases exist, because they could no longer be revoked.
        same_cluster = Bool;
    }
}

impl Record for Config {
    const KIND: u8 = 0;
}

impl Config {
    fn settings(&self, scope: &Scope<'_>) -> ApiSettings {
        ApiSettings {
            // The host is stored as it was written, so that a read returns that.
            host: https_server::url(&Self::FIELD.host, &self.host).unwrap_or_default(),
            ca_certificates: self.ca_certificates.clone(),
            token: Secret::new(self.token.clone()),
            node: scope.node_access(),
            allows_pod_account: !self.disable_local_ca_jwt,
        }
    }
}

fn check_host(field: &Field, host: String) -> Result<String, RequestError> {
    if !host.is_empty() {
        https_server::url(field, &host)?;
    }

    Ok(host)
}

/// Returns the mount's settings, which must exist.
pub(super) fn load(scope: &Scope<'_>) -> Result<ApiSettings, RequestError> {
    match scope.get::<Config>("")? {
        Some(config) => Ok(config.settings(scope)),
        None => Err(RequestError::invalid(
            "the engine is not configured; write its config first",
        )),
    }
}

/// Returns the API server, with the defaults from this node.
pub(super) fn api_server<'a, 'r: 'a>(
    request: &Request<'r>,
    settings: &'a ApiSettings,
) -> Result<ApiServer<'a>, RequestError> {
    let address = match settings.address_access() {
        Some(node) => own_address(request, node)?.ok(),
        None => None,
    };
    let pod = match settings.pod_access() {
        Some(node) => request.service_account(node)?,
        None => None,
    };

    settings
        .resolve(address, pod)
        .map_err(RequestError::invalid)
}

/// Returns the URL of the API server of the node's own cluster, or why there is none.
fn own_address<'r>(
    request: &Request<'r>,
    node: NodeAccess,
) -> Result<Result<&'r str, &'r str>, Pending> {
    Ok(
        match request.call_external(ExternalCall::KubernetesAddress(node))? {
            ExternalResult::KubernetesAddress(address) => {
                address.as_deref().map_err(String::as_str)
            }
            _ => Err("the environment could not be read"),
        },
    )
}

fn has_leases(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(connection_has_credentials(
        scope.context.view,
        scope.mount.id,
        CONNECTION,
    )?)
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = request.get::<Config>("")?.ok_or(NOT_FOUND)?;

    let mut data = config.to_json();
    data["service_account_jwt_set"] = (!config.token.is_empty()).into();
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = request
        .get::<Config>("")?
        .unwrap_or_else(Config::with_defaults);
    let old_host = config.settings(request).host;
    config.update(request)?;
    let settings = config.settings(request);

    if settings.host.is_empty() && settings.node.is_none() {
        let problem = "is required, because only the root namespace can use the node's environment";
        return Err(RequestError::argument(Config::FIELD.host.name, problem));
    }

    let is_same_cluster = request.boolean(&Config::FIELD.same_cluster)? == Some(true);
    if settings.host != old_host && !is_same_cluster && has_leases(request)? {
        return Err(IN_USE.with_message(
            "kubernetes_host cannot change while leases exist; revoke them first, or set \
             same_cluster=true if it is another address of the same cluster",
        ));
    }

    request.put("", &config)?;

    // The token can be written later, as it is after a migration.
    let lacks_token = config.token.is_empty() && settings.pod_access().is_none();
    Ok(Reply {
        warnings: Vec::from_iter(lacks_token.then(|| settings.missing_token().to_owned())),
        ..Reply::default()
    })
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if has_leases(request)? {
        return Err(IN_USE);
    }

    request.delete::<Config>("");
    Ok(Reply::default())
}

pub(super) fn check_environment(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let node = request.node_access().ok_or_else(|| {
        RequestError::invalid("only the root namespace can use the node's environment")
    })?;

    match own_address(request, node)? {
        Ok(_) => Ok(Reply::raw_with_status(204, "text/plain", Vec::new())),
        Err(problem) => Err(RequestError::invalid(problem.to_owned())),
    }
}

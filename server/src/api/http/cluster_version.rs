//! `sys/cluster-version` and `sys/cluster-version/raise`. Vault has neither.

use serde_json::{Map, json};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    reply::Reply,
    route::{Route, write},
};
use crate::error::Error;

/// The route that `GetClusterStatus` serves with [`status`].
pub const STATUS: &str = "/v1/sys/cluster-version";

/// Returns the cluster version and the highest version that each member supports, which is `null`
/// for an unreachable member.
pub fn status(response: v1::GetClusterStatusResponse) -> Reply {
    let members = response.members.into_iter().map(|member| {
        let supported = member.state.map(|state| state.supported_cluster_version);
        (member.name, json!(supported))
    });
    Reply::data(json!({
        "cluster_version": response.cluster_version,
        "supported_versions": members.collect::<Map<_, _>>(),
    }))
}

impl HttpCall for v1::RaiseClusterVersionRequest {
    const ROUTES: &'static [Route] = &[write("/v1/sys/cluster-version/raise")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let mut reply = Reply::data(json!({
            "previous_version": response.previous_version,
            "cluster_version": response.cluster_version,
        }));
        for warning in response.warnings {
            reply.warn(warning);
        }
        reply
    }
}

//! Creates a lease's objects in order, and then its token. No creation that may have had an effect is
//! repeated. The result records which objects exist, so that the revocation deletes exactly those.

use prost::Message;
use serde_json::Value;
use tenure_backends::kubernetes::{
    ApiResponse, CLUSTER_LABEL, IssuedObjects, KubernetesCreation, OWNER_LABEL, ObjectKind,
};
use tenure_core::{
    lease::credential::{ChangeOutcome, CreationDetails},
    types::{Secret, Ttl},
};
use zeroize::Zeroizing;

use super::Api;
use crate::effects::driver::{ClusterId, Creation, CreationResult, IsInTime};

/// A failed call.
struct Failure {
    result: CreationResult,
    /// Whether the call may have created an object, or still may.
    is_interrupted: bool,
}

impl Failure {
    fn from_response(kind: &str, response: &ApiResponse) -> Self {
        let problem = format!("failed to create the {kind}: {}", response.problem());
        let result = if response.is_rejection() && !response.is_throttled() {
            CreationResult::Rejected(problem)
        } else {
            CreationResult::Unreachable(problem)
        };

        Self {
            result,
            is_interrupted: !response.is_rejection(),
        }
    }
}

pub(super) async fn create(
    api: &dyn Api,
    spec: &KubernetesCreation,
    cluster: Option<ClusterId>,
    is_in_time: IsInTime<'_>,
) -> Creation {
    let creator = Creator {
        api,
        spec,
        is_in_time,
    };
    let mut objects = spec.objects.clone();

    let created = creator.create_objects(cluster, &mut objects).await;
    // A token that arrives late reaches nobody, so only an object can be left in doubt.
    let is_interrupted = created
        .as_ref()
        .is_err_and(|failure| failure.is_interrupted);
    let token = match created {
        Ok(()) => creator.create_token(&objects).await,
        Err(failure) => Err(failure),
    };

    let attempted = objects.uids.len() + usize::from(is_interrupted);
    objects.attempted = u32::try_from(attempted).ok();
    let change = match attempted {
        _ if is_interrupted => ChangeOutcome::Interrupted,
        0 => ChangeOutcome::NoEffect,
        _ => ChangeOutcome::Finished,
    };

    let (result, ttl_max) = match token {
        Ok((data, ttl)) => (
            CreationResult::Done(Some(Zeroizing::new(data.into_bytes()))),
            Some(ttl),
        ),
        Err(failure) => (failure.result, None),
    };
    let data = Some(Secret::new(objects.encode_to_vec()));
    Creation {
        result,
        change,
        details: CreationDetails { data, ttl_max },
    }
}

struct Creator<'a> {
    api: &'a dyn Api,
    spec: &'a KubernetesCreation,
    is_in_time: IsInTime<'a>,
}

impl Creator<'_> {
    /// Creates the objects, and records the UID of each.
    async fn create_objects(
        &self,
        cluster: Option<ClusterId>,
        objects: &mut IssuedObjects,
    ) -> Result<(), Failure> {
        for (kind, manifest) in self.spec.objects.kinds().zip(&self.spec.manifests) {
            let mut manifest = manifest.clone();
            if let Some(cluster) = cluster {
                manifest["metadata"]["labels"][CLUSTER_LABEL] = hex::encode(cluster).into();
            }

            let response = self
                .post(&kind.collection(&objects.namespace), &manifest)
                .await?;
            let uid = match response.metadata(&objects.name) {
                Some(metadata) => metadata["uid"].as_str().map(str::to_owned),
                None if response.status == 409 => {
                    // If the owner stays unknown, the revocation must not go by the name alone.
                    let own = self.find_own(kind).await;
                    objects.has_unique_name &= own.is_ok();
                    own?
                }
                None => None,
            };

            let uid = uid.ok_or_else(|| Failure::from_response(kind.name(), &response))?;
            objects.uids.push(uid);
        }

        Ok(())
    }

    /// Returns the UID of an existing object if it belongs to this lease. That happens when a proxy
    /// repeats a creation.
    async fn find_own(&self, kind: ObjectKind) -> Result<Option<String>, Failure> {
        let objects = &self.spec.objects;
        if kind == ObjectKind::Secret {
            return Ok(None);
        }

        let problem = match self.api.send("GET", &objects.path(kind), None).await {
            Err(error) => error.problem,
            Ok(response) => match response.metadata(&objects.name) {
                Some(metadata) if metadata["labels"][OWNER_LABEL] == objects.owner => {
                    return Ok(metadata["uid"].as_str().map(str::to_owned));
                }
                Some(_) => return Ok(None),
                None if matches!(response.status, 403 | 404) => return Ok(None),
                None => response.problem(),
            },
        };

        let kind = kind.name();
        Err(Failure {
            result: CreationResult::Unreachable(format!(
                "the {kind} already exists, and could not be read: {problem}"
            )),
            is_interrupted: true,
        })
    }

    async fn create_token(&self, objects: &IssuedObjects) -> Result<(String, Ttl), Failure> {
        let token = &self.spec.token;
        let secret = objects
            .kinds()
            .zip(&objects.uids)
            .find(|(kind, _)| *kind == ObjectKind::Secret);
        let body = token.body(secret.map(|(_, uid)| (objects.name.as_str(), uid.as_str())));

        let response = self.post(&token.path(), &body).await?;
        token
            .read_response(&response)
            .ok_or_else(|| Failure::from_response("token", &response))
    }

    async fn post(&self, path: &str, body: &Value) -> Result<ApiResponse, Failure> {
        if !(self.is_in_time)() {
            return Err(Failure {
                result: CreationResult::Unreachable("timed out creating the credential".to_owned()),
                is_interrupted: false,
            });
        }

        self.api
            .send("POST", path, Some(body))
            .await
            .map_err(|error| Failure {
                result: CreationResult::Unreachable(error.problem),
                is_interrupted: error.was_sent,
            })
    }
}

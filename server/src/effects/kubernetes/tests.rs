//! Tests of the creation and deletion of objects, against an API server in memory.

use std::{collections::BTreeMap, sync::Mutex};

use prost::Message;
use serde_json::json;
use tenure_backends::kubernetes::{IssuedObjects, OWNER_LABEL, ObjectKind, TokenRequest};
use tenure_core::{
    lease::credential::ChangeOutcome,
    types::{Secret, Ttl},
};

use super::{deletion::delete_all, *};
use crate::effects::driver::CreationResult;

const NAME: &str = "v-app";
const READY: &str = "/readyz";
const GENERATED: [ObjectKind; 3] = [
    ObjectKind::ServiceAccount,
    ObjectKind::Role,
    ObjectKind::RoleBinding,
];

#[derive(Clone, Copy)]
enum Fault {
    /// The request takes effect, and its response is lost.
    LoseResponse,
    /// A proxy sends the request twice.
    Repeat,
    /// The request has no effect, and gets this response.
    Respond(u16, &'static str),
}

#[derive(Default)]
struct FakeApi {
    objects: Mutex<BTreeMap<String, Value>>,
    /// The faults of the requests with this method and path.
    faults: Vec<(&'static str, String, Fault)>,
    requests: Mutex<Vec<(&'static str, String, Value)>>,
}

impl FakeApi {
    fn with_fault(method: &'static str, path: String, fault: Fault) -> Self {
        Self {
            faults: vec![(method, path, fault)],
            ..Self::default()
        }
    }

    fn paths(&self) -> Vec<String> {
        self.objects.lock().unwrap().keys().cloned().collect()
    }

    /// Creates or replaces an object that belongs to someone else.
    fn add_foreign(&self, path: &str) {
        let object = json!({"metadata": {"name": NAME, "uid": "foreign"}});
        self.objects.lock().unwrap().insert(path.to_owned(), object);
    }

    fn execute(&self, method: &str, path: &str, mut body: Value) -> (u16, Value) {
        let status = |code, message| {
            (
                code,
                json!({"kind": "Status", "message": message, "details": {"name": NAME}}),
            )
        };
        if path == READY {
            return (200, Value::Null);
        }
        if path.ends_with("/token") {
            return (
                201,
                json!({"spec": {"expirationSeconds": 900}, "status": {"token": "t"}}),
            );
        }

        let path = if method == "POST" {
            format!("{path}/{NAME}")
        } else {
            path.to_owned()
        };
        let mut objects = self.objects.lock().unwrap();
        let required_uid = body["preconditions"]["uid"].clone();

        match (method, objects.get(&path).cloned()) {
            ("POST", Some(_)) => status(409, "already exists"),
            ("POST", None) => {
                body["metadata"]["uid"] = json!(format!("uid-{}", objects.len()));
                objects.insert(path, body.clone());
                (201, body)
            }
            (_, None) => status(404, "not found"),
            ("GET", Some(object)) => (200, object),
            (_, Some(object))
                if !required_uid.is_null() && required_uid != object["metadata"]["uid"] =>
            {
                status(409, "the UID in the precondition does not match")
            }
            (_, Some(_)) => {
                objects.remove(&path);
                status(200, "")
            }
        }
    }
}

#[tonic::async_trait]
impl Api for FakeApi {
    async fn send(
        &self,
        method: &'static str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<ApiResponse, SendError> {
        let body = body.cloned().unwrap_or_default();
        self.requests
            .lock()
            .unwrap()
            .push((method, path.to_owned(), body.clone()));

        let fault = self
            .faults
            .iter()
            .find(|fault| fault.0 == method && fault.1 == path);
        match fault.map(|fault| fault.2) {
            None => {}
            Some(Fault::Respond(status, text)) => {
                return Ok(ApiResponse::new(status, text.as_bytes()));
            }
            Some(Fault::Repeat) => drop(self.execute(method, path, body.clone())),
            Some(Fault::LoseResponse) => {
                self.execute(method, path, body);
                return Err(SendError {
                    was_sent: true,
                    ..SendError::from("reset".to_owned())
                });
            }
        }

        let (status, body) = self.execute(method, path, body);
        Ok(ApiResponse::new(status, body.to_string().as_bytes()))
    }
}

fn spec(kinds: &[ObjectKind]) -> KubernetesCreation {
    let manifest = json!({"metadata": {"name": NAME, "labels": {OWNER_LABEL: "lease"}}});

    KubernetesCreation {
        server: ApiSettings {
            host: String::new(),
            ca_certificates: String::new(),
            token: Secret::new(String::new()),
            node: None,
            allows_pod_account: false,
        },
        objects: IssuedObjects {
            namespace: "shop".to_owned(),
            name: NAME.to_owned(),
            kinds: kinds.iter().map(|kind| *kind as i32).collect(),
            owner: "lease".to_owned(),
            ..IssuedObjects::default()
        },
        manifests: vec![manifest; kinds.len()],
        token: TokenRequest {
            namespace: "shop".to_owned(),
            account: NAME.to_owned(),
            audiences: Vec::new(),
            seconds: 3_600,
        },
    }
}

fn path(kind: ObjectKind) -> String {
    spec(&[]).objects.path(kind)
}

/// Creates a credential, and also returns what its second commit would store.
async fn create(api: &FakeApi, kinds: &[ObjectKind]) -> (Creation, IssuedObjects) {
    let creation = creation::create(api, &spec(kinds), None, &|| true).await;
    let data = creation.details.data.as_ref().unwrap();
    let objects = IssuedObjects::decode(data.expose().as_slice()).unwrap();
    (creation, objects)
}

#[tokio::test]
async fn a_token_is_bound_to_its_secret_and_can_be_shortened() {
    let api = FakeApi::default();

    let (creation, _) = create(&api, &[ObjectKind::Secret]).await;

    let (_, _, request) = api.requests.lock().unwrap().pop().unwrap();
    assert_eq!(request["spec"]["boundObjectRef"]["uid"], "uid-0");
    assert_eq!(creation.details.ttl_max.map(Ttl::as_seconds), Some(900));
}

#[tokio::test]
async fn the_binding_is_deleted_first_and_nothing_is_read() {
    let api = FakeApi::default();
    let (_, objects) = create(&api, &GENERATED).await;
    api.requests.lock().unwrap().clear();

    assert_eq!(delete_all(&api, &objects).await, Ok(None));

    let requests = api.requests.lock().unwrap();
    let sent = Vec::from_iter(
        requests
            .iter()
            .map(|(method, path, _)| (*method, path.clone())),
    );
    assert_eq!(
        sent,
        Vec::from_iter(GENERATED.iter().rev().map(|kind| ("DELETE", path(*kind))))
    );
}

#[tokio::test]
async fn a_lost_response_leaves_no_object() {
    for kind in GENERATED {
        for has_second_commit in [true, false] {
            let api = FakeApi::with_fault("POST", kind.collection("shop"), Fault::LoseResponse);

            let (creation, recorded) = create(&api, &GENERATED).await;
            assert_eq!(creation.change, ChangeOutcome::Interrupted);

            let objects = if has_second_commit {
                recorded
            } else {
                spec(&GENERATED).objects
            };
            assert_eq!(delete_all(&api, &objects).await, Ok(None));
            assert_eq!(api.paths(), [""; 0]);
        }
    }
}

#[tokio::test]
async fn an_existing_object_is_never_deleted() {
    for kind in GENERATED {
        for has_second_commit in [true, false] {
            let api = FakeApi::default();
            api.add_foreign(&path(kind));

            let (creation, recorded) = create(&api, &GENERATED).await;
            assert!(matches!(creation.result, CreationResult::Rejected(_)));
            assert_eq!(
                creation.change == ChangeOutcome::NoEffect,
                kind == GENERATED[0]
            );

            let objects = if has_second_commit {
                recorded
            } else {
                spec(&GENERATED).objects
            };
            assert_eq!(delete_all(&api, &objects).await, Ok(None));
            assert_eq!(api.paths(), [path(kind)]);
        }
    }
}

#[tokio::test]
async fn a_replaced_object_is_never_deleted() {
    let api = FakeApi::default();
    let (_, objects) = create(&api, &GENERATED).await;
    api.add_foreign(&path(ObjectKind::Role));

    assert_eq!(delete_all(&api, &objects).await, Ok(None));
    assert_eq!(api.paths(), [path(ObjectKind::Role)]);
}

#[tokio::test]
async fn a_creation_that_a_proxy_repeats_is_not_a_conflict() {
    let api = FakeApi::with_fault(
        "POST",
        ObjectKind::RoleBinding.collection("shop"),
        Fault::Repeat,
    );

    let (creation, objects) = create(&api, &GENERATED).await;
    assert!(matches!(creation.result, CreationResult::Done(Some(_))));

    assert_eq!(delete_all(&api, &objects).await, Ok(None));
    assert_eq!(api.paths(), [""; 0]);
}

#[tokio::test]
async fn an_unreadable_object_is_deleted_only_if_its_name_is_unique() {
    let kind = ObjectKind::ServiceAccount;

    for has_unique_name in [true, false] {
        let api = FakeApi::with_fault("GET", path(kind), Fault::Respond(403, ""));
        create(&api, &[kind]).await;
        let objects = IssuedObjects {
            has_unique_name,
            ..spec(&[kind]).objects
        };

        let problem = delete_all(&api, &objects).await.unwrap();

        assert_eq!(problem.is_none(), has_unique_name);
        assert_eq!(api.paths().is_empty(), has_unique_name);
    }
}

#[tokio::test]
async fn only_kubernetes_can_confirm_a_deletion() {
    let binding = path(ObjectKind::RoleBinding);

    for (status, body, is_outage) in [
        (200, "<html>", false),
        (404, "404 page not found", false),
        (404, r#"{"kind":"Status","details":{}}"#, false),
        (
            409,
            r#"{"kind":"Status","message":"try again","details":{"name":"v-app"}}"#,
            false,
        ),
        (
            403,
            r#"{"kind":"Status","details":{"name":"v-app"}}"#,
            false,
        ),
        (
            200,
            r#"{"metadata":{"name":"v-app","finalizers":["a"]}}"#,
            false,
        ),
        (401, "", true),
        (429, "", true),
        (504, "", false),
    ] {
        let api = FakeApi::with_fault("DELETE", binding.clone(), Fault::Respond(status, body));
        let (_, objects) = create(&api, &GENERATED).await;

        let result = delete_all(&api, &objects).await;

        assert_ne!(result, Ok(None), "{status} {body}");
        assert_eq!(result.is_err(), is_outage, "{status} {body}");
        assert!(
            is_outage || api.paths() == [binding.as_str()],
            "the account must be deleted"
        );
    }
}

#[tokio::test]
async fn a_lost_deletion_is_an_outage_only_if_the_server_is_not_ready() {
    for status in [200, 503] {
        let binding = path(ObjectKind::RoleBinding);
        let mut api = FakeApi::with_fault("DELETE", binding, Fault::LoseResponse);
        api.faults
            .push(("GET", READY.to_owned(), Fault::Respond(status, "")));
        let (_, objects) = create(&api, &GENERATED).await;

        let result = delete_all(&api, &objects).await;

        assert_eq!(result.is_err(), status == 503);
        assert_eq!(api.paths().is_empty(), status == 200);
    }
}

#[tokio::test]
async fn a_conflict_with_an_unknown_owner_is_settled_by_the_revocation() {
    let kind = ObjectKind::ServiceAccount;
    let mut api = FakeApi::with_fault("POST", kind.collection("shop"), Fault::Repeat);
    api.faults
        .push(("GET", path(kind), Fault::Respond(503, "")));

    let (creation, objects) = create(&api, &GENERATED).await;
    assert_eq!(creation.change, ChangeOutcome::Interrupted);

    api.faults.clear();
    assert_eq!(delete_all(&api, &objects).await, Ok(None));
    assert_eq!(api.paths(), [""; 0]);
}

#[tokio::test]
async fn nothing_is_created_after_the_deadline() {
    let api = FakeApi::default();

    let creation = creation::create(&api, &spec(&GENERATED), None, &|| false).await;

    assert_eq!(creation.change, ChangeOutcome::NoEffect);
    assert_eq!(api.paths(), [""; 0]);
}

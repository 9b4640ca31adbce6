//! Validates an object with its backend's own handlers, in memory. The result also shows how the
//! server normalizes the values, and which defaults it chooses.

use std::{
    collections::BTreeMap,
    time::{SystemTime, UNIX_EPOCH},
};

use serde_json::{Map, Value, json};
use tenure_backends::{Rehearsal, Rehearsed, identity};
use tenure_core::types::UnixMillis;
use zeroize::Zeroizing;

use crate::{
    error::{Error, Result, printable},
    model::{
        acme,
        address::{Address, join},
        issuer::{AMBIGUOUS_BUNDLE, BUNDLE, GENERATE},
        names::Names,
        object::{Object, REDACTED},
        reference::REFERENCE_FORMS,
        schema::Kind,
        stored::Stored,
        value::{Values, text},
    },
};

/// The resolved secrets of one object, by field.
pub(crate) type Secrets = BTreeMap<String, Zeroizing<String>>;

/// Stands for a secret that is not resolved. It is valid base32, as a TOTP key must be.
const PLACEHOLDER: &str = "AAAAAAAA";

/// Whether the object exists in the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    New,
    /// It exists, or the cluster is not known.
    Unknown,
}

pub(crate) struct Rehearser(Rehearsal);

pub(crate) fn now() -> UnixMillis {
    let elapsed = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    UnixMillis::new(elapsed.as_secs().saturating_mul(1000))
}

impl Rehearser {
    pub fn new() -> Result<Self> {
        Rehearsal::new(now())
            .map(Self)
            .ok_or_else(|| Error::new("failed to initialize the cipher"))
    }

    /// Returns the values that a read would return once the object is written.
    pub fn expected(&self, object: &Object, target: Target) -> Result<Values> {
        let resource = &object.address.r#type.resource;
        let mut body = object.written.clone();
        let references = object.secrets.keys();
        body.extend(references.map(|field| (field.clone(), PLACEHOLDER.into())));

        let mut values = match self.create(&object.address, body) {
            Rehearsed::Read(data) => parse(&object.address, data).unwrap_or_default(),
            Rehearsed::Rejected(problem) if is_conclusive(object, &problem, target) => {
                return Err(object.error(&problem));
            }
            // Only a read shows that an address is free of passwords, and so can be printed.
            Rehearsed::Rejected(problem)
                if resource
                    .redacted
                    .iter()
                    .any(|name| object.values.contains_key(name)) =>
            {
                return Err(object.error(&problem));
            }
            _ => object.values.clone(),
        };

        for field in object.address.r#type.readable_fields() {
            if resource.offline.contains(&format!("\"{}\"", field.name)) {
                values.remove(field.name);
                values.extend(
                    object
                        .values
                        .get(field.name)
                        .map(|v| (field.name, v.clone())),
                );
            } else if object.secrets.contains_key(field.name) {
                values.remove(field.name);
            } else if resource.redacted.contains(&field.name)
                && values.get(field.name).is_some_and(is_redacted)
            {
                return Err(object.error(&format!(
                    "{}: is invalid or contains a password; use {{{{password}}}} in it, or a \
                     reference: {REFERENCE_FORMS}",
                    field.name
                )));
            }
        }

        Ok(values)
    }

    /// Checks that the backend accepts the resolved secrets.
    pub fn check_secrets(&self, object: &Object, secrets: &Secrets) -> Result<()> {
        if let (Kind::Issuer, Some(bundle)) = (object.address.kind(), secrets.get(BUNDLE)) {
            return rehearse_issuer(object, Some(bundle));
        }
        if secrets.is_empty() || secrets.len() < object.secrets.len() {
            return Ok(());
        }

        let mut body = object.written.clone();
        body.extend(
            secrets
                .iter()
                .map(|(field, secret)| (field.clone(), secret.as_str().into())),
        );

        match self.create(&object.address, body) {
            Rehearsed::Rejected(problem)
                if object
                    .field_named_in(&problem)
                    .is_some_and(|name| secrets.contains_key(name)) =>
            {
                Err(object.error(&without_secrets(&problem, secrets)))
            }
            _ => Ok(()),
        }
    }

    /// Returns the object that a new mount has at `address` before any write.
    pub fn initial(&self, address: &Address) -> Option<Values> {
        match self
            .0
            .run(address.r#type.backend?, &[], &address.relative_path())
        {
            Rehearsed::Read(data) => parse(address, data),
            _ => None,
        }
    }

    /// Only validates the write, because a method is read by its generated ID.
    fn check_mfa_method(&self, name: &str, mut body: Map<String, Value>) -> Rehearsed {
        let path = "mfa/method/totp";
        body.insert("method_name".to_owned(), name.into());
        let body = Value::from(body).to_string();

        match self.0.run(&identity::BACKEND, &[(path, &body)], path) {
            Rehearsed::Read(_) => Rehearsed::Unknown,
            other => other,
        }
    }

    /// Creates an object in a new mount, and reads it.
    pub fn create(&self, address: &Address, mut body: Map<String, Value>) -> Rehearsed {
        if address.kind() == Kind::MfaMethod {
            return self.check_mfa_method(&address.name, body);
        }

        let Some(backend) = address.r#type.backend else {
            return Rehearsed::Unknown;
        };
        let offline = serde_json::from_str(address.r#type.resource.offline);
        body.append(&mut offline.unwrap_or_default());
        let path = address.relative_path();
        let writes = creation_writes(address, body)
            .into_iter()
            .map(|(suffix, body)| (join(&path, suffix), body.to_string()));
        // The cluster may have the URL that ACME needs.
        let url = || (acme::CLUSTER_CONFIG.into(), r#"{"path":"http://a"}"#.into());
        let earlier = acme::is_config(address).then(url);
        let writes: Vec<_> = earlier.into_iter().chain(writes).collect();
        let writes = writes
            .iter()
            .map(|(path, body)| (path.as_str(), body.as_str()));
        self.0.run(backend, &writes.collect::<Vec<_>>(), &path)
    }
}

/// Returns the writes that create a backend's object, each with the suffix of its path.
pub(crate) fn creation_writes(
    address: &Address,
    body: Map<String, Value>,
) -> Vec<(&'static str, Value)> {
    let r#type = address.r#type;
    let Some(suffix) = r#type.resource.update_suffix else {
        return vec![("", body.into())];
    };
    let fields = r#type.fields_at(r#type.resource.path);
    let (create, update): (Map<_, _>, Map<_, _>) = body
        .into_iter()
        .partition(|(name, _)| fields.iter().any(|field| field.name == name));
    let update = (!update.is_empty()).then(|| (suffix, update.into()));
    [("", create.into())].into_iter().chain(update).collect()
}

/// Returns whether a cluster would reject the object too. A rehearsal lacks the real secrets, the
/// other objects, and the object's own history.
fn is_conclusive(object: &Object, problem: &str, target: Target) -> bool {
    let resource = &object.address.r#type.resource;
    let mut references = resource
        .references
        .iter()
        .filter(|(_, parent)| !parent.starts_with('/'))
        .map(|(field, _)| *field);
    match object.field_named_in(problem) {
        Some(field) if !object.is_given(field) => true,
        Some(field) => {
            let needs_history = target != Target::New && resource.computed.contains(&field);
            !(needs_history
                || object.secrets.contains_key(field)
                || references.any(|one| one == field))
        }
        None => {
            object.address.kind() != Kind::Issuer && !references.any(|field| object.is_given(field))
        }
    }
}

fn parse(address: &Address, data: Value) -> Option<Values> {
    let stored = Stored::new(address.clone(), data, &Names::default());
    stored.map(|stored| stored.values)
}

pub(crate) fn is_redacted(value: &Value) -> bool {
    text(value).contains(REDACTED)
}

/// Removes the secrets from a message, in case a server or a database quotes one.
pub(crate) fn without_secrets(message: &str, secrets: &Secrets) -> String {
    let lines = secrets.values().flat_map(|secret| secret.lines());
    // An error has the server's message with its white space collapsed.
    let collapsed = |line: &str| printable(&line.split_whitespace().collect::<Vec<_>>().join(" "));
    let lines = lines
        .flat_map(|line| [line.trim().to_owned(), collapsed(line)])
        .filter(|line| !line.is_empty());
    lines.fold(message.to_owned(), |message, line| {
        message.replace(&line, REDACTED)
    })
}

/// Creates the issuer in memory, from `bundle` or else from `generate`, and writes its settings.
pub(crate) fn rehearse_issuer(object: &Object, bundle: Option<&str>) -> Result<()> {
    let mut settings = object.written.clone();
    settings.remove("manual_chain");

    let (path, source, request) = match (bundle, settings.remove(GENERATE)) {
        (Some(bundle), _) => {
            // Each label appears twice, and the server would import a second CA before this fails.
            let [keys, certificates] = ["PRIVATE KEY-----", "CERTIFICATE-----"]
                .map(|label| bundle.matches(label).count() / 2);
            if keys > 1 || (keys == 0 && certificates > 1) {
                return Err(object.error(AMBIGUOUS_BUNDLE));
            }
            ("issuers/import/bundle", BUNDLE, json!({ BUNDLE: bundle }))
        }
        (None, Some(mut generate)) => {
            generate["issuer_name"] = json!(object.address.name);
            ("issuers/generate/root/internal", GENERATE, generate)
        }
        (None, None) => return Ok(()),
    };

    let (Some(mut rehearsal), Some(pki)) = (Rehearsal::new(now()), object.address.r#type.backend)
    else {
        return Ok(());
    };
    rehearsal.computes = true;
    let request = Zeroizing::new(request.to_string());
    let settings = Value::from(settings).to_string();

    match rehearsal.run(
        pki,
        &[(path, &request), ("issuer/default", &settings)],
        "issuer/default",
    ) {
        Rehearsed::Rejected(problem)
            if object
                .field_named_in(&problem)
                .is_some_and(|field| object.is_given(field)) =>
        {
            Err(object.error(&problem))
        }
        // An imported certificate without a key does not become the default issuer.
        Rehearsed::Rejected(problem) if source == GENERATE => {
            Err(object.error(&format!("{source}: {problem}")))
        }
        _ => Ok(()),
    }
}

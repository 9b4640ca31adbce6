//! Creates PKI issuers, which are generated or imported before their settings can be written. Each
//! step can be repeated after a crash.

use serde_json::{Map, Value, json};
use tenure_backends::{
    Rehearsal, Rehearsed,
    fields::{Field, FieldKind},
};
use zeroize::Zeroizing;

use crate::{
    address::Address,
    api::Api,
    diff::Change,
    error::{Error, Result},
    object::Object,
    plan::Plan,
    rehearse::now,
    value::{self, strings, text},
};

/// The path under which a mount's issuers are named.
pub(crate) const PARENT: &str = "issuer";
/// The name by which a file refers to a default issuer that has no name.
pub(crate) const DEFAULT: &str = "default";
pub(crate) const GENERATE: &str = "generate";
pub(crate) const BUNDLE: &str = "pem_bundle";
const SIGNED_BY: &str = "signed_by";

/// The fields that say where a new issuer comes from.
pub(crate) const CREATION_FIELDS: [Field; 2] = [
    Field::new(GENERATE, FieldKind::Object, ""),
    Field::new(BUNDLE, FieldKind::Text, "")
        .secret()
        .write_only(),
];

const AMBIGUOUS_BUNDLE: &str =
    "pem_bundle: must have one CA certificate with its key and chain, or only one certificate";

const GENERATE_ROOT: &str = "issuers/generate/root/{type}";
const GENERATE_CSR: &str = "issuers/generate/intermediate/{type}";
const SIGN: &str = "issuer/{issuer_ref}/sign-intermediate";
/// The fields of those endpoints that this module sets, or whose default it relies on.
const RESERVED: [&str; 5] = [
    "issuer_name",
    "key_name",
    "key_ref",
    "format",
    "private_key_format",
];

/// Returns the path of the issuer that signs a generated intermediate CA.
pub(crate) fn signer(object: &Object) -> Option<&str> {
    let path = object.written.get(GENERATE)?[SIGNED_BY].as_str()?;
    Some(path.trim_matches('/'))
}

/// Gives an issuer's values the form that a read returns.
pub(crate) fn normalize(object: &mut Object) {
    if let Some(usage) = object.written.get("usage") {
        let given = strings(usage)
            .chain(usage.as_str())
            .flat_map(|text| text.split(','));
        let given = given.map(str::trim).filter(|name| !name.is_empty());
        let all = given.chain(["read-only"]).map(str::to_lowercase);
        object.values.insert("usage", all.collect());
    }
    let chain = object.values.get_mut("manual_chain");
    if let Some(first) = chain
        .and_then(|chain| chain.get_mut(0))
        .filter(|first| **first == "self")
    {
        *first = json!(object.address.name);
    }
}

/// Validates the `generate` block. Returns the problem as `field: problem`.
pub(crate) fn check(object: &Object) -> Result<(), String> {
    let Some(Value::Object(generate)) = object.written.get(GENERATE) else {
        return Ok(());
    };

    let invalid = |problem: &str| Err(format!("{GENERATE}: {problem}"));
    if object.is_given(BUNDLE) {
        return invalid("cannot be combined with pem_bundle");
    }
    if object.address.name == DEFAULT {
        return invalid("a generated issuer needs a name other than default");
    }

    let fields = object.address.r#type.fields_at(GENERATE_ROOT);
    for (name, value) in generate {
        let field = fields.iter().find(|field| field.name == name);
        match field.filter(|field| field.public && !RESERVED.contains(&field.name)) {
            Some(field) => {
                let parsed = field.parse(&value.to_string());
                parsed.map_err(|error| format!("{GENERATE}: {error}"))?;
            }
            None if name != SIGNED_BY => return invalid(&format!("{name}: unknown field")),
            None if signer(object).is_some_and(is_issuer_path) => {}
            None => return invalid("signed_by: must be the path of an issuer: MOUNT/issuer/NAME"),
        }
    }

    if generate.contains_key("common_name") {
        Ok(())
    } else {
        invalid("common_name: this field is required")
    }
}

fn is_issuer_path(path: &str) -> bool {
    tenure_core::types::Path::parse_logical(path).is_ok() && path.rsplit('/').nth(1) == Some(PARENT)
}

/// Creates the issuer in memory, from `bundle` or else from `generate`, and writes its settings.
pub(crate) fn rehearse(object: &Object, bundle: Option<&str>) -> Result<()> {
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

const TTL: Field = Field::new("ttl", FieldKind::Duration, "");

/// Returns the lifetime in seconds that a change requests for a new CA.
pub(crate) fn requested_ttl(change: &Change) -> Option<u64> {
    let is_new = change.address.kind() == crate::schema::Kind::Issuer && change.before.is_none();
    let ttl = change
        .body
        .get(GENERATE)
        .filter(|_| is_new)?
        .get(TTL.name)?;
    value::parse(&TTL, ttl).ok()??.as_u64()
}

/// Rejects the new CAs whose lifetime the signing mount would shorten, which no later run could
/// correct. `default_max` is the limit in seconds of a mount without its own, if that is known.
pub(crate) fn check_ttls(plan: &Plan, default_max: Option<u64>) -> Result<()> {
    let mut errors = Error::default();
    for change in &plan.changes {
        let (Some(ttl), Some(object)) = (requested_ttl(change), &change.object) else {
            continue;
        };

        let signing = signer(object).and_then(|signer| plan.mounts.route(signer));
        let mount =
            Address::for_mount(signing.map_or(change.address.mount.as_str(), |route| route.0));
        let changed = plan
            .changes
            .iter()
            .find(|other| other.address.key() == mount.key());
        let stored = || Some(&plan.snapshot.objects.get(&mount.key())?.values);
        let values = changed.map(|other| &other.after).or_else(stored);
        let max = values
            .and_then(|values| values.get("max_lease_ttl")?.as_u64())
            .or(default_max);

        if let Some(max) = max.filter(|max| (1..ttl).contains(max)) {
            errors.add(object.error(&format!(
                "{GENERATE}: ttl exceeds the maximum of {}; raise max_lease_ttl in {mount}",
                value::format_field(&TTL, &max.into())
            )));
        }
    }

    errors.into_result()
}

/// Returns the names of a mount's issuers, or a description of those that have none.
pub(crate) async fn list(api: Api<'_>, mount: &str) -> Result<Vec<Result<String, String>>> {
    let listing = api.list(&format!("{mount}/issuers")).await?;
    let names = details(&listing).map(|(id, issuer)| match text(&issuer["issuer_name"]) {
        "" if issuer["is_default"] == true => Ok(DEFAULT.to_owned()),
        "" => Err(format!("the issuer {id} of {mount}, which has no name")),
        name => Ok(name.to_owned()),
    });
    Ok(names.collect())
}

fn details(listing: &Value) -> impl Iterator<Item = (&String, &Value)> {
    listing["key_info"].as_object().into_iter().flatten()
}

/// Creates an issuer from the creation fields of `body`, which it removes. Returns the issuer's ID,
/// and adds the server's warnings to `warnings`.
pub(crate) async fn create(
    api: Api<'_>,
    address: &Address,
    body: &mut Map<String, Value>,
    warnings: &mut Vec<String>,
) -> Result<String> {
    let mount = &address.mount;
    let name = &address.name;
    if let Some(bundle) = body.remove(BUNDLE) {
        let path = format!("{mount}/issuers/import/bundle");
        return imported_issuer(
            &api.post(&path, &json!({ BUNDLE: bundle }), warnings)
                .await?,
        );
    }

    let generate = body.remove(GENERATE).unwrap_or_default();
    let fields_for = |pattern| {
        let fields = address.r#type.fields_at(pattern).iter();
        let given =
            fields.filter_map(|field| Some((field.name, generate.get(field.name)?.clone())));
        given.collect::<Value>()
    };

    let Some(signer) = generate[SIGNED_BY].as_str() else {
        let mut request = fields_for(GENERATE_ROOT);
        request["issuer_name"] = json!(name);
        let path = format!("{mount}/issuers/generate/root/internal");
        return Ok(text(&api.post(&path, &request, warnings).await?["issuer_id"]).to_owned());
    };

    // The key has the issuer's name, by which a later run finds what an interrupted run left.
    let keys = api.list(&format!("{mount}/keys")).await?;
    let key = details(&keys)
        .find(|(_, key)| key["key_name"] == *name)
        .map(|(id, _)| id);
    let issuers = api.list(&format!("{mount}/issuers")).await?;
    let unnamed = details(&issuers).find(|(_, issuer)| {
        issuer["issuer_name"] == "" && key.is_some_and(|key| issuer["key_id"] == *key)
    });
    if let Some((id, _)) = unnamed {
        return Ok(id.clone());
    }

    let (kind, field) = match key {
        Some(_) => ("existing", "key_ref"),
        None => ("internal", "key_name"),
    };
    let mut request = fields_for(GENERATE_CSR);
    request[field] = json!(name);
    let path = format!("{mount}/issuers/generate/intermediate/{kind}");
    let csr = api.post(&path, &request, warnings).await?["csr"].clone();

    let mut request = fields_for(SIGN);
    request["csr"] = csr;
    let path = format!("{}/sign-intermediate", signer.trim_matches('/'));
    let signed = api.post(&path, &request, warnings).await?;

    let chain = strings(&signed["ca_chain"]);
    let chain: Vec<_> = [text(&signed["certificate"])]
        .into_iter()
        .chain(chain)
        .collect();
    let request = json!({ "certificate": chain.join("\n") });
    let path = format!("{mount}/intermediate/set-signed");
    let imported = api.post(&path, &request, warnings).await?;

    // In one mount, the chain's issuers have keys too. Only the new certificate is unknown.
    let mut new = strings(&imported["imported_issuers"]);
    match new.find(|id| imported["mapping"][id] != "") {
        Some(id) => Ok(id.to_owned()),
        None => imported_issuer(&imported),
    }
}

/// Returns the one issuer of an import that has a key, or else its only issuer.
fn imported_issuer(response: &Value) -> Result<String> {
    let all = Vec::from_iter(response["mapping"].as_object().into_iter().flatten());
    let signers = Vec::from_iter(all.iter().copied().filter(|(_, key)| *key != ""));
    match (&signers[..], &all[..]) {
        ([(id, _)], _) | ([], [(id, _)]) => Ok((*id).clone()),
        _ => Err(Error::new(AMBIGUOUS_BUNDLE)),
    }
}

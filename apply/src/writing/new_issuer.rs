//! Generates or imports a PKI issuer. Each step can be repeated after a crash.

use serde_json::{Map, Value, json};

use crate::{
    error::{Error, Result},
    model::{
        address::Address,
        issuer::{AMBIGUOUS_BUNDLE, BUNDLE, GENERATE, GENERATE_ROOT, SIGNED_BY},
        value::{strings, text},
    },
    reading::api::{Api, key_info},
};

const GENERATE_CSR: &str = "issuers/generate/intermediate/{type}";
const SIGN: &str = "issuer/{issuer_ref}/sign-intermediate";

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
        address
            .r#type
            .fields_at(pattern)
            .iter()
            .filter_map(|field| Some((field.name, generate.get(field.name)?.clone())))
            .collect::<Value>()
    };

    let Some(signer) = generate[SIGNED_BY].as_str() else {
        let mut request = fields_for(GENERATE_ROOT);
        request["issuer_name"] = json!(name);
        let path = format!("{mount}/issuers/generate/root/internal");
        return Ok(text(&api.post(&path, &request, warnings).await?["issuer_id"]).to_owned());
    };

    // The key has the issuer's name, by which a later run finds what an interrupted run left.
    let keys = api.list(&format!("{mount}/keys")).await?;
    let key = key_info(&keys)
        .find(|(_, key)| key["key_name"] == *name)
        .map(|(id, _)| id);
    let issuers = api.list(&format!("{mount}/issuers")).await?;
    let unnamed = key_info(&issuers).find(|(_, issuer)| {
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

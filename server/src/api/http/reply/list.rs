//! Builds the responses of lists.

use std::collections::BTreeMap;

use http::StatusCode;
use serde_json::json;
use tenure_proto::DESCENDANTS_OMITTED;
use tonic::Code;

use super::{Data, Envelope, Reply};
use crate::pipeline::ListWindow;

impl Reply {
    /// Creates a 200 response with the requested window of the sorted keys in `data.keys`. If there
    /// are none, creates a 404 response without an error message.
    pub fn list(
        keys: impl IntoIterator<Item = String>,
        window: &ListWindow,
        warnings: Vec<String>,
    ) -> Self {
        Self::detailed_list(keys, &BTreeMap::new(), window, warnings)
    }

    /// Like [`Self::list`], and adds `data.key_info` if there are details, given as JSON by key.
    pub fn detailed_list(
        keys: impl IntoIterator<Item = String>,
        details: &BTreeMap<String, String>,
        window: &ListWindow,
        warnings: Vec<String>,
    ) -> Self {
        let mut keys: Vec<String> = keys.into_iter().collect();
        window.apply_to_names(&mut keys);
        if keys.is_empty() {
            // With `warnings`, Vault's Go client would return a secret instead of nil, and its CLI would exit with 0.
            let errors = Vec::from_iter(warnings.iter().find(|text| *text == DESCENDANTS_OMITTED));

            return Self {
                code: Code::NotFound,
                ..Self::bare(StatusCode::NOT_FOUND, json!({ "errors": errors }))
            };
        }

        Self::enveloped(Envelope {
            data: Data::Text(list_json(&keys, details).into()),
            warnings,
            ..Envelope::default()
        })
    }
}

/// Returns the `data` of a list. The details are copied without being parsed.
fn list_json(keys: &[String], details: &BTreeMap<String, String>) -> Vec<u8> {
    let details = Vec::from_iter(keys.iter().filter_map(|key| details.get_key_value(key)));

    // The whole capacity is wiped later, so it should be close to the length.
    let key_bytes = keys.iter().map(|key| key.len() + r#""","#.len());
    let detail_bytes = details
        .iter()
        .map(|(key, text)| key.len() + text.len() + r#""":,"#.len());
    let frame_bytes = r#"{"key_info":{},"keys":[]}"#.len();
    let mut json = Vec::with_capacity(frame_bytes + key_bytes.chain(detail_bytes).sum::<usize>());

    // Serializing cannot fail: it writes strings to memory.
    json.push(b'{');
    if !details.is_empty() {
        json.extend_from_slice(br#""key_info":{"#);
        for (key, text) in details {
            let _ = serde_json::to_writer(&mut json, key);
            json.push(b':');
            json.extend_from_slice(text.as_bytes());
            json.push(b',');
        }
        json.pop();
        json.extend_from_slice(b"},");
    }

    json.extend_from_slice(br#""keys":"#);
    let _ = serde_json::to_writer(&mut json, keys);
    json.push(b'}');
    json
}

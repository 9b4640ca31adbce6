//! HTTP routes of `NamespaceService`: `sys/namespaces/…`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tenure_backends::{
    fields::{Field, FieldKind},
    unsupported::Unsupported,
};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    reply::Reply,
    route::{LIST_WINDOW, Route, delete, list, patch, read, scan, write},
};
use crate::error::Error;

const NAMESPACES: &str = "/v1/sys/namespaces";
/// It also matches the lock and seal endpoints, so that they get a specific error.
const NAMESPACE: &str = "/v1/sys/namespaces/{name...}";
const VISIBLE: &str = "/v1/sys/internal/ui/namespaces";

/// Each page of a list reads all names, so a whole list should take few pages.
const LARGEST_PAGE: u32 = u32::MAX;

const CUSTOM_METADATA: Field = Field::new(
    "custom_metadata",
    FieldKind::Map,
    "Metadata for operators. A write replaces all entries. In a patch, `null` removes an entry.",
);

const UNSUPPORTED: &[Unsupported] = &[
    Unsupported::rejected(
        &["seal", "seals", "pgp_keys"],
        "all namespaces share the cluster's seal",
    ),
    Unsupported::ignored(&["id", "locked", "path", "tainted", "uuid"]),
];

impl HttpCall for v1::WriteNamespaceRequest {
    const ROUTES: &'static [Route] = &[write(NAMESPACE)];
    const FIELDS: &'static [Field] = &[CUSTOM_METADATA];
    const UNSUPPORTED: &'static [Unsupported] = UNSUPPORTED;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            name: name(input),
            custom_metadata: input.fields.map(&CUSTOM_METADATA)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(to_json(&response.namespace.unwrap_or_default()))
            .with_warnings(response.warnings)
    }
}

impl HttpCall for v1::PatchNamespaceRequest {
    const ROUTES: &'static [Route] = &[patch(NAMESPACE)];
    const FIELDS: &'static [Field] = &[CUSTOM_METADATA];
    const UNSUPPORTED: &'static [Unsupported] = UNSUPPORTED;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let mut request = Self {
            name: name(input),
            remove_all: input.fields.is_null(&CUSTOM_METADATA),
            ..Self::default()
        };

        for (key, value) in input.fields.nullable_map(&CUSTOM_METADATA)? {
            if let Some(value) = value {
                request.custom_metadata.insert(key, value);
            } else {
                request.remove_keys.push(key);
            }
        }

        Ok(request)
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(to_json(&response.namespace.unwrap_or_default()))
    }
}

impl HttpCall for v1::ReadNamespaceRequest {
    const ROUTES: &'static [Route] = &[read(NAMESPACE)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::data(to_json(&response.namespace.unwrap_or_default()))
            .with_warnings(response.warnings)
    }
}

impl HttpCall for v1::ListNamespacesRequest {
    const ROUTES: &'static [Route] = &[
        list(NAMESPACES),
        read(VISIBLE)
            .with_fields(LIST_WINDOW)
            .with_help("Lists the child namespaces in which the caller has any capability."),
    ];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;

        let listing = match input.pattern {
            VISIBLE => v1::NamespaceListing::Visible,
            _ => v1::NamespaceListing::Unspecified,
        };
        Ok(Self {
            listing: listing.into(),
            page_size: LARGEST_PAGE,
            ..Self::default()
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        if input.pattern != VISIBLE {
            return list_reply(response.namespaces, response.warnings, input);
        }

        let mut keys: Vec<_> = response
            .namespaces
            .into_iter()
            .map(|info| info.relative_path)
            .collect();
        input.window.apply_to_names(&mut keys);
        Reply::data(json!({ "keys": keys }))
    }
}

impl HttpCall for v1::ScanNamespacesRequest {
    const ROUTES: &'static [Route] = &[scan(NAMESPACES)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self {
            page_size: LARGEST_PAGE,
            ..Self::default()
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        list_reply(response.namespaces, response.warnings, input)
    }
}

impl HttpCall for v1::DeleteNamespaceRequest {
    const ROUTES: &'static [Route] = &[delete(NAMESPACE)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        if response.deleting {
            Reply::data(json!({ "status": "in-progress" })).with_warnings(response.warnings)
        } else {
            Reply::no_content_or_warnings(response.warnings)
        }
    }
}

fn name(input: &Input) -> String {
    input.capture().unwrap_or_default().to_owned()
}

/// Returns a list. A warning means that the details are incomplete, so they are left out.
fn list_reply(namespaces: Vec<v1::NamespaceInfo>, warnings: Vec<String>, input: &Input) -> Reply {
    let details: BTreeMap<_, _> = namespaces
        .iter()
        .filter(|_| warnings.is_empty())
        .map(|info| (info.relative_path.clone(), to_json(info).to_string()))
        .collect();

    let keys = namespaces.into_iter().map(|info| info.relative_path);
    Reply::detailed_list(keys, &details, &input.window, warnings)
}

fn to_json(info: &v1::NamespaceInfo) -> Value {
    let uuid = [0..8, 8..12, 12..16, 16..20, 20..32]
        .map(|digits| info.id.get(digits).unwrap_or_default())
        .join("-");

    json!({
        "id": info.id,
        "uuid": uuid,
        "path": info.path,
        CUSTOM_METADATA.name: info.custom_metadata,
        "tainted": info.deleting,
        "locked": false,
    })
}

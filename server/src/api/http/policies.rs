//! HTTP routes of `PolicyService`: `sys/policies/acl`, the legacy `sys/policy`,
//! `sys/capabilities…` and `sys/internal/ui/resultant-acl`.

use serde_json::{Map, Value, json};
use tenure_backends::{
    Comparison,
    fields::{
        Field,
        FieldKind::{Bool, StringList, Text},
    },
    unsupported::Unsupported,
};
use tenure_core::types::limits::PAGE_ROWS_MAX;
use tenure_proto::v1::{self, get_capabilities_request::Target};

use super::{
    HttpCall,
    body::Input,
    mounts::object_reply,
    reply::Reply,
    route::{LIST_WINDOW, Route, delete, list, read, write},
    token_fields::{ACCESSOR, TOKEN},
    unsupported,
};
use crate::error::Error;

const POLICY: &str = "/v1/sys/policies/acl/{name...}";
const LEGACY_POLICY: &str = "/v1/sys/policy/{name...}";
const LEGACY_LIST: &str = "/v1/sys/policy";
const TOKEN_CAPABILITIES: &str = "/v1/sys/capabilities";
const ACCESSOR_CAPABILITIES: &str = "/v1/sys/capabilities-accessor";

const TEXT: Field = Field::new(
    "policy",
    Text,
    "The policy in HCL or JSON, optionally base64-encoded.",
)
.compared_as(Comparison::DOCUMENT)
.legacy(&["rules"])
.required()
.ignored_if_empty()
.multiline();
const ALLOW_SLASHES: Field = Field::new(
    "allow_slashes_in_identity_templates",
    Bool,
    "Let an identity value with a slash fill a templated path.",
);
const ALLOW_WILDCARDS: Field = Field::new(
    "allow_wildcards_in_identity_templates",
    Bool,
    "Let `*` and `+` in an identity value act as wildcards in a templated path.",
);
const PATHS: Field = Field::new("paths", StringList, "Paths to check.")
    .legacy(&["path"])
    .required()
    .ignored_if_empty()
    .compared_as(Comparison::PATH);
const EXPLAIN: Field = Field::new(
    "explain",
    Bool,
    "Also return the policy rule that decides each path.",
);
/// Clients repeat their own token in the body.
const OWN_TOKEN: Field = Field::new(
    "token",
    Text,
    "Ignored: the token in the request headers applies.",
)
.secret();

fn name(input: &Input) -> String {
    input.capture().unwrap_or_default().to_owned()
}

impl HttpCall for v1::WritePolicyRequest {
    const ROUTES: &'static [Route] = &[write(POLICY), write(LEGACY_POLICY)];
    const FIELDS: &'static [Field] = &[TEXT, ALLOW_SLASHES, ALLOW_WILDCARDS];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::POLICY;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            name: name(input),
            policy: input.fields.text(&TEXT)?,
            allow_slashes_in_identity_templates: input.fields.flag(&ALLOW_SLASHES)?,
            allow_wildcards_in_identity_templates: input.fields.flag(&ALLOW_WILDCARDS)?,
        })
    }
}

impl HttpCall for v1::ReadPolicyRequest {
    const ROUTES: &'static [Route] = &[read(POLICY), read(LEGACY_POLICY)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }

    fn to_reply(mut response: Self::Answer, input: &Input) -> Reply {
        let is_legacy = input.pattern == LEGACY_POLICY;
        let text_field = if is_legacy { "rules" } else { "policy" };
        let mut data = json!({
            "name": std::mem::take(&mut response.name),
            text_field: std::mem::take(&mut response.policy),
        });

        // Vault has no such fields, and some clients compare the whole response.
        for (field, is_set) in [
            (ALLOW_SLASHES, response.allow_slashes_in_identity_templates),
            (
                ALLOW_WILDCARDS,
                response.allow_wildcards_in_identity_templates,
            ),
        ] {
            if is_set {
                data[field.name] = true.into();
            }
        }

        if is_legacy {
            object_reply(data)
        } else {
            Reply::data(data)
        }
    }
}

impl HttpCall for v1::DeletePolicyRequest {
    const ROUTES: &'static [Route] = &[delete(POLICY), delete(LEGACY_POLICY)];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self { name: name(input) })
    }
}

impl HttpCall for v1::ListPoliciesRequest {
    const ROUTES: &'static [Route] = &[
        list("/v1/sys/policies/acl"),
        list(LEGACY_LIST),
        read(LEGACY_LIST).with_fields(LIST_WINDOW),
    ];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self {
            page_size: u32::try_from(PAGE_ROWS_MAX).unwrap_or(u32::MAX),
            page_token: String::new(),
        })
    }

    fn to_reply(mut response: Self::Answer, input: &Input) -> Reply {
        if input.pattern != LEGACY_LIST {
            return Reply::list(response.names, &input.window, Vec::new());
        }
        input.window.apply(&mut response.names, String::clone);
        let names = Value::from(response.names);
        Reply::data_and_fields(Map::from_iter([
            ("keys".to_owned(), names.clone()),
            ("policies".to_owned(), names),
        ]))
    }
}

impl HttpCall for v1::GetCapabilitiesRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/sys/capabilities-self")
            .with_fields(&[OWN_TOKEN])
            .with_help("Returns the caller's capabilities on paths."),
        write(TOKEN_CAPABILITIES).with_fields(&[TOKEN.required()]),
        write(ACCESSOR_CAPABILITIES).with_fields(&[ACCESSOR]),
    ];
    const FIELDS: &'static [Field] = &[PATHS, EXPLAIN];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::CAPABILITIES;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let fields = &input.fields;
        let paths = fields.list(&PATHS)?.unwrap_or_default();
        let sent = fields.verbatim_list(&PATHS)?.unwrap_or_default();
        let target = match input.pattern {
            TOKEN_CAPABILITIES => Some(Target::Token(fields.identifier(&TOKEN)?)),
            ACCESSOR_CAPABILITIES => Some(Target::Accessor(fields.identifier(&ACCESSOR)?)),
            _ => fields.text(&OWN_TOKEN).map(|_| None)?,
        };
        Ok(Self {
            target,
            // The response has an entry for each path that was sent, even a blank one.
            paths: if paths.len() < sent.len() {
                sent
            } else {
                paths
            },
            explain: fields.flag(&EXPLAIN)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let mut fields = Map::new();
        let rules = response.paths.iter().filter_map(|entry| {
            let rule = entry.rule.as_ref()?;
            Some((entry.path.clone(), rule_json(rule)))
        });
        let rules: Map<String, Value> = rules.collect();
        if !rules.is_empty() {
            fields.insert("rules".to_owned(), rules.into());
        }
        if let [entry] = &response.paths[..] {
            fields.insert("capabilities".to_owned(), json!(entry.capabilities));
        }
        for entry in response.paths {
            fields.insert(entry.path, entry.capabilities.into());
        }
        Reply::data_and_fields(fields)
    }
}

impl HttpCall for v1::GetEffectiveRulesRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/internal/ui/resultant-acl")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let mut exact_paths = Map::new();
        let mut glob_paths = Map::new();
        for rule in &response.rules {
            let has_plus = rule.path.split('/').any(|segment| segment == "+");
            // Vault omits the trailing `*`, unless the path also has a `+`.
            let (paths, path) = match (rule.wildcard, rule.path.strip_suffix('*')) {
                (false, _) => (&mut exact_paths, rule.path.as_str()),
                (true, Some(prefix)) if !has_plus => (&mut glob_paths, prefix),
                (true, _) => (&mut glob_paths, rule.path.as_str()),
            };
            paths.insert(
                path.to_owned(),
                json!({ "capabilities": rule.capabilities }),
            );
        }

        let mut data = json!({ "root": response.root, "chroot_namespace": "" });
        for (name, paths) in [("exact_paths", exact_paths), ("glob_paths", glob_paths)] {
            if !paths.is_empty() {
                data[name] = paths.into();
            }
        }

        Reply::data(data)
    }
}

fn rule_json(rule: &v1::DecidingRule) -> Value {
    json!({
        "path": rule.path,
        "policies": rule.policies,
        "allowed_parameters": rule.allowed_parameters,
        "denied_parameters": rule.denied_parameters,
        "required_parameters": rule.required_parameters,
    })
}

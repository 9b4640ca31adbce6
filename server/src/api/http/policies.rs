//! HTTP routes of `PolicyService`: `sys/policies/acl`, the legacy `sys/policy`,
//! `sys/capabilities…` and `sys/internal/ui/resultant-acl`.

use serde_json::{Map, Value, json};
use tenure_backends::unsupported::Unsupported;
use tenure_core::types::limits::PAGE_ROWS_MAX;
use tenure_proto::v1::{self, get_capabilities_request::Target};

use super::{
    HttpCall,
    body::Input,
    mounts::object_reply,
    reply::Reply,
    route::{Route, delete, list, read, write},
    unsupported,
};
use crate::error::Error;

const POLICY: &str = "/v1/sys/policies/acl/{name...}";
const LEGACY_POLICY: &str = "/v1/sys/policy/{name...}";
const LEGACY_LIST: &str = "/v1/sys/policy";
const TOKEN_CAPABILITIES: &str = "/v1/sys/capabilities";
const ACCESSOR_CAPABILITIES: &str = "/v1/sys/capabilities-accessor";
const ALLOW_SLASHES: &str = "allow_slashes_in_identity_templates";
const ALLOW_WILDCARDS: &str = "allow_wildcards_in_identity_templates";

fn name(input: &Input) -> String {
    input.capture().unwrap_or_default().to_owned()
}

impl HttpCall for v1::WritePolicyRequest {
    const ROUTES: &'static [Route] = &[write(POLICY), write(LEGACY_POLICY)];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::POLICY;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let policy = input.fields.text("policy")?;
        // `rules` is the legacy name of `policy`.
        let rules = input.fields.text("rules")?;
        Ok(Self {
            name: name(input),
            policy: if policy.is_empty() { rules } else { policy },
            allow_slashes_in_identity_templates: input.fields.flag(ALLOW_SLASHES)?.unwrap_or(false),
            allow_wildcards_in_identity_templates: input
                .fields
                .flag(ALLOW_WILDCARDS)?
                .unwrap_or(false),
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
        let data = json!({
            "name": std::mem::take(&mut response.name),
            text_field: std::mem::take(&mut response.policy),
            ALLOW_SLASHES: response.allow_slashes_in_identity_templates,
            ALLOW_WILDCARDS: response.allow_wildcards_in_identity_templates,
        });
        match is_legacy {
            true => object_reply(data),
            false => Reply::data(data),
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
        read(LEGACY_LIST),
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
        write("/v1/sys/capabilities-self"),
        write(TOKEN_CAPABILITIES),
        write(ACCESSOR_CAPABILITIES),
    ];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::CAPABILITIES;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let fields = &mut input.fields;
        // `path` is the legacy name of `paths`, and may also be a list.
        let (mut paths, path) = (fields.string_list("paths")?, fields.string_list("path")?);
        paths.extend(path);
        let target = match input.pattern {
            TOKEN_CAPABILITIES => Some(Target::Token(fields.identifier("token")?)),
            ACCESSOR_CAPABILITIES => Some(Target::Accessor(fields.identifier("accessor")?)),
            _ => {
                // Clients repeat their own token in the body. The one in the headers applies.
                fields.identifier("token")?;
                None
            }
        };
        Ok(Self {
            target,
            paths,
            explain: fields.flag("explain")?.unwrap_or(false),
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
        let (mut exact_paths, mut glob_paths) = (Map::new(), Map::new());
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

//! HTTP routes of `TokenService`: `auth/token/…`.

use serde_json::{Value, json};
use tenure_backends::{fields::Field, unsupported::Unsupported};
use tenure_core::types::limits::PAGE_ROWS_MAX;
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    fields::invalid,
    null_if_empty, num_uses,
    reply::Reply,
    route::{Route, list, read, write},
    seconds, time,
    token_data::{TokenData, with_namespace_path},
    token_fields::{
        ACCESSOR, CHILD_NAMESPACES, DRY_RUN, ENTITY, INCREMENT, PAGE_TOKEN, TOKEN, create,
    },
    unsupported,
};
use crate::error::Error;

const CREATE_ORPHAN: &str = "/v1/auth/token/create-orphan";
const CREATE_WITH_ROLE: &str = "/v1/auth/token/create/{role}";

impl HttpCall for v1::CreateTokenRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/auth/token/create").with_shown_once(&["client_token"]),
        write(CREATE_ORPHAN)
            .with_shown_once(&["client_token"])
            .with_help("Creates a token without a parent."),
        write(CREATE_WITH_ROLE)
            .with_shown_once(&["client_token"])
            .with_help("Creates a token with the settings of a role."),
    ];
    const FIELDS: &'static [Field] = create::ALL;
    const UNSUPPORTED: &'static [Unsupported] = unsupported::CREATE_TOKEN;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let role = match input.pattern {
            CREATE_WITH_ROLE => input.capture().unwrap_or_default().to_owned(),
            _ => String::new(),
        };
        let fields = &input.fields;
        let id = fields.text(&create::ID)?;
        // An unset variable, as in `policies=$NAME`, must not select all policies of the parent.
        if matches!(fields.optional_text(&create::POLICIES), Ok(Some(text)) if text.is_empty()) {
            let problem = "is an empty string; to inherit the parent's policies, omit it";
            return Err(invalid(&create::POLICIES, problem));
        }

        Ok(Self {
            id: (!id.is_empty()).then_some(id),
            policies: fields.verbatim_list(&create::POLICIES)?.unwrap_or_default(),
            meta: fields.map(&create::META)?,
            display_name: fields.text(&create::DISPLAY_NAME)?,
            num_uses: fields.count(&create::NUM_USES)?.filter(|uses| *uses > 0),
            no_parent: fields.flag(&create::NO_PARENT)?,
            orphan: input.pattern == CREATE_ORPHAN,
            role,
            no_default_policy: fields.flag(&create::NO_DEFAULT_POLICY)?,
            renewable: fields.optional_flag(&create::RENEWABLE)?,
            ttl: fields.duration(&create::TTL)?,
            explicit_max_ttl: fields.duration(&create::EXPLICIT_MAX_TTL)?,
            period: fields.duration(&create::PERIOD)?,
            r#type: match fields.text(&create::TYPE)?.as_str() {
                "service" => v1::TokenType::Service.into(),
                "batch" => v1::TokenType::Batch.into(),
                _ => v1::TokenType::Unspecified.into(),
            },
            request_id: std::mem::take(&mut input.request_id),
            bound_cidrs: fields
                .verbatim_list(&create::BOUND_CIDRS)?
                .unwrap_or_default(),
            entity_alias: fields.text(&create::ENTITY_ALIAS)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        auth_reply(response.auth)
    }
}

pub(super) fn token_type(number: i32) -> &'static str {
    match v1::TokenType::try_from(number) {
        Ok(v1::TokenType::Batch) => "batch",
        _ => "service",
    }
}

/// Returns the reply to a login.
pub(super) fn login_reply(mut issued: v1::Auth, warnings: Vec<String>) -> Reply {
    issued.warnings.extend(warnings);
    auth_reply(Some(issued))
}

/// Returns the reply to a login that waits for its second factor. `requirement` is a JSON object.
pub(super) fn mfa_requirement_reply(requirement: &str, warning: &str) -> Reply {
    let value = json!({
        "client_token": "",
        "accessor": "",
        "policies": null,
        "metadata": null,
        "lease_duration": 0,
        "renewable": false,
        "entity_id": "",
        "token_type": "default",
        "orphan": false,
        "mfa_requirement": requirement.parse::<serde_json::Value>().unwrap_or_default(),
        "num_uses": 0,
    });

    Reply::auth(value, vec![warning.to_owned()])
}

/// Returns the reply for a token that was issued or renewed.
fn auth_reply(auth: Option<v1::Auth>) -> Reply {
    let auth = auth.unwrap_or_default();
    let mut policies = [&auth.policies[..], &auth.identity_policies[..]].concat();
    policies.sort();
    policies.dedup();

    let mut value = json!({
        "client_token": auth.client_token,
        "accessor": auth.accessor,
        "policies": policies,
        "token_policies": auth.policies,
        "metadata": null_if_empty(json!(auth.meta)),
        "lease_duration": seconds(auth.lease_duration.as_ref()),
        "renewable": auth.renewable,
        "entity_id": auth.entity_id,
        "token_type": token_type(auth.r#type),
        "orphan": auth.orphan,
        "mfa_requirement": null,
        "num_uses": num_uses(auth.num_uses),
    });
    if !auth.identity_policies.is_empty() {
        value["identity_policies"] = auth.identity_policies.into();
    }

    Reply::auth(value, auth.warnings)
}

fn token_reply(token: Option<v1::TokenInfo>) -> Reply {
    Reply::serialized(&TokenData::new(&token.unwrap_or_default()))
}

impl HttpCall for v1::LookupTokenRequest {
    const ROUTES: &'static [Route] = &[
        write("/v1/auth/token/lookup"),
        read("/v1/auth/token/lookup"),
    ];
    const FIELDS: &'static [Field] = &[TOKEN];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let mut token = input.fields.identifier(&TOKEN)?;
        if token.is_empty() {
            // A GET passes the token in the query. Writes ignore the query.
            token = input.query.get(&TOKEN).unwrap_or_default().to_owned();
        }
        if token.is_empty() {
            // Default to the caller's token. If there is none, the pipeline rejects the call.
            token = input.own_token.clone().unwrap_or_default();
        }
        Ok(Self { token })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        token_reply(response.token)
    }
}

impl HttpCall for v1::LookupSelfRequest {
    const ROUTES: &'static [Route] = &[
        read("/v1/auth/token/lookup-self"),
        write("/v1/auth/token/lookup-self"),
    ];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::OWN_TOKEN;

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        token_reply(response.token)
    }
}

impl HttpCall for v1::LookupAccessorRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/lookup-accessor")];
    const FIELDS: &'static [Field] = &[ACCESSOR];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let accessor = input.fields.identifier(&ACCESSOR)?;
        Ok(Self { accessor })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        token_reply(response.token)
    }
}

impl HttpCall for v1::RenewTokenRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/renew")];
    const FIELDS: &'static [Field] = &[TOKEN.required(), INCREMENT];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            token: input.fields.identifier(&TOKEN)?,
            increment: input.fields.duration(&INCREMENT)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        auth_reply(response.auth)
    }
}

impl HttpCall for v1::RenewSelfRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/renew-self")];
    const FIELDS: &'static [Field] = &[INCREMENT];
    const UNSUPPORTED: &'static [Unsupported] = unsupported::OWN_TOKEN;

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let increment = input.fields.duration(&INCREMENT)?;
        Ok(Self { increment })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        auth_reply(response.auth)
    }
}

impl HttpCall for v1::RenewAccessorRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/renew-accessor")];
    const FIELDS: &'static [Field] = &[ACCESSOR, INCREMENT];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            accessor: input.fields.identifier(&ACCESSOR)?,
            increment: input.fields.duration(&INCREMENT)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        auth_reply(response.auth)
    }
}

impl HttpCall for v1::RevokeTokenRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/revoke")];
    const FIELDS: &'static [Field] = &[TOKEN.required()];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let token = input.fields.identifier(&TOKEN)?;
        Ok(Self { token })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::no_content().with_revocation_warnings(response.warnings)
    }
}

impl HttpCall for v1::RevokeSelfRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/revoke-self")];

    fn from_http(_input: &mut Input) -> Result<Self, Error> {
        Ok(Self {})
    }

    /// Drops the warnings, because clients expect an empty response here.
    fn to_reply(_response: Self::Answer, _input: &Input) -> Reply {
        Reply::no_content()
    }
}

impl HttpCall for v1::RevokeOrphanRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/revoke-orphan")];
    const FIELDS: &'static [Field] = &[TOKEN.required()];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let token = input.fields.identifier(&TOKEN)?;
        Ok(Self { token })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::no_content_or_warnings(response.warnings)
    }
}

impl HttpCall for v1::RevokeAccessorRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/revoke-accessor")];
    const FIELDS: &'static [Field] = &[ACCESSOR];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let accessor = input.fields.identifier(&ACCESSOR)?;
        Ok(Self { accessor })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        Reply::no_content_or_warnings(response.warnings)
    }
}

impl HttpCall for v1::ListAccessorsRequest {
    const ROUTES: &'static [Route] =
        &[list("/v1/auth/token/accessors").with_help("Lists the accessors of all valid tokens.")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        input.window = input.query.window()?;
        Ok(Self {
            page_size: u32::try_from(PAGE_ROWS_MAX).unwrap_or(u32::MAX),
            ..Self::default()
        })
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let accessors = response.tokens.into_iter().map(|token| token.accessor);
        Reply::list(accessors, &input.window, response.warnings)
    }
}

impl HttpCall for v1::RevokeEntityRequest {
    const ROUTES: &'static [Route] = &[write("/v1/auth/token/revoke-entity")];
    const FIELDS: &'static [Field] = &[ENTITY, DRY_RUN, PAGE_TOKEN];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        Ok(Self {
            entity: input.fields.text(&ENTITY)?,
            dry_run: input.fields.flag(&DRY_RUN)?,
            page_token: input.fields.text(&PAGE_TOKEN)?,
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let summary = |token: &v1::TokenSummary| {
            let data = json!({
                "accessor": token.accessor,
                "display_name": token.display_name,
                "entity_id": token.entity_id,
                "expire_time": time(token.expire_time.as_ref()),
                "path": token.path,
                "policies": token.policies,
            });
            with_namespace_path(data, &token.namespace_path)
        };

        let namesakes = response.namesakes.iter().map(|namesake| {
            json!({
                "namespace_path": namesake.namespace_path,
                "entity_id": namesake.entity_id,
                "entity_name": namesake.entity_name,
            })
        });

        Reply::data(json!({
            "entity_ids": response.entity_ids,
            "earlier_entity_ids": response.earlier_entity_ids,
            "remaining_entity_ids": response.remaining_entity_ids,
            "earlier_entities_complete": response.earlier_entities_complete,
            "entity_name": response.entity_name,
            "can_log_in": response.can_log_in,
            "orphans": Value::from_iter(response.orphans.iter().map(summary)),
            "has_more_orphans": response.has_more_orphans,
            "namesakes": Value::from_iter(namesakes),
            "remaining": response.remaining,
            "tokens": Value::from_iter(response.tokens.iter().map(summary)),
            "next_page_token": response.next_page_token,
        }))
    }
}

impl HttpCall for v1::CountTokensRequest {
    const ROUTES: &'static [Route] = &[read("/v1/auth/token/count")];
    const FIELDS: &'static [Field] = &[PAGE_TOKEN, CHILD_NAMESPACES];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        let page_token = input.query.get(&PAGE_TOKEN).unwrap_or_default().to_owned();
        Ok(Self {
            page_token,
            include_child_namespaces: input.query.is_true(CHILD_NAMESPACES.name),
        })
    }

    fn to_reply(response: Self::Answer, _input: &Input) -> Reply {
        let groups = response.groups.iter().map(|group| {
            json!({
                "namespace_path": group.namespace_path,
                "ancestor_entity_ids": group.ancestor_entity_ids,
                "confined": group.confined,
                "policies": group.policies,
                "entity_id": group.entity_id,
                "path": group.path,
                "role": group.role,
                "count": group.count,
                "expire_time": time(group.expire_time.as_ref()),
            })
        });

        let mut data = json!({ "next_page_token": response.next_page_token });
        data["groups"] = groups.collect();
        if response.includes_child_namespaces {
            data["denied_namespaces"] = response.denied_namespaces.into();
        }

        Reply::data(data).with_warnings(response.warnings)
    }
}

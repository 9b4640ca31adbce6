//! Enrollments: an entity's secret for one MFA method, with its used and wrong codes.

use std::mem;

use tenure_core::{
    identity,
    mount::UseSecrets,
    policy::{Operation, Parameters, RequestParameters, Value},
    request_error::RequestError,
    token::{TokenError, authorize_with},
    types::{EntityId, Path, Secret, UnixMillis},
};

use super::{
    inheritance::{self, VisibleMethod, visible_methods},
    method::Method,
    pending::PendingIds,
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    identity::{
        alias,
        fields::{FORCE, parse_id},
    },
    limits::MFA_LOCK_SECONDS_MAX,
    records::Record,
    request::Request,
    secrets::totp::Key,
};

const GENERATE: &str = "mfa/method/totp/generate";
const ADMIN_GENERATE: &str = "mfa/method/totp/admin-generate";
const ADMIN_DESTROY: &str = "mfa/method/totp/admin-destroy";

const METHOD_ID: Field = Field::new(
    "method_id",
    FieldKind::Text,
    "ID or name of the MFA method.",
)
.required();
const ENTITY_ID: Field = Field::new("entity_id", FieldKind::Text, "ID of the entity.").required();

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: &[METHOD_ID],
        ..Endpoint::new(
            Verb::Write,
            GENERATE,
            generate_for_caller,
            "Generate a secret for the caller's entity, unless it has one. The secret cannot be \
             retrieved later.",
        )
        .with_shown_once(&["url", "barcode"])
    },
    Endpoint {
        fields: &[METHOD_ID, ENTITY_ID],
        ..Endpoint::new(
            Verb::Write,
            ADMIN_GENERATE,
            generate_for_entity,
            "Generate a secret for an entity, unless it has one. The secret cannot be retrieved \
             later.",
        )
        .with_shown_once(&["url", "barcode"])
    },
    Endpoint {
        fields: &[METHOD_ID, ENTITY_ID],
        ..Endpoint::new(
            Verb::Write,
            ADMIN_DESTROY,
            destroy,
            "Delete an entity's secret, and its count of wrong codes.",
        )
    },
];

/// A stored enrollment. Its group is the method's ID, and its name is the entity's ID.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct Enrollment {
    #[prost(message, required, tag = 1)]
    key: Key,
    /// The time step of the last accepted code. Only the codes of later steps are valid.
    #[prost(uint64, optional, tag = 2)]
    last_time_step: Option<u64>,
    /// The number of wrong codes since the last lock or accepted code.
    #[prost(uint32, tag = 3)]
    failures: u32,
    /// The number of locks since the last accepted code.
    #[prost(uint32, tag = 4)]
    locks: u32,
    #[prost(uint64, tag = 5)]
    locked_until_ms: u64,
}

impl Record for Enrollment {
    const KIND: u8 = 4;
}

/// The result of checking a code.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Accepted {
        time_step: u64,
    },
    Wrong,
    /// The code is not newer than the last accepted one.
    Used,
    /// The code was not checked.
    Locked {
        seconds_left: u64,
    },
}

impl Enrollment {
    /// Returns whether both accept the same codes.
    pub fn has_same_secret(&self, other: &Self) -> bool {
        self.key.secret.expose() == other.key.secret.expose()
    }

    /// Checks a code. A wrong one is counted.
    pub fn check(
        &mut self,
        method: &Method,
        code: &Secret<String>,
        now: UnixMillis,
    ) -> Result<Verdict, RequestError> {
        let seconds_left = self
            .locked_until_ms
            .saturating_sub(now.get())
            .div_ceil(1_000);
        if seconds_left > 0 {
            return Ok(Verdict::Locked { seconds_left });
        }

        self.key.skew = method.skew;
        let time_steps = self.key.matching_time_steps(code, now)?;
        let Some(&time_step) = time_steps.last() else {
            self.count_failure(method, now);
            return Ok(Verdict::Wrong);
        };

        if time_steps.first().copied() <= self.last_time_step {
            return Ok(Verdict::Used);
        }
        Ok(Verdict::Accepted { time_step })
    }

    /// Records that an accepted code has completed a login.
    pub fn spend(&mut self, time_step: u64) {
        self.last_time_step = Some(time_step);
        self.failures = 0;
        self.locks = 0;
    }

    /// The first lock lasts one period, and each further one twice as long. Locks of a fixed 30
    /// seconds would let someone with the password guess a code within weeks.
    fn count_failure(&mut self, method: &Method, now: UnixMillis) {
        self.failures = self.failures.saturating_add(1);
        if self.failures < method.max_validation_attempts {
            return;
        }

        let period = self.key.period_s;
        let doubled = period.saturating_mul(2_u64.saturating_pow(self.locks));
        let seconds = doubled.min(MFA_LOCK_SECONDS_MAX).max(period);

        self.locked_until_ms = now.saturating_add_ms(seconds.saturating_mul(1_000)).get();
        self.locks = self.locks.saturating_add(1);
        self.failures = 0;
    }
}

/// Returns the method of a request to `endpoint`. Policies constrain `method_id` by ID,
/// so a request with a name must also be allowed with the ID.
fn requested_method(request: &Request<'_>, endpoint: &str) -> Result<VisibleMethod, RequestError> {
    let sent = request.text(&METHOD_ID)?.unwrap_or_default();
    let found = inheritance::find(request.context, &sent)?.ok_or_else(|| {
        RequestError::argument(METHOD_ID.name, "no MFA method has this ID or name")
    })?;

    if sent != found.id {
        let caller = request.caller.ok_or(TokenError::InvalidToken)?;
        let path = Path::parse(&format!("identity/{endpoint}"));
        let action = UseSecrets {
            path: path.map_err(|error| RequestError::argument("path", error))?,
            operation: Operation::Update,
            root_protected: false,
        };

        let parameters = ResolvedParameters {
            method_id: &found.id,
            entity_id: request.text(&ENTITY_ID)?,
        };
        authorize_with(request.context, caller, action, &parameters)?;
    }

    Ok(found)
}

/// A request's parameters, with the method's ID instead of its name.
struct ResolvedParameters<'a> {
    method_id: &'a str,
    entity_id: Option<String>,
}

impl RequestParameters for ResolvedParameters<'_> {
    fn parameters(&self) -> Parameters<'_> {
        let entity = self
            .entity_id
            .as_deref()
            .map(|id| (ENTITY_ID.name, Value::from(id)));
        entity
            .into_iter()
            .chain([(METHOD_ID.name, Value::from(self.method_id))])
            .collect()
    }
}

fn requested_entity(request: &Request<'_>) -> Result<EntityId, RequestError> {
    let id = parse_id(&ENTITY_ID, &request.text(&ENTITY_ID)?.unwrap_or_default())?;

    identity::read(request.context, &id)?
        .map(|entity| entity.id)
        .ok_or_else(|| RequestError::argument(ENTITY_ID.name, "no entity has this ID"))
}

fn generate_for_caller(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let entity = request.require_identity(
        "the token has no entity; log in with an auth method, or use admin-generate",
    )?;

    generate(request, GENERATE, parse_id(&ENTITY_ID, &entity.id)?)
}

fn generate_for_entity(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    generate(request, ADMIN_GENERATE, requested_entity(request)?)
}

/// Returns the account name for an authenticator app: the entity's name or, if that was generated,
/// the name with which a person logs in.
fn account_label(request: &Request<'_>, id: EntityId) -> Result<String, RequestError> {
    let Some(entity) = identity::read(request.context, &id)? else {
        return Ok(id.to_string());
    };

    let suffix = entity.name.strip_prefix("entity_");
    let digits = suffix.and_then(|suffix| suffix.get(..8));
    if digits.is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit())) {
        for one in &entity.aliases {
            // An AppRole alias is a role ID, which is part of a credential. A disabled method has no type.
            let details = alias::summary(request, one)?;
            if !matches!(
                details["mount_type"].as_str(),
                Some("approle" | "token" | "")
            ) {
                return Ok(one.name.clone());
            }
        }
    }

    Ok(entity.name.clone())
}

fn generate(
    request: &mut Request<'_>,
    endpoint: &str,
    entity: EntityId,
) -> Result<Reply, RequestError> {
    let found = requested_method(request, endpoint)?;
    let method = &found.method;
    let name = (&found.id, &entity.to_string());

    if request.contains::<Enrollment>(name)? {
        let warning = format!(
            "Entity already has a secret for MFA method {:?}; to replace it, call admin-destroy first",
            method.name
        );

        // The caller would not see a wrapped warning, and would take it for a new secret.
        if request.context.wrap_ttl.is_some() {
            return Err(RequestError::invalid(warning));
        }

        return Ok(Reply {
            warnings: vec![warning],
            ..Reply::default()
        });
    }

    let mut key = method.new_key(entity, request.random);
    let id = mem::replace(&mut key.account, account_label(request, entity)?);
    let labelled = key.export(method.qr_size);
    key.account = id;

    // A long name may not fit in the QR code. The ID always does.
    let mut data = labelled.or_else(|_| key.export(method.qr_size))?;
    if method.qr_size == 0 {
        data["barcode"] = "".into();
    }

    found.track_enrollments(request)?;
    request.put(
        name,
        &Enrollment {
            key,
            ..Enrollment::default()
        },
    )?;
    Ok(Reply::json(data.to_string()))
}

fn destroy(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let method_id = requested_method(request, ADMIN_DESTROY)?.id;
    let entity = requested_entity(request)?;

    request.delete::<Enrollment>((&method_id, &entity.to_string()));
    Ok(Reply::default())
}

/// Returns the sorted IDs of all methods, including those of ancestors.
pub(in crate::identity) fn method_ids(request: &Request<'_>) -> Result<Vec<String>, RequestError> {
    let methods = visible_methods(request.context)?;
    let mut ids: Vec<_> = methods.into_iter().map(|found| found.id).collect();
    ids.sort();
    Ok(ids)
}

/// Returns those of `method_ids` for which the entity has a secret.
pub(in crate::identity) fn enrolled_methods(
    request: &Request<'_>,
    method_ids: &[String],
    entity: EntityId,
) -> Result<Vec<String>, RequestError> {
    let entity = entity.to_string();

    let mut enrolled = Vec::new();
    for method_id in method_ids {
        if request.contains::<Enrollment>((method_id, &entity))? {
            enrolled.push(method_id.clone());
        }
    }

    Ok(enrolled)
}

/// Like [`enrolled_methods`], for a cached list. The list depends on the range of all enrollments
/// instead of on each one, so that a cache hit reads none of them.
pub(in crate::identity) fn enrolled_methods_for_list(
    request: &Request<'_>,
    method_ids: &[String],
    entity: EntityId,
) -> Result<Vec<String>, RequestError> {
    if method_ids.is_empty() {
        return Ok(Vec::new());
    }

    let view = request.context.view;
    let mark = view.mark_reads();
    let enrolled = enrolled_methods(request, method_ids, entity)?;

    view.forget_reads_since(mark);
    request.depend_on_all::<Enrollment>();
    Ok(enrolled)
}

/// Deletes the MFA records of an entity.
pub(in crate::identity) fn delete_entity(
    request: &mut Request<'_>,
    entity: EntityId,
) -> Result<(), RequestError> {
    let entity = entity.to_string();

    for method_id in method_ids(request)? {
        request.delete::<Enrollment>((&method_id, &entity));
    }

    request.delete::<PendingIds>(&entity);
    Ok(())
}

/// Moves the secrets of `sources` to `target`. Of several secrets for one method, a forced merge
/// keeps the first.
pub(in crate::identity) fn merge_entities(
    request: &mut Request<'_>,
    target: EntityId,
    sources: &[EntityId],
    is_forced: bool,
) -> Result<(), RequestError> {
    for method_id in method_ids(request)? {
        let target_name = (&method_id, &target.to_string());
        let mut owner = request
            .contains::<Enrollment>(target_name)?
            .then_some(target);

        for source in sources {
            let source_name = (&method_id, &source.to_string());
            let Some(enrollment) = request.get::<Enrollment>(source_name)? else {
                continue;
            };

            if owner.get_or_insert(*source) == source {
                request.put(target_name, &enrollment)?;
            } else if !is_forced {
                return Err(RequestError::invalid(format!(
                    "several of the entities have a secret for the MFA method {method_id}; \
                     destroy all but one, or set {}",
                    FORCE.name
                )));
            }

            request.delete::<Enrollment>(source_name);
        }
    }

    for source in sources {
        request.delete::<PendingIds>(&source.to_string());
    }
    Ok(())
}

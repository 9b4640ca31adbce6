//! Static roles: users that were there before, and whose passwords are kept here and changed now and then.

use serde_json::json;
use tenure_core::{random::Random, refusal::Refusal, types::UnixMillis};

use super::{
    change::{PasswordChange, pending, set_password},
    connection::Connection,
    role::{CONNECTION, KIND, OwnPolicy, Role},
    rotation::check_server,
    unsupported,
};
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    follow_up::{FollowUp, PasswordOf, Rotation, RotationOutcome},
    json::time,
    limits::STATIC_ROLE_PERIOD_SECONDS_MIN,
    postgres::{PostgresCall, PostgresWork},
    records::Record,
    refusals::NOT_FOUND,
    request::{Request, Scope},
};

const USERNAME: Field = Field::new(
    "username",
    FieldKind::Text,
    "The user whose password is changed. It has to be there already, and can't be another one later.",
);
const PERIOD: Field = Field::new(
    "rotation_period",
    FieldKind::Duration,
    "After so long the password is changed; 5 seconds at least.",
);
const STATEMENTS: Field = Field::new(
    "rotation_statements",
    FieldKind::Statements,
    "Statements that set a password, with places: {{name}} and {{password}}; none: ALTER ROLE.",
);

pub(super) const FIELDS: &[Field] = &[
    CONNECTION,
    USERNAME,
    PERIOD,
    STATEMENTS,
    KIND,
    OwnPolicy::FIELD,
    unsupported::STATIC_SCHEDULE,
    unsupported::STATIC_WINDOW,
    unsupported::SKIP_IMPORT,
    unsupported::STATIC_PASSWORD,
    unsupported::SELF_MANAGED_PASSWORD,
];
pub(super) const READ_FIELDS: &[Field] = &[unsupported::READ_SNAPSHOT];

/// Whatever an address says as whom to log in: nobody takes over the user of the connection.
const NOT_OWN: &str = "DO $tenure$ BEGIN IF session_user = '{{name}}' THEN
RAISE EXCEPTION 'this is the user of the connection: rotate-root changes its password'; END IF; END $tenure$";

/// A user whose password is kept here.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct StaticRole {
    #[prost(string, tag = "1")]
    pub connection: String,
    #[prost(string, tag = "2")]
    username: String,
    #[prost(string, repeated, tag = "3")]
    statements: Vec<String>,
    #[prost(uint64, tag = "4")]
    period_s: u64,
    /// Empty: the first one is being set.
    #[prost(string, tag = "5")]
    password: String,
    /// When it was changed last.
    #[prost(uint64, tag = "6")]
    changed_ms: u64,
    #[prost(message, optional, tag = "7")]
    pub change: Option<PasswordChange>,
    /// Empty: that of the connection.
    #[prost(string, tag = "8")]
    password_policy: String,
}

impl Record for StaticRole {
    const KIND: u8 = 2;
}

impl StaticRole {
    fn next_change(&self) -> UnixMillis {
        UnixMillis::new(self.changed_ms).saturating_add_ms(self.period_s.saturating_mul(1_000))
    }

    /// Whether its password is to be changed now.
    pub fn is_due(&self, now: UnixMillis) -> bool {
        match &self.change {
            Some(change) => change.is_due(now),
            None => self.next_change() <= now,
        }
    }

    /// Begins to change its password.
    pub fn begin(
        &mut self,
        scope: &Scope<'_>,
        name: &str,
        connection: &Connection,
        random: &mut dyn Random,
    ) -> Result<Rotation, Refusal> {
        // All ways pass here: who may use the connection, and for whom, may have changed since the last time.
        connection.check_role(name)?;
        if self.username == connection.username {
            let problem = "this is the user of the connection: rotate-root changes its password";
            return Err(Refusal::argument(USERNAME.name, problem));
        }
        let now = scope.context.now;
        let draw = || connection.new_password(scope, &self.password_policy, random);
        let next = PasswordChange::begin(&mut self.change, now, draw)?;
        let texts = (&*self.statements, &*self.username);
        let mut statements = set_password(texts, next, connection.is_plain)?;
        statements.texts.insert(0, NOT_OWN.to_owned());
        Ok(Rotation {
            of: PasswordOf {
                mount: scope.mount.id,
                is_root: false,
                name: name.to_owned(),
            },
            began: now,
            call: PostgresCall {
                server: connection.server(scope, &self.connection),
                work: PostgresWork::Run(statements),
            },
            // Its user may have no right to log in from here.
            proofs: None,
            request: None,
        })
    }

    /// Takes note of what came of an attempt. `false`: it has never had a password, and is no role.
    pub fn finish(&mut self, outcome: RotationOutcome, now: UnixMillis) -> bool {
        let is_first = self.change.as_ref().is_some_and(PasswordChange::is_first);
        let is_refused = is_first && outcome == RotationOutcome::Untouched;
        let outcome = match outcome {
            RotationOutcome::Untouched if self.password.is_empty() && is_first => return false,
            // It is still due.
            RotationOutcome::Untouched => RotationOutcome::Doubtful,
            outcome => outcome,
        };
        PasswordChange::settle(&mut self.change, &mut self.password, outcome, now);
        if outcome == RotationOutcome::Changed {
            self.changed_ms = now.get();
        }
        // Perhaps the database wants another kind of password: the next attempt draws one.
        if let Some(change) = self.change.as_mut().filter(|_| is_refused) {
            change.next.clear();
        }
        true
    }
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, Refusal> {
    Ok(scope.get::<StaticRole>(scope.segment("name"))?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    request.list::<StaticRole>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    unsupported::reject(request, READ_FIELDS)?;
    let role = request.get::<StaticRole>(request.segment("name"))?;
    let role = role.ok_or(NOT_FOUND)?;
    let mut shown = json!({
        CONNECTION.name: role.connection,
        USERNAME.name: role.username,
        PERIOD.name: role.period_s,
        STATEMENTS.name: role.statements,
        KIND.name: "password",
    });
    OwnPolicy::show(&role.password_policy, &mut shown);
    if role.changed_ms > 0 {
        shown["last_vault_rotation"] = time(UnixMillis::new(role.changed_ms)).into();
    }
    Ok(Reply::json(shown.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    unsupported::reject(request, FIELDS)?;
    let name = request.segment("name");
    if request.get::<Role>(name)?.is_some() {
        return Err(Refusal::invalid("there is a role of this name already"));
    }
    let found = request.get::<StaticRole>(name)?;
    let is_new = found.is_none();
    let mut role = found.unwrap_or_default();
    for (field, kept) in [
        (CONNECTION, &mut role.connection),
        (USERNAME, &mut role.username),
    ] {
        match request.text(&field)?.filter(|text| !text.is_empty()) {
            Some(given) if is_new => *kept = given,
            Some(given) if given != *kept => {
                return Err(Refusal::argument(field.name, "it can't be changed"));
            }
            _ => {}
        }
        if kept.is_empty() {
            return Err(Refusal::argument(field.name, "it is needed"));
        }
    }
    if let Some(statements) = request.statements(&STATEMENTS)? {
        role.statements = statements;
    }
    if let Some(policy) = OwnPolicy::of(request)? {
        role.password_policy = policy;
    }
    if let Some(period) = request.duration(&PERIOD)? {
        role.period_s = period.as_seconds();
    }
    if role.period_s < STATIC_ROLE_PERIOD_SECONDS_MIN {
        let problem = format!("{STATIC_ROLE_PERIOD_SECONDS_MIN} seconds at least");
        return Err(Refusal::argument(PERIOD.name, problem));
    }
    let mut reply = Reply::default();
    match is_new {
        true => reply = change_password(request, name, role)?,
        false => request.put(name, &role)?,
    }
    reply.warnings.extend(OwnPolicy::warning(request)?);
    Ok(reply)
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let name = request.segment("name");
    let (role, now) = (request.get::<StaticRole>(name)?, request.context.now);
    let change = role.and_then(|role| role.change);
    // The last password that anybody could read may be replaced behind it.
    if change.is_some_and(|change| change.is_unsettled(now)) {
        return Err(pending());
    }
    request.delete::<StaticRole>(name);
    Ok(Reply::default())
}

/// Shows the password of a static role, and for how long it is good.
pub(super) fn credentials(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    unsupported::reject(request, READ_FIELDS)?;
    let name = request.segment("name");
    let role = request.get::<StaticRole>(name)?.ok_or_else(unknown)?;
    Connection::of(request, &role.connection)?.check_role(name)?;
    if role.password.is_empty() {
        return Err(pending());
    }
    let left = role.next_change().remaining(request.context.now);
    let shown = json!({
        USERNAME.name: role.username,
        "password": role.password,
        PERIOD.name: role.period_s,
        "ttl": left.as_seconds(),
        "last_vault_rotation": time(UnixMillis::new(role.changed_ms)),
    });
    Ok(Reply::json(shown.to_string()))
}

/// Changes the password of a static role now.
pub(super) fn rotate(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let name = request.segment("name");
    let role = request.get::<StaticRole>(name)?.ok_or_else(unknown)?;
    change_password(request, name, role)
}

fn unknown() -> Refusal {
    Refusal::invalid("unknown static role")
}

fn change_password(
    request: &mut Request<'_>,
    name: &str,
    mut role: StaticRole,
) -> Result<Reply, Refusal> {
    let connection = Connection::of(request, &role.connection)?;
    connection.check_role(name)?;
    check_server(request, &connection.server(request, &role.connection))?;
    let rotation = role.begin(&request.scope, name, &connection, request.random)?;
    request.put(name, &role)?;
    request.follow_up(FollowUp::Rotate(Box::new(rotation)));
    Ok(Reply::default())
}

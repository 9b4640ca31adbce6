//! The claims of a verified token, and their checks against a role. Only the holder of a genuine
//! token gets this far, so errors name the claim that failed. They never contain its value.

use serde_json::Value;
use tenure_core::{request_error::RequestError, token::matches_glob, types::UnixMillis};

use super::role::Role;
use crate::jose::jws::invalid_token;
use crate::limits::{JWT_CLOCK_SKEW_SECONDS_DEFAULT, JWT_LEEWAY_SECONDS_DEFAULT};

/// The claims that describe an ID token rather than its user.
const TOKEN_CLAIMS: [&str; 8] = [
    "iss",
    "aud",
    "azp",
    "exp",
    "nbf",
    "iat",
    "nonce",
    "auth_time",
];

/// The deepest nesting that setting a claim creates.
const POINTER_DEPTH_MAX: usize = 32;

fn invalid_claim(name: &str, problem: &str) -> RequestError {
    RequestError::invalid(format!("error validating claims: claim {name:?} {problem}"))
}

/// Returns the items of a list. Providers send a list of one item as that item.
pub(super) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        single => std::slice::from_ref(single),
    }
}

/// Returns a whole number, whether it is written as `3` or as `3.0`. Returns `None` for a number so
/// large that parsing may have rounded it.
fn integer(value: &Value) -> Option<i64> {
    let exact_max = (1_u64 << f64::MANTISSA_DIGITS) as f64;
    let number = value.as_f64()?;
    (number.fract() == 0.0 && number.abs() < exact_max).then_some(number as i64)
}

/// Returns a role's leeway in seconds: 0 selects the default, and a negative value means none.
fn leeway(seconds: i64, default: i64) -> f64 {
    match seconds {
        0 => default as f64,
        seconds => seconds.max(0) as f64,
    }
}

/// The claims of a token whose signature has been verified.
pub(super) struct Claims(Value);

impl Claims {
    /// Wraps a JSON object that is known to come from the issuer.
    pub fn new(object: Value) -> Self {
        Self(object)
    }

    /// Returns the claims as a JSON object.
    pub fn as_json(&self) -> &Value {
        &self.0
    }

    /// Returns a top-level claim, if it is a string.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0[name].as_str()
    }

    /// Returns a claim by name, or by JSON pointer if the selector starts with a slash.
    pub fn select(&self, selector: &str) -> Option<&Value> {
        let value = if selector.starts_with('/') {
            self.0.pointer(selector)
        } else {
            self.0.get(selector)
        };
        value.filter(|value| !value.is_null())
    }

    /// Sets a claim by name, or by JSON pointer. It replaces anything in the way with an object.
    pub fn set(&mut self, selector: &str, value: Value) {
        let unescape = |name: &str| name.replace("~1", "/").replace("~0", "~");
        let names = match selector.strip_prefix('/') {
            Some(pointer) => pointer
                .splitn(POINTER_DEPTH_MAX, '/')
                .map(unescape)
                .collect(),
            None => vec![selector.to_owned()],
        };
        let mut target = &mut self.0;
        for name in names {
            if !target.is_object() {
                *target = Value::Null;
            }
            target = &mut target[name];
        }
        *target = value;
    }

    /// Adds the claims of a UserInfo response, which take precedence where they describe the user.
    pub fn merge_user_info(&mut self, user_info: &Claims) {
        for (name, value) in user_info.0.as_object().into_iter().flatten() {
            if !TOKEN_CLAIMS.contains(&name.as_str()) && !value.is_null() {
                self.0[name] = value.clone();
            }
        }
    }

    /// Returns a time claim in seconds since the epoch.
    pub fn time(&self, name: &str) -> Result<Option<f64>, RequestError> {
        let seconds = self.select(name).map(|value| {
            value
                .as_f64()
                .ok_or_else(|| invalid_token(format!("the {name} claim must be a number")))
        });
        seconds.transpose()
    }

    /// Checks that the token is valid at `now`. As in Vault, the expiration and not-before leeways
    /// only stand in for a missing claim.
    pub fn check_times(&self, role: &Role, now: UnixMillis) -> Result<(), RequestError> {
        let lead = leeway(role.not_before_leeway, JWT_LEEWAY_SECONDS_DEFAULT);
        self.check_validity(role, now, lead)
    }

    /// Like [`Self::check_times`], for an ID token. Its nonce proves that it has been issued, so it
    /// needs no start time.
    pub fn check_id_token_times(&self, role: &Role, now: UnixMillis) -> Result<(), RequestError> {
        self.check_validity(role, now, f64::INFINITY)
    }

    /// A token without a start time is valid for `lead` seconds before it expires.
    fn check_validity(&self, role: &Role, now: UnixMillis, lead: f64) -> Result<(), RequestError> {
        let issued = self.time("iat")?;
        let not_before = self.time("nbf")?;
        let start = issued.into_iter().chain(not_before).reduce(f64::max);
        let lifetime = leeway(role.expiration_leeway, JWT_LEEWAY_SECONDS_DEFAULT);
        let end = self.time("exp")?.or(start.map(|start| start + lifetime));
        let end = end.ok_or_else(|| {
            invalid_token("no issued at (iat), not before (nbf) or expiration time (exp) claim")
        })?;
        let start = start.unwrap_or(end - lead);

        let skew = leeway(role.clock_skew_leeway, JWT_CLOCK_SKEW_SECONDS_DEFAULT);
        let now = now.get() as f64 / 1_000.0;
        if now + skew < start {
            return Err(invalid_token(
                "invalid not before (nbf) or issued at (iat) claim: token not yet valid",
            ));
        }
        if now - skew > end {
            return Err(invalid_token(
                "invalid expiration time (exp) claim: token is expired",
            ));
        }
        Ok(())
    }

    /// Checks that the user authenticated within the role's `max_age`, if it has one.
    pub fn check_max_age(&self, role: &Role, now: UnixMillis) -> Result<(), RequestError> {
        if role.max_age == 0 {
            return Ok(());
        }
        let skew = leeway(role.clock_skew_leeway, JWT_CLOCK_SKEW_SECONDS_DEFAULT);
        let earliest = now.as_seconds().saturating_sub(role.max_age) as f64 - skew;
        match self.time("auth_time")? {
            Some(time) if time >= earliest => Ok(()),
            _ => Err(invalid_token(
                "the auth_time claim is missing, or older than the role's max_age",
            )),
        }
    }

    /// Checks the issuer, unless `issuer` is empty.
    pub fn check_issuer(&self, issuer: &str) -> Result<(), RequestError> {
        if issuer.is_empty() || self.text("iss") == Some(issuer) {
            Ok(())
        } else {
            Err(invalid_token("invalid issuer (iss) claim"))
        }
    }

    /// Returns whether the token names `audience`.
    pub fn has_audience(&self, audience: &str) -> bool {
        items(&self.0["aud"]).iter().any(|item| item == audience)
    }

    /// Returns whether the token names any audience.
    pub fn has_any_audience(&self) -> bool {
        items(&self.0["aud"]).iter().any(|item| item != "")
    }

    /// Checks the role's bound audiences and subject.
    pub fn check_audience_and_subject(&self, role: &Role) -> Result<(), RequestError> {
        let audiences = &role.bound_audiences;
        if !audiences.is_empty() && !audiences.iter().any(|one| self.has_audience(one)) {
            return Err(invalid_token(
                "invalid audience (aud) claim: audience claim does not match any expected audience",
            ));
        }
        if !role.bound_subject.is_empty() && self.text("sub") != Some(role.bound_subject.as_str()) {
            return Err(invalid_token("invalid subject (sub) claim"));
        }
        Ok(())
    }

    /// Checks the role's bound audiences, subject and claims.
    pub fn check_bindings(&self, role: &Role) -> Result<(), RequestError> {
        self.check_audience_and_subject(role)?;
        let is_match = |bound: &Value, actual: &Value| match (bound, actual) {
            (Value::String(glob), Value::String(text)) if role.uses_globs => {
                matches_glob(glob, text)
            }
            _ => bound == actual || integer(bound).is_some_and(|one| Some(one) == integer(actual)),
        };
        for (name, bound) in &role.bound_claims()? {
            let actual = self.select(name);
            let actual = items(actual.ok_or_else(|| invalid_claim(name, "is missing"))?);
            let is_present = |bound: &Value| actual.iter().any(|actual| is_match(bound, actual));
            if !items(bound).iter().any(is_present) {
                let problem = "does not match any associated bound claim values";
                return Err(invalid_claim(name, problem));
            }
        }
        Ok(())
    }

    /// Returns the name of the user's entity alias.
    pub fn user(&self, role: &Role) -> Result<&str, RequestError> {
        let name = &role.user_claim;
        let value = if role.user_claim_json_pointer {
            self.select(name)
        } else {
            self.0.get(name)
        };
        match value {
            Some(Value::String(user)) if !user.is_empty() => Ok(user),
            None | Some(Value::Null) => Err(invalid_claim(name, "not found in token")),
            Some(_) => Err(invalid_claim(name, "must be a non-empty string")),
        }
    }

    /// Returns the names of the user's groups. A role without a groups claim yields none.
    pub fn groups(&self, role: &Role) -> Result<Vec<String>, RequestError> {
        let name = &role.groups_claim;
        if name.is_empty() {
            return Ok(Vec::new());
        }
        let groups = self.select(name);
        let groups = items(groups.ok_or_else(|| invalid_claim(name, "not found in token"))?);
        let groups: Option<_> = groups
            .iter()
            .filter(|group| *group != "")
            .map(|group| group.as_str().map(str::to_owned))
            .collect();
        groups.ok_or_else(|| invalid_claim(name, "must be a string or a list of strings"))
    }

    /// Returns the metadata that the role's claim mappings select. Missing claims are skipped.
    pub fn mapped(&self, role: &Role) -> Result<Vec<(String, String)>, RequestError> {
        let mut metadata = Vec::new();
        for (name, key) in &role.claim_mappings {
            let text = match self.select(name) {
                None => continue,
                Some(Value::String(text)) => text.clone(),
                Some(value @ (Value::Number(_) | Value::Bool(_))) => value.to_string(),
                Some(_) => {
                    let problem = "is a list or an object, so claim_mappings cannot copy it";
                    return Err(invalid_claim(name, problem));
                }
            };
            metadata.push((key.clone(), text));
        }
        Ok(metadata)
    }
}

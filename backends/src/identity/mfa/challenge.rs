//! The second factors that one login needs: their description for the client, and the check of its
//! codes.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use tenure_core::{
    identity::{EnforcementKey, MfaConstraints},
    request_error::RequestError,
    state::{MfaEnforcements, ReadError, Table},
    types::{EntityId, Namespace},
};

use super::{
    enrollment::{Enrollment, Verdict},
    inheritance::read_from,
    method::{Method, TOTP},
};
use crate::{
    limits::MFA_CONSTRAINTS_BYTES_MAX,
    mfa::{MFA_DENIED, MFA_LOCKED, MFA_NOT_ENROLLED, MFA_REQUIRED, MfaCodes},
    request::{Request, Scope},
};

/// A login's constraints, with their methods and the entity's secrets.
pub(crate) struct Challenge<'a> {
    namespace: Namespace,
    entity: String,
    constraints: &'a MfaConstraints,
    /// By the ID of their method.
    factors: BTreeMap<&'a str, Factor>,
}

/// The result of checking a login's codes.
pub(crate) struct CodeCheck {
    /// The error for the caller, unless the codes satisfy every constraint.
    pub denial: Option<RequestError>,
    /// The warning for the server's log, if any code was wrong.
    pub log_warning: Option<String>,
}

struct Factor {
    method: Method,
    /// The depth of the method's namespace.
    depth: usize,
    enrollment: Option<Enrollment>,
    /// `None` unless the entity is enrolled and has sent a code.
    verdict: Option<Verdict>,
}

impl<'a> Challenge<'a> {
    /// Reads the records from the identity mount, and each method from its enforcement's namespace.
    pub fn load(
        scope: &Scope<'_>,
        entity: EntityId,
        constraints: &'a MfaConstraints,
    ) -> Result<Self, RequestError> {
        let entity = entity.to_string();
        let owners: BTreeMap<_, _> = constraints
            .iter()
            .flat_map(|(key, ids)| ids.iter().map(move |id| (id, &key.namespace)))
            .collect();

        let mut factors = BTreeMap::new();
        for (id, owner) in owners {
            let method = read_from(scope.context, owner, |scope| scope.get::<Method>(id))?;
            let table = MfaEnforcements::NAME;
            let factor = Factor {
                method: method.ok_or(ReadError::Malformed { table })?,
                depth: owner.depth(),
                enrollment: scope.get((id, &entity))?,
                verdict: None,
            };
            factors.insert(id.as_str(), factor);
        }

        Ok(Self {
            namespace: scope.context.namespace().clone(),
            entity,
            constraints,
            factors,
        })
    }

    fn factors_of(&self, ids: &BTreeSet<String>) -> impl Iterator<Item = (&str, &Factor)> {
        let factors = self.factors.iter().map(|(id, factor)| (*id, factor));
        factors.filter(|(id, _)| ids.contains(*id))
    }

    /// Returns the error for a login without codes.
    pub fn required_error(&self, is_wrapped: bool) -> RequestError {
        let mut next_step = self.missing_enrollment().unwrap_or_else(|| {
            "send a one-time code to sys/mfa/validate, or log in with the X-Vault-MFA header"
                .to_owned()
        });

        if is_wrapped {
            next_step.push_str("; to get a wrapped token, request wrapping again with the code");
        }

        MFA_REQUIRED.with_message(format!(
            "the login is subject to MFA validation: {next_step}"
        ))
    }

    /// Describes the first enforcement for which the entity has no secret.
    fn missing_enrollment(&self) -> Option<String> {
        let (key, _) = self.constraints.iter().find(|(_, ids)| {
            self.factors_of(ids)
                .all(|(_, factor)| factor.enrollment.is_none())
        })?;

        let name = key.name_in(&self.namespace);
        Some(format!(
            "entity {} is not enrolled in an MFA method of the login enforcement {name:?}; ask \
             an administrator to enroll it",
            self.entity
        ))
    }

    /// Returns the `mfa_requirement` of a login response. If the constraints are too large, those
    /// that repeat another one's methods are left out first.
    pub fn requirement(&self, request_id: &str) -> Value {
        let mut seen = BTreeSet::new();
        let (distinct, repeated): (Vec<_>, Vec<_>) = self
            .constraints
            .iter()
            .partition(|(_, ids)| seen.insert(*ids));

        let mut constraints = Map::new();
        let mut bytes = 0;
        for (key, ids) in distinct.into_iter().chain(repeated) {
            let name = self.constraint_name(key);
            let methods = self.factors_of(ids).map(|(id, factor)| factor.describe(id));
            let constraint = json!({ "any": Value::from_iter(methods) });

            bytes += name.len() + constraint.to_string().len();
            if bytes > MFA_CONSTRAINTS_BYTES_MAX {
                break;
            }
            constraints.insert(name, constraint);
        }

        json!({ "mfa_request_id": request_id, "mfa_constraints": constraints })
    }

    /// Returns an enforcement's key in the requirement: its plain name, unless another has it too.
    fn constraint_name(&self, key: &EnforcementKey) -> String {
        let mut keys = self.constraints.keys();

        if keys.any(|other| other.name == key.name && other != key) {
            key.name_in(&self.namespace)
        } else {
            key.name.clone()
        }
    }

    /// Makes each name select only the nearest of the login's methods that have it. A right code
    /// would otherwise count as a wrong one for the others.
    fn clear_shadowed_names(&mut self) {
        let mut factors = Vec::from_iter(self.factors.values_mut());
        factors.sort_by_key(|factor| factor.depth);

        let mut seen = BTreeSet::new();
        for factor in factors.into_iter().rev() {
            if !seen.insert(factor.method.name.clone()) {
                factor.method.name.clear();
            }
        }
    }

    /// Checks the codes. The request's writes must be committed even after a denial: they count
    /// wrong codes, and spend the codes of a success.
    pub fn verify(
        mut self,
        request: &mut Request<'_>,
        codes: &MfaCodes,
    ) -> Result<CodeCheck, RequestError> {
        if let Some(problem) = self.missing_enrollment() {
            return Ok(CodeCheck {
                denial: Some(MFA_NOT_ENROLLED.with_message(problem)),
                log_warning: None,
            });
        }

        self.clear_shadowed_names();
        for (id, factor) in &mut self.factors {
            if let Some(code) = codes.find(id, &factor.method.name)?
                && let Some(enrollment) = &mut factor.enrollment
            {
                factor.verdict =
                    Some(enrollment.check(&factor.method, code, request.context.now)?);
            }
        }

        let denial = self
            .constraints
            .iter()
            .find_map(|(key, ids)| self.denial(&key.name_in(&self.namespace), ids));

        let mut log_warning = None;
        for (id, factor) in &mut self.factors {
            let (Some(enrollment), Some(verdict)) = (&mut factor.enrollment, factor.verdict) else {
                continue;
            };

            match verdict {
                Verdict::Accepted { time_step } if denial.is_none() => enrollment.spend(time_step),
                // The unchanged record is written too. Otherwise, a right guess would be confirmed
                // without waiting for the wrong ones before it to be counted.
                Verdict::Accepted { .. } => {}
                Verdict::Wrong => log_warning = Some(wrong_code_warning(&self.entity)),
                Verdict::Used | Verdict::Locked { .. } => continue,
            }

            request.put((id, &self.entity), enrollment)?;
        }

        Ok(CodeCheck {
            denial,
            log_warning,
        })
    }

    /// Returns why an enforcement is not satisfied, or `None` if it is.
    fn denial(&self, name: &str, ids: &BTreeSet<String>) -> Option<RequestError> {
        let methods = Vec::from_iter(ids.iter().map(String::as_str)).join(" or ");
        let mut error = MFA_DENIED;
        let mut problem = format!("no code was sent for the method {methods}");

        for verdict in self
            .factors_of(ids)
            .filter_map(|(_, factor)| factor.verdict)
        {
            (error, problem) = match verdict {
                Verdict::Accepted { .. } => return None,
                Verdict::Wrong => (MFA_DENIED, "the code is wrong".to_owned()),
                Verdict::Used => (
                    MFA_DENIED,
                    "code already used; wait for the next one".to_owned(),
                ),
                Verdict::Locked { seconds_left } => (
                    MFA_LOCKED,
                    format!("too many wrong codes; try again in {seconds_left} seconds"),
                ),
            };
        }

        // The audit record of a failed login has no other field that identifies the user.
        Some(error.with_message(format!(
            "MFA validation failed: {problem} (enforcement {name:?}, entity {})",
            self.entity
        )))
    }
}

fn wrong_code_warning(entity: &str) -> String {
    format!(
        "entity {entity} sent a wrong MFA code; if correct codes fail, check `tenure status` for \
         the problem cluster_time_off"
    )
}

impl Factor {
    fn describe(&self, id: &str) -> Value {
        let mut method = json!({ "type": TOTP, "id": id, "uses_passcode": true });

        if !self.method.name.is_empty() {
            method["name"] = self.method.name.as_str().into();
        }
        if self.enrollment.is_none() {
            method["not_enrolled"] = true.into();
        }

        method
    }
}

//! Declarations of the case-insensitive names in a backend's paths. Policies, rate limits and
//! handlers all take a name's normal form from here.

use tenure_core::{
    policy::{NameInPath, NameRoute},
    request_error::RequestError,
};

use super::{
    backend::{Backend, Condition, Endpoint},
    pattern::Capture,
    request::Scope,
};

/// A case-insensitive name, in one route and in all routes below it.
#[derive(Clone, Copy)]
pub struct CaseInsensitive {
    /// Literal segments followed by the name's variable, such as `role/{name}`.
    pub route: &'static str,
    is_ascii: bool,
    condition: Option<Condition>,
}

impl CaseInsensitive {
    /// Declares that the variable at the end of `route` is case-insensitive.
    pub const fn new(route: &'static str) -> Self {
        Self {
            route,
            is_ascii: false,
            condition: None,
        }
    }

    /// Limits the declaration to ASCII letters.
    pub const fn ascii(self) -> Self {
        Self {
            is_ascii: true,
            ..self
        }
    }

    /// Limits the declaration to the mounts whose settings meet `condition`.
    pub const fn only_if(self, condition: Condition) -> Self {
        Self {
            condition: Some(condition),
            ..self
        }
    }

    /// Returns the text before the name, and the name's position in a path below `depth` segments.
    fn position(&self, depth: usize) -> (&'static str, NameInPath) {
        let (prefix, variable) = self.route.split_once('{').unwrap_or_default();
        let name = NameInPath {
            segment: depth + prefix.matches('/').count(),
            is_rest: variable.ends_with("...}"),
            is_ascii: self.is_ascii,
        };
        (prefix, name)
    }
}

impl Backend {
    /// Returns the routes with a case-insensitive name in a mount at the full path `mount`.
    /// `keeps_case` is whether the mount's settings turn off those that are optional.
    pub fn name_routes(&self, mount: &str, keeps_case: bool) -> Vec<NameRoute> {
        let names = self
            .case_insensitive_names
            .iter()
            .filter(|name| !keeps_case || name.condition.is_none());
        let routes = names.map(|name| {
            let (prefix, name) = name.position(mount.split('/').count());
            let prefix = format!("{mount}/{prefix}");
            NameRoute { prefix, name }
        });
        routes.collect()
    }

    /// Finds the case-insensitive name in a path or pattern that is relative to the scope's mount.
    pub(crate) fn name_in(
        &self,
        scope: &Scope<'_>,
        path: &str,
    ) -> Result<Option<NameInPath>, RequestError> {
        for name in self.case_insensitive_names {
            let (prefix, position) = name.position(0);
            if path.starts_with(prefix) && name.condition.map_or(Ok(true), |holds| holds(scope))? {
                return Ok(Some(position));
            }
        }
        Ok(None)
    }

    /// Normalizes the name that `endpoint` captured, for [`Scope::name`].
    pub(crate) fn normalize(
        &self,
        scope: &Scope<'_>,
        endpoint: &Endpoint,
        captures: &mut [Capture<'_>],
    ) -> Result<(), RequestError> {
        if let Some(capture) = captures.first_mut()
            && let Some(name) = self.name_in(scope, endpoint.path)?
        {
            let name = NameInPath { segment: 0, ..name };
            capture.normalized = Some(name.normalize(&capture.segments.join("/")));
        }
        Ok(())
    }
}

//! Reads and validates a pod's annotations, falling back to the injector's defaults.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::annotation::{Annotation, PREFIXES, Suffix, Unsupported, flag};
use super::table::ALL;

/// An invalid annotation, which causes the pod to be rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("annotation {annotation}: {problem}")]
pub struct AnnotationError {
    annotation: String,
    problem: String,
}

/// Annotation defaults, set by the flags of `tenure agent-inject`.
#[derive(Clone, Debug, Default)]
pub struct Defaults(BTreeMap<&'static str, String>);

impl Defaults {
    /// Sets a default. An empty value is ignored.
    ///
    /// # Errors
    /// The value is invalid for this annotation.
    pub fn set(&mut self, annotation: &Annotation, value: &str) -> Result<(), String> {
        if !value.is_empty() {
            annotation.value_type.check(value)?;
            self.0.insert(annotation.name, value.to_owned());
        }
        Ok(())
    }

    pub(super) fn get(&self, annotation: &Annotation) -> Option<&str> {
        self.0.get(annotation.name).map(String::as_str)
    }
}

/// A pod's validated annotations.
#[derive(Debug)]
pub struct Annotations<'a> {
    /// Maps an annotation's name and suffix to its full name and value in the pod.
    given: BTreeMap<(&'static str, Option<&'a str>), (&'a str, &'a str)>,
    defaults: &'a Defaults,
}

/// Returns whether the pod requests an agent and has none yet.
pub(super) fn requests_injection(
    annotations: &Map<String, Value>,
) -> Result<bool, AnnotationError> {
    let find = |name: &str| {
        let full_name = PREFIXES.iter().map(move |prefix| format!("{prefix}{name}"));
        full_name
            .filter_map(|full_name| Some((annotations.get(&full_name)?.as_str()?, full_name)))
            .filter(|(value, _)| !value.is_empty())
            .collect::<Vec<_>>()
    };

    if find(super::table::STATUS.name)
        .iter()
        .any(|(value, _)| *value == "injected")
    {
        return Ok(false);
    }

    let mut requested = false;
    for (value, annotation) in find(super::table::INJECT.name) {
        requested |= flag(value).ok_or_else(|| AnnotationError {
            annotation,
            problem: format!("{value:?} is not true or false"),
        })?;
    }

    Ok(requested)
}

impl<'a> Annotations<'a> {
    /// Parses a pod's annotations. Unknown and ignored ones produce warnings.
    pub(super) fn read(
        annotations: &'a Map<String, Value>,
        defaults: &'a Defaults,
        warnings: &mut Vec<String>,
    ) -> Result<Self, AnnotationError> {
        let mut given = BTreeMap::new();
        for (full_name, value) in annotations {
            let mut prefixes = PREFIXES.iter();
            let Some(name) = prefixes.find_map(|prefix| full_name.strip_prefix(prefix)) else {
                continue;
            };

            let to_error = |problem: String| AnnotationError {
                annotation: full_name.clone(),
                problem,
            };
            let value = value
                .as_str()
                .ok_or_else(|| to_error("is not a string".into()))?;

            let Some((annotation, suffix)) = Annotation::find(name) else {
                warnings.push(format!("annotation {full_name} is unknown and is ignored"));
                continue;
            };
            if value.is_empty() {
                continue;
            }

            match annotation.unsupported {
                None => {}
                Some(Unsupported::Ignored(reason)) => {
                    warnings.push(format!("annotation {full_name} is ignored: {reason}"));
                    continue;
                }
                Some(Unsupported::RejectedUnless(allowed, _)) if value == allowed => continue,
                Some(Unsupported::RejectedUnless(_, reason)) => {
                    return Err(to_error(reason.into()));
                }
            }

            annotation.value_type.check(value).map_err(to_error)?;
            let previous = given.insert((annotation.name, suffix), (full_name.as_str(), value));
            if let Some((other, _)) = previous.filter(|(_, other)| *other != value) {
                return Err(to_error(format!("conflicts with {other}")));
            }
        }

        Ok(Self { given, defaults })
    }

    /// Returns the pod's value, or else the injector's default. `None` means the built-in default.
    pub(super) fn configured(&self, annotation: &Annotation) -> Option<&str> {
        self.pod_value(annotation, None)
            .or_else(|| self.defaults.get(annotation))
    }

    /// Returns the effective value, or an empty string if there is none.
    pub(super) fn text(&self, annotation: &Annotation) -> &str {
        self.configured(annotation).unwrap_or(annotation.default)
    }

    /// Returns the effective value unless it is empty.
    pub(super) fn non_empty(&self, annotation: &Annotation) -> Option<&str> {
        Some(self.text(annotation)).filter(|text| !text.is_empty())
    }

    /// Returns the effective value as a boolean.
    pub(super) fn flag(&self, annotation: &Annotation) -> bool {
        flag(self.text(annotation)) == Some(true)
    }

    /// Returns the effective value as an integer.
    pub(super) fn count(&self, annotation: &Annotation) -> u32 {
        self.text(annotation).parse().unwrap_or_default()
    }

    /// Returns the value that the pod itself sets, with the suffix `name` or with none.
    pub(super) fn pod_value(&self, annotation: &Annotation, name: Option<&str>) -> Option<&'a str> {
        self.given
            .get(&(annotation.name, name))
            .map(|(_, value)| *value)
    }

    /// Returns the value for one secret, falling back to the effective value for all secrets.
    pub(super) fn for_secret(&self, annotation: &Annotation, name: &str) -> &str {
        self.pod_value(annotation, Some(name))
            .unwrap_or_else(|| self.text(annotation))
    }

    /// Returns the value for one secret as a boolean.
    pub(super) fn flag_for_secret(&self, annotation: &Annotation, name: &str) -> bool {
        flag(self.for_secret(annotation, name)) == Some(true)
    }

    /// Returns each suffix of an annotation, with its value.
    pub(super) fn suffixed_values(
        &self,
        annotation: &Annotation,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let name = annotation.name;
        self.given
            .iter()
            .filter(move |((candidate, _), _)| *candidate == name)
            .filter_map(|((_, suffix), (_, value))| Some(((*suffix)?, *value)))
    }

    /// Returns the full name and the secret's name of each per-secret annotation.
    pub(super) fn secret_annotations(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let is_per_secret = |name: &str| {
            let mut same_name = ALL.iter().filter(|candidate| candidate.name == name);
            same_name.any(|candidate| {
                matches!(
                    candidate.suffix,
                    Suffix::SecretName | Suffix::OptionalSecretName
                )
            })
        };
        self.given
            .iter()
            .filter(move |((name, _), _)| is_per_secret(name))
            .filter_map(|((_, suffix), (full_name, _))| Some((*full_name, (*suffix)?)))
    }

    /// Returns an error that names the annotation as the pod spells it.
    pub(super) fn error(
        &self,
        annotation: &Annotation,
        name: Option<&str>,
        problem: impl Into<String>,
    ) -> AnnotationError {
        let given = self.given.get(&(annotation.name, name));
        let full_name = given.map_or_else(
            || {
                let suffix = name.map(|name| format!("-{name}")).unwrap_or_default();
                format!("{}{}{suffix}", PREFIXES[0], annotation.name)
            },
            |(full_name, _)| (*full_name).to_owned(),
        );
        AnnotationError {
            annotation: full_name,
            problem: problem.into(),
        }
    }
}

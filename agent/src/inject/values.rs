//! Reads and validates a pod's annotations, falling back to the injector's defaults.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::annotation::{Annotation, Foreign, Form, PREFIXES, flag};
use super::table::ALL;

/// An invalid annotation, which causes the pod to be rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("annotation {annotation}: {problem}")]
pub struct Refusal {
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
            annotation.takes.check(value)?;
            self.0.insert(annotation.name, value.to_owned());
        }
        Ok(())
    }

    fn get(&self, annotation: &Annotation) -> Option<&str> {
        self.0.get(annotation.name).map(String::as_str)
    }
}

/// A pod's validated annotations.
#[derive(Debug)]
pub struct Annotations<'a> {
    given: BTreeMap<(&'static str, Option<&'a str>), (&'a str, &'a str)>,
    defaults: &'a Defaults,
}

/// Returns whether the pod requests an agent and has none yet.
pub(super) fn asks(annotations: &Map<String, Value>) -> Result<bool, Refusal> {
    let find = |name: &str| {
        let full = PREFIXES.iter().map(move |prefix| format!("{prefix}{name}"));
        full.filter_map(|full| Some((annotations.get(&full)?.as_str()?, full)))
            .filter(|(value, _)| !value.is_empty())
            .collect::<Vec<_>>()
    };
    if find(super::table::STATUS.name)
        .iter()
        .any(|(value, _)| *value == "injected")
    {
        return Ok(false);
    }
    let mut asks = false;
    for (value, annotation) in find(super::table::INJECT.name) {
        asks |= flag(value).ok_or_else(|| Refusal {
            annotation,
            problem: format!("{value:?} is not true or false"),
        })?;
    }
    Ok(asks)
}

impl<'a> Annotations<'a> {
    /// Parses a pod's annotations. Unknown and ignored ones produce warnings.
    pub(super) fn read(
        annotations: &'a Map<String, Value>,
        defaults: &'a Defaults,
        warnings: &mut Vec<String>,
    ) -> Result<Self, Refusal> {
        let mut given = BTreeMap::new();
        for (full, value) in annotations {
            let mut prefixes = PREFIXES.iter();
            let Some(name) = prefixes.find_map(|prefix| full.strip_prefix(prefix)) else {
                continue;
            };
            let refusal = |problem: String| Refusal {
                annotation: full.clone(),
                problem,
            };
            let value = value
                .as_str()
                .ok_or_else(|| refusal("is not a string".into()))?;
            let Some((annotation, part)) = Annotation::find(name) else {
                warnings.push(format!("annotation {full} is unknown and is ignored"));
                continue;
            };
            if value.is_empty() {
                continue;
            }
            match annotation.foreign {
                None => {}
                Some(Foreign::Ignored(why)) => {
                    warnings.push(format!("annotation {full} is ignored: {why}"));
                    continue;
                }
                Some(Foreign::RefusedUnless(good, _)) if value == good => continue,
                Some(Foreign::RefusedUnless(_, why)) => return Err(refusal(why.into())),
            }
            annotation.takes.check(value).map_err(refusal)?;
            let before = given.insert((annotation.name, part), (full.as_str(), value));
            if let Some((other, _)) = before.filter(|(_, other)| *other != value) {
                return Err(refusal(format!("conflicts with {other}")));
            }
        }
        Ok(Self { given, defaults })
    }

    /// Returns the pod's value, or else the injector's default. `None` means the built-in default.
    pub(super) fn chosen(&self, annotation: &Annotation) -> Option<&str> {
        let own = self.own(annotation, None);
        own.or_else(|| self.defaults.get(annotation))
    }

    /// Returns the effective value, or an empty string if there is none.
    pub(super) fn text(&self, annotation: &Annotation) -> &str {
        self.chosen(annotation).unwrap_or(annotation.default)
    }

    /// Returns the effective value unless it is empty.
    pub(super) fn some(&self, annotation: &Annotation) -> Option<&str> {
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
    pub(super) fn own(&self, annotation: &Annotation, name: Option<&str>) -> Option<&'a str> {
        self.given
            .get(&(annotation.name, name))
            .map(|(_, value)| *value)
    }

    /// Returns the value for one secret, falling back to the effective value for all secrets.
    pub(super) fn of(&self, annotation: &Annotation, name: &str) -> &str {
        let own = self.own(annotation, Some(name));
        own.unwrap_or_else(|| self.text(annotation))
    }

    /// Returns the value for one secret as a boolean.
    pub(super) fn flag_of(&self, annotation: &Annotation, name: &str) -> bool {
        flag(self.of(annotation, name)) == Some(true)
    }

    /// Returns each suffix of an annotation, with its value.
    pub(super) fn named(
        &self,
        annotation: &Annotation,
    ) -> impl Iterator<Item = (&'a str, &'a str)> {
        let name = annotation.name;
        self.given
            .iter()
            .filter(move |((one, _), _)| *one == name)
            .filter_map(|((_, part), (_, value))| Some(((*part)?, *value)))
    }

    /// Returns the full name and the secret's name of each per-secret annotation.
    pub(super) fn of_secrets(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let is_one = |name: &str| {
            let mut all = ALL.iter().filter(|one| one.name == name);
            all.any(|one| matches!(one.form, Form::Each | Form::Either))
        };
        self.given
            .iter()
            .filter(move |((name, _), _)| is_one(name))
            .filter_map(|((_, part), (full, _))| Some((*full, (*part)?)))
    }

    /// Returns an error that names the annotation as the pod spells it.
    pub(super) fn refuse(
        &self,
        annotation: &Annotation,
        name: Option<&str>,
        problem: impl Into<String>,
    ) -> Refusal {
        let given = self.given.get(&(annotation.name, name));
        let full = given.map_or_else(
            || {
                let part = name.map(|name| format!("-{name}")).unwrap_or_default();
                format!("{}{}{part}", PREFIXES[0], annotation.name)
            },
            |(full, _)| (*full).to_owned(),
        );
        Refusal {
            annotation: full,
            problem: problem.into(),
        }
    }
}

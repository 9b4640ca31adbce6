//! Copies an object that is written with the fields that it is read with, such as a role.

use serde_json::{Value, json};
use tenure_backends::resource::Resource;

use crate::{
    compare::{Fields, is_empty, is_equivalent, is_set, text},
    decision::{Comparison, Observed},
    error::{Error, Result},
    http::Data,
    migration::Migration,
    report::Outcome,
    state::Entry,
    withdrawal::Withdrawal,
};

/// The start of Tenure's warning about fields that it does not know.
const IGNORED_FIELDS: &str = "these fields were ignored: ";
/// The fields of identity objects that change when a related object is written.
const DERIVED_FIELDS: [&str; 10] = [
    "alias",
    "aliases",
    "direct_group_ids",
    "earlier_entities",
    "earlier_entities_complete",
    "group_ids",
    "inherited_group_ids",
    "last_update_time",
    "modify_index",
    "parent_group_ids",
];

/// An object as it should be in Tenure.
pub(crate) struct Record {
    /// Its name in the report.
    pub name: String,
    /// Where Tenure returns it. `None` if it does not exist and Tenure will assign its ID.
    pub read_path: Option<String>,
    pub write_path: String,
    /// Where the source returns it, if `-prune` may delete it.
    pub source_path: Option<String>,
    pub fields: Fields,
    /// Fields that are sent only to create the object, and are not compared.
    pub on_create: Fields,
    /// Fields that are sent with every write, and are not compared.
    pub on_write: Fields,
    /// Converts Tenure's response to the form of `fields`. It must not change a value's meaning,
    /// because verification compares the result.
    pub normalize: fn(&mut Fields),
    /// For settings that exist before they are written: the defaults that are not zero values.
    pub defaults: Option<Value>,
    /// Converts the fields that differ to the body of an update. `None`: all fields are sent.
    pub update_body: Option<fn(Fields) -> Fields>,
    /// A field that belongs to a credential which the operator writes. It is never updated.
    pub credential_field: Option<&'static str>,
    /// How Tenure's backend declares objects of this type.
    pub resource: Option<Resource>,
    /// Why the record must not be written: an object that restricts it has failed.
    pub blocker: Option<Error>,
    pub withdrawal: Withdrawal,
}

impl Record {
    /// Creates a record that has the same path on both servers.
    pub fn at(path: &str, fields: Fields) -> Self {
        Self {
            name: path.to_owned(),
            read_path: Some(path.to_owned()),
            write_path: path.to_owned(),
            source_path: Some(path.to_owned()),
            fields,
            on_create: Fields::new(),
            on_write: Fields::new(),
            normalize: |_| {},
            defaults: None,
            update_body: None,
            credential_field: None,
            resource: None,
            blocker: None,
            withdrawal: Withdrawal::Keep,
        }
    }

    /// Like [`Self::at`], for the response to a read of an object that a backend may declare.
    pub fn from_read(path: &str, mut fields: Fields, resource: Option<Resource>) -> Self {
        if let Some(resource) = &resource {
            resource.to_write_fields(&mut fields);
        }

        Self {
            resource,
            ..Self::at(path, fields)
        }
    }

    /// Copies the record, and reports Tenure's warnings about it. Also returns Tenure's `id` for
    /// it, if it has one. A rejection withdraws the copy.
    pub async fn copy(&mut self, migration: &Migration) -> Result<(Outcome, Option<String>)> {
        let result = self.try_copy(migration).await;
        if result.as_ref().is_err_and(|error| error.is_rejection) {
            let name = self.name.clone();
            let withdrawal = async {
                self.withdraw(migration).await.map_err(|error| Error {
                    problem: format!("Failed to take its copy out of use: {}", error.problem),
                    ..error
                })
            };
            migration.step(&name, withdrawal).await;
        }
        result
    }

    async fn try_copy(&mut self, migration: &Migration) -> Result<(Outcome, Option<String>)> {
        if let Some(error) = self.blocker.take_if(|error| error.is_rejection) {
            return Err(error);
        }

        let wanted = Value::from(self.fields.clone()).to_string();
        let source = migration.state.fingerprint(&self.name, &wanted);
        let (target, mut current) = self.read(migration).await?;
        if let Some((name, current)) = self.credential_field.zip(current.as_ref())
            && is_set(current, name)
        {
            self.fields.remove(name);
        }

        let observed = Observed {
            source: &source,
            target: &target,
            comparison: self.compare(current.as_ref()),
        };
        let is_new = migration.state.get(&self.name).is_none();
        let decided = migration.resolve(&self.name, &observed, self.paths())?;
        if decided.is_none_or(Outcome::is_write) {
            self.check_writable(migration, current.as_ref())?;
        }

        let outcome = match decided {
            Some(outcome) => {
                if is_new && observed.comparison == Comparison::Equal {
                    self.warn_about_unchecked_fields(migration, current.as_ref())?;
                }
                outcome
            }
            None => {
                let outcome = Outcome::written(current.is_some());
                current = Some(self.write(migration, current.as_ref(), source).await?);
                outcome
            }
        };

        report_warnings(migration, &self.name, outcome);

        let id = current.map(|fields| text(&fields, "id").to_owned());
        Ok((outcome, id.filter(|id| !id.is_empty())))
    }

    fn check_writable(&mut self, migration: &Migration, current: Option<&Fields>) -> Result<()> {
        if let Some(error) = self.blocker.take() {
            return Err(error);
        }
        if current.is_some_and(|current| self.erases_secret(current)) {
            return Err(Error::new(
                "Conflict: replacing it would erase the secret that was written to it in Tenure.",
                "Write the source's settings to Tenure, together with that secret.",
            ));
        }
        migration.check_rehearsal(&self.name)
    }

    /// Returns whether Tenure's object has a secret which any write would erase.
    fn erases_secret(&self, current: &Fields) -> bool {
        let secrets = self
            .resource
            .filter(|resource| resource.is_replaced)
            .and_then(|resource| resource.secrets)
            .unwrap_or_default();

        secrets.iter().any(|(_, marker)| is_set(current, marker))
    }

    /// Sends a write request, and returns its warnings.
    pub async fn send(&mut self, migration: &Migration, mut body: Value) -> Result<Vec<String>> {
        if let Some(fields) = body.as_object_mut() {
            fields.extend(self.on_write.clone());
        }
        let response = migration.target.write(&self.write_path, &body).await?;
        if self.read_path.is_none() {
            let created: Fields = response.data.ok_or_else(Error::malformed)?.parse()?;
            self.read_path = Some(match text(&created, "method_id") {
                "" => format!("{}/id/{}", self.write_path, text(&created, "id")),
                id => format!("{}/{id}", self.write_path),
            });
        }
        Ok(response.warnings)
    }

    /// Returns the fingerprint and the fields of Tenure's object.
    pub async fn read(&self, migration: &Migration) -> Result<(String, Option<Fields>)> {
        let data = match &self.read_path {
            Some(path) => migration.target.read(path).await?,
            None => None,
        };
        let Some(data) = data else {
            return Ok((String::new(), None));
        };

        let mut fields = data.parse()?;
        if let Some(resource) = &self.resource {
            resource.to_write_fields(&mut fields);
        }
        (self.normalize)(&mut fields);

        Ok((fingerprint(migration, &self.name, &data)?, Some(fields)))
    }

    /// Returns the `paths` of its [`Entry`].
    pub fn paths(&self) -> Option<(String, String)> {
        self.source_path.clone().zip(self.read_path.clone())
    }

    /// Returns the fields for which Tenure returns another value.
    fn differences<'a>(&'a self, current: &Fields) -> Vec<&'a str> {
        let fields = self.fields.iter();
        let fields = fields.filter(|(name, wanted)| {
            current
                .get(*name)
                .is_some_and(|found| !is_equivalent(wanted, found))
        });
        fields.map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the fields that have a value, and that Tenure does not return.
    fn unreturned<'a>(&'a self, current: &Fields) -> Vec<&'a str> {
        self.fields
            .iter()
            .filter(|(name, value)| !is_empty(value) && !current.contains_key(*name))
            .map(|(name, _)| name.as_str())
            .collect()
    }

    fn is_default(&self, name: &str, fields: &Fields) -> bool {
        self.defaults
            .as_ref()
            .zip(fields.get(name))
            .is_some_and(|(defaults, found)| is_equivalent(&defaults[name], found))
    }

    fn compare(&self, current: Option<&Fields>) -> Comparison {
        let Some(current) = current else {
            return Comparison::Missing;
        };
        let differences = self.differences(current);
        let is_default = |name: &&str| self.is_default(name, current);
        match (differences.is_empty(), differences.iter().all(is_default)) {
            (true, _) => Comparison::Equal,
            (_, true) => Comparison::Incomplete,
            _ => Comparison::Different,
        }
    }

    /// Adds a warning to an object that was found in Tenure and lacks some of the source's fields.
    fn warn_about_unchecked_fields(
        &self,
        migration: &Migration,
        current: Option<&Fields>,
    ) -> Result<()> {
        let mut names = current
            .map(|current| self.unreturned(current))
            .unwrap_or_default();
        names.retain(|name| !self.is_default(name, &self.fields));
        match migration.state.get(&self.name) {
            Some(mut entry) if !names.is_empty() => {
                let names = names.join(", ");
                entry.warnings.push(format!(
                    "It already exists in Tenure, which has no {names}."
                ));
                migration.state.set(&self.name, Some(entry))
            }
            _ => Ok(()),
        }
    }

    fn body(&self, current: Option<&Fields>) -> Fields {
        let mut body = Fields::new();
        for (name, value) in &self.fields {
            // `null` means that a field is omitted, so a value is cleared with the empty one.
            let value = match (value, current.and_then(|current| current.get(name))) {
                (Value::Null, Some(Value::Array(_))) => json!([]),
                (Value::Null, Some(Value::Object(_))) => json!({}),
                (Value::Null, Some(Value::String(_))) => json!(""),
                (Value::Null, Some(Value::Number(_))) => json!(0),
                (Value::Null, Some(Value::Bool(_))) => json!(false),
                (Value::Null, _) => continue,
                (value, _) => value.clone(),
            };
            body.insert(name.clone(), value);
        }

        match (current, self.update_body) {
            (None, _) => body.extend(self.on_create.clone()),
            (Some(current), Some(convert)) => {
                let changed = [self.differences(current), self.unreturned(current)].concat();
                body.retain(|name, _| changed.contains(&name.as_str()));
                body = convert(body);
            }
            (Some(_), None) => {}
        }

        body
    }

    /// Writes and verifies the record. Returns its fields in Tenure.
    async fn write(
        &mut self,
        migration: &Migration,
        current: Option<&Fields>,
        source: String,
    ) -> Result<Fields> {
        let body = Value::from(self.body(current));
        let warnings = self.send(migration, body).await?;

        let (target, written) = self.read(migration).await?;
        let written = written.ok_or_else(|| Error::not_verified("its existence"))?;
        let differences = self.differences(&written).join(", ");
        let unreturned = self.unreturned(&written);
        let warnings = warnings
            .iter()
            .filter_map(|warning| explain(warning, &unreturned));

        let entry = Entry {
            // Without the source's fingerprint, the next run writes the record again.
            source: if differences.is_empty() {
                source
            } else {
                String::new()
            },
            target,
            warnings: warnings.collect(),
            paths: self.paths(),
            ..Entry::default()
        };
        migration.state.set(&self.name, Some(entry))?;

        if differences.is_empty() {
            Ok(written)
        } else {
            Err(Error::not_verified(&differences))
        }
    }
}

/// Reports the warnings that Tenure returned when an object was last written or, in a dry run,
/// would return.
pub(crate) fn report_warnings(migration: &Migration, name: &str, outcome: Outcome) {
    let entry = migration
        .rehearsal
        .as_deref()
        .filter(|_| outcome.is_write())
        .unwrap_or(migration)
        .state
        .get(name);

    for warning in entry.unwrap_or_default().warnings {
        migration.report_warning(name, &warning);
    }
}

/// Returns the report's text for a warning. Ignored fields matter only if they had a value.
fn explain(warning: &str, unreturned: &[&str]) -> Option<String> {
    let Some(list) = warning.strip_prefix(IGNORED_FIELDS) else {
        return Some(format!("Tenure warns: {warning}"));
    };
    let is_listed =
        |name: &&str| list.ends_with(" more") || list.split(", ").any(|listed| listed == *name);
    let ignored: Vec<_> = unreturned.iter().copied().filter(is_listed).collect();
    (!ignored.is_empty()).then(|| format!("Tenure ignores {}.", ignored.join(", ")))
}

/// Returns the fingerprint of Tenure's response for the object with this name.
pub(crate) fn fingerprint(migration: &Migration, name: &str, data: &Data) -> Result<String> {
    if !name.starts_with("identity/") {
        return Ok(migration.state.fingerprint(name, data.text()));
    }
    let mut fields: Fields = data.parse()?;
    fields.retain(|name, _| !DERIVED_FIELDS.contains(&name.as_str()));

    // Enrolling is not an edit of the entity. In an enforcement, this field is a setting.
    if name.starts_with("identity/entity/") {
        fields.retain(|name, _| name != "mfa_method_ids");
    }

    // Logins maintain an alias's metadata and an external group's members.
    if fields.contains_key("canonical_id") {
        fields.remove("metadata");
    }
    if text(&fields, "type") == "external" {
        fields.remove("member_entity_ids");
    }

    Ok(migration
        .state
        .fingerprint(name, &Value::from(fields).to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(value: Value) -> Fields {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn an_update_clears_fields_and_does_not_resend_the_password() {
        let mut record = Record::at("p", fields(json!({"cidrs": null, "ttl": 5, "other": null})));
        record.on_create = fields(json!({"password": "x"}));
        assert_eq!(
            record.body(None),
            fields(json!({"ttl": 5, "password": "x"}))
        );
        let current = fields(json!({"cidrs": ["10.0.0.0/8"], "ttl": 5}));
        assert_eq!(
            record.body(Some(&current)),
            fields(json!({"cidrs": [], "ttl": 5}))
        );
        record.update_body = Some(|changed| changed);
        assert_eq!(record.body(Some(&current)), fields(json!({"cidrs": []})));
    }

    #[test]
    fn only_settings_with_default_values_are_incomplete() {
        let mut record = Record::at("p", fields(json!({"expiry": "1h", "disable": true})));
        let compare = |record: &Record, current| record.compare(Some(&fields(current)));
        let unset = json!({"expiry": "72h0m0s", "disable": false});
        assert_eq!(compare(&record, unset.clone()), Comparison::Different);
        record.defaults = Some(json!({"expiry": "72h"}));
        assert_eq!(compare(&record, unset), Comparison::Incomplete);
        assert_eq!(
            compare(&record, json!({"expiry": "2h"})),
            Comparison::Different
        );
    }

    #[test]
    fn ignored_fields_are_reported_only_if_they_have_a_value() {
        let warning = "these fields were ignored: a, b";
        assert_eq!(explain(warning, &["b", "c"]).unwrap(), "Tenure ignores b.");
        assert_eq!(explain(warning, &["c"]), None);
    }
}

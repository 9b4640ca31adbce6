//! Copies ACL policies and password policies.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tenure_access_model::local_pattern;
use tenure_backends::matches_any_event_type;
use tenure_core::{
    policy::{self, Acl, DEFAULT_POLICY_TEXT, NameInPath, Policy},
    state::TemplateOptions,
    types::{PolicyName, UnixMillis},
};

use crate::{
    compare::{Fields, is_set, text},
    error::{Error, Result},
    id_map::id_variables,
    lost_access::{self, MountPaths},
    migration::Migration,
    mounts::Mount,
    namespaces::{Subtree, assignment, descendant_rules, policy_findings},
    record::Record,
    report::{Kind, Level, Outcome},
};

/// The directory of ACL policies.
pub(crate) const ACL: &str = "sys/policies/acl/";
pub(crate) const PASSWORD: &str = "sys/policies/password/";
/// The rule of Tenure's `default` policy that a customized one from Vault lacks.
const WATCH_RULE: &str = "
# Allow a token to watch its own leases.
path \"sys/leases/watch-self\" {
  capabilities = [\"read\"]
}
";
/// The rules that the unmodified `default` policy has on some servers but not on others.
const SERVER_SPECIFIC_RULES: [&str; 5] = [
    r#"sys/renew"{capabilities=["update"]}"#,
    r#"sys/control-group/request"{capabilities=["update"]}"#,
    r#"sys/leases/lookup"{capabilities=["update"]}"#,
    r#"sys/leases/lookup"{capabilities=["list","update"]}"#,
    r#"sys/leases/watch-self"{capabilities=["read"]}"#,
];
/// OpenBao's settings that restrict a policy, and that Tenure lacks.
const SETTINGS: [&str; 2] = ["cas_required", "expiration"];
/// The setting that lets a template value contain slashes.
pub(crate) const ALLOW_SLASHES: &str = "allow_slashes_in_identity_templates";
const ALLOW_WILDCARDS: &str = "allow_wildcards_in_identity_templates";

/// Returns how a server fills the templates of the policy that it returned as `fields`.
pub(crate) fn template_options(fields: &Fields, is_tenure: bool) -> TemplateOptions {
    TemplateOptions {
        // Vault and older releases of OpenBao have no such setting, and accept slashes.
        allow_slashes: is_set(fields, ALLOW_SLASHES)
            || !is_tenure && !fields.contains_key(ALLOW_SLASHES),
        allow_wildcards: is_set(fields, ALLOW_WILDCARDS),
    }
}

pub(crate) async fn copy(migration: &Migration, mounts: &[Mount], subtree: &Subtree<'_>) {
    let has_agent_registry = mounts.iter().any(|mount| mount.backend == "agent_registry");
    let mut names = migration.walk(ACL, ACL).await;
    names.retain(|name| match name.as_str() {
        "root" | "response-wrapping" | "control-group" => false,
        "default-ceiling" => !has_agent_registry,
        _ => true,
    });

    let mounts = MountPaths::new(mounts);
    let copy_one = async |name: &String| {
        let path = format!("{ACL}{name}");
        migration
            .copy(
                Kind::Policies,
                &path,
                copy_acl(migration, name, &path, &mounts, subtree),
            )
            .await;
    };
    migration.for_each(ACL, &names, copy_one).await;

    let copy_one = async |name: &String| {
        let path = format!("{PASSWORD}{name}");
        let copy = async {
            let fields = migration.source.fields(&path).await?;
            Ok(Record::at(&path, fields).copy(migration).await?.0)
        };
        migration.copy(Kind::Policies, &path, copy).await;
    };
    migration
        .for_each(
            PASSWORD,
            &migration.walk(PASSWORD, PASSWORD).await,
            copy_one,
        )
        .await;
}

async fn copy_acl(
    migration: &Migration,
    name: &str,
    path: &str,
    mounts: &MountPaths<'_>,
    subtree: &Subtree<'_>,
) -> Result<Outcome> {
    let source = migration.source.fields(path).await?;
    let mut rewritten = migration.ids.borrow().rewrite(text(&source, "policy"));
    if name == "default" {
        if is_unmodified_default(&rewritten.text) {
            if migration.state.get(path).is_none() {
                return Ok(Outcome::Unchanged);
            }
            rewritten.text = DEFAULT_POLICY_TEXT.to_owned();
        } else if !rewritten.text.contains("sys/leases/watch-self")
            && !rewritten.text.trim_start().starts_with('{')
        {
            rewritten.text.push_str(WATCH_RULE);
        }
    }

    let invalid = |problem: String| {
        Error::rejection(
            format!("Tenure cannot accept the policy: {problem}"),
            "Write a corrected policy to Tenure, and skip this one with -exclude.",
        )
    };
    PolicyName::parse(name).map_err(|error| invalid(error.to_string()))?;
    let parsed = policy::parse(&rewritten.text).map_err(|error| invalid(error.to_string()))?;

    let settings: Vec<_> = SETTINGS
        .into_iter()
        .filter(|setting| is_set(&source, setting))
        .collect();
    if !settings.is_empty() {
        return Err(invalid(format!("{} is not supported", settings.join(", "))));
    }

    let literal = lost_access::parse_literally(&rewritten.text)
        .map_err(|error| invalid(error.to_string()))?;
    let acl = Acl::compile(&[&literal], None, UnixMillis::default());
    assignment::report(migration, path, &acl, subtree);

    report_warnings(migration, path, &parsed);
    report_rules(migration, path, &parsed, subtree);
    if !migration.source.is_tenure {
        report_lost_access(migration, name, &rewritten.text, mounts);
        descendant_rules::report(migration, path, &rewritten.text, &acl, subtree);
    }

    policy_findings::check_skipped_ids(migration, path, text(&source, "policy"))?;
    policy_findings::report(migration, path, text(&source, "policy"), &parsed);

    for variable in id_variables(text(&source, "policy")) {
        migration.differs(
            path,
            &format!(
                "It uses {variable}, which has another value in Tenure, so those rules no longer \
                 grant or deny the same paths."
            ),
            "Move the secrets to paths with the new IDs, or use a name in the template.",
        );
    }
    for glob in migration
        .ids
        .borrow()
        .partial_globs(text(&source, "policy"))
    {
        migration.note(
            Level::UnverifiedAccess,
            path,
            &format!("Its glob {glob} matches a part of an ID, so it grants or denies other objects in Tenure."),
            "Use whole IDs in the source's policy, and run the migration again.",
        );
    }
    for id in &rewritten.missing {
        migration.differs(
            path,
            &format!("It refers to {id}, which was not copied, so those rules never match."),
            "Replace the accessor or ID in the policy.",
        );
    }

    let mut fields = Fields::new();
    if rewritten.text.contains("{{") {
        let options = template_options(&source, migration.source.is_tenure);
        fields.insert(ALLOW_SLASHES.into(), options.allow_slashes.into());
        fields.insert(ALLOW_WILDCARDS.into(), options.allow_wildcards.into());
    }
    fields.insert("policy".into(), Value::from(rewritten.text));

    let mut record = Record {
        defaults: (name == "default").then(|| json!({ "policy": DEFAULT_POLICY_TEXT })),
        ..Record::at(path, fields)
    };
    Ok(record.copy(migration).await?.0)
}

/// Returns whether a `default` policy is the one that a current Vault, OpenBao or Tenure creates.
fn is_unmodified_default(text: &str) -> bool {
    let rules = |text: &str| -> BTreeSet<String> {
        let compact: String = text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'))
            .flat_map(str::split_whitespace)
            .collect();
        compact.split("path\"").map(str::to_owned).collect()
    };
    let found = rules(text);
    let built_in = rules(DEFAULT_POLICY_TEXT);
    let mut differences = found.symmetric_difference(&built_in);
    text.contains("\"sys/leases/lookup\"")
        && differences.all(|rule| SERVER_SPECIFIC_RULES.contains(&rule.as_str()))
}

/// Reports the requests that a policy allows only on the source.
fn report_lost_access(migration: &Migration, name: &str, text: &str, mounts: &MountPaths<'_>) {
    let path = format!("{ACL}{name}");

    match lost_access::find(name, text, mounts) {
        Ok(losses) => {
            for loss in losses {
                migration.differs(&path, &loss.problem, &loss.remedy);
            }
        }
        Err(error) => migration.differs(
            &path,
            &format!("It allows less in Tenure, and no valid rules were found for that: {error}."),
            "Compare it with the stricter paths in docs/reference/compatibility.md.",
        ),
    }
}

/// Reports the rules that Tenure stores but does not honor, such as those that need an approval.
/// The comparison of access cannot find them, because it evaluates both servers as Tenure would.
fn report_warnings(migration: &Migration, path: &str, policy: &Policy) {
    let level = if migration.source.is_tenure {
        Level::Differs
    } else {
        Level::DifferentAccess
    };

    for warning in policy.warnings() {
        migration.note(
            level,
            path,
            &format!("Tenure does not honor a rule: {warning}."),
            "Rewrite the rule on the source, or keep the clients that depend on it there.",
        );
    }
}

/// Reports the rules that match other names or events than on the source.
fn report_rules(migration: &Migration, path: &str, policy: &Policy, subtree: &Subtree<'_>) {
    let acl = Acl::compile(&[policy], None, UnixMillis::default());
    for rule in acl.effective_rules().unwrap_or_default() {
        let mut patterns = subtree
            .0
            .keys()
            .filter_map(|namespace| local_pattern(&rule.path, namespace));
        if patterns.any(has_capitals_in_name) {
            migration.differs(
                path,
                "Rules ignore the case of role, user, entity, group and policy names, so a rule \
                 with capitals also applies to the other spellings.",
                "Write these names in lower case, and review the rules that then have the same \
                 path.",
            );
        }

        for pattern in rule
            .event_types
            .iter()
            .filter(|one| !matches_any_event_type(one))
        {
            migration.differs(
                path,
                &format!("Tenure sends no events of the type {pattern:?}."),
                "Make the subscribers of these events poll instead.",
            );
        }
    }
}

fn has_capitals_in_name(path: &str) -> bool {
    NameInPath::is_possible(path) && path.contains(char::is_uppercase)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_policy_with_an_added_or_removed_rule_is_modified() {
        let renew = r#"path "sys/renew" { capabilities = ["update"] }"#;
        assert!(is_unmodified_default(&format!(
            "# Comment\n{renew}\n{DEFAULT_POLICY_TEXT}"
        )));
        let added = renew.replace("sys/renew", "secret/*");
        assert!(!is_unmodified_default(&format!(
            "{DEFAULT_POLICY_TEXT}\n{added}"
        )));
        assert!(!is_unmodified_default(
            &DEFAULT_POLICY_TEXT.replace("\"delete\", ", "")
        ));
        assert!(!is_unmodified_default(renew));
    }

    #[test]
    fn capitals_matter_only_in_names() {
        assert!(has_capitals_in_name("auth/approle/role/Prod/*"));
        assert!(!has_capitals_in_name("secret/Prod/*"));
    }
}

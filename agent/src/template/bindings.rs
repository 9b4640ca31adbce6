//! Maps the fields of secrets to environment variables, for `tenure run`. Errors name variables,
//! paths and fields, but never a value.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;

use super::child::Variables;
use super::language::{FetchedValues, Query, Value, clean_path, from_text, json};
use super::response::lookup;
use crate::limits::VARIABLE_BYTES_MAX;

/// Variables that make loaders, shells and common runtimes execute code. A trailing `*` matches any
/// suffix. The writer of a secret must not be able to choose one of these names.
const CODE_VARIABLES: &str = "BASHOPTS BASH_* BROWSER CLASSPATH CORECLR_* DOTNET_* DYLD_* EDITOR ENV \
    GCONV_PATH GEM_* GIT_* GLIBC_* HOME IFS JAVA_* JDK_* LD_* LESS LESSCLOSE LESSECHO \
    LESSEDIT LESSGLOBALTAGS LESSKEY* LESSOPEN LESSSECURE* LESS_* LOCPATH LUA_* NODE_* NPM_CONFIG_* \
    OPENSSL_* PAGER PATH PERL* PHPRC PHP_INI_* PROMPT_COMMAND PS0 PS1 PS2 PS4 PYTHON* RUBY* SHELL \
    SHELLOPTS SSH_ASKPASS VISUAL XDG_* ZDOTDIR _JAVA_*";

const NAME_RULE: &str = "use only letters, digits and underscores, and no leading digit";

/// The variables that the flags request.
pub(crate) struct Bindings {
    /// `-env`: the name, the secret and its field.
    fields: Vec<(String, Query, String)>,
    /// `-env-all`: the prefix and the secret.
    secrets: Vec<(String, Query)>,
    /// The names of this process's own variables.
    inherited: BTreeSet<OsString>,
}

impl Bindings {
    /// Parses the values of `-env` and `-env-all`. An error does not repeat a malformed value, which
    /// may be a secret.
    pub fn parse(
        env: &[String],
        env_all: &[String],
        inherited: BTreeSet<OsString>,
    ) -> Result<Self, String> {
        let mut fields = Vec::<(String, _, _)>::new();
        let mut secrets = Vec::new();

        for text in env {
            let usage = "-env must be NAME=PATH#FIELD, such as DB_PASSWORD=secret/app#password";
            let (name, source) = text.split_once('=').ok_or(usage)?;
            let (path, field) = source.rsplit_once('#').ok_or(usage)?;
            let query = parse_path(path)
                .filter(|_| !field.is_empty())
                .ok_or(usage)?;

            if !is_name(name) {
                return Err(format!(
                    "-env: {name:?} is not a valid variable name; {NAME_RULE}"
                ));
            }
            if fields.iter().any(|(other, ..)| other == name) {
                return Err(format!("-env: {name} is set twice"));
            }

            fields.push((name.to_owned(), query, field.to_owned()));
        }

        for text in env_all {
            let usage = "-env-all must be PREFIX=PATH, such as APP_=secret/app. The prefix is \
                 required, so that the writer of a secret cannot set arbitrary variables";
            let (prefix, path) = text.split_once('=').ok_or(usage)?;
            let query = parse_path(path)
                .filter(|_| !prefix.is_empty())
                .ok_or(usage)?;

            if !is_name(prefix) {
                return Err(format!(
                    "-env-all: {prefix:?} is not a valid prefix; {NAME_RULE}"
                ));
            }

            secrets.push((prefix.to_owned(), query));
        }

        if fields.is_empty() && secrets.is_empty() {
            return Err("specify at least one secret with -env or -env-all".to_owned());
        }

        Ok(Self {
            fields,
            secrets,
            inherited,
        })
    }

    /// Returns the distinct secrets. Each is read once, so its fields come from one lease.
    pub(super) fn queries(&self) -> BTreeSet<Query> {
        let fields = self.fields.iter().map(|(_, query, _)| query);
        let secrets = self.secrets.iter().map(|(_, query)| query);
        fields.chain(secrets).cloned().collect()
    }

    /// Returns the variables for these values of the secrets.
    pub(super) fn variables(&self, values: &FetchedValues) -> Result<Variables, String> {
        let data = |query: &Query| match values.get(query).map(|secret| lookup(secret, &["Data"])) {
            Some(Value::Map(data)) => data.entries(),
            _ => Default::default(),
        };

        let mut variables = Variables::new();
        for (prefix, query) in &self.secrets {
            for (field, value) in data(query)
                .iter()
                .filter(|(_, value)| **value != Value::NULL)
            {
                let name = format!("{prefix}{field}");
                if self.fields.iter().any(|(explicit, ..)| *explicit == name) {
                    continue;
                }
                if self.inherited.contains(&OsString::from(&name)) {
                    tracing::warn!(target: "tenure_agent::run", "{query}: {name} is already set, and -env-all does not override it");
                    continue;
                }

                if let Some(problem) = name_problem(&name, &variables) {
                    return Err(format!(
                        "{query}: {name:?} {problem}; rename the field {field:?}, or select fields \
                         with -env"
                    ));
                }

                let value =
                    to_value(&name, value).map_err(|problem| format!("{query}: {problem}"))?;
                variables.insert(name, value);
            }
        }

        for (name, query, field) in &self.fields {
            let data = data(query);
            let value = data
                .get(field.as_str())
                .filter(|value| **value != Value::NULL)
                .ok_or_else(|| format!("{query}: the secret has no field {field:?}"))?;
            let value = to_value(name, value).map_err(|problem| format!("{query}: {problem}"))?;
            variables.insert(name.clone(), value);
        }

        Ok(variables)
    }
}

/// Normalizes a path, so that all spellings of a secret share one read.
fn parse_path(text: &str) -> Option<Query> {
    let (path, parameters) = text.split_at(text.find('?').unwrap_or(text.len()));
    // A query's path is written as in a URL.
    let path = clean_path(path.trim_matches('/')).replace('%', "%25");
    (path != ".").then(|| Query::Fields(path + parameters))
}

fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn executes_code(name: &str) -> bool {
    // npm also reads its variables in lower case.
    let name = name.to_ascii_uppercase();
    CODE_VARIABLES
        .split(' ')
        .any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        })
}

/// Returns the reason, if any, why `-env-all` may not add this name to `variables`.
fn name_problem(name: &str, variables: &Variables) -> Option<&'static str> {
    if !is_name(name) {
        Some("is not a valid variable name")
    } else if executes_code(name) {
        Some("can make a program execute code")
    } else if variables.contains_key(name) {
        Some("is also set by another -env-all")
    } else {
        None
    }
}

/// Returns a string unchanged, and any other value as JSON.
fn to_value(name: &str, value: &Value) -> Result<OsString, String> {
    let bytes = match value.as_str() {
        Some(text) => from_text(text),
        None => from_text(&json::write(value, false, false)?),
    };
    if bytes.contains(&0) {
        return Err(format!(
            "the value for {name} contains a NUL byte, which an environment variable cannot hold"
        ));
    }
    if name.len() + bytes.len() > VARIABLE_BYTES_MAX {
        return Err(format!(
            "the value for {name} is too long: a variable's name and value can have \
             {VARIABLE_BYTES_MAX} bytes"
        ));
    }
    Ok(OsString::from_vec(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the variables, or the error, if every secret has `data`.
    fn bind(env: &[&str], env_all: &[&str], data: &str) -> String {
        let owned = |texts: &[&str]| Vec::from_iter(texts.iter().map(|text| text.to_string()));
        let inherited = ["APP_MODE".into()].into();
        let variables =
            Bindings::parse(&owned(env), &owned(env_all), inherited).and_then(|bindings| {
                let secret = json::parse_response(format!(r#"{{"Data": {data}}}"#).as_bytes());
                let queries = bindings.queries().into_iter();
                bindings.variables(
                    &queries
                        .map(|query| (query, secret.clone().unwrap()))
                        .collect(),
                )
            });
        let line = |(name, value): (String, OsString)| format!("{name}={} ", value.display());
        variables.map_or_else(|error| error, |found| found.into_iter().map(line).collect())
    }

    #[test]
    fn values_keep_their_text() {
        let data =
            r#"{"a": "x=\n<é", "n": 1.10, "t": true, "o": {"k": ["<"]}, "e": "", "z": null}"#;
        assert_eq!(
            bind(&[], &["V_=s/a"], data),
            "V_a=x=\n<é V_e= V_n=1.10 V_o={\"k\":[\"<\"]} V_t=true "
        );
    }

    #[test]
    fn only_env_overrides_a_variable() {
        let data = r#"{"MODE": "1", "KEY": "2"}"#;
        assert_eq!(bind(&[], &["APP_=s/a"], data), "APP_KEY=2 ");
        assert_eq!(
            bind(&[], &["LESSONS_=s/a"], r#"{"A": "1"}"#),
            "LESSONS_A=1 "
        );
        assert_eq!(
            bind(&["APP_KEY=s/a#MODE"], &["APP_=s/a"], data),
            "APP_KEY=1 "
        );
        assert_eq!(bind(&["APP_MODE=s/a#KEY"], &[], data), "APP_MODE=2 ");
    }

    #[test]
    fn invalid_flags_are_rejected() {
        for (env, env_all, expected) in [
            (&[][..], &[][..], "at least one"),
            (&["A=canary"], &[], "NAME=PATH#FIELD"),
            (&["A=s/a#"], &[], "NAME=PATH#FIELD"),
            (&["A=/#k"], &[], "NAME=PATH#FIELD"),
            (&["=s/a#k"], &[], "not a valid variable name"),
            (&["1A=s/a#k"], &[], "not a valid variable name"),
            (&["A=s/a#k", "A=s/b#k"], &[], "set twice"),
            (&[], &["s/a"], "prefix is required"),
            (&[], &["=s/a"], "prefix is required"),
            (&[], &["A-=s/a"], "not a valid prefix"),
        ] {
            let error = bind(env, env_all, "{}");
            assert!(
                error.contains(expected) && !error.contains("canary"),
                "{error}"
            );
        }
    }

    #[test]
    fn unusable_fields_are_rejected() {
        let long = format!(r#"{{"k": "canary{}"}}"#, "x".repeat(VARIABLE_BYTES_MAX));
        for (env_all, data, expected) in [
            (
                &["A_=s/a"][..],
                r#"{"k=v": "canary"}"#,
                "not a valid variable name",
            ),
            (&["A_=s/a"], r#"{"k": "canary\u0000"}"#, "NUL"),
            (&["A_=s/a"], &long, "too long"),
            (&["L=s/a"], r#"{"D_PRELOAD": "canary"}"#, "execute code"),
            (&["LESS=s/a"], r#"{"OPEN": "canary"}"#, "execute code"),
            (&["NODE_=s/a"], r#"{"OPTIONS": "canary"}"#, "execute code"),
            (
                &["A_=s/a", "A_=s/b"],
                r#"{"k": "canary"}"#,
                "another -env-all",
            ),
        ] {
            let error = bind(&[], env_all, data);
            assert!(
                error.contains(expected) && !error.contains("canary"),
                "{error}"
            );
        }
        assert!(bind(&["A=s/a#k"], &[], r#"{"k": null}"#).contains("no field \"k\""));
    }

    #[test]
    fn spellings_of_a_path_share_one_read() {
        let env = ["U=db/creds/a#username", "P=/db//creds/a/#password"].map(String::from);
        let bindings = Bindings::parse(&env, &["DB_=db/creds/a".into()], BTreeSet::new());
        assert_eq!(bindings.unwrap().queries().len(), 1);
    }
}

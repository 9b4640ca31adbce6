//! Reads a profile from the AWS shared `credentials` and `config` files.

use std::{collections::BTreeMap, path::PathBuf};

use zeroize::Zeroizing;

use super::{CredentialChain, ResolvedKeys};

/// The settings of an INI section, by lower-case name.
type Section = BTreeMap<String, Zeroizing<String>>;

/// The selected profile.
pub(super) struct Profile {
    name: String,
    credentials: Option<Section>,
    config: Option<Section>,
    /// Whether an environment variable names the profile.
    is_named: bool,
}

impl CredentialChain {
    /// Reads the selected profile. A file that cannot be read counts as absent.
    pub(super) async fn profile(&self) -> Profile {
        let named = self
            .env("AWS_PROFILE")
            .or_else(|| self.env("AWS_DEFAULT_PROFILE"));
        let name = named.as_deref().unwrap_or("default");
        let credentials = self
            .read("AWS_SHARED_CREDENTIALS_FILE", "credentials")
            .await;
        let config = self.read("AWS_CONFIG_FILE", "config").await;
        let unprefixed = || section(&config, name).filter(|_| name == "default");
        Profile {
            name: name.to_owned(),
            credentials: section(&credentials, name),
            config: section(&config, &format!("profile {name}")).or_else(unprefixed),
            is_named: named.is_some(),
        }
    }

    async fn read(&self, variable: &str, file: &str) -> Zeroizing<String> {
        let default_path = || Some(PathBuf::from(self.env("HOME")?).join(".aws").join(file));
        let Some(path) = self.env(variable).map(PathBuf::from).or_else(default_path) else {
            return Zeroizing::default();
        };
        let bytes = Zeroizing::new(tokio::fs::read(path).await.unwrap_or_default());
        Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned())
    }
}

impl Profile {
    /// Returns a setting from the `credentials` file, or else from the `config` file.
    pub fn get(&self, setting: &str) -> Option<String> {
        let mut sections = self.credentials.iter().chain(&self.config);
        let value = sections.find_map(|section| section.get(setting));
        value.map(|value| value.as_str().to_owned())
    }

    /// Rejects a profile that does not exist or that assumes a role with other credentials.
    /// Continuing with the next source would yield a different identity than the AWS tools use.
    pub fn check(&self) -> Result<(), String> {
        if self.is_named && self.credentials.is_none() && self.config.is_none() {
            return Err(format!("AWS profile {} does not exist", self.name));
        }
        match self.get("web_identity_token_file") {
            Some(_) => Ok(()),
            None => self.reject("role_arn"),
        }
    }

    /// Returns the profile's access key, if it has one.
    pub fn keys(&self) -> Result<Option<ResolvedKeys>, String> {
        self.reject("sso_role_name")?;
        // A process takes precedence over the `config` file, but not over the `credentials` file.
        if !self
            .credentials
            .iter()
            .any(|section| section.contains_key("aws_access_key_id"))
        {
            self.reject("credential_process")?;
        }

        let token = self
            .get("aws_session_token")
            .or_else(|| self.get("aws_security_token"));
        match (
            self.get("aws_access_key_id"),
            self.get("aws_secret_access_key"),
        ) {
            (Some(id), Some(secret)) => Ok(Some(ResolvedKeys::without_expiry(id, secret, token))),
            (None, None) => self.reject("login_session").map(|()| None),
            _ => Err(format!(
                "AWS profile {} needs both aws_access_key_id and aws_secret_access_key",
                self.name
            )),
        }
    }

    fn reject(&self, setting: &str) -> Result<(), String> {
        match self.get(setting) {
            None => Ok(()),
            Some(_) => Err(format!(
                "AWS profile {} sets {setting}, which is not supported; pass its credentials in \
                 the environment, for example with `aws configure export-credentials`",
                self.name
            )),
        }
    }
}

/// Returns the non-empty settings of an INI section, or `None` if there is no such section.
pub(crate) fn section(text: &str, name: &str) -> Option<Section> {
    let mut found = None::<Section>;
    let mut in_section = false;
    // Lines that are indented further than the previous setting belong to its value.
    let mut setting_indent = usize::MAX;
    for line in text.trim_start_matches('\u{feff}').lines() {
        let indent = line.len() - line.trim_start().len();
        let line = line.trim();
        if indent > setting_indent || line.starts_with(['#', ';']) {
            continue;
        }

        if let Some((header, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let words = header.split_whitespace().map(|word| word.trim_matches('"'));
            (in_section, setting_indent) = (words.eq(name.split_whitespace()), usize::MAX);
            if in_section {
                found.get_or_insert_default();
            }
        } else if let Some((setting, value)) = line.split_once(['=', ':']) {
            setting_indent = indent;
            if in_section && !value.trim().is_empty() {
                let value = Zeroizing::new(value.trim().to_owned());
                found
                    .get_or_insert_default()
                    .insert(setting.trim().to_lowercase(), value);
            }
        }
    }

    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_scoped_to_their_section() {
        let text = "\u{feff}[default]\r\nA=2\r\n# b = 0\ns3 =\n  a = 9\nc: 3\n\
                    [ profile  x ]\n  a = 4\n  d = 5\n[y]\n";
        for (name, setting, expected) in [
            ("default", "a", Some("2")),
            ("default", "b", None),
            ("default", "c", Some("3")),
            ("profile x", "a", Some("4")),
            ("profile x", "d", Some("5")),
            ("profile x", "c", None),
            ("y", "a", None),
        ] {
            let section = section(text, name).unwrap();
            let value = section.get(setting).map(|value| value.as_str());
            assert_eq!(value, expected, "{name} {setting}");
        }
        assert!(section(text, "z").is_none());
    }
}

//! Reads profiles from the AWS shared `credentials` and `config` files.

use std::path::PathBuf;

use zeroize::Zeroizing;

use super::{CredentialChain, ResolvedKeys};

impl CredentialChain {
    /// Returns the profile's credentials, if the shared files have any.
    pub(super) async fn try_shared_files(&self) -> Result<Option<ResolvedKeys>, String> {
        let id = self.profile_setting("aws_access_key_id").await;
        let secret = self.profile_setting("aws_secret_access_key").await;
        match (id, secret) {
            (Some(id), Some(secret)) => {
                let token = self.profile_setting("aws_session_token").await;
                Ok(Some(ResolvedKeys::without_expiry(id, secret, token)))
            }
            (None, None) if self.env("AWS_PROFILE").is_none() => Ok(None),
            _ => {
                let profile = self.profile();
                Err(format!(
                    "AWS profile {profile} needs both aws_access_key_id and \
                     aws_secret_access_key; profiles that refer to another credential source \
                     are not supported"
                ))
            }
        }
    }

    /// Returns a profile setting from the `credentials` file, or else from the `config` file.
    pub(super) async fn profile_setting(&self, setting: &str) -> Option<String> {
        let profile = self.profile();
        let files = [
            (
                "AWS_SHARED_CREDENTIALS_FILE",
                "credentials",
                profile.clone(),
            ),
            (
                "AWS_CONFIG_FILE",
                "config",
                match profile.as_str() {
                    "default" => profile,
                    profile => format!("profile {profile}"),
                },
            ),
        ];
        for (variable, name, section) in files {
            let default_path = || Some(PathBuf::from(self.env("HOME")?).join(".aws").join(name));
            let Some(path) = self.env(variable).map(PathBuf::from).or_else(default_path) else {
                continue;
            };
            let text = tokio::fs::read_to_string(path).await.map(Zeroizing::new);
            if let Some(found) = text.ok().and_then(|text| find(&text, &section, setting)) {
                return Some(found);
            }
        }
        None
    }

    fn profile(&self) -> String {
        self.env("AWS_PROFILE")
            .unwrap_or_else(|| "default".to_owned())
    }
}

/// Returns the value of `setting` in an INI `section`.
fn find(text: &str, section: &str, setting: &str) -> Option<String> {
    let mut in_section = false;
    for line in text.lines().map(str::trim) {
        if let Some(name) = line
            .strip_prefix('[')
            .and_then(|rest| rest.split(']').next())
        {
            in_section = name.split_whitespace().eq(section.split_whitespace());
        } else if let Some((name, value)) = line.split_once('=').filter(|_| in_section)
            && name.trim() == setting
        {
            return Some(value.trim().to_owned()).filter(|value| !value.is_empty());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_scoped_to_their_section() {
        let text = "# a = 0\na = 1\n[default]\na=2\n b = 3 # c\n[ profile  x ]\na = 4\n[y]\n";
        for (section, setting, expected) in [
            ("default", "a", Some("2")),
            ("profile x", "a", Some("4")),
            ("profile x", "b", None),
            ("y", "a", None),
            ("z", "a", None),
        ] {
            assert_eq!(
                find(text, section, setting).as_deref(),
                expected,
                "{section} {setting}"
            );
        }
    }
}

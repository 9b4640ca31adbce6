//! Parses the ARNs of IAM users, IAM roles and assumed-role sessions.

/// An IAM user or role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Principal {
    /// The partition, such as `aws` or `aws-cn`.
    pub partition: String,
    /// The account ID.
    pub account: String,
    /// Whether the principal is a role.
    pub is_role: bool,
    /// The name, without its path.
    pub name: String,
    /// The session name of an assumed role, or empty.
    pub session: String,
}

impl Principal {
    /// Parses an IAM or STS ARN. Returns `None` for any other kind of resource.
    pub fn parse(arn: &str) -> Option<Self> {
        let parts: Vec<_> = arn.splitn(6, ':').collect();
        let [_, partition, service, _, account, resource] = parts.as_slice() else {
            return None;
        };

        let (kind, rest) = resource.split_once('/')?;
        let (is_role, name, session) = match (*service, kind) {
            ("iam", "user" | "role") => (kind == "role", rest.rsplit('/').next()?, ""),
            ("sts", "assumed-role") => {
                let (name, session) = rest.split_once('/')?;
                (true, name, session)
            }
            _ => return None,
        };

        let is_complete = arn.starts_with("arn:") && !account.is_empty() && !name.is_empty();
        is_complete.then(|| Self {
            partition: (*partition).to_owned(),
            account: (*account).to_owned(),
            is_role,
            name: name.to_owned(),
            session: session.to_owned(),
        })
    }

    /// Returns the ARN without path and session, which is the form that role bindings compare.
    pub fn canonical(&self) -> String {
        let Self {
            partition,
            account,
            name,
            ..
        } = self;
        let kind = if self.is_role { "role" } else { "user" };
        format!("arn:{partition}:iam::{account}:{kind}/{name}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_arn_omits_path_and_session() {
        for (arn, canonical, session) in [
            ("arn:aws:iam::1:user/ann", "arn:aws:iam::1:user/ann", ""),
            ("arn:aws:iam::1:user/a/b/ann", "arn:aws:iam::1:user/ann", ""),
            ("arn:aws:iam::1:role/a/app", "arn:aws:iam::1:role/app", ""),
            (
                "arn:aws-cn:sts::1:assumed-role/app/i-0",
                "arn:aws-cn:iam::1:role/app",
                "i-0",
            ),
        ] {
            let principal = Principal::parse(arn).unwrap();
            assert_eq!(
                (principal.canonical().as_str(), principal.session.as_str()),
                (canonical, session)
            );
        }
        for other in [
            "arn:aws:iam::1:root",
            "arn:aws:iam::1:group/a",
            "arn:aws:sts::1:federated-user/a",
            "arn:aws:s3:::a/b",
            "x:aws:iam::1:user/a",
            "arn:aws:iam:::user/a",
            "",
        ] {
            assert_eq!(Principal::parse(other), None, "{other}");
        }
    }
}

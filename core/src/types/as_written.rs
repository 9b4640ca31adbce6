//! Lists that read back as an operator wrote them. Tools such as Terraform compare what they read
//! with what they wrote, and report any normalization as a change.

use std::ops::Deref;

use super::{CidrError, Cidrs, PolicySet, PolicySetError, limits::POLICIES_MAX};

/// A parsed list, together with its items in their original order and spelling. It dereferences to
/// the parsed form, which is the only form that access checks may use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AsWritten<T> {
    items: Vec<String>,
    parsed: T,
}

impl<T> AsWritten<T> {
    /// Returns the items as they were written.
    pub fn items(&self) -> &[String] {
        &self.items
    }

    /// Returns the parsed form.
    pub fn parsed(&self) -> &T {
        &self.parsed
    }
}

impl<T> Deref for AsWritten<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.parsed
    }
}

impl AsWritten<Cidrs> {
    /// Parses CIDR blocks.
    pub fn cidrs(items: &[String]) -> Result<Self, CidrError> {
        let items = trimmed(items);
        let parsed = Cidrs::parse(items.iter().map(String::as_str))?;
        Ok(Self { items, parsed })
    }
}

impl AsWritten<PolicySet> {
    /// Parses policy names.
    pub fn policies(items: &[String]) -> Result<Self, PolicySetError> {
        // Repeated names are stored, so they count against the limit too.
        if items.len() > POLICIES_MAX {
            return Err(PolicySetError::TooMany);
        }
        let items = trimmed(items);
        let parsed = PolicySet::parse(items.iter().map(String::as_str))?;
        Ok(Self { items, parsed })
    }
}

impl From<Cidrs> for AsWritten<Cidrs> {
    fn from(parsed: Cidrs) -> Self {
        let items = parsed.to_strings().collect();
        Self { items, parsed }
    }
}

impl From<PolicySet> for AsWritten<PolicySet> {
    fn from(parsed: PolicySet) -> Self {
        let items = parsed.iter().map(ToString::to_string).collect();
        Self { items, parsed }
    }
}

fn trimmed(items: &[String]) -> Vec<String> {
    items
        .iter()
        .map(|item| item.trim_ascii().to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_keep_their_order_and_spelling() {
        let written = ["127.0.0.2", "10.1.2.3/8", "::1/128"].map(String::from);
        let cidrs = AsWritten::cidrs(&written).unwrap();
        assert_eq!(cidrs.items(), written);
        assert_eq!(cidrs.to_string(), "10.0.0.0/8, 127.0.0.2/32, ::1/128");

        let policies = AsWritten::policies(&["Web\n", "ci", "web"].map(String::from)).unwrap();
        assert_eq!(policies.items(), ["Web", "ci", "web"]);
        assert_eq!(*policies, PolicySet::parse(["ci", "web"]).unwrap());
        assert!(AsWritten::policies(&["ROOT".to_owned()]).unwrap().is_root());
    }

    #[test]
    fn repeated_policies_count_against_the_limit() {
        let repeated = vec!["a".to_owned(); POLICIES_MAX + 1];
        assert_eq!(AsWritten::policies(&repeated), Err(PolicySetError::TooMany));
    }
}

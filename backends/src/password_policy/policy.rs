//! Parses password policies and generates passwords from them. A policy sets the length and the
//! minimum number of characters from each set.

use std::collections::BTreeSet;

use tenure_core::{
    hcl::{self, Block, Item, Node, NodeKind, Scalar},
    random::{Random, below},
    request_error::RequestError,
    types::Secret,
};

use crate::limits::{
    PASSWORD_ATTEMPTS_MAX, PASSWORD_CHARS, PASSWORD_CHARSET_MAX, PASSWORD_RULES_MAX,
};

const LENGTH: &str = "length";
const RULE: &str = "rule";
const CHARSET: &str = "charset";
const MIN_CHARS: &str = "min-chars";

/// A parsed password policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    length: usize,
    rules: Vec<Rule>,
}

/// A character set, and the minimum number of its characters in a password.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Rule {
    charset: Vec<char>,
    min_chars: usize,
}

/// The default policy: 20 characters, with at least one lower-case letter, upper-case letter, digit
/// and dash.
impl Default for Policy {
    fn default() -> Self {
        let sets = [
            ('a'..='z').collect(),
            ('A'..='Z').collect(),
            ('0'..='9').collect(),
            vec!['-'],
        ];
        let rules = sets.map(|charset| Rule {
            charset,
            min_chars: 1,
        });
        Self {
            length: 20,
            rules: rules.into(),
        }
    }
}

impl Policy {
    /// Parses a policy in the format of Vault and OpenBao.
    ///
    /// # Errors
    /// Fails if the policy is malformed or no password can satisfy it.
    pub fn parse(text: &str) -> Result<Self, RequestError> {
        let mut length = None;
        let mut rules = Vec::new();
        for item in hcl::read(text).map_err(invalid_policy)?.items {
            match item.key.text.as_str() {
                LENGTH => length = Some(parse_count(&item.node, LENGTH)?),
                RULE => {
                    for block in item.into_blocks(1).map_err(invalid_policy)? {
                        rules.push(Rule::read(block)?);
                    }
                }
                _ => return Err(invalid_policy(format!("{}: unknown key", item.key.at))),
            }
        }

        let policy = Self {
            length: length.ok_or_else(|| invalid_policy("length is missing"))?,
            rules,
        };
        policy.check()?;
        Ok(policy)
    }

    fn check(&self) -> Result<(), RequestError> {
        if !PASSWORD_CHARS.contains(&self.length) {
            let from = PASSWORD_CHARS.start();
            let to = PASSWORD_CHARS.end();
            return Err(invalid_policy(format!("length must be {from} to {to}")));
        }
        if self.rules.len() > PASSWORD_RULES_MAX {
            let problem = format!("must have at most {PASSWORD_RULES_MAX} rules");
            return Err(invalid_policy(problem));
        }

        let charset = self.charset();
        if charset.is_empty() || charset.len() > PASSWORD_CHARSET_MAX {
            let problem = format!(
                "the rules must contain 1 to {PASSWORD_CHARSET_MAX} distinct characters in total"
            );
            return Err(invalid_policy(problem));
        }
        if charset.iter().any(|character| character.is_control()) {
            return Err(invalid_policy("a charset contains a control character"));
        }
        if self.rules.iter().any(|rule| rule.charset.is_empty()) {
            return Err(invalid_policy("a rule has no charset"));
        }

        let minimums = self.rules.iter().map(|rule| rule.min_chars);
        if minimums.fold(0, usize::saturating_add) > self.length {
            return Err(invalid_policy(
                "the rules require more characters than length allows",
            ));
        }
        Ok(())
    }

    /// Returns the distinct characters of all rules.
    fn charset(&self) -> Vec<char> {
        self.rules
            .iter()
            .flat_map(|rule| rule.charset.iter().copied())
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect()
    }

    /// Generates a password, uniformly among those that satisfy the rules. If the rules are so
    /// strict that random candidates keep failing, it picks the required characters first and
    /// shuffles.
    pub fn generate(&self, random: &mut dyn Random) -> Secret<String> {
        let charset = self.charset();
        for _ in 0..PASSWORD_ATTEMPTS_MAX {
            let candidate: Vec<_> = (0..self.length)
                .filter_map(|_| random_char(&charset, random))
                .collect();
            if self.rules.iter().all(|rule| rule.is_met(&candidate)) {
                return Secret::new(candidate.into_iter().collect());
            }
        }

        let mut candidate = Vec::with_capacity(self.length);
        for rule in &self.rules {
            candidate
                .extend((0..rule.min_chars).filter_map(|_| random_char(&rule.charset, random)));
        }
        while candidate.len() < self.length {
            candidate.extend(random_char(&charset, random));
        }

        for last in (1..candidate.len()).rev() {
            let other = below(random, u8::try_from(last + 1).unwrap_or(u8::MAX));
            candidate.swap(last, usize::from(other));
        }

        Secret::new(candidate.into_iter().collect())
    }
}

impl Rule {
    fn read(block: Block) -> Result<Self, RequestError> {
        if !matches!(block.labels.as_slice(), [kind] if kind.text == CHARSET) {
            return Err(invalid_policy(format!(
                "{}: only \"charset\" rules are supported",
                block.at
            )));
        }

        let mut rule = Self::default();
        for Item { key, node, .. } in block.items {
            match (key.text.as_str(), &node.kind) {
                (CHARSET, NodeKind::Text(text)) => {
                    let characters: BTreeSet<char> = text.text.chars().collect();
                    rule.charset = characters.into_iter().collect();
                }
                (CHARSET, _) => {
                    return Err(invalid_policy(format!(
                        "{}: charset must be a string",
                        node.at
                    )));
                }
                (MIN_CHARS | "min_chars", _) => rule.min_chars = parse_count(&node, MIN_CHARS)?,
                _ => return Err(invalid_policy(format!("{}: unknown key", key.at))),
            }
        }

        Ok(rule)
    }

    fn is_met(&self, password: &[char]) -> bool {
        let found = password.iter().filter(|one| self.charset.contains(one));
        found.count() >= self.min_chars
    }
}

fn random_char(characters: &[char], random: &mut dyn Random) -> Option<char> {
    let count = u8::try_from(characters.len()).unwrap_or(u8::MAX);
    characters.get(usize::from(below(random, count))).copied()
}

fn parse_count(node: &Node, name: &str) -> Result<usize, RequestError> {
    let text = match &node.kind {
        NodeKind::Number(text) => text,
        NodeKind::Text(word) => &word.text,
        _ => "",
    };
    let number = match hcl::number(text) {
        Some(Scalar::Integer(number)) => usize::try_from(number).ok(),
        _ => None,
    };
    number.ok_or_else(|| {
        invalid_policy(format!(
            "{}: {name} must be a non-negative integer",
            node.at
        ))
    })
}

fn invalid_policy(problem: impl std::fmt::Display) -> RequestError {
    RequestError::argument("policy", problem)
}

#[cfg(test)]
mod tests {
    use tenure_core::testing::TestRandom;

    use super::*;

    const TYPICAL: &str = r#"
length = 12
rule "charset" {
  charset = "abcdefghijklmnopqrstuvwxyz"
  min-chars = 1
}
rule "charset" {
  charset = "0123456789"
  min-chars = 2
}
"#;

    #[test]
    fn passwords_follow_their_policy() {
        let json = r#"{"length": 12, "rule": [
            {"charset": {"charset": "abcdefghijklmnopqrstuvwxyz", "min-chars": 1}},
            {"charset": {"charset": "0123456789", "min-chars": 2}}]}"#;
        assert_eq!(
            Policy::parse(TYPICAL).unwrap(),
            Policy::parse(json).unwrap()
        );
        // A fully random candidate almost never satisfies this policy.
        let strict = r#"length = 40
            rule "charset" { charset = "ab" min-chars = 30 }
            rule "charset" { charset = "xyz0123456789!?" min-chars = 10 }"#;
        let mut random = TestRandom::new(1);
        for policy in [
            Policy::default(),
            Policy::parse(TYPICAL).unwrap(),
            Policy::parse(strict).unwrap(),
        ] {
            let mut passwords = BTreeSet::new();
            for _ in 0..200 {
                let password = policy.generate(&mut random).expose().clone();
                let characters: Vec<_> = password.chars().collect();
                assert_eq!(characters.len(), policy.length, "{password}");
                let charset = policy.charset();
                assert!(
                    characters.iter().all(|one| charset.contains(one)),
                    "{password}"
                );
                let is_met = |rule: &Rule| rule.is_met(&characters);
                assert!(policy.rules.iter().all(is_met), "{password}");
                passwords.insert(password);
            }
            assert_eq!(passwords.len(), 200);
        }
    }

    #[test]
    fn invalid_and_unsatisfiable_policies_are_rejected() {
        let rule = r#"rule "charset" { charset = "abc" min-chars = 5 }"#;
        let charset = "rule \"charset\" { charset = \"abc\" }\n";
        let at_rule_limit = format!("length = 20 {}", charset.repeat(PASSWORD_RULES_MAX));
        assert!(Policy::parse(&at_rule_limit).is_ok());
        for (text, problem) in [
            ("", "length is missing"),
            ("length = 3", "4 to 100"),
            ("length = 101", "4 to 100"),
            ("length = 20", "the rules must contain 1 to"),
            (&format!("length = 4 {rule}"), "more characters than length"),
            (&format!("length = -1 {rule}"), "non-negative integer"),
            (&format!("length = 20 width = 1 {rule}"), "unknown key"),
            (
                r#"length = 20 rule "regex" { charset = "a" }"#,
                "only \"charset\" rules",
            ),
            (r#"length = 20 rule "charset" { min-chars = 1 }"#, "1 to"),
            (
                r#"length = 20 rule "charset" { charset = "a\n" }"#,
                "control",
            ),
            (
                &format!("length = 20 {}", charset.repeat(PASSWORD_RULES_MAX + 1)),
                "must have at most 32 rules",
            ),
            ("length = ", "policy: "),
        ] {
            let error = Policy::parse(text).unwrap_err().to_string();
            assert!(error.contains(problem), "{text}: {error}");
        }
    }
}

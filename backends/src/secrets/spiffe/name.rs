//! The templates of SPIFFE IDs and DNS names. A variable always fills one whole path segment or DNS
//! label, so a template gives different names for different values.

use tenure_core::policy::Identity;

use crate::limits::SPIFFE_ID_BYTES_MAX;

pub(super) const SCHEME: &str = "spiffe://";

const TRUST_DOMAIN_BYTES_MAX: usize = 255;
const DNS_NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

pub(super) fn is_trust_domain(text: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b'_');
    (1..=TRUST_DOMAIN_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    Path,
    Dns,
}

impl Syntax {
    fn separator(self) -> &'static str {
        match self {
            Self::Path => "/",
            Self::Dns => ".",
        }
    }

    fn bytes_max(self) -> usize {
        match self {
            Self::Path => SPIFFE_ID_BYTES_MAX - SCHEME.len() - TRUST_DOMAIN_BYTES_MAX - 1,
            Self::Dns => DNS_NAME_BYTES_MAX,
        }
    }

    fn is_part(self, text: &str) -> bool {
        match self {
            Self::Path => {
                let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
                !matches!(text, "" | "." | "..") && text.bytes().all(is_allowed)
            }
            Self::Dns => {
                (1..=LABEL_BYTES_MAX).contains(&text.len())
                    && !text.starts_with('-')
                    && !text.ends_with('-')
                    && text
                        .bytes()
                        .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
            }
        }
    }

    fn rule(self) -> &'static str {
        match self {
            Self::Path => "a path segment of letters, digits, dots, hyphens and underscores",
            Self::Dns => "a DNS label of up to 63 lower-case letters, digits and inner hyphens",
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Part<'a> {
    Literal(&'a str),
    /// The text between the braces.
    Variable(&'a str),
}

/// The template of a SPIFFE ID's path, or of a DNS name.
#[derive(PartialEq)]
pub(super) struct Pattern<'a> {
    syntax: Syntax,
    parts: Vec<Part<'a>>,
}

impl<'a> Pattern<'a> {
    /// Parses a SPIFFE ID or only its path. Also returns the trust domain, if there is one.
    pub fn id(text: &'a str) -> Result<(Option<&'a str>, Self), String> {
        let Some(rest) = text.strip_prefix(SCHEME) else {
            let path = text.strip_prefix('/').unwrap_or(text);
            return Ok((None, Self::parse(Syntax::Path, path)?));
        };

        match rest.split_once('/') {
            Some((domain, path)) if is_trust_domain(domain) => {
                Ok((Some(domain), Self::parse(Syntax::Path, path)?))
            }
            _ => {
                Err("must have a lower-case trust domain without variables, and a path".to_owned())
            }
        }
    }

    /// Parses the path of a SPIFFE ID, without variables.
    pub fn literal_path(text: &'a str) -> Result<Self, String> {
        if !text.split('/').all(|part| Syntax::Path.is_part(part)) {
            return Err(
                "must be the path of one SPIFFE ID, such as ns/shop/sa/orders, without wildcards"
                    .to_owned(),
            );
        }
        Self::parse(Syntax::Path, text)
    }

    pub fn dns_name(text: &'a str) -> Result<Self, String> {
        Self::parse(Syntax::Dns, text)
    }

    fn parse(syntax: Syntax, mut text: &'a str) -> Result<Self, String> {
        let mut parts = Vec::new();
        loop {
            let variable = text
                .strip_prefix("{{")
                .and_then(|rest| rest.split_once("}}"));
            let (part, rest) = match variable {
                Some((name, rest)) => (Part::Variable(name.trim()), rest),
                None => {
                    let (literal, rest) =
                        text.split_at(text.find(syntax.separator()).unwrap_or(text.len()));
                    (Part::Literal(literal), rest)
                }
            };

            let next = rest.strip_prefix(syntax.separator());
            let is_whole = next.is_some() || rest.is_empty();
            if !is_whole || matches!(part, Part::Literal(literal) if !syntax.is_part(literal)) {
                return Err(format!(
                    "part {} must be either {}, or one variable with nothing around it",
                    parts.len() + 1,
                    syntax.rule()
                ));
            }

            parts.push(part);
            let Some(next) = next else { break };
            text = next;
        }

        let pattern = Self { syntax, parts };
        pattern.join(|_| Ok("x".to_owned()))?;
        Ok(pattern)
    }

    pub fn variables(&self) -> impl Iterator<Item = &'a str> {
        self.parts.iter().filter_map(|part| match part {
            Part::Variable(name) => Some(*name),
            Part::Literal(_) => None,
        })
    }

    /// Returns whether the two can yield the same name.
    pub fn can_equal(&self, other: &Self) -> bool {
        let can_equal =
            |pair| !matches!(pair, (Part::Literal(one), Part::Literal(other)) if one != other);
        self.parts.len() == other.parts.len()
            && self
                .parts
                .iter()
                .zip(&other.parts)
                .all(|(one, other)| can_equal((*one, *other)))
    }

    /// Returns an entity's name.
    pub fn fill(&self, identity: &Identity) -> Result<String, String> {
        self.join(
            |name| match identity.fill(&["{{", name, "}}"].concat(), |_| true) {
                Some(value) if self.syntax.is_part(&value) => Ok(value),
                Some(_) => Err(format!("the caller's {name} is not {}", self.syntax.rule())),
                None => Err(format!("the caller has no {name}")),
            },
        )
    }

    fn join(&self, value: impl Fn(&str) -> Result<String, String>) -> Result<String, String> {
        let parts = self.parts.iter().map(|part| match part {
            Part::Literal(literal) => Ok((*literal).to_owned()),
            Part::Variable(name) => value(name),
        });
        let name = parts
            .collect::<Result<Vec<_>, _>>()?
            .join(self.syntax.separator());

        let bytes_max = self.syntax.bytes_max();
        if name.len() > bytes_max {
            return Err(format!("the name exceeds {bytes_max} bytes"));
        }
        Ok(name)
    }
}

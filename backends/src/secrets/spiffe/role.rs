//! Roles, which say how an entity's identities are named. No two templates of a mount can give
//! different entities one name, unless they are equal and so say that explicitly.

use serde_json::{Map, Value, json};
use tenure_core::{policy::Identity, request_error::RequestError};

use super::{config::Config, name::Pattern, trust::Trust, variable};
use crate::{
    Comparison,
    backend::{Endpoint, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    jose::claims::{self, Quoted, SAMPLE_TIME},
    limits::SPIFFE_NAMES_MAX,
    records::Record,
    request::{Request, Scope},
};

/// The claims that a template cannot set.
const RESERVED: [&str; 6] = ["aud", "exp", "iat", "iss", "jti", "vault"];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "role", list, "List all roles."),
    Endpoint::new(Verb::Read, "role/{name}", read, "Read a role."),
    Endpoint {
        fields: Role::FIELDS,
        exists: Some(|scope| scope.contains::<Role>(scope.segment("name"))),
        ..Endpoint::new(
            Verb::Write,
            "role/{name}",
            write,
            "Create or update a role.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "role/{name}",
        delete,
        "Delete a role. Its identities stay valid until they expire.",
    ),
];

record! {
    /// A stored role.
    pub(super) struct Role {
        /// The claims of a JWT, as a JSON object that may be in base64. Its `sub` is the SPIFFE ID
        /// of both kinds of identity, or the ID's path, and can have a variable in place of any
        /// segment. A new role requires it.
        #[prost(string, tag = 1)]
        template: String = Text.multiline().compared_as(Comparison::DOCUMENT), check(decode);
        /// Lifetime of a JWT.
        #[prost(uint64, tag = 2)]
        pub ttl: u64 = Duration.default("300"), check(check_ttl);
        /// Whether each JWT has a random `jti` claim.
        #[prost(bool, tag = 3)]
        pub use_jti_claim: bool = Bool;
        /// Lifetime of a certificate.
        #[prost(uint64, tag = 4)]
        pub x509_ttl: u64 = Duration.default("3600"), check(check_ttl);
        /// DNS names of a certificate, which can have a variable in place of any label.
        #[prost(string, repeated, tag = 5)]
        dns_names: Vec<String> = StringList;
        /// Audiences that a JWT can have. If empty, any audience is allowed.
        #[prost(string, repeated, tag = 6)]
        pub allowed_audiences: Vec<String> = StringList.restricts_unless_empty();
    }
    internal {
        /// The template's `sub`.
        #[prost(string, tag = 7)]
        subject: String;
    }
    check = Self::check;
}

impl Record for Role {
    const KIND: u8 = 2;
}

/// The parsed names of a role.
pub(super) struct Names<'a> {
    trust_domain: Option<&'a str>,
    pub path: Pattern<'a>,
    pub dns: Vec<Pattern<'a>>,
}

fn bad_template(problem: impl std::fmt::Display) -> RequestError {
    RequestError::argument(Role::FIELD.template.name, problem)
}

fn bad_dns_names(problem: impl std::fmt::Display) -> RequestError {
    RequestError::argument(Role::FIELD.dns_names.name, problem)
}

fn decode(_: &Field, text: String) -> Result<String, RequestError> {
    Ok(claims::decode(text))
}

fn check_ttl(field: &Field, seconds: u64) -> Result<u64, RequestError> {
    match seconds {
        0 => Err(RequestError::argument(
            field.name,
            "must be at least one second",
        )),
        _ => Ok(seconds),
    }
}

impl Role {
    pub fn find(scope: &Scope<'_>) -> Result<Option<Self>, RequestError> {
        scope.get(scope.segment("name"))
    }

    /// Returns the template's claims for an entity. Its `sub` is not filled.
    pub fn claims(
        &self,
        identity: &Identity,
        now: u64,
    ) -> Result<Map<String, Value>, RequestError> {
        claims::render(&self.template, identity, now, Quoted::Kept).map_err(bad_template)
    }

    pub fn names(&self) -> Result<Names<'_>, RequestError> {
        let (trust_domain, path) = Pattern::id(&self.subject)
            .map_err(|problem| bad_template(format!("sub: {problem}")))?;
        let dns = self.dns_names.iter().map(|name| Pattern::dns_name(name));
        Ok(Names {
            trust_domain,
            path,
            dns: dns.collect::<Result<_, _>>().map_err(bad_dns_names)?,
        })
    }

    fn check(&mut self, _: &Request<'_>) -> Result<(), RequestError> {
        let mut claims = self.claims(&Identity::default(), SAMPLE_TIME)?;
        claims::check_reserved(&claims, &RESERVED).map_err(bad_template)?;

        self.subject = match claims.remove("sub") {
            Some(Value::String(subject)) if !subject.is_empty() => subject,
            _ => {
                return Err(bad_template(
                    r#"must have a sub in quotes, such as {"sub": "/service/{{identity.entity.name}}"}"#,
                ));
            }
        };
        if self
            .claims(&Identity::default(), SAMPLE_TIME + 1)?
            .get("sub")
            != Some(&json!(self.subject))
        {
            return Err(bad_template("sub cannot depend on the time"));
        }
        if Value::Object(claims).to_string().contains("{{") {
            return Err(bad_template(
                "outside sub, a parameter must be a whole JSON value, without quotes around it",
            ));
        }
        if self.dns_names.len() > SPIFFE_NAMES_MAX {
            return Err(bad_dns_names(format!(
                "must have at most {SPIFFE_NAMES_MAX} names"
            )));
        }

        self.names()?.check_variables()
    }
}

impl Names<'_> {
    fn check_variables(&self) -> Result<(), RequestError> {
        variable::check_syntax(&self.path).map_err(bad_template)?;

        for name in &self.dns {
            variable::check_syntax(name).map_err(bad_dns_names)?;

            let has = |variable| name.variables().any(|own| own == variable);
            let is_fixed = name.variables().next().is_none();
            if !is_fixed && !variable::is_unique(name) && !self.path.variables().all(has) {
                return Err(bad_dns_names(
                    "different SPIFFE IDs could get one DNS name; use every variable of sub, or \
                     the ID or name of the entity or an alias",
                ));
            }
        }
        Ok(())
    }

    /// Checks the names against the trust domain and the auth methods.
    pub fn check_mounts(&self, scope: &Scope<'_>, config: &Config) -> Result<(), RequestError> {
        if self
            .trust_domain
            .is_some_and(|domain| domain != config.trust_domain)
        {
            let domain = &config.trust_domain;
            return Err(bad_template(format!(
                "sub is not in the mount's trust domain, {domain}"
            )));
        }

        variable::check_sources(scope, Role::FIELD.template.name, &self.path)?;
        let mut dns = self.dns.iter();
        dns.try_for_each(|name| variable::check_sources(scope, Role::FIELD.dns_names.name, name))
    }

    /// Fails if a name can equal one of the role `name` that has another template.
    fn check_overlap(&self, name: &str, other: &Self) -> Result<(), RequestError> {
        let overlaps =
            |one: &Pattern<'_>, other: &Pattern<'_>| one != other && one.can_equal(other);
        let problem = || {
            format!(
                "can give one login the name that the role {name:?} gives another; add a fixed \
                 part that tells them apart"
            )
        };

        if overlaps(&self.path, &other.path) {
            return Err(bad_template(problem()));
        }
        if self
            .dns
            .iter()
            .any(|own| other.dns.iter().any(|other| overlaps(own, other)))
        {
            return Err(bad_dns_names(problem()));
        }
        Ok(())
    }
}

/// Returns whether a role can mint the SPIFFE ID with this path.
pub(super) fn any_can_mint(
    request: &Request<'_>,
    path: &Pattern<'_>,
) -> Result<bool, RequestError> {
    // A change to the roles must not delay a denial.
    let mut can_mint = false;
    request.peek_all::<Role>(None, |role| {
        can_mint |= role
            .record
            .names()
            .is_ok_and(|names| names.path.can_equal(path));
    })?;
    Ok(can_mint)
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

fn to_reply(request: &Request<'_>, role: &Role) -> Reply {
    let mut data = role.to_json();
    data["name"] = json!(request.segment("name"));
    Reply::json(data.to_string())
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(to_reply(request, &Role::find(request)?.ok_or(NOT_FOUND)?))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let mut role = Role::find(request)?.unwrap_or_else(Role::with_defaults);
    role.update(request)?;

    let names = role.names()?;
    // Without a configuration, the first mint makes this check.
    if let Some(config) = Config::find(request)? {
        names.check_mounts(request, &config)?;
    }
    names.check_overlap(name, &names)?;
    for (other_name, other) in request.all_records::<Role>()? {
        if other_name != name {
            names.check_overlap(&other_name, &other.names()?)?;
        }
    }

    let mut trust = Trust::load(request)?;
    let ttl = role.ttl.max(role.x509_ttl);
    if ttl > trust.longest_ttl {
        trust.longest_ttl = ttl;
        trust.save(request)?;
    }

    request.put(name, &role)?;
    Ok(to_reply(request, &role))
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(request.segment("name"));
    Ok(Reply::default())
}

//! Reads, updates and deletes issuers, and selects the default one.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    issuer_set::{IssuerSet, check_name},
    names::parse_entries,
    output, pem,
    public_key::{Algorithm, Hash, KeyKind, PublicKey},
    store::{Config, DEFAULT, Issuer, NO_SUCH_ISSUER},
    urls,
};
use crate::{
    backend::{Endpoint, EndpointAuth, Reply, Verb},
    declare::Declared,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    framework::patch::check_patched,
    request::{Request, Scope},
    unsupported::Unsupported,
};

pub(super) const ISSUER_REF: Field =
    Field::new("issuer_ref", FieldKind::Text, "The issuer's name or ID.").default(r#""default""#);
pub(super) const ISSUER_NAME: Field = Issuer::FIELD.issuer_name;
const USAGE: Field = Issuer::FIELD.usage;
const TEMPLATING: Field = Issuer::FIELD.enable_aia_url_templating;
const FOLLOWS_LATEST: Field = Config::FIELD.default_follows_latest_issuer;
const UNSUPPORTED: &[Unsupported] = &[
    Unsupported::ignored(&[
        "ca_chain",
        "certificate",
        "issuer_id",
        "key_id",
        "revocation_time",
        "revocation_time_rfc3339",
        "revoked",
    ]),
    Unsupported::ignored(&[
        "disable_critical_extension_checks",
        "disable_name_checks",
        "disable_name_constraint_checks",
        "disable_path_length_checks",
    ])
    .with_default("false"),
];
const NEW_DEFAULT: Field = Field::new(
    DEFAULT,
    FieldKind::Text,
    "The name or ID of the new default issuer.",
);
const USAGES: [&str; 4] = [
    "crl-signing",
    "issuing-certificates",
    "ocsp-signing",
    "read-only",
];
const PATH: &str = "issuer/{issuer_ref}";

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        caller: EndpointAuth::Unauthenticated,
        ..Endpoint::new(
            Verb::List,
            "issuers",
            list,
            "List the IDs of all issuers, with their names.",
        )
    },
    Endpoint::new(
        Verb::Read,
        PATH,
        read,
        "Read an issuer by name or ID, or `default`.",
    ),
    Endpoint {
        fields: Issuer::FIELDS,
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Write,
            PATH,
            write,
            "Replace an issuer's settings. Omitted fields, including the name, are reset.",
        )
    },
    Endpoint {
        fields: Issuer::FIELDS,
        unsupported: UNSUPPORTED,
        ..Endpoint::new(
            Verb::Patch,
            PATH,
            patch,
            "Update an issuer's settings. Omitted fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        PATH,
        delete,
        "Delete an issuer. Its key is kept.",
    ),
    Endpoint::new(
        Verb::Read,
        "config/issuers",
        read_default,
        "Read the ID of the default issuer.",
    ),
    Endpoint {
        fields: &[NEW_DEFAULT, FOLLOWS_LATEST],
        ..Endpoint::new(
            Verb::Write,
            "config/issuers",
            write_default,
            "Set the default issuer.",
        )
    },
    Endpoint {
        fields: &[NEW_DEFAULT],
        ..Endpoint::new(
            Verb::Write,
            "root/replace",
            replace_root,
            "Set the default issuer, by default to the one named `next`.",
        )
    },
    Endpoint {
        caller: EndpointAuth::Sudo,
        ..Endpoint::new(
            Verb::Delete,
            "root",
            delete_all,
            "Delete all issuers and keys.",
        )
    },
];

/// Returns the issuer reference in the path, or else in [`ISSUER_REF`].
pub(super) fn requested_reference(request: &Request<'_>) -> Result<String, RequestError> {
    let reference = match request.segment("issuer_ref") {
        "" => request.text(&ISSUER_REF)?.filter(|text| !text.is_empty()),
        reference => Some(reference.to_owned()),
    };
    Ok(reference.unwrap_or_else(|| DEFAULT.to_owned()))
}

fn issuer_in_path(scope: &Scope<'_>, config: &Config) -> Result<Issuer, RequestError> {
    let id = config.issuer_id(scope.segment("issuer_ref"));
    Issuer::load(scope, id.ok_or(NO_SUCH_ISSUER)?)
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let mut reply = Reply::default();
    for issuer in config.all_issuers(request)? {
        let info = json!({
            "issuer_name": config.issuer_name(&issuer.id),
            "is_default": issuer.id == config.default_issuer,
            "key_id": issuer.key_id,
            "serial_number": issuer.parse()?.serial.to_string(),
        });
        reply.key_info.insert(issuer.id.clone(), info.to_string());
        reply.keys.push(issuer.id);
    }
    if reply.keys.is_empty() {
        Err(NOT_FOUND)
    } else {
        Ok(reply)
    }
}

/// Returns the response to a read of the issuer.
pub(super) fn describe(
    scope: &Scope<'_>,
    config: &Config,
    issuer: &Issuer,
) -> Result<Value, RequestError> {
    let encode = |der: &Vec<u8>| pem::encode_file(pem::CERTIFICATE, der);
    let has_usage = [
        issuer.signs_crls,
        issuer.issues_certificates,
        issuer.signs_ocsp,
        true,
    ];
    let usages: Vec<_> = USAGES
        .into_iter()
        .zip(has_usage)
        .filter_map(|(name, has)| has.then_some(name))
        .collect();

    let mut data = json!({
        "issuer_id": issuer.id,
        "issuer_name": config.issuer_name(&issuer.id),
        "key_id": issuer.key_id,
        "certificate": encode(&issuer.certificate),
        "ca_chain": issuer.ca_chain(scope)?.iter().map(encode).collect::<Vec<_>>(),
        "usage": usages.join(","),
        TEMPLATING.name: issuer.urls.enable_templating,
        "revoked": issuer.revoked_at_ms != 0,
    });
    issuer.add_to(&mut data);

    if issuer.revoked_at_ms != 0 {
        let seconds = issuer.revoked_at_ms / 1_000;
        data["revocation_time"] = seconds.into();
        data["revocation_time_rfc3339"] = super::validity::format_time(seconds).into();
    }

    Ok(data)
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let issuer = issuer_in_path(request, &config)?;
    Ok(Reply::json(
        describe(request, &config, &issuer)?.to_string(),
    ))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    update(request, Verb::Write)
}

fn patch(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    update(request, Verb::Patch)
}

fn update(request: &mut Request<'_>, verb: Verb) -> Result<Reply, RequestError> {
    let mut set = IssuerSet::load(request)?;
    let mut issuer = issuer_in_path(request, &set.config)?;
    let id = issuer.id.clone();
    let mut warnings = Vec::new();
    let changes = |field: &Field| verb == Verb::Write || request.is_given(field);

    if verb == Verb::Write {
        issuer.reset();
    }
    issuer.patch(request)?;
    if verb == Verb::Patch {
        check_patched(&issuer.to_json().to_string())?;
    }
    issuer.manual_chain = resolve_manual_chain(&issuer, &set.config)?;

    if changes(&ISSUER_NAME) {
        let name = request.text(&ISSUER_NAME)?.unwrap_or_default();
        check_name(&set.config.issuers, ISSUER_NAME.name, (&id, &name))?;
        let previous = set.config.issuers.insert(id.clone(), name.clone());
        if previous.is_some_and(|previous| !previous.is_empty() && previous != name) {
            let warning = "the issuer's name changed; update the roles that use its previous name";
            warnings.push(warning.to_owned());
        }
    }

    if changes(&USAGE) {
        set_usage(request, &mut issuer)?;
    }
    issuer.revocation_signature_algorithm = revocation_algorithm(&issuer)?.to_owned();
    issuer.urls.check(request, &TEMPLATING)?;
    warnings.extend(urls::warning(&set.config, &issuer.urls));

    set.issuers.insert(id.clone(), issuer);
    set.save(request)?;

    let issuer = set.issuers.get(&id).ok_or(NO_SUCH_ISSUER)?;
    Ok(output::reply(
        describe(request, &set.config, issuer)?,
        warnings,
    ))
}

/// Returns the IDs of the issuers that `manual_chain` refers to.
fn resolve_manual_chain(issuer: &Issuer, config: &Config) -> Result<Vec<String>, RequestError> {
    let id = issuer.id.as_str();
    let field = Issuer::FIELD.manual_chain.name;
    let resolve = |reference: &str| match reference {
        "self" => Some(id.to_owned()),
        _ => config.issuer_id(reference).map(str::to_owned),
    };
    let chain = parse_entries(field, &issuer.manual_chain, "an existing issuer", resolve)?;
    if chain.first().is_some_and(|first| first != id) {
        let problem = "must start with the issuer itself, or with self";
        return Err(RequestError::argument(field, problem));
    }
    Ok(chain)
}

fn set_usage(request: &Request<'_>, issuer: &mut Issuer) -> Result<(), RequestError> {
    let may_sign_crls = issuer.parse()?.may_sign_crls();
    let may_issue = issuer.revoked_at_ms == 0;
    let [signs_crls, issues, signs_ocsp, _] = match request.string_list(&USAGE)? {
        None => [may_sign_crls, may_issue, true, true],
        Some(names) => {
            let known = |name: &str| {
                USAGES
                    .into_iter()
                    .find(|usage| usage.eq_ignore_ascii_case(name))
            };
            let expected = format!("one of {}", USAGES.join(", "));
            let names = parse_entries(USAGE.name, &names, &expected, known)?;
            USAGES.map(|usage| names.contains(&usage))
        }
    };

    if issues && !may_issue {
        let problem = "a revoked issuer cannot have the usage issuing-certificates";
        return Err(RequestError::argument(USAGE.name, problem));
    }
    if signs_crls && !may_sign_crls {
        let problem = "crl-signing requires a certificate with the key usage CRLSign";
        return Err(RequestError::argument(USAGE.name, problem));
    }

    (
        issuer.signs_crls,
        issuer.issues_certificates,
        issuer.signs_ocsp,
    ) = (signs_crls, issues, signs_ocsp);
    Ok(())
}

/// Returns the canonical name of the issuer's algorithm, if its key can sign with it.
fn revocation_algorithm(issuer: &Issuer) -> Result<&'static str, RequestError> {
    let name = &issuer.revocation_signature_algorithm;
    if name.is_empty() {
        return Ok("");
    }

    let kind = PublicKey::parse(issuer.parse()?.public_key).map(|key| key.kind);
    let fits = |algorithm: &Algorithm| match algorithm {
        Algorithm::RsaPkcs1(_) | Algorithm::RsaPss(_) => matches!(kind, Some(KeyKind::Rsa(_))),
        _ => kind.is_some_and(|kind| Algorithm::for_key(kind, Hash::Sha256, false) == *algorithm),
    };

    Algorithm::from_name(name)
        .filter(fits)
        .map(Algorithm::name)
        .ok_or_else(|| {
            let names: Vec<_> = Algorithm::NAMED
                .iter()
                .filter(|(_, algorithm)| fits(algorithm))
                .map(|(name, _)| *name)
                .collect();
            let problem = format!("the issuer's key supports only: {}", names.join(", "));
            RequestError::argument(Issuer::FIELD.revocation_signature_algorithm.name, problem)
        })
}

/// Deletes issuers, and removes them from the chains of the others. Call it once per request.
pub(super) fn delete_issuers(
    request: &mut Request<'_>,
    ids: &[String],
) -> Result<(), RequestError> {
    let mut set = IssuerSet::load(request)?;
    for id in ids {
        set.remove_issuer(id);
    }
    set.save(request)
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let mut reply = Reply::default();
    if let Some(id) = config.issuer_id(request.segment("issuer_ref")) {
        delete_issuers(request, &[id.to_owned()])?;
        if id == config.default_issuer {
            let warning = "the default issuer was deleted; set another in config/issuers";
            reply.warnings.push(warning.to_owned());
        }
    }
    Ok(reply)
}

fn delete_all(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut set = IssuerSet::load(request)?;
    let config = set.config.clone();
    config.issuers.keys().for_each(|id| set.remove_issuer(id));
    config.keys.keys().for_each(|id| set.remove_key(id));
    set.save(request)?;
    Ok(Reply {
        warnings: vec!["all issuers and keys of the mount were deleted".to_owned()],
        ..Reply::default()
    })
}

fn describe_default(config: &Config) -> Value {
    json!({
        DEFAULT: config.default_issuer,
        FOLLOWS_LATEST.name: config.default_follows_latest_issuer,
    })
}

fn read_default(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Reply::json(
        describe_default(&Config::load(request)?).to_string(),
    ))
}

fn write_default(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let reference = request.text(&NEW_DEFAULT)?.filter(|text| !text.is_empty());
    let follows_latest = request.boolean(&FOLLOWS_LATEST)?;
    if reference.is_none() && follows_latest.is_none() {
        return Err(RequestError::argument(DEFAULT, "this field is required"));
    }
    set_default(request, reference.as_deref(), follows_latest)
}

fn replace_root(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let reference = request.text(&NEW_DEFAULT)?.filter(|text| !text.is_empty());
    set_default(request, Some(reference.as_deref().unwrap_or("next")), None)
}

fn set_default(
    request: &mut Request<'_>,
    reference: Option<&str>,
    follows_latest: Option<bool>,
) -> Result<Reply, RequestError> {
    let mut config = Config::load(request)?;
    let mut warnings = Vec::new();
    if let Some(reference) = reference {
        let id = config
            .issuer_id(reference)
            .ok_or_else(|| RequestError::argument(DEFAULT, NO_SUCH_ISSUER.message))?;
        let issuer = Issuer::load(request, id)?;
        if issuer.key_id.is_empty() {
            warnings.push("the default issuer cannot sign until its key is imported".to_owned());
        }
        config.default_issuer = issuer.id;
    }
    config.default_follows_latest_issuer =
        follows_latest.unwrap_or(config.default_follows_latest_issuer);
    config.save(request)?;
    Ok(output::reply(describe_default(&config), warnings))
}

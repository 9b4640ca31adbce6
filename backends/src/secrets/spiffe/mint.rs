//! Mints identities. Nothing is stored, so every node does it.

use der::oid::db::{rfc4519, rfc5280};
use serde_json::{Value, json};
use tenure_core::{policy::Identity, request_error::RequestError};

use super::{
    authority::{self, CA_ALGORITHM},
    config::Config,
    denial,
    role::Role,
    trust::Trust,
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    jose::issuer,
    limits::{SPIFFE_ID_BYTES_MAX, SPIFFE_NAMES_MAX},
    request::Request,
    x509::{
        MALFORMED, asn1,
        certificate::Certificate,
        csr,
        extension_list::{DIGITAL_SIGNATURE, ExtensionList},
        name::{DNS, URI},
        pem,
        private_key::KeyPair,
        public_key::KeyKind,
        template::{DEFAULT_BACKDATE_SECONDS, Template, Validity, new_serial},
    },
};

/// The limit of OpenID Connect for `sub`.
const OIDC_SUBJECT_BYTES_MAX: usize = 255;

const CSR: Field = Field::new(
    csr::CSR.name,
    FieldKind::Text,
    "A certificate signing request in PEM, of which only the key is used. Without one, a P-256 \
     key is generated and returned.",
)
.secret()
.multiline()
.unmasked();

const AUDIENCE: Field = Field::new(
    "audience",
    FieldKind::StringList,
    "The services that may accept the JWT.",
)
.required();

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        fields: &[CSR],
        runs_on_standby: true,
        shown_once: &["private_key"],
        ..Endpoint::new(
            Verb::Write,
            "role/{name}/mintx509",
            mint_x509,
            "Issue a certificate (X509-SVID) for the caller's entity.",
        )
    },
    Endpoint {
        fields: &[AUDIENCE],
        runs_on_standby: true,
        shown_once: &["token"],
        ..Endpoint::new(
            Verb::Write,
            "role/{name}/mintjwt",
            mint_jwt,
            "Issue a JWT (JWT-SVID) for the caller's entity.",
        )
    },
];

/// A caller that may get an identity.
struct Workload {
    config: Config,
    role: Role,
    trust: Trust,
    entity: Identity,
    spiffe_id: String,
}

fn unnamed(problem: String) -> RequestError {
    RequestError::invalid(format!("the role cannot name this identity: {problem}"))
}

impl Workload {
    fn admit(request: &Request<'_>) -> Result<Self, RequestError> {
        let config = Config::load(request)?;
        let role = Role::find(request)?.ok_or_else(|| {
            let (mount, name) = (request.mount.path.as_str(), request.segment("name"));
            RequestError::invalid(format!("role not found: {mount}/role/{name}"))
        })?;
        let entity = request.require_identity(
            "the token has no entity to name the identity after; log in with an auth method",
        )?;

        let names = role.names()?;
        names.check_mounts(request, &config)?;
        let path = names.path.fill(&entity).map_err(unnamed)?;
        denial::check(request, &config, &path)?;

        Ok(Self {
            spiffe_id: config.id(&path),
            trust: Trust::load(request)?,
            config,
            role,
            entity,
        })
    }

    fn extensions(
        &self,
        subject: &[u8],
        ca: &Certificate<'_>,
    ) -> Result<ExtensionList, RequestError> {
        let mut names = vec![asn1::element(URI, &[&self.spiffe_id])];
        for name in self.role.names()?.dns {
            names.push(asn1::element(
                DNS,
                &[name.fill(&self.entity).map_err(unnamed)?],
            ));
        }
        let usages = [rfc5280::ID_KP_SERVER_AUTH, rfc5280::ID_KP_CLIENT_AUTH];

        let mut extensions = ExtensionList::default();
        extensions.set_not_ca();
        extensions.set_key_usage(DIGITAL_SIGNATURE);
        extensions.set_list(
            &rfc5280::ID_CE_EXT_KEY_USAGE,
            false,
            &usages.map(|id| asn1::oid(&id)),
        );
        extensions.set_authority_key_id(ca.extensions.key_id());
        extensions.set_alt_names(subject, &names);
        Ok(extensions)
    }
}

fn mint_x509(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let workload = Workload::admit(request)?;
    let now = request.context.now;
    let ca = authority::signer(&workload.trust.x509, now)?;
    let issuer = Certificate::parse(&ca.certificate).ok_or(MALFORMED)?;

    let sequence = workload.trust.sequence;
    let subject = authority::subject([
        (rfc4519::SERIAL_NUMBER, &workload.entity.id),
        (rfc4519::DN_QUALIFIER, &sequence.to_string()),
    ]);
    let extensions = workload.extensions(&subject, &issuer)?;
    let not_after = ca.expiry(now, workload.role.x509_ttl);

    let mut data = json!({
        "spiffe_id": workload.spiffe_id,
        "entity_id": workload.entity.id,
        "expiration": not_after,
        "sequence": sequence,
    });
    let public_key = if request
        .secret(&CSR)?
        .is_some_and(|text| !text.expose().is_empty())
    {
        csr::verify(&csr::read(request)?)?.0.public_key.to_vec()
    } else {
        let key = KeyPair::generate(request, KeyKind::P256)?;
        data["private_key"] = pem::encode("PRIVATE KEY", key.private.expose()).into();
        key.public
    };

    let template = Template {
        serial: new_serial(request),
        subject: &subject,
        public_key: &public_key,
        validity: Validity {
            not_before: now.as_seconds().saturating_sub(DEFAULT_BACKDATE_SECONDS),
            not_after,
        },
        extensions,
    };
    let der = template.sign(request, issuer.subject, &ca.key.pair, CA_ALGORITHM)?;
    data["certificate"] = pem::encode(pem::CERTIFICATE, &der).into();
    Ok(Reply::json(data.to_string()))
}

fn audiences(request: &Request<'_>, role: &Role) -> Result<Vec<String>, RequestError> {
    let audiences = request.string_list(&AUDIENCE)?.unwrap_or_default();
    let invalid = |problem: String| Err(RequestError::argument(AUDIENCE.name, problem));
    if !(1..=SPIFFE_NAMES_MAX).contains(&audiences.len()) {
        return invalid(format!("must have 1 to {SPIFFE_NAMES_MAX} entries"));
    }

    for (number, audience) in (1_usize..).zip(&audiences) {
        if audience.len() > SPIFFE_ID_BYTES_MAX || audience.contains(char::is_control) {
            return invalid(format!(
                "entry {number} must be at most {SPIFFE_ID_BYTES_MAX} bytes, without control characters"
            ));
        }
        if !role.allowed_audiences.is_empty() && !role.allowed_audiences.contains(audience) {
            return invalid(format!(
                "entry {number} is not in the role's allowed_audiences"
            ));
        }
    }
    Ok(audiences)
}

fn mint_jwt(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let Workload {
        config,
        role,
        trust,
        entity,
        spiffe_id,
    } = Workload::admit(request)?;
    if config.jwt_oidc_compatibility_mode && spiffe_id.len() > OIDC_SUBJECT_BYTES_MAX {
        return Err(unnamed(format!(
            "jwt_oidc_compatibility_mode limits a SPIFFE ID to {OIDC_SUBJECT_BYTES_MAX} bytes"
        )));
    }
    let now = request.stable_now();
    let signer = authority::signer(&trust.jwt, now)?;

    let mut claims = Value::Object(role.claims(&entity, now.as_seconds())?);
    claims["sub"] = json!(spiffe_id);
    claims["aud"] = json!(audiences(request, &role)?);
    claims["iss"] = json!(issuer::url(request, &config.jwt_issuer_url)?);
    claims["iat"] = json!(now.as_seconds());
    claims["exp"] = json!(signer.expiry(now, role.ttl));
    claims["vault"] = json!({"entity": {"id": entity.id}, "sequence": trust.sequence});
    if role.use_jti_claim {
        claims["jti"] = json!(hex::encode(new_serial(request).as_bytes()));
    }

    let token = signer.key.sign(request, Some("JWT"), &claims.to_string())?;
    Ok(Reply::json(json!({ "token": token }).to_string()))
}

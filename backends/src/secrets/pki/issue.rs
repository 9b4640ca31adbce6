//! Issues leaf certificates: with a new key, for a CSR within a role, or for a CSR as it is.

use serde_json::json;
use tenure_core::request_error::RequestError;

use super::{
    certificate::{Certificate, Csr},
    csr::{self, CSR},
    extensions::{DEFAULT_KEY_USAGE, ExtensionList, USAGE_FIELDS, Usages},
    issuers::{self, ISSUER_REF},
    keys::{KEY_BITS, KEY_TYPE, key_kind},
    leaf::Leaf,
    name_rules::NameRules,
    names::{self, Names, OTHER_SANS},
    output::{self, Output},
    private_key::KeyPair,
    public_key::KeyKind,
    revocation,
    role::Role,
    signature_options::{SIGNATURE_FIELDS, SignatureOptions},
    signer::{Signer, Template},
    store::{Config, Issuer},
    validity::{self, Requested, Validity},
};
use crate::{
    backend::{Endpoint, EndpointHandler, Reply, Verb},
    declare::Declared,
    fields::{Field, FieldKind},
    join::joined,
    request::{Request, Scope},
    unsupported::Unsupported,
};

const USER_IDS: Field = Field::new(
    "user_ids",
    FieldKind::StringList,
    "The subject's user IDs (UID).",
);
const REMOVE_ROOTS: Field = Field::new(
    "remove_roots_from_chain",
    FieldKind::Bool,
    "Leave self-signed CAs out of `ca_chain`.",
);
const NOT_CA: Field = Field::new(
    "basic_constraints_valid_for_non_ca",
    FieldKind::Bool,
    "Add basic constraints with `CA:FALSE`.",
);
const ROLE: Field = Field::new("role", FieldKind::Text, "A role that limits the lifetime.");

const COMMON_FIELDS: &[Field] =
    joined!(Field, &[validity::FIELDS, output::FIELDS, &[REMOVE_ROOTS]]);
const ISSUE_FIELDS: &[Field] = joined!(
    Field,
    &[
        names::FIELDS,
        &[USER_IDS, KEY_TYPE, KEY_BITS],
        COMMON_FIELDS
    ]
);
const SIGN_FIELDS: &[Field] = joined!(Field, &[&[CSR], names::FIELDS, &[USER_IDS], COMMON_FIELDS]);
const VERBATIM_FIELDS: &[Field] = joined!(
    Field,
    &[
        &[CSR, OTHER_SANS, NOT_CA],
        USAGE_FIELDS,
        SIGNATURE_FIELDS,
        COMMON_FIELDS
    ]
);

const UNSUPPORTED: &[Unsupported] = &[
    Unsupported::rejected(&["cert_metadata"], "certificates have no metadata"),
    // The path or the role selects the issuer, so that a policy can restrict it.
    Unsupported::ignored(&["issuer_ref"]).with_default("default"),
    // Clients send these to sign-verbatim too, where only the CSR has names.
    Unsupported::ignored(&[
        "common_name",
        "alt_names",
        "ip_sans",
        "uri_sans",
        "user_ids",
        "serial_number",
    ]),
    Unsupported::ignored(&["exclude_cn_from_sans"]).with_default("true"),
];

const fn endpoint(
    path: &'static str,
    run: EndpointHandler,
    fields: &'static [Field],
    help: &'static str,
) -> Endpoint {
    Endpoint {
        fields,
        unsupported: UNSUPPORTED,
        runs_on_standby_if: Some(stores_nothing),
        ..Endpoint::new(Verb::Write, path, run, help)
    }
}

pub(super) const ENDPOINTS: &[Endpoint] = &[
    endpoint(
        "issue/{role}",
        issue,
        ISSUE_FIELDS,
        "Generate a private key and a certificate.",
    )
    .with_shown_once(&["private_key"]),
    endpoint(
        "sign/{role}",
        sign,
        SIGN_FIELDS,
        "Sign a CSR within the limits of a role.",
    ),
    endpoint(
        "sign-verbatim",
        sign_verbatim,
        joined!(Field, &[VERBATIM_FIELDS, &[ROLE, ISSUER_REF]]),
        "Sign a CSR with whatever names and extensions it has, except basic constraints.",
    ),
    endpoint(
        "sign-verbatim/{role}",
        sign_verbatim,
        VERBATIM_FIELDS,
        "Like `sign-verbatim`, with the role's issuer, lifetime and storage options. The role's \
         names and usages do not apply.",
    ),
    endpoint(
        "issuer/{issuer_ref}/issue/{role}",
        issue,
        ISSUE_FIELDS,
        "Like `issue`, with this issuer instead of the role's.",
    )
    .with_shown_once(&["private_key"]),
    endpoint(
        "issuer/{issuer_ref}/sign/{role}",
        sign,
        SIGN_FIELDS,
        "Like `sign`, with this issuer instead of the role's.",
    ),
    endpoint(
        "issuer/{issuer_ref}/sign-verbatim",
        sign_verbatim,
        joined!(Field, &[VERBATIM_FIELDS, &[ROLE]]),
        "Like `sign-verbatim`, with this issuer.",
    ),
    endpoint(
        "issuer/{issuer_ref}/sign-verbatim/{role}",
        sign_verbatim,
        VERBATIM_FIELDS,
        "Like `sign-verbatim` with a role, but with this issuer.",
    ),
];

fn stores_nothing(scope: &Scope<'_>) -> Result<bool, RequestError> {
    let role = scope.get::<Role>(scope.segment("role"))?;
    Ok(role.is_some_and(|role| role.no_store))
}

/// Returns the issuer in the path, or else the role's.
fn load_issuer(scope: &Scope<'_>, role: &Role) -> Result<(Config, Issuer), RequestError> {
    let config = Config::load(scope)?;
    let issuer = match scope.segment("issuer_ref") {
        "" => config.issuer(scope, &role.issuer_ref)?,
        reference => config.issuer(scope, reference)?,
    };
    Ok((config, issuer))
}

fn issue(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = Role::load(request, request.segment("role"))?;
    let (config, issuer) = load_issuer(request, &role)?;
    let mut leaf = requested_leaf(request, &role, Signer::new(request, &config, &issuer)?)?;
    let names = leaf.allowed_names(request, None)?;
    let key = KeyPair::generate_leaf(request, leaf.key_to_generate(request)?)?;
    let (subject, extensions) = leaf.contents(&names, key.public_key()?)?;
    let options = SignatureOptions::new(role.signature_bits, role.use_pss)?;
    let template = leaf.template(request, (&subject, &key.public), extensions);
    leaf.finish(request, "issue", template, options, Some(&key))
}

fn sign(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = Role::load(request, request.segment("role"))?;
    let (config, issuer) = load_issuer(request, &role)?;
    let mut leaf = requested_leaf(request, &role, Signer::new(request, &config, &issuer)?)?;
    let der = csr::read(request)?;
    let (csr, key) = csr::verify(&der)?;
    role.check_key(key.kind)?;
    let names = leaf.allowed_names(request, Some(&csr))?;
    let (subject, extensions) = leaf.contents(&names, key)?;
    leaf.warn_if_ca(&csr);
    let options = SignatureOptions::new(role.signature_bits, role.use_pss)?;
    let template = leaf.template(request, (&subject, csr.public_key), extensions);
    leaf.finish(request, "sign", template, options, None)
}

fn sign_verbatim(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = match request.segment("role") {
        "" => request.text(&ROLE)?.unwrap_or_default(),
        name => name.to_owned(),
    };
    let role = match name.as_str() {
        "" => Role {
            issuer_ref: issuers::requested_reference(request)?,
            ..Role::with_defaults()
        },
        name => Role::load(request, name)?,
    };

    let (config, issuer) = load_issuer(request, &role)?;
    let mut leaf = requested_leaf(request, &role, Signer::new(request, &config, &issuer)?)?;
    if !name.is_empty() {
        leaf.warn("sign-verbatim ignores the role's names, keys and usages; sign enforces them");
    }

    let der = csr::read(request)?;
    let (csr, key) = csr::verify(&der)?;

    let mut extensions = ExtensionList::default();
    extensions.set_usages(&Usages::read(request, &DEFAULT_KEY_USAGE)?);
    extensions.set_key_id(&key.id());
    csr.copy_extensions(request, &mut extensions)?;
    if request
        .boolean(&NOT_CA)?
        .unwrap_or(role.basic_constraints_valid_for_non_ca)
    {
        extensions.set_not_ca();
    }
    leaf.warn_if_ca(&csr);

    let options = SignatureOptions::read(request)?;
    let template = leaf.template(request, (csr.subject, csr.public_key), extensions);
    leaf.finish(request, "sign-verbatim", template, options, None)
}

/// Starts a leaf with the validity in the request's fields.
fn requested_leaf<'a>(
    request: &Request<'_>,
    role: &'a Role,
    signer: Signer<'a>,
) -> Result<Leaf<'a>, RequestError> {
    let mut warnings = Vec::new();
    let validity = Validity::for_role(&Requested::read(request)?, role, &mut warnings)?;
    let behavior = &signer.issuer.leaf_not_after_behavior;
    let validity = signer.limit(validity, behavior, &mut warnings)?;
    Ok(Leaf {
        role,
        signer,
        validity,
        warnings,
    })
}

/// The steps that read the request's fields.
impl Leaf<'_> {
    fn warn(&mut self, warning: &str) {
        self.warnings.push(warning.to_owned());
    }

    fn warn_if_ca(&mut self, csr: &Csr<'_>) {
        if csr.extensions.is_ca() {
            self.warn("the CSR's basic constraints were ignored; use sign-intermediate for a CA");
        }
    }

    fn key_to_generate(&mut self, request: &Request<'_>) -> Result<KeyKind, RequestError> {
        let key_type = request.text(&KEY_TYPE)?.unwrap_or_default();
        let bits = request.number(&KEY_BITS)?.unwrap_or(0);
        let role = self.role;
        if role.key_type == "any" {
            let problem = "is required, because the role's key_type is any";
            if key_type.is_empty() {
                return Err(RequestError::argument(KEY_TYPE.name, problem));
            }
            return key_kind(&key_type, bits);
        }
        if !key_type.is_empty() && key_type != role.key_type || bits != 0 && bits != role.key_bits {
            self.warn("key_type and key_bits were ignored, because the role sets them");
        }
        key_kind(&role.key_type, role.key_bits)
    }

    /// Returns the requested names, if the role allows all of them.
    fn allowed_names(
        &mut self,
        request: &Request<'_>,
        csr: Option<&Csr<'_>>,
    ) -> Result<Names, RequestError> {
        let mut names = Names::read(request)?;
        names.user_ids = request.string_list(&USER_IDS)?.unwrap_or_default();
        if let Some(csr) = csr {
            self.take_from_csr(&mut names, csr)?;
        }
        names.complete(request)?;
        NameRules::for_caller(request, self.role).check(&names)?;
        Ok(names)
    }

    /// Replaces the request's names with those of the CSR, as far as the role uses them.
    fn take_from_csr(&mut self, names: &mut Names, csr: &Csr<'_>) -> Result<(), RequestError> {
        let role = self.role;
        let subject = csr.subject_names()?;
        if role.use_csr_common_name && !subject.common_name.is_empty() {
            if !names.common_name.is_empty() && names.common_name != subject.common_name {
                self.warn("common_name was ignored, because the role sets use_csr_common_name");
            }
            names.common_name = subject.common_name;
        }

        if names.serial_number.is_empty() && role.serial_number_source != "json" {
            names.serial_number = subject.serial_number;
        }
        if names.user_ids.is_empty() {
            names.user_ids = subject.user_ids;
        }

        if role.use_csr_sans {
            let mut alt = csr.alt_names(&mut self.warnings)?;
            alt.others.append(&mut names.alt.others);
            let mut included = alt.encode();
            included.sort_unstable();
            if names
                .alt
                .encode()
                .iter()
                .any(|name| included.binary_search(name).is_err())
            {
                self.warn(
                    "alt_names, ip_sans and uri_sans that are not in the CSR were ignored, because \
                     the role sets use_csr_sans",
                );
            }
            names.alt = alt;
        }

        Ok(())
    }

    /// Signs the certificate, stores it unless the role has `no_store`, and returns the response.
    /// `action` is the endpoint's name, which becomes part of a lease's ID.
    fn finish(
        mut self,
        request: &mut Request<'_>,
        action: &str,
        mut template: Template<'_>,
        options: SignatureOptions,
        key: Option<&KeyPair>,
    ) -> Result<Reply, RequestError> {
        let issuer = self.signer.issuer;
        let output = Output::read(request)?;
        let der = self.signer.sign(request, &mut template, options)?;
        if !self.role.no_store {
            template.store(request, &issuer.id, &der)?;
        }

        let mut chain = issuer.ca_chain(request)?;
        if request.boolean(&REMOVE_ROOTS)?.unwrap_or(false) {
            chain.retain(|der| !Certificate::parse(der).is_some_and(|ca| ca.is_root()));
        }
        let chain: Vec<_> = chain.iter().map(|der| output.certificate(der)).collect();

        let mut data = json!({
            "serial_number": template.serial.to_string(),
            "not_before": self.validity.not_before,
            "expiration": self.validity.not_after,
            "issuing_ca": output.certificate(&issuer.certificate),
        });
        output.insert(
            &mut data,
            ("certificate", output.certificate(&der)),
            key,
            &chain,
        )?;
        if !chain.is_empty() {
            data["ca_chain"] = chain.into();
        }

        let mut lease = None;
        if self.role.generate_lease {
            let not_after = self.validity.not_after;
            let granted = revocation::lease(request, action, &template.serial, not_after)?;
            self.warnings.extend(granted.warnings);
            lease = Some(granted.info);
        }

        Ok(Reply {
            lease,
            ..output::reply(data, self.warnings)
        })
    }
}

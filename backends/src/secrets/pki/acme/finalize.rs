//! Issues and returns the certificate of an order. Its names come only from the order's proven
//! authorizations, and its key from the CSR.

use std::collections::BTreeSet;

use serde_json::json;

use super::{
    directory::Directory,
    order::Order,
    payload,
    problem::{
        BAD_CSR, NOT_FOUND, ORDER_NOT_READY, Problem, REJECTED_IDENTIFIER, SERVER_INTERNAL,
        UNAUTHORIZED,
    },
    signed::{Signed, Summary},
};
use crate::{
    backend::RawBody,
    request::{Request, Scope},
    secrets::pki::{
        certificate::Csr,
        csr,
        leaf::Leaf,
        name_rules::NameRules,
        names::{AltNames, Names},
        pem,
        role::Role,
        signature_options::SignatureOptions,
        signer::Signer,
        store::{Config, Issuer, StoredCertificate},
        validity::{Requested, Validity},
    },
};

/// The limit of RFC 5280.
const COMMON_NAME_BYTES_MAX: usize = 64;

/// What a directory would issue for some names, under the current settings.
pub(super) struct Issuance {
    role: Role,
    config: Config,
    issuer: Issuer,
    names: Names,
    max_ttl: u64,
}

impl Issuance {
    /// Checks the role, its issuer and the names.
    pub fn prepare(
        scope: &Scope<'_>,
        directory: &Directory,
        names: &[String],
    ) -> Result<Self, Problem> {
        if let Some(problem) = directory.config.problem_of_role(&directory.role) {
            return Err(UNAUTHORIZED.because(format!("the directory's role {problem}")));
        }

        let mut role = directory.role.clone();
        role.allow_localhost = false;
        // A certificate with ClientAuth could be used to log in through cert auth.
        if !directory.config.allow_role_ext_key_usage {
            role.server_flag = true;
            (
                role.client_flag,
                role.code_signing_flag,
                role.email_protection_flag,
            ) = (false, false, false);
            role.ext_key_usage.clear();
            role.ext_key_usage_oids.clear();
        }

        let rules = NameRules::new(&role, None);
        if let Some(name) = names.iter().find(|name| !rules.allows_name(name)) {
            let detail = format!("the directory's role does not allow {name}");
            return Err(REJECTED_IDENTIFIER.because(detail));
        }
        let common_name = names
            .iter()
            .find(|name| name.len() <= COMMON_NAME_BYTES_MAX && rules.allows_common_name(name));
        let names = Names {
            common_name: common_name.cloned().unwrap_or_default(),
            alt: AltNames {
                dns: names.to_vec(),
                ..AltNames::default()
            },
            ..Names::default()
        };

        let config = Config::load(scope)?;
        let issuer = config.issuer(scope, &role.issuer_ref);
        let issuer = issuer.map_err(|error| SERVER_INTERNAL.for_rejection(error))?;
        if !directory.config.allows_issuer(&config, &issuer.id) {
            let detail = "the role's issuer is not in allowed_issuers of config/acme";
            return Err(UNAUTHORIZED.because(detail));
        }

        Ok(Self {
            role,
            config,
            issuer,
            names,
            max_ttl: directory.config.max_ttl,
        })
    }

    /// Checks that the issuer can sign now, and chooses the validity.
    pub fn leaf(&self, request: &Request<'_>) -> Result<Leaf<'_>, Problem> {
        let start = || {
            let signer = Signer::new(request, &self.config, &self.issuer)?;
            let mut warnings = Vec::new();
            let now = request.stable_now().as_seconds();
            let mut validity =
                Validity::for_role(&Requested::defaults(request), &self.role, &mut warnings)?;
            validity.not_after = validity.not_after.min(now.saturating_add(self.max_ttl));

            // A client cannot request a shorter lifetime.
            let behavior = match self.issuer.leaf_not_after_behavior.as_str() {
                "err" => "truncate",
                behavior => behavior,
            };
            Ok(Leaf {
                role: &self.role,
                validity: signer.limit(validity.checked(now)?, behavior, &mut warnings)?,
                signer,
                warnings,
            })
        };
        start().map_err(|error| SERVER_INTERNAL.for_rejection(error))
    }
}

/// Fails unless the CSR requests exactly these names, which are in lower case.
fn check_names(csr: &Csr<'_>, ordered: &[String]) -> Result<(), Problem> {
    let subject = csr.subject_names();
    let common_name = subject
        .map_err(|error| BAD_CSR.for_rejection(error))?
        .common_name;

    let only_dns = AltNames::decode(&csr.extensions).filter(|(alt, has_unsupported)| {
        !has_unsupported
            && alt.emails.len() + alt.ips.len() + alt.uris.len() + alt.others.len() == 0
    });
    let (alt, _) = only_dns.ok_or_else(|| BAD_CSR.because("the CSR can request only DNS names"))?;

    let requested = alt
        .dns
        .iter()
        .chain(Some(&common_name).filter(|name| !name.is_empty()));
    let requested: BTreeSet<_> = requested.map(|name| name.to_ascii_lowercase()).collect();
    if requested != ordered.iter().cloned().collect() {
        let detail = "the CSR's names, including any common name, must be those of the order";
        return Err(BAD_CSR.because(detail));
    }
    Ok(())
}

pub(super) fn finalize(
    request: &mut Request<'_>,
    signed: &Signed,
    summary: &mut Summary,
) -> Result<RawBody, Problem> {
    let (account, directory) = (signed.account()?, &signed.directory);
    let mut order = Order::load(request, signed, request.segment("order"))?;
    let names = order.names();
    summary.insert("names".to_owned(), json!(names));
    if order.status() != "ready" {
        return Err(ORDER_NOT_READY.because(format!("the order is {}", order.status())));
    }
    let issuance = Issuance::prepare(request, directory, &names)?;

    let bad_csr = |error| BAD_CSR.for_rejection(error);
    let der = payload::bytes(&signed.payload, "csr")?;
    let (csr, key) = csr::verify(&der).map_err(bad_csr)?;
    directory.role.check_key(key.kind).map_err(bad_csr)?;
    if key.bytes == account.key {
        return Err(BAD_CSR.because("the certificate must not have the account's key"));
    }
    check_names(&csr, &names)?;

    let leaf = issuance.leaf(request)?;
    let (subject, extensions) = leaf.contents(&issuance.names, key)?;
    let mut template = leaf.template(request, (&subject, csr.public_key), extensions);
    let options = SignatureOptions::new(leaf.role.signature_bits, leaf.role.use_pss)?;
    // The issuer's name constraints are checked here.
    let der = leaf.signer.sign(request, &mut template, options);
    let stored = StoredCertificate {
        der: der.map_err(|error| REJECTED_IDENTIFIER.for_rejection(error))?,
        issuer_id: issuance.issuer.id.clone(),
        not_after: leaf.validity.not_after,
        acme_account: account.id.clone(),
    };

    stored.save(request, &template.serial)?;
    order.serial = template.serial.to_string();
    order.save(request)?;
    order.close(request, stored.not_after)?;

    summary.insert("role".to_owned(), directory.role_name.as_str().into());
    summary.insert("serial_number".to_owned(), order.serial.as_str().into());
    Ok(order.to_response(200, directory))
}

pub(super) fn download(
    request: &mut Request<'_>,
    signed: &Signed,
    summary: &mut Summary,
) -> Result<RawBody, Problem> {
    let order = Order::load(request, signed, request.segment("order"))?;
    let stored = request.get::<StoredCertificate>(&order.serial)?;
    let stored = stored.ok_or_else(|| NOT_FOUND.because("the order has no certificate"))?;

    // A failover can lose the record of the finalization's response.
    summary.insert("names".to_owned(), json!(order.names()));
    summary.insert("serial_number".to_owned(), order.serial.into());

    let mut chain = vec![stored.der];
    if let Some(issuer) = request.get::<Issuer>(&stored.issuer_id)? {
        chain.extend(issuer.ca_chain(request)?);
    }
    let text: String = chain
        .iter()
        .map(|der| pem::encode_file(pem::CERTIFICATE, der))
        .collect();
    Ok(RawBody::new(
        200,
        "application/pem-certificate-chain",
        text.into_bytes(),
    ))
}

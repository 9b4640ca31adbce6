//! The URLs that certificates name: where to find their issuer, CRL and OCSP responder.

use serde_json::Value;
use tenure_core::request_error::RequestError;

use super::{
    names::parse_entries,
    output,
    store::{Config, Issuer, Urls},
    syntax::is_url,
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    declare::Declared,
    fields::Field,
    join::joined,
    request::Request,
};

const TEMPLATING: Field = Issuer::FIELD
    .enable_aia_url_templating
    .named("enable_templating");
const CLUSTER_FIELDS: &[Field] = &[Config::FIELD.cluster_path, Config::FIELD.cluster_aia_path];
/// Stands for any valid value of a template variable.
const SAMPLE_URL: &str = "http://host";

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config/urls",
        read,
        "Read the URLs that new certificates name.",
    ),
    Endpoint {
        fields: joined!(Field, &[Urls::FIELDS, &[TEMPLATING]]),
        ..Endpoint::new(
            Verb::Write,
            "config/urls",
            write,
            "Set the URLs that new certificates name, unless their issuer has its own. Omitted \
             fields keep their values.",
        )
    },
    Endpoint::new(
        Verb::Read,
        "config/cluster",
        read_cluster,
        "Read the values for URL templates.",
    ),
    Endpoint {
        fields: CLUSTER_FIELDS,
        ..Endpoint::new(
            Verb::Write,
            "config/cluster",
            write_cluster,
            "Set the values for URL templates. Omitted fields keep their values.",
        )
    },
];

/// Fills a URL template. Returns `None` if a value is empty or the result is not a URL.
fn fill(template: &str, values: [&str; 3]) -> Option<String> {
    let mut url = template.to_owned();
    let variables = ["{{issuer_id}}", "{{cluster_path}}", "{{cluster_aia_path}}"];
    for (variable, value) in variables.into_iter().zip(values) {
        if !value.is_empty() {
            url = url.replace(variable, value);
        }
    }
    is_url(&url).then_some(url)
}

impl Urls {
    /// Returns the lists, in the order of their fields.
    fn lists(&self) -> [&Vec<String>; 4] {
        [
            &self.issuing_certificates,
            &self.crl_distribution_points,
            &self.ocsp_servers,
            &self.delta_crl_distribution_points,
        ]
    }

    fn lists_mut(&mut self) -> [&mut Vec<String>; 4] {
        [
            &mut self.issuing_certificates,
            &mut self.crl_distribution_points,
            &mut self.ocsp_servers,
            &mut self.delta_crl_distribution_points,
        ]
    }

    /// Applies the field that enables templating, and validates the URLs.
    pub fn check(&mut self, request: &Request<'_>, templating: &Field) -> Result<(), RequestError> {
        self.enable_templating = request
            .boolean(templating)?
            .unwrap_or(self.enable_templating);
        let (sample, expected) = if self.enable_templating {
            (["id", SAMPLE_URL, SAMPLE_URL], "a valid URL template")
        } else {
            ([""; 3], "a valid URL, and templating is not enabled")
        };
        for (field, list) in Self::FIELDS.iter().zip(self.lists()) {
            parse_entries(field.name, list, expected, |url| fill(url, sample))?;
        }
        Ok(())
    }

    /// Returns the URLs with their templates filled, unless a value is missing.
    pub fn filled(&self, config: &Config, issuer_id: &str) -> Option<Self> {
        let mut urls = self.clone();
        if self.enable_templating {
            for url in urls.lists_mut().into_iter().flatten() {
                *url = fill(
                    url,
                    [issuer_id, &config.cluster_path, &config.cluster_aia_path],
                )?;
            }
        }
        Some(urls)
    }
}

const NO_CLUSTER_PATH: &str =
    "certificates cannot be issued until config/cluster has the paths that the URL templates use";

/// Returns the URLs for the certificates that an issuer signs.
pub(super) fn for_issuer(config: &Config, issuer: &Issuer) -> Result<Urls, RequestError> {
    let has_own = issuer.urls.lists().iter().any(|list| !list.is_empty());
    let urls = if has_own { &issuer.urls } else { &config.urls };
    urls.filled(config, &issuer.id)
        .ok_or_else(|| RequestError::invalid(NO_CLUSTER_PATH))
}

/// Returns a warning if the templates cannot be filled yet.
pub(super) fn warning(config: &Config, urls: &Urls) -> Option<String> {
    urls.filled(config, "id")
        .is_none()
        .then(|| NO_CLUSTER_PATH.to_owned())
}

fn describe(config: &Config) -> Value {
    let mut data = config.urls.to_json();
    data[TEMPLATING.name] = config.urls.enable_templating.into();
    data
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Reply::json(describe(&Config::load(request)?).to_string()))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::load(request)?;
    config.urls.patch(request)?;
    config.urls.check(request, &TEMPLATING)?;
    config.save(request)?;
    Ok(output::reply(
        describe(&config),
        Vec::from_iter(warning(&config, &config.urls)),
    ))
}

fn read_cluster(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Config::load(request)?.to_reply_only(CLUSTER_FIELDS))
}

fn write_cluster(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::load(request)?;
    config.update_only(request, CLUSTER_FIELDS)?;
    config.save(request)?;
    Ok(config.to_reply_only(CLUSTER_FIELDS))
}

//! The URLs that certificates name: where to find their issuer, CRL and OCSP responder.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use super::{
    join::joined,
    names::parse_entries,
    output,
    store::{Config, Issuer, Urls},
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    request::Request,
    x509::uri,
};

/// The lists, in the order of [`Urls::lists`].
pub(super) const FIELDS: &[Field] = &[
    Field::new(
        "issuing_certificates",
        FieldKind::StringList,
        "URLs of the issuer's certificate.",
    ),
    Field::new(
        "crl_distribution_points",
        FieldKind::StringList,
        "URLs of the CRL.",
    ),
    Field::new(
        "ocsp_servers",
        FieldKind::StringList,
        "URLs of the OCSP responder.",
    ),
    Field::new(
        "delta_crl_distribution_points",
        FieldKind::StringList,
        "URLs of the delta CRL.",
    ),
];
pub(super) const TEMPLATING_HELP: &str =
    "Replace `{{issuer_id}}`, `{{cluster_path}}` and `{{cluster_aia_path}}` in the URLs.";
const TEMPLATING: Field = Field::new("enable_templating", FieldKind::Bool, TEMPLATING_HELP);
const PATH: Field = Field::new(
    "path",
    FieldKind::Text,
    "The mount's URL, for `{{cluster_path}}`.",
);
const AIA_PATH: Field = Field::new(
    "aia_path",
    FieldKind::Text,
    "The URL of a mirror of the mount's public data, for `{{cluster_aia_path}}`.",
);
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
        fields: joined!(Field, &[FIELDS, &[TEMPLATING]]),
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
        fields: &[PATH, AIA_PATH],
        ..Endpoint::new(
            Verb::Write,
            "config/cluster",
            write_cluster,
            "Set the values for URL templates. Omitted fields keep their values.",
        )
    },
];

fn is_url(text: &str) -> bool {
    let has_scheme = text.split_once("://").is_some_and(|(scheme, rest)| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.');
        !scheme.is_empty() && scheme.chars().all(is_allowed) && !rest.is_empty()
    });
    has_scheme && uri::has_valid_characters(text)
}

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

    /// Sets the fields that the request has, and validates the result.
    pub fn update(
        &mut self,
        request: &Request<'_>,
        templating: &Field,
    ) -> Result<(), RequestError> {
        self.enable_templating = request
            .boolean(templating)?
            .unwrap_or(self.enable_templating);
        let (sample, expected) = match self.enable_templating {
            true => (["id", SAMPLE_URL, SAMPLE_URL], "a valid URL template"),
            false => ([""; 3], "a valid URL, and templating is not enabled"),
        };
        for (field, list) in FIELDS.iter().zip(self.lists_mut()) {
            if request.is_given(field) {
                *list = request.string_list(field)?.unwrap_or_default();
            }
            parse_entries(field.name, list, expected, |url| fill(url, sample))?;
        }
        Ok(())
    }

    pub fn insert_into(&self, data: &mut Value, templating: &Field) {
        for (field, list) in FIELDS.iter().zip(self.lists()) {
            data[field.name] = json!(list);
        }
        data[templating.name] = self.enable_templating.into();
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
    let mut data = json!({});
    config.urls.insert_into(&mut data, &TEMPLATING);
    data
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(Reply::json(describe(&Config::load(request)?).to_string()))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::load(request)?;
    config.urls.update(request, &TEMPLATING)?;
    config.save(request)?;
    Ok(output::reply(
        describe(&config),
        Vec::from_iter(warning(&config, &config.urls)),
    ))
}

fn describe_cluster(config: &Config) -> Reply {
    let data = json!({PATH.name: config.cluster_path, AIA_PATH.name: config.cluster_aia_path});
    Reply::json(data.to_string())
}

fn read_cluster(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(describe_cluster(&Config::load(request)?))
}

fn write_cluster(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut config = Config::load(request)?;
    for (field, value) in [
        (PATH, &mut config.cluster_path),
        (AIA_PATH, &mut config.cluster_aia_path),
    ] {
        match request.text(&field)? {
            Some(url) if url.is_empty() || is_url(&url) => *value = url,
            Some(_) => return Err(RequestError::argument(field.name, "must be a valid URL")),
            None => {}
        }
    }
    config.save(request)?;
    Ok(describe_cluster(&config))
}

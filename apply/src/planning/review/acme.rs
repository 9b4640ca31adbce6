//! Reports the ACME clients that get the certificates of a requested path without a token.

use tenure_backends::secrets::pki::acme::is_protocol_path;
use tenure_core::token::matches_glob;

use super::NamespaceConfig;
use crate::{
    error::{Result, printable},
    model::{
        acme::{CLIENTS, CONFIG, Exposure},
        address::join,
        names::Names,
        namespace_path::local_pattern,
        stored::Stored,
    },
    planning::access::{Access, AccessReview, is_pattern},
    reading::{api::Api, cluster::Method},
};

/// Adds a row for each exposed role that `pattern`, which is relative to the namespace, issues from.
pub(super) async fn add_clients(
    api: Api<'_>,
    config: &NamespaceConfig,
    pattern: &str,
    review: &mut AccessReview,
) -> Result<()> {
    for (mount, _) in config.mounts.0.iter().filter(|one| one.1.name == "pki") {
        let rest = local_pattern(pattern, mount).unwrap_or_default();
        let is_protocol = is_pattern(rest) || is_protocol_path(&join(mount, rest));
        let is_default = is_protocol && local_pattern(rest, "acme").is_some();
        let mut asked = requested_roles(rest, is_protocol);
        if asked.is_empty() && !is_default {
            continue;
        }

        let path = join(mount, CONFIG);
        let data = match api.find(Method::Get, &path).await {
            Err(error) if error.status == Some(403) => {
                let problem = "cannot tell whether ACME clients get certificates without a token";
                let gap = printable(&format!("{problem}: {error}"));
                review.incomplete.push(gap);
                continue;
            }
            data => data?,
        };
        let found = config.mounts.resource(&path).ok().flatten().zip(data);
        let stored = found.and_then(|(at, data)| Stored::new(at, data, &Names::default()));
        let settings = stored.map_or_default(|stored| stored.values);
        let exposure = Exposure::new(&settings);

        let default_role = exposure.default_role.filter(|_| is_default);
        asked.extend(default_role.map(str::to_owned));
        let matches = |role: &str| asked.iter().any(|glob| matches_glob(glob, role));
        let is_asked = |role: &str| matches(role) || (role == "*" && !asked.is_empty());
        let namespace = config.path();
        for role in exposure.roles.iter().filter(|role| is_asked(role)) {
            review.access.push(Access {
                namespace: printable(namespace),
                principal: CLIENTS.to_owned(),
                path: printable(&format!("{namespace}{mount}/roles/{role}/acme/new-order")),
                capabilities: vec!["update".to_owned()],
                through: vec![printable(&path)],
                conditions: vec![format!("for names that it proves, {}", exposure.binding())],
                ..Access::default()
            });
        }
    }
    Ok(())
}

/// Returns globs for the roles that a pattern within a pki mount issues from.
fn requested_roles(pattern: &str, is_protocol: bool) -> Vec<String> {
    let second = pattern.split('/').nth(1).unwrap_or("*");
    let in_issuer = local_pattern(pattern, &format!("issuer/{second}"));
    let routes = [pattern].into_iter().chain(in_issuer);
    let signed = routes.flat_map(|route| ["issue", "sign"].map(|verb| local_pattern(route, verb)));
    let directory = local_pattern(pattern, &format!("roles/{second}/acme")).filter(|_| is_protocol);

    let roles = signed.flatten().chain(directory.map(|_| second));
    roles.map(|role| role.replace('+', "*")).collect()
}

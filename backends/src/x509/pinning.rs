//! Recognizes CA settings that hold a server's own certificate in place of its issuer's. Release
//! 0.3.0 cannot connect with one, so it is not stored before cluster version 6.

use std::time::Duration;

use rustls_pki_types::{CertificateDer, TrustAnchor, UnixTime};
use tenure_core::{
    cluster_version::{self, ClusterVersion},
    request_error::RequestError,
};
use webpki::{EndEntityCert, Error, KeyUsage};

use super::certificate::Certificate;
use crate::request::Request;

/// Checks the PEM with which a TLS server will be verified, unless it equals the stored one.
pub(crate) fn check(request: &Request<'_>, pem: &str, stored: &str) -> Result<(), RequestError> {
    if pem == stored {
        return Ok(());
    }

    let feature = "a server's own certificate in a CA setting, without its issuer's,";
    match cluster_version::require(request.context.view, ClusterVersion::V6, feature) {
        Err(error) if has_pinned_certificate(pem) => Err(error.into()),
        _ => Ok(()),
    }
}

fn has_pinned_certificate(pem: &str) -> bool {
    let certificates = tenure_pem::intact_certificates(pem.as_bytes());
    let anchors: Vec<_> = certificates
        .iter()
        .flat_map(webpki::anchor_from_trusted_cert)
        .collect();

    certificates.iter().any(|certificate| {
        matches!(
            verification_error(certificate, &anchors),
            Some(
                Error::UnknownIssuer
                    | Error::InvalidSignatureForPublicKey
                    | Error::UnsupportedSignatureAlgorithmContext(_)
                    | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)
            )
        )
    })
}

/// Returns why a server that presents this certificate, while it is valid, would be rejected.
fn verification_error(der: &CertificateDer<'_>, anchors: &[TrustAnchor<'_>]) -> Option<Error> {
    let last_valid = Duration::from_secs(Certificate::parse(der)?.not_after);
    let certificate = EndEntityCert::try_from(der).ok()?;

    certificate
        .verify_for_usage(
            webpki::ALL_VERIFICATION_ALGS,
            anchors,
            &[],
            UnixTime::since_unix_epoch(last_valid),
            KeyUsage::server_auth(),
            None,
            None,
        )
        .err()
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;
    use crate::{auth, secrets, testing::*};

    /// Returns a CA certificate, and a server certificate that it issued.
    fn chain() -> (String, String) {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "CA");
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();

        let server = CertificateParams::default().signed_by(&KeyPair::generate().unwrap(), &ca);
        (ca.pem(), server.unwrap().pem())
    }

    #[test]
    fn only_a_certificate_without_its_issuer_is_pinned() {
        let (ca, server) = chain();
        let (other_ca, _) = chain();
        let self_signed = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();

        assert!(has_pinned_certificate(&format!("\u{feff}{server}")));
        assert!(has_pinned_certificate(&format!("{other_ca}{server}")));
        assert!(!has_pinned_certificate(&format!("{server}{ca}")));
        assert!(!has_pinned_certificate(&self_signed.cert.pem()));
    }

    #[test]
    fn every_ca_setting_is_gated() {
        let (ca, server) = chain();
        let url = "https://server.test";
        let settings = |pem: &str| {
            let database = json!({
                "plugin_name": "postgresql-database-plugin",
                "connection_url": "postgresql://db",
                "tls_ca": pem,
            });
            let key_set = json!({ "jwks_url": url, "jwks_ca_pem": pem });

            [
                ("db/config/a", database),
                (
                    "auth/ldap/config",
                    json!({ "certificate": pem, "starttls": true }),
                ),
                (
                    "auth/k8s/config",
                    json!({ "kubernetes_host": url, "kubernetes_ca_cert": pem }),
                ),
                (
                    "auth/github/config",
                    json!({ "organization": "a", "organization_id": 1, "ca_cert": pem }),
                ),
                (
                    "auth/jwt/config",
                    json!({ "oidc_discovery_url": url, "oidc_discovery_ca_pem": pem }),
                ),
                ("auth/jwt/config", json!({ "jwks_pairs": [key_set] })),
                ("auth/jwt/config", key_set),
            ]
        };

        let mut cluster = TestCluster::new(1);
        cluster.mount("db", &secrets::database::BACKEND);
        cluster.mount("auth/ldap", &auth::ldap::BACKEND);
        cluster.mount("auth/k8s", &auth::kubernetes::BACKEND);
        cluster.mount("auth/github", &auth::github::BACKEND);
        cluster.mount("auth/jwt", &auth::jwt::JWT);

        for (version, pem, is_gated) in [
            (ClusterVersion::V5, &ca, false),
            (ClusterVersion::V5, &server, true),
            (ClusterVersion::V6, &server, false),
            // An earlier release may have stored the value already.
            (ClusterVersion::V5, &server, false),
        ] {
            cluster.store.set_cluster_version(version);

            for (path, mut body) in settings(pem) {
                body["skip_jwks_validation"] = json!(path.starts_with("auth/jwt/"));
                let error = cluster
                    .write(path, body)
                    .err()
                    .map(|error| error.to_string());

                let names_version = error
                    .as_ref()
                    .map(|error| error.contains("cluster version 6"));
                assert_eq!(names_version, is_gated.then_some(true), "{path}: {error:?}");
            }
        }
    }
}

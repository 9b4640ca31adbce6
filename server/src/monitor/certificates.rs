//! Reports when the certificates that the listeners currently serve expire.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Unit,
};
use tenure_edge::{
    listen::{CertificateValidity, TlsReload},
    telemetry::Metrics,
};

use crate::{
    limits::{CERTIFICATE_WARNING_FRACTION, CERTIFICATE_WARNING_MS_MAX},
    problems::Problems,
    telemetry::{gauge_value, label_value},
};

/// Problem kind: a certificate has expired or will soon.
const EXPIRING: &str = "certificate_expiring";

pub(super) struct CertificateCheck {
    listeners: Vec<(String, TlsReload)>,
    expiry: Family<[(&'static str, String); 1], Gauge>,
}

impl CertificateCheck {
    pub(super) fn new(metrics: &Metrics, listeners: Vec<(String, TlsReload)>) -> Self {
        let check = Self {
            listeners,
            expiry: Family::default(),
        };
        metrics.register(|registry| {
            registry.register_with_unit(
                "tls_certificate_expiry_timestamp",
                "Unix time of the earliest expiry in the certificate chain that a listener serves",
                Unit::Seconds,
                check.expiry.clone(),
            );
        });
        check
    }

    pub(super) fn check(&self, problems: &Problems) {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();

        let mut warnings = Vec::new();
        for (address, tls) in &self.listeners {
            let chain = tls.validity();
            let labels = [("address", label_value(address))];
            match chain.iter().map(|validity| validity.not_after).min() {
                Some(expiry) => {
                    let seconds = gauge_value(expiry.as_secs());
                    self.expiry.get_or_create(&labels).set(seconds);
                }
                None => _ = self.expiry.remove(&labels),
            }

            let expiring = chain.iter().filter(|validity| is_expiring(validity, now));
            if let Some(expiry) = expiring.map(|validity| validity.not_after).min() {
                let when = describe_expiry(expiry, now);
                warnings.push(format!("A TLS certificate of listener {address} {when}."));
            }
        }

        if warnings.is_empty() {
            return problems.clear(EXPIRING);
        }
        warnings.push("Replace tls_cert_file and tls_key_file; no restart is needed.".to_owned());
        problems.set(EXPIRING, warnings.join(" "));
    }
}

/// Applies the shorter of two warning periods. A fixed period alone would always warn about a
/// short-lived certificate that is renewed automatically.
fn is_expiring(validity: &CertificateValidity, now: Duration) -> bool {
    let lifetime = validity.not_after.saturating_sub(validity.not_before);
    let warning = Duration::from_millis(CERTIFICATE_WARNING_MS_MAX)
        .min(lifetime / CERTIFICATE_WARNING_FRACTION);
    validity.not_after.saturating_sub(now) <= warning
}

fn describe_expiry(expiry: Duration, now: Duration) -> String {
    match expiry.checked_sub(now).map(|left| left.as_secs() / 60) {
        None => "has expired".to_owned(),
        Some(minutes @ ..120) => format!("expires in {minutes} min"),
        Some(minutes @ ..2_880) => format!("expires in {} hours", minutes / 60),
        Some(minutes) => format!("expires in {} days", minutes / 1_440),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_period_follows_the_lifetime_up_to_a_limit() {
        let hours = |hours: u64| Duration::from_secs(hours * 3_600);
        for (lifetime, age, expected) in [
            (365 * 24, 334 * 24, false),
            (365 * 24, 336 * 24, true),
            // cert-manager renews after two thirds of the lifetime.
            (90 * 24, 61 * 24, false),
            (90 * 24, 73 * 24, true),
            (24, 19, false),
            (24, 20, true),
            (24, 25, true),
            (0, 1, true),
        ] {
            let validity = CertificateValidity {
                not_before: hours(1),
                not_after: hours(1 + lifetime),
            };
            let found = is_expiring(&validity, hours(1 + age));
            assert_eq!(found, expected, "{age} of {lifetime} hours");
        }
    }
}

//! Tests that a lease never outlasts its temporary credentials.

use tenure_core::{
    lease,
    token::{authorize, identify},
};

use super::*;

/// Requests credentials for 12 hours at [`NOW`], and lets STS grant them until `expiration`.
fn issue(expiration: &'static str) -> (TestCluster, Result<Reply, RequestError>) {
    let (mut cluster, _) = aws_cluster();
    cluster.aws = Box::new(move |_| {
        success(&[
            ("AccessKeyId", "A"),
            ("SecretAccessKey", "S"),
            ("SessionToken", "T"),
            ("Expiration", expiration),
        ])
    });
    let role = json!({"credential_type": "session_token"});
    cluster.write("aws/roles/r", role).unwrap();

    let reply = cluster.read_with("aws/sts/r", json!({"ttl": "12h"}));
    (cluster, reply)
}

#[test]
fn a_lease_expires_with_its_credentials_and_cannot_be_renewed() {
    for (expiration, seconds, warnings) in [
        ("2023-11-14T23:13:20Z", 3_600, 1),
        ("2023-11-15T10:13:19.999Z", 43_199, 0),
        ("2023-11-16T00:00:00Z", 43_200, 0),
    ] {
        let (mut cluster, reply) = issue(expiration);
        let reply = reply.unwrap();
        let lease = reply.lease.clone().unwrap();
        assert_eq!(lease.ttl.map(Ttl::as_seconds), Some(seconds));
        assert_eq!(reply.warnings.len(), warnings, "{expiration}");
        assert_eq!(reply_json(reply)["ttl"], seconds);

        let root = cluster.root.clone();
        let renewal = cluster.commit(|context, random| {
            let caller = identify(context, &root)?;
            let action = lease::RenewLease(lease.id.clone(), "24h".parse().unwrap());
            lease::renew(
                &authorize(context, &caller, action)?,
                |record, issued| crate::credential_ttls(context, record, issued),
                random,
            )
        });
        assert_eq!(reason(renewal), "LEASE_NOT_RENEWABLE");
    }
}

#[test]
fn credentials_without_a_future_expiry_time_get_no_lease() {
    for expiration in [NOW, "2001-01-01T00:00:00Z", "tomorrow", ""] {
        let (cluster, reply) = issue(expiration);
        assert_eq!(reason(reply), "SYSTEM_UNREACHABLE", "{expiration}");
        assert!(cluster.rows::<Leases>().is_empty());
    }
}

//! A restore keeps certificates and issuers revoked.

use super::*;

#[test]
fn later_revocations_stay_in_a_crl_whose_number_keeps_growing() {
    let mut cluster = cluster();
    let before = issue_and_revoke(&mut cluster, "1h");
    let [packed, kept] = [(); 2].map(|()| issue(&mut cluster, "1h"));
    listed(&mut cluster, "a");
    let snapshot = cluster.store.clone();

    revoke(&mut cluster, &packed);
    cluster.run_periodic("pki");
    listed(&mut cluster, "a");
    let issued_later = issue_and_revoke(&mut cluster, "1h");
    let live = Crl::fetch(&mut cluster, "a", "crl");
    assert_eq!(cluster.restore(&snapshot).certificates, 2);

    assert_eq!(Crl::fetch(&mut cluster, "a", "crl"), live);
    assert_eq!(live.serials, sorted([&before, &packed, &issued_later]));
    let stored = cluster.read(&format!("pki/cert/{issued_later}")).unwrap();
    assert_ne!(stored["revocation_time"], 0);

    revoke(&mut cluster, &kept);
    let next = Crl::fetch(&mut cluster, "a", "crl");
    assert_eq!((next.number, next.serials.len()), (live.number + 1, 4));
}

#[test]
fn a_revoked_issuer_stays_revoked_even_if_it_was_deleted() {
    for is_deleted in [false, true] {
        let mut cluster = cluster();
        let snapshot = cluster.store.clone();

        cluster.write("pki/issuer/a/revoke", json!({})).unwrap();
        if is_deleted {
            cluster.delete("pki/issuer/a").unwrap();
        }
        cluster.restore(&snapshot);

        assert_eq!(cluster.read("pki/issuer/a").unwrap()["revoked"], true);
        let request = json!({"common_name": "app.test", "ttl": "1h"});
        assert!(cluster.write("pki/issue/web", request).is_err());
    }
}

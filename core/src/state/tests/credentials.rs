//! Tests of the external credential table and the revocation queue.

use super::*;

fn connection(bytes: [u8; 16]) -> ConnectionKey {
    ConnectionKey {
        mount: MountId::from_slice(&bytes).unwrap(),
        name: NameHash::from_slice(&bytes).unwrap(),
    }
}

proptest! {
    #[test]
    fn credentials(
        key in name_chain(),
        token in token_hash(),
        (data, mount) in any::<(Vec<u8>, [u8; 16])>(),
        created in millis(),
        creation_deadline in prop::option::of(millis()),
        failures: u32,
        last_failure in prop::option::of((".{0,20}", millis())),
        queued in prop::option::of((0..3usize, millis())),
        max_ttl in prop::option::of(ttl()),
        issuing: bool,
    ) {
        let lease = LeaseId::issue(Path::parse("db/creds/a").unwrap(), &mut TestRandom::new(1));
        let connection = connection(mount);
        assert_round_trip::<Credentials>(&key, &CredentialRecord {
                                                    namespace: Namespace::ROOT,
            lease,
            mount: connection.mount,
            connection: "pg".to_owned(),
            token,
            created,
            data: Secret::new(data),
            creation_deadline,
            failures,
            last_failure,
            queued: queued.map(|(stage, at)| (RevocationStage::PENDING[stage], at)),
        });
        let leased = LeasedCredential {
            mount: connection.mount,
            connection: connection.name,
            issuing,
            max_ttl,
        };
        prop_assert_eq!(LeasedCredential::from_proto(&leased.to_proto()), Some(leased));
    }

    /// Rows sort by connection, then with revoked before expired, then by due time.
    #[test]
    fn the_queue_is_in_order(
        one: [u8; 16], other: [u8; 16],
        (stages, times) in any::<([bool; 2], [u32; 2])>(),
        lease in name_chain(),
    ) {
        let row = |mount, stage: bool, at: u32| QueuedCredential {
            connection: connection(mount),
            stage: if stage { RevocationStage::Expired } else { RevocationStage::Revoked },
            at: UnixMillis::new(at.into()),
            lease: lease.clone(),
        };
        let rows = [row(one, stages[0], times[0]), row(other, stages[1], times[1])];
        let keys = rows.clone().map(|row| key_of::<CredentialQueue>(&row));
        prop_assert_eq!(rows[0].cmp(&rows[1]), keys[0].cmp(&keys[1]));
        for (row, key) in rows.iter().zip(&keys) {
            let (start, end) = CredentialQueue::stage_range(&row.connection, row.stage);
            prop_assert!(start <= *key && *key < end);
            prop_assert!(CredentialQueue::awaits_revocation(key));
            assert_round_trip::<CredentialQueue>(row, &());
        }
    }
}

//! Tracks the tokens, leases and idempotency records that a transaction created. If the response
//! cannot be audited, the caller receives none of them, and one transaction rolls them all back.

use crate::{
    barrier::{NameChain, RequestHash, TokenHash},
    lease,
    random::Random,
    state::{
        Dedupes, Due, DueKind, EventKind, Leases, Op, SharedTable, TimeIndex, Tokens, Txn,
        strip_table_prefix,
    },
    token::{self, Context, TokenError},
};

/// The keys of the records that a transaction created.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreatedRecords {
    tokens: Vec<TokenHash>,
    leases: Vec<NameChain>,
    responses: Vec<RequestHash>,
}

impl CreatedRecords {
    /// Collects the records that `txn` creates. Updates, such as a token's remaining uses, are
    /// ignored.
    pub fn from_txn(txn: &Txn) -> Self {
        let mut created = Self::default();
        for op in txn.ops() {
            let Op::Put {
                key,
                create_revision: None,
                ..
            } = op
            else {
                continue;
            };
            created.tokens.extend(decode_table_key::<Tokens>(key));
            created.leases.extend(decode_table_key::<Leases>(key));
            created.responses.extend(decode_table_key::<Dedupes>(key));
        }
        created
    }

    /// Returns whether no records were created.
    pub fn is_empty(&self) -> bool {
        self.tokens.is_empty() && self.leases.is_empty() && self.responses.is_empty()
    }

    /// Plans a transaction that revokes or deletes the records that still exist.
    ///
    /// # Errors
    /// Fails if storage cannot be read.
    pub fn roll_back(
        &self,
        context: Context<'_>,
        random: &mut dyn Random,
    ) -> Result<Txn, TokenError> {
        let view = context.view;
        let mut txn = Txn::default();

        for hash in &self.leases {
            if let Some(row) = view.get::<Leases>(hash)? {
                let termination = lease::Termination::new(EventKind::Revoked, context.now);
                lease::remove(view.barrier(), &mut txn, &row, termination);
            }
        }

        for hash in &self.tokens {
            if let Some(entry) = token::find_by_hash(context, hash)? {
                token::revoke_token_entry(context, &mut txn, &entry, random)?;
            }
        }

        for hash in &self.responses {
            if let Some(row) = view.get::<Dedupes>(hash)? {
                txn.delete::<Dedupes>(hash);
                txn.delete::<TimeIndex>(&Due {
                    at: row.value.expires,
                    kind: DueKind::Dedupe(*hash),
                });
            }
        }

        Ok(txn)
    }
}

/// Decodes a storage key if it belongs to table `T`.
fn decode_table_key<T: SharedTable>(key: &[u8]) -> Option<T::Key> {
    T::read_key(strip_table_prefix::<T>(key)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        dedupe::{RequestKey, SavedResponse},
        lease::{GrantLease, GrantRequest, grant},
        token::{Create, CreateRequest, authorize, create, identify, tests::TestCluster},
        types::{Path, Secret, TtlRequest},
    };

    #[test]
    fn rollback_removes_only_the_created_records() {
        let (mut cluster, root) = TestCluster::with_root(7);
        let unrelated = cluster.child(&root, "default");
        let (mut created, mut lease, body) = (CreatedRecords::default(), None, b"body");
        let child = cluster
            .commit(|context, random| {
                let caller = identify(context, &root)?;
                let permit = authorize(context, &caller, Create::default())?;
                let mut plan = create(&permit, CreateRequest::default(), random)?;
                let action = GrantLease(Path::parse("a/b").unwrap());
                let request = GrantRequest {
                    payload: Secret::new(Vec::new()),
                    ttl: TtlRequest::Default,
                    renewable: true,
                };
                let permit = authorize(context, &caller, action)?;
                let granted = grant(&permit, request, random).unwrap();
                lease = Some(granted.response.info.id);
                plan.txn.append(granted.txn);
                let hash = caller.entry().hash();
                let key = RequestKey::new(context.view, hash, "id", "Create", body).unwrap();
                let response = SavedResponse {
                    bytes: Secret::new(b"answer".to_vec()),
                    wrapped: false,
                };
                key.record(context.view, &mut plan.txn, response, context.now, random)?;
                created = CreatedRecords::from_txn(&plan.txn);
                Ok::<_, TokenError>(plan)
            })
            .unwrap()
            .id;
        assert!(cluster.is_valid(&child) && !created.is_empty());
        let has_saved_response = |cluster: &TestCluster| {
            cluster.read(|context| {
                let caller = identify(context, &root)?;
                let hash = caller.entry().hash();
                let key = RequestKey::new(context.view, hash, "id", "Create", body).unwrap();
                Ok::<_, TokenError>(
                    key.saved_response(context.view, context.now)
                        .unwrap()
                        .is_some(),
                )
            })
        };
        assert!(has_saved_response(&cluster).unwrap());
        let leases = |cluster: &TestCluster| cluster.rows::<Leases>().len();
        assert_eq!(leases(&cluster), 1);

        let roll_back = |context: Context<'_>, random: &mut dyn Random| {
            let txn = created.roll_back(context, random)?;
            Ok::<_, TokenError>(token::Plan { txn, response: () })
        };
        cluster.commit(roll_back).unwrap();
        assert!(
            !cluster.is_valid(&child) && cluster.is_valid(&unrelated) && cluster.is_valid(&root)
        );
        assert!(!has_saved_response(&cluster).unwrap());
        assert_eq!(leases(&cluster), 0);
        // Rollback is idempotent.
        cluster.commit(roll_back).unwrap();
        assert!(cluster.is_valid(&unrelated));
    }

    #[test]
    fn renewal_creates_no_records() {
        let (mut cluster, root) = TestCluster::with_root(8);
        let child = cluster.child(&root, "default");
        cluster
            .commit(|context, random| {
                let caller = identify(context, &child)?;
                let action = token::Renew(token::TokenTarget::Caller, TtlRequest::Default);
                let plan = token::renew(&authorize(context, &caller, action)?, None, random)?;
                assert!(!plan.txn.is_empty() && CreatedRecords::from_txn(&plan.txn).is_empty());
                Ok::<_, TokenError>(plan)
            })
            .unwrap();
    }
}

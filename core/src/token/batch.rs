//! Batch tokens. The token is its own encrypted record, and nothing is stored. It is valid until it
//! expires, its path or entity is revoked, or its parent expires or is revoked. Any unsealed node
//! can validate it.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    Context, TokenEntry, TokenError,
    ancestry::ValidAncestry,
    entry::{find_by_hash, is_revoked_by_entity, is_revoked_by_path, resolve_entity},
    source_path::is_revoked_in_lower_case,
};
use crate::{
    barrier::{BATCH_OVERHEAD_BYTES, TokenHash},
    random::Random,
    state::{
        BatchOwner, TokenRecord, decode_entity, decode_meta, decode_parent, decode_role,
        meta_entries,
    },
    types::{
        BATCH_SEALED_BYTES_MAX, Cidrs, DisplayName, Expiry, Namespace, PolicySet, TokenId, Ttl,
        UnixMillis,
    },
};

/// Format version of a batch token's contents.
const FORMAT: u32 = 1;
/// Format version outside the root namespace. Tokens from cluster version 8 have [`FORMAT`] there too,
/// and stay valid.
const NAMESPACED_FORMAT: u32 = 2;
/// Format version of a confined token, in any namespace. Earlier releases reject it. They would
/// ignore a new field, and give the token its entity's policies.
const CONFINED_FORMAT: u32 = 3;
/// Maximum size of a batch token's plaintext.
const PLAIN_BYTES_MAX: usize = BATCH_SEALED_BYTES_MAX - BATCH_OVERHEAD_BYTES;

/// Encrypts a record into a batch token. `created_revision` is one more than the revision of the
/// state that the token was planned on, so that only later revocations affect the token.
pub(super) fn seal(
    context: Context<'_>,
    record: &TokenRecord,
    created_revision: u64,
    random: &mut dyn Random,
) -> Result<TokenId, TokenError> {
    let plain = Zeroizing::new(encode(record, created_revision).encode_to_vec());
    let too_large = || {
        TokenError::argument(
            "type",
            format!(
                "a batch token holds at most {PLAIN_BYTES_MAX} bytes; use fewer policies or \
                 bound CIDRs, or less metadata"
            ),
        )
    };
    if plain.len() > PLAIN_BYTES_MAX {
        return Err(too_large());
    }
    let sealed = context
        .view
        .barrier()
        .batch()
        .seal(&plain, random)
        .ok_or(crate::barrier::BarrierError::Key)?;
    TokenId::from_batch(&sealed).ok_or_else(too_large)
}

/// Decrypts and validates a batch token. Returns `None` for malformed, forged, expired and revoked
/// tokens alike.
pub(super) fn open(context: Context<'_>, id: &TokenId) -> Result<Option<TokenEntry>, TokenError> {
    // The length limit on token IDs also bounds the data to decrypt.
    let sealed = id.sealed_batch();
    let barrier = context.view.barrier();
    let Some(plain) = sealed.and_then(|sealed| barrier.batch().open(&sealed)) else {
        return Ok(None);
    };
    let Some((record, created_revision)) = decode(&plain) else {
        return Ok(None);
    };

    let entry = TokenEntry {
        hash: barrier.token_hash(id),
        ancestors: record.ancestors.clone(),
        entity: resolve_entity(context, &record)?,
        record: record.into(),
        created: created_revision,
        parent: None,
        ancestors_expire: None,
        ancestor_entities: Vec::new(),
    };

    let ancestry = validate(context, &to_owner(&entry))?;
    Ok(ancestry.map(|ancestry| TokenEntry {
        parent: ancestry.parent,
        ancestors_expire: ancestry.expires,
        ancestor_entities: ancestry.entities,
        ..entry
    }))
}

/// Returns the details needed to validate a batch token without the token itself.
pub(crate) fn to_owner(entry: &TokenEntry) -> BatchOwner {
    BatchOwner {
        namespace: entry.record.namespace.clone(),
        parent: entry.ancestors.last().copied(),
        path: entry.record.path.clone(),
        display_name: entry.record.display_name.clone(),
        // Batch tokens always expire. Treat one without an expiry as expired.
        expires: entry.record.expiry.at().unwrap_or_default(),
        created_revision: entry.created,
        role: entry.record.role.clone(),
        entity: entry.record.entity,
    }
}

/// Returns when a batch token or one of its ancestors expires, or `None` if it is not valid now.
pub(crate) fn valid_until(
    context: Context<'_>,
    batch: &BatchOwner,
) -> Result<Option<UnixMillis>, TokenError> {
    let ancestry = validate(context, batch)?;
    Ok(ancestry.map(|ancestry| {
        ancestry
            .expires
            .map_or(batch.expires, |at| at.min(batch.expires))
    }))
}

/// Returns the ancestry of a batch token, or `None` if the token is not valid. Everything that the
/// result depends on enters the read set.
pub(super) fn validate(
    context: Context<'_>,
    batch: &BatchOwner,
) -> Result<Option<ValidAncestry>, TokenError> {
    let hashes = context
        .view
        .barrier()
        .name_chain(&batch.namespace, batch.path.split('/'));
    // No renewal can extend this expiry time, so it is never pending. The second check only makes a
    // transaction depend on it.
    if batch.expires <= context.now
        || context.view.has_expired(batch.expires, context.now)
        || is_revoked_by_path(
            context,
            &batch.namespace,
            (&batch.path, &hashes),
            batch.created_revision,
        )?
        || context.in_namespace(&batch.namespace, |home| {
            is_revoked_in_lower_case(home, &batch.path, batch.created_revision)
        })?
        || is_revoked_by_entity(
            context,
            &batch.namespace,
            batch.entity,
            batch.created_revision,
        )
    {
        return Ok(None);
    }

    let Some(hash) = &batch.parent else {
        return Ok(Some(ValidAncestry::default()));
    };

    // A parent newer than its child is a different token that reuses the same custom ID.
    let parent = find_by_hash(context, hash)?;
    let parent = parent.filter(|parent| parent.created < batch.created_revision);
    parent
        .map(|parent| ValidAncestry::from_parent(context, parent, &batch.namespace))
        .transpose()
}

fn encode(record: &TokenRecord, created_revision: u64) -> proto::BatchToken {
    let format = if record.confined {
        CONFINED_FORMAT
    } else if record.namespace.is_root() {
        FORMAT
    } else {
        NAMESPACED_FORMAT
    };

    proto::BatchToken {
        namespace: record.namespace.to_proto(),
        format,
        parent: record.ancestors.last().map(|hash| hash.as_bytes().to_vec()),
        policies: record
            .policies
            .iter()
            .map(|name| name.as_str().into())
            .collect(),
        path: record.path.clone(),
        display_name: record.display_name.as_str().into(),
        meta: meta_entries(&record.meta),
        created_ms: record.created.get(),
        expires_ms: record.expiry.at().unwrap_or_default().get(),
        creation_ttl_s: record.creation_ttl.unwrap_or_default().as_seconds(),
        role: record.role.as_ref().map(|role| role.as_str().to_owned()),
        bound_cidrs: record.bound_cidrs.to_strings().collect(),
        created_revision,
        entity: record.entity.map(|id| id.as_bytes().to_vec()),
    }
}

fn decode(bytes: &[u8]) -> Option<(TokenRecord, u64)> {
    let plain = proto::BatchToken::decode(bytes).ok()?;
    let namespace = Namespace::from_proto(plain.namespace.as_ref())?;
    match plain.format {
        FORMAT | CONFINED_FORMAT => {}
        NAMESPACED_FORMAT if !namespace.is_root() => {}
        _ => return None,
    }

    let policies = PolicySet::parse(plain.policies.iter().map(String::as_str)).ok()?;
    let parent: Option<TokenHash> = decode_parent(plain.parent.as_deref())?;

    let record = TokenRecord {
        namespace,
        accessor: None,
        ancestors: parent.into_iter().collect(),
        // A batch token is never a root token, however it was produced.
        policies: Some(policies).filter(|policies| !policies.is_root())?,
        path: plain.path,
        display_name: DisplayName::from_record(plain.display_name),
        meta: decode_meta(plain.meta)?,
        uses_left: None,
        created: UnixMillis::new(plain.created_ms),
        expiry: Expiry::At(UnixMillis::new(plain.expires_ms)),
        creation_ttl: Some(Ttl::from_seconds(plain.creation_ttl_s).ok()?),
        explicit_max_ttl: None,
        period: None,
        renewable: false,
        last_renewal: None,
        last_increment: None,
        role: decode_role(plain.role.as_deref())?,
        bound_cidrs: Cidrs::parse(plain.bound_cidrs.iter().map(String::as_str)).ok()?,
        entity: decode_entity(plain.entity.as_deref())?,
        login: None,
        creators: Vec::new(),
        confined: plain.format == CONFINED_FORMAT,
    };

    Some((record, plain.created_revision))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{EntityId, Meta, RoleName};

    /// Every later version must be able to read tokens that have been issued.
    #[test]
    fn batch_token_encoding_is_stable() {
        let hash = TokenHash::from_slice(&[1; 32]).unwrap();
        let record = TokenRecord {
            namespace: Namespace::ROOT,
            accessor: None,
            ancestors: vec![hash],
            policies: PolicySet::parse(["a"]).unwrap(),
            path: "p".into(),
            display_name: DisplayName::from_record("n".into()),
            meta: Meta::new([("k".into(), "v".into())]).unwrap(),
            uses_left: None,
            created: UnixMillis::new(2),
            expiry: Expiry::At(UnixMillis::new(3)),
            creation_ttl: Ttl::from_seconds(4).ok(),
            explicit_max_ttl: None,
            period: None,
            renewable: false,
            last_renewal: None,
            last_increment: None,
            role: RoleName::parse("r").ok(),
            bound_cidrs: Cidrs::parse(["10.0.0.0/8"]).unwrap(),
            entity: None,
            login: None,
            creators: Vec::new(),
            confined: false,
        };
        let plain = encode(&record, 5).encode_to_vec();
        let expected_hex = format!(
            "08011220{}1a01612201702a016e32060a016b1201763802400348045201725a0a31302e302e302e302f386005",
            "01".repeat(32)
        );
        assert_eq!(hex::encode(&plain), expected_hex);
        assert_eq!(decode(&plain), Some((record.clone(), 5)));
        let with_entity = TokenRecord {
            entity: EntityId::from_slice(&[6; 16]),
            ..record
        };
        let plain = encode(&with_entity, 5).encode_to_vec();
        let expected_hex = format!("{expected_hex}6a10{}", "06".repeat(16));
        assert_eq!(hex::encode(&plain), expected_hex);
        assert_eq!(decode(&plain), Some((with_entity.clone(), 5)));

        let stored = proto::NamespaceRef {
            ids: vec![7; 16],
            path: "a/".into(),
        };
        let in_tenant = TokenRecord {
            namespace: Namespace::from_proto(Some(&stored)).unwrap(),
            ..with_entity
        };
        let first_format = proto::BatchToken {
            format: FORMAT,
            ..encode(&in_tenant, 5)
        };
        let plain = first_format.encode_to_vec();
        let expected_hex = format!("{expected_hex}72160a10{}1202612f", "07".repeat(16));
        assert_eq!(hex::encode(&plain), expected_hex);
        assert_eq!(decode(&plain), Some((in_tenant.clone(), 5)));

        let token = encode(&in_tenant, 5);
        let plain = token.encode_to_vec();
        assert_eq!(
            hex::encode(&plain),
            expected_hex.replacen("0801", "0802", 1)
        );
        assert_eq!(decode(&plain), Some((in_tenant.clone(), 5)));

        let confined = TokenRecord {
            confined: true,
            ..in_tenant
        };
        let plain = encode(&confined, 5).encode_to_vec();
        assert_eq!(
            hex::encode(&plain),
            expected_hex.replacen("0801", "0803", 1)
        );
        assert_eq!(decode(&plain), Some((confined, 5)));

        for (format, namespace) in [(2, None), (4, Some(stored))] {
            let invalid = proto::BatchToken {
                format,
                namespace,
                ..token.clone()
            };
            assert_eq!(decode(&invalid.encode_to_vec()), None, "{format}");
        }
    }
}

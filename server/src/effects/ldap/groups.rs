//! Finds a user's groups. An incomplete list is a failure, because a group can also deny access.

use futures_util::future::try_join_all;
use tenure_backends::{
    ldap::{GroupSource, LdapAccount, LdapCall, LdapEntry, LdapSearch},
    limits::LDAP_GROUPS_MAX,
};

use super::{
    base_search,
    connection::{Connection, Failure, NO_ATTRIBUTES, NO_SUCH_OBJECT},
};

const TOKEN_GROUPS: &str = "tokenGroups";
/// The result code for an entry in another domain.
const REFERRAL: u32 = 10;
/// The number of SIDs that are resolved at once.
const CONCURRENT_LOOKUPS: usize = 16;

/// Returns the entries that name the user's groups.
pub(super) async fn find(
    connection: &Connection<'_>,
    call: &LdapCall,
    account: &LdapAccount,
) -> Result<Vec<LdapEntry>, Failure> {
    match &call.groups {
        GroupSource::None => Ok(Vec::new()),
        GroupSource::TokenGroups => token_groups(connection, &account.user).await,
        GroupSource::Search {
            base,
            filter,
            attribute,
            page_size,
        } => {
            let search = LdapSearch {
                base: base.clone(),
                is_subtree: true,
                filter: call.group_filter(filter, account),
            };

            let attributes = [attribute.as_str()];
            let found = connection.search(&search, &attributes, *page_size, LDAP_GROUPS_MAX);
            let (entries, result) = found.await?;
            check_complete(&entries, attribute)?;
            Failure::check("the search under groupdn", &result).map(|()| entries)
        }
    }
}

/// Fails if the entries name too many groups, or have only some of an attribute's values.
fn check_complete(entries: &[LdapEntry], attribute: &str) -> Result<(), Failure> {
    let count = |entry: &LdapEntry| entry.values(attribute).len().max(1);
    if entries.iter().map(count).sum::<usize>() > LDAP_GROUPS_MAX {
        let problem = format!("the user has more than {LDAP_GROUPS_MAX} groups");
        return Err(Failure::permanent(problem));
    }
    let mut attributes = entries.iter().flat_map(|entry| &entry.attributes);
    if attributes.any(|(name, _)| name.contains(";range=")) {
        return Err(Failure::permanent(
            "the directory returned only part of groupattr; search for group entries instead",
        ));
    }
    Ok(())
}

async fn token_groups(
    connection: &Connection<'_>,
    user: &LdapEntry,
) -> Result<Vec<LdapEntry>, Failure> {
    let search = base_search(user.dn.clone());
    let (entries, result) = connection.search(&search, &[TOKEN_GROUPS], 0, 1).await?;
    Failure::check("reading tokenGroups", &result)?;
    check_complete(&entries, TOKEN_GROUPS)?;
    // Every user has a primary group.
    let sids = entries.first().map(|entry| entry.values(TOKEN_GROUPS));
    let sids = sids
        .filter(|sids| !sids.is_empty())
        .ok_or_else(|| Failure::permanent("the user's tokenGroups are not readable"))?;
    let mut groups = Vec::new();
    for batch in sids.chunks(CONCURRENT_LOOKUPS) {
        let mut lookups = Vec::new();
        for sid in batch {
            lookups.push(resolve(connection, sid));
        }
        groups.extend(try_join_all(lookups).await?.into_iter().flatten());
    }
    Ok(groups)
}

/// Returns the group with this SID. A SID from another domain, or of a deleted group, has none.
async fn resolve(connection: &Connection<'_>, sid: &[u8]) -> Result<Option<LdapEntry>, Failure> {
    let sid = sid_text(sid).ok_or_else(|| Failure::permanent("tokenGroups has a malformed SID"))?;
    let search = base_search(format!("<SID={sid}>"));
    let (mut entries, result) = connection.search(&search, NO_ATTRIBUTES, 0, 1).await?;
    match result.rc {
        NO_SUCH_OBJECT | REFERRAL => Ok(None),
        _ => Failure::check("resolving a SID", &result).map(|()| entries.pop()),
    }
}

/// Converts a binary security identifier to its text form (MS-DTYP, section 2.4.2).
fn sid_text(sid: &[u8]) -> Option<String> {
    let ([revision, count, authority @ ..], rest) = sid.split_first_chunk::<8>()?;
    let authority = authority
        .iter()
        .fold(0u64, |sum, byte| (sum << 8) | u64::from(*byte));
    let (parts, _) = rest.as_chunks::<4>();
    let parts: Vec<_> = parts
        .iter()
        .map(|part| u32::from_le_bytes(*part))
        .map(|part| format!("-{part}"))
        .collect();
    (rest.len() == usize::from(*count) * 4)
        .then(|| format!("S-{revision}-{authority}{}", parts.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sids_are_converted_to_text() {
        let sid = hex::decode("01020000000000052000000020020000").unwrap();
        assert_eq!(sid_text(&sid).unwrap(), "S-1-5-32-544");
        assert!((0..sid.len()).all(|length| sid_text(&sid[..length]).is_none()));
    }

    #[test]
    fn too_many_groups_and_partial_attributes_are_failures() {
        let is_complete = |name: &str, count| {
            let entry = LdapEntry {
                attributes: vec![(name.to_owned(), vec![b"g".to_vec(); count])],
                ..LdapEntry::default()
            };
            check_complete(&[entry], "memberOf").is_ok()
        };
        assert!(is_complete("memberOf", LDAP_GROUPS_MAX));
        assert!(!is_complete("memberOf", LDAP_GROUPS_MAX + 1));
        assert!(!is_complete("memberOf;range=0-1499", 1_500));
    }
}

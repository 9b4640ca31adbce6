//! Reads what a user's entry alone does not show: which of its values are usernames, and its password
//! policy.

use tenure_backends::{
    ldap::{
        LdapAccount, LdapCall, LdapEntry, LdapSearch, PASSWORD_POLICY_ATTRIBUTES, dn,
        filter::USERNAME,
    },
    limits::LDAP_USERNAMES_MAX,
};

use super::{
    base_search,
    connection::{Connection, Failure, NO_ATTRIBUTES},
};
use crate::limits::LDAP_PASSWORD_POLICIES_MAX;

const NAMING_CONTEXTS: &str = "namingContexts";

/// Adds the usernames in the user's entry. Each is confirmed with the search of a login, so that a
/// user who edits an attribute cannot take a name that belongs to another account.
pub(super) async fn add_usernames(
    connection: &Connection<'_>,
    call: &LdapCall,
    account: &mut LdapAccount,
) -> Result<(), Failure> {
    let user = &account.user;
    let spelling = user.spelling(&call.user_attribute, &call.username);

    // With a DN that is derived from the username, no other name leads to the entry.
    if !call.user_search.is_subtree {
        // The directory may have matched a variant of the name in the DN.
        let first = dn::components(&user.dn)
            .into_iter()
            .flatten()
            .next()
            .filter(|(name, _)| name.eq_ignore_ascii_case(&call.user_attribute));
        let name = spelling.map(str::to_owned);
        account
            .usernames
            .extend(name.or(first.map(|(_, value)| value)));
        return Ok(());
    }

    let mut names = call.possible_usernames(user);
    names.extend(spelling);
    if names.len() > LDAP_USERNAMES_MAX {
        let problem = format!("the user has more than {LDAP_USERNAMES_MAX} names");
        return Err(Failure::permanent(problem));
    }

    for name in names {
        if name == call.username {
            account.usernames.push(name.to_owned());
            continue;
        }

        let search = LdapSearch {
            filter: call.user_filter.render(&[(USERNAME, name)]),
            ..call.user_search.clone()
        };
        let (entries, result) = connection.search(&search, NO_ATTRIBUTES, 0, 1).await?;
        if entries.len() > 1 {
            account.ambiguous_usernames.push(name.to_owned());
            continue;
        }

        Failure::check("the search under userdn", &result)?;
        if entries.iter().any(|entry| entry.dn == user.dn) {
            account.usernames.push(name.to_owned());
        }
    }

    Ok(())
}

/// Returns the user's password policy. A directory does not reveal its default policy, so for a user
/// who has none assigned, returns all policies in the user's naming context.
pub(super) async fn password_policies(
    connection: &Connection<'_>,
    user: &LdapEntry,
) -> Result<Vec<LdapEntry>, Failure> {
    let depends_on_policy = ["pwdAccountLockedTime", "pwdChangedTime"];
    if depends_on_policy
        .iter()
        .all(|name| user.values(name).is_empty())
    {
        return Ok(Vec::new());
    }

    let search = match user.texts("pwdPolicySubentry").next() {
        Some(policy) => base_search(policy.to_owned()),
        None => {
            let root = base_search(String::new());
            let (root, _) = connection.search(&root, &[NAMING_CONTEXTS], 0, 1).await?;
            let contexts = root
                .iter()
                .flat_map(|root| root.texts(NAMING_CONTEXTS))
                .filter(|context| dn::relative_to(&user.dn, context).is_some());
            let Some(base) = contexts.min_by_key(|context| context.len()) else {
                return Ok(Vec::new());
            };
            LdapSearch {
                base: base.to_owned(),
                is_subtree: true,
                filter: "(objectClass=pwdPolicy)".to_owned(),
            }
        }
    };

    let attributes = PASSWORD_POLICY_ATTRIBUTES;
    let count = LDAP_PASSWORD_POLICIES_MAX;
    let (policies, result) = connection.search(&search, attributes, 0, count).await?;
    // An incomplete list may lack the user's policy.
    Ok(if result.rc == 0 { policies } else { Vec::new() })
}

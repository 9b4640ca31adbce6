//! The external call that authenticates a user with an LDAP directory and finds the user's groups.
//! These types hold secrets, so they do not implement `Debug`.

pub mod dn;
pub mod filter;
pub mod url;

use std::{collections::BTreeSet, time::Duration};

use zeroize::Zeroizing;

use self::{filter::FilterTemplate, url::LdapUrl};

/// Finds a user's entry and groups. Runs only on the active node.
#[derive(Clone, PartialEq, Eq)]
pub struct LdapCall {
    /// The directory.
    pub server: LdapServer,
    /// The name that the user logs in with.
    pub username: String,
    /// The password to verify, which must not be empty. It is never sent again after a failure,
    /// because that would lock the account sooner. `None` at a renewal, which only searches.
    pub password: Option<Zeroizing<String>>,
    /// The name to bind as before the user's entry is known. `None`: search for the entry first.
    pub bind_name: Option<String>,
    /// The search that must find exactly the user's entry.
    pub user_search: LdapSearch,
    /// The filter of `user_search`, with the variable `Username`.
    pub user_filter: FilterTemplate,
    /// Whether the call only finds the user's entry.
    pub is_lookup: bool,
    /// The attribute that names the user.
    pub user_attribute: String,
    /// Whether a group filter also gets `username` as it was typed.
    pub is_case_sensitive: bool,
    /// Where the user's groups come from.
    pub groups: GroupSource,
    /// Whether groups are searched anonymously.
    pub is_group_search_anonymous: bool,
}

/// How to connect to a directory.
#[derive(Clone, PartialEq, Eq)]
pub struct LdapServer {
    /// The replicas, in order of preference.
    pub urls: Vec<LdapUrl>,
    /// Whether `ldap://` connections are upgraded with StartTLS.
    pub start_tls: bool,
    /// PEM-encoded CA certificates. If empty, the system's are used.
    pub ca_certificates: String,
    /// A PEM-encoded client certificate and its key, or nothing.
    pub client_identity: Zeroizing<Vec<u8>>,
    /// Whether TLS 1.2 is allowed.
    pub allows_tls12: bool,
    /// Whether TLS 1.3 is allowed.
    pub allows_tls13: bool,
    /// The name and password of the account that searches.
    pub service_account: Option<(String, Zeroizing<String>)>,
    /// The time limit for connecting to one replica.
    pub connection_timeout: Duration,
    /// The time limit for one bind or search.
    pub request_timeout: Duration,
    /// The `derefAliases` value of searches (RFC 4511, section 4.5.1.3).
    pub dereference_aliases: u8,
}

/// A search.
#[derive(Clone, PartialEq, Eq)]
pub struct LdapSearch {
    /// The DN at which the search starts.
    pub base: String,
    /// Whether the search includes the entries below `base`.
    pub is_subtree: bool,
    /// The filter.
    pub filter: String,
}

/// Where a user's groups come from.
#[derive(Clone, PartialEq, Eq)]
pub enum GroupSource {
    /// The user has no groups.
    None,
    /// Active Directory's `tokenGroups` attribute, which includes nested groups.
    TokenGroups,
    /// A search of a subtree.
    Search {
        /// The DN of the subtree.
        base: String,
        /// The filter, with the variables `UserDN` and `Username`.
        filter: FilterTemplate,
        /// The attribute to return.
        attribute: String,
        /// The number of entries in a page. If 0, the search is not paged.
        page_size: i32,
    },
}

/// An entry of a directory.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LdapEntry {
    /// The distinguished name.
    pub dn: String,
    /// The attributes and their values.
    pub attributes: Vec<(String, Vec<Vec<u8>>)>,
}

/// What a directory has about a user.
#[derive(Clone, Default)]
pub struct LdapAccount {
    /// The user's entry, with the attributes of [`LdapCall::user_attributes`].
    pub user: LdapEntry,
    /// The usernames in the entry with which the user search finds only this entry.
    pub usernames: Vec<String>,
    /// The usernames in the entry with which the user search finds several entries.
    pub ambiguous_usernames: Vec<String>,
    /// The entries that the group search found.
    pub groups: Vec<LdapEntry>,
    /// The password policies, one of which applies to the user. Only a renewal reads them.
    pub password_policies: Vec<LdapEntry>,
}

/// The result of an [`LdapCall`].
#[derive(Clone)]
pub enum LdapOutcome {
    /// The user exists, and the password is correct if the call had one.
    Found(Box<LdapAccount>),
    /// There is no such user, or the directory rejected the password.
    Denied {
        /// Whether a search found the user.
        exists: bool,
    },
    /// The configuration does not fit the directory. The server log has the cause.
    Failed,
    /// The user's bind got no response. The directory may have counted it as a failed login.
    BindInterrupted,
    /// No replica responded. The server log has the cause.
    Unreachable,
}

/// Attributes that change when an account is created again or gets a new password.
pub const ACCOUNT_VERSION_ATTRIBUTES: &[&str] = &[
    "entryUUID",
    "nsUniqueId",
    "objectGUID",
    "krbLastPwdChange",
    "pwdChangedTime",
    "pwdLastSet",
    "shadowLastChange",
];

/// Attributes that show whether an account is disabled, locked or expired.
const ACCOUNT_STATE_ATTRIBUTES: &[&str] = &[
    "accountExpires",
    "krbPrincipalExpiration",
    "msDS-User-Account-Control-Computed",
    "nsAccountLock",
    "pwdAccountLockedTime",
    "pwdEndTime",
    "pwdPolicySubentry",
    "pwdStartTime",
    "userAccountControl",
];

/// The attributes of a password policy that decide when locks and passwords expire.
pub const PASSWORD_POLICY_ATTRIBUTES: &[&str] = &[
    "pwdGraceAuthNLimit",
    "pwdLockout",
    "pwdLockoutDuration",
    "pwdMaxAge",
];

impl LdapEntry {
    /// Returns the values of an attribute, whose name can be in any case.
    pub fn values(&self, name: &str) -> &[Vec<u8>] {
        let mut attributes = self.attributes.iter();
        attributes
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map_or(&[], |(_, values)| values)
    }

    /// Returns the values of an attribute that are text.
    pub fn texts(&self, name: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.values(name)
            .iter()
            .filter_map(|value| str::from_utf8(value).ok())
    }

    /// Returns the value of an attribute that equals `text`, ignoring case.
    pub fn spelling(&self, name: &str, text: &str) -> Option<&str> {
        let text = text.to_lowercase();
        self.texts(name).find(|value| value.to_lowercase() == text)
    }

    /// Returns whether `username` occurs in the DN or in a naming attribute, ignoring case.
    /// Directories also ignore extra spaces, accents and Unicode variants. Each such spelling could
    /// have its own lockout count and entity.
    pub fn mentions(&self, username: &str) -> bool {
        let username = username.to_lowercase();
        let mut texts = self.naming_values().chain([self.dn.as_str()]);
        texts.any(|text| text.to_lowercase().contains(&username))
    }

    /// Returns the values of `userattr` and of the attributes that the user filter compares with the
    /// username. A directory may return those under other names, so this excludes the rest instead.
    fn naming_values(&self) -> impl Iterator<Item = &str> {
        let attributes = self.attributes.iter().filter(|(name, _)| {
            let mut others = ACCOUNT_VERSION_ATTRIBUTES
                .iter()
                .chain(ACCOUNT_STATE_ATTRIBUTES);
            !others.any(|other| other.eq_ignore_ascii_case(name))
        });
        attributes
            .flat_map(|(_, values)| values)
            .filter_map(|value| str::from_utf8(value).ok())
    }
}

impl LdapCall {
    /// Returns the attributes to read from the user's entry. It omits the others, because users can
    /// often edit them.
    pub fn user_attributes(&self) -> Vec<&str> {
        let items = self.user_filter.username_items();
        let mut names = BTreeSet::from_iter(items.iter().map(|item| item.attribute));
        names.insert(&self.user_attribute);
        names.extend(ACCOUNT_VERSION_ATTRIBUTES.iter().copied());
        names.extend(ACCOUNT_STATE_ATTRIBUTES.iter().copied());
        names.remove("");
        names.into_iter().collect()
    }

    /// Returns the usernames that may match the user's entry. Only a search shows whether one does.
    pub fn possible_usernames<'e>(&self, user: &'e LdapEntry) -> BTreeSet<&'e str> {
        let items = self.user_filter.username_items();
        let mut names = BTreeSet::new();
        for value in user.naming_values() {
            names.extend(items.iter().filter_map(|item| item.username_in(value)));
        }
        names
    }

    /// Renders a group filter that finds the groups of each of the account's usernames. They are
    /// spelled as in the directory, because attributes such as `memberUid` match case.
    pub fn group_filter(&self, template: &FilterTemplate, account: &LdapAccount) -> String {
        let mut names = BTreeSet::from_iter(&account.usernames);
        let typed = self.username.to_lowercase();
        if self.is_case_sensitive || !names.iter().any(|name| name.to_lowercase() == typed) {
            names.insert(&self.username);
        }
        let dn = account.user.dn.as_str();
        let render =
            |name: &String| template.render(&[(filter::USER_DN, dn), (filter::USERNAME, name)]);
        let filters = Vec::from_iter(BTreeSet::from_iter(names.into_iter().map(render)));
        match filters.as_slice() {
            [only] => only.clone(),
            _ => format!("(|{})", filters.concat()),
        }
    }
}

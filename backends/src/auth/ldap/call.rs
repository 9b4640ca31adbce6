//! Builds the directory call for a user from the configuration.

use std::time::Duration;

use tenure_core::request_error::RequestError;
use zeroize::Zeroizing;

use super::config::{Config, DEREFERENCE_MODES, TLS12, TLS13};
use crate::{
    declare::Declared,
    errors::NOT_CONFIGURED,
    ldap::{
        GroupSource, LdapCall, LdapSearch, LdapServer, dn,
        filter::{FilterTemplate, USER_ATTRIBUTE, USERNAME, placeholder},
    },
};

impl Config {
    /// Returns the call that finds a user, and verifies the password if there is one.
    pub fn call(
        &self,
        username: &str,
        password: Option<Zeroizing<String>>,
    ) -> Result<LdapCall, RequestError> {
        let user_filter = self.login_filter()?;
        let (bind_name, user_search) = self.user_lookup(username, &user_filter)?;
        Ok(LdapCall {
            server: self.server()?,
            username: username.to_owned(),
            password,
            bind_name,
            user_search,
            user_filter,
            is_lookup: false,
            user_attribute: self.userattr.clone(),
            is_case_sensitive: self.case_sensitive_names,
            groups: self.group_source()?,
            is_group_search_anonymous: self.anonymous_group_search,
        })
    }

    fn server(&self) -> Result<LdapServer, RequestError> {
        let password = Zeroizing::new(String::from_utf8_lossy(self.bindpass.expose()).into_owned());
        let service_account = match (self.binddn.is_empty(), password.is_empty()) {
            (true, _) => None,
            (false, false) => Some((self.binddn.clone(), password)),
            // Searching as anybody else could miss groups that restrict the user.
            (false, true) => {
                let message = "the auth method has a binddn but no bindpass; write bindpass, or \
                               clear binddn";
                return Err(NOT_CONFIGURED.with_message(message));
            }
        };

        let client_identity = match self.client_tls_key.expose() {
            [] => Vec::new(),
            key => [self.client_tls_cert.as_bytes(), b"\n", key].concat(),
        };

        let defaults = Self::with_defaults();
        let timeout = |seconds, default| match seconds {
            0 => Duration::from_secs(default),
            _ => Duration::from_secs(seconds),
        };
        let mut modes = (0..).zip(DEREFERENCE_MODES);
        let mode = modes.find(|(_, name)| **name == self.dereference_aliases);

        Ok(LdapServer {
            urls: self.urls(),
            start_tls: self.starttls,
            ca_certificates: self.certificate.clone(),
            client_identity: Zeroizing::new(client_identity),
            allows_tls12: self.tls_min_version.as_str() <= TLS12,
            allows_tls13: self.tls_max_version == TLS13,
            service_account,
            connection_timeout: timeout(self.connection_timeout, defaults.connection_timeout),
            request_timeout: timeout(self.request_timeout, defaults.request_timeout),
            dereference_aliases: mode.map_or(0, |(number, _)| number),
        })
    }

    /// Returns the filter for the user's entry, in which only the username is a variable.
    fn login_filter(&self) -> Result<FilterTemplate, RequestError> {
        let username = placeholder(USERNAME);
        let has_domain = !self.upndomain.is_empty();
        // The attribute and the domain were validated, and need no escaping.
        let (attribute, name) = if has_domain {
            (
                "userPrincipalName",
                format!("{username}@{}", self.upndomain),
            )
        } else {
            (self.userattr.as_str(), username.clone())
        };

        let filter = self.user_filter()?.0.replace(&username, &name);
        let filter = filter.replace(&placeholder(USER_ATTRIBUTE), attribute);
        if self.searches_first() || !has_domain {
            return Ok(FilterTemplate(filter));
        }

        let mut by_name = format!("({attribute}={name})");
        let is_default_filter = filter == by_name;
        if self.enable_samaccountname_login {
            by_name = format!("(|{by_name}(sAMAccountName={username}))");
        }
        let template = if is_default_filter {
            by_name
        } else {
            format!("(&{by_name}{filter})")
        };
        Ok(FilterTemplate(template))
    }

    /// Returns the name for a direct bind, if there is one, and the search for the user's entry.
    fn user_lookup(
        &self,
        username: &str,
        filter: &FilterTemplate,
    ) -> Result<(Option<String>, LdapSearch), RequestError> {
        let mut search = LdapSearch {
            base: self.userdn.clone(),
            is_subtree: true,
            filter: filter.render(&[(USERNAME, username)]),
        };
        if self.searches_first() {
            return Ok((None, search));
        }
        if self.userdn.is_empty() {
            return Err(NOT_CONFIGURED.with_message("the auth method's config has no userdn"));
        }
        if !self.upndomain.is_empty() {
            return Ok((Some(format!("{username}@{}", self.upndomain)), search));
        }
        search.base = format!("{}={},{}", self.userattr, dn::escape(username), self.userdn);
        search.is_subtree = false;
        Ok((Some(search.base.clone()), search))
    }

    fn group_source(&self) -> Result<GroupSource, RequestError> {
        if self.use_token_groups {
            Ok(GroupSource::TokenGroups)
        } else if self.groupdn.is_empty() {
            Ok(GroupSource::None)
        } else {
            Ok(GroupSource::Search {
                base: self.groupdn.clone(),
                filter: self.group_filter()?,
                attribute: self.groupattr.clone(),
                page_size: i32::try_from(self.max_page_size.max(0)).unwrap_or(i32::MAX),
            })
        }
    }
}

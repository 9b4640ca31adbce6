//! Auth methods. Each authenticates a user and determines the settings of their token.

pub mod approle;
pub mod aws;
pub mod cert;
pub mod github;
pub mod jwt;
pub mod kubernetes;
pub mod ldap;
pub mod token_fields;
pub mod userpass;

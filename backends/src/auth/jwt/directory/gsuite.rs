//! Fetches groups and custom attributes from Google Workspace, whose tokens have neither.

use serde_json::Value;
use tenure_core::request_error::RequestError;

use super::{
    super::{
        claims::Claims,
        form::{encode_parameters, escape},
        role::Role,
    },
    Groups,
    api::{Api, query},
    google_token::{self, DirectoryAccess},
    settings::Gsuite,
};
use crate::{external_call::HttpsRequest, request::Request};

const ADVICE: &str = "check that user_claim is the user's sub or email, that the Admin SDK API is \
                      enabled, that gsuite_admin_impersonate can read users and groups, and that \
                      domain is set if the Workspace has several";

impl Gsuite {
    /// Adds the user's custom schemas to the claims, and returns the groups if they are fetched.
    /// `key` is the service account's key file, or empty.
    pub(super) fn look_up(
        &self,
        request: &Request<'_>,
        key: &[u8],
        role: &Role,
        claims: &mut Claims,
    ) -> Result<Option<Groups>, RequestError> {
        let needs_groups = self.fetch_groups && !role.groups_claim.is_empty();
        let needs_schemas = self.fetch_user_info && !self.custom_schemas.is_empty();
        if !needs_groups && !needs_schemas {
            return Ok(None);
        }
        let user = user_key(role, claims)?;
        let mut directory = Directory {
            access: google_token::obtain(request, self, key)?,
            api: Api::new(request, "Google's Directory API", ADVICE),
            settings: self,
        };
        if needs_schemas {
            directory.add_custom_schemas(&user, claims)?;
        }
        needs_groups.then(|| directory.groups(user)).transpose()
    }
}

/// Returns the ID or address under which the directory knows the user.
fn user_key(role: &Role, claims: &Claims) -> Result<String, RequestError> {
    let user = claims.user(role)?;
    let verified = &claims.as_json()["email_verified"];
    // Anyone can register an account under another person's address.
    if claims.text("email") == Some(user) && (verified == false || verified == "false") {
        return Err(RequestError::invalid(
            "error validating claims: the user's email address is not verified",
        ));
    }
    // Escaping leaves dots as they are, and these two would select another path.
    match user {
        "." | ".." => Err(RequestError::invalid(
            "error validating claims: user_claim is not a user ID or an email address",
        )),
        user => Ok(user.to_owned()),
    }
}

struct Directory<'r, 'a> {
    access: DirectoryAccess,
    api: Api<'r, 'a>,
    settings: &'r Gsuite,
}

impl Directory<'_, '_> {
    /// Creates a query. Empty parameters are left out.
    fn query(&self, path: &str, parameters: &[(&str, &str)]) -> HttpsRequest {
        let mut parameters = parameters.to_vec();
        parameters.retain(|(_, value)| !value.is_empty());
        let endpoint = &self.access.endpoint;
        let parameters = encode_parameters(&parameters);
        let url = format!("{endpoint}/admin/directory/v1/{path}?{parameters}");
        query(url, &self.access.token, None)
    }

    /// Adds each custom schema as a claim that is an object.
    fn add_custom_schemas(&mut self, user: &str, claims: &mut Claims) -> Result<(), RequestError> {
        let parameters = [
            ("projection", "custom"),
            ("customFieldMask", self.settings.custom_schemas.as_str()),
            ("fields", "customSchemas"),
        ];
        let query = self.query(&format!("users/{}", escape(user)), &parameters);
        let schemas = match self.api.fetch(query)?["customSchemas"].take() {
            Value::Null => return Ok(()),
            Value::Object(schemas) if schemas.values().all(Value::is_object) => schemas,
            _ => return Err(self.api.malformed()),
        };
        for (name, fields) in schemas {
            claims.set(&name, fields);
        }
        Ok(())
    }

    /// Returns the addresses of the user's groups. It lists a whole level of nesting before the
    /// next, so each group counts at its smallest depth.
    fn groups(&mut self, user: String) -> Result<Groups, RequestError> {
        let mut groups = Groups::default();
        let mut members = vec![user];
        for _ in 0..=self.settings.depth_max {
            members = self.add_direct_groups(members, &mut groups)?;
            if members.is_empty() {
                break;
            }
        }
        Ok(groups)
    }

    /// Adds the groups that directly contain any of `members`, and returns the new ones.
    fn add_direct_groups(
        &mut self,
        members: Vec<String>,
        groups: &mut Groups,
    ) -> Result<Vec<String>, RequestError> {
        let mut added = Vec::new();
        let mut pages = Vec::from_iter(members.into_iter().map(|one| (one, String::new())));
        while !pages.is_empty() {
            let queries = pages.iter().map(|(member, page_token)| {
                let parameters = [
                    ("userKey", member.as_str()),
                    ("domain", self.settings.domain.as_str()),
                    ("maxResults", "200"),
                    ("fields", "nextPageToken,groups(email)"),
                    ("pageToken", page_token.as_str()),
                ];
                self.query("groups", &parameters)
            });
            let queries = queries.collect();
            let responses = self.api.send_all(queries)?;

            for ((member, _), response) in std::mem::take(&mut pages).into_iter().zip(responses) {
                let page = self.api.accept(response)?;
                let items = match &page["groups"] {
                    Value::Null => &[][..],
                    items => items.as_array().ok_or_else(|| self.api.malformed())?,
                };
                for item in items {
                    let address = self.api.text(&item["email"])?;
                    if groups.insert(address)? {
                        added.push(address.to_owned());
                    }
                }

                let next = self.api.next_page(&page["nextPageToken"])?;
                pages.extend(next.map(|page_token| (member, page_token.to_owned())));
            }
        }

        Ok(added)
    }
}

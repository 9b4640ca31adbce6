//! The settings of a connection. [`crate::declare`] explains the syntax of `record!`.

use serde_json::{Value, json};
use tenure_core::request_error::RequestError;

use crate::{
    Comparison, Content,
    declare::record,
    fields::Field,
    records::Record,
    request::Request,
    secrets::database::statement_list::DECODED,
    secrets::database::{
        change::PasswordChange,
        plugins::{self, Plugin},
        settings::{self, Settings},
    },
    setting::Parsed,
};

record! {
    /// A stored connection.
    pub(crate) struct Connection {
        /// Database type. Required for a new connection.
        #[prost(string, tag = 16)]
        pub plugin_name: String =
            Choice(&plugins::NAMES), parse(parse_plugin),
            show(|name, _| Plugin::named(name).name.into());
        /// Connection URL. PostgreSQL: postgresql://{{username}}:{{password}}@host:5432/name.
        /// MySQL: {{username}}:{{password}}@tcp(host:3306)/. TLS is required and verified unless
        /// the URL sets sslmode=disable (PostgreSQL) or tls=false (MySQL).
        #[prost(string, tag = 1)]
        pub url: String = Text.named("connection_url").secret(), readable();
        /// The admin user to log in as. While leases exist, a new admin must be able to revoke
        /// their users.
        #[prost(string, tag = 2)]
        pub username: String = Text;
        /// Password of the admin user.
        #[prost(string, tag = 3)]
        pub password: String = Text.secret().write_only();
        /// Roles that may use the connection. * is a wildcard. If empty, no role may use it.
        #[prost(string, repeated, tag = 4)]
        pub allowed_roles: Vec<String> = StringList.grants().restricts();
        /// Statements that rotate-root runs to set the admin's password, with the placeholders
        /// {{name}} and {{password}}. Defaults to ALTER ROLE or ALTER USER.
        #[prost(string, repeated, tag = 12)]
        pub rotation_statements: Vec<String> =
            Statements.named("root_rotation_statements").compared_as(DECODED);
        /// Name of the password policy (sys/policies/password) for generated passwords. Defaults to
        /// 20 letters, digits and dashes.
        #[prost(string, tag = 14)]
        pub password_policy: String = Text;
        /// Go template that generates the names of new users.
        #[prost(string, tag = 5)]
        pub username_template: String = Text;
        /// PostgreSQL only. Value to substitute for {{password}} in statements: scram-sha-256 for a
        /// hash, which keeps the password out of the database's logs, or password for the
        /// plaintext.
        #[prost(bool, tag = 6)]
        pub sends_plaintext_password: bool =
            Choice(&["scram-sha-256", "password"])
                .named("password_authentication").default(r#""scram-sha-256""#);
        /// PEM-encoded CA certificates for verifying the database server. Defaults to the system
        /// trust store.
        #[prost(string, tag = 8)]
        pub tls_ca: String = Text.holds(Content::KeyFile);
        /// PEM-encoded client certificate and private key to present to the database.
        #[prost(string, tag = 9)]
        pub tls_certificate: String = Text.multiline().secret().write_only();
        /// MySQL only. Name that the server's certificate must have. Defaults to the host in
        /// connection_url.
        #[prost(string, tag = 17)]
        pub tls_server_name: String = Text;
    }
    inputs {
        /// MySQL only. Another name for tls_certificate.
        tls_certificate_key =
            Text.compared_as(Comparison::AliasOf("tls_certificate"))
                .multiline().secret().write_only();
        /// The key of tls_certificate in PEM, if that field holds only the certificate. Send both
        /// in the same request.
        private_key = Text.multiline().secret().write_only();
        /// Maximum number of open connections to the database. If 0, the default of 4 applies.
        /// Tenure opens at most 64, also if the value is higher or negative, which in Vault means
        /// no limit.
        max_open_connections = SignedNumber;
        /// Whether to verify the connection by logging in before it is saved.
        verify_connection = Bool.default("true");
        /// Confirms that a changed connection_url points to the same database. Without it, the
        /// host, port and database name cannot change while issued users exist, because they could
        /// no longer be revoked.
        same_database = Bool;
    }
    internal {
        /// If 0, the default applies.
        #[prost(uint32, tag = 10)]
        pub connections_max: u32;
        /// The rotation in progress, if any.
        #[prost(message, optional, tag = 13)]
        pub password_change: Option<PasswordChange>;
        /// Vault settings that are stored but have no effect.
        #[prost(btree_map = "string, string", tag = 15)]
        pub settings: Settings;
        /// A `max_open_connections` that was capped, as written. Otherwise 0.
        #[prost(sint64, tag = 18)]
        pub requested_connections_max: i64;
    }
    check = Self::apply_tls_and_validate;
    respond = Self::format_vault_response;
}

impl Record for Connection {
    const KIND: u8 = 0;
}

/// Returns the stored form of `plugin_name`, which is empty for the default plugin (PostgreSQL).
pub(super) fn parse_plugin(request: &Request<'_>, field: &Field) -> Parsed<String> {
    match request.text(field)?.filter(|name| !name.is_empty()) {
        Some(name) if name == plugins::DEFAULT.name => Ok(Some(String::new())),
        name => Ok(name),
    }
}

impl Connection {
    pub fn plugin(&self) -> &'static Plugin {
        Plugin::named(&self.plugin_name)
    }

    /// Applies the TLS fields that depend on the plugin or on each other, and checks the URL.
    fn apply_tls_and_validate(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        let plugin = self.plugin();
        if !plugin.supports(fields.tls_server_name.name) {
            self.tls_server_name.clear();
        }

        if let Some(certificate) = request.text(&fields.tls_certificate_key)?
            && plugin.supports(fields.tls_certificate_key.name)
        {
            self.tls_certificate = certificate;
        }

        if let Some(key) = request
            .text(&fields.private_key)?
            .filter(|key| !key.is_empty())
        {
            if !request.is_given(&fields.tls_certificate) || self.tls_certificate.is_empty() {
                let problem = "send it together with tls_certificate";
                return Err(RequestError::argument(fields.private_key.name, problem));
            }
            self.tls_certificate = format!("{}\n{key}", self.tls_certificate);
        }

        if self.url.is_empty() {
            return Err(RequestError::argument(
                fields.url.name,
                "this field is required",
            ));
        }

        if let Some(resource) = (plugin.node_resource)(&self.url) {
            resource
                .require(request.node_access())
                .map_err(|problem| RequestError::argument(fields.url.name, problem))?;
        }
        Ok(())
    }

    /// Redacts the URL, and gives the response Vault's layout: most settings are nested in
    /// `connection_details`.
    fn format_vault_response(&self, data: &mut Value) {
        let fields = Self::FIELD;
        let plugin = self.plugin();
        let mut details = data.take();
        details[fields.url.name] = (plugin.redact_url)(&self.url).into();
        details[fields.max_open_connections.name] = match self.requested_connections_max {
            0 => json!(self.connections_max),
            requested => json!(requested),
        };

        if let Some(details) = details.as_object_mut() {
            for field in [
                fields.plugin_name,
                fields.allowed_roles,
                fields.password_policy,
            ] {
                data[field.name] = details.remove(field.name).into();
            }
            let statements = details.remove(fields.rotation_statements.name);
            data["root_credentials_rotate_statements"] = statements.into();
            details.retain(|field, _| plugin.supports(field));
        }

        data["connection_details"] = details;
        settings::add_to_response(&self.settings, data);
    }
}

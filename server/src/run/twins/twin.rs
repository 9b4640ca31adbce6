//! One of the namespaces that have the same content.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tenure_backends::{
    MountKind,
    secrets::transit::key_wrap::{self, OaepHash},
};

use super::{
    acme,
    data::{self, matches},
    openapi,
    operation::{Arguments, Operation},
    server::{ROOT_TOKEN, Server},
};

const CREATE_CHILD: &str =
    r#"POST:sys/namespaces/child {"custom_metadata": {"owner": "<canary>"}} -> child=/data/id"#;

pub struct Twin<'a> {
    pub name: &'static str,
    /// The IDs and secrets that only this namespace has, by variable name.
    pub variables: BTreeMap<String, String>,
    arguments: Vec<(String, String)>,
    server: &'a Server,
}

impl<'a> Twin<'a> {
    /// Creates the namespace unless it is the root, and its content.
    pub async fn create(server: &'a Server, name: &'static str) -> Self {
        let mut twin = Self::create_leaf(server, name).await;
        twin.run_line(CREATE_CHILD).await;
        twin
    }

    /// Like [`Self::create`], but without a child, so that the namespace can be deleted.
    pub async fn create_leaf(server: &'a Server, name: &'static str) -> Self {
        let variables = BTreeMap::from([("canary".to_owned(), format!("canary-of-{name}"))]);
        let mut twin = Self {
            name: "root",
            variables,
            arguments: data::pairs("arguments.txt"),
            server,
        };

        if name == "root" {
            twin.run_line("DELETE:sys/mounts/secret").await;
        } else {
            twin.run_line(&format!("POST:sys/namespaces/{name} -> namespace=/data/id"))
                .await;
            twin.name = name;
        }

        twin.mount_every_backend().await;
        twin.run_script("content.txt").await;
        twin.import_transit_key().await;
        acme::add_content(server, &mut twin).await;
        twin.run_script("credentials.txt").await;
        twin
    }

    async fn mount_every_backend(&mut self) {
        for backend in tenure_backends::ALL
            .iter()
            .filter(|backend| !backend.is_built_in())
        {
            let table = match backend.kind {
                MountKind::Secrets => "mounts",
                MountKind::Auth => "auth",
            };
            let mut path = backend.name.to_owned();
            let mut body = json!({"type": backend.name, "description": "<canary>"});
            if let Some(version) = backend.version {
                path.push_str(&version.to_string());
                body["options"] = json!({"version": version.to_string()});
            }

            self.run_line(&format!("POST:sys/{table}/{path} {body}"))
                .await;
        }
    }

    /// Wraps a key for this namespace's transit mount, and imports it.
    async fn import_transit_key(&mut self) {
        self.run_line("GET:transit/wrapping_key -> wrapping_key=/data/public_key")
            .await;
        let public_key = self.variables["wrapping_key"].replace("\\n", "\n");
        let wrapped = key_wrap::wrap(&public_key, OaepHash::parse("").unwrap(), &[7; 32]);
        self.variables
            .insert("wrapped_key".to_owned(), STANDARD.encode(wrapped.unwrap()));

        self.run_line(r#"POST:transit/keys/imported/import {"ciphertext": "<wrapped_key>"}"#)
            .await;
    }

    /// Sends the requests of a file with the root token. Each must succeed.
    pub async fn run_script(&mut self, file: &str) {
        for line in data::lines(file) {
            self.run_line(&line).await;
        }
    }

    /// Sends one request in the format of `content.txt`. It must succeed.
    pub async fn run_line(&mut self, line: &str) {
        let line = self.expand(line);
        let (call, captures) = line.split_once(" -> ").unwrap_or((&line, ""));
        let (call, token) = call.split_once(" as ").unwrap_or((call, ROOT_TOKEN));
        let (call, body) = call.split_once(' ').unwrap_or((call, ""));
        let (method, target) = call.split_once(':').unwrap();

        let request = openapi::request(method, target, body.to_owned());
        let response = self.server.send(self.name, token, request).await;
        assert!(
            response.is_success,
            "{}: {line}: {}",
            self.name, response.text
        );

        let json: Value = serde_json::from_str(&response.text).unwrap_or_default();
        for capture in captures.split_whitespace() {
            let (name, pointer) = capture.split_once('=').unwrap();
            let Some(Value::String(value)) = json.pointer(pointer) else {
                panic!("{}: {line}: {json} lacks {pointer}", self.name);
            };

            // The value is inserted into JSON, and searched for in JSON.
            self.variables
                .insert(name.to_owned(), value.replace('\n', "\\n"));
        }
    }

    /// Returns the arguments with which an operation succeeds in this namespace.
    pub fn arguments_of(&self, operation: &Operation) -> Arguments {
        let in_path = operation
            .parameters
            .iter()
            .filter(|name| name.starts_with('{'));
        let mut arguments: Arguments = in_path
            .map(|name| (name.clone(), Value::from("app")))
            .collect();

        for (pattern, template) in &self.arguments {
            if matches(pattern, &operation.name) {
                let json = self.expand(template);
                arguments.extend(serde_json::from_str::<Arguments>(&json).expect(template));
            }
        }

        arguments.retain(|name, value| operation.parameters.contains(name) && !value.is_null());
        arguments
    }

    /// Replaces each `<variable>`.
    pub fn expand(&self, template: &str) -> String {
        let mut parts = template.split('<');
        let mut text = parts.next().unwrap().to_owned();

        for part in parts {
            let (name, rest) = part.split_once('>').unwrap();
            match name {
                "mock" => text.push_str(&self.server.mock.to_string()),
                "name" => text.push_str(self.name),
                _ => text.push_str(self.variables.get(name).expect(name)),
            }
            text.push_str(rest);
        }

        text
    }
}

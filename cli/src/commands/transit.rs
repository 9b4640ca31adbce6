//! `tenure transit import` and `import-version`. The key leaves this process only in wrapped form.

use base64::{Engine, engine::general_purpose::STANDARD};
use clap::{Args, Subcommand};
use serde_json::Value;
use tenure_backends::secrets::transit::key_wrap::{self, OaepHash};
use tenure_client::{Client, proto::WriteRequest};
use tenure_core::types::text;
use zeroize::Zeroizing;

use super::{
    common::{CommonArgs, Context, new_request_id},
    write::print_write_result,
};
use crate::{
    console::Console,
    data_input::{self, Fields},
    failure::Failure,
    progress,
    secret_input::Source,
};

const HELP: &str = "KEY is the base64 encoding of a symmetric key's raw bytes, or of a private key \
     in PKCS #8 DER. The default type is aes256-gcm96; import any other with type=TYPE. \
     The command wraps it with the mount's wrapping key, so the token needs read \
     on MOUNT/wrapping_key. If an HSM can wrap the key itself (CKM_RSA_AES_KEY_WRAP), send its \
     output with `tenure write` instead.";
const NOT_BASE64: &str = "Error: the key is not valid base64. Give a file as @FILE. Convert a binary \
     file with `base64 FILE`, and a PEM file with `openssl pkcs8 -topk8 -nocrypt -outform DER -in \
     FILE | base64`";
/// The exit code of these commands in Vault's CLI if a request fails.
const VAULT_REQUEST_FAILED: u8 = 3;

/// Subcommands of `tenure transit`.
#[derive(Subcommand, Debug)]
pub(crate) enum TransitCommand {
    /// Create a transit key from a key that was generated elsewhere
    #[command(after_help = HELP)]
    Import(ImportArgs),
    /// Add a version to an imported transit key
    #[command(after_help = HELP)]
    ImportVersion(ImportArgs),
}

/// Flags of `tenure transit import` and `import-version`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ImportArgs {
    /// Path of the key: MOUNT/keys/NAME
    #[arg(value_name = "PATH")]
    path: String,
    /// Key to import, in base64
    #[arg(value_name = "KEY|-|@FILE")]
    key: String,
    /// Other fields of the request, as for `tenure write`
    #[arg(value_name = "FIELD=VALUE")]
    data: Vec<String>,
    #[command(flatten)]
    common: CommonArgs,
}

impl ImportArgs {
    /// Returns the fields other than `ciphertext`, and the hash function that they select.
    async fn fields(&self) -> Result<(Fields, OaepHash), Failure> {
        let reads_stdin =
            |field: &String| field.split_once('=').map_or(&**field, |pair| pair.1) == "-";
        if self.key == "-" && self.data.iter().any(reads_stdin) {
            return Err(Failure::local(
                "Error: the key and a field cannot both be read from standard input",
            ));
        }

        let fields = data_input::fields(&self.data).await?;
        if fields.contains_key("ciphertext") {
            return Err(Failure::local(
                "Error: this command sets ciphertext itself; to import a key that is already \
                 wrapped, use `tenure write`",
            ));
        }

        let hash = fields.get("hash_function").map_or("", String::as_str);
        let hash = OaepHash::parse(hash.trim_matches('"'))
            .map_err(|problem| Failure::local(format!("Error: hash_function: {problem}")))?;

        Ok((fields, hash))
    }

    async fn key(&self, console: &mut Console) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let source = Source::parse(&self.key, "Key")?;
        let bytes = source.read_bytes("Key", console).await?;
        let decoded = text::decode(&bytes).map_err(|_| Failure::local(NOT_BASE64))?;
        let encoded = text::trim(&decoded);
        if encoded.is_empty() {
            return Err(Failure::local("Error: Key is empty"));
        }

        // Hexadecimal is also valid base64, but of another key.
        let is_hex = |byte: u8| byte.is_ascii_hexdigit() || byte.is_ascii_whitespace();
        if encoded.bytes().all(is_hex) {
            return Err(Failure::local(
                "Error: the key is hexadecimal; convert it with `xxd -r -p FILE | base64`",
            ));
        }

        let key = text::decode_base64(encoded).map(Zeroizing::new);
        key.ok_or_else(|| Failure::local(NOT_BASE64))
    }
}

pub(crate) async fn run(command: TransitCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    let (args, endpoint) = match command {
        TransitCommand::Import(args) => (args, "import"),
        TransitCommand::ImportVersion(args) => (args, "import_version"),
    };

    // The error does not quote the path, which is the key if the arguments are swapped.
    let key_path = args.path.trim_matches('/');
    let (mount, _) = key_path
        .rsplit_once("/keys/")
        .filter(|(_, name)| !name.contains('/'))
        .ok_or_else(|| Failure::local("Error: the path must have the form MOUNT/keys/NAME"))?;
    let (mut fields, hash) = args.fields().await?;
    let key = args.key(context.console).await?;

    let client = (args.common.connection).client(context.env, context.console)?;
    let ciphertext = wrap(&client, mount, hash, &key).await?;
    fields.insert("ciphertext".to_owned(), Value::from(ciphertext).to_string());

    let client = context.with_requested_wrapping(client, &args.common)?;
    let path = format!("{key_path}/{endpoint}");
    let request = WriteRequest {
        path: path.clone(),
        data: data_input::object(&fields).into_bytes(),
        request_id: new_request_id(),
    };
    let written = client.write(request).await.map_err(|error| {
        Failure::call_at("importing the key at", &path, &error)
            .with_vault_code(VAULT_REQUEST_FAILED)
    })?;

    let request_id = client.last_request_id();
    print_write_result(written, &path, request_id, &args.common, context)
}

/// Returns the key in base64, wrapped with the mount's wrapping key.
async fn wrap(client: &Client, mount: &str, hash: OaepHash, key: &[u8]) -> Result<String, Failure> {
    let path = format!("{mount}/wrapping_key");
    let read = progress::wait("Reading the wrapping key", client.read(&path, b""))
        .await
        .map_err(|error| {
            Failure::call_at("reading", &path, &error).with_vault_code(VAULT_REQUEST_FAILED)
        })?;

    let data: Value = serde_json::from_slice(&read.data).unwrap_or_default();
    let public_key = data["public_key"].as_str().unwrap_or_default();
    let wrapped = key_wrap::wrap(public_key, hash, key).ok_or_else(|| {
        Failure::rejected(format!(
            "Error: {path} returned no RSA public key; check that the mount is a transit engine"
        ))
    })?;

    Ok(STANDARD.encode(wrapped))
}

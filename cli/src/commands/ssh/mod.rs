//! `tenure ssh`: signs the user's public key, and connects with the certificate.

mod key_files;
mod session;

use std::{ffi::OsString, path::PathBuf};

use clap::Args;
use serde_json::{Value, json};
use tenure_client::{
    Client,
    proto::{WriteRequest, WriteResponse},
};

use self::{key_files::KeyFiles, session::Session};
use super::{
    common::{Context, trim_slashes},
    write,
};
use crate::{
    connection::ConnectionArgs,
    failure::Failure,
    output::{OutputArgs, print_warnings},
};

/// Help text on the arguments and the exit code.
pub(super) const HELP: &str = "\
Everything from DESTINATION on is passed to ssh unchanged. To put ssh options before the
destination, write -- first.

The certificate is written to a temporary file, and deleted when ssh exits. The exit code is that
of ssh, or 2 if the server rejects the request.";

/// The extensions that Vault's CLI requests, which are also the defaults of `ssh-keygen`.
const STANDARD_EXTENSIONS: &str = "permit-X11-forwarding,permit-agent-forwarding,permit-port-forwarding,permit-pty,permit-user-rc";

/// Flags of `tenure ssh`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SshArgs {
    /// Role that signs the key
    #[arg(long, value_name = "NAME")]
    role: String,

    /// Authentication mode. Only ca is supported
    #[arg(long, value_name = "MODE", value_parser = ["ca"], ignore_case = true)]
    mode: Option<String>,

    /// Path of the ssh secrets engine
    #[arg(long, value_name = "PATH", default_value = "ssh")]
    mount_point: String,

    /// Comma-separated principals to request. Default: the remote user's name
    #[arg(long, value_name = "NAMES")]
    valid_principals: Option<String>,

    /// Comma-separated extensions to request. Default: OpenSSH's five permit- extensions if the role
    /// allows them all, and otherwise the role's defaults
    #[arg(long, value_name = "NAMES")]
    extensions: Option<String>,

    /// Public key to sign. Default: the private key's path with .pub, or the first of id_ed25519,
    /// id_ecdsa and id_rsa in ~/.ssh
    #[arg(long, value_name = "FILE")]
    public_key_path: Option<PathBuf>,

    /// Private key to authenticate with. Default: the public key's path without .pub
    #[arg(long, value_name = "FILE")]
    private_key_path: Option<PathBuf>,

    /// Print the certificate instead of connecting
    #[arg(long)]
    no_exec: bool,

    /// Verify the host's certificate against the CA of this ssh secrets engine, instead of your
    /// known_hosts. Environment: TENURE_SSH_HOST_KEY_MOUNT_POINT or VAULT_SSH_HOST_KEY_MOUNT_POINT
    #[arg(long, value_name = "PATH")]
    host_key_mount_point: Option<String>,

    /// Comma-separated host patterns for which that CA is trusted. Default: all. Environment:
    /// TENURE_SSH_HOST_KEY_HOSTNAMES or VAULT_SSH_HOST_KEY_HOSTNAMES
    #[arg(long, value_name = "PATTERNS")]
    host_key_hostnames: Option<String>,

    /// Value of ssh's StrictHostKeyChecking. Environment: TENURE_SSH_STRICT_HOST_KEY_CHECKING or
    /// VAULT_SSH_STRICT_HOST_KEY_CHECKING
    #[arg(long, value_name = "VALUE")]
    strict_host_key_checking: Option<String>,

    /// Value of ssh's UserKnownHostsFile. Environment: TENURE_SSH_USER_KNOWN_HOSTS_FILE or
    /// VAULT_SSH_USER_KNOWN_HOSTS_FILE
    #[arg(long, value_name = "FILE")]
    user_known_hosts_file: Option<String>,

    /// The ssh program. Default: ssh. Environment: TENURE_SSH_EXECUTABLE or VAULT_SSH_EXECUTABLE
    #[arg(long, value_name = "PROGRAM")]
    ssh_executable: Option<String>,

    /// Host to connect to, such as user@host, followed by ssh options and a command
    #[arg(required = true, trailing_var_arg = true, value_name = "DESTINATION")]
    arguments: Vec<OsString>,

    #[command(flatten)]
    connection: ConnectionArgs,

    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: SshArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let env = context.env;
    let setting = |flag: &Option<String>, name| {
        flag.clone()
            .filter(|value| !value.is_empty())
            .or_else(|| env.setting(name))
    };

    let keys = KeyFiles::find(&args, env)?;
    let program = setting(&args.ssh_executable, "SSH_EXECUTABLE");
    let mut session = Session::new(program.as_deref().unwrap_or("ssh"), &args.arguments)?;
    let principals = match args.valid_principals.clone() {
        Some(names) if !names.is_empty() => names,
        _ => session.remote_user().await?,
    };

    let client = args.connection.client(env, context.console)?;
    let signed = sign(&client, &args, &keys.read_public()?, &principals).await?;
    if args.no_exec {
        return write::show(signed, client.last_request_id(), &args.output, context);
    }

    print_warnings(&signed.warnings, context.console);
    let data: Value = serde_json::from_slice(&signed.data).unwrap_or_default();
    let certificate = data["signed_key"].as_str().ok_or_else(|| {
        Failure::not_found("Error: the response has no certificate; check -mount-point")
    })?;
    session.authenticate_with(keys.private(), certificate)?;

    if let Some(mount) = setting(&args.host_key_mount_point, "SSH_HOST_KEY_MOUNT_POINT") {
        let hosts = setting(&args.host_key_hostnames, "SSH_HOST_KEY_HOSTNAMES");
        session.trust_only(
            hosts.as_deref().unwrap_or("*"),
            &read_ca(&client, &mount).await?,
        )?;
    } else {
        let checking = setting(
            &args.strict_host_key_checking,
            "SSH_STRICT_HOST_KEY_CHECKING",
        );
        let file = setting(&args.user_known_hosts_file, "SSH_USER_KNOWN_HOSTS_FILE");
        for (name, value) in [
            ("StrictHostKeyChecking", checking),
            ("UserKnownHostsFile", file),
        ] {
            if let Some(value) = value {
                session.set_option(name, &value);
            }
        }
    }

    session.run().await
}

/// Requests a user certificate.
async fn sign(
    client: &Client,
    args: &SshArgs,
    public_key: &str,
    principals: &str,
) -> Result<WriteResponse, Failure> {
    let path = format!("{}/sign/{}", trim_slashes(&args.mount_point), args.role);
    let request = |extensions: &str| {
        let names = extensions
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty());
        let body = json!({
            "public_key": public_key,
            "valid_principals": principals,
            "cert_type": "user",
            "extensions": Value::from_iter(names.map(|name| (name, ""))),
        });
        client.write(WriteRequest {
            path: path.clone(),
            data: body.to_string().into_bytes(),
            request_id: String::new(),
        })
    };

    let result = match request(args.extensions.as_deref().unwrap_or(STANDARD_EXTENSIONS)).await {
        Err(error)
            if args.extensions.is_none() && error.to_string().contains("allowed_extensions") =>
        {
            request("").await
        }
        result => result,
    };
    result.map_err(|error| Failure::call_at("signing the key at", &path, &error))
}

/// Returns the public key of a mount's CA.
async fn read_ca(client: &Client, mount: &str) -> Result<String, Failure> {
    let path = format!("{}/public_key", trim_slashes(mount));
    let response = client.read(&path, b"").await;
    let response = response.map_err(|error| Failure::call_at("reading", &path, &error))?;
    response
        .raw
        .and_then(|raw| String::from_utf8(raw.body.to_vec()).ok())
        .ok_or_else(|| Failure::not_found(format!("Error: {mount} is not an ssh secrets engine")))
}

//! OIDC login. The CLI opens the provider's page in a browser, receives the provider's response on
//! a local port, and passes it to the server. `device.rs` has the flow for device roles.

use std::{collections::BTreeMap, process::Stdio, time::Duration};

use hyper::StatusCode;
use serde_json::{Value, json};
use tenure_client::{
    Client, ErrorKind,
    proto::{Auth, WriteRequest, WriteResponse},
};
use tokio::{process::Command, time::timeout};

use super::{
    callback_listener::{self, CallbackListener, parse_parameters},
    method::parameters,
};
use crate::{
    console::Console,
    failure::{Failure, code},
    platform::BROWSER_LAUNCHER,
};

/// Output of `tenure auth help oidc`.
pub(super) const HELP: &str = "\
Usage: tenure login -method=oidc [role=ROLE]

  Logs in through an OpenID Connect provider in your browser. The role and the provider must allow
  the redirect URI, which is http://localhost:8250/oidc/callback by default.

      $ tenure login -method=oidc role=engineer

  If the role's callback_mode is device, the CLI instead prints a URL and a code to enter on any
  device. That also works over SSH.

Parameters:

  role              Role to log in to. Default: the auth method's default_role.
  callbackmode      If device, require a device role and listen on no port. Default: client.
  skip_browser      If true, print the provider's URL without opening it. Default: false.
  abort_on_error    If true, fail if no browser can be opened. Default: false.
  listenaddress     Address on which to receive the provider's response. Default: localhost.
  port              Port on which to receive it, or 0 for any free port. Default: 8250.
  callbackmethod, callbackhost, callbackport
                    Scheme, host and port of the redirect URI, if a tunnel or proxy leads to the
                    listener. Default: http, localhost, and the listener's port.";

const PARAMETERS: [&str; 9] = [
    "role",
    "callbackmode",
    "skip_browser",
    "abort_on_error",
    "listenaddress",
    "port",
    "callbackmethod",
    "callbackhost",
    "callbackport",
];

/// How long the server accepts the provider's response.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// How long to wait for the browser's launcher to fail. It may also run as long as the browser.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(1);

/// An OIDC login at one mount.
pub(super) struct OidcLogin<'a> {
    /// The mount's path below `auth/`.
    pub(super) mount: &'a str,
    /// The client for the requests that issue no token.
    pub(super) client: &'a Client,
    /// The client for the request that issues the token. It may request wrapping.
    pub(super) login_client: &'a Client,
}

impl OidcLogin<'_> {
    /// Runs the login, and returns the token.
    pub(super) async fn run(
        &self,
        arguments: &[String],
        console: &mut Console,
    ) -> Result<Auth, Failure> {
        let provided = parameters(arguments, &PARAMETERS)?;
        let text =
            |name: &str, default: &'static str| provided.get(name).copied().unwrap_or(default);
        let skip_browser = boolean(&provided, "skip_browser")?;
        let abort_on_error = boolean(&provided, "abort_on_error")?;
        let role = text("role", "");
        let client_nonce = random_nonce()?;

        match text("callbackmode", "") {
            "" | "client" => {}
            "device" => {
                let started = self.start(role, "", &client_nonce).await?;
                return self.poll(&started, &client_nonce, console).await;
            }
            _ => {
                return Err(Failure::local(
                    "Error: callbackmode must be client or device",
                ));
            }
        }

        let callback_port = port(&provided, "callbackport")?;
        let address = text("listenaddress", "localhost").trim_matches(['[', ']']);
        let listen_port = port(&provided, "port")?.unwrap_or(8250);
        let listener = CallbackListener::bind(address, listen_port).await;
        let mut listener = listener.map_err(|error| {
            Failure::local(format!(
                "Error listening on {address} port {listen_port} for the provider's response: \
                 {error}. Use port=PORT to choose another port, or callbackmode=device for a device \
                 role"
            ))
        })?;

        let redirect_uri = format!(
            "{}://{}:{}{}",
            text("callbackmethod", "http"),
            text("callbackhost", "localhost"),
            callback_port.unwrap_or(listener.port),
            callback_listener::PATH,
        );
        let started = self.start(role, &redirect_uri, &client_nonce).await?;
        if started["state"].is_string() {
            drop(listener);
            return self.poll(&started, &client_nonce, console).await;
        }

        let url = started["auth_url"].as_str().unwrap_or_default();
        let query = url.split_once('?').unwrap_or_default().1;
        let state = parse_parameters(query).remove("state").unwrap_or_default();

        console.error(&format!(
            "Complete the login with your OIDC provider at:\n\n    {url}\n"
        ));
        if !skip_browser && let Err(problem) = open_browser(url).await {
            let message = format!("Error opening a browser: {problem}");
            if abort_on_error {
                return Err(Failure::local(message));
            } else {
                console.error(&format!("{message}. Open the URL yourself."))
            }
        }

        console.error("Waiting for the login to complete...");
        let Ok(Some(callback)) = timeout(LOGIN_TIMEOUT, listener.wait(&state)).await else {
            return Err(Failure::local(
                "Error: timed out waiting for the provider's response",
            ));
        };

        let result = self.complete(&callback.parameters, &client_nonce).await;
        let (status, message) = match &result {
            Ok(_) => (
                StatusCode::OK,
                "You are logged in. You can close this window.",
            ),
            Err(failure) if failure.mfa_requirement().is_some() => (
                StatusCode::OK,
                "The login needs a second factor. Return to your terminal to continue.",
            ),
            Err(failure) => (StatusCode::FORBIDDEN, failure.message().unwrap_or_default()),
        };
        callback.respond(status, message).await;

        // The caller of a command prints a wrapping token in place of the command's result.
        result?.ok_or(Failure::quiet(code::OK))
    }

    async fn write(&self, endpoint: &str, data: &Value) -> Result<WriteResponse, Failure> {
        let request = WriteRequest {
            path: format!("auth/{}/oidc/{endpoint}", self.mount),
            data: data.to_string().into_bytes(),
            request_id: String::new(),
        };
        let response = self.client.write(request).await;
        response.map_err(|error| Failure::call("authenticating", &error))
    }

    /// Starts the login, and returns the server's response. Its `auth_url` is an HTTP URL.
    async fn start(
        &self,
        role: &str,
        redirect_uri: &str,
        client_nonce: &str,
    ) -> Result<Value, Failure> {
        let data =
            json!({"role": role, "redirect_uri": redirect_uri, "client_nonce": client_nonce});
        let response = self.write("auth_url", &data).await?;
        let data: Value = serde_json::from_slice(&response.data).unwrap_or_default();
        match data["auth_url"].as_str().unwrap_or_default() {
            "" => Err(Failure::local(format!(
                "Error: the role does not allow the redirect URI {redirect_uri}. Add it to the \
                 role's allowed_redirect_uris"
            ))),
            // The launcher would also open files and other applications.
            url if url.starts_with("https://") || url.starts_with("http://") => Ok(data),
            _ => Err(Failure::local(
                "Error: the server returned an authorization URL that is not an HTTP URL",
            )),
        }
    }

    /// Passes the provider's response to the server, and returns the token unless it is wrapped.
    async fn complete(
        &self,
        response: &BTreeMap<String, String>,
        client_nonce: &str,
    ) -> Result<Option<Auth>, Failure> {
        if let Some(error) = response.get("error") {
            let description = response.get("error_description");
            let description = description.map_or(String::new(), |text| format!(": {text:?}"));
            return Err(Failure::local(format!(
                "Error: the provider ended the login with {error:?}{description}"
            )));
        }

        let mut data = json!({"client_nonce": client_nonce});
        for name in ["state", "code", "iss"] {
            if let Some(value) = response.get(name) {
                data[name] = json!(value);
            }
        }

        if let Some(id_token) = response.get("id_token") {
            let mut form = data.clone();
            form["id_token"] = json!(id_token);
            self.write("callback", &form).await?;
        }

        let client = self.login_client;
        let data = data.to_string();
        match client
            .login_oidc_callback(self.mount, data.as_bytes())
            .await
        {
            Ok(login) => Ok(Some(login.auth)),
            Err(error) if error.kind() == ErrorKind::Wrapped => Ok(None),
            Err(error) => Err(Failure::call("authenticating", &error)),
        }
    }
}

fn boolean(provided: &BTreeMap<&str, &str>, name: &str) -> Result<bool, Failure> {
    match provided
        .get(name)
        .map(|text| text.to_lowercase())
        .as_deref()
    {
        None | Some("false" | "f" | "0") => Ok(false),
        Some("true" | "t" | "1") => Ok(true),
        Some(_) => Err(Failure::local(format!(
            "Error: {name} must be true or false"
        ))),
    }
}

fn port(provided: &BTreeMap<&str, &str>, name: &str) -> Result<Option<u16>, Failure> {
    let port = provided.get(name).map(|text| text.parse()).transpose();
    port.map_err(|_| Failure::local(format!("Error: {name} must be a port number")))
}

/// Returns the secret that lets only this process complete the login.
fn random_nonce() -> Result<String, Failure> {
    let mut bytes = [0_u8; 20];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|error| Failure::local(format!("Error generating a nonce: {error}")))?;
    Ok(hex::encode(bytes))
}

async fn open_browser(url: &str) -> Result<(), String> {
    // The browser gets its own process group, so that Ctrl-C does not close it.
    let launcher = Command::new(BROWSER_LAUNCHER)
        .arg(url)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn();
    let mut launcher = launcher.map_err(|error| format!("{BROWSER_LAUNCHER}: {error}"))?;
    match timeout(LAUNCH_TIMEOUT, launcher.wait()).await {
        Ok(Ok(status)) if !status.success() => Err(format!("{BROWSER_LAUNCHER}: {status}")),
        _ => Ok(()),
    }
}

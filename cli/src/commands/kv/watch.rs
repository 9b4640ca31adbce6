//! `tenure kv watch`.

use clap::Args;
use serde::Serialize;
use tenure_client::{
    Client, Code, Error,
    proto::{KvEvent, KvOperation, KvServiceWatchRequest},
};

use super::super::{
    common::{Context, trim_slashes},
    reconnect::{OPEN_TIMEOUT, Reconnect},
};
use crate::{
    connection::ConnectionArgs,
    failure::Failure,
    namespace::descendant,
    output::{ExactJson, LineArgs, show_line, time},
};

/// Flags of `tenure kv watch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct WatchArgs {
    /// Path of the secret, including the mount unless -mount is set
    #[arg(value_name = "PATH")]
    path: String,

    /// Mount path of the engine
    #[arg(long, value_name = "PATH")]
    mount: Option<String>,

    /// Watch all secrets below PATH. Implied if PATH ends in a slash
    #[arg(long)]
    prefix: bool,

    /// Print the values of the secrets too
    #[arg(long)]
    values: bool,

    /// Start with the changes of this revision. Default: start with the current state
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    since: Option<u64>,

    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    lines: LineArgs,
}

/// Help text.
pub(super) const HELP: &str = "Prints the current state, then each change once, in commit order. A prefix reports only \
     the secrets that you may list and read. A path such as database/static-creds/NAME \
     reports the rotations of a static role. If a server fails, the watch resumes on \
     another. Press Ctrl-C to stop.";

/// One line of output.
#[derive(Default, Serialize)]
struct Line<'a> {
    revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    latest: Option<bool>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<ExactJson>,
}

pub(super) async fn run(args: WatchArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let format = args.lines.format(context.env)?;
    let client = args.connection.client(context.env, context.console)?;
    let (mount, path) = locate(&args, &client).await?;

    let request = KvServiceWatchRequest {
        mount,
        path,
        prefix: args.prefix || args.path.ends_with('/'),
        start_revision: args.since,
        omit_data: !args.values,
    };
    let mut watch = client.with_deadline(OPEN_TIMEOUT).kv_watch(request.clone());
    let mut is_first_attempt = true;

    let mut reconnect = Reconnect::default();
    loop {
        let message = reconnect.message(watch.next().await, context.console).await;
        if is_first_attempt
            && message.as_ref().is_err_and(may_be_in_descendant)
            && let Some((client, request)) = in_descendant(&client, request.clone()).await
        {
            watch = client.with_deadline(OPEN_TIMEOUT).kv_watch(request);
            is_first_attempt = false;
            continue;
        }

        let Some(message) = message.map_err(|error| watch_failure(&error))? else {
            continue;
        };
        is_first_attempt = false;

        let marker = message.state_complete.then(|| Line {
            revision: message.revision,
            event: "state_complete",
            ..Line::default()
        });
        for line in message
            .events
            .iter()
            .map(Line::from_event)
            .chain(marker.map(Ok))
        {
            let line = line?;
            show_line(format, &line.text()?, &line, context.console)?;
        }
    }
}

/// Returns the `mount` and `path` of the request.
async fn locate(args: &WatchArgs, client: &Client) -> Result<(String, String), Failure> {
    let path = trim_slashes(&args.path);
    if let Some(mount) = &args.mount {
        return Ok((trim_slashes(mount).to_owned(), path.to_owned()));
    }
    let found = client
        .get_mount(path)
        .await
        .map_err(|error| Failure::call_at("accessing", path, &error))?;
    // The paths of other engines are given as they are read.
    let mount = match found.r#type.as_str() {
        "kv" => trim_slashes(&found.path),
        _ => "",
    };
    let name = path.strip_prefix(mount).unwrap_or(path);
    Ok((mount.to_owned(), trim_slashes(name).to_owned()))
}

/// Returns whether a namespace in the path can cause this error. It depends on the token's namespace.
fn may_be_in_descendant(error: &Error) -> bool {
    matches!(
        error.code(),
        Code::InvalidArgument | Code::Unauthenticated | Code::PermissionDenied
    )
}

/// Moves the namespaces at the start of a request's path to the client, if there are any. The
/// server rejects a stream whose path starts with a namespace.
async fn in_descendant(
    client: &Client,
    mut request: KvServiceWatchRequest,
) -> Option<(Client, KvServiceWatchRequest)> {
    let field = if request.mount.is_empty() {
        &mut request.path
    } else {
        &mut request.mount
    };
    let path = field.clone();

    // Mounts and namespaces can both have several segments, so try the deepest namespace first.
    for (index, _) in path.rmatch_indices('/') {
        let (prefix, local) = path.split_at(index + 1);
        if let Some(client) = descendant(client, prefix)
            && client.get_mount(local).await.is_ok()
        {
            local.clone_into(field);
            return Some((client, request));
        }
    }

    None
}

/// Converts the error that stopped a watch, adding recovery steps if changes were missed.
fn watch_failure(error: &Error) -> Failure {
    let failure = Failure::call("watching secrets", error);
    if error.is_compacted() {
        failure.with_note("Run the command again, without -since, to start from the current state.")
    } else {
        failure
    }
}

impl<'a> Line<'a> {
    fn from_event(event: &'a KvEvent) -> Result<Self, Failure> {
        let data = event.data.as_deref().map(|data| {
            ExactJson::parse(&String::from_utf8_lossy(data))
                .map_err(|_| Failure::local("Error: the server sent a value that is not JSON"))
        });

        Ok(Self {
            revision: event.revision,
            time: event.time.as_ref().map(time),
            event: match event.operation() {
                KvOperation::Current => "current",
                KvOperation::Write => "write",
                KvOperation::Delete => "delete",
                KvOperation::Undelete => "undelete",
                KvOperation::Destroy => "destroy",
                KvOperation::Prune => "prune",
                KvOperation::Remove => "remove",
                KvOperation::Metadata => "metadata",
                KvOperation::Unspecified => "unknown",
            },
            path: Some(&event.path),
            version: Some(event.version).filter(|version| *version > 0),
            latest: Some(event.latest),
            deleted: event.deleted,
            data: data.transpose()?,
        })
    }

    /// Returns the line in table format.
    fn text(&self) -> Result<String, Failure> {
        let data = self.data.as_ref().map(tenure_json::to_string).transpose();
        let parts = [
            self.time.clone(),
            Some(self.event.to_owned()),
            self.path.map(str::to_owned),
            self.version.map(|version| format!("version {version}")),
            self.deleted.then(|| "deleted".to_owned()),
            data.map_err(|error| Failure::local(format!("Error writing JSON: {error}")))?,
            Some(format!("(revision {})", self.revision)),
        ];
        Ok(parts.into_iter().flatten().collect::<Vec<_>>().join("  "))
    }
}

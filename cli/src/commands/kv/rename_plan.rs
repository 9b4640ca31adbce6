//! The requests of `tenure kv move`: it lists a directory, checks each move, and then sends them.
//!
//! Each secret is under exactly one name at all times, and no new name lies in the source
//! directory. The secrets that remain there are therefore the work that a second run has left.

use std::time::Duration;

use serde_json::json;
use tenure_client::{Code, Error, ErrorKind, proto};

use super::{
    super::{
        common::new_request_id,
        list::{KEYS_MAX, PAGE_ROWS},
    },
    location::SecretLocation,
};
use crate::{
    failure::Failure,
    progress::{Progress, Unit},
};

/// The time between two attempts of a request that a rate limit has rejected.
const RATE_LIMIT_PAUSE: Duration = Duration::from_secs(1);
/// The maximum number of such pauses for one request. They outlast an interval of one minute.
const RATE_LIMIT_PAUSES_MAX: usize = 90;

/// A secret's old and new name, relative to the mount.
struct SecretMove {
    source: String,
    destination: String,
}

/// The moves of one command, in order.
pub(super) struct MovePlan {
    source: SecretLocation,
    is_directory: bool,
    moves: Vec<SecretMove>,
}

impl MovePlan {
    pub(super) fn for_secret(source: SecretLocation, destination: String) -> Self {
        Self {
            moves: vec![SecretMove {
                source: source.name.clone(),
                destination,
            }],
            source,
            is_directory: false,
        }
    }

    /// Plans a move for each secret under `source`. An empty `destination` is the mount's root.
    pub(super) async fn for_directory(
        source: SecretLocation,
        destination: &str,
    ) -> Result<Self, Failure> {
        let mount = &source.mount;
        let old_prefix = prefix(&source.name);
        let new_prefix = prefix(destination);

        let names = list_recursively(&source).await?;
        if names.is_empty() {
            return Err(Failure::not_found(format!(
                "Error: found no secrets to move under {mount}/{old_prefix}"
            )));
        }

        let moves = Vec::from_iter(names.iter().map(|name| SecretMove {
            source: format!("{old_prefix}{name}"),
            destination: format!("{new_prefix}{name}"),
        }));
        let is_inside = |one: &&SecretMove| one.destination.starts_with(&old_prefix);
        if let Some(inside) = moves.iter().find(is_inside) {
            return Err(Failure::local(format!(
                "Error: the new path {mount}/{} is inside the source, {mount}/{old_prefix}. Move \
                 the secrets to a directory outside it first. Nothing was moved.",
                inside.destination
            )));
        }

        Ok(Self {
            source,
            is_directory: true,
            moves,
        })
    }

    /// Returns each secret's old and new path, including the mount.
    pub(super) fn paths(&self) -> Vec<(String, String)> {
        let path = |name: &str| format!("{}/{name}", self.source.mount);
        let pair = |one: &SecretMove| (path(&one.source), path(&one.destination));
        self.moves.iter().map(pair).collect()
    }

    /// Sends each move as a dry run. Fails with all of the server's objections.
    pub(super) async fn check(&self) -> Result<(), Failure> {
        let progress = Progress::start("Checking secrets", Unit::Rows);
        let mut objections = Vec::new();

        for one in &self.moves {
            match self.send(one, true).await {
                Ok(()) => progress.counter().add(1),
                Err(error) if self.is_directory && is_about_one_secret(&error) => {
                    objections.push(format!("  {}: {error}", self.describe(one)));
                }
                Err(error) => return Err(self.failure("checking the move of", one, &error)),
            }
        }

        if objections.is_empty() {
            return Ok(());
        }
        Err(Failure::rejected(format!(
            "Error: {} of {} secrets cannot be moved, so nothing was moved:\n{}",
            objections.len(),
            self.moves.len(),
            objections.join("\n")
        )))
    }

    /// Moves the secrets, and passes a line of progress to `report` after each. Stops at the first
    /// failure.
    pub(super) async fn execute(&self, mut report: impl FnMut(&str)) -> Result<(), Failure> {
        let total = self.moves.len();
        let unfinished = |failure: Failure, moved: usize| {
            if !self.is_directory {
                return failure;
            }
            failure.with_note(&format!(
                "Moved {moved} of {total} secrets. Run the command again to move any that remain."
            ))
        };

        for (moved, one) in self.moves.iter().enumerate() {
            self.send(one, false)
                .await
                .map_err(|error| unfinished(self.failure("moving", one, &error), moved))?;

            report(&format!(
                "[{}/{total}] Moved {}",
                moved + 1,
                self.describe(one)
            ));
        }

        if self.is_directory {
            let emptied = self.require_empty_source().await;
            emptied.map_err(|failure| unfinished(failure, total))?;
        }
        Ok(())
    }

    /// Fails if a client has written under the old directory since it was listed.
    async fn require_empty_source(&self) -> Result<(), Failure> {
        let SecretLocation { mount, name, .. } = &self.source;

        match list_recursively(&self.source).await?.first() {
            None => Ok(()),
            Some(written) => Err(Failure::rejected(format!(
                "Error: {mount}/{name}/{written} was written during the move. A client may still \
                 use the old paths. If that secret was already moved, write its new value to the new \
                 path, and remove it with `tenure kv metadata delete`."
            ))),
        }
    }

    /// Sends one move. Its request ID lets the client retry it across a failover.
    async fn send(&self, one: &SecretMove, is_dry_run: bool) -> Result<(), Error> {
        // A rule's allowed_parameters need not name dry_run to allow the move of one secret.
        let mut body = json!({ "destination": one.destination });
        if is_dry_run {
            body["dry_run"] = true.into();
        }

        let request = proto::WriteRequest {
            path: format!("{}/move/{}", self.source.mount, one.source),
            data: body.to_string().into_bytes(),
            request_id: new_request_id(),
        };
        let write = || self.source.client.write(request.clone());

        if self.is_directory {
            wait_for_rate_limit(write).await.map(drop)
        } else {
            write().await.map(drop)
        }
    }

    fn describe(&self, one: &SecretMove) -> String {
        let mount = &self.source.mount;
        format!("{mount}/{} to {mount}/{}", one.source, one.destination)
    }

    fn failure(&self, action: &str, one: &SecretMove, error: &Error) -> Failure {
        let action = format!("{action} {}", self.describe(one));

        match error.reason() {
            Some("NOT_A_VERSIONED_PATH") => Failure::rejected(format!(
                "Error {action}: the active node runs an older release, which cannot move \
                 secrets. Upgrade every node first."
            )),
            Some("SECRET_NOT_FOUND") if !self.is_directory => Failure::call(&action, error)
                .with_note("To move a directory, end both paths with a slash."),
            _ => Failure::call(&action, error),
        }
    }
}

/// Returns whether the server rejected this move, and may accept the others.
fn is_about_one_secret(error: &Error) -> bool {
    error.kind() == ErrorKind::Server
        && (matches!(error.code(), Code::InvalidArgument | Code::PermissionDenied)
            || error.reason() == Some("SECRET_NOT_FOUND"))
}

/// Returns a directory's name with a trailing slash, or an empty string for the mount's root.
fn prefix(directory: &str) -> String {
    if directory.is_empty() {
        String::new()
    } else {
        format!("{directory}/")
    }
}

/// Returns the sorted names of all secrets under a directory, relative to it. It lists each level,
/// because few policies grant `scan`.
async fn list_recursively(directory: &SecretLocation) -> Result<Vec<String>, Failure> {
    let progress = Progress::start("Listing secrets", Unit::Rows);
    let client = directory.client.without_wrapping();
    let mut names = Vec::new();
    let mut pages = vec![(String::new(), String::new())];

    while let Some((subdirectory, page_token)) = pages.pop() {
        let path = format!("{}/{subdirectory}", directory.path("metadata"));
        let page = match wait_for_rate_limit(|| client.list(&path, PAGE_ROWS, &page_token)).await {
            Err(error) if error.reason() == Some("SECRET_NOT_FOUND") => continue,
            page => page.map_err(|error| Failure::call(&format!("listing {path}"), &error))?,
        };

        for key in page.keys {
            let name = format!("{subdirectory}{key}");
            if name.ends_with('/') {
                pages.push((name, String::new()));
            } else {
                names.push(name);
                progress.counter().add(1);
            }
        }
        if !page.next_page_token.is_empty() {
            pages.push((subdirectory, page.next_page_token));
        }

        if names.len() + pages.len() > KEYS_MAX {
            return Err(Failure::local(format!(
                "Error: the directory has more than {KEYS_MAX} secrets; move its subdirectories \
                 separately"
            )));
        }
    }

    names.sort();
    Ok(names)
}

/// Repeats a request while a rate limit rejects it. Every run checks the whole directory first, so
/// a run that stopped at the limit would never get further than the one before.
async fn wait_for_rate_limit<T, F>(request: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    for _ in 0..RATE_LIMIT_PAUSES_MAX {
        match request().await {
            Err(error) if error.reason() == Some("RATE_LIMITED") => {
                tokio::time::sleep(RATE_LIMIT_PAUSE).await;
            }
            result => return result,
        }
    }

    request().await
}

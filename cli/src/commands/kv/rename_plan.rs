//! The requests of `tenure kv move`: it lists a directory, checks each move, and then sends them.
//!
//! Each secret is under exactly one name at all times, and no new name lies in the source
//! directory. The secrets that remain there are therefore the work that a second run has left. For
//! the same reason, no move depends on another, and they are sent concurrently.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use serde_json::json;
use tenure_client::{Applied, Code, Error, ErrorKind, proto};

use super::{
    super::{
        bulk::{Bulk, is_interrupted_wait, stopping_error},
        common::new_request_id,
        list::{KEYS_MAX, PAGE_ROWS},
    },
    location::SecretLocation,
};
use crate::{
    failure::Failure,
    interrupt::Deferral,
    progress::{Progress, Unit},
};

/// A secret's old and new name, relative to the mount.
struct SecretMove {
    source: String,
    destination: String,
    /// Every attempt has this ID, so the server recognizes a move that it has already applied.
    request_id: String,
    dry_run_request_id: String,
    /// Whether any attempt had an unknown outcome. A later rejection does not undo that attempt.
    may_be_applied: AtomicBool,
}

impl SecretMove {
    fn new(source: String, destination: String) -> Self {
        Self {
            source,
            destination,
            request_id: new_request_id(),
            dry_run_request_id: new_request_id(),
            may_be_applied: AtomicBool::new(false),
        }
    }
}

/// The moves of one command, in order.
pub(super) struct MovePlan {
    source: SecretLocation,
    is_directory: bool,
    moves: Vec<SecretMove>,
    bulk: Bulk,
}

impl MovePlan {
    pub(super) fn for_secret(source: SecretLocation, destination: String) -> Self {
        Self {
            moves: vec![SecretMove::new(source.name.clone(), destination)],
            source,
            is_directory: false,
            bulk: Bulk::new(),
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

        let bulk = Bulk::new();
        let names = list_recursively(&bulk, &source).await?;
        if names.is_empty() {
            return Err(Failure::not_found(format!(
                "Error: found no secrets to move under {mount}/{old_prefix}"
            )));
        }

        let moves = Vec::from_iter(names.iter().map(|name| {
            SecretMove::new(format!("{old_prefix}{name}"), format!("{new_prefix}{name}"))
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
            bulk,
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
        let mut errors = Vec::new();

        self.send_all(true, |one, result| match result {
            Ok(()) => progress.counter().add(1),
            Err(error) if self.is_directory && is_about_one_secret(&error) => {
                objections.push(format!("  {}: {error}", self.describe(one)));
            }
            Err(error) => errors.push((one, error)),
        })
        .await;

        if let Some((one, error)) = stopping_error(&errors) {
            return Err(self.failure("checking the move of", one, error));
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

    /// Moves the secrets, and passes a line of progress to `report` for each, in order. After a
    /// failure or Ctrl-C, it starts no further move, and waits for those in flight.
    pub(super) async fn execute(&self, mut report: impl FnMut(&str)) -> Result<(), Failure> {
        let total = self.moves.len();
        let mut moved = 0;
        let mut errors = Vec::new();

        let deferral = Deferral::start();
        self.send_all(false, |one, result| match result {
            Ok(()) => {
                moved += 1;
                report(&format!("[{moved}/{total}] Moved {}", self.describe(one)));
            }
            Err(error) => errors.push((one, error)),
        })
        .await;
        drop(deferral);

        let result = match self.combined_failure(&errors) {
            Some(failure) => Err(failure),
            None if moved < total => Err(interrupted()),
            None if self.is_directory => self.require_empty_source().await,
            None => Ok(()),
        };

        result.map_err(|failure| {
            let failure = failure.or_interrupted();
            if !self.is_directory {
                return failure;
            }
            failure.with_note(&format!(
                "Moved {moved} of {total} secrets. Run the command again to move any that remain."
            ))
        })
    }

    /// Explains the error that stopped the command, and lists the outcome of each failed move.
    fn combined_failure(&self, errors: &[(&SecretMove, Error)]) -> Option<Failure> {
        let (first, error) = stopping_error(errors)?;
        if !self.is_directory {
            return Some(self.failure("moving", first, error));
        }

        let failure = if is_interrupted_wait(error) {
            interrupted()
        } else {
            self.failure("moving", first, error)
        };

        let lines = errors.iter().map(|(one, error)| {
            let outcome = if one.may_be_applied.load(Relaxed) {
                "May have moved"
            } else {
                "Did not move"
            };
            let line = format!("{outcome} {}", self.describe(one));

            // The first error is already printed above the list.
            if one.source == first.source || is_interrupted_wait(error) {
                line
            } else {
                format!("{line}: {error}")
            }
        });
        Some(failure.with_note(&Vec::from_iter(lines).join("\n")))
    }

    /// Fails if a client has written under the old directory since it was listed.
    async fn require_empty_source(&self) -> Result<(), Failure> {
        let SecretLocation { mount, name, .. } = &self.source;

        match list_recursively(&self.bulk, &self.source).await?.first() {
            None => Ok(()),
            Some(written) => Err(Failure::rejected(format!(
                "Error: {mount}/{name}/{written} was written during the move. A client may still \
                 use the old paths. If that secret was already moved, write its new value to the new \
                 path, and remove it with `tenure kv metadata delete`."
            ))),
        }
    }

    /// Sends the moves, and passes each result to `report`, in order.
    async fn send_all<'a>(
        &'a self,
        is_dry_run: bool,
        mut report: impl FnMut(&'a SecretMove, Result<(), Error>),
    ) {
        let send = async |one: &SecretMove| self.send(one, is_dry_run).await;

        match &self.moves[..] {
            // One secret does not wait for a rate limit.
            [one] if !self.is_directory => report(one, send(one).await),
            moves => {
                let is_tolerated = |error: &Error| is_dry_run && is_about_one_secret(error);
                self.bulk.send(moves, send, is_tolerated, report).await;
            }
        }
    }

    /// Sends one move. Its request ID lets the client retry it across a failover.
    async fn send(&self, one: &SecretMove, is_dry_run: bool) -> Result<(), Error> {
        // A rule's allowed_parameters need not name dry_run to allow the move of one secret.
        let mut body = json!({ "destination": one.destination });
        let mut request_id = &one.request_id;
        if is_dry_run {
            body["dry_run"] = true.into();
            request_id = &one.dry_run_request_id;
        }

        let request = proto::WriteRequest {
            path: format!("{}/move/{}", self.source.mount, one.source),
            data: body.to_string().into_bytes(),
            request_id: request_id.clone(),
        };
        let result = self.source.client.write(request).await;

        if !is_dry_run
            && result
                .as_ref()
                .is_err_and(|error| error.applied() != Applied::No)
        {
            one.may_be_applied.store(true, Relaxed);
        }
        result.map(drop)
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
async fn list_recursively(bulk: &Bulk, directory: &SecretLocation) -> Result<Vec<String>, Failure> {
    let progress = Progress::start("Listing secrets", Unit::Rows);
    let client = directory.client.without_wrapping();
    let path = |subdirectory: &str| format!("{}/{subdirectory}", directory.path("metadata"));
    let is_absent = |error: &Error| error.reason() == Some("SECRET_NOT_FOUND");

    let mut names = Vec::new();
    let mut next_pages = vec![(String::new(), String::new())];
    while !next_pages.is_empty() {
        let pages = std::mem::take(&mut next_pages);
        let mut pending = pages.len();
        let mut errors = Vec::new();
        let mut is_too_large = false;

        let list = async |(subdirectory, page_token): &(String, String)| {
            client
                .list(&path(subdirectory), PAGE_ROWS, page_token)
                .await
        };
        bulk.send(&pages, list, is_absent, |(subdirectory, _), result| {
            pending -= 1;
            let page = match result {
                Ok(page) => page,
                Err(error) if is_absent(&error) => return,
                Err(error) => {
                    errors.push((path(subdirectory), error));
                    return;
                }
            };

            for key in page.keys {
                let name = format!("{subdirectory}{key}");
                if name.ends_with('/') {
                    next_pages.push((name, String::new()));
                } else {
                    names.push(name);
                    progress.counter().add(1);
                }
            }
            if !page.next_page_token.is_empty() {
                next_pages.push((subdirectory.clone(), page.next_page_token));
            }

            if names.len() + next_pages.len() + pending > KEYS_MAX {
                bulk.stop();
                is_too_large = true;
            }
        })
        .await;

        if is_too_large {
            return Err(too_many_secrets());
        }
        if let Some((path, error)) = stopping_error(&errors) {
            return Err(Failure::call(&format!("listing {path}"), error));
        }
        if pending > 0 {
            return Err(interrupted());
        }
    }

    names.sort();
    Ok(names)
}

fn too_many_secrets() -> Failure {
    Failure::local(format!(
        "Error: the directory has more than {KEYS_MAX} secrets; move its subdirectories separately"
    ))
}

fn interrupted() -> Failure {
    Failure::local("Error: the move was interrupted")
}

//! Builds a watch's events from the current secrets and from the stored history of changes, and
//! reads the secret values to deliver with them.

use tenure_core::{
    mount::UseSecrets,
    random::Random,
    request_error::RequestError,
    state::{SecretChange, SecretEvent, SecretOperation},
    token::{CallerToken, Context, ErrorKind},
    types::{Path, UnixMillis},
};
use zeroize::Zeroizing;

use super::{WatchTarget, join, permit, unless_denied};
use crate::{
    framework::{
        backend::Verb,
        errors::NOT_FOUND,
        external_call::ExternalCalls,
        pattern::Capture,
        request::{Page, Request, Scope},
        values::Body,
        watch::LatestVersion,
    },
    json,
};

/// A secret's current state or a change to it. The watcher's access has not been checked yet.
#[derive(Debug)]
pub struct WatchEvent {
    /// The change, or `None` for the current state.
    pub operation: Option<SecretOperation>,
    /// The secret's name within its mount.
    pub name: Path,
    /// The revision of the change or the state.
    pub revision: u64,
    /// The version, or 0 if there is none to report.
    pub version: u64,
    /// Whether the event concerns what a read of the latest version returns.
    pub is_latest: bool,
    /// For the current state, whether the version is deleted or destroyed.
    pub is_deleted: bool,
    /// The time of the change.
    pub at: Option<UnixMillis>,
    /// Identifies the value even if `version` is not reported.
    stored_version: u64,
}

/// A value for a watcher, with the read that produced it. It has no `Debug`, because it is secret.
pub struct WatchedValue {
    /// The secret's fields, as a JSON object.
    pub data: Zeroizing<Vec<u8>>,
    /// The read that was authorized.
    pub action: UseSecrets,
    /// The read's parameters, as a JSON object, or empty.
    pub parameters: String,
    /// The read's whole response.
    pub response: Zeroizing<Vec<u8>>,
}

impl WatchTarget {
    /// Returns whether the event marks a gap in the history of changes: recording has only just
    /// started, or a mount at, above or below the watched one has changed. The watch must then
    /// start again from the current state.
    pub fn is_interrupted_by(&self, event: &SecretEvent) -> bool {
        let own = self.mount.path.as_str();
        match event {
            SecretEvent::Changed(_) => false,
            SecretEvent::RecordingStarted => true,
            SecretEvent::MountChanged(namespace, path) => {
                let path = path.as_str();
                *namespace == self.namespace
                    && (path == own || is_below(path, own) || is_below(own, path))
            }
        }
    }

    /// Returns the events for a change, one per version, or none if the changed secret is not
    /// watched.
    pub fn events(&self, change: &SecretChange, revision: u64) -> Vec<WatchEvent> {
        let is_watched = if self.is_prefix {
            self.name.is_empty() || is_below(change.name.as_str(), &self.name)
        } else {
            change.name.as_str() == self.name
        };
        if change.mount != self.mount.id || !is_watched {
            return Vec::new();
        }

        let event = |version: u64| WatchEvent {
            operation: Some(change.operation),
            name: change.name.clone(),
            revision,
            version: self.reported(version),
            is_latest: match change.operation {
                SecretOperation::Remove => true,
                SecretOperation::Metadata => false,
                _ => version == change.latest_version,
            },
            is_deleted: false,
            at: Some(change.at),
            stored_version: version,
        };

        if change.versions.is_empty() {
            vec![event(0)]
        } else {
            change.versions.iter().copied().map(event).collect()
        }
    }

    /// Returns one page of events that describe the watched secrets' current state, and the token
    /// of the next page, which is empty on the last.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn state(
        &self,
        context: Context<'_>,
        page: Page<'_>,
        random: &mut dyn Random,
    ) -> Result<(Vec<WatchEvent>, String), RequestError> {
        let (names, next_page) = if self.is_prefix {
            self.scan(context, page, random)?
        } else {
            (vec![self.name.clone()], String::new())
        };

        let mut events = Vec::new();
        for name in names {
            let Some(latest) = self.latest(context, &name)? else {
                continue;
            };
            events.push(WatchEvent {
                operation: None,
                name: Path::parse(&name).map_err(|error| RequestError::argument("path", error))?,
                revision: context.view.revision(),
                version: self.reported(latest.version),
                is_latest: true,
                is_deleted: latest.is_deleted,
                at: None,
                stored_version: latest.version,
            });
        }

        Ok((events, next_page))
    }

    fn scan(
        &self,
        context: Context<'_>,
        page: Page<'_>,
        random: &mut dyn Random,
    ) -> Result<(Vec<String>, String), RequestError> {
        let body = Body::read(&[])?;
        let calls = ExternalCalls::default();
        let captures = captures(&self.name);
        let reply = (self.support.scan)(&mut Request {
            page,
            ..Request::new(self.scope(context, &captures), &body, random, &calls)
        });

        match reply {
            Err(error) if error.reason == NOT_FOUND.reason => Ok(Default::default()),
            Err(error) => Err(error),
            Ok(reply) => {
                let names = reply.keys.iter().map(|name| join(&[&self.name, name]));
                Ok((names.collect(), reply.next_page))
            }
        }
    }

    /// Reads the value that an event is about, if it is still stored and the caller may read it.
    ///
    /// # Errors
    /// Fails if the token is invalid or the state cannot be read.
    pub fn value(
        &self,
        context: Context<'_>,
        caller: &CallerToken,
        event: &WatchEvent,
        random: &mut dyn Random,
    ) -> Result<Option<WatchedValue>, RequestError> {
        // Only an event for the latest version gets a value, so that one revision carries at most
        // one value.
        let has_value = matches!(
            event.operation,
            None | Some(SecretOperation::Write | SecretOperation::Undelete)
        );
        if !has_value || !event.is_latest || event.is_deleted {
            return Ok(None);
        }

        let latest = self.latest(context, event.name.as_str())?;
        let parameters = match latest.filter(|latest| latest.since_revision <= event.revision) {
            Some(latest) if latest.version == event.stored_version => String::new(),
            // The version has been superseded. Request it with the `version` parameter, which
            // policies can forbid.
            Some(_) if self.support.has_versions => format!("{{\"version\":{}}}", event.version),
            _ => return Ok(None),
        };

        let path = self.read_path(event.name.as_str());
        let permitted = permit(context, caller, &path, Verb::Read, parameters.as_bytes());
        let Some((target, permit)) = unless_denied(permitted)? else {
            return Ok(None);
        };
        let reply = match target.run(&permit, Page::default(), random, &ExternalCalls::default()) {
            Ok(planned) if !planned.reply.deleted => planned.reply,
            Err(error) if error.kind == ErrorKind::Storage => return Err(error),
            _ => return Ok(None),
        };

        let data = if self.support.has_versions {
            data_field(&reply.data)
        } else {
            Some(reply.data.clone())
        };
        let action = permit.action().clone();
        Ok(data.map(|data| WatchedValue {
            data,
            action,
            parameters,
            response: reply.data,
        }))
    }

    fn latest(
        &self,
        context: Context<'_>,
        name: &str,
    ) -> Result<Option<LatestVersion>, RequestError> {
        (self.support.latest)(&self.scope(context, &captures(name)))
    }

    fn scope<'a>(&'a self, context: Context<'a>, captures: &'a [Capture<'a>]) -> Scope<'a> {
        Scope {
            context,
            caller: None,
            mount: &self.mount,
            captures,
        }
    }

    fn reported(&self, version: u64) -> u64 {
        if self.support.has_versions {
            version
        } else {
            0
        }
    }
}

fn data_field(response: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let fields = json::inner_object(std::str::from_utf8(response).ok()?)?;
    Some(Zeroizing::new(fields.get("data")?.as_bytes().to_vec()))
}

fn captures(name: &str) -> [Capture<'_>; 1] {
    [Capture {
        name: "path",
        segments: name.split_terminator('/').collect(),
        normalized: None,
    }]
}

fn is_below(path: &str, directory: &str) -> bool {
    let rest = path.strip_prefix(directory);
    rest.is_some_and(|rest| rest.starts_with('/'))
}

//! The access that a move requires beyond `update` on `move/`, which wildcards such as `secret/*`
//! grant by accident. A move must never allow more than copying the secret and deleting the original.
//!
//! [`MOVE_REQUIREMENTS`] is the only definition of that rule. The endpoint enforces it, and
//! `tenure access` and `-output-policy` read it.

use tenure_core::{
    mount::UseSecrets,
    policy::{
        Operation::{self, Create, Delete, Read, Update},
        Parameters, RequestParameters,
    },
    request_error::RequestError,
    token::{Authorizer, Context, TokenError},
    types::Path,
};

use crate::request::Scope;

/// The secret name, and the situation, to which a requirement applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveSubject {
    /// The old name.
    Source,
    /// The old name, if the secret has a deleted version that can be restored.
    SourceWithDeletedVersion,
    /// The new name.
    Destination,
    /// The new name, if the secret has a version that outlives the mount's `delete_version_after`.
    DestinationWithLongLivedVersion,
}

impl MoveSubject {
    /// Returns whether this is the new name.
    pub fn is_destination(self) -> bool {
        matches!(
            self,
            Self::Destination | Self::DestinationWithLongLivedVersion
        )
    }
}

/// The operations that policies must allow on one path.
#[derive(Clone, Copy, Debug)]
pub struct MoveRequirement {
    /// The name at the end of the path.
    pub subject: MoveSubject,
    /// The segment between the mount and the name.
    pub route: &'static str,
    /// The operations, all of which are required.
    pub operations: &'static [Operation],
}

/// Everything that a move requires besides `update` on its own path.
pub const MOVE_REQUIREMENTS: [MoveRequirement; 6] = [
    MoveRequirement::new(MoveSubject::Source, "data", &[Read]),
    MoveRequirement::new(MoveSubject::Source, "metadata", &[Read, Delete]),
    // The caller could otherwise restore the version under the new name, and read it there.
    MoveRequirement::new(MoveSubject::SourceWithDeletedVersion, "undelete", &[Update]),
    MoveRequirement::new(MoveSubject::Destination, "data", &[Create, Update]),
    MoveRequirement::new(MoveSubject::Destination, "metadata", &[Create, Update]),
    // A copy would be deleted in time, and only an undelete could prevent that.
    MoveRequirement::new(
        MoveSubject::DestinationWithLongLivedVersion,
        "undelete",
        &[Update],
    ),
];

impl MoveRequirement {
    const fn new(
        subject: MoveSubject,
        route: &'static str,
        operations: &'static [Operation],
    ) -> Self {
        Self {
            subject,
            route,
            operations,
        }
    }

    /// Returns the logical path for a move between two names in `mount`.
    pub fn path(&self, mount: &str, source: &str, destination: &str) -> String {
        let name = if self.subject.is_destination() {
            destination
        } else {
            source
        };

        format!("{}/{}/{name}", mount.trim_end_matches('/'), self.route)
    }

    /// Returns the names of the capabilities that allow the operations.
    pub fn capabilities(&self) -> Vec<&'static str> {
        let name = |operation: &Operation| operation.required_capability().as_str();
        self.operations.iter().map(name).collect()
    }
}

/// Stands for requests with any parameters, which only a rule without constraints allows.
struct AnyParameters;

impl RequestParameters for AnyParameters {
    fn parameters(&self) -> Parameters<'_> {
        Parameters::unreadable()
    }
}

/// Checks the requirements of one move.
pub(super) struct MoveAuthorizer<'a> {
    authorizer: Authorizer<'a>,
    mount: &'a str,
    source: &'a str,
    destination: &'a str,
}

impl<'a> MoveAuthorizer<'a> {
    pub(super) fn new(
        scope: &Scope<'a>,
        source: &'a str,
        destination: &'a str,
    ) -> Result<Self, RequestError> {
        let caller = scope.caller.ok_or(TokenError::InvalidToken)?;

        // Wrapping the move's empty response must not satisfy a rule that requires wrapped reads.
        let context = Context {
            wrap_ttl: None,
            ..scope.context
        };

        Ok(Self {
            authorizer: Authorizer::new(context, caller)?,
            mount: scope.mount.path.as_str(),
            source,
            destination,
        })
    }

    /// Fails unless the caller meets every requirement for `subject`.
    pub(super) fn require(&self, subject: MoveSubject) -> Result<(), RequestError> {
        let requirements = MOVE_REQUIREMENTS.iter();

        for requirement in requirements.filter(|requirement| requirement.subject == subject) {
            let path = requirement.path(self.mount, self.source, self.destination);
            let path = Path::parse_logical(&path)
                .map_err(|error| RequestError::argument("path", error))?;

            for &operation in requirement.operations {
                let action = UseSecrets {
                    operation,
                    path: path.clone(),
                    root_protected: false,
                };
                self.authorizer
                    .authorize(action, &AnyParameters)
                    .map_err(|error| explain(error, subject))?;
            }
        }

        Ok(())
    }
}

/// Adds to a denial why the move needs access to a path that the caller did not request.
fn explain(error: TokenError, subject: MoveSubject) -> RequestError {
    if !matches!(error, TokenError::NotGranted(_)) {
        return error.into();
    }

    let request = match subject {
        MoveSubject::SourceWithDeletedVersion => "moving a secret with a deleted version",
        MoveSubject::DestinationWithLongLivedVersion => {
            "moving a version that outlives the mount's delete_version_after"
        }
        MoveSubject::Source | MoveSubject::Destination => "a move",
    };
    let message = format!(
        "{error}; {request} requires this capability, from a rule without parameter constraints \
         or required wrapping"
    );

    RequestError::from(error).with_message(message)
}

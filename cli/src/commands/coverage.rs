//! `-recursive`: the namespaces that a command runs in, and the report of those that it could not cover.

use std::collections::BTreeMap;

use tenure_client::{Client, Code, Error, ErrorKind};
use tenure_proto::{DESCENDANTS_OMITTED, PREFIX_HAS_NO_LEASES};

use super::common::{CommonArgs, Context};
use crate::{
    console::Console,
    failure::{Failure, code},
    output::{escape_controls, namespace_label},
};

pub(super) const DENIED: &str = "permission denied";
pub(super) const TRUNCATED: &str = "the output reached -limit";
const OWN_LEASES_ONLY: &str =
    "only your own leases were covered; those of other tokens require sudo";

/// The error reason in a namespace that is being deleted. It has no valid tokens.
const NAMESPACE_CLOSING: &str = "NAMESPACE_CLOSING";

/// What a command left out, and the server's warnings.
#[derive(Default)]
pub(super) struct Coverage {
    is_recursive: bool,
    /// The path of the namespace whose descendants are included.
    selected: String,
    /// The namespaces that were not covered completely, by cause.
    gaps: BTreeMap<String, Vec<String>>,
    has_hidden: bool,
    pub warnings: Vec<String>,
}

impl Coverage {
    pub(super) fn new(is_recursive: bool) -> Self {
        Self {
            is_recursive,
            ..Self::default()
        }
    }

    /// Returns a client for each namespace of a list or count, parents first.
    pub(super) async fn clients(
        &mut self,
        common: &CommonArgs,
        context: &mut Context<'_>,
    ) -> Result<Vec<Client>, Failure> {
        let client = context.client(common)?;
        if !self.is_recursive {
            return Ok(vec![client]);
        }

        if common.wrap_ttl(context.env)?.is_some() {
            return Err(Failure::local(
                "Error: the result of -recursive cannot be wrapped, because the CLI combines several \
                 responses; use -wrap-ttl=0",
            ));
        }

        let mut clients = self.descendants(&client).await?;
        clients.insert(0, client);
        Ok(clients)
    }

    /// Returns a client for each descendant that the caller can see, parents first.
    pub(super) async fn descendants(&mut self, client: &Client) -> Result<Vec<Client>, Failure> {
        client.namespace().clone_into(&mut self.selected);

        let found = match client.list_visible_descendants().await {
            // Only a namespace without children can be deleted.
            Err(error) if error.reason() == Some(NAMESPACE_CLOSING) => return Ok(Vec::new()),
            result => result.map_err(|error| listing_failure(&error))?,
        };
        self.has_hidden = found.has_hidden;

        found
            .namespaces
            .iter()
            .map(|info| client.with_namespace(&[client.namespace(), &info.relative_path].concat()))
            .collect::<Result<_, _>>()
            .map_err(|error| listing_failure(&error))
    }

    /// Returns the result of a read, or `None` if the command continues with the next namespace.
    ///
    /// # Errors
    /// The command is not recursive, or the cluster is unavailable.
    pub(super) fn check<T>(
        &mut self,
        client: &Client,
        result: Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        let error = match result {
            Ok(value) => return Ok(Some(value)),
            Err(error) => error,
        };
        if !self.is_recursive
            || error.kind() != ErrorKind::Server
            || error.code() == Code::Unavailable
        {
            return Err(error);
        }

        if error.reason() != Some(NAMESPACE_CLOSING) && !self.has_no_leases(client, &error) {
            self.add_failure(client, &error);
        }
        Ok(None)
    }

    /// Returns whether a descendant has no leases under a prefix, and rejected it for starting with a
    /// namespace's name. In the selected namespace, that is more likely a mistake than a coincidence.
    pub(super) fn has_no_leases(&self, client: &Client, error: &Error) -> bool {
        client.namespace() != self.selected && error.metadata().contains_key(PREFIX_HAS_NO_LEASES)
    }

    pub(super) fn add_failure(&mut self, client: &Client, error: &Error) {
        match error.code() {
            Code::PermissionDenied => self.add_gap(client.namespace(), DENIED),
            _ => self.add_gap(client.namespace(), &error.to_string()),
        }
    }

    /// Records why `-recursive` did not cover a namespace completely.
    pub(super) fn add_gap(&mut self, namespace: &str, cause: &str) {
        if self.is_recursive {
            let namespaces = self.gaps.entry(cause.to_owned()).or_default();
            namespaces.push(namespace_label(namespace).to_owned());
        }
    }

    /// Records the warnings of one namespace.
    pub(super) fn add_warnings(&mut self, client: &Client, warnings: Vec<String>) {
        for warning in warnings {
            self.warnings
                .push(match (self.is_recursive, warning == DESCENDANTS_OMITTED) {
                    (false, false) => warning,
                    (false, true) => format!("{warning}, or add -recursive"),
                    (true, false) => format!("{}: {warning}", namespace_label(client.namespace())),
                    (true, true) => continue,
                });
        }
    }

    /// Like [`Self::add_warnings`], for a call that may have covered only the caller's own leases.
    pub(super) fn add_lease_warnings(
        &mut self,
        client: &Client,
        warnings: Vec<String>,
        own_leases_only: bool,
    ) {
        if self.is_recursive && own_leases_only {
            self.add_gap(client.namespace(), OWN_LEASES_ONLY);
        } else {
            self.add_warnings(client, warnings);
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.gaps.is_empty() && !self.has_hidden
    }

    /// Prints what was not covered, and returns the exit code.
    pub(super) fn finish(&self, console: &mut Console) -> u8 {
        if self.is_complete() {
            return code::OK;
        }

        console.error("\nError: these namespaces were not covered completely:");
        for (cause, namespaces) in &self.gaps {
            console.error(&format!(
                "  * {}: {}",
                namespaces.join(", "),
                escape_controls(cause)
            ));
        }
        if self.has_hidden {
            console.error("  * descendant namespaces that your policies do not let you see");
        }

        code::REJECTED
    }
}

fn listing_failure(error: &Error) -> Failure {
    Failure::call("listing namespaces", error)
}

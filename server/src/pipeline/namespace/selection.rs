//! Selects the namespace that a call runs in, on its pinned state. The namespace's rows enter the read
//! set, so the call's commit conflicts with the namespace's deletion.

use tenure_backends::external_call::ExternalCalls;
use tenure_core::{namespace, token, types::Namespace};

use super::{
    RequestedNamespace,
    visibility::{is_visible, is_visible_to_token},
    wrapping::is_own_wrapping_call,
};
use crate::{
    error::Error,
    pipeline::{AnyCall, Context, Scope},
};

/// The namespace of one attempt of a call.
pub struct Selection {
    /// The namespace to identify the caller and plan the call in. If the requested one is unknown, this
    /// is its nearest ancestor, which accepts the same tokens, and [`Self::check_caller`] always fails.
    pub namespace: Namespace,
    /// The requested namespace, which the call may have overridden.
    pub requested: Namespace,
    /// The namespace that the header names.
    header: Namespace,
    obstacle: Option<Obstacle>,
}

/// Why a call cannot run in its namespace.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    Unknown,
    Forbidden,
    RootOnly,
    Closing,
}

impl Selection {
    /// Selects the namespace, and stores it in `context`. `root` is in the root namespace. Without a
    /// call, an earlier selection is kept.
    pub fn new(
        root: token::Context<'_>,
        context: &Context,
        call: Option<&dyn AnyCall>,
    ) -> Result<Self, Error> {
        let mut selection = Self::resolve(root, &context.requested_namespace)?;
        if !selection.exists() {
            return Ok(selection);
        }

        let chosen = match call {
            Some(call) => root.in_namespace(&selection.requested, |requested| {
                call.select_namespace(requested, context.token().ok())
            })?,
            None => context.namespace(),
        };
        if let Some(chosen) = chosen.filter(|chosen| *chosen != selection.requested) {
            selection.switch_to(chosen, root, context, call)?;
        }
        if let Some(call) = call {
            selection.apply_rules(call, root);
        }

        context.set_namespace(selection.namespace.clone());
        Ok(selection)
    }

    fn at(namespace: Namespace, obstacle: Option<Obstacle>) -> Self {
        Self {
            requested: namespace.clone(),
            header: namespace.clone(),
            namespace,
            obstacle,
        }
    }

    fn resolve(root: token::Context<'_>, requested: &RequestedNamespace) -> Result<Self, Error> {
        if requested.is_root() {
            return Ok(Self::at(Namespace::ROOT, None));
        }

        let (header, prefix) = requested.header_and_prefix();
        let (record, missing) = namespace::split(root, requested.path())?;
        let found = record
            .as_ref()
            .map_or(Namespace::ROOT, |record| record.namespace.clone());

        if !missing.is_empty() && !prefix.is_empty() && !requested.is_bound() {
            return Err(Error::namespace_changed());
        }
        if !missing.is_empty() || !requested.bind(found.id()) {
            return Ok(Self::at(found, Some(Obstacle::Unknown)));
        }

        let is_closing = record.is_some_and(|record| record.closing);
        let mut selection = Self::at(found, is_closing.then_some(Obstacle::Closing));
        while selection.header.path().len() > header.len() {
            selection.header = selection.header.parent().unwrap_or(Namespace::ROOT);
        }

        Ok(selection)
    }

    /// Overrides the requested namespace. A forbidden header must fail as an unknown one does.
    fn switch_to(
        &mut self,
        chosen: Namespace,
        root: token::Context<'_>,
        context: &Context,
        call: Option<&dyn AnyCall>,
    ) -> Result<(), Error> {
        let token = context.token().ok();
        if !self.header.is_root()
            && is_visible_to_token(root, token, &self.header)? == Some(false)
            && !is_own_wrapping_call(root, token, &call.map(AnyCall::path).unwrap_or_default())?
        {
            self.obstacle = Some(Obstacle::Forbidden);
            return Ok(());
        }

        let is_open = root.in_namespace(&chosen, namespace::is_open)?;
        self.obstacle = (!is_open).then_some(Obstacle::Closing);
        self.namespace = chosen;
        Ok(())
    }

    /// Applies the call's rules about where it can run.
    fn apply_rules(&mut self, call: &dyn AnyCall, root: token::Context<'_>) {
        if self.namespace.is_root() || self.obstacle == Some(Obstacle::Forbidden) {
            return;
        }

        if !call.kind().in_namespaces {
            self.obstacle = Some(Obstacle::RootOnly);
        } else if self.obstacle == Some(Obstacle::Closing)
            && root.in_namespace(&self.namespace, |context| {
                call.runs_in_closing_namespace(context)
            })
        {
            self.obstacle = None;
        }
    }

    /// Returns whether the requested namespace exists.
    pub fn exists(&self) -> bool {
        self.obstacle != Some(Obstacle::Unknown)
    }

    /// Returns whether the call can run. If not, a call that needs no token must not be planned.
    pub fn is_available(&self) -> bool {
        self.obstacle.is_none()
    }

    /// Checks that an identified caller can use the namespace. `authorize` runs only in a closing
    /// namespace, so that only authorized callers learn of the deletion.
    pub fn check_caller(
        &self,
        scope: &Scope<'_>,
        authorize: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        if !is_visible(scope.context, scope.caller, &self.header)? {
            return Err(Error::namespace_denied());
        }

        match self.obstacle {
            None => Ok(()),
            Some(Obstacle::Unknown | Obstacle::Forbidden) => Err(Error::namespace_denied()),
            Some(Obstacle::RootOnly) => Err(Error::root_namespace_only()),
            Some(Obstacle::Closing) => authorize().and(Err(namespace::CLOSING.into())),
        }
    }
}

impl Context {
    /// Selects the namespace, identifies the caller there, and runs `check`. `root` is in the root
    /// namespace. Without a call, the namespace that was last selected for this request is kept.
    ///
    /// # Errors
    /// The token is invalid, the namespace is unknown, forbidden or closing, or `check` fails.
    pub fn with_caller<T>(
        &self,
        root: token::Context<'_>,
        call: Option<&dyn AnyCall>,
        check: impl FnOnce(&Scope<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let selection = Selection::new(root, self, call)?;

        root.in_namespace(&selection.namespace, |context| {
            let scope = Scope {
                context,
                requested: &selection.requested,
                caller: &token::identify(context, self.token()?)?,
                deadline: self.deadline,
                is_retry: self.is_retry,
                external_results: &ExternalCalls::default(),
            };

            selection.check_caller(&scope, || Ok(()))?;
            check(&scope)
        })
    }
}

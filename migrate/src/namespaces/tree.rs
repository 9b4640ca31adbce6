//! Finds the namespaces to copy. A namespace that fails takes its descendants out of the run.

use std::{collections::BTreeMap, rc::Rc};

use tenure_core::namespace::parse_path;

use super::{NAMESPACES, creation};
use crate::{
    compare::is_set,
    error::{Error, Result},
    leftovers::optional,
    migration::Migration,
    report::{Kind, Level, Report},
    server::Server,
    target::Target,
};

/// The namespaces of one run.
pub(crate) struct Tree {
    /// The selected namespace.
    pub top: Rc<Migration>,
    /// By their paths relative to `top`, so that each comes after its parent.
    nodes: BTreeMap<String, Rc<Migration>>,
    /// Whether the source is known to have only its root namespace.
    pub is_flat: bool,
    /// In a rehearsal: a namespace that stays empty. The dry run reads it in place of each
    /// namespace that Tenure lacks.
    pub empty_namespace: Option<Target>,
}

impl Tree {
    /// Reads the tree. It writes to neither server.
    pub async fn discover(top: Migration, rehearsal: Option<&Self>) -> Self {
        let top = Rc::new(top);
        let mut tree = Self {
            top: Rc::clone(&top),
            nodes: BTreeMap::new(),
            is_flat: top.source.namespace.is_empty(),
            empty_namespace: None,
        };

        let mut pending = vec![top];
        while let Some(parent) = pending.pop() {
            let names = list_children(&parent).await;
            tree.is_flat &= names.as_ref().is_some_and(Vec::is_empty);

            if parent.options.only.is_empty() {
                let classify = classify_children(&parent, names.as_deref());
                parent
                    .step("The list of Tenure's namespaces", classify)
                    .await;
            }

            for name in names.unwrap_or_default() {
                if parent.skips(&format!("{NAMESPACES}{name}")) {
                    continue;
                }

                let open = open_child(&parent, &name, rehearsal);
                match parent.step(&name, open).await {
                    Some(child) => pending.extend(child.map(Rc::new)),
                    None => parent.record(Kind::Namespaces, &name, None),
                }
            }

            let path = parent.namespace.clone();
            parent.run.namespaces.borrow_mut().insert(path.clone());
            tree.nodes.insert(path, parent);
        }

        tree
    }

    /// Creates the missing namespaces, and removes those that fail.
    pub async fn create(&mut self) {
        for (path, migration) in std::mem::take(&mut self.nodes) {
            let is_ready = match self.parent(&migration) {
                Some(parent) => creation::copy(parent, &migration).await,
                None => migration.is_top() && creation::prepare_top(&migration).await,
            };

            if is_ready {
                migration.run.skipped_namespaces.borrow_mut().remove(&path);
                self.nodes.insert(path, migration);
            }
        }
    }

    /// Returns the namespaces, each after its parent.
    pub fn iter(&self) -> impl Iterator<Item = &Migration> {
        self.nodes.values().map(Rc::as_ref)
    }

    /// Returns the report for all namespaces.
    pub fn finish(self) -> Report {
        self.iter().for_each(Migration::count_outcomes);

        let mut summary = self.top.run.summary.take();
        summary.dry_run = self.top.options.dry_run;
        summary.into_report()
    }

    pub fn has_descendants(&self) -> bool {
        self.nodes.len() > 1
    }

    /// Returns whether the run copies the source's namespace with this path from the root.
    pub fn copies(&self, namespace: &str) -> bool {
        let relative = namespace.strip_prefix(&self.top.source.namespace);
        relative.is_some_and(|path| self.nodes.contains_key(path))
    }

    fn parent(&self, child: &Migration) -> Option<&Migration> {
        let path = super::parent(&child.namespace)?;
        self.nodes.get(path).map(Rc::as_ref)
    }
}

/// Returns the names of the children to copy, each with a slash, or `None` if they are unknown.
async fn list_children(parent: &Migration) -> Option<Vec<String>> {
    let only = &parent.options.only;
    if only.is_empty() {
        return parent.step(NAMESPACES, list_all_children(parent)).await;
    }

    // Without this list, a path in a child fails later, because it is in no kv mount.
    let mut names = match parent.source.children().await {
        Err(error) if error.status == Some(403) => return None,
        listing => parent.step(NAMESPACES, async { listing }).await?,
    };
    names.retain(|name| {
        let child = parent.full_name(name);
        only.iter()
            .any(|path| format!("{}/", path.trim_start_matches('/')).starts_with(&child))
    });
    Some(names)
}

async fn list_all_children(parent: &Migration) -> Result<Vec<String>> {
    let names = parent.source.children().await;

    if parent.source.may_have_namespaces() {
        names
    } else {
        optional(parent, NAMESPACES, names)
    }
}

/// Records the children that only Tenure has. The source's count as skipped until they are ready.
async fn classify_children(parent: &Migration, originals: Option<&[String]>) -> Result<()> {
    let mut existing = Vec::new();
    if !parent.is_missing {
        match parent.target.list(NAMESPACES).await {
            Err(error) if error.status == Some(403) => parent.note(
                Level::UnverifiedAccess,
                NAMESPACES,
                "It is unknown whether the copied policies reach namespaces that only Tenure has.",
                "Give Tenure's token list access to this path.",
            ),
            listing => existing = listing?,
        }
    }

    let mut skipped = parent.run.skipped_namespaces.borrow_mut();
    for name in originals.unwrap_or(&["+/".to_owned()]) {
        skipped.insert(parent.full_name(name), false);
    }

    for name in existing {
        let path = parent.full_name(&name);
        if originals.is_none() || skipped.contains_key(&path) {
            skipped.insert(path, true);
        } else if parent.state.get(&creation::api_path(&name)).is_none() {
            parent.run.unrelated_namespaces.borrow_mut().insert(path);
        }
    }

    Ok(())
}

/// Checks that a child can be copied. Returns `None` if the source is deleting it.
async fn open_child(
    parent: &Migration,
    name: &str,
    rehearsal: Option<&Tree>,
) -> Result<Option<Migration>> {
    let info = parent.source.fields(&creation::api_path(name)).await?;
    if is_set(&info, "tainted") {
        parent.not_copied(
            name,
            "The source is deleting this namespace.",
            "If Tenure has a copy that is no longer needed, delete it.",
        );
        return Ok(None);
    }

    let destination = destination(parent, name)?;
    let source = parent.source.child(name)?;
    creation::check_distinct(&source.uuid().await?, &parent.source.uuid().await?)?;

    let is_missing = parent.is_missing || !exists(parent, name).await?;
    let mut child = parent.child(name, source, parent.target.in_namespace(&destination)?);
    child.is_missing = is_missing;

    if let Some(rehearsal) = rehearsal {
        parent.check_rehearsal(name)?;
        let (twin, empty) = rehearsal
            .nodes
            .get(&child.namespace)
            .zip(rehearsal.empty_namespace.as_ref())
            .ok_or_else(Error::source_changed)?;

        child.rehearsal = Some(Rc::clone(twin));
        if is_missing {
            child.target.read_from(empty);
        }
    }

    Ok(Some(child))
}

/// Returns a child's path from Tenure's root.
fn destination(parent: &Migration, name: &str) -> Result<String> {
    let path = format!("{}{name}", parent.target.namespace);
    let problem = match parse_path(&path) {
        Ok(parsed) if parsed == path && name.matches('/').count() == 1 => return Ok(path),
        Ok(_) => "its name selects another namespace".to_owned(),
        Err(error) => error.message.to_string(),
    };

    Err(Error::new(
        format!("Tenure cannot create the namespace: {problem}"),
        "Skip it with -exclude, and copy it to another path with -source-namespace and -namespace.",
    ))
}

/// Returns whether Tenure has a child. Fails if it can neither be used nor created.
async fn exists(parent: &Migration, name: &str) -> Result<bool> {
    let server = Server::Target(&parent.target);

    if let Some(info) = server.read(&creation::api_path(name)).await? {
        if is_set(&info, "tainted") {
            return Err(Error::new(
                "Tenure is deleting its namespace with this name.",
                "Run the migration again when the deletion is complete.",
            ));
        }
        return Ok(true);
    }

    let mounts = server.read("sys/mounts").await?.unwrap_or_default();
    match mounts.keys().find(|path| path.starts_with(name)) {
        Some(path) => Err(Error::new(
            format!("Conflict: Tenure's mount {path} uses the namespace's name."),
            "Move or disable that mount, or skip the namespace with -exclude.",
        )),
        None => Ok(false),
    }
}

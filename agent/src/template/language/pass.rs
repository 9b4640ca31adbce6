//! The context of one rendering: the fetched values, and the queries that the template makes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use gotmpl::{Template, TemplateError, Value};
use tenure_core::types::UnixMillis;

use crate::limits::TEMPLATE_DEPTH_MAX;

/// A value that a template requests. Identical queries are fetched once for all templates.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Query {
    /// `secret` with only a path.
    Read(String),
    /// `secret` with parameters, which makes it a write.
    Write(String, BTreeMap<String, String>),
    /// `secrets`.
    List(String),
    /// `file`.
    File(PathBuf),
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read(path) | Self::Write(path, _) | Self::List(path) => f.write_str(path),
            Self::File(path) => path.display().fmt(f),
        }
    }
}

/// Omits the parameters, which may be secrets.
impl fmt::Debug for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The fetched values, by query.
pub type FetchedValues = BTreeMap<Query, Value>;

/// One rendering of a template.
pub struct RenderPass {
    fetched_values: Arc<FetchedValues>,
    queries: Mutex<BTreeSet<Query>>,
    pub(super) now: UnixMillis,
    pub(super) sandbox: Option<PathBuf>,
    pub(super) scratch: Mutex<BTreeMap<Arc<str>, Value>>,
    template: OnceLock<Weak<Template>>,
    depth: AtomicUsize,
}

impl RenderPass {
    /// Creates the context for one rendering.
    pub fn new(
        fetched_values: Arc<FetchedValues>,
        now: UnixMillis,
        sandbox: Option<PathBuf>,
    ) -> Arc<Self> {
        Arc::new(Self {
            fetched_values,
            queries: Mutex::default(),
            now,
            sandbox,
            scratch: Mutex::default(),
            template: OnceLock::new(),
            depth: AtomicUsize::new(0),
        })
    }

    /// Records a query and returns its value, or nil if it has not been fetched yet.
    pub(super) fn query(&self, query: Query) -> Value {
        let value = self.fetched_values.get(&query).cloned();
        locked(&self.queries).insert(query);
        value.unwrap_or(Value::Nil)
    }

    /// Returns all queries that the template made.
    pub fn queries(&self) -> BTreeSet<Query> {
        locked(&self.queries).clone()
    }

    /// Sets the template whose definitions `executeTemplate` calls.
    pub(super) fn set_template(&self, template: &Arc<Template>) {
        // A pass is used for only one rendering, so this is set once.
        let _ = self.template.set(Arc::downgrade(template));
    }

    /// Renders a named template, up to a maximum recursion depth.
    pub(super) fn execute_named(&self, name: &str, data: &Value) -> Result<Value, String> {
        let template = self.template.get().and_then(Weak::upgrade);
        let template = template.ok_or("no template is being rendered")?;
        if self.depth.fetch_add(1, Relaxed) >= TEMPLATE_DEPTH_MAX {
            return Err(format!(
                "exceeded the maximum template nesting depth of {TEMPLATE_DEPTH_MAX}"
            ));
        }
        let text = template.execute_template_to_string(name, data);
        self.depth.fetch_sub(1, Relaxed);
        text.map(Value::from)
            .map_err(|error| strip_error_prefix(&error))
    }
}

/// Returns the error's message without the common prefix.
pub(super) fn strip_error_prefix(error: &TemplateError) -> String {
    let text = error.to_string();
    match text.strip_prefix("execution error: ") {
        Some(rest) => rest.to_owned(),
        None => text,
    }
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

//! The context of one rendering: the fetched values, and the queries that the template makes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use gotmpl::parse::ListNode;
use tenure_core::types::UnixMillis;

use super::absence::{Absence, AcceptedNil};
use super::options::TemplateOptions;
use super::value::{Entries, Map, Value};

/// A value that a template requests. Identical queries are fetched once for all templates.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Query {
    /// `secret` with only a path.
    Read(String),
    /// A secret of `tenure run`. Its `Data` has the same shape for both kv versions.
    Fields(String),
    /// `secret` with parameters, which makes it a write.
    Write(String, BTreeMap<String, String>),
    /// `pkiCert`. Each destination has its own certificate.
    Certificate {
        /// The path that issues it.
        path: String,
        /// The request's parameters.
        parameters: BTreeMap<String, String>,
        /// The template's destination file.
        destination: Option<PathBuf>,
    },
    /// `secrets`.
    List(String),
    /// `file`.
    File(PathBuf),
}

impl Query {
    /// Returns whether fetching the value creates or changes something.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Write(..) | Self::Certificate { .. })
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read(path)
            | Self::Fields(path)
            | Self::Write(path, _)
            | Self::List(path)
            | Self::Certificate { path, .. } => f.write_str(path),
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

/// A file that a rendering writes besides its destination.
pub struct ExtraFile {
    /// The file.
    pub path: PathBuf,
    /// The owner's name or ID, or empty to keep the owner.
    pub user: String,
    /// The group's name or ID, or empty to keep the group.
    pub group: String,
    /// The permission bits.
    pub mode: u32,
    /// The text to write.
    pub content: Vec<u8>,
    /// Whether the text is added to the file's current content.
    pub appends: bool,
}

/// Renders the template with a name. Functions reach the evaluator through this pointer, because the
/// evaluator itself depends on the functions.
type Execute = fn(&RenderPass<'_>, &str, &Value) -> Result<String, String>;

/// One rendering of a template.
pub(super) struct RenderPass<'a> {
    /// The main template and those that it defines, by name.
    pub bodies: &'a BTreeMap<String, ListNode>,
    pub options: &'a TemplateOptions,
    pub now: UnixMillis,
    pub scratch: Map,
    /// The line that is being executed.
    pub line: Cell<usize>,
    pub depth: Cell<usize>,
    pub iterations: Cell<u64>,
    /// The first nil value that was printed, with its line.
    pub printed_absence: RefCell<Option<(usize, Absence)>>,
    /// The queries made so far, with this rendering's own copy of each value.
    pub queries: RefCell<FetchedValues>,
    /// The files that `writeToFile` has requested.
    pub extra_files: RefCell<Vec<ExtraFile>>,
    execute: Execute,
    fetched_values: &'a FetchedValues,
    modified_maps: RefCell<Vec<Map>>,
}

impl<'a> RenderPass<'a> {
    pub fn new(
        bodies: &'a BTreeMap<String, ListNode>,
        options: &'a TemplateOptions,
        execute: Execute,
        fetched_values: &'a FetchedValues,
        now: UnixMillis,
    ) -> Self {
        Self {
            bodies,
            options,
            now,
            scratch: Map::default(),
            line: Cell::new(1),
            depth: Cell::default(),
            iterations: Cell::default(),
            printed_absence: RefCell::default(),
            queries: RefCell::default(),
            extra_files: RefCell::default(),
            execute,
            fetched_values,
            modified_maps: RefCell::default(),
        }
    }

    /// Renders the template that is defined as `name`, as part of this rendering.
    pub fn execute(&self, name: &str, data: &Value) -> Result<String, String> {
        (self.execute)(self, name, data)
    }

    /// Records a query and returns its value, or nil if it has not been fetched yet. The value is a
    /// copy, so that a template that modifies it does not affect other renderings.
    pub fn query(&self, query: Query) -> Value {
        let fetched = self.fetched_values.get(&query);
        let mut queries = self.queries.borrow_mut();
        let copy = || fetched.map_or(Value::NULL, Value::deep_copy);
        queries.entry(query).or_insert_with(copy).clone()
    }

    /// Records that `value` is printed, or converted to something printable.
    pub fn record_printed(&self, value: &Value, accepted: AcceptedNil) {
        if let Some(absence) = value.find_absence(accepted) {
            let mut first = self.printed_absence.borrow_mut();
            first.get_or_insert((self.line.get(), absence));
        }
    }

    /// Modifies a map in place.
    pub fn modify(&self, map: &Map, change: impl FnOnce(&mut Entries)) {
        map.update(change);
        self.modified_maps.borrow_mut().push(map.clone());
    }
}

/// Empties the modified maps. They may form a cycle, which would leak, or a chain that is too long
/// to drop recursively.
impl Drop for RenderPass<'_> {
    fn drop(&mut self) {
        for map in self.modified_maps.get_mut() {
            map.update(Entries::clear);
        }
    }
}

//! The type of a child namespace, and the names of namespaces in messages.

use std::sync::LazyLock;

use tenure_backends::{fields::FieldKind, resource::Resource};

use super::{
    schema::{Kind, Type},
    system::{field, new_type},
};
use crate::limits::NAMESPACES_SHOWN_MAX;

pub(crate) const LIST_PATH: &str = "sys/namespaces";

/// A child is never deleted, because a plan does not see its contents.
pub(crate) static CHILD: LazyLock<Type> = LazyLock::new(|| {
    let resource = Resource::replaced("sys/namespaces/{name}");
    let fields = [field("custom_metadata", FieldKind::Map)];

    Type {
        can_delete: false,
        ..new_type(Kind::Namespace, resource, &[&fields])
    }
});

/// Returns a path from the root as `-namespace` accepts it.
pub(crate) fn label(path: &str) -> &str {
    if path.is_empty() { "root" } else { path }
}

/// Returns a phrase such as "the namespaces shop/a/, shop/b/" for paths relative to `parent`, or
/// `None` if there are none.
pub(crate) fn phrase<'p>(
    parent: &str,
    paths: impl IntoIterator<Item = &'p String>,
) -> Option<String> {
    let mut paths = paths.into_iter();
    let shown: Vec<_> = paths
        .by_ref()
        .take(NAMESPACES_SHOWN_MAX)
        .map(|path| format!("{parent}{path}"))
        .collect();
    let list = shown.join(", ");

    match (shown.len(), paths.count()) {
        (0, _) => None,
        (1, _) => Some(format!("the namespace {list}")),
        (_, 0) => Some(format!("the namespaces {list}")),
        (_, more) => Some(format!("the namespaces {list} and {more} more")),
    }
}

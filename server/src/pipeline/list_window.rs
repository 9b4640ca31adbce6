//! The `after` and `limit` list parameters, as in Vault and OpenBao, which select a range of names.
//! Storage is not sorted by name, so each window reads the whole list and drops the rows outside it
//! along the way.

/// The requested range of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListWindow {
    /// Return only names that sort after this one, which need not exist.
    pub after: Option<String>,
    /// The maximum number of names.
    pub limit: Option<usize>,
}

impl ListWindow {
    /// Returns whether the window covers the whole list.
    pub fn is_all(&self) -> bool {
        self.after.is_none() && self.limit.is_none()
    }

    /// Keeps only the rows whose names the caller may see.
    pub fn retain_visible<R>(
        rows: &mut Vec<R>,
        name: impl Fn(&R) -> String,
        is_visible: &dyn Fn(&str) -> bool,
    ) {
        rows.retain(|row| is_visible(&name(row)));
    }

    /// Returns the window extended by one name, which shows whether the list continues.
    pub fn with_lookahead(&self) -> Self {
        Self {
            after: self.after.clone(),
            limit: self.limit.map(|limit| limit.saturating_add(1)),
        }
    }

    /// Like [`Self::apply`], for plain names, which it does not copy.
    pub fn apply_to_names(&self, names: &mut Vec<String>) {
        if let Some(after) = &self.after {
            names.retain(|name| name > after);
        }

        names.sort_unstable();
        names.dedup();
        names.truncate(self.limit.unwrap_or(usize::MAX));
    }

    /// Sorts and deduplicates the rows by name, and keeps those in the window. Returns the last
    /// name if later rows were dropped, or else an empty string.
    pub fn apply<R>(&self, rows: &mut Vec<R>, name: impl Fn(&R) -> String) -> String {
        if let Some(after) = &self.after {
            rows.retain(|row| name(row) > *after);
        }
        rows.sort_by_cached_key(&name);
        rows.dedup_by(|one, previous| name(one) == name(previous));
        let limit = self.limit.unwrap_or(usize::MAX);
        let has_more = rows.len() > limit;
        rows.truncate(limit);
        rows.last()
            .filter(|_| has_more)
            .map(name)
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_selects_sorted_range() {
        for (after, limit, expected, next_after) in [
            (None, None, "a b/ c d", ""),
            (Some("b/"), None, "c d", ""),
            (Some("b"), None, "b/ c d", ""),
            (Some("bb"), Some(1), "c", "c"),
            (None, Some(2), "a b/", "b/"),
            (Some("b/"), Some(2), "c d", ""),
            (Some("d"), None, "", ""),
            (None, Some(usize::MAX), "a b/ c d", ""),
        ] {
            let window = ListWindow {
                after: after.map(str::to_owned),
                limit,
            };
            let mut rows = ["d", "b/", "a", "b/", "c", "a"].to_vec();
            let last = window.apply(&mut rows, |name| (*name).to_owned());
            assert_eq!(rows.join(" "), expected, "{window:?}");
            assert_eq!(last, next_after, "{window:?}");
        }
    }
}

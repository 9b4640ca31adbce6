//! Recursive, depth-first listing of the secrets under a directory. Nothing enters the read set
//! (the keys that are checked for conflicts at commit), because no write depends on such a listing.

use std::vec::IntoIter;

use super::{NamePath, tree::range_after};
use crate::{
    barrier::{NameChain, NameHash},
    state::{ReadError, Row, SecretNameKey, SecretNames, View},
    types::{MountId, limits::PAGE_ROWS_MAX},
};

/// A page of a recursive listing. It has no `Debug`, because names are only for callers that may
/// list them.
pub struct PathPage {
    /// Paths relative to the listed directory, unsorted.
    pub paths: Vec<String>,
    /// Cursor for the next page: the last row visited, relative to the listed directory. Empty on
    /// the last page.
    pub next: NameChain,
}

/// A directory on the walk's stack.
struct Level {
    directory: NameHash,
    /// The directory's path with a trailing slash. Empty for the starting directory.
    path: String,
    /// The last name visited.
    last_visited: Option<NameHash>,
    /// Buffered rows after that name. `has_more` is set if further rows may follow them.
    rows: IntoIter<Row<SecretNames>>,
    has_more: bool,
}

impl Level {
    fn new(directory: NameHash, path: String) -> Self {
        Self {
            directory,
            path,
            last_visited: None,
            rows: Vec::new().into_iter(),
            has_more: true,
        }
    }

    /// Advances to the next name in the directory and returns its row.
    fn advance(
        &mut self,
        view: &View<'_>,
        mount: MountId,
        limit: usize,
    ) -> Result<Option<Row<SecretNames>>, ReadError> {
        if self.has_more && self.rows.len() == 0 {
            let range = range_after(mount, self.directory, self.last_visited.as_ref());
            self.rows = view.peek::<SecretNames>(range, limit)?.into_iter();
            self.has_more = self.rows.len() >= limit;
        }
        let row = self.rows.next();
        if let Some(row) = &row {
            self.last_visited = Some(row.key.name);
        }
        Ok(row)
    }

    /// Returns the path of a name in this directory.
    fn child_path(&self, name: &str) -> String {
        [&self.path, name].concat()
    }
}

impl NamePath<'_> {
    /// Recursively lists the secrets under this directory, starting after the cursor `after`. At
    /// most `limit` rows are visited, including directories, so a page can be empty even if it is
    /// not the last.
    pub fn walk(
        &self,
        view: &View<'_>,
        after: &NameChain,
        limit: usize,
    ) -> Result<PathPage, ReadError> {
        let limit = limit.clamp(1, PAGE_ROWS_MAX);
        let (mount, _) = self.key();
        let mut levels = self.levels(view, after)?;

        let mut paths = Vec::new();
        let mut visited = 0;
        while let Some(level) = levels.last_mut().filter(|_| visited < limit) {
            let Some(row) = level.advance(view, mount, limit - visited)? else {
                levels.pop();
                continue;
            };
            visited += 1;

            let path = level.child_path(&row.value.name);
            if row.value.is_directory {
                levels.push(Level::new(row.key.name, [&path, "/"].concat()));
            }
            if row.value.secret {
                paths.push(path);
            }
        }

        let next = levels.iter().filter_map(|level| level.last_visited);
        Ok(PathPage {
            paths,
            next: next.collect(),
        })
    }

    /// Rebuilds the stack of directories down to the cursor. It stops at a directory that has since
    /// been deleted.
    fn levels(&self, view: &View<'_>, after: &NameChain) -> Result<Vec<Level>, ReadError> {
        let (mount, mut directory) = self.key();
        let mut levels = vec![Level::new(directory, String::new())];
        for name in after.names() {
            let Some(level) = levels.last_mut() else {
                break;
            };
            level.last_visited = Some(name);

            let key = SecretNameKey {
                mount,
                directory,
                name,
            };
            let row = view.peek_row::<SecretNames>(&key)?;
            let Some(row) = row.filter(|row| row.value.is_directory) else {
                break;
            };

            let path = [&level.child_path(&row.value.name), "/"].concat();
            levels.push(Level::new(name, path));
            directory = name;
        }

        Ok(levels)
    }
}

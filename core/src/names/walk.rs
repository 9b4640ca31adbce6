//! Recursive, depth-first listing of the secrets under a directory. Nothing enters the read set,
//! because no write depends on such a listing.

use std::vec::IntoIter;

use super::{Place, tree::range_behind};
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
    folder: NameHash,
    /// The directory's path with a trailing slash. Empty for the starting directory.
    path: String,
    /// The last name visited.
    passed: Option<NameHash>,
    /// Buffered rows after that name. `has_more` is set if further rows may follow them.
    rows: IntoIter<Row<SecretNames>>,
    goes_on: bool,
}

impl Level {
    fn new(folder: NameHash, path: String) -> Self {
        Self {
            folder,
            path,
            passed: None,
            rows: Vec::new().into_iter(),
            goes_on: true,
        }
    }

    /// Advances to the next name in the directory and returns its row.
    fn pass(
        &mut self,
        view: &View<'_>,
        mount: MountId,
        limit: usize,
    ) -> Result<Option<Row<SecretNames>>, ReadError> {
        if self.goes_on && self.rows.len() == 0 {
            let range = range_behind(mount, self.folder, self.passed.as_ref());
            self.rows = view.peek::<SecretNames>(range, limit)?.into_iter();
            self.goes_on = self.rows.len() >= limit;
        }
        let row = self.rows.next();
        if let Some(row) = &row {
            self.passed = Some(row.key.name);
        }
        Ok(row)
    }

    /// Returns the path of a name in this directory.
    fn path_of(&self, name: &str) -> String {
        [&self.path, name].concat()
    }
}

impl Place<'_> {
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
        let (mut paths, mut passed) = (Vec::new(), 0);
        while let Some(level) = levels.last_mut().filter(|_| passed < limit) {
            let Some(row) = level.pass(view, mount, limit - passed)? else {
                levels.pop();
                continue;
            };
            passed += 1;
            let path = level.path_of(&row.value.name);
            if row.value.folder {
                levels.push(Level::new(row.key.name, [&path, "/"].concat()));
            }
            if row.value.secret {
                paths.push(path);
            }
        }
        let next = levels.iter().filter_map(|level| level.passed);
        Ok(PathPage {
            paths,
            next: next.collect(),
        })
    }

    /// Rebuilds the stack of directories down to the cursor. It stops at a directory that has since
    /// been deleted.
    fn levels(&self, view: &View<'_>, after: &NameChain) -> Result<Vec<Level>, ReadError> {
        let (mount, mut folder) = self.key();
        let mut levels = vec![Level::new(folder, String::new())];
        for name in after.names() {
            let Some(level) = levels.last_mut() else {
                break;
            };
            level.passed = Some(name);
            let key = SecretNameKey {
                mount,
                folder,
                name,
            };
            let row = view.glance::<SecretNames>(&key)?;
            let Some(row) = row.filter(|row| row.value.folder) else {
                break;
            };
            let path = [&level.path_of(&row.value.name), "/"].concat();
            levels.push(Level::new(name, path));
            folder = name;
        }
        Ok(levels)
    }
}

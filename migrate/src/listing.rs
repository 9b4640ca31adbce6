//! Lists the source's directories, and later verifies that those lists were complete. Reading a copy back
//! cannot reveal an object that was never listed.

use std::time::Instant;

use futures_util::{StreamExt, stream};

use crate::{
    error::Error,
    migration::{Migration, PROGRESS_INTERVAL},
    report::Level,
};

/// The arguments and the result of [`Migration::walk`].
pub(crate) struct Listing {
    name: String,
    path: String,
    objects: Vec<String>,
}

impl Migration {
    /// Returns the source's objects under `path` at any depth, relative to it. The report calls
    /// that directory `name`. Both end in a slash.
    pub async fn walk(&self, name: &str, path: &str) -> Vec<String> {
        let objects = self.list_recursively(name, path).await;

        // A list that failed has been reported, and a snapshot cannot change.
        if self.failure_under(name).is_none() && !self.source.is_snapshot {
            self.listings.borrow_mut().push(Listing {
                name: name.to_owned(),
                path: path.to_owned(),
                objects: objects.clone(),
            });
        }

        objects
    }

    /// Lists every directory again, and reports each object that the copy did not see.
    pub async fn verify_listings(&self) {
        if self.options.dry_run {
            return;
        }

        for Listing {
            name,
            path,
            objects,
        } in self.listings.take()
        {
            for object in self.list_recursively(&name, &path).await {
                if objects.binary_search(&object).is_err() {
                    self.report_missed(&format!("{name}{object}"));
                }
            }
        }
    }

    fn report_missed(&self, name: &str) {
        let problem =
            "It was not copied, because the source listed it only after the copy had started.";
        let remedy = "Run the migration again.";

        if !name.starts_with("identity/entity/") {
            self.report_failure::<()>(name, &Err(Error::new(problem, remedy)));
        } else if !self.skips(name) {
            // Every first login to a source that is in use creates an entity, so this is no failure
            // of the copy. But the comparison of access may have missed it.
            self.add_finding(Level::UnverifiedAccess, name, problem, remedy);
        }
    }

    async fn list_recursively(&self, name: &str, path: &str) -> Vec<String> {
        let mut objects = Vec::new();
        let mut directories = vec![String::new()];
        let mut printed = Instant::now();

        while !directories.is_empty() {
            let listings =
                stream::iter(std::mem::take(&mut directories)).map(|directory| async move {
                    let name = format!("{name}{directory}");
                    let path = format!("{path}{directory}");
                    (self.step(&name, self.source.list(&path)).await, directory)
                });

            let mut listings = listings.buffer_unordered(self.options.parallel.into());
            while let Some((children, directory)) = listings.next().await {
                for child in children.into_iter().flatten() {
                    if child.ends_with('/') {
                        directories.push(format!("{directory}{child}"))
                    } else {
                        objects.push(format!("{directory}{child}"))
                    }
                }

                if printed.elapsed() >= PROGRESS_INTERVAL {
                    self.progress(&format!("{name}: {} found", objects.len()));
                    printed = Instant::now();
                }
            }
        }

        objects.sort_unstable();
        objects
    }
}

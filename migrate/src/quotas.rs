//! Reports the quotas that apply to a namespace. They are not copied.

use crate::{
    compare::text, error::Result, leftovers::optional, migration::Migration, namespaces::ancestors,
    server::Server,
};

const DIRECTORIES: [&str; 2] = ["sys/quotas/rate-limit/", "sys/quotas/lease-count/"];
const REMEDY: &str = "Create them afterwards with `tenure quota`.";

pub(crate) async fn report(migration: &Migration) {
    let namespace = migration.source.namespace.as_str();
    let above = ancestors(namespace).filter(|_| migration.is_top());

    for origin in above.chain([namespace]) {
        for directory in DIRECTORIES {
            let step = report_directory(migration, origin, directory);
            migration.step(directory, step).await;
        }
    }
}

async fn report_directory(migration: &Migration, origin: &str, directory: &str) -> Result<()> {
    let source = migration.source.in_namespace(origin)?;
    let from = &migration.source.namespace;
    let to = &migration.target.namespace;
    let problem = if origin == from {
        "Quotas are not copied, because they could throttle the migration."
    } else {
        "Quotas of a parent namespace can apply to the copied ones, but are not copied."
    };

    for name in optional(migration, directory, source.list(directory).await)? {
        let name = format!("{directory}{name}");
        let mut remedy = REMEDY.to_owned();

        if from != to
            && origin.is_empty()
            && let Ok(Some(quota)) = Server::Source(&source).read(&name).await
            && let Some(rest) = text(&quota, "path").strip_prefix(from)
        {
            remedy.push_str(&format!(" In Tenure, the path is \"{to}{rest}\"."));
        }
        migration.not_copied(&name, problem, &remedy);
    }

    Ok(())
}

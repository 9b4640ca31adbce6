//! Takes a copy out of use when the source's current object is rejected, because the copy may then
//! allow more than the source does. An object that was changed in Tenure is never touched.

use serde_json::Value;

use crate::{error::Result, migration::Migration, record::Record, state::Entry};

/// How to take a copy out of use.
#[derive(Clone)]
pub(crate) enum Withdrawal {
    /// The copy allows nothing by itself, or deleting it would allow more.
    Keep,
    Delete,
    /// Write these fields. This keeps the passwords and secret IDs that were issued in Tenure.
    Disable(Value),
    /// Like `Disable`, but also if there is no copy, because a login would create an enabled one.
    CreateDisabled(Value),
}

impl Record {
    /// Deletes or disables the copy, unless it was changed in Tenure.
    pub async fn withdraw(&mut self, migration: &Migration) -> Result<()> {
        let (target, current) = self.read(migration).await?;
        let is_copy = migration
            .state
            .get(&self.name)
            .is_some_and(|last| last.target == target);

        let body = match (self.withdrawal.clone(), current.is_some()) {
            (Withdrawal::CreateDisabled(body), false) => Some(body),
            (Withdrawal::Disable(body) | Withdrawal::CreateDisabled(body), true) if is_copy => {
                Some(body)
            }
            (Withdrawal::Delete, true) if is_copy => None,
            _ => return Ok(()),
        };
        let problem = match body {
            Some(_) => "It is disabled in Tenure, because it could allow more than on the source.",
            None => "Its copy is deleted, because it could allow more than the source does.",
        };

        if !migration.options.dry_run {
            match body {
                Some(body) => drop(self.send(migration, body).await?),
                None => migration.target.delete(&self.write_path).await?,
            }

            let (target, current) = self.read(migration).await?;
            // Without the source's fingerprint, the next run writes the record again.
            let entry = current.map(|_| Entry {
                target,
                paths: self.paths(),
                ..Entry::default()
            });
            migration.state.set(&self.name, entry)?;
        }

        migration.withdrawn.borrow_mut().insert(self.name.clone());
        migration.differs(
            &self.name,
            problem,
            "Fix its failure. The next run restores it.",
        );
        Ok(())
    }
}

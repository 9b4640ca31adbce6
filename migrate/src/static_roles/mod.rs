//! Copies database static roles by adopting their passwords, with automatic rotation off.
//!
//! The source manages the user until the operator hands the role over. This module must never
//! start a rotation, turn rotation on or off in an existing role, or delete a role. A password
//! reaches the state file only as an HMAC, and never reaches the report.

mod adoption;
mod existing;
mod next_rotation;
mod role;

#[cfg(test)]
mod tests;

pub(crate) use self::existing::{has_adopted_under, is_in_use};
use self::{adoption::Adoption, existing::ExistingRoles, role::Part};
use crate::{error::Result, migration::Migration, mounts::Mount, record::Record, report::Kind};

const DIRECTORY: &str = "static-roles/";

/// The static roles of one database mount, on both servers.
pub(crate) struct StaticRoles<'a> {
    migration: &'a Migration,
    mount: &'a Mount,
    directory: String,
    /// The sorted names of the source's roles.
    names: Vec<String>,
    existing: ExistingRoles,
}

impl<'a> StaticRoles<'a> {
    pub async fn list(migration: &'a Migration, mount: &'a Mount) -> Self {
        let directory = format!("{}{DIRECTORY}", mount.path);
        let names = migration.walk(&directory, &directory).await;
        let existing = ExistingRoles::read(migration, mount, &names).await;

        Self {
            migration,
            mount,
            directory,
            names,
            existing,
        }
    }

    /// Adapts a connection, so that Tenure keeps serving the roles that were handed over.
    pub fn keep_allowed(&self, connection: &mut Record) -> Result<()> {
        self.existing
            .keep_allowed(self.migration, self.mount, connection)
    }

    /// Copies the roles. Their connections must have been copied before.
    pub async fn copy(&self) {
        let migration = self.migration;
        let copy_one = async |name: &String| {
            let path = format!("{}{name}", self.directory);
            let adoption = Adoption::new(self, name);
            migration.copy(Kind::Roles, &path, adoption.run()).await;
        };

        migration
            .for_each(&self.directory, &self.names, copy_one)
            .await;

        // A role is also missing from a list that failed.
        if migration.failure(&self.directory).is_none() {
            self.report_unfinished_handovers();
            self.report_lost_roles();
        }
    }

    /// Reports the earlier copies that neither server has, as after a restore of Tenure.
    fn report_lost_roles(&self) {
        let migration = self.migration;

        for (path, _) in migration.state.under(&self.directory) {
            let name = &path[self.directory.len()..];
            let is_part = name.contains('/');
            let is_on_source = self
                .names
                .binary_search_by(|one| one.as_str().cmp(name))
                .is_ok();
            if is_part || is_on_source || self.existing.contains(name) {
                continue;
            }

            migration.differs(
                &path,
                "The role was copied, but neither server has it now, so its password is not stored.",
                "If clients need it, create it in Tenure, which sets a new password. Otherwise \
                 exclude it.",
            );
        }
    }

    /// Reports the roles that neither server rotates, because the source no longer has them.
    fn report_unfinished_handovers(&self) {
        for (name, role) in self.existing.handed_over() {
            if !role.is_rotating() {
                self.migration.differs(
                    &format!("{}{name}", self.directory),
                    "The source no longer has the role, and Tenure does not rotate its password \
                     yet.",
                    "Finish the handover: write disable_automated_rotation=false with the period \
                     or schedule that you want. If its password does not work, call rotate-role.",
                );
            }
        }
    }
}

/// Returns the name of the state entry for one part of the role at `path`.
fn entry_name(path: &str, part: Part) -> String {
    format!("{path}/{}", part.name())
}

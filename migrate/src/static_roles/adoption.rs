//! Creates or updates the copy of one static role.

use std::time::UNIX_EPOCH;

use serde_json::Value;
use zeroize::Zeroizing;

use super::{
    StaticRoles, entry_name,
    next_rotation::NextRotation,
    role::{Part, Relation, StaticRole, Update},
};
use crate::{
    compare::{Fields, text},
    decision::{Comparison, Decision, Observed},
    dependencies,
    error::{Error, Result},
    migration::Migration,
    record::report_warnings,
    report::Outcome,
    server::Server,
    state::Entry,
};

/// Both fingerprints of a role's own state entry, which records only that Tenure had the role.
const EXISTS: &str = "exists";

const HANDOVER: (&str, &str) = (
    "Tenure serves an adopted password and does not rotate it. The source still manages the user.",
    "Hand the role over in this order. (1) Give its connection in Tenure a username and password. \
     (2) Postpone the source's rotation, for example with a long rotation_period. (3) Run the \
     migration again. (4) Move the clients, once Tenure's password logs in. (5) Delete the role on the source. (6) Enable rotation \
     in Tenure: write disable_automated_rotation=false with the period or schedule that you want.",
);

/// The copy of one role.
pub(super) struct Adoption<'a> {
    roles: &'a StaticRoles<'a>,
    migration: &'a Migration,
    name: &'a str,
    /// The role's path on both servers, and its name in the report.
    path: String,
    credentials_path: String,
}

impl<'a> Adoption<'a> {
    pub fn new(roles: &'a StaticRoles<'a>, name: &'a str) -> Self {
        Self {
            roles,
            migration: roles.migration,
            name,
            path: format!("{}{name}", roles.directory),
            credentials_path: format!("{}static-creds/{name}", roles.mount.path),
        }
    }

    pub async fn run(&self) -> Result<Outcome> {
        let migration = self.migration;
        let mut original = StaticRole::new(migration.source.fields(&self.path).await?);
        let copy = self.read_copy().await?;
        self.warn_if_both_rotate(&original);

        if let Some(copy) = &copy {
            match copy.relation_to(&original) {
                Relation::Unrelated => return Err(unrelated_error()),
                Relation::Rotated => return self.leave_rotated(&original, copy),
                Relation::Adopted => {}
            }
        }

        if !self.is_supported(&original)
            || copy.is_none() && !self.has_connection(&original).await?
            || !self.read_credentials(&mut original).await?
        {
            return Ok(Outcome::Skipped);
        }
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let next_rotation = NextRotation::for_role(&original, now.as_secs());

        let (outcome, copy) = match copy {
            Some(copy) => self.follow(&original, copy).await?,
            None => (self.create(&original).await?, None),
        };
        if outcome == Outcome::Skipped && copy.is_none() {
            return Ok(outcome);
        }
        if outcome.is_write() {
            migration.check_rehearsal(&self.path)?;
        }

        report_warnings(migration, &self.path, outcome);
        let unknown = original.unknown_fields().join(", ");
        if !unknown.is_empty() {
            migration.report_warning(&self.path, &format!("Tenure ignores {unknown}."));
        }

        if copy.is_none_or(|copy| !copy.rotates_automatically()) {
            migration.differs(&self.path, HANDOVER.0, HANDOVER.1);
        }
        let (problem, remedy) = next_rotation.finding();
        migration.differs(&self.path, &problem, remedy);
        Ok(outcome)
    }

    /// Reads Tenure's role. Its password is read only while it is an adopted one.
    async fn read_copy(&self) -> Result<Option<StaticRole>> {
        let target = Server::Target(&self.migration.target);
        let Some(mut copy) = target.read(&self.path).await?.map(StaticRole::new) else {
            return Ok(None);
        };

        if copy.is_adopted() {
            let credentials = target.read(&self.credentials_path).await?;
            copy.credentials = credentials.ok_or_else(Error::malformed)?;
        }
        Ok(Some(copy))
    }

    fn warn_if_both_rotate(&self, original: &StaticRole) {
        if !original.rotates_automatically() {
            return;
        }

        for name in self.roles.existing.rotating_same_user(original) {
            let role = if name == self.name {
                String::new()
            } else {
                format!(" Tenure's role is named {name}.")
            };
            self.migration.differs(
                &self.path,
                &format!(
                    "Both servers rotate this user's password, so each rotation locks out the \
                     other server's clients.{role}"
                ),
                "Move the clients to Tenure, and delete the role on the source. If the source \
                 rotated last, call rotate-role in Tenure.",
            );
        }
    }

    fn leave_rotated(&self, original: &StaticRole, copy: &StaticRole) -> Result<Outcome> {
        self.remember_role(None)?;

        if original.has_newer_password_than(copy) {
            return Err(Error::new(
                "The source rotated the password after Tenure did, so Tenure's may not work. No \
                 flag replaces it.",
                "To keep the role in Tenure, delete it on the source and call rotate-role in \
                 Tenure. To return to the source, delete it in Tenure.",
            ));
        }

        self.migration.differs(
            &self.path,
            "Tenure has rotated the password or is rotating it, so the role no longer follows the \
             source, even with -overwrite.",
            "Move the remaining clients to Tenure, and delete the role on the source.",
        );
        Ok(Outcome::Skipped)
    }

    /// Returns whether the role can be copied. If not, reports why.
    fn is_supported(&self, original: &StaticRole) -> bool {
        let migration = self.migration;
        let credential_type = text(&original.settings, "credential_type");

        if !matches!(credential_type, "" | "password") {
            migration.not_copied(
                &self.path,
                &format!("Tenure's static roles have no {credential_type} credentials."),
                "Keep the role on the source, or move its clients to a password.",
            );
        } else if migration.skips(&self.credentials_path) {
            migration.not_copied(
                &self.path,
                "Its password is excluded, and creating the role without it would rotate it.",
                "Run the migration without excluding static-creds, or exclude the role too.",
            );
        } else {
            return true;
        }

        false
    }

    /// Returns whether Tenure has the role's connection or, in a dry run, would. Reports if not.
    async fn has_connection(&self, original: &StaticRole) -> Result<bool> {
        let migration = self.migration;
        let path = format!("{}config/{}", self.roles.mount.path, original.connection());

        if migration.has_written(&path) || migration.target.read(&path).await?.is_some() {
            // A connection that is in conflict may lead to another database.
            return dependencies::on(migration, &path).map_or(Ok(true), Err);
        }

        // This read only improves the report, and the connection may be excluded.
        let settings = Server::Source(&migration.source).read(&path).await;
        let settings = Value::from(settings.ok().flatten().unwrap_or_default());
        let path = migration.full_name(&path);

        if settings["connection_details"]["self_managed"] == true {
            migration.not_copied(
                &self.path,
                &format!("It is self-managed through {path}, which Tenure does not support."),
                "Create the connection in Tenure with an account that may change this user's \
                 password, and run the migration again with -exclude for the connection.",
            );
        } else {
            migration.not_copied(
                &self.path,
                &format!("Tenure does not have its connection, {path}."),
                "Copy the connection or create it in Tenure, and run the migration again.",
            );
        }
        Ok(false)
    }

    /// Reads the source's credentials. Returns false, and reports it, if they have no password.
    async fn read_credentials(&self, original: &mut StaticRole) -> Result<bool> {
        let migration = self.migration;
        let credentials = migration.source.fields(&self.credentials_path).await;
        original.credentials = credentials.map_err(|error| {
            let remedy = match error.status {
                _ if error.is_fatal => return error,
                Some(403) => {
                    "Give the source's token read access to the mount's static-creds/*, or skip \
                     the role with -exclude."
                }
                Some(400 | 500) => {
                    "Check that the role's connection on the source allows it, or skip the role \
                     with -exclude."
                }
                _ => return error,
            };
            let problem = format!("Failed to read its password. {}", error.problem);
            Error::new(problem, remedy)
        })?;

        if text(&original.credentials, "password").is_empty() {
            migration.not_copied(
                &self.path,
                "The source does not know the password, because it has not rotated it yet.",
                "Create the role in Tenure with skip_import_rotation and the current password, or \
                 rotate it on the source and run the migration again.",
            );
            return Ok(false);
        }

        if original.users().any(|user| user == original.served_user()) {
            Ok(true)
        } else {
            Err(Error::source_changed())
        }
    }

    async fn create(&self, original: &StaticRole) -> Result<Outcome> {
        let migration = self.migration;
        let observed = Observed {
            source: EXISTS,
            target: "",
            comparison: Comparison::Missing,
        };
        let decided = migration.resolve(&self.path, &observed, None)?;
        if decided.is_none_or(Outcome::is_write)
            && let Some(error) = dependencies::for_role(migration, self.roles.mount, &Fields::new())
        {
            return Err(error);
        }
        if let Some(outcome) = decided {
            return Ok(outcome);
        }

        let body = original.creation_body().into();
        let warnings = migration.target.write(&self.path, &body).await?.warnings;
        self.remember_role(Some(warnings))?;

        let copy = self.read_back().await?;
        if copy.is_rotating() || copy.served_user() != original.served_user() {
            return Err(Error::not_verified("its user or the state of its rotation"));
        }

        let verified = Part::ALL.map(|part| self.verify(part, original, &copy));
        verified.into_iter().collect::<Result<()>>()?;
        Ok(Outcome::Created)
    }

    /// Updates an adopted copy. Also returns the copy, unless Tenure has rotated it meanwhile.
    async fn follow(
        &self,
        original: &StaticRole,
        mut copy: StaticRole,
    ) -> Result<(Outcome, Option<StaticRole>)> {
        if copy.served_user() != original.served_user() {
            return Err(other_user_error());
        }
        self.remember_role(None)?;

        let mut outcome = Outcome::Unchanged;
        for part in Part::ALL {
            match self.decide(part, original, &copy)? {
                Decision::Skip | Decision::Adopt => {}
                Decision::Keep if outcome.is_write() => {}
                Decision::Keep => outcome = Outcome::Skipped,
                Decision::Write if self.migration.options.dry_run => outcome = Outcome::Updated,
                Decision::Write => {
                    let body = part.fields(original).into();
                    let response = self.migration.target.write(&self.path, &body).await?;

                    // Tenure ignores the password if a rotation has started since the last read.
                    copy = self.read_back().await?;
                    if !copy.is_adopted() {
                        return Ok((self.leave_rotated(original, &copy)?, None));
                    }

                    if part != Part::Password {
                        self.remember_role(Some(response.warnings))?;
                    }
                    self.verify(part, original, &copy)?;
                    outcome = Outcome::Updated;
                }
            }
        }

        Ok((outcome, Some(copy)))
    }

    /// Decides whether to write one part. Records a part that is equal, and reports one that stays
    /// different.
    fn decide(&self, part: Part, original: &StaticRole, copy: &StaticRole) -> Result<Decision> {
        let migration = self.migration;
        let name = part.name();
        if part.is_same(original, copy) {
            return self.verify(part, original, copy).map(|()| Decision::Adopt);
        }

        match part.update(original, copy) {
            Update::Allowed => {}
            Update::NotOnSource => return Ok(Decision::Skip),
            Update::Held(reason) => {
                migration.differs(
                    &self.path,
                    &format!("Tenure keeps its own {name}, because {reason}."),
                    "Check the role's settings in Tenure.",
                );
                return Ok(Decision::Keep);
            }
        }

        let observed = Observed {
            source: &self.fingerprint(part, original),
            target: &self.fingerprint(part, copy),
            comparison: Comparison::Different,
        };
        let last = migration.state.get(&entry_name(&self.path, part));
        let mut overwrite = migration.overwrites(&self.path);

        // A password that the last run did not copy may be the only one that works, unless the source
        // has rotated since. That is the case after a restore of Tenure.
        if part == Part::Password
            && last
                .as_ref()
                .is_none_or(|last| last.target != observed.target)
        {
            if !original.has_newer_password_than(copy) {
                return Err(newer_password_error());
            }
            overwrite |= last.is_some();
        }

        let decision = observed
            .decide(last.as_ref(), overwrite)
            .map_err(|error| Error {
                problem: format!("{} The difference is in its {name}.", error.problem),
                ..error
            })?;

        if decision == Decision::Keep {
            migration.differs(
                &self.path,
                &format!("Its {name} was changed in Tenure after the copy, and stays that way."),
                "To copy it again, use -overwrite-path=PATH.",
            );
        }
        Ok(decision)
    }

    async fn read_back(&self) -> Result<StaticRole> {
        let copy = self.read_copy().await?;
        copy.ok_or_else(|| Error::not_verified("its existence"))
    }

    /// Records a part's fingerprints, and fails if the copy differs.
    fn verify(&self, part: Part, original: &StaticRole, copy: &StaticRole) -> Result<()> {
        let is_same = part.is_same(original, copy);
        // Without the source's fingerprint, the next run writes the part again.
        let source = is_same.then(|| self.fingerprint(part, original));
        self.migration.remember(
            &entry_name(&self.path, part),
            &source.unwrap_or_default(),
            &self.fingerprint(part, copy),
            None,
        )?;

        if is_same {
            Ok(())
        } else {
            Err(Error::not_verified(&format!("its {}", part.name())))
        }
    }

    fn fingerprint(&self, part: Part, role: &StaticRole) -> String {
        let content = Zeroizing::new(Value::from(part.fields(role)).to_string());
        self.migration.state.fingerprint(&self.path, &content)
    }

    /// Records that Tenure has the role, and the warnings of a write. The entry has no paths, so
    /// `-prune` never deletes the role.
    fn remember_role(&self, warnings: Option<Vec<String>>) -> Result<()> {
        let state = &self.migration.state;
        let warnings = match warnings {
            Some(warnings) => warnings
                .iter()
                .map(|warning| format!("Tenure warns: {warning}"))
                .collect(),
            None => state.get(&self.path).unwrap_or_default().warnings,
        };

        let entry = Entry {
            source: EXISTS.to_owned(),
            target: EXISTS.to_owned(),
            warnings,
            ..Entry::default()
        };
        state.set(&self.path, Some(entry))
    }
}

fn unrelated_error() -> Error {
    Error::new(
        "Conflict: Tenure has a static role with this name for another connection or user. No flag \
         replaces it, because it may hold the only copy of a password.",
        "Skip it with -exclude=PATH, and adopt the source's password under another name.",
    )
}

fn newer_password_error() -> Error {
    Error::new(
        "Conflict: Tenure serves another password, which was written after the source's last \
         rotation. No flag replaces it, because it may be the only one that works.",
        "Test both passwords before you move clients or delete a role. If Tenure's works, finish \
         the handover. Otherwise rotate the role on the source, and run the migration again.",
    )
}

fn other_user_error() -> Error {
    Error::new(
        "The source now serves the role's other user, and Tenure cannot adopt a password for an \
         alternate_username. The copy's password may stop working at the source's next rotation.",
        "Postpone that rotation. Then delete the copy in Tenure, which has only an adopted \
         password, and run the migration with -overwrite-path=PATH.",
    )
}

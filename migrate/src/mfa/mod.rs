//! Copies login MFA, and withholds the logins that would lose their second factor.
//!
//! The outcome of a write does not decide what is withheld. Each login that an enforcement covers on
//! the source (`coverage`) is matched against Tenure's enforcement of that name, using Tenure's
//! aliases and groups (`view`). So failures, exclusions and changes in Tenure are all handled alike.

mod coverage;
mod enforcements;
mod enrollment;
mod hold;
mod inheritance;
mod methods;
mod retention;
mod view;

use std::collections::{BTreeSet, HashMap};

use tenure_access_model::{Directory, Enforcement};

use self::{coverage::Coverage, view::TargetView};
pub(crate) use self::{
    methods::{ID_ENTRY, method_ids},
    retention::covers_retained_mount,
};
use crate::{
    compare::Fields,
    dependencies,
    error::{Error, Result},
    migration::Migration,
    mounts::Mount,
    report::Level,
    server::Server,
    source::Source,
};

pub(crate) const ENFORCEMENTS: &str = "identity/mfa/login-enforcement/";
pub(crate) const METHODS: &str = "identity/mfa/method/totp/";
/// The name of the step that fails if it is unknown which logins need MFA.
const CHECK: &str = "The check of login MFA";

const REMEDY: &str = "Copy the enforcement with its groups, entities and aliases, or write one with \
    that name and a TOTP method to Tenure, and run the migration again. To allow these logins \
    without a second factor, use -allow-missing-mfa.";

/// One of the source's login enforcements, and its copy.
struct EnforcementPair {
    /// For an ancestor's enforcement, a slash and its name in the report.
    path: String,
    /// The source's response, whose fingerprint is in the state file.
    fields: Fields,
    original: Enforcement,
    /// Tenure's enforcement of that name or, in a dry run, the planned one. Empty if there is none.
    copy: Enforcement,
}

impl EnforcementPair {
    fn is_inherited(&self) -> bool {
        self.path.starts_with('/')
    }
}

/// The MFA stages of one namespace. Call its methods in the order of their definitions.
pub(crate) struct LoginMfa<'a> {
    migration: &'a Migration,
    /// The source's auth methods that have logins.
    mounts: Vec<&'a Mount>,
    enforcements: Vec<EnforcementPair>,
    /// The source's entities and groups.
    directory: Directory,
    /// Whether this run has suspended logins.
    is_holding: bool,
    /// The paths of the auth methods that are withheld because a login would skip its enforcement.
    withheld: BTreeSet<&'a str>,
}

impl<'a> LoginMfa<'a> {
    /// Reads the enforcements, suspends the logins whose coverage will change, and copies the methods.
    pub async fn begin(
        migration: &'a Migration,
        mounts: &'a [Mount],
        parent: Option<&Self>,
    ) -> Self {
        let has_logins = |mount: &&Mount| mount.is_auth() && mount.backend != "token";
        let mut this = Self {
            migration,
            mounts: mounts.iter().filter(has_logins).collect(),
            enforcements: Vec::new(),
            directory: Directory::default(),
            is_holding: false,
            withheld: BTreeSet::new(),
        };

        if let Err((subject, error)) = this.read_source(parent).await {
            this.fail_closed(subject, error).await;
        } else {
            let gaps = migration.source.overlay.borrow().mfa_gaps.clone();
            for (subject, error) in gaps {
                this.report_unknown(&subject, error).await;
            }
        }

        if let Some(view) = this.read_target().await {
            match this.read_copies(&view).await {
                Ok(()) => hold::begin(&mut this, &view).await,
                Err(error) => this.fail_closed("Tenure's login enforcements", error).await,
            }
        }

        if migration.mfa_blocker.borrow().is_none() {
            let ids = migration.ids.borrow();
            let copies = mounts.iter().filter_map(|mount| ids.get(&mount.accessor));
            migration.run.checked_accessors.borrow_mut().extend(copies);
        }

        let own = this.enforcements.iter().filter(|one| !one.is_inherited());
        let used = own.flat_map(|one| one.original.methods.clone()).collect();
        methods::copy(migration, &used).await;
        this
    }

    /// Copies the enforcements. Returns the entities to disable, by their IDs on the source.
    pub async fn copy_enforcements(&mut self, parent: Option<&Self>) -> HashMap<String, Error> {
        inheritance::inherit(self, parent);
        let view = self.read_target().await;

        if let Some(view) = &view {
            let mut all = std::mem::take(&mut self.enforcements);
            for enforcement in all.iter_mut().filter(|one| !one.is_inherited()) {
                enforcement.copy = enforcements::copy(self, view, enforcement).await;

                let settle = async { retention::settle_members(self, view, enforcement) };
                self.migration.step(CHECK, settle).await;
            }
            self.enforcements = all;
        }

        view.map(|view| self.unprotected_entities(&view))
            .unwrap_or_default()
    }

    /// Withholds each auth method in which a covered login would still work without its enforcement.
    pub async fn withhold_mounts(&mut self) {
        let migration = self.migration;
        if migration.is_rehearsal {
            return;
        }

        if let Some(view) = self.read_target().await {
            for enforcement in &self.enforcements {
                let exposed = view.exposed_mounts(&self.coverage(enforcement), &enforcement.copy);

                for mount in &self.mounts {
                    if exposed.contains(&mount.path)
                        && let Some(error) = self.report_gap(enforcement, &mount.path)
                    {
                        dependencies::block_mount(migration, mount, Some(error));
                        self.withheld.insert(&mount.path);
                    }
                }
            }
        }

        for mount in &self.mounts {
            dependencies::block_mount(migration, mount, migration.mfa_blocker.borrow().clone());
        }
    }

    /// Resumes the suspended logins, and lists who must enroll. The roles must have been copied.
    pub async fn finish(self) {
        hold::finish(&self).await;

        for enforcement in &self.enforcements {
            enrollment::report(&self, enforcement);
        }
    }

    /// Reads the source regardless of `-exclude`, which waives nothing. An error names its subject.
    async fn read_source(
        &mut self,
        parent: Option<&Self>,
    ) -> std::result::Result<(), (&'static str, Error)> {
        let migration = self.migration;
        if migration.is_stopped() {
            return Ok(());
        }

        self.enforcements = read_pairs(migration)
            .await
            .map_err(|error| ("the source's identity/mfa/login-enforcement/", error))?;
        inheritance::inherit(self, parent);
        if self.enforcements.is_empty() {
            return Ok(());
        }

        let source = Server::Source(&migration.source);
        match source.read_identities(migration, |_| false).await {
            Ok(directory) => self.directory = directory,
            Err(error) if self.targets_identities() => {
                return Err(("the source's entities and groups", error));
            }
            // Only the list of people who must enroll is incomplete.
            Err(_) => {}
        }

        Ok(())
    }

    /// Returns Tenure's current state, or `None` if it is unreadable or nothing depends on it.
    async fn read_target(&mut self) -> Option<TargetView<'a>> {
        if self.enforcements.is_empty() || self.migration.is_stopped() {
            return None;
        }

        match TargetView::read(self).await {
            Ok(view) => Some(view),
            Err(error) => {
                self.fail_closed("Tenure's auth methods, entities and groups", error)
                    .await;
                None
            }
        }
    }

    /// Reads Tenure's enforcements, and records their members, before this run changes either.
    async fn read_copies(&mut self, view: &TargetView<'_>) -> Result<()> {
        let migration = self.migration;
        let server = Server::Target(&migration.target);
        let names = migration.target.list(ENFORCEMENTS).await?;
        let paths: BTreeSet<String> = names
            .iter()
            .map(|name| format!("{ENFORCEMENTS}{name}"))
            .collect();

        for enforcement in &mut self.enforcements {
            if paths.contains(&enforcement.path) {
                enforcement.copy = server.read_enforcement(&enforcement.path).await?;
                retention::record_members(migration, view, enforcement)?;
            }
        }

        Ok(())
    }

    fn targets_identities(&self) -> bool {
        self.enforcements
            .iter()
            .any(|enforcement| enforcement.original.targets_identities())
    }

    fn coverage(&self, enforcement: &EnforcementPair) -> Coverage<'_> {
        Coverage::new(&enforcement.original, &self.mounts, &self.directory)
    }

    fn unprotected_entities(&self, view: &TargetView<'_>) -> HashMap<String, Error> {
        let mut blockers = HashMap::new();

        for enforcement in &self.enforcements {
            let coverage = self.coverage(enforcement);
            for login in view.unmatched_entities(&coverage, &enforcement.copy) {
                if let Some(error) = self.report_gap(enforcement, &login.mount.path) {
                    blockers.insert(login.owner.id.clone(), error);
                }
            }
        }

        blockers
    }

    /// Reports that logins to a mount lack an enforcement. Returns their error, unless it is waived.
    fn report_gap(&self, enforcement: &EnforcementPair, mount: &str) -> Option<Error> {
        let migration = self.migration;
        let path = &enforcement.path;
        let mount = migration.full_name(mount);

        // A rehearsal validates every object.
        if migration.options.allow_missing_mfa || migration.is_rehearsal {
            migration.note_even_if_excluded(
                Level::DifferentAccess,
                path,
                &format!("Logins to {mount} that it covers on the source skip it in Tenure."),
                "Write an enforcement with this name and a TOTP method that covers them.",
            );
            return None;
        }

        let problem =
            format!("Logins to {mount} that it covers would skip it in Tenure, and are withheld.");
        migration.note_even_if_excluded(Level::Failed, path, &problem, REMEDY);

        Some(Error::rejection(
            format!(
                "It is withheld, because a login could skip the MFA of {}.",
                migration.full_name(path)
            ),
            REMEDY,
        ))
    }

    /// Like [`Self::report_unknown`], if no enforcement can be copied without `subject`.
    async fn fail_closed(&mut self, subject: &str, error: Error) {
        self.enforcements.clear();
        self.report_unknown(subject, error).await;
    }

    /// Reports that `subject` is unreadable, and withholds every new login unless that is waived.
    async fn report_unknown(&mut self, subject: &str, error: Error) {
        let migration = self.migration;
        let problem = format!(
            "It is unknown which logins need MFA, because {subject} cannot be read. {}",
            error.problem
        );

        if migration.options.allow_missing_mfa && !error.is_fatal {
            let remedy = "Compare the login enforcements of both servers by hand.";
            migration.note(Level::DifferentAccess, CHECK, &problem, remedy);
            return;
        }

        self.enforcements.clear();
        let remedy = "Give the token read and list access under identity/, also in the parent \
            namespaces, or fix the server, and run the migration again. To copy the logins \
            regardless, use -allow-missing-mfa.";
        let failure = Error {
            is_fatal: error.is_fatal,
            ..Error::new(problem, remedy)
        };
        migration.step::<()>(CHECK, async { Err(failure) }).await;

        let problem = "It is withheld, because it is unknown whether its logins need MFA.";
        *migration.mfa_blocker.borrow_mut() =
            (!migration.is_rehearsal).then(|| Error::new(problem, remedy));
    }
}

/// Returns the login enforcements of one of the source's namespaces, each with its name.
pub(crate) async fn read_enforcements(source: &Source) -> Result<Vec<(String, Fields)>> {
    let names = match source.list(ENFORCEMENTS).await {
        // The source has no MFA API.
        Err(error) if matches!(error.status, Some(405 | 501)) => Vec::new(),
        names => names?,
    };

    let mut enforcements = Vec::new();
    for name in names {
        let fields = source.fields(&format!("{ENFORCEMENTS}{name}")).await?;
        enforcements.push((name, fields));
    }

    Ok(enforcements)
}

async fn read_pairs(migration: &Migration) -> Result<Vec<EnforcementPair>> {
    let enforcements = read_enforcements(&migration.source).await?.into_iter();
    let pairs = enforcements.map(|(name, fields)| EnforcementPair {
        path: format!("{ENFORCEMENTS}{name}"),
        original: Enforcement::from_response(&fields),
        copy: Enforcement::default(),
        fields,
    });

    Ok(pairs.collect())
}

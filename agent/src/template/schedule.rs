//! Decides which templates are rendered, and when. A fetch result must cost only as much as the
//! templates that use it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::job::Job;
use super::language::Query;
use crate::limits::TEMPLATE_POLL_RENDERINGS_MAX;

/// All templates. Call [`Self::index`] after changing their queries, and [`Self::summarize`] after
/// any other direct change.
#[derive(Default)]
pub(super) struct Schedule {
    pub jobs: Vec<Job>,
    /// The positions of the jobs that use each query.
    users: BTreeMap<Query, Vec<usize>>,
    /// No job is due before this time.
    earliest_render_at: Option<Instant>,
    has_rendered_all: bool,
    /// When the jobs with `is_polled` will be scheduled.
    next_polls_at: Option<Instant>,
    last_polls_at: Option<Instant>,
}

impl Schedule {
    pub fn new(jobs: Vec<Job>) -> Self {
        let mut schedule = Self {
            jobs,
            ..Self::default()
        };
        schedule.summarize();
        schedule
    }

    /// Replaces the file templates. The new ones have no queries until they are rendered.
    pub fn replace_files(&mut self, files: Vec<Job>) {
        self.jobs.retain(Job::is_variable);
        self.jobs.splice(0..0, files);

        self.index();
        self.summarize();
    }

    /// Records which jobs use each query.
    pub fn index(&mut self) {
        self.users.clear();
        for (position, job) in self.jobs.iter().enumerate() {
            for query in &job.queries {
                self.users.entry(query.clone()).or_default().push(position);
            }
        }
    }

    /// Recomputes the facts that the render loop reads after each event.
    pub fn summarize(&mut self) {
        self.earliest_render_at = self.jobs.iter().filter_map(|job| job.next_render_at).min();
        self.has_rendered_all = self.jobs.iter().all(|job| job.has_rendered);
    }

    pub fn queries(&self) -> BTreeSet<Query> {
        self.users.keys().cloned().collect()
    }

    pub fn has_rendered_all(&self) -> bool {
        self.has_rendered_all
    }

    /// Returns when to call [`Self::take_due`] next.
    pub fn next_due_time(&self) -> Option<Instant> {
        earlier(self.earliest_render_at, self.next_polls_at)
    }

    /// Returns whether a template with `error_fatal` uses the query.
    pub fn is_fatal(&self, query: &Query) -> bool {
        let mut positions = self.users.get(query).into_iter().flatten();
        positions.any(|position| self.jobs.get(*position).is_some_and(|job| job.fatal))
    }

    /// Schedules the templates that use a new value.
    pub fn record_change(&mut self, query: &Query, switches_user: bool, now: Instant) {
        let mut earliest = self.earliest_render_at;

        self.update_users(query, |job| {
            job.has_stale_user |= switches_user;
            job.schedule(now);
            earliest = earlier(earliest, job.next_render_at);
        });

        self.earliest_render_at = earliest;
    }

    /// Schedules the templates that use an unchanged value, which is polled every `interval`. Each
    /// secret is polled at its own time, so polls that follow each other share a rendering.
    pub fn record_poll(&mut self, query: &Query, interval: Duration, now: Instant) {
        self.update_users(query, |job| job.is_polled = true);

        let pause = interval / TEMPLATE_POLL_RENDERINGS_MAX;
        let due = self.last_polls_at.map_or(now, |last| last + pause);
        self.next_polls_at = earlier(self.next_polls_at, Some(due));
    }

    /// Returns the positions of the templates to render now, and clears their times.
    pub fn take_due(&mut self, now: Instant) -> Vec<usize> {
        self.schedule_polled(now);
        self.align_user_switches(now);

        let mut due = Vec::new();
        for (position, job) in self.jobs.iter_mut().enumerate() {
            if job.is_due(now) {
                job.next_render_at = None;
                due.push(position);
            }
        }
        due
    }

    fn update_users(&mut self, query: &Query, mut update: impl FnMut(&mut Job)) {
        for position in self.users.get(query).into_iter().flatten() {
            if let Some(job) = self.jobs.get_mut(*position) {
                update(job);
            }
        }
    }

    fn schedule_polled(&mut self, now: Instant) {
        if self.next_polls_at.take_if(|due| *due <= now).is_none() {
            return;
        }

        self.last_polls_at = Some(now);
        for job in self.jobs.iter_mut().filter(|job| job.is_polled) {
            job.is_polled = false;
            job.schedule(now);
        }
    }

    /// Makes all templates with a stale user due as soon as one is. One may have the user and
    /// another the password, and their `wait` settings must not separate the two.
    fn align_user_switches(&mut self, now: Instant) {
        let is_switching = |job: &Job| job.has_stale_user && job.is_due(now);
        if !self.jobs.iter().any(is_switching) {
            return;
        }

        for job in self.jobs.iter_mut().filter(|job| job.has_stale_user) {
            job.next_render_at = job.next_render_at.map(|_| now);
        }
    }
}

/// Returns the earlier of two optional times.
pub(super) fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    one.into_iter().chain(other).min()
}

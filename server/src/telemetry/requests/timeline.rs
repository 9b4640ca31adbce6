//! The stages of one request on one node. A stage lasts until the next one begins, so each costs
//! one clock read, and an abandoned request needs no cleanup.

use std::{
    fmt, mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;
use tonic::Code;

use super::{
    TraceContext, Tracer,
    trace_context::{SpanId, TraceId, random_id},
};
use crate::limits::TRACE_STAGE_SPANS_MAX;

/// A part of a request's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Waiting for an active node, an earlier request or an expiry.
    Wait,
    /// Waiting for the active node's response.
    Forward,
    /// Pinning a state, which may need a quorum or a turn.
    Read,
    /// Authenticating, authorizing and planning.
    Plan,
    /// A slow computation, including the wait for its worker.
    Compute,
    /// Replicating and applying a transaction.
    Commit,
    /// Waiting for an external system.
    External,
    /// A node-local effect.
    Node,
    /// Writing an audit record.
    Audit,
}

impl Stage {
    /// All stages, in the order of their discriminants.
    pub(super) const ALL: [Self; 9] = [
        Self::Wait,
        Self::Forward,
        Self::Read,
        Self::Plan,
        Self::Compute,
        Self::Commit,
        Self::External,
        Self::Node,
        Self::Audit,
    ];

    /// Returns the name in metrics, logs and spans.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Wait => "wait",
            Self::Forward => "forward",
            Self::Read => "read",
            Self::Plan => "plan",
            Self::Compute => "compute",
            Self::Commit => "commit",
            Self::External => "external",
            Self::Node => "node",
            Self::Audit => "audit",
        }
    }
}

/// The time of each stage that a request has entered.
#[derive(Default)]
pub(super) struct StageTotals([Option<Duration>; Stage::ALL.len()]);

impl StageTotals {
    pub fn iter(&self) -> impl Iterator<Item = (Stage, Duration)> {
        let totals = Stage::ALL.into_iter().zip(&self.0);
        totals.filter_map(|(stage, total)| Some((stage, (*total)?)))
    }
}

impl fmt::Display for StageTotals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (stage, total)) in self.iter().enumerate() {
            let separator = if index == 0 { "" } else { "," };
            let milliseconds = total.as_secs_f64() * 1e3;
            write!(f, "{separator}{}:{milliseconds:.1}", stage.name())?;
        }
        Ok(())
    }
}

/// An uninterrupted period in one stage. Its times are relative to the start of the request.
pub(super) struct Interval {
    pub stage: Stage,
    pub start: Duration,
    pub end: Duration,
    /// Set if the active node has received this ID as its parent.
    pub span_id: Option<SpanId>,
}

/// Everything that is recorded about a request.
#[derive(Default)]
pub(super) struct RequestRecord {
    pub method: &'static str,
    pub request_id: String,
    /// The span of the caller, or of the standby that forwarded the request.
    pub parent: Option<TraceContext>,
    /// The ID of the trace that this node started, if the request has no parent.
    pub own_trace_id: Option<TraceId>,
    /// The type of the mount's backend, such as `kv`.
    pub backend: Option<String>,
    /// Whether the caller presented a valid token, or logged in.
    pub is_authenticated: bool,
    pub code: Option<Code>,
    /// How often the request was planned.
    pub attempts: u32,
    pub duration: Duration,
    pub totals: StageTotals,
    /// The intervals that become spans. Empty unless the node has a collector.
    pub intervals: Vec<Interval>,
    /// The number of other intervals, which count only in `totals`.
    pub omitted_intervals: u32,
}

impl RequestRecord {
    pub fn is_sampled(&self) -> bool {
        self.parent.is_some_and(|parent| parent.is_sampled)
    }

    pub fn code(&self) -> Code {
        self.code.unwrap_or(Code::Cancelled)
    }

    /// Returns the trace ID, if the request has one yet.
    pub fn trace_id(&self) -> Option<TraceId> {
        let parents = self.parent.map(|parent| parent.trace_id);
        parents.or(self.own_trace_id)
    }

    /// Returns the trace ID, and starts a trace if there is none.
    pub fn join_or_start_trace(&mut self) -> TraceId {
        self.trace_id()
            .unwrap_or_else(|| *self.own_trace_id.insert(random_id()))
    }
}

/// Records a request's stages, and reports them when the last clone is dropped. Work that outlasts
/// its caller holds a clone. The default value records nothing.
#[derive(Clone, Default)]
pub struct Timeline(Option<Arc<Recording>>);

struct Recording {
    tracer: Arc<Tracer>,
    started: Instant,
    slow_threshold: Duration,
    has_collector: bool,
    progress: Mutex<Progress>,
}

struct Progress {
    record: RequestRecord,
    /// The current stage, whose end is not known yet.
    current: Option<Interval>,
}

impl Timeline {
    /// Starts recording a request.
    pub fn start(
        tracer: &Arc<Tracer>,
        method: &'static str,
        request_id: &str,
        parent: Option<TraceContext>,
    ) -> Self {
        let settings = tracer.settings.load();
        let record = RequestRecord {
            method,
            request_id: request_id.to_owned(),
            parent,
            ..RequestRecord::default()
        };

        Self(Some(Arc::new(Recording {
            tracer: Arc::clone(tracer),
            started: Instant::now(),
            slow_threshold: settings.slow_threshold,
            has_collector: settings.collector.is_some(),
            progress: Mutex::new(Progress {
                record,
                current: None,
            }),
        })))
    }

    /// Ends the current stage and begins `stage`, unless they are the same.
    pub fn enter(&self, stage: Stage) {
        let Some(recording) = &self.0 else { return };

        // If a task outlasts its caller, its stage continues while the response is audited.
        if stage != Stage::Audit || Arc::strong_count(recording) == 1 {
            recording.enter(stage);
        }
    }

    /// Returns the context to send to the active node. A node without a collector exports no span
    /// of its own, so it forwards the caller's context.
    pub fn forwarded_context(&self) -> Option<TraceContext> {
        let recording = self.0.as_ref()?;
        let mut progress = recording.lock();
        let Progress { record, current } = &mut *progress;

        match current {
            Some(current) if recording.has_collector => Some(TraceContext {
                trace_id: record.join_or_start_trace(),
                span_id: *current.span_id.get_or_insert_with(random_id),
                is_sampled: record.is_sampled(),
            }),
            _ => record.parent,
        }
    }

    /// Returns whether the node exports traces.
    pub fn has_collector(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|recording| recording.has_collector)
    }

    /// Returns whether the caller is known to be authenticated.
    pub fn is_authenticated(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|recording| recording.lock().record.is_authenticated)
    }

    /// Allows the request to be exported, and to be logged at the higher rate.
    pub fn set_authenticated(&self) {
        if let Some(recording) = &self.0 {
            recording.lock().record.is_authenticated = true;
        }
    }

    /// Returns whether a finished request may be logged or exported: it is sampled or slow, or its
    /// work continues and may become slow.
    pub fn may_be_reported(&self) -> bool {
        self.0.as_ref().is_some_and(|recording| {
            recording.has_collector && recording.lock().record.is_sampled()
                || Arc::strong_count(recording) > 1
                || recording.started.elapsed() >= recording.slow_threshold
        })
    }

    /// Records the type of the mount's backend.
    pub fn set_backend(&self, backend: Option<String>) {
        if let Some(recording) = &self.0 {
            recording.lock().record.backend = backend;
        }
    }

    /// Records the status that the caller receives.
    pub fn finish(&self, code: Code) {
        if let Some(recording) = &self.0 {
            recording.lock().record.code = Some(code);
        }
    }

    #[cfg(test)]
    pub(super) fn take_record(&self) -> RequestRecord {
        mem::take(&mut self.0.as_ref().unwrap().lock().record)
    }
}

impl Recording {
    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enter(&self, stage: Stage) {
        let mut progress = self.lock();
        let now = match &progress.current {
            Some(current) if current.stage == stage => return,
            Some(_) => self.started.elapsed(),
            // The first stage begins with the request.
            None => Duration::ZERO,
        };

        progress.end_stage(now, self.has_collector);
        progress.record.attempts += u32::from(stage == Stage::Plan);
        progress.current = Some(Interval {
            stage,
            start: now,
            end: now,
            span_id: None,
        });
    }
}

impl Progress {
    fn end_stage(&mut self, end: Duration, keeps_interval: bool) {
        let Some(interval) = self.current.take() else {
            return;
        };
        let record = &mut self.record;

        let total = record.totals.0[interval.stage as usize].get_or_insert_default();
        *total += end.saturating_sub(interval.start);

        if !keeps_interval {
            return;
        }

        if record.intervals.len() == TRACE_STAGE_SPANS_MAX {
            record.omitted_intervals += 1;
            if interval.span_id.is_none() {
                return;
            }

            // The active node's span needs this interval as its parent.
            record.intervals.pop();
        }
        record.intervals.push(Interval { end, ..interval });
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        let progress = self.progress.get_mut();
        let progress = progress.unwrap_or_else(PoisonError::into_inner);

        let duration = self.started.elapsed();
        progress.end_stage(duration, self.has_collector);
        progress.record.duration = duration;
        self.tracer.observe(&progress.record.totals);

        let is_slow = duration >= self.slow_threshold;
        let record = &mut progress.record;
        let is_exported =
            self.has_collector && record.is_authenticated && (is_slow || record.is_sampled());

        if is_exported {
            record.join_or_start_trace();
        }
        if is_slow {
            self.tracer.log_slow(record);
        }
        if is_exported {
            self.tracer.export(mem::take(record), is_slow);
        }
    }
}

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    pin::pin,
    task::{Context, Poll, Waker},
};

use super::*;

const COUNT: usize = 3 * CONCURRENT_TASKS_MAX;

/// The observations of one run.
struct Trace {
    /// Each attempt's index, and the number of other tasks that were running.
    starts: Vec<(usize, usize)>,
    reports: Vec<(usize, TaskVerdict)>,
}

/// Runs tasks of which the later ones finish sooner. `verdict` also gets the number of other tasks
/// that were running at the start.
fn trace(
    dispatcher: &Dispatcher<'_>,
    can_overlap: fn(usize, usize) -> bool,
    verdict: impl Fn(usize, usize) -> TaskVerdict,
) -> Trace {
    let running = Cell::new(0);
    let starts = RefCell::new(Vec::new());
    let mut reports = Vec::new();

    let task = async |index| {
        let others = running.replace(running.get() + 1);
        starts.borrow_mut().push((index, others));

        let mut polls = COUNT + 1 - index;
        poll_fn(|context| {
            polls -= 1;
            context.waker().wake_by_ref();
            if polls == 0 {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;

        running.set(running.get() - 1);
        let verdict = verdict(index, others);
        (verdict, verdict)
    };

    {
        let report = |index, result| reports.push((index, result));
        let mut run = pin!(dispatcher.run(COUNT, can_overlap, task, report));
        let mut context = Context::from_waker(Waker::noop());
        while run.as_mut().poll(&mut context).is_pending() {}
    }

    assert_eq!(running.get(), 0, "a task was dropped");
    assert!(reports.iter().map(|one| one.0).eq(0..reports.len()));
    Trace {
        starts: starts.take(),
        reports,
    }
}

fn uninterrupted() -> Dispatcher<'static> {
    Dispatcher::new(&|| false)
}

#[test]
fn concurrency_is_bounded_and_results_are_in_order() {
    let trace = trace(&uninterrupted(), |_, _| true, |_, _| TaskVerdict::Continue);

    assert_eq!(trace.reports.len(), COUNT);
    let most = trace.starts.iter().map(|(_, others)| others + 1).max();
    assert_eq!(most, Some(CONCURRENT_TASKS_MAX));
}

#[test]
fn a_task_waits_for_those_that_it_cannot_overlap() {
    let can_overlap = |earlier, later| earlier != 5 && later != 5;
    let trace = trace(&uninterrupted(), can_overlap, |_, _| TaskVerdict::Continue);

    assert_eq!(trace.starts[4..8], [(4, 4), (5, 0), (6, 0), (7, 1)]);
}

#[test]
fn a_failure_starts_nothing_and_reports_the_running_tasks() {
    let trace = trace(
        &uninterrupted(),
        |_, _| true,
        |index, _| match index {
            7 => TaskVerdict::Stop,
            _ => TaskVerdict::Continue,
        },
    );

    assert_eq!(trace.starts.len(), CONCURRENT_TASKS_MAX);
    assert_eq!(trace.reports.len(), CONCURRENT_TASKS_MAX);
}

#[test]
fn an_interrupt_reports_a_rejected_task_without_repeating_it() {
    let flag = AtomicBool::new(false);
    let is_interrupted = || flag.load(Relaxed);

    let trace = trace(
        &Dispatcher::new(&is_interrupted),
        |_, _| true,
        |_, _| {
            flag.store(true, Relaxed);
            TaskVerdict::Throttled { attempts_max: 5 }
        },
    );

    assert_eq!(trace.starts.len(), CONCURRENT_TASKS_MAX);
    assert_eq!(trace.reports.len(), CONCURRENT_TASKS_MAX);
}

#[test]
fn rejected_tasks_and_all_later_ones_run_alone() {
    let trace = trace(
        &uninterrupted(),
        |_, _| true,
        |_, others| match others {
            ..4 => TaskVerdict::Continue,
            _ => TaskVerdict::Throttled { attempts_max: 1 },
        },
    );

    let alone = Vec::from_iter((4..COUNT).map(|index| (index, 0)));
    assert_eq!(trace.starts[CONCURRENT_TASKS_MAX..], alone);
    assert!(
        trace
            .reports
            .iter()
            .all(|one| one.1 == TaskVerdict::Continue)
    );
}

#[test]
fn a_lasting_rejection_is_a_failure() {
    let rejected = TaskVerdict::Throttled { attempts_max: 3 };
    let trace = trace(&uninterrupted(), |_, _| true, |_, _| rejected);

    assert_eq!(trace.starts[CONCURRENT_TASKS_MAX..], [(0, 0); 3]);
    assert_eq!(trace.reports.len(), CONCURRENT_TASKS_MAX);
}

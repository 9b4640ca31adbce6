use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    pin::pin,
    sync::Mutex,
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

fn skip_pause(_: Pause) -> BoxFuture<'static, ()> {
    Box::pin(async {})
}

fn uninterrupted() -> Dispatcher<'static> {
    Dispatcher::new(&|| false, &skip_pause)
}

/// Like [`trace`], for tasks that can all overlap. Also returns the pauses.
fn trace_pauses(verdict: impl Fn(usize, usize) -> TaskVerdict) -> (Trace, Vec<Pause>) {
    let pauses = Mutex::new(Vec::new());
    let wait = |pause: Pause| -> BoxFuture<'static, ()> {
        pauses.lock().unwrap().push(pause);
        Box::pin(async {})
    };

    let trace = trace(&Dispatcher::new(&|| false, &wait), |_, _| true, verdict);
    (trace, pauses.into_inner().unwrap())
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
        &Dispatcher::new(&is_interrupted, &skip_pause),
        |_, _| true,
        |_, _| {
            flag.store(true, Relaxed);
            TaskVerdict::RateLimited(None)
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
            _ => TaskVerdict::Overloaded,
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
fn an_overload_without_other_tasks_is_a_failure() {
    let (trace, pauses) = trace_pauses(|_, _| TaskVerdict::Overloaded);

    assert_eq!(trace.starts[CONCURRENT_TASKS_MAX..], [(0, 0)]);
    assert_eq!(trace.reports.len(), CONCURRENT_TASKS_MAX);
    assert!(pauses.is_empty());
}

#[test]
fn one_pause_outlasts_a_block_of_any_length() {
    let block = 2 * RATE_LIMIT_WAIT_MAX;
    let (trace, pauses) = trace_pauses(|_, others| match others {
        0 => TaskVerdict::Continue,
        _ => TaskVerdict::RateLimited(Some(block)),
    });

    assert_eq!(trace.reports.len(), COUNT);
    assert_eq!(pauses.len(), 1);
    assert_eq!(pauses[0].duration, block);
    assert!(pauses[0].notice.is_some());
}

#[test]
fn a_lasting_rate_limit_is_reported_once_and_then_fails() {
    let (trace, pauses) = trace_pauses(|_, _| TaskVerdict::RateLimited(None));

    assert_eq!(trace.reports.len(), CONCURRENT_TASKS_MAX);
    assert!(pauses.iter().map(|one| one.duration).sum::<Duration>() >= RATE_LIMIT_WAIT_MAX);
    assert_eq!(pauses.iter().filter(|one| one.notice.is_some()).count(), 1);
}

#[test]
fn nothing_starts_after_a_failure_that_arrives_with_a_success() {
    let dispatcher = uninterrupted();
    let responses = Cell::new(0);
    let wakers = RefCell::new(Vec::new());

    let task = async |index: usize| {
        poll_fn(|context| {
            if index < responses.get() {
                return Poll::Ready(());
            }
            wakers.borrow_mut().push(context.waker().clone());
            Poll::Pending
        })
        .await;

        match index {
            1 => ((), TaskVerdict::Stop),
            _ => ((), TaskVerdict::Continue),
        }
    };

    let reports = Cell::new(0);
    let report = |_, ()| reports.set(reports.get() + 1);
    let mut run = pin!(dispatcher.run(COUNT, |_, _| true, task, report));
    let mut context = Context::from_waker(Waker::noop());

    for count in [0, 2, COUNT] {
        responses.set(count);
        wakers.take().into_iter().for_each(Waker::wake);
        assert_eq!(run.as_mut().poll(&mut context).is_ready(), count == COUNT);
    }
    assert_eq!(reports.get(), CONCURRENT_TASKS_MAX);
}

#[test]
fn a_queued_task_does_not_start_after_a_stop() {
    let dispatcher = uninterrupted();
    let mut reports = Vec::new();
    let task = async |_: usize| ((), TaskVerdict::Stop);

    let run = dispatcher.run(COUNT, |_, _| true, task, |index, ()| reports.push(index));
    run.now_or_never().unwrap();

    assert_eq!(reports, [0]);
}

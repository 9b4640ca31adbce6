//! Plans for random directories, checked against a model of what each step leaves on the disk.

use std::collections::BTreeMap;

use proptest::{option, prelude::*};

use super::*;
use crate::{
    log::marker::{FORKED_INDEX, Mark, Slots},
    storage::{
        error::Space,
        survey::{LogSurvey, Run},
    },
    types::Vote,
};

const OWN_ID: NodeId = 1;
const LAST: u64 = 7;

/// Returns an entry of the true history, whose term changes every three entries.
fn id(index: u64) -> LogId {
    LogId::new((1 + index / 3).into(), index)
}

fn position() -> impl Strategy<Value = Option<LogId>> {
    option::weighted(0.8, (0..=LAST).prop_map(id))
}

fn health() -> impl Strategy<Value = Health> {
    prop_oneof![
        1 => Just(Health::Unchecked),
        4 => Just(Health::Verified),
        2 => Just(Health::Damaged(Fault::Gap(0))),
        2 => Just(Health::Unusable(Fault::Gap(0))),
    ]
}

prop_compose! {
    fn log()(
        purged in option::weighted(0.4, (0..4u64).prop_map(id)),
        synced in position(),
        end in 0..=LAST + 4,
        unreadable in proptest::collection::vec(0..=LAST, 0..3),
        health in health(),
        marker in 0..12u8,
        is_in_tails in proptest::bool::weighted(0.3),
    ) -> LogSurvey {
        let indexes = purged.next_index()..end.min(LAST + 1);
        let last = indexes.clone().next_back().map(id).or(purged);
        let runs = indexes.filter(|index| health.fault().is_none() || !unreadable.contains(index));
        let runs = runs.map(|index| Run { term: 1 + index / 3, indexes: index..=index });

        let vote = Some(Vote::new_committed(9, OWN_ID));
        let forked = Some(LogId::new(1.into(), FORKED_INDEX));
        let (marked, tail_end) = if is_in_tails { (None, synced) } else { (synced, None) };
        let mark = Mark { last: if marker == 1 { forked } else { marked }, vote, has_tails: true };

        LogSurvey {
            marker: (marker != 0).then_some(Slots { mark, has_invalid: marker == 2 }),
            tail_end,
            lost_tails: 0,
            loss: (marker == 0 || mark.last.max(tail_end).index() > last.index() || marker == 1).then_some(Loss::Vote),
            runs: runs.collect(),
            health,
            vote,
            purged,
            members: BTreeMap::new(),
            old_recovery: None,
        }
    }
}

prop_compose! {
    fn survey()(
        log in log(),
        state in position(),
        state_health in health(),
        snapshots in [position(), position()],
        has_damaged_snapshots: bool,
        has_space in proptest::bool::weighted(0.8),
        is_alone in proptest::bool::weighted(0.8),
    ) -> Survey {
        let is_quick = state_health == Health::Unchecked;
        let verified = snapshots[0].min(snapshots[1]);
        let newest = snapshots[0].max(snapshots[1]);

        Survey {
            log,
            state: state.filter(|_| !matches!(state_health, Health::Unusable(_))),
            state_health,
            is_state_marked: false,
            has_absorbed_state_fault: false,
            has_unlisted_state_tables: false,
            snapshot: if has_damaged_snapshots { newest } else { verified },
            verified_snapshot: verified.filter(|_| !is_quick),
            has_damaged_snapshots,
            members: BTreeMap::from([(0, if is_alone { vec![OWN_ID] } else { vec![OWN_ID, 2] })]),
            space: Space { needed: 1, free: has_space.into() },
        }
    }
}

/// What a directory holds. Each copy has a position, and is or is not verified.
struct Disk {
    entries: Vec<u64>,
    state: (Option<LogId>, bool),
    snapshots: Vec<(Option<LogId>, bool)>,
}

impl Disk {
    fn new(survey: &Survey) -> Self {
        let mut snapshots = vec![(survey.verified_snapshot, true)];
        if survey.snapshot != survey.verified_snapshot {
            snapshots.push((survey.snapshot, false));
        }

        Self {
            entries: (survey.log.runs.iter())
                .flat_map(|run| run.indexes.clone())
                .collect(),
            state: (survey.state, survey.state_health == Health::Verified),
            snapshots,
        }
    }

    /// Opening the state deletes all snapshots but the newest.
    fn open_state(&mut self) -> (Option<LogId>, bool) {
        let newest = *self.snapshots.iter().max().unwrap();
        self.snapshots = vec![newest];
        newest
    }

    fn run(&mut self, step: &Step) {
        match step {
            Step::Report(_) | Step::RewriteMarker | Step::CopyStateAside => {}
            Step::MarkLog(_) | Step::MarkState(..) | Step::UnmarkState => {}
            Step::SetStateAside => {
                self.state = (None, true);
                self.run(&Step::DiscardDamagedSnapshots);
            }
            Step::DiscardDamagedSnapshots => self.snapshots.retain(|(_, is_verified)| *is_verified),
            Step::InstallSnapshot => self.state = self.open_state(),
            Step::BuildSnapshot { verifies } => {
                self.snapshots = vec![(self.state.0, *verifies && self.state.1)];
            }
            Step::RewriteLog(kept) => self.keep(*kept),
        }
    }

    fn keep(&mut self, kept: Kept) {
        let indexes = Vec::from_iter(kept.base.next_index()..kept.last.next_index());

        assert!(indexes.iter().all(|index| self.entries.contains(index)));
        self.entries = indexes;
    }

    fn has_verified_copy(&self, index: u64) -> bool {
        let mut copies = self.snapshots.iter().chain([&self.state]);

        self.entries.contains(&index)
            || copies.any(|(last, is_verified)| *is_verified && last.index() >= Some(index))
    }
}

fn synced_indexes(survey: &Survey) -> std::ops::Range<u64> {
    0..survey.log.synced().next_index()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20_000))]

    #[test]
    fn no_start_drops_a_synced_entry_without_a_verified_copy(survey in survey()) {
        let Ok(plan) = plan(&survey, Mode::Start) else { return Ok(()) };
        prop_assert!(plan.restart.is_none() && survey.log.loss.is_none());
        prop_assert!(plan.last.index() >= survey.log.synced().index() || survey.log.health.fault().is_some());

        let before = Disk::new(&survey);
        let mut disk = Disk::new(&survey);
        for step in &plan.steps {
            disk.run(step);

            // A crash can follow any step.
            for index in synced_indexes(&survey) {
                let is_dropped = before.entries.contains(&index) && !disk.entries.contains(&index);
                prop_assert!(!is_dropped || disk.has_verified_copy(index), "{index}: {plan:?}");
            }
        }

        let snapshot = disk.open_state();
        prop_assert_eq!(disk.state.0, plan.applied);
        for step in &plan.steps {
            match step {
                Step::RewriteLog(kept) => {
                    prop_assert!(kept.base.is_none() || (snapshot.1 && snapshot.0 >= kept.base));
                    prop_assert!(kept.last >= plan.applied && kept.last >= survey.log.synced());
                }
                Step::SetStateAside => {
                    prop_assert!(synced_indexes(&survey).all(|index| disk.has_verified_copy(index)));
                }
                _ => {}
            }
        }
    }

    #[test]
    fn a_recovery_names_each_synced_entry_that_it_drops(survey in survey()) {
        // A recovery verifies everything.
        if survey.state_health == Health::Unchecked {
            return Ok(());
        }

        let start = plan(&survey, Mode::Start);
        let Ok(plan) = plan(&survey, Mode::Recover(OWN_ID)) else {
            prop_assert!(start.is_err());
            return Ok(());
        };
        let Some((kept, fault)) = &plan.restart else {
            prop_assert_eq!(plan.steps, start.unwrap().steps);
            return Ok(());
        };
        prop_assert!(start.is_err() && (survey.members[&0].len() == 1 || survey.log.is_forked()));

        let mut disk = Disk::new(&survey);
        plan.steps.iter().for_each(|step| disk.run(step));
        disk.keep(*kept);

        for index in synced_indexes(&survey).filter(|index| !disk.has_verified_copy(*index)) {
            let is_named = match fault {
                LogFault::LostEntries(lost) => lost.contains(&index),
                LogFault::UnknownLoss(first) => index >= *first,
                LogFault::NoEntryLost => false,
            };
            let is_in_damaged_state = plan.keeps_damaged_state() && Some(index) <= survey.state.index();
            prop_assert!(is_named || is_in_damaged_state, "{index}: {plan:?}");
        }

        let is_marker_intact = survey.log.marker.is_some_and(|slots| !slots.has_invalid);
        prop_assert!(is_marker_intact || matches!(fault, LogFault::UnknownLoss(_)));
    }
}

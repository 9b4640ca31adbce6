//! Checks the files that a stopped node has left, against what the node has acknowledged.

use std::{fs, io, path::Path};

use prost::Message as _;
use tenure_proto::internal::Identity;
use tenure_raft::log::tail;

use super::{Machine, damage::Damaged, name};
use crate::world::world;

/// Releases that support only earlier cluster versions would ignore the tails.
const TAILS_CLUSTER_VERSION: u32 = 10;

/// Ends the run if the surviving files in `data` break a rule of the log.
pub fn check(machine: &Machine, data: &Path) -> io::Result<()> {
    check_tails_are_allowed(machine, data)?;
    check_marks(machine, data)
}

/// Tails may exist only in a directory that earlier releases refuse to open.
fn check_tails_are_allowed(machine: &Machine, data: &Path) -> io::Result<()> {
    if !tail::FILES.iter().any(|file| data.join(file).exists()) {
        return Ok(());
    }

    let version = Identity::decode(fs::read(data.join("node"))?.as_slice())?.format;
    if version < TAILS_CLUSTER_VERSION {
        let node = name(machine.index);
        world().fail(format_args!("{node} has tails at version {version}"));
    }

    Ok(())
}

/// Each tail alone, with the marker, must cover every entry and vote that the node has acknowledged.
/// The node would otherwise not notice if its disk lost them.
fn check_marks(machine: &Machine, data: &Path) -> io::Result<()> {
    let index = machine.durable_index.get();
    let term = machine.durable_term.get();
    if index == 0 && term == 0 {
        return Ok(());
    }

    for file in tail::FILES {
        if machine.damaged.get() == Some(Damaged::Tail(file)) {
            continue;
        }

        let mark = tail::read_mark(data, file).map_err(io::Error::other)?;
        let marked_index = mark.last.map_or(0, |last| last.index());
        let marked_term = mark.vote.map_or(0, |vote| vote.leader_id.term);
        if marked_index < index || marked_term < term {
            world().fail(format_args!(
                "{} acknowledged index {index} and a vote in term {term}, but its marker and \
                 {file} have index {marked_index} and term {marked_term}",
                name(machine.index)
            ));
        }
    }

    Ok(())
}

/// Ends the run if `recover` would drop an entry that the node has acknowledged.
pub fn check_recovery_point(machine: &Machine, last_index: u64) {
    let index = machine.durable_index.get();

    if last_index < index {
        world().fail(format_args!(
            "{} acknowledged index {index}, but a recovery would end at {last_index}",
            name(machine.index)
        ));
    }
}

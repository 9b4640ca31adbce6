//! The differences between Linux and macOS in supervising a program.

#[cfg(target_os = "linux")]
mod procfs;
#[cfg(target_os = "linux")]
mod relay;

pub(super) use self::current::*;

#[cfg(target_os = "linux")]
mod current {
    use std::io;

    use rustix::process::{Signal, set_parent_process_death_signal};
    use tokio::process::Command;

    pub(crate) use super::procfs::{handled_signals, has_only_zombies};
    pub(crate) use super::relay::Relay;

    /// Starts the helper that passes on the terminal's signals, if this platform has one.
    pub(crate) fn start_relay(program: &mut Command) -> io::Result<Option<Relay>> {
        Relay::start(program).map(Some)
    }

    /// Requests SIGTERM for when the thread that forked this process exits. Async-signal-safe.
    pub(crate) fn terminate_with_parent() -> io::Result<()> {
        Ok(set_parent_process_death_signal(Some(Signal::TERM))?)
    }
}

/// macOS has no `signalfd`, `/proc` or parent-death signal. docs/reference/agent.md lists the
/// effects.
#[cfg(target_os = "macos")]
mod current {
    use std::{convert::Infallible, io};

    use rustix::process::{Pid, Signal};
    use tokio::process::Command;

    pub(crate) struct Relay {
        pub pid: Pid,
        never: Infallible,
    }

    impl Relay {
        pub async fn next(&mut self) -> Signal {
            match self.never {}
        }

        pub async fn finish(self) -> Vec<Signal> {
            match self.never {}
        }
    }

    pub(crate) fn start_relay(_: &mut Command) -> io::Result<Option<Relay>> {
        Ok(None)
    }

    pub(crate) fn terminate_with_parent() -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn handled_signals(_: Pid) -> u64 {
        0
    }

    pub(crate) fn has_only_zombies(_: Pid) -> bool {
        false
    }
}

//! The parts of a pod's `spec` that the injector works with: its lists and the agent's containers.

use serde_json::Value;

/// The agent's in-memory home directory, which holds its token and PID file.
pub(super) const HOME: &str = "/home/vault";

/// The role of an agent container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Writes all files once, before the pod's containers start.
    Init,
    /// Keeps running and keeps the files up to date.
    Sidecar,
}

impl Role {
    /// Returns the container's name.
    pub(super) fn container(self) -> &'static str {
        match self {
            Self::Init => "vault-agent-init",
            Self::Sidecar => "vault-agent",
        }
    }

    /// Returns the name of its home volume.
    pub(super) fn home(self) -> &'static str {
        match self {
            Self::Init => "home-init",
            Self::Sidecar => "home-sidecar",
        }
    }
}

/// Returns a list in the pod's `spec`, or an empty slice if it is missing.
pub(super) fn list<'v>(pod: &'v Value, name: &str) -> &'v [Value] {
    pod["spec"][name].as_array().map_or(&[], Vec::as_slice)
}

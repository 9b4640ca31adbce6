//! Tests every root-protected path. Each requires both the operation's capability and `sudo`.

use super::*;
use crate::{
    lease::{ListLeases, RevokePrefix},
    mount::ManageMounts,
};

/// Checks whether a caller is authorized for one action.
type Check = Box<dyn Fn(Context<'_>, &CallerToken) -> Result<(), TokenError>>;
/// A policy path, a capability, and the check for the corresponding action.
type Case = (&'static str, &'static str, Check);

fn case<A: Action>(
    path: &'static str,
    capability: &'static str,
    action: impl Fn() -> A + 'static,
) -> Case {
    let check: Check =
        Box::new(move |context, caller| authorize(context, caller, action()).map(drop));
    (path, capability, check)
}

fn admin_case(path: &'static str, capability: &'static str, action: Administer) -> Case {
    case(path, capability, move || action)
}

/// Returns whether an action is root-protected. Add new actions here and to the tables below.
fn is_protected(action: Administer) -> bool {
    match action {
        Administer::Seal
        | Administer::StepDown
        | Administer::MintJoinToken
        | Administer::RemoveMember
        | Administer::PromoteMember
        | Administer::DemoteMember
        | Administer::Fence
        | Administer::ReadFence
        | Administer::StartStateCheck
        | Administer::ReadStateCheck
        | Administer::RaiseClusterVersion
        | Administer::SaveSnapshot
        | Administer::RestoreSnapshot
        | Administer::ForceRestoreSnapshot
        | Administer::ResumeExpiration
        | Administer::Rotate
        | Administer::Rekey(..)
        | Administer::RecoveryUnseal(..)
        | Administer::DisableRecoveryUnseal
        | Administer::GenerateRoot(..) => true,
        Administer::ShowMembers
        | Administer::ShowHa
        | Administer::ShowHealth
        | Administer::ShowAutopilotConfig
        | Administer::ListVersions
        | Administer::ShowClusterVersion
        | Administer::ShowMetrics
        | Administer::ShowKeyStatus
        | Administer::ShowRotationConfig => false,
    }
}

fn administration() -> Vec<(&'static str, &'static str, Administer)> {
    use Administer::*;
    let mut cases = vec![
        ("sys/seal", "update", Seal),
        ("sys/step-down", "update", StepDown),
        ("sys/storage/raft/configuration", "read", ShowMembers),
        ("sys/ha-status", "read", ShowHa),
        ("sys/storage/raft/autopilot/state", "read", ShowHealth),
        (
            "sys/storage/raft/autopilot/configuration",
            "read",
            ShowAutopilotConfig,
        ),
        ("sys/version-history", "list", ListVersions),
        ("sys/cluster-version", "read", ShowClusterVersion),
        ("sys/cluster-version/raise", "update", RaiseClusterVersion),
        ("sys/metrics", "read", ShowMetrics),
        ("sys/storage/raft/join-token", "update", MintJoinToken),
        ("sys/storage/raft/remove-peer", "update", RemoveMember),
        ("sys/storage/raft/promote", "update", PromoteMember),
        ("sys/storage/raft/demote", "update", DemoteMember),
        ("sys/storage/raft/fence", "update", Fence),
        ("sys/storage/raft/fence", "read", ReadFence),
        ("sys/storage/raft/verify", "update", StartStateCheck),
        ("sys/storage/raft/verify", "read", ReadStateCheck),
        ("sys/storage/raft/snapshot", "read", SaveSnapshot),
        ("sys/storage/raft/snapshot", "update", RestoreSnapshot),
        (
            "sys/storage/raft/snapshot-force",
            "update",
            ForceRestoreSnapshot,
        ),
        ("sys/expiration/resume", "update", ResumeExpiration),
        ("sys/rotate", "update", Rotate),
        ("sys/key-status", "read", ShowKeyStatus),
        ("sys/rotate/config", "read", ShowRotationConfig),
        (
            "sys/recovery-unseal",
            "read",
            RecoveryUnseal(QuorumStep::Show),
        ),
        ("sys/recovery-unseal", "delete", DisableRecoveryUnseal),
        (
            "sys/recovery-unseal/attempt",
            "update",
            RecoveryUnseal(QuorumStep::Start),
        ),
        (
            "sys/recovery-unseal/attempt",
            "delete",
            RecoveryUnseal(QuorumStep::Cancel),
        ),
        (
            "sys/recovery-unseal/update",
            "update",
            RecoveryUnseal(QuorumStep::Update),
        ),
    ];
    for (step, capability, [root, recovery, generate]) in steps() {
        cases.push((root, capability, Rekey(ShareKind::Root, step)));
        cases.push((recovery, capability, Rekey(ShareKind::Recovery, step)));
        cases.push((generate, capability, GenerateRoot(step)));
    }
    cases
}

/// Returns each quorum step with its capability and its paths for root rekey, recovery rekey and
/// generate-root.
fn steps() -> [(QuorumStep, &'static str, [&'static str; 3]); 9] {
    let attempt = "sys/generate-root/attempt";
    let begin = ["sys/rotate/root/init", "sys/rotate/recovery/init", attempt];
    let update = [
        "sys/rotate/root/update",
        "sys/rotate/recovery/update",
        "sys/generate-root/update",
    ];
    let verify = [
        "sys/rotate/root/verify",
        "sys/rotate/recovery/verify",
        attempt,
    ];
    let backup = [
        "sys/rotate/root/backup",
        "sys/rotate/recovery/backup",
        attempt,
    ];
    [
        (QuorumStep::Show, "read", begin),
        (QuorumStep::Start, "update", begin),
        (QuorumStep::Update, "update", update),
        (QuorumStep::Cancel, "delete", begin),
        (QuorumStep::ShowVerification, "read", verify),
        (QuorumStep::Verify, "update", verify),
        (QuorumStep::ResetVerification, "delete", verify),
        (QuorumStep::ShowBackup, "read", backup),
        (QuorumStep::DeleteBackup, "delete", backup),
    ]
}

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn protected() -> Vec<Case> {
    let tune = "sys/auth/token/tune";
    let mut cases = vec![
        case("auth/token/revoke-orphan", "update", || {
            RevokeOrphan(TokenTarget::Caller)
        }),
        case("auth/token/revoke-entity", "update", || RevokeEntity),
        case("auth/token/accessors", "list", || ListTokens),
        case("auth/token/tidy", "update", || TidyAction::Tokens),
        case("sys/leases/tidy", "update", || TidyAction::Leases),
        case("sys/leases/revoke-force/a", "update", || {
            RevokePrefix::Forced(path("a"))
        }),
        case(tune, "read", || TuneTokens::Show),
        case(tune, "update", || {
            TuneTokens::Change(TuningChange::default())
        }),
        case("sys/remount", "update", || ManageMounts::Remount),
        case("sys/auth/a", "update", || {
            ManageMounts::Mount(path("auth/a"))
        }),
        case("sys/auth/a", "read", || ManageMounts::Read(path("auth/a"))),
        case("sys/auth/a", "delete", || {
            ManageMounts::Unmount(path("auth/a"))
        }),
        case("sys/auth/a/tune", "update", || {
            ManageMounts::Tune(path("auth/a"))
        }),
        case("sys/auth/a/tune", "read", || {
            ManageMounts::ReadTuning(path("auth/a"))
        }),
    ];
    for (path, capability, action) in administration() {
        if is_protected(action) {
            cases.push(admin_case(path, capability, action));
        }
    }
    cases
}

/// Returns actions that need no `sudo`, as a control for the protected ones.
fn unprotected() -> Vec<Case> {
    let mut cases = vec![
        case("sys/leases", "read", || ListLeases::Irrevocable),
        case("sys/mounts", "read", || ManageMounts::List),
        case("sys/mounts/a", "update", || ManageMounts::Mount(path("a"))),
        case("sys/auth", "read", || ManageMounts::ListAuth),
        case("auth/token/lookup", "update", || {
            Lookup(TokenTarget::Id(TokenId::parse("hvs.a").unwrap()))
        }),
    ];
    for (path, capability, action) in administration() {
        if !is_protected(action) {
            cases.push(admin_case(path, capability, action));
        }
    }
    cases
}

#[test]
fn root_protected_paths_require_sudo_and_the_capability() {
    let (mut cluster, root) = TestCluster::with_root(21);
    let token = cluster.child(&root, "operator");
    for (cases, needs_sudo) in [(protected(), true), (unprotected(), false)] {
        assert!(cases.len() >= 9);
        for (path, capability, check) in cases {
            let without_sudo = if needs_sudo { "SUDO_REQUIRED" } else { "OK" };
            for (capabilities, expected) in [
                (format!("\"{capability}\""), without_sudo),
                ("\"sudo\"".to_owned(), "PERMISSION_DENIED"),
                (format!("\"{capability}\", \"sudo\""), "OK"),
            ] {
                let text = format!("path \"{path}\" {{ capabilities = [{capabilities}] }}");
                cluster.write_policy("operator", &text);
                let check = cluster.read(|context| check(context, &identify(context, &token)?));
                assert_eq!(reason(check), expected, "{path}: {capabilities}");
            }
        }
    }
}

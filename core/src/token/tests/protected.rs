//! Tests every root-protected path. Each requires both the operation's capability and `sudo`.

use super::*;
use crate::{
    lease::{ListLeases, RevokePrefix},
    mount::ManageMounts,
};

/// Checks whether a caller is authorized for one action.
type Asked = Box<dyn Fn(Context<'_>, &Caller) -> Result<(), TokenError>>;
/// A policy path, a capability, and the check for the corresponding action.
type Right = (&'static str, &'static str, Asked);

fn right<A: Action>(
    path: &'static str,
    verb: &'static str,
    action: impl Fn() -> A + 'static,
) -> Right {
    let asked: Asked =
        Box::new(move |context, caller| authorize(context, caller, action()).map(drop));
    (path, verb, asked)
}

fn run(path: &'static str, verb: &'static str, what: Administer) -> Right {
    right(path, verb, move || what)
}

/// Returns whether an action is root-protected. Add new actions here and to the tables below.
fn is_protected(what: Administer) -> bool {
    match what {
        Administer::Seal
        | Administer::StepDown
        | Administer::MintJoinToken
        | Administer::RemoveMember
        | Administer::RaiseClusterVersion
        | Administer::SaveSnapshot
        | Administer::RestoreSnapshot
        | Administer::ForceRestoreSnapshot
        | Administer::ResumeExpiration
        | Administer::Rotate
        | Administer::Rekey(..)
        | Administer::GenerateRoot(..) => true,
        Administer::ShowMembers
        | Administer::ShowHa
        | Administer::ShowHealth
        | Administer::ShowWatch
        | Administer::ListVersions
        | Administer::ShowClusterVersion
        | Administer::ShowMetrics
        | Administer::ShowKeyStatus
        | Administer::ShowRotationConfig => false,
    }
}

fn administration() -> Vec<(&'static str, &'static str, Administer)> {
    use Administer::*;
    let mut all = vec![
        ("sys/seal", "update", Seal),
        ("sys/step-down", "update", StepDown),
        ("sys/storage/raft/configuration", "read", ShowMembers),
        ("sys/ha-status", "read", ShowHa),
        ("sys/storage/raft/autopilot/state", "read", ShowHealth),
        (
            "sys/storage/raft/autopilot/configuration",
            "read",
            ShowWatch,
        ),
        ("sys/version-history", "list", ListVersions),
        ("sys/cluster-version", "read", ShowClusterVersion),
        ("sys/cluster-version/raise", "update", RaiseClusterVersion),
        ("sys/metrics", "read", ShowMetrics),
        ("sys/storage/raft/join-token", "update", MintJoinToken),
        ("sys/storage/raft/remove-peer", "update", RemoveMember),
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
    ];
    for (step, verb, [root, recovery, generate]) in steps() {
        all.push((root, verb, Rekey(Shares::Root, step)));
        all.push((recovery, verb, Rekey(Shares::Recovery, step)));
        all.push((generate, verb, GenerateRoot(step)));
    }
    all
}

/// Returns each quorum step with its capability and its paths for root rekey, recovery rekey and
/// generate-root.
fn steps() -> [(Step, &'static str, [&'static str; 3]); 9] {
    let attempt = "sys/generate-root/attempt";
    let begin = ["sys/rotate/root/init", "sys/rotate/recovery/init", attempt];
    let give = [
        "sys/rotate/root/update",
        "sys/rotate/recovery/update",
        "sys/generate-root/update",
    ];
    let prove = [
        "sys/rotate/root/verify",
        "sys/rotate/recovery/verify",
        attempt,
    ];
    let keep = [
        "sys/rotate/root/backup",
        "sys/rotate/recovery/backup",
        attempt,
    ];
    [
        (Step::Show, "read", begin),
        (Step::Start, "update", begin),
        (Step::Update, "update", give),
        (Step::Cancel, "delete", begin),
        (Step::ShowProof, "read", prove),
        (Step::Prove, "update", prove),
        (Step::ResetProof, "delete", prove),
        (Step::ShowBackup, "read", keep),
        (Step::DeleteBackup, "delete", keep),
    ]
}

fn path(text: &str) -> Path {
    Path::parse(text).unwrap()
}

fn protected() -> Vec<Right> {
    let tune = "sys/auth/token/tune";
    let mut all = vec![
        right("auth/token/revoke-orphan", "update", || {
            RevokeOrphan(Target::Caller)
        }),
        right("auth/token/accessors", "list", || ListTokens),
        right("auth/token/tidy", "update", || Tidy::Tokens),
        right("sys/leases/tidy", "update", || Tidy::Leases),
        right("sys/leases/revoke-force/a", "update", || {
            RevokePrefix::Forced(path("a"))
        }),
        right(tune, "read", || TuneTokens::Show),
        right(tune, "update", || {
            TuneTokens::Change(TuningChange::default())
        }),
        right("sys/remount", "update", || ManageMounts::Remount),
        right("sys/auth/a", "update", || {
            ManageMounts::Mount(path("auth/a"))
        }),
        right("sys/auth/a", "read", || ManageMounts::Read(path("auth/a"))),
        right("sys/auth/a", "delete", || {
            ManageMounts::Unmount(path("auth/a"))
        }),
        right("sys/auth/a/tune", "update", || {
            ManageMounts::Tune(path("auth/a"))
        }),
        right("sys/auth/a/tune", "read", || {
            ManageMounts::ReadTuning(path("auth/a"))
        }),
    ];
    for (path, verb, what) in administration() {
        if is_protected(what) {
            all.push(run(path, verb, what));
        }
    }
    all
}

/// Returns actions that need no `sudo`, as a control for the protected ones.
fn unprotected() -> Vec<Right> {
    let mut all = vec![
        right("sys/leases", "read", || ListLeases::Irrevocable),
        right("sys/mounts", "read", || ManageMounts::List),
        right("sys/mounts/a", "update", || ManageMounts::Mount(path("a"))),
        right("sys/auth", "read", || ManageMounts::ListAuth),
        right("auth/token/lookup", "update", || {
            Lookup(Target::Id(TokenId::parse("hvs.a").unwrap()))
        }),
    ];
    for (path, verb, what) in administration() {
        if !is_protected(what) {
            all.push(run(path, verb, what));
        }
    }
    all
}

#[test]
fn root_protected_paths_need_sudo_beside_the_operation() {
    let (mut world, root) = TestCluster::with_root(21);
    let token = world.child(&root, "operator");
    for (rights, needs_sudo) in [(protected(), true), (unprotected(), false)] {
        assert!(rights.len() >= 9);
        for (path, verb, asked) in rights {
            let without = match needs_sudo {
                true => "SUDO_REQUIRED",
                false => "OK",
            };
            for (capabilities, expected) in [
                (format!("\"{verb}\""), without),
                ("\"sudo\"".to_owned(), "PERMISSION_DENIED"),
                (format!("\"{verb}\", \"sudo\""), "OK"),
            ] {
                let text = format!("path \"{path}\" {{ capabilities = [{capabilities}] }}");
                world.write_policy("operator", &text);
                let asked = world.read(|context| asked(context, &identify(context, &token)?));
                assert_eq!(reason(asked), expected, "{path}: {capabilities}");
            }
        }
    }
}

//! Tests of the cluster version in the state, the identity file and backups.

use super::{
    swap::{restore_entries, save_backup},
    *,
};
use crate::{backup::Decoder, identity::NodeIdentity, limits::CLUSTER_VERSION};

/// Opens the state of a node that has an identity file.
fn open_member(dir: &Path) -> (State, StateMachine) {
    let identity = NodeIdentity {
        cluster_id: CLUSTER,
        node_id: 1,
        name: "a".to_owned(),
    };
    identity.save(dir).unwrap();
    let (state, machine, _) = open(dir);
    (state, machine)
}

fn raise(index: u64) -> Entry {
    let command = internal::Command {
        format: CLUSTER_VERSION,
        ..command(1, index, vec![vec![]])
    };
    command_entry(index, &command)
}

/// Returns the version in the state and the format of the identity file.
fn versions(state: &State, dir: &Path) -> (u32, u32) {
    let bytes = fs::read(dir.join("node")).unwrap();
    let identity = internal::Identity::decode(bytes.as_slice()).unwrap();
    assert_eq!(NodeIdentity::load(dir).unwrap().unwrap().name, "a");
    (state.cluster_version(), identity.format)
}

fn backup_version(file: &[u8]) -> u32 {
    let mut decoder = Decoder::default();
    decoder.push(file);
    while decoder.next_frame().unwrap().is_some() {}
    let version = decoder.finish().unwrap().cluster_version;
    // Releases without cluster versions reject any other value than 1 at this offset.
    assert_eq!(file[8..12], version.to_be_bytes());
    version
}

#[tokio::test]
async fn the_version_changes_only_with_a_raise_and_survives_a_restart() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine) = open_member(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    assert_eq!(versions(&state, dir.path()), (1, 1));

    let raised = (CLUSTER_VERSION, CLUSTER_VERSION);
    apply(&mut machine, vec![raise(2), one_put(3)])
        .await
        .unwrap();
    assert_eq!(versions(&state, dir.path()), raised);
    state.flush().unwrap();
    drop((state, machine));
    let (state, mut machine, _) = open(dir.path());
    apply(&mut machine, vec![one_put(4)]).await.unwrap();
    assert_eq!(versions(&state, dir.path()), raised);
}

/// A crash must never leave a state with a raised cluster version next to an identity file that an
/// older binary accepts.
#[tokio::test]
async fn the_identity_file_is_written_before_the_state_in_apply_and_in_a_snapshot_install() {
    let (leader_dir, dir) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_, mut leader) = open_member(leader_dir.path());
    apply(&mut leader, vec![raise(1)]).await.unwrap();
    let mut builder = leader.get_snapshot_builder().await;
    let Snapshot { meta, snapshot } = builder.build_snapshot().await.unwrap();

    let (state, mut machine) = open_member(dir.path());
    let obstacle = dir.path().join(".node.new");
    fs::create_dir(&obstacle).unwrap();
    assert!(apply(&mut machine, vec![raise(1)]).await.is_err());
    let installed = machine.install_snapshot(&meta, snapshot.clone()).await;
    assert!(installed.is_err());
    assert_eq!(versions(&state, dir.path()), (1, 1));
    assert!(machine.get_current_snapshot().await.unwrap().is_none());

    fs::remove_dir(&obstacle).unwrap();
    machine.install_snapshot(&meta, snapshot).await.unwrap();
    assert_eq!(
        versions(&state, dir.path()),
        (CLUSTER_VERSION, CLUSTER_VERSION)
    );
}

#[tokio::test]
async fn a_backup_carries_the_version_and_a_restore_does_not_lower_it() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine) = open_member(dir.path());
    apply(&mut machine, vec![one_put(1)]).await.unwrap();
    let old_backup = save_backup(&state).await;
    assert_eq!(backup_version(&old_backup), 1);

    apply(&mut machine, vec![raise(2)]).await.unwrap();
    let restore = restore_entries(&old_backup, 3, 3);
    apply(&mut machine, restore).await.unwrap();
    assert_eq!(state.view().unwrap().restores(), 1);
    assert_eq!(state.cluster_version(), CLUSTER_VERSION);
    assert_eq!(backup_version(&save_backup(&state).await), CLUSTER_VERSION);
}

//! The state that a check pins, and its hash.

use super::*;
use crate::state_check::hash::StateHasher;

fn start_round(index: u64) -> Entry {
    let round = internal::StateCheckRound {
        id: index,
        ..Default::default()
    };
    let start = put(b"\x01cr", &round.encode_to_vec(), None);

    command_entry(index, &command(index, index, vec![vec![start]]))
}

#[tokio::test]
async fn a_round_pins_its_own_entry_within_a_larger_batch() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());

    apply(&mut machine, vec![one_put(1), start_round(2), one_put(3)])
        .await
        .unwrap();

    assert_eq!(state.applied().index, 3);
    assert_eq!(state.checks().take_view(2).unwrap().applied_index(), 2);
}

#[tokio::test]
async fn a_replayed_round_is_known_but_not_scanned() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    state.checks().skip_rounds_up_to(1);

    apply(&mut machine, vec![start_round(1)]).await.unwrap();

    assert!(state.checks().get().round.is_some());
    assert!(state.checks().take_view(1).is_none());
}

/// The digests were computed with Python's hashlib. They must never change for this algorithm.
#[tokio::test]
async fn the_hash_is_frozen_and_independent_of_the_step_size() {
    let dir = TempDir::new().unwrap();
    let (state, mut machine, _) = open(dir.path());
    let rows = vec![
        put(b"\x01n", b"3", None),
        put(b"\x02\x10a", b"one", None),
        put(b"\x02\x10b", b"", None),
        put(b"\x03x", b"chunk", None),
    ];
    apply(
        &mut machine,
        vec![command_entry(1, &command(77, 1, vec![rows]))],
    )
    .await
    .unwrap();

    for step_bytes in [1, 30, 1 << 20] {
        let mut hasher = StateHasher::new(state.view().unwrap()).unwrap();
        while !hasher.is_done() {
            hasher.advance(step_bytes).unwrap();
        }

        let tables = hasher.finish().tables;
        let lines: Vec<_> = tables
            .iter()
            .map(|(id, digest)| format!("{id:03x} {digest:x}"))
            .collect();
        assert_eq!(
            lines,
            [
                "000 3ba78aefaf16a2ef8ed85e666e45f754e4908b1b68d55c107b08d7951b96bbda",
                "100 208cecc8d98bc3ace432ee2862379f22afb077519a46d1a750d231dcdb56957e",
                "210 6ec7223ddff90306e66fe5cb508dad379ada22f7d0b1438a721b329acec64d12",
                "300 51ac9a47013f2d01d710a6be5db626210428cde7d54e133d2c2e270c4df91fe1"
            ]
        );
    }
}

use std::sync::atomic::AtomicBool;

use proptest::prelude::*;

use super::*;

const BOUNDS: Bounds = Bounds {
    all: 8,
    each: 4,
    kept: 2,
};

/// A holder that can be preempted unless it is pinned.
#[derive(Default)]
struct Player {
    stays: AtomicBool,
    gone: AtomicBool,
    level: u8,
    signal: PreemptionSignal,
}

impl Preemptible for Player {
    fn priority(&self) -> Option<PreemptionPriority> {
        let priority = self.signal.priority()?;
        (!self.stays.load(Ordering::SeqCst)).then_some(PreemptionPriority {
            level: self.level,
            ..priority
        })
    }

    fn preempt(&self) {
        self.gone.store(true, Ordering::SeqCst);
    }
}

fn player(level: u8) -> Arc<Player> {
    Arc::new(Player {
        level,
        ..Player::default()
    })
}

fn is_gone(player: &Player) -> bool {
    player.gone.load(Ordering::SeqCst)
}

#[test]
fn a_client_gets_its_share_and_some_places_are_kept() {
    let places = Places::new(BOUNDS);
    let mut held: Vec<_> = (0..4)
        .map(|_| places.take(1, Claim::Common).unwrap())
        .collect();
    assert_eq!(places.take(1, Claim::Common).unwrap_err(), Full::Share);
    assert_eq!(places.take(1, Claim::Kept).unwrap_err(), Full::Share);
    held.extend((0..2).map(|_| places.take(2, Claim::Common).unwrap()));
    assert_eq!(places.take(3, Claim::Common).unwrap_err(), Full::All);
    held.push(places.take(3, Claim::Kept).unwrap());
    // Unrestricted clients are not limited to a share.
    held.push(places.take(1, Claim::Any).unwrap());
    assert_eq!(places.take(4, Claim::Any).unwrap_err(), Full::All);
    assert_eq!(places.taken(), 8);
    held.clear();
    assert_eq!(places.taken(), 0);
    assert!(places.0.shards.iter().all(|shard| lock(shard).is_empty()));
}

#[test]
fn who_needs_it_least_gives_way_and_first_to_its_own_client() {
    let places = Places::new(BOUNDS);
    let players = [player(1), player(0), player(0), player(0)];
    players[1].stays.store(true, Ordering::SeqCst);
    let held: Vec<_> = players
        .iter()
        .map(|player| {
            places
                .take_preemptible(1, Claim::Common, player.clone())
                .unwrap()
        })
        .collect();
    // The client's share is full, so its own oldest unpinned holder at the lowest level is
    // preempted.
    let fifth = places.take(1, Claim::Common).unwrap();
    let gone: Vec<_> = players.iter().map(|player| is_gone(player)).collect();
    assert_eq!(gone, [false, false, true, false]);
    assert_eq!(places.taken(), 4);
    let others = [player(0), player(0)];
    let more: Vec<_> = others
        .iter()
        .map(|player| {
            places
                .take_preemptible(2, Claim::Common, player.clone())
                .unwrap()
        })
        .collect();
    // All slots are in use, so the oldest lowest-level holder of any client is preempted.
    let third = places.take(3, Claim::Common).unwrap();
    assert!(is_gone(&players[3]) && !is_gone(&others[0]));
    assert_eq!(places.taken(), 6);
    // Dropping a preempted slot does not release it a second time.
    drop(held);
    assert_eq!(places.taken(), 4);
    drop((more, third, fifth));
    assert_eq!(places.taken(), 0);
    assert!(places.0.shards.iter().all(|shard| lock(shard).is_empty()));
}

#[test]
fn a_newcomer_never_makes_room_for_itself() {
    let places = Places::new(BOUNDS);
    let firm: Vec<_> = (0..6)
        .map(|client| places.take(client, Claim::Common).unwrap())
        .collect();
    let newcomer = player(0);
    let refused = places.take_preemptible(9, Claim::Common, newcomer.clone());
    assert_eq!(refused.unwrap_err(), Full::All);
    assert!(!is_gone(&newcomer));
    assert_eq!(places.taken(), firm.len());
}

#[test]
fn amounts_grow_and_shrink_within_the_bounds() {
    let places = Places::new(BOUNDS);
    let (mut one, mut same, mut other) = (places.none(1), places.none(1), places.none(2));
    assert!(one.resize(3) && same.resize(1) && !same.resize(2));
    assert!(other.resize(2) && !other.resize(3));
    assert!(one.resize(2) && other.resize(3));
    assert_eq!(places.taken(), 6);
    assert!(!other.resize(usize::MAX));
    drop((one, same, other));
    assert_eq!(places.taken(), 0);
    assert!(places.0.shards.iter().all(|shard| lock(shard).is_empty()));
}

#[test]
fn a_network_is_an_ipv4_address_or_the_half_of_an_ipv6_address() {
    let of = |text: &str| Network::of(Some(text.parse().unwrap()));
    assert_eq!(of("10.0.0.1"), of("::ffff:10.0.0.1"));
    assert_ne!(of("10.0.0.1"), of("10.0.0.2"));
    assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:1"));
    assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
    assert_eq!(Network::of(None), Network::default());
}

proptest! {
    /// After any sequence of acquiring, preempting and dropping, the counts match the held slots
    /// and no limit is exceeded.
    #[test]
    fn counts_are_what_is_held(steps in prop::collection::vec((0u8..4, 0u8..4, any::<usize>()), 1..200)) {
        let places = Places::new(BOUNDS);
        let mut held: Vec<(u8, Arc<Player>, Place<u8>)> = Vec::new();
        for (what, client, at) in steps {
            match what {
                0 if !held.is_empty() => drop(held.remove(at % held.len())),
                1 => {
                    let stays = player(0);
                    stays.stays.store(true, Ordering::SeqCst);
                    if let Ok(place) = places.take(client, Claim::Common) {
                        held.push((client, stays, place));
                    }
                }
                _ => {
                    let player = player(what % 2);
                    if let Ok(place) = places.take_preemptible(client, Claim::Common, player.clone()) {
                        held.push((client, player, place));
                    }
                }
            }
            held.retain(|(_, player, _)| !is_gone(player));
            prop_assert_eq!(places.taken(), held.len());
            prop_assert!(held.len() <= BOUNDS.all - BOUNDS.kept);
            for client in 0..4 {
                let of_client = held.iter().filter(|(whose, _, _)| *whose == client).count();
                prop_assert!(of_client <= BOUNDS.each);
            }
        }
        held.clear();
        prop_assert!(places.0.shards.iter().all(|shard| lock(shard).is_empty()));
    }
}

//! Each character of a case is one member's scan: a digest, `!` for damage, `-` for a skipped scan,
//! `?` for silence, or `<` for a digest at an earlier index. The first members are the voters.

use CheckOutcome::*;
use tenure_proto::internal::Blank;

use super::*;

fn scan(code: char) -> StateScan {
    let result = match code {
        '!' => ScanResult::Damaged(Blank {}),
        '-' => ScanResult::Skipped("restarted".to_owned()),
        _ => ScanResult::Digest(StateDigest {
            tables: [(0, "same".into()), (0x210, code.to_string().into())].into(),
        }),
    };

    StateScan {
        log_index: if code == '<' { 8 } else { 9 },
        result: Some(result),
        ..StateScan::default()
    }
}

fn round(
    voters: u64,
    case: &str,
    outvoted: &[NodeId],
    previous: Option<&StateCheckResult>,
) -> StateCheckResult {
    let membership =
        Membership::new_with_defaults(vec![(1..=voters).collect()], 1..=case.len() as u64);
    let scans = (1..)
        .zip(case.chars())
        .filter(|(_, code)| *code != '?')
        .map(|(id, code)| (id, scan(code)));
    let round = StateCheckRound {
        outvoted: outvoted.to_vec(),
        ..StateCheckRound::default()
    };

    let now_ms = previous.map_or(1, |previous| previous.finished_ms + 1);
    conclude(&round, &membership, &scans.collect(), previous, now_ms)
}

fn diverged(check: &StateCheckResult) -> Vec<NodeId> {
    let members = check.members.iter().filter(|member| member.diverged);
    members.map(|member| member.node_id).collect()
}

#[test]
fn a_first_round_classifies_each_member() {
    for (voters, case, verdict, expected) in [
        (1, "a", Verdict::Passed, &[Agrees][..]),
        (2, "aaa", Verdict::Passed, &[Agrees; 3]),
        (2, "aa?", Verdict::Incomplete, &[Agrees, Agrees, Missing]),
        (3, "aa<", Verdict::Incomplete, &[Agrees, Agrees, Missing]),
        (3, "---", Verdict::Incomplete, &[Missing; 3]),
        (3, "a-!", Verdict::Failed, &[Agrees, Missing, Damaged]),
        (3, "baa", Verdict::Failed, &[Outvoted, Agrees, Agrees]),
        (3, "abc", Verdict::Failed, &[NoMajority; 3]),
        (
            3,
            "ab?",
            Verdict::Failed,
            &[NoMajority, NoMajority, Missing],
        ),
        (2, "abbb", Verdict::Failed, &[NoMajority; 4]),
        (1, "abc", Verdict::Failed, &[NoMajority; 3]),
        (1, "aab", Verdict::Failed, &[Agrees, Agrees, Outvoted]),
    ] {
        let check = round(voters, case, &[], None);
        let outcomes: Vec<_> = check.members.iter().map(MemberCheck::outcome).collect();

        assert_eq!(outcomes, expected, "{case}");
        assert_eq!(Verdict::for_check(&check), verdict, "{case}");
        assert!(diverged(&check).is_empty(), "{case}");
    }
}

#[test]
fn only_a_second_majority_against_the_same_member_confirms() {
    assert_eq!(newly_outvoted(&round(3, "aab", &[], None)), [3]);

    let confirmed = round(3, "aab", &[3], None);
    assert_eq!(diverged(&confirmed), [3]);
    assert_eq!(confirmed.members[2].detail, "differs in table 16");

    for case in ["aba", "abc", "aa?", "a?b", "--b"] {
        let check = round(3, case, &[3], None);

        assert!(diverged(&check).is_empty(), "{case}");
        assert_eq!(Verdict::for_check(&check), Verdict::Failed, "{case}");
    }
}

#[test]
fn a_member_stays_diverged_until_it_agrees_with_a_majority() {
    let confirmed = round(3, "aab", &[3], None);

    for case in ["aab", "aa?", "--b", "abc"] {
        assert_eq!(
            diverged(&round(3, case, &[], Some(&confirmed))),
            [3],
            "{case}"
        );
    }
    assert!(diverged(&round(3, "?aa", &[], Some(&confirmed))).is_empty());
}

#[test]
fn an_incomplete_check_keeps_the_time_of_the_last_complete_one() {
    let first = round(3, "aaa", &[], None);

    assert_eq!(round(3, "aa?", &[], Some(&first)).last_complete_ms, Some(1));
    assert_eq!(round(3, "aaa", &[], Some(&first)).last_complete_ms, Some(2));
}

#[test]
fn a_member_stays_damaged_until_it_reports_a_digest() {
    let first = round(3, "aa!", &[], None);

    assert_eq!(
        round(3, "aa?", &[], Some(&first)).members[2].outcome(),
        Damaged
    );
    assert_eq!(
        round(3, "aaa", &[], Some(&first)).members[2].outcome(),
        Agrees
    );
}

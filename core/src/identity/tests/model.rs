//! Checks random changes of groups against a naive model: a set of pairs of member and group.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    groups::{in_groups, with_entities, with_subgroups},
    *,
};
use crate::{
    state::{GroupMembers, Groups, Member, MembershipCounts, Memberships},
    testing::TestRandom,
    types::GroupId,
};

const USERS: [&str; 3] = ["ann", "bob", "eve"];
const EXTERNAL: [&str; 2] = ["x", "y"];
const INTERNAL_GROUPS: usize = 5;

type Pairs = BTreeSet<(Member, GroupId)>;

fn groups_of(pairs: &Pairs, member: Member) -> BTreeSet<GroupId> {
    let direct = pairs.iter().filter(|(other, _)| *other == member);
    let with_ancestors = |&(_, group): &(Member, GroupId)| {
        let ancestors = groups_of(pairs, Member::Group(group));
        ancestors.into_iter().chain([group])
    };
    direct.flat_map(with_ancestors).collect()
}

fn subset<T: Copy>(random: &mut TestRandom, items: &[T]) -> Vec<T> {
    let items = items.iter().copied();
    items
        .filter(|_| random.next_u64().is_multiple_of(3))
        .collect()
}

fn assert_matches(cluster: &TestCluster, pairs: &Pairs, entities: &[EntityId]) {
    let stored = cluster.rows::<Memberships>().into_iter().map(|row| row.key);
    assert_eq!(stored.collect::<Pairs>(), *pairs);
    let indexed = cluster.rows::<GroupMembers>().into_iter();
    assert_eq!(
        indexed.map(|row| (row.key.1, row.key.0)).collect::<Pairs>(),
        *pairs
    );
    let mut counts = BTreeMap::<Member, u64>::new();
    for (member, _) in pairs {
        *counts.entry(*member).or_default() += 1;
    }
    let stored = cluster.rows::<MembershipCounts>().into_iter();
    assert_eq!(
        BTreeMap::from_iter(stored.map(|row| (row.key, row.value))),
        counts
    );
    for group in cluster.rows::<Groups>().into_iter().map(|row| row.key) {
        let is_entity_in_group =
            |pair: &&(Member, GroupId)| matches!(pair, (Member::Entity(_), id) if *id == group);
        let parents = counts.get(&Member::Group(group)).copied().unwrap_or(0);

        let view = cluster.view();
        assert_eq!(
            count_member_entities(&view, group).unwrap(),
            pairs.iter().filter(is_entity_in_group).count()
        );
        assert_eq!(count_parent_groups(&view, group).unwrap() as u64, parents);
    }
    for id in entities {
        let entity = cluster.read(|context| resolve_token_entity(context, Some(*id)));
        let entity = entity.unwrap().unwrap();
        let mut resolved: Vec<_> = entity.groups().iter().map(|group| group.id).collect();
        resolved.sort();
        assert_eq!(
            resolved,
            Vec::from_iter(groups_of(pairs, Member::Entity(*id)))
        );
    }
}

#[test]
fn random_changes_match_the_model() {
    let (mut cluster, _, mount) = TestCluster::with_auth_method(1);
    let (mut random, mut pairs) = (TestRandom::new(2), Pairs::new());
    let log_in = |cluster: &mut TestCluster, user: &str, names: &[&str]| {
        let token = cluster.log_in(&mount, user, in_groups(names));
        token.unwrap().info.entity.unwrap()
    };
    let mut entities = USERS.map(|user| log_in(&mut cluster, user, &[]));
    let external = EXTERNAL.map(|name| cluster.new_external_group(&mount, name).0);
    let mut groups: Vec<_> = (0..INTERNAL_GROUPS)
        .map(|index| cluster.new_group(&format!("g{index}"), GroupChange::default()))
        .chain(external)
        .collect();
    for _ in 0..300 {
        let index = random.next_u64() as usize % INTERNAL_GROUPS;
        let user = random.next_u64() as usize % USERS.len();
        let (group, entity) = (groups[index], Member::Entity(entities[user]));
        match random.next_u64() % 8 {
            0 | 1 => {
                let members = subset(&mut random, &entities);
                cluster
                    .change_group(group, with_entities(&members))
                    .unwrap();
                pairs.retain(|pair| !matches!(pair, (Member::Entity(_), id) if *id == group));
                pairs.extend(members.iter().map(|id| (Member::Entity(*id), group)));
            }
            2..=4 => {
                let members = subset(&mut random, &groups);
                let above = groups_of(&pairs, Member::Group(group));
                let is_cycle = members.iter().any(|id| *id == group || above.contains(id));
                let changed = cluster.change_group(group, with_subgroups(&members));
                assert_eq!(changed.is_err(), is_cycle);
                if !is_cycle {
                    pairs.retain(|pair| !matches!(pair, (Member::Group(_), id) if *id == group));
                    pairs.extend(members.iter().map(|id| (Member::Group(*id), group)));
                }
            }
            5 => {
                let reported = subset(&mut random, &[0, 1]);
                let names: Vec<_> = reported.iter().map(|index| EXTERNAL[*index]).collect();
                log_in(&mut cluster, USERS[user], &names);
                pairs.retain(|(member, id)| *member != entity || !external.contains(id));
                pairs.extend(reported.iter().map(|index| (entity, external[*index])));
            }
            6 => {
                cluster
                    .commit(|context, _| delete_group(context, group))
                    .unwrap();
                pairs.retain(|(member, id)| *id != group && *member != Member::Group(group));
                groups[index] = cluster.new_group(&format!("g{index}"), GroupChange::default());
            }
            _ => {
                cluster
                    .commit(|context, random| delete(context, &entities[user], random))
                    .unwrap();
                pairs.retain(|(member, _)| *member != entity);
                entities[user] = log_in(&mut cluster, USERS[user], &[]);
            }
        }
        assert_matches(&cluster, &pairs, &entities);
    }
}

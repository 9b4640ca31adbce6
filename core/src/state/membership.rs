//! The tables that record which entities and groups are members of which groups. A membership has
//! its own small rows, so that a change rewrites neither the member nor a list of all members.

use prost::Message;
use tenure_proto::state as proto;
use zeroize::Zeroizing;

use super::{
    RowCounts,
    table::{FORMAT, Table, known_format},
};
use crate::types::{EntityId, GroupId};

pub(super) const ENTITY: u8 = 1;
pub(super) const GROUP: u8 = 2;

/// A direct member of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Member {
    /// An entity.
    Entity(EntityId),
    /// A subgroup.
    Group(GroupId),
}

impl Member {
    /// Returns the member's encoding in a key: a type byte and the ID.
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        match self {
            Self::Entity(id) => [&[ENTITY][..], id.as_bytes()].concat(),
            Self::Group(id) => [&[GROUP][..], id.as_bytes()].concat(),
        }
    }

    fn from_slice(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (&ENTITY, id) => EntityId::from_slice(id).map(Self::Entity),
            (&GROUP, id) => GroupId::from_slice(id).map(Self::Group),
            _ => None,
        }
    }
}

/// Table `membership`: each member's groups. Authorization relies on these rows, so they are
/// encrypted, which also authenticates their keys.
///
/// - Key: the member and the group ID.
/// - Value (encrypted): the group's [generation](super::GroupRecord::generation) when the member
///   joined.
/// - Lifetime: as long as the membership. If a very large external group is deleted or loses its
///   alias, some of its rows remain, without effect, until the entity's next login.
pub enum Memberships {}

impl Table for Memberships {
    const ID: u8 = 92;
    const NAME: &'static str = "membership";
    const ENCRYPTED: bool = true;
    type Key = (Member, GroupId);
    type Value = u64;

    fn write_key((member, group): &Self::Key, out: &mut Vec<u8>) {
        out.extend(member.to_bytes());
        out.extend_from_slice(group.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<Self::Key> {
        let (member, group) = bytes.split_last_chunk::<{ GroupId::BYTES }>()?;
        Some((Member::from_slice(member)?, GroupId::from_slice(group)?))
    }

    fn encode(generation: &u64) -> Zeroizing<Vec<u8>> {
        let plain = proto::Membership {
            format: FORMAT,
            generation: *generation,
        };
        Zeroizing::new(plain.encode_to_vec())
    }

    fn decode(bytes: &[u8]) -> Option<u64> {
        let plain = proto::Membership::decode(bytes).ok()?;
        known_format(plain.format).then_some(plain.generation)
    }
}

/// Table `membership_count`: the number of rows that a member has in [`Memberships`]. Every change
/// to those rows rewrites this one, so a transaction or watch depends on all of them through one
/// key. For a member of no group, one lookup of an absent key replaces a scan.
///
/// - Key: the member.
/// - Value (plaintext): the count.
/// - Lifetime: while the count is above zero.
pub enum MembershipCounts {}

impl Table for MembershipCounts {
    const ID: u8 = 93;
    const NAME: &'static str = "membership_count";
    const ENCRYPTED: bool = false;
    type Key = Member;
    type Value = u64;

    fn write_key(member: &Member, out: &mut Vec<u8>) {
        out.extend(member.to_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<Member> {
        Member::from_slice(bytes)
    }

    fn encode(count: &u64) -> Zeroizing<Vec<u8>> {
        RowCounts::encode(count)
    }

    fn decode(bytes: &[u8]) -> Option<u64> {
        RowCounts::decode(bytes)
    }
}

/// Table `group_member`: the index of each group's members.
///
/// - Key: the group ID and the member.
/// - Value: none.
/// - Lifetime: as long as the membership.
pub enum GroupMembers {}

impl GroupMembers {
    /// Returns the key prefix of a group's entities.
    pub(crate) fn entities_prefix(group: GroupId) -> Vec<u8> {
        [&group.as_bytes()[..], &[ENTITY]].concat()
    }

    /// Returns the key prefix of a group's subgroups.
    pub(crate) fn subgroups_prefix(group: GroupId) -> Vec<u8> {
        [&group.as_bytes()[..], &[GROUP]].concat()
    }
}

impl Table for GroupMembers {
    const ID: u8 = 94;
    const NAME: &'static str = "group_member";
    const ENCRYPTED: bool = false;
    type Key = (GroupId, Member);
    type Value = ();

    fn write_key((group, member): &Self::Key, out: &mut Vec<u8>) {
        out.extend_from_slice(group.as_bytes());
        out.extend(member.to_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<Self::Key> {
        let (group, member) = bytes.split_at_checked(GroupId::BYTES)?;
        Some((GroupId::from_slice(group)?, Member::from_slice(member)?))
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}

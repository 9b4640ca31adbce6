//! Concatenates tables at compile time, so that endpoints can share groups of fields.

/// Returns the concatenation of constant slices of the given type.
macro_rules! joined {
    ($type:ty, $groups:expr) => {{
        use $crate::secrets::join::{join, total_len};
        const PARTS: &[&[$type]] = $groups;
        const ALL: [$type; total_len(PARTS)] = join(PARTS);
        &ALL
    }};
}
pub(super) use joined;

pub(super) const fn total_len<T>(groups: &[&[T]]) -> usize {
    match groups {
        [] => 0,
        [first, rest @ ..] => first.len() + total_len(rest),
    }
}

/// Concatenates the groups. The first must not be empty.
pub(super) const fn join<T: Copy, const N: usize>(groups: &[&[T]]) -> [T; N] {
    let mut all = [groups[0][0]; N];
    let (mut next, mut group) = (0, 0);
    while group < groups.len() {
        let mut index = 0;
        while index < groups[group].len() {
            all[next] = groups[group][index];
            (next, index) = (next + 1, index + 1);
        }
        group += 1;
    }
    all
}

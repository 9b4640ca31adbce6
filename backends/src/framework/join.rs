//! Concatenates tables at compile time, so that endpoints can share groups of fields.

/// Returns the concatenation of constant slices of the given type.
macro_rules! joined {
    ($type:ty, $groups:expr) => {{
        use $crate::join::{join, total_len};
        const PARTS: &[&[$type]] = $groups;
        const ALL: [$type; total_len(PARTS)] = join(PARTS);
        &ALL
    }};
}
pub(crate) use joined;

pub(crate) const fn total_len<T>(groups: &[&[T]]) -> usize {
    match groups {
        [] => 0,
        [first, rest @ ..] => first.len() + total_len(rest),
    }
}

/// Concatenates the groups. At least one must not be empty.
pub(crate) const fn join<T: Copy, const N: usize>(mut groups: &[&[T]]) -> [T; N] {
    while let [[], rest @ ..] = groups {
        groups = rest;
    }
    let mut all = [groups[0][0]; N];
    let mut next = 0;
    let mut group = 0;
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

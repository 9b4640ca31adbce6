//! The most commonly used Sprig functions, under their Consul Template names. Random functions are
//! omitted, because a file would change on every rendering.

mod alias;
mod collections;
mod conversions;
mod defaults;
mod strings;

use super::call::Function;

pub(super) const TABLES: &[&[Function]] = &[
    defaults::FUNCTIONS,
    strings::FUNCTIONS,
    collections::FUNCTIONS,
    conversions::FUNCTIONS,
];

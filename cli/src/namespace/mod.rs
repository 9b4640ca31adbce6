//! Selects a command's namespace from `-namespace` and the environment. An invalid selection must
//! never fall back to the root.

mod path;
mod scope;
mod selection;

pub(crate) use self::{
    path::{descendant, split_built_in, visible_children},
    scope::{CommandScope, hide_unused_flag},
    selection::{flag, selected},
};

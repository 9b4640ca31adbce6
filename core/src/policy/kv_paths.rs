//! Finds rules that name a secret of a kv version 2 mount as `tenure kv` does, without `data/`. No
//! request has such a path, so the rule neither grants nor denies anything.

use std::collections::BTreeSet;

use super::{
    Policy,
    pattern::{Pattern, SAMPLE_SEGMENT, Segment},
    template::Filled,
};
use crate::{
    mount::mount_for_path,
    state::{ReadError, TemplateOptions},
    token::Context,
    types::Path,
};

/// The first segment of every path that a kv version 2 mount serves.
pub const KV_V2_ROUTES: [&str; 9] = [
    "config",
    "data",
    "delete",
    "destroy",
    "detailed-metadata",
    "metadata",
    "move",
    "subkeys",
    "undelete",
];

impl Policy {
    /// Returns a warning for each path in a kv version 2 mount of this namespace that matches none
    /// of its routes. The warnings reveal those mounts.
    pub(super) fn kv_path_warnings(&self, context: Context<'_>) -> Result<Vec<String>, ReadError> {
        let mut warnings = BTreeSet::new();

        for rule in &self.rules {
            let template = rule.path.with_sample_values();
            if let Filled::Pattern(pattern) = template.fill(None, TemplateOptions::default()) {
                warnings.extend(warning(context, &pattern)?);
            }
        }

        Ok(Vec::from_iter(warnings))
    }
}

fn warning(context: Context<'_>, pattern: &Pattern) -> Result<Option<String>, ReadError> {
    let Ok(head) = Path::parse_logical(pattern.head().trim_end_matches('/')) else {
        return Ok(None);
    };
    let mount = mount_for_path(context, &head)?;
    let Some(mount) = mount.filter(|mount| mount.backend == "kv" && mount.version() == 2) else {
        return Ok(None);
    };

    let mount = mount.path.as_str();
    let has_route = match pattern.segments().get(mount.split('/').count()) {
        // A rule on the mount itself makes the mount visible.
        None | Some(Segment::Any | Segment::Literal("")) => true,
        Some(Segment::Literal(name)) => KV_V2_ROUTES.contains(name),
        Some(Segment::Prefix(start)) => KV_V2_ROUTES.iter().any(|name| name.starts_with(start)),
    };
    if has_route {
        return Ok(None);
    }

    let path = pattern
        .to_string()
        .replace(&SAMPLE_SEGMENT.repeat(2), "{{...}}");
    let rest = path.strip_prefix(mount).unwrap_or_default();
    Ok(Some(format!(
        "the rule for \"{path}\" has no effect, because {mount}/ is a kv version 2 mount; write \
         \"{mount}/data{rest}\" for the secrets, and \"{mount}/metadata{rest}\" to list them"
    )))
}

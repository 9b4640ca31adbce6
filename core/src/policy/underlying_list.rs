//! Lists that show the names of another list, whose rules therefore apply too.

use crate::{mount::mount_for_path, state::ReadError, token::Context, types::Path};

/// Returns the `metadata/` directory whose names a kv `detailed-metadata/` path lists, or `None` for
/// any other path.
pub(super) fn underlying_list(
    context: Context<'_>,
    path: &str,
) -> Result<Option<String>, ReadError> {
    const ROUTE: &str = "/detailed-metadata";
    let path = Some(path.trim_end_matches('/')).filter(|path| path.contains(ROUTE));
    let Some(path) = path.and_then(|path| Path::parse_logical(path).ok()) else {
        return Ok(None);
    };
    let mount = mount_for_path(context, &path)?;
    let mount = mount.filter(|mount| mount.backend == "kv" && mount.version() == 2);
    Ok(mount.and_then(|mount| {
        let mount = mount.path.as_str();
        let rest = path.as_str().strip_prefix(mount)?.strip_prefix(ROUTE)?;
        (rest.is_empty() || rest.starts_with('/')).then(|| format!("{mount}/metadata{rest}/"))
    }))
}

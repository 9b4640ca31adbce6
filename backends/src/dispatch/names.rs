//! Finds the case-insensitive name in a path, from the declarations of its mount's backend.

use tenure_core::{
    mount::mount_for_path,
    policy::NameInPath,
    state::{BackendRows, ReadError, Table},
    token::Context,
    types::Path,
};

use super::locked_users;
use crate::framework::{backend::Backend, request::Scope};

/// Finds the case-insensitive name in `path`. Use it as [`Context::find_name`].
///
/// # Errors
/// Fails if the state cannot be read.
pub fn find_name(context: Context<'_>, path: &str) -> Result<Option<NameInPath>, ReadError> {
    if let Some(rest) = path.strip_prefix("sys/locked-users/") {
        let accessor = rest.split('/').next().unwrap_or_default();
        return Ok(locked_users::find_mount(context, accessor)?.and_then(|(_, name)| name));
    }

    let Ok(path) = Path::parse_logical(path.trim_end_matches('/')) else {
        return Ok(None);
    };
    let mount = mount_for_path(context, &path)?;
    let (Some(mount), Some(backend)) = (&mount, mount.as_deref().and_then(Backend::for_mount))
    else {
        return Ok(None);
    };

    let depth = mount.path.segments().count();
    let relative = path
        .as_str()
        .splitn(depth + 1, '/')
        .nth(depth)
        .unwrap_or_default();
    let name = backend.name_in(&Scope::for_mount(context, mount), relative);
    let name = name.map_err(|_| ReadError::Malformed {
        table: BackendRows::NAME,
    })?;

    Ok(name.map(|name| NameInPath {
        segment: depth + name.segment,
        ..name
    }))
}

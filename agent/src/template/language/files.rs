//! `writeToFile`. It only records what to write. The renderer writes the files once a rendering is
//! complete and has succeeded.

use std::path::{Component, Path, PathBuf, absolute};

use super::call::{Args, Function, FunctionResult, check_length, function, text};
use super::pass::{ExtraFile, RenderPass};
use super::{bytes, sources::is_within};

pub(super) const FUNCTIONS: &[Function] = &[function(
    "writeToFile",
    (5, 6),
    "`.Key | writeToFile \"/etc/app/key.pem\" \"user\" \"group\" \"0600\"`: writes another file, \
     and returns an empty string. The user and group may be empty. An argument after the mode \
     holds the flags `append` and `newline`, separated by a comma.",
    write_to_file,
)];

/// Returns whether writing `path`, and creating its missing directories, touches nothing outside of
/// `dir`.
fn stays_within(path: &Path, dir: &Path) -> bool {
    let Ok(path) = absolute(path) else {
        return false;
    };
    let Some(existing) = path.ancestors().skip(1).find(|parent| parent.exists()) else {
        return false;
    };
    let mut missing = path.components().skip(existing.components().count());
    is_within(existing, dir)
        && missing.all(|part| part != Component::ParentDir)
        // The file may be a symbolic link, which `append` follows.
        && (!path.exists() || is_within(&path, dir))
}

fn write_to_file(pass: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    let path = PathBuf::from(&*args.text(0)?);
    let options = pass.options;
    if path.file_name().is_none() || Some(&path) == options.destination.as_ref() {
        return Err("the path must name a file other than the template's destination".to_owned());
    }
    if options
        .sandbox
        .as_ref()
        .is_some_and(|dir| !stays_within(&path, dir))
    {
        return Err(format!("{} is outside of sandbox_path", path.display()));
    }

    let mode = u32::from_str_radix(&args.text(3)?, 8)
        .ok()
        .filter(|mode| *mode <= 0o777);
    let mode = mode.ok_or("the mode must be an octal string up to \"0777\"")?;

    let mut content = bytes::from_text(&args.text(args.len() - 1)?);
    let mut appends = false;
    if args.len() == 6 {
        for flag in args.text(4)?.split(',').map(str::trim) {
            match flag {
                "append" => appends = true,
                "newline" => content.push(b'\n'),
                "" => {}
                _ => return Err("the only flags are append and newline".to_owned()),
            }
        }
    }

    // All writes to one file become a single atomic replacement.
    let mut files = pass.extra_files.borrow_mut();
    if let Some(at) = files.iter().position(|file| file.path == path) {
        let earlier = files.remove(at);
        if appends {
            (content, appends) = ([earlier.content, content].concat(), earlier.appends);
        }
    }

    check_length(content.len() + files.iter().map(|file| file.content.len()).sum::<usize>())?;
    files.push(ExtraFile {
        path,
        user: args.text(1)?.into_owned(),
        group: args.text(2)?.into_owned(),
        mode,
        content,
        appends,
    });
    text("")
}

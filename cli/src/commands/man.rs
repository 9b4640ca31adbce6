//! `tenure man`: writes one man page per command, for packaging.

use std::{fs, io, path::PathBuf};

use clap::{Args, Command};
use clap_mangen::{
    Man,
    roff::{Roff, roman},
};

use crate::{
    examples,
    failure::{Failure, code},
    help::{self, Block},
};

/// Flags of `tenure man`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ManArgs {
    /// Directory to write the pages to. It is created if necessary
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

pub(crate) fn run(args: &ManArgs, definition: Command) -> Result<u8, Failure> {
    let failed = |error: io::Error| {
        let dir = args.dir.display();
        Failure::local(format!("Error writing man pages to {dir}: {error}"))
    };
    fs::create_dir_all(&args.dir).map_err(failed)?;
    let mut root = definition.disable_help_subcommand(true);
    root.build();
    for (name, command) in help::all_commands(&root) {
        let path = args.dir.join(format!("{}.1", name.replace(' ', "-")));
        let page = page(&name, command).map_err(failed)?;
        fs::write(path, page).map_err(failed)?;
    }
    Ok(code::OK)
}

fn page(name: &str, command: &Command) -> io::Result<Vec<u8>> {
    let man = |command: Command| {
        Man::new(command)
            .title(name.replace(' ', "-").to_uppercase())
            // An empty argument would be dropped, which shifts the following ones.
            .date("\"\"")
            .source(concat!("Tenure ", env!("CARGO_PKG_VERSION")))
            .manual("Tenure Manual")
    };

    let mut page = Vec::new();
    let brief = man(command.clone().about(help::summary(command.get_about())));
    brief.render_title(&mut page)?;
    brief.render_name_section(&mut page)?;

    let full = man(command.clone());
    full.render_synopsis_section(&mut page)?;
    full.render_description_section(&mut page)?;
    full.render_options_section(&mut page)?;
    if command.has_subcommands() {
        full.render_subcommands_section(&mut page)?;
    }

    closing_sections(name, command).to_writer(&mut page)?;
    Ok(page)
}

/// Renders the notes and examples. `clap_mangen` would reflow their tables and commands as prose.
fn closing_sections(name: &str, command: &Command) -> Roff {
    let examples = if command.has_subcommands() {
        Vec::new()
    } else {
        examples::for_command(name)
    };
    let examples = examples
        .iter()
        .map(|example| Block::Verbatim(example.lines().map(str::to_owned).collect()));
    let parent = name.rsplit_once(' ');
    let see_also = parent.map(|(parent, _)| Block::Text(parent.replace(' ', "-") + "(1)"));

    let mut roff = Roff::new();
    for (heading, blocks) in [
        ("NOTES", help::notes(command)),
        ("EXAMPLES", examples.collect()),
        ("SEE ALSO", Vec::from_iter(see_also)),
    ] {
        if !blocks.is_empty() {
            roff.control("SH", [heading]);
        }
        for block in blocks {
            roff.control("PP", []);
            match block {
                Block::Text(text) => roff.text([roman(text)]),
                Block::Verbatim(lines) => {
                    roff.control("nf", []);
                    for line in lines {
                        roff.text([roman(line)]);
                    }
                    roff.control("fi", [])
                }
            };
        }
    }

    roff
}

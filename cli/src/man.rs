//! `orc man`: writes a manual page for each command.

use std::{fs, path::Path};

use clap::{Command, CommandFactory};
use clap_mangen::{
    Man,
    roff::{Roff, roman},
};

use crate::{Cli, Failure, args::hide_global_options};

pub(super) fn run(folder: &Path) -> Result<(), Failure> {
    // Only the page of `orc` itself lists the global options.
    let root = Cli::command().disable_help_subcommand(true);
    let mut hidden = hide_global_options(root.clone());
    hidden.build();
    fs::create_dir_all(folder)
        .and_then(|()| write_page(root, folder))
        .and_then(|()| write_subcommands(&hidden, folder))
        .map_err(|error| Failure::file(folder, &error))
}

fn write_subcommands(parent: &Command, folder: &Path) -> std::io::Result<()> {
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        write_page(command.clone(), folder)?;
        write_subcommands(command, folder)?;
    }
    Ok(())
}

fn write_page(command: Command, folder: &Path) -> std::io::Result<()> {
    let examples = command.get_after_help().map(ToString::to_string);
    let source = concat!("orc ", env!("CARGO_PKG_VERSION"));
    let man = Man::new(command.after_help(None::<&str>)).source(source).manual("orc Manual");
    let mut page = Vec::new();
    man.render(&mut page)?;
    if let Some(examples) = examples {
        // Without filling, an example stays on one line and can be copied.
        let mut section = Roff::new();
        section.control("SH", ["EXAMPLES"]).control("nf", []);
        for line in examples.lines().filter(|line| !line.starts_with("Example")) {
            section.text([roman(line.trim_start())]);
        }
        section.control("fi", []).to_writer(&mut page)?;
    }
    fs::write(folder.join(man.get_filename()), page)
}

//! The confirmation prompt for destructive commands.

use std::io::IsTerminal;

use crate::{Failure, Global, output::note};

/// Asks the user for confirmation. Without a terminal, `--yes` is required.
pub(super) fn confirm(global: &Global, question: &str) -> Result<(), Failure> {
    if global.yes {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() || std::env::var_os("CI").is_some() {
        return Err(Failure::Usage(format!("{question} Use --yes to confirm.")));
    }
    note(&format!("{question} [y/N]"));
    let mut answer = String::new();
    std::io::stdin()
        .read_line(&mut answer)
        .map_err(|error| Failure::Unexpected(format!("stdin: {error}")))?;
    if matches!(answer.trim(), "y" | "Y" | "yes") {
        Ok(())
    } else {
        Err(Failure::Usage("nothing was done".to_owned()))
    }
}

//! Finds a program before it is started. For a bare name and a changed environment, the standard library forks the
//! whole worker, where it otherwise uses `posix_spawn`.

use std::ffi::OsString;
use std::path::PathBuf;

use rustix::fs::{Access, access};
use tokio::process::Command;

/// Starts the same executable as `Command::new(name)` does with this `PATH`.
pub(crate) fn command_in(path: Option<OsString>, name: &str) -> Command {
    let path = path.unwrap_or_default();
    // A relative folder depends on the child's working directory.
    let folders = std::env::split_paths(&path).take_while(|folder| folder.is_absolute());
    let is_program = |file: &PathBuf| file.is_file() && access(file, Access::EXEC_OK).is_ok();
    let file = folders.map(|folder| folder.join(name)).find(is_program);
    let mut command = Command::new(file.unwrap_or_else(|| name.into()));
    command.arg0(name);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_executable_before_any_relative_folder_is_started() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("sh"), "").unwrap();
        for (rest, expected) in [("/bin:.", "/bin/sh"), (".:/bin", "sh"), ("/nonexistent", "sh")] {
            let path = format!("{}:{rest}", folder.path().display());
            assert_eq!(command_in(Some(path.into()), "sh").as_std().get_program(), expected);
        }
    }
}

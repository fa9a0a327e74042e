//! Parses the `shell` of a step into the command that executes the script.

use std::ffi::OsString;
use std::path::Path;

use orc_client::TaskError;

/// The placeholder for the script's path in the shell's arguments.
const FILE: &str = "{0}";

/// A program and its arguments.
pub(crate) struct Shell(Vec<String>);

impl Shell {
    /// Parses the `shell` of a step. With `errexit`, a shell without arguments stops at the first command
    /// that fails.
    pub(crate) fn new(text: &str, errexit: bool) -> Result<Self, TaskError> {
        let words = shlex::split(text).filter(|words| !words.is_empty());
        let mut words = words.ok_or_else(|| {
            let message = format!("`shell` is a program with arguments, such as `bash -eux`, not `{text}`");
            TaskError::permanent("INVALID_SHELL", message)
        })?;
        if errexit {
            words.extend(self::errexit(&words).iter().map(ToString::to_string));
        }
        Ok(Self(words))
    }

    /// The name of the script's file. PowerShell accepts only names that end with `.ps1`.
    pub(crate) fn file_name(&self) -> &'static str {
        match parts(&self.0).0 {
            "pwsh" | "powershell" => "script.ps1",
            _ => "script",
        }
    }

    /// Returns the command line that runs `script` with `arguments` in this shell.
    pub(crate) fn argv(&self, script: &Path, arguments: impl Iterator<Item = String>) -> Vec<OsString> {
        let file = script.display().to_string();
        let has_place = self.0.iter().any(|word| word.contains(FILE));
        let words = self.0.iter().map(|word| word.replace(FILE, &file));
        let file = (!has_place).then_some(file.clone());
        words.chain(file).chain(arguments).map(OsString::from).collect()
    }
}

/// Splits a command into the program's base name and its arguments. A leading `env` is skipped.
fn parts(words: &[String]) -> (&str, &[String]) {
    match words {
        [env, program, arguments @ ..] if name(env) == "env" => (name(program), arguments),
        [program, arguments @ ..] => (name(program), arguments),
        [] => ("", &[]),
    }
}

fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Returns the options that make a shell stop at the first failing command. The list is empty if the step's
/// `shell` already has arguments.
fn errexit(words: &[String]) -> &'static [&'static str] {
    match parts(words) {
        ("bash", []) => &["-eo", "pipefail"],
        ("sh" | "dash" | "ash" | "ksh" | "mksh" | "zsh", []) => &["-e"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, command: &str) {
        let shell = Shell::new(text, true).expect(text);
        let argv = shell.argv(&Path::new("/f").join(shell.file_name()), ["arg".to_owned()].into_iter());
        let words: Vec<&str> = argv.iter().map(|word| word.to_str().expect("UTF-8")).collect();
        assert_eq!(words.join(" "), command, "of {text}");
    }

    #[test]
    fn the_script_path_replaces_the_placeholder_or_is_appended() {
        check("python3", "python3 /f/script arg");
        check("/usr/bin/env node --no-warnings", "/usr/bin/env node --no-warnings /f/script arg");
        check("deno run {0} --fast", "deno run /f/script --fast arg");
        check("pwsh -File {0}", "pwsh -File /f/script.ps1 arg");
        check("pwsh -command \". '{0}'\"", "pwsh -command . '/f/script.ps1' arg");
        check("bash -x", "bash -x /f/script arg");
        check("bash {0}", "bash /f/script arg");
    }

    #[test]
    fn a_shell_without_arguments_ends_at_the_first_failure() {
        check("bash", "bash -eo pipefail /f/script arg");
        check("/usr/bin/env zsh", "/usr/bin/env zsh -e /f/script arg");
        check("/opt/dash", "/opt/dash -e /f/script arg");
        let as_before = Shell::new("bash", false).expect("a shell");
        assert_eq!(as_before.0, ["bash"]);
    }

    #[test]
    fn an_invalid_shell_is_rejected() {
        for text in ["", " ", "bash 'x"] {
            assert_eq!(
                Shell::new(text, true).err().map(|error| error.code).as_deref(),
                Some("INVALID_SHELL")
            );
        }
    }
}

//! Parses the `shell` of a step into the command that executes the script.

use std::borrow::Cow;
use std::ffi::OsString;
use std::path::Path;

use orc_client::TaskError;

/// The placeholder for the script's path in the shell's arguments.
const FILE: &str = "{0}";
/// A plain `echo` or `printf` would log a masked value from its second line on, and `echo` may turn the `\n` of a JSON
/// key into such a line. This text has no line break, so that the script keeps its line numbers.
const MASKING_BUILTINS: &str = concat!(
    r#"echo() { case "$*" in ::add-mask::* | -[neE]" "::add-mask::* | -[ne][ne]" "::add-mask::*) ;; "#,
    r#"*) command echo "$@"; return ;; esac; case "$*" in *[[:cntrl:]]* | *\\*) "#,
    r#"(set +x; { command printf '%s\n' "$*"; command echo "$@"; } | "#,
    r#"while IFS= read -r line; do command printf '::add-mask::%s\n' "${line#*::add-mask::}"; done) ;; "#,
    r#"*) command echo "$@" ;; esac; }; "#,
    r#"printf() { case "$# $*" in [12]" "::add-mask::*[[:cntrl:]]* | '2 %s\n '::add-mask::*[[:cntrl:]]*) "#,
    r#"echo "$(command printf "$@")" ;; *) command printf "$@" ;; esac; }; "#
);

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

    /// The content of the script's file.
    pub(crate) fn source<'a>(&self, script: &'a str) -> Cow<'a, str> {
        let (program, arguments) = parts(&self.0);
        // A command after `-c` may start any interpreter, unless it is the compiler's search for a shell.
        let reads_script = matches!(program, "sh" | "bash" | "dash" | "ash")
            && arguments.iter().all(|word| !word.contains(' ') || word.starts_with("for ORC_SH in "));
        if reads_script && script.contains(crate::masks::COMMAND) {
            return format!("{MASKING_BUILTINS}{script}").into();
        }
        script.into()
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
    fn echo_and_printf_mask_each_line() {
        for (shell, command) in [
            ("sh", "echo -n ::add-mask::"),
            ("bash", "echo -e ::add-mask::"),
            ("bash", "echo -ne ::add-mask::"),
            ("sh", r"printf '::add-mask::%s\n' "),
            ("bash", r"printf '%s\n' ::add-mask::"),
            ("bash", "printf ::add-mask::"),
        ] {
            let script = format!("{MASKING_BUILTINS}{command}'first\nsecond'");
            let output = std::process::Command::new(shell).arg("-c").arg(script).output().unwrap();
            assert!(output.stdout.starts_with(b"::add-mask::first\n::add-mask::second\n"), "{output:?}");
        }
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

//! Warns about a command whose failure does not stop its script. The shell's `-e` ignores a command before `&&` and
//! one behind `!`, so their status counts only at the end of the script.

use super::{
    lost_commands::quoted,
    shell_text::{Command, End, ShellText},
};

/// Before `&&`, these programs ask a question or cannot fail.
const CONDITIONS: [&str; 18] = [
    "cmp", "id", "getent", "pgrep", "[", "[[", "test", "command", "which", "type", "hash", "true", ":",
    "echo", "printf", "sleep", "export", "set",
];
/// Behind `&&`, these words show that the author expects failures.
const JUMPS: [&str; 4] = ["break", "continue", "exit", "return"];
/// The first words of commands that run a project's tests.
const TESTS: [&[&str]; 16] = [
    &["npm", "test"],
    &["npm", "run", "test"],
    &["npx", "jest"],
    &["npx", "vitest"],
    &["yarn", "test"],
    &["pnpm", "test"],
    &["pytest"],
    &["python", "-m", "pytest"],
    &["python3", "-m", "pytest"],
    &["tox"],
    &["cargo", "test"],
    &["go", "test"],
    &["make", "test"],
    &["mvn", "test"],
    &["./gradlew", "test"],
    &["bundle", "exec", "rspec"],
];
/// The status of the command before one of these words may become that of the script.
const CLOSING_WORDS: [&str; 6] = ["fi", "else", "elif", "esac", "}", ")"];

/// `shell` is the command line that the step has chosen, or empty.
pub(super) fn warning(text: &ShellText, shell: &str) -> Option<String> {
    let options: Vec<&str> = shell.split_whitespace().filter(|word| word.starts_with(['-', '{'])).collect();
    let mut stops = options.is_empty() || options.iter().any(|option| has_errexit(option, '-'));
    let lists: Vec<&[Command]> =
        text.commands.split_inclusive(|command| matches!(command.end, End::Line | End::Case)).collect();
    lists.iter().zip(lists.iter().skip(1)).find_map(|(list, next)| {
        if let ["set", options @ ..] = list[0].words().as_slice() {
            let has = |sign: char, long: &str| {
                options.iter().any(|option| has_errexit(option, sign))
                    || options.windows(2).any(|pair| pair == [long, "errexit"])
            };
            stops = (stops || has('-', "-o")) && !has('+', "+o");
        }
        ignored_failure(list).filter(|_| stops && is_dropped(list, &next[0]))
    })
}

/// Describes tests whose failure `||` replaces with a command that always passes.
pub(super) fn excused_tests(text: &ShellText) -> Option<String> {
    text.commands.array_windows().find_map(|[tests, next]| {
        let always_passes = matches!(next.code.split_whitespace().next(), Some("echo" | "true" | ":"));
        // A message that goes to a file may be read later.
        let is_dropped = next.end == End::Line && !next.code.replace(">&2", "").contains('>');
        let tests = test_command(tests).filter(|_| tests.end == End::Or && always_passes && is_dropped)?;
        Some(format!(
            "the step passes although `{tests}` fails: remove the part behind `||`, and write `continueOnError: true` if \
             later steps should still run"
        ))
    })
}

/// The words that show that a command runs tests.
pub(super) fn test_command(command: &Command) -> Option<String> {
    command.beginning_among(&TESTS)
}

fn has_errexit(option: &str, sign: char) -> bool {
    option.strip_prefix(sign).is_some_and(|letters| !letters.starts_with('-') && letters.contains('e'))
}

/// Whether the script goes on with `next`, and nothing reads the status of `list`.
fn is_dropped(list: &[Command], next: &Command) -> bool {
    let is_condition = list[0].keywords().any(|word| matches!(word, "if" | "elif" | "while" | "until"))
        || matches!(next.keywords().next(), Some("then" | "do"));
    let is_handled = list.iter().any(|command| {
        command.end == End::Or
            || command.end == End::Case
            || command.code.trim_end().ends_with('&')
            // The group goes on beyond this list, and may end with a jump.
            || (command.end == End::Line && command.keywords().next() == Some("{") && list.len() > 1)
            || command.words().first().is_some_and(|word| JUMPS.contains(word))
    });
    let first = next.code.split_whitespace().next().unwrap_or_default();
    !is_condition && !is_handled && !CLOSING_WORDS.contains(&first) && !next.written.contains("$?")
}

/// Describes the first command of an `&&` list whose failure the shell ignores.
fn ignored_failure(list: &[Command]) -> Option<String> {
    if let [only] = list
        && only.keywords().last() == Some("!")
        && !only.is_nested
    {
        let (_, command) = only.written.split_once('!')?;
        let command = quoted(command.trim_start());
        return Some(format!(
            "the script goes on whatever `! {command}` returns: write `if {command}; then exit 1; fi`"
        ));
    }
    let command =
        list.iter().find(|command| command.end == End::And && !command.is_nested && can_fail(command))?;
    Some(format!(
        "the script goes on if `{}` fails, because `&&` follows it: put each command on its own line, or write \
         `if …; then …; fi` for a failure that you expect",
        quoted(command.written.trim_start())
    ))
}

fn can_fail(command: &Command) -> bool {
    let words = command.words();
    let is_quiet = |option: &&str| {
        *option == "--quiet" || (option.starts_with('-') && !option.starts_with("--") && option.contains('q'))
    };
    let mut question = words.iter().skip_while(|word| !matches!(**word, "grep" | "diff"));
    let is_quiet_search = question.any(is_quiet);
    let is_plain = |program: &&str| {
        let is_assignment = words.len() == 1 && program.contains('=') && !program.contains("$(");
        CONDITIONS.contains(program) || program.starts_with("((") || is_assignment
    };
    !is_quiet_search && !words.first().is_none_or(is_plain)
}

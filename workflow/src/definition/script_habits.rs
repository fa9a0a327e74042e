//! Warns about text in a shell script that works in GitHub Actions, but not here.

use super::{
    inherit::Defaults,
    lost_commands, lost_failures,
    read::Reader,
    script::first_line,
    shell_text::{Command, ShellText},
    tree::Node,
};

/// The variables that GitHub Actions sets, and what to use instead.
const VARIABLES: [(&str, &str); 19] = [
    ("GITHUB_OUTPUT", "`$ORC_OUTPUT`"),
    ("GITHUB_ENV", "`$ORC_ENV`"),
    ("GITHUB_PATH", "`$ORC_PATH`"),
    ("GITHUB_STEP_SUMMARY", "`$ORC_SUMMARY`"),
    ("GITHUB_WORKSPACE", "`$ORC_WORKSPACE`"),
    ("GITHUB_SHA", "`$ORC_GIT_SHA`"),
    ("GITHUB_REF", "`$ORC_GIT_BRANCH` or `$ORC_GIT_TAG`, which have no `refs/heads/` or `refs/tags/`"),
    ("GITHUB_REF_NAME", "`$ORC_GIT_BRANCH` or `$ORC_GIT_TAG`"),
    ("GITHUB_REF_TYPE", "`$ORC_GIT_TAG`, which is empty for a branch"),
    ("GITHUB_BASE_REF", "`$ORC_GIT_BASE`"),
    ("GITHUB_HEAD_REF", "`git.head` in `env`"),
    ("GITHUB_REPOSITORY", "`$ORC_GIT_REPO`"),
    ("GITHUB_EVENT_NAME", "`$ORC_GIT_EVENT`"),
    ("GITHUB_EVENT_PATH", "the fields of `git` in `env`"),
    ("GITHUB_ACTOR", "`$ORC_GIT_AUTHOR`"),
    ("GITHUB_RUN_ID", "`$ORC_RUN_ID`"),
    ("GITHUB_RUN_NUMBER", "`$ORC_RUN_ID`"),
    ("RUNNER_TEMP", "`$TMPDIR`"),
    ("RUNNER_OS", "`uname`"),
];

/// The workflow commands that have no effect, and what to do instead.
const WORKFLOW_COMMANDS: [(&str, &str); 4] = [
    ("::set-output", "write `NAME=VALUE` to `$ORC_OUTPUT`"),
    ("::set-env", "write `NAME=VALUE` to `$ORC_ENV`"),
    ("::add-path", "write the folder to `$ORC_PATH`"),
    ("::notice", "print the message alone, or write it to `$ORC_SUMMARY`"),
];

const BASH_PROGRAMS: [&str; 9] =
    ["[[", "source", "function", "declare", "shopt", "pushd", "popd", "mapfile", "readarray"];

pub(super) fn check(reader: &mut Reader<'_>, step: &Node, own: &Defaults<'_>) {
    let config = step.get("with").or(step.get("config"));
    let Some(node) = step.get("run").or(config.and_then(|config| config.get("script"))) else { return };
    let script = node.text().unwrap_or_default();
    let parents = [Some(step), config];
    let chosen = parents.iter().flatten().find_map(|parent| parent.get("shell")?.text());
    let chosen = chosen.or_else(|| first_line(script));
    // The caller of an unused template may choose a shell and set variables.
    let knows_caller = !reader.expansion.is_trial;
    let usual = if reader.report.is_written_by_hand() || !knows_caller { "bash" } else { "sh" };
    let line = chosen.or(own.script.get("shell").map(|shell| &**shell));
    let shell = line.map_or(usual, program_of);
    if !matches!(shell, "sh" | "dash" | "bash") {
        return;
    }
    let is_set = |name: &str| {
        !knows_caller
            || script.contains(&format!("{name}="))
            || parents
                .iter()
                .flatten()
                .any(|parent| parent.get("env").and_then(|env| env.get(name)).is_some())
            || own.env.iter().flat_map(|env| env.iter()).any(|(known, _)| known == name)
    };
    let text = ShellText::of(script);
    warn_of_github(reader, node, &text, is_set);
    if let Some(syntax) = text.commands.iter().find_map(bash_syntax).filter(|_| shell != "bash") {
        let warning = format!("`{syntax}` needs Bash, and `sh` may skip a check with it: set `shell: bash`");
        // The `sh` of an image may be Bash or BusyBox, and such an image may have no `bash`.
        if own.container.is_some() {
            reader.report.advise(node, &warning);
        } else {
            reader.report.warn_once(node, &warning);
        }
    }
    if line.is_none()
        && knows_caller
        && (reader.prefers_bash || reader.is_strict)
        && let Some(warning) = super::dash_habits::warning(script, reader.is_strict)
    {
        reader.report.advise(node, &warning);
    }
    let is_covered = |name: &str| is_set(name) || VARIABLES.iter().any(|(known, _)| *known == name);
    super::script_variables::check(reader, node, &text, is_covered);
    if knows_caller {
        super::script_variables::check_quotes(&mut reader.report, node, &text, is_set);
    }
    super::publish_warnings::check(&mut reader.report, node, &text, own, is_set);
    let line = line.unwrap_or_default();
    lost_commands::check(&mut reader.report, node, &text);
    if let Some(warning) = lost_failures::warning(&text, line) {
        reader.report.warn_since_0_4(node, &warning);
    }
    // With a report, its failures decide.
    if let Some(warning) = lost_failures::excused_tests(&text).filter(|_| step.get("reports").is_none()) {
        reader.report.advise(node, &warning);
    }
    super::script_slips::check(reader, step, node, &text, own);
    if knows_caller && own.workspace.is_none() && !reader.report.is_of_repository {
        super::script_slips::check_files(reader, step, node, &text);
    }
    advise_on_processes(reader, node, &text, line);
    advise_on_tools(reader, node, &text, own);
}

fn warn_of_github(reader: &mut Reader<'_>, node: &Node, text: &ShellText, is_set: impl Fn(&str) -> bool) {
    let script = node.text().unwrap_or_default();
    let is_read =
        |name: &str| text.commands.iter().any(|command| command.variables().any(|read| read == name));
    for (name, other) in VARIABLES.iter().filter(|(name, _)| script.contains(name)) {
        if is_read(name) && !is_set(name) {
            reader.report.warn_once(node, &format!("`${name}` is empty here: use {other}"));
        }
    }
    for (name, advice) in WORKFLOW_COMMANDS {
        if text.commands.iter().any(|command| prints(command, name)) {
            reader.report.warn_once(node, &format!("`{name}` is only text in the log: {advice}"));
        }
    }
}

/// `shell` is the command line of the script's shell.
fn advise_on_processes(reader: &mut Reader<'_>, node: &Node, text: &ShellText, shell: &str) {
    if ends_in_background(text) {
        let warning = "a program that is started with `&` ends with its step: declare it in `services`, or use \
                       it in the same script";
        reader.report.advise(node, warning);
    }
    if traces_mask(text, shell) {
        let warning = "the shell's trace prints a value before `::add-mask::` hides it: write `set +x` before the \
                       command that obtains the value";
        reader.report.warn_since_0_4(node, warning);
    }
}

/// Whether the option `-x` is on where the script prints a mask. `shell` is its command line.
fn traces_mask(text: &ShellText, shell: &str) -> bool {
    let switch = |words: &[&str]| {
        let is_trace = |pair: &&[&str]| {
            pair[1] == "xtrace"
                || (pair[1].starts_with(['-', '+']) && !pair[1].starts_with("--") && pair[1].contains('x'))
        };
        let pair = words.windows(2).rfind(is_trace)?;
        Some(pair[usize::from(pair[1] != "xtrace")].starts_with('-'))
    };
    let mut is_on = switch(&shell.split_whitespace().collect::<Vec<_>>()).unwrap_or(false);
    text.commands.iter().any(|command| {
        let words = command.words();
        if words.first() == Some(&"set") {
            is_on = switch(&words).unwrap_or(is_on);
        }
        is_on && prints(command, "::add-mask")
    })
}

/// These commands rely on the credential or the variables that GitHub Actions gives a job.
fn advise_on_tools(reader: &mut Reader<'_>, node: &Node, text: &ShellText, own: &Defaults<'_>) {
    if !reader.report.is_of_repository {
        return;
    }
    let commands: Vec<Vec<&str>> = text.commands.iter().map(Command::words).collect();
    let fetches = commands.iter().any(|words| match words.as_slice() {
        ["git", "fetch" | "pull", rest @ ..] => {
            rest.contains(&"origin") || rest.iter().all(|word| word.starts_with('-'))
        }
        _ => false,
    });
    let may_have_credential =
        commands.iter().any(|words| matches!(words.as_slice(), ["git", "clone" | "config" | "remote", ..]));
    if fetches && !may_have_credential {
        let warning = "`origin` has no credential, so a private repository refuses this script: for the history \
                       and the tags, write `checkout: { depth: 0 }`";
        reader.report.advise(node, warning);
    }
    if own.checkout.as_ref().is_some_and(|checkout| checkout["depth"] == 1) && reads_parent(&commands) {
        let warning = "the checkout has only one commit, so git knows no parent of `HEAD`: write \
                       `checkout: { depth: 0 }` at the top";
        reader.report.advise(node, warning);
    }
    if commands.iter().any(|words| words.contains(&"tox-gh-actions")) {
        reader.report.advise(node, "`tox-gh-actions` selects no environment here: write `tox -e py`");
    }
}

/// Whether a script names an ancestor of `HEAD` before it has made or fetched a commit.
fn reads_parent(commands: &[Vec<&str>]) -> bool {
    let adds_commits = |word: &&str| matches!(*word, "commit" | "fetch" | "pull" | "clone" | "merge");
    let is_parent = |word: &&str| word.contains("HEAD~") || (word.contains("HEAD^") && !word.contains("^{"));
    commands.iter().flatten().take_while(|word| !adds_commits(word)).any(is_parent)
}

/// The file name in a command line such as `/usr/bin/env bash -e`.
fn program_of(line: &str) -> &str {
    line.split_whitespace()
        .filter_map(|word| word.rsplit('/').next())
        .find(|name| *name != "env")
        .unwrap_or("")
}

fn prints(command: &Command, start: &str) -> bool {
    let text = command.written.split_once("echo ").map_or("", |(_, text)| text);
    let rest = text.trim_start_matches([' ', '"', '\'']).strip_prefix(start);
    command.words().first() == Some(&"echo") && rest.is_some_and(|rest| rest.starts_with([' ', ':']))
}

pub(super) fn bash_syntax(command: &Command) -> Option<&'static str> {
    let words = command.words();
    let program = *words.first()?;
    let is_test = matches!(program, "[" | "test");
    let others = [
        (is_test && words.contains(&"=="), "=="),
        (program == "set" && words.contains(&"pipefail"), "pipefail"),
        (program.contains("=(") && !program.starts_with('('), "NAME=(…)"),
        (command.code.contains("&>"), "&>"),
        (command.code.contains("<<<"), "<<<"),
        (command.code.contains(" <("), "<(…)"),
    ];
    let other = others.into_iter().find(|(is_used, _)| *is_used).map(|(_, syntax)| syntax);
    BASH_PROGRAMS.into_iter().find(|known| *known == program).or(other)
}

/// Whether the script only waits after it has started a program in the background.
fn ends_in_background(text: &ShellText) -> bool {
    let last = text.commands.iter().rfind(|command| command.words().first() != Some(&"sleep"));
    text.is_whole && last.is_some_and(|command| command.code.trim_end().ends_with('&'))
}

//! Warns about commands that a person's terminal forgives, and a step does not. All of these checks guess.

use std::collections::BTreeSet;

use super::{
    inherit::Defaults,
    placeholders::is_capitalized,
    read::Reader,
    shell_text::{Command, ShellText, is_of_name},
    tree::Node,
};

/// The first words of commands that usually run until they are stopped.
const SERVERS: [&[&str]; 12] = [
    &["npm", "start"],
    &["npm", "run", "start"],
    &["npm", "run", "dev"],
    &["npm", "run", "serve"],
    &["yarn", "start"],
    &["yarn", "dev"],
    &["pnpm", "start"],
    &["pnpm", "dev"],
    &["flask", "run"],
    &["uvicorn"],
    &["python", "manage.py", "runserver"],
    &["python3", "-m", "http.server"],
];
const OF_ENVIRONMENT: [&str; 8] = ["python", "python3", "pip", "pytest", "tox", "mypy", "ruff", "flake8"];
const REPORT_OPTIONS: [&str; 4] = ["--junitxml", "--junit-xml", "--junitfile", "--log-junit"];
/// The programs that look for their project in the current folder.
const OF_PROJECT: [&str; 9] = ["npm", "npx", "yarn", "pnpm", "cargo", "go", "make", "mvn", "terraform"];
/// The first words of commands that start something outside the step, and of those that remove it.
const SETUPS: [(&[&str], &[&str]); 5] = [
    (&["docker", "compose", "up"], &["docker", "compose", "down"]),
    (&["docker-compose", "up"], &["docker-compose", "down"]),
    (&["terraform", "apply"], &["terraform", "destroy"]),
    (&["kind", "create"], &["kind", "delete"]),
    (&["helm", "install"], &["helm", "uninstall"]),
];

/// What the scripts that come earlier in the file have done.
#[derive(Default)]
pub(super) struct Earlier {
    /// A virtual environment of Python was activated, and ended with its script.
    has_activated: bool,
    has_extended_path: bool,
    has_installed: bool,
    /// A script has installed a project without entering another folder first.
    has_installed_at_top: bool,
    /// `npm test` came before any installation.
    has_tested_first: bool,
    /// The files that scripts without a workspace have left in their own folders.
    lost_files: BTreeSet<String>,
    /// The folder that the latest script has entered, and the program with which it has installed a project there.
    installed_in: Option<(String, String)>,
    /// The commands that would remove what earlier scripts have started.
    removals: BTreeSet<&'static [&'static str]>,
}

pub(super) fn check(
    reader: &mut Reader<'_>,
    step: &Node,
    script: &Node,
    text: &ShellText,
    own: &Defaults<'_>,
) {
    let mut warnings: Vec<String> = text.commands.iter().filter_map(slip).collect();
    let (earlier, mut is_active) = (&mut reader.earlier_scripts, false);
    let commands = Vec::from_iter(text.commands.iter().map(Command::words));
    warnings.extend(other_report(step, text));
    warnings.extend(earlier.left_folder(&commands).filter(|_| step.get("workdir").is_none()));
    warnings.extend(earlier.late_removal(&commands).filter(|_| !own.is_cleanup && step.get("if").is_none()));
    earlier.has_extended_path |=
        script.text().is_some_and(|text| text.contains("ORC_PATH") || text.contains("ORC_ENV"));
    for command in &text.commands {
        match command.words().as_slice() {
            ["source" | ".", file] => is_active |= file.ends_with("/activate"),
            [program, ..]
                if OF_ENVIRONMENT.contains(program)
                    && !command.code.contains("venv")
                    && !is_active
                    && earlier.has_activated
                    && !earlier.has_extended_path =>
            {
                warnings.push(format!(
                    "`{program}` runs without the environment that an earlier script has activated: let that script run \
                     `echo .venv/bin >> \"$ORC_PATH\"`"
                ));
            }
            ["npm", "test"] => {
                earlier.has_tested_first |= !earlier.has_installed && step.get("needs").is_none()
            }
            ["npm", "ci" | "install" | "i", ..] if earlier.has_tested_first && !earlier.has_installed => {
                earlier.has_installed = true;
                warnings.push(
                    "`npm test` comes before this installation: steps run in the order of the file"
                        .to_owned(),
                );
            }
            words => {
                earlier.has_installed |= words.iter().any(|word| matches!(*word, "ci" | "install" | "i"))
            }
        }
    }
    earlier.has_activated |= is_active;
    warnings.iter().for_each(|warning| reader.report.advise(script, warning));
}

impl Earlier {
    /// Describes a script that goes on with the project which the script before it has reached with `cd`.
    fn left_folder(&mut self, commands: &[Vec<&str>]) -> Option<String> {
        let installs =
            |words: &[&str]| matches!(words, [_, "ci" | "install" | "i" | "init" | "fetch" | "mod", ..]);
        self.has_installed_at_top |= commands.first().is_some_and(|words| installs(words));
        let own = match commands {
            [first, second, ..] => match (first.as_slice(), second.first()) {
                (["cd", folder], Some(program)) if OF_PROJECT.contains(program) && installs(second) => {
                    Some(((*folder).to_owned(), (*program).to_owned()))
                }
                _ => None,
            },
            _ => None,
        };
        let (folder, program) = std::mem::replace(&mut self.installed_in, own)?;
        let first = commands.first().filter(|words| words.first() == Some(&&*program) && !installs(words))?;
        (!self.has_installed_at_top && !first.iter().any(|word| word.contains(&folder))).then(|| {
            format!("`{program}` does not run in `{folder}`, because `cd` ends with its script: write `workdir: {folder}`")
        })
    }

    /// Describes a script that only runs after a success, and removes what an earlier script has started.
    fn late_removal(&mut self, commands: &[Vec<&str>]) -> Option<String> {
        let runs = |start: &[&str]| commands.iter().any(|words| words.starts_with(start));
        let removal = self.removals.extract_if(.., |removal| runs(removal)).next();
        self.removals
            .extend(SETUPS.into_iter().filter(|(start, end)| runs(start) && !runs(end)).map(|(_, end)| end));
        Some(format!(
            "`{}` does not run after a failure or a cancellation: move this step to `finally`",
            removal?.join(" ")
        ))
    }
}

/// Warns about a file that an earlier script has written into a folder of its own. The step must have no workspace.
pub(super) fn check_files(reader: &mut Reader<'_>, step: &Node, script: &Node, text: &ShellText) {
    let is_file = |word: &&str| {
        word.contains('.')
            && word.starts_with(is_of_name)
            && word.chars().all(|sign| is_of_name(sign) || "./-".contains(sign))
    };
    let (mut written, mut missing) = (BTreeSet::new(), None);
    for command in &text.commands {
        let code = command.code.replace(">>", ">").replace('>', " > ");
        let words = Vec::from_iter(code.split_whitespace().map(|word| word.trim_start_matches("./")));
        for (before, word) in [""].iter().chain(&words).zip(&words).filter(|(_, word)| is_file(word)) {
            if [">", "-o", "-O", "--output", "tee", "touch"].contains(before) {
                written.insert((*word).to_owned());
            } else if !written.contains(*word) && reader.earlier_scripts.lost_files.contains(*word) {
                missing.get_or_insert_with(|| (*word).to_owned());
            }
        }
    }
    reader.earlier_scripts.lost_files.extend(written);
    if let Some(file) =
        missing.filter(|_| ["files", "cache", "checkout"].iter().all(|field| step.get(field).is_none()))
    {
        let warning = format!(
            "an earlier script writes `{file}`, but this one starts in an empty folder: add `workspace: true` at the top"
        );
        reader.report.advise(script, &warning);
    }
}

/// Describes a test report that the script writes to another path than the step reads.
fn other_report(step: &Node, text: &ShellText) -> Option<String> {
    let is_plain = |path: &&str| path.chars().all(|sign| is_of_name(sign) || "./-".contains(sign));
    let read = step.get("reports")?.get("junit")?.text().filter(is_plain)?.trim_start_matches("./");
    let words = text.commands.iter().flat_map(|command| command.written.split([' ', '=', '"', '\'']));
    let words =
        Vec::from_iter(words.filter(|word| !word.is_empty()).map(|word| word.trim_start_matches("./")));
    let [_, written] = words.array_windows().find(|[option, _]| REPORT_OPTIONS.contains(option))?;
    // The report may be moved, or the step may read its whole folder.
    let may_match = words.contains(&"cd") || words.iter().any(|word| word.starts_with(read));
    (is_plain(written) && !may_match).then(|| {
        format!(
            "the script writes its report to `{written}`, but `reports` names `{read}`: use one path for both"
        )
    })
}

fn slip(command: &Command) -> Option<String> {
    let words = command.words();
    let words = match words.as_slice() {
        ["sudo" | "export", rest @ ..] => rest,
        all => all,
    };
    let says_yes = |word: &&str| {
        matches!(*word, "--yes" | "--assume-yes" | "-qq")
            || (word.starts_with('-') && !word.starts_with("--") && word.contains('y'))
    };
    match words {
        [name, "=", ..] if is_capitalized(name) && name.chars().all(is_of_name) => {
            Some(format!("the shell runs `{name}` as a command: write `{name}=…` without spaces"))
        }
        [program @ ("apt-get" | "apt"), ..] if words.contains(&"install") && !words.iter().any(says_yes) => {
            Some(format!("`{program} install` may ask a question, and then fails without a terminal: add `-y`"))
        }
        _ if command.code.contains('&') => None,
        _ => command.beginning_among(&SERVERS).map(|server| {
            format!("`{server}` usually runs until it is stopped, so later commands never start: declare it in `services`")
        }),
    }
}

//! Warns about scripts of a repository that publish or deploy. All of these checks guess, so they only advise.

use super::{
    error::Report,
    inherit::Defaults,
    shell_text::{Command, ShellText},
    tree::Node,
};

/// The first words of commands that change something outside the workspace.
const COMMANDS: [&[&str]; 20] = [
    &["npm", "publish"],
    &["pnpm", "publish"],
    &["yarn", "publish"],
    &["cargo", "publish"],
    &["poetry", "publish"],
    &["uv", "publish"],
    &["twine", "upload"],
    &["gem", "push"],
    &["mvn", "deploy"],
    &["docker", "push"],
    &["git", "push"],
    &["gh", "release", "create"],
    &["gh", "release", "upload"],
    &["terraform", "apply"],
    &["kubectl", "apply"],
    &["helm", "install"],
    &["helm", "upgrade"],
    &["make", "deploy"],
    &["make", "publish"],
    &["npm", "run", "deploy"],
];
/// The names of a project's own programs that do so, without their ending.
const PROGRAMS: [&str; 3] = ["deploy", "publish", "release"];
/// The words and variables with which a script can give git a credential or another remote.
const LOGIN_WORDS: [&str; 8] =
    ["credential", "extraheader", "insteadof", "git remote", "git clone", "setup-git", "ssh", ".netrc"];
const LOGIN_VARIABLES: [&str; 3] = ["GIT_ASKPASS", "GIT_SSH_COMMAND", "GIT_CONFIG_COUNT"];

/// `is_set` says whether the script gets a variable.
pub(super) fn check(
    report: &mut Report,
    script: &Node,
    text: &ShellText,
    own: &Defaults<'_>,
    is_set: impl Fn(&str) -> bool,
) {
    if own.checkout.is_none() {
        return;
    }
    if let Some(command) = text.commands.iter().find_map(publisher).filter(|_| !own.declares_effects) {
        let warning = format!(
            "`{command}` can run twice, because a job starts again when its worker is lost: write `effects: true` \
             on the step, or `effects: false` if that is safe"
        );
        report.advise(script, &warning);
    }
    if text.commands.iter().any(pushes_to_origin) {
        let lowered = script.text().unwrap_or_default().to_ascii_lowercase();
        if !LOGIN_WORDS.iter().any(|word| lowered.contains(word)) && !LOGIN_VARIABLES.into_iter().any(is_set)
        {
            let warning = "the checkout keeps no credential for `git push`: pass a secret in `env`, and push to \
                           `\"https://USER:$TOKEN@HOST/PATH.git\"`";
            report.advise(script, warning);
        }
    }
}

pub(super) fn publishes(script: &str) -> bool {
    ShellText::of(script).commands.iter().any(|command| publisher(command).is_some())
}

/// The words that show that a command publishes.
fn publisher(command: &Command) -> Option<String> {
    let words = command.words();
    let program = *words.first()?;
    if program.contains('=') || words.iter().any(|word| word.starts_with("--dry-run")) {
        return None;
    }
    let stem = program.rsplit_once('/').and_then(|(_, name)| name.split('.').next());
    if stem.is_some_and(|stem| PROGRAMS.contains(&stem)) {
        return Some(program.to_owned());
    }
    COMMANDS.into_iter().find(|known| words.starts_with(known)).map(|known| known.join(" "))
}

fn pushes_to_origin(command: &Command) -> bool {
    let words = command.words();
    let ["git", "push", rest @ ..] = words.as_slice() else { return false };
    rest.iter().find(|word| !word.starts_with('-')).is_none_or(|remote| *remote == "origin")
}

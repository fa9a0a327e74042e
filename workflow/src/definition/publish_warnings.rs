//! Warns about scripts of a repository that publish or deploy. All of these checks guess, so they only advise.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Mode,
    error::Report,
    inherit::Defaults,
    lost_failures::test_command,
    names::with_inner_steps,
    shell_text::{Command, ShellText},
    step::Draft,
    tree::{Node, Value},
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

/// The fields with which a file can keep a run from its deployment.
const GATES: [&str; 7] = ["if", "manual", "environment", "approval", "condition", "stop", "uses"];
/// The most deployments and test steps whose order is examined. Each takes a search through the graph.
const EXAMINED_MAX: usize = 20;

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

/// Warns about a deployment at the top of a file that starts for pull requests, or without waiting for the tests.
pub(super) fn check_deployments(report: &mut Report, root: &Node, steps: &[Draft<'_>], mode: Mode) {
    let has_effects =
        |node: &Node| node.get("effects").is_some_and(|effects| matches!(effects.value, Value::Bool(true)));
    let deploys = |step: &&Draft<'_>| {
        nodes_of(step).any(|node| node.get("environment").is_some())
            || (nodes_of(step).any(has_effects) && scripts_of(step).any(publishes))
    };
    let deployments = Vec::from_iter(steps.iter().filter(deploys).take(EXAMINED_MAX));
    let Some(first) = deployments.first() else { return };
    check_gate(report, root, steps, first);
    if mode != Mode::Sequence {
        check_tests_come_first(report, steps, &deployments);
    }
}

fn check_gate(report: &mut Report, root: &Node, steps: &[Draft<'_>], first: &Draft<'_>) {
    let has_gate = |node: &Node| GATES.iter().any(|field| node.get(field).is_some());
    if root.get("triggers").is_some_and(|all| all.get("pullRequest").is_some())
        && !steps.iter().flat_map(nodes_of).any(has_gate)
    {
        let warning =
            format!("`{}` also runs for each pull request: write `if: git.branch == 'main'`", first.id);
        report.advise(first.node, &warning);
    }
}

fn check_tests_come_first(report: &mut Report, steps: &[Draft<'_>], deployments: &[&Draft<'_>]) {
    let is_test = |step: &&Draft<'_>| {
        ["if", "manual", "continueOnError"].iter().all(|field| step.node.get(field).is_none())
            && scripts_of(step).any(runs_tests)
    };
    let by_id = BTreeMap::from_iter(steps.iter().map(|step| (&*step.id, step)));
    let tests = steps.iter().filter(is_test).take(EXAMINED_MAX);
    let tests = Vec::from_iter(tests.map(|step| (&*step.id, with_needs(&by_id, step))));
    for deployment in deployments {
        let before = with_needs(&by_id, deployment);
        // A deployment of one project may ignore the tests of another one.
        if tests.iter().all(|(id, _)| !before.contains(id))
            && let Some((id, _)) = tests.iter().find(|(_, needs)| !needs.contains(&*deployment.id))
        {
            let warning = format!("`{}` runs even if `{id}` fails: add `{id}` to its `needs`", deployment.id);
            report.advise(deployment.node, &warning);
        }
    }
}

fn runs_tests(script: &str) -> bool {
    ShellText::of(script).commands.iter().any(|command| test_command(command).is_some())
}

fn nodes_of<'d>(step: &'d Draft<'_>) -> impl Iterator<Item = &'d Node> {
    with_inner_steps(step).map(|step| step.node)
}

fn scripts_of<'d>(step: &'d Draft<'_>) -> impl Iterator<Item = &'d str> {
    nodes_of(step).filter_map(|node| node.get("run")?.text())
}

/// The ids of a step and of all that it waits for.
fn with_needs<'d>(by_id: &BTreeMap<&str, &'d Draft<'_>>, step: &'d Draft<'_>) -> BTreeSet<&'d str> {
    let (mut found, mut pending) = (BTreeSet::new(), vec![step]);
    while let Some(step) = pending.pop() {
        if found.insert(&*step.id) {
            pending.extend(step.needs.iter().filter_map(|(_, id)| by_id.get(id).copied()));
        }
    }
    found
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
    command.beginning_among(&COMMANDS)
}

fn pushes_to_origin(command: &Command) -> bool {
    let words = command.words();
    let ["git", "push", rest @ ..] = words.as_slice() else { return false };
    rest.iter().find(|word| !word.starts_with('-')).is_none_or(|remote| *remote == "origin")
}

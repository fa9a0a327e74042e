//! Compares the steps of the files with the connected workers: their actions, sandbox, git and keys.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::{
    abilities::{
        AGENT_COMMITS, CHECKOUT, CONTAINER, CONTAINER_SANDBOX, FORKS, GIT_LABEL, MODELS_LABEL, ONTO, REVIEW,
        SANDBOX, TOOLS, UNFIT_LABEL, advice,
    },
    repo_actions::{LAND, PULL_REQUEST},
};
use orc_domain::{
    Component, ComponentId, ComponentStatus, Definition, Labels, Repository, Share, StepKind, TaskSource,
    Text, WorkerTokens, provider_label,
};
use serde_json::Value;

use super::{
    files::{Files, valid},
    findings::Findings,
};

const CLAUDE_CODE: &str = "claude-code";
const CLAUDE_KEYS: [&str; 3] = ["ANTHROPIC_API_KEY", "ANTHROPIC_AUTH_TOKEN", "CLAUDE_CODE_OAUTH_TOKEN"];
/// The first version with `git merge-tree --write-tree`.
const MERGING_GIT: (u32, u32) = (2, 38);
const UPGRADE: &str = "upgrade orc there, and start the worker again";

/// What a step needs of its worker.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Demand {
    /// The file, and the commits that it runs for.
    place: String,
    action: Text,
    labels: Labels,
    /// The token of the workers of the step's environment.
    token: Option<Text>,
    is_claude: bool,
    /// Whether the file passes a key to its agent.
    has_key: bool,
}

/// `has_agent_workers` is false under rules that give an agent's commit only to the workers for forks.
pub(super) fn demands(
    files: &Files,
    repository: &Repository,
    tokens: &WorkerTokens,
    has_agent_workers: bool,
) -> BTreeSet<Demand> {
    let (granted, mut all) = (&repository.settings.grants.workers, BTreeSet::new());
    for (path, definition, event) in valid(&files.all) {
        for mut demand in of_file(path, definition, granted, tokens) {
            // The other actions of a review execute nothing of its commit.
            if event.is_review() && matches!(&*demand.action, "run" | "agent") {
                demand.labels.extend([AGENT_COMMITS.pair::<Text>(), CHECKOUT.pair(), REVIEW.pair()]);
            }
            all.insert(demand);
        }
    }
    for file in &files.tests {
        let Ok(compiled) = &file.compiled else { continue };
        let consent = if has_agent_workers && !file.has_open_network() { AGENT_COMMITS } else { FORKS };
        let mut labels = granted.clone();
        labels.extend([consent.pair::<Text>(), CHECKOUT.pair()]);
        let of_commit =
            of_file(&format!("{} for an agent's commit", file.path), &compiled.definition, &labels, tokens);
        all.extend(of_commit.into_iter().filter(|demand| &*demand.action == "run" && demand.token.is_none()));
    }
    all
}

fn of_file(place: &str, definition: &Definition, added: &Labels, tokens: &WorkerTokens) -> Vec<Demand> {
    let has_key = CLAUDE_KEYS.iter().any(|name| definition.source.as_str().contains(name));
    let mut all = Vec::new();
    for (step, token) in definition.steps_with_token(tokens) {
        let StepKind::Task { action, config, .. } = &step.kind else { continue };
        let mut labels = step.labels.clone();
        labels.retain(|_, value| !value.contains("${{"));
        if token.is_none() {
            labels.extend(added.clone());
        }
        let is_claude = &**action == "agent"
            && serde_json::from_str::<Value>(config.as_str())
                .is_ok_and(|config| config["provider"].as_str().is_none_or(|name| name == CLAUDE_CODE));
        all.push(Demand {
            place: place.to_owned(),
            action: action.clone(),
            labels,
            token: token.cloned(),
            is_claude,
            has_key,
        });
    }
    all
}

/// Returns the workers whose own key an agent may use.
pub(super) fn check(
    demands: &BTreeSet<Demand>,
    repository: &Repository,
    components: &[Arc<Component>],
    findings: &mut Findings,
) -> BTreeSet<ComponentId> {
    let (mut passed, mut with_key) = (BTreeSet::new(), BTreeSet::new());
    let share = Share { repo: repository.name.clone(), is_of_forks: false };
    for demand in demands {
        let offering: Vec<&Component> =
            components.iter().map(|row| &**row).filter(|row| offers(row, demand, &share)).collect();
        let fitting: Vec<&Component> =
            offering.iter().copied().filter(|worker| worker.fits(&demand.action, &demand.labels)).collect();
        if fitting.is_empty() {
            explain_absence(demand, &offering, findings);
            continue;
        }
        passed.insert(("workers", "the connected workers can take every step"));
        if demand.needs(SANDBOX.label) {
            passed.insert(("sandbox", "a worker can start the sandboxes"));
        }
        // Any of these workers may get the step.
        let takers = if demand.is_claude { with_claude(demand, fitting, findings) } else { fitting };
        let merges = &*demand.action == LAND || demand.needs(ONTO.label);
        if merges || &*demand.action == PULL_REQUEST {
            takers.iter().for_each(|worker| check_git(worker, merges, findings));
            passed.insert(("git", "the workers' git is new enough"));
        }
        // Without a sandbox, Claude Code can also use a login or a cloud.
        let is_confined = demand.needs(SANDBOX.label) || demand.needs(CONTAINER_SANDBOX.label);
        if demand.is_claude && is_confined && !demand.has_key {
            for worker in takers {
                if reports_key(worker, findings) {
                    with_key.insert(worker.id.clone());
                }
            }
        }
    }
    for (name, message) in passed.into_iter().rev() {
        findings.pass(name, message);
    }
    with_key
}

impl Demand {
    fn needs(&self, label: &str) -> bool {
        self.labels.contains_key(label)
    }
}

/// A worker that is limited to stored workflows takes no file of a repository.
fn offers(worker: &Component, demand: &Demand, share: &Share) -> bool {
    worker.status() == ComponentStatus::Connected
        && worker.slots > 0
        && worker.capabilities.contains(&demand.action)
        && worker.serves(TaskSource {
            share: Some(share),
            is_reserved: demand.token.is_some(),
            ..TaskSource::default()
        })
        && demand.token.as_ref().is_none_or(|token| worker.owner() == Some(token))
        && !worker.labels.contains_key(UNFIT_LABEL)
}

fn explain_absence(demand: &Demand, offering: &[&Component], findings: &mut Findings) {
    let Demand { place, action, labels, .. } = demand;
    if offering.is_empty() {
        let fix = match &**action {
            "agent" | "echo" | "http" | "run" | "sleep" => format!("orc worker --allow {action}"),
            name if name.starts_with("repo.") => "orc worker --allow repo".to_owned(),
            name => format!("orc worker --exec '{name}=COMMAND'"),
        };
        let of = demand.token.as_ref().map(|token| format!(" of the token `{token}`")).unwrap_or_default();
        return findings.fail("workers", format!("no available worker{of} offers `{action}`"), fix);
    }
    let message = format!("no worker that offers `{action}` can run {place}");
    let is_lacking = |(name, value): &(&Text, &Text)| {
        let label = Labels::from([(Text::clone(name), Text::clone(value))]);
        !offering.iter().any(|worker| worker.satisfies(&label))
    };
    let lacking: Vec<(&Text, &Text)> = labels.iter().filter(is_lacking).collect();
    for &(name, value) in &lacking {
        let check = if &**name == SANDBOX.label { "sandbox" } else { "workers" };
        let wanted = advice(name).unwrap_or_else(|| format!("has `--label {name}={value}`"));
        findings.fail(check, &message, format!("start a worker that {wanted}"));
    }
    if lacking.is_empty() {
        let all: Vec<String> = labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let fix = format!(
            "start one worker with all of these labels, and without `--require-sandbox`: {}",
            all.join(", ")
        );
        findings.fail("workers", message, fix);
    }
}

/// A worker without the program gets the step only if no other one has it. An image or `tools` may bring it.
fn with_claude<'w>(
    demand: &Demand,
    fitting: Vec<&'w Component>,
    findings: &mut Findings,
) -> Vec<&'w Component> {
    let label = provider_label(CLAUDE_CODE);
    let has_program = |worker: &&Component| worker.labels.get(&label).is_none_or(|value| &**value == "true");
    let equipped: Vec<&Component> = fitting.iter().copied().filter(has_program).collect();
    if !equipped.is_empty() {
        return equipped;
    }
    if !demand.needs(CONTAINER.label) && !demand.needs(TOOLS.label) {
        let fix = "install Claude Code, and start the worker again";
        findings.fail("workers", "no worker that offers `agent` has `claude` on its PATH", fix);
    }
    fitting
}

fn check_git(worker: &Component, merges: bool, findings: &mut Findings) {
    let (id, fix) = (&worker.id, "install git 2.38 or newer there, and start the worker again");
    match worker.labels.get(GIT_LABEL).map(|version| &**version) {
        None => findings.warn("git", format!("{id} does not report its version of git"), UPGRADE),
        Some("none") => findings.fail("git", format!("{id} has no git"), fix),
        Some(version) if merges && !can_merge(version) => {
            findings.fail(
                "git",
                format!("{id} has git {version}, which cannot merge without a checkout"),
                fix,
            );
        }
        Some(_) => {}
    }
}

fn can_merge(version: &str) -> bool {
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().unwrap_or_default());
    (numbers.next().unwrap_or_default(), numbers.next().unwrap_or_default()) >= MERGING_GIT
}

fn reports_key(worker: &Component, findings: &mut Findings) -> bool {
    let id = &worker.id;
    match worker.labels.get(MODELS_LABEL) {
        None => findings.warn("key", format!("{id} does not report whether it has a key"), UPGRADE),
        Some(apis) if apis.split(',').any(|api| api == "anthropic") => return true,
        Some(_) => {
            let fix = "start it again with ANTHROPIC_API_KEY, or with the CLAUDE_CODE_OAUTH_TOKEN of `claude setup-token`";
            findings.fail("key", format!("{id} has no key for the model, and a sandbox has no login"), fix);
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_git_are_compared_as_numbers() {
        for (version, expected) in [
            ("2.38.0", true),
            ("2.37.9", false),
            ("2.9.5", false),
            ("2.100.rc1", true),
            ("3.0", true),
            ("unknown", false),
        ] {
            assert_eq!(can_merge(version), expected, "{version}");
        }
    }
}

//! Checks the workflow files of the default branch, and compares them with the repository's grants.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::repo_actions::{LAND, PLAN, PULL_REQUEST};
use orc_domain::{Definition, GitEvent, GitOrigin, Repository, Rights, StepDef, StepKind, Text, Trust};
use orc_internal::{git_host::MergeMethod, json_text};
use orc_workflow::definition::{Compiler, repository::Git};
use serde_json::Value;

use super::findings::Findings;
use crate::{
    replica::{check_grant, missing_grants},
    repositories::intake::files::WorkflowFile,
};

pub(super) struct Files {
    pub(super) branch: String,
    pub(super) all: Arc<[WorkflowFile]>,
    /// The actions of all valid files.
    pub(super) actions: BTreeSet<Text>,
    /// Whether a file tests the pull requests for the default branch.
    pub(super) has_tests: bool,
    pub(super) opens_pull_requests: bool,
    /// The files that test an agent's commit, in the form that they have there. Empty if no file opens a pull request.
    pub(super) tests: Vec<WorkflowFile>,
}

impl Files {
    pub(super) fn new(branch: String, all: Arc<[WorkflowFile]>, compiler: &Compiler<'_>) -> Files {
        let steps = valid(&all).flat_map(|(_, definition, _)| definition.all_steps());
        let actions = steps.filter_map(StepDef::action).cloned().collect();
        let change = Git { pr: Some(1), base: Some(branch.clone()), ..Git::default() };
        let has_tests = all.iter().any(|file| file.has_trigger(&change));
        // After a command, `repo.land` queues a person's pull request, whose tests need no sandbox.
        let opens_pull_requests = valid(&all).any(|(_, definition, event)| {
            !event.is_review() && (definition.has_action(LAND) || definition.has_action(PULL_REQUEST))
        });
        let tests = all.iter().filter(|file| opens_pull_requests && file.has_trigger(&change));
        let tests = tests.map(|file| file.in_sandbox(compiler)).collect();
        Files { branch, all, actions, has_tests, opens_pull_requests, tests }
    }

    pub(super) fn lands(&self) -> bool {
        self.actions.contains(LAND)
    }

    /// The `method` of each landing. `None` leaves the choice to the host's settings.
    pub(super) fn methods(&self) -> Vec<Option<MergeMethod>> {
        let method = |step: &StepDef| {
            let StepKind::Task { action, config, .. } = &step.kind else { return None };
            let with =
                json_text::parse_stored::<Value>(config.as_str()).ok().filter(|_| &**action == LAND)?;
            Some(MergeMethod::ALL.into_iter().find(|method| with["method"] == method.name()))
        };
        valid(&self.all).flat_map(|(_, definition, _)| definition.all_steps()).filter_map(method).collect()
    }

    pub(super) fn proposes(&self) -> bool {
        self.lands() || self.actions.contains(PULL_REQUEST)
    }

    pub(super) fn reads_comments(&self) -> bool {
        self.lands()
            || self.actions.contains(PLAN)
            || valid(&self.all).any(|(.., event)| event == GitEvent::Comment)
    }

    /// The labels of the `issue` triggers.
    pub(super) fn labels(&self) -> BTreeSet<String> {
        self.all.iter().filter_map(|file| file.compiled.as_ref().ok()?.triggers.issue_label.clone()).collect()
    }

    pub(super) fn check(&self, repository: &Repository, findings: &mut Findings) {
        self.check_contents(repository, findings);
        self.check_grants(repository, findings);
        self.check_plans(findings);
        for file in &self.tests {
            check_test(file, repository, findings);
        }
    }

    fn check_contents(&self, repository: &Repository, findings: &mut Findings) {
        let branch = &self.branch;
        for file in self.all.iter() {
            if let Err(errors) = &file.compiled {
                let fix = format!("correct it until `orc validate` passes, and push it to {branch}");
                findings.fail("files", format!("{} is invalid: {errors}", file.path), fix);
            }
        }
        let is_meant_to_land = repository.settings.grants.names_action(LAND);
        let fix = |command: &str| format!("run `{command}` in a clone, and push the files to {branch}");
        if is_meant_to_land && !self.lands() {
            let message = format!("`{LAND}` is granted, but no valid file of {branch} uses it");
            findings.fail("files", message, fix("orc init --agent"));
        } else if self.all.is_empty() {
            findings.fail("files", format!("{branch} has no workflow file in .orc/"), fix("orc init"));
        }
        let paths: Vec<&str> = self.all.iter().map(|file| &*file.path).collect();
        findings.pass("files", format!("{branch} has {}", paths.join(", ")));
    }

    /// The step finds a wrong label only after its planner is paid.
    fn check_plans(&self, findings: &mut Findings) {
        for (path, definition, _) in valid(&self.all) {
            for step in definition.all_steps() {
                let StepKind::Task { action, config, .. } = &step.kind else { continue };
                let with = json_text::parse_stored::<Value>(config.as_str()).unwrap_or_default();
                let Some(label) =
                    with["label"].as_str().filter(|label| &**action == PLAN && !label.contains("${{"))
                else {
                    continue;
                };
                let files = self.all.iter().filter_map(|file| file.compiled.as_ref().ok());
                let takers = files.filter(|file| {
                    file.triggers.issue_label.as_deref() == Some(label) && file.definition.has_action(LAND)
                });
                if takers.count() != 1 {
                    let message = format!(
                        "{path} gives its tasks the label `{label}`, which must start exactly one file with `{LAND}`"
                    );
                    findings.fail(
                        "files",
                        message,
                        "run `orc init --agent` in a clone, or correct the label",
                    );
                }
            }
        }
    }

    fn check_grants(&self, repository: &Repository, findings: &mut Findings) {
        let mut missing = BTreeSet::new();
        for (_, definition, event) in valid(&self.all) {
            let git = origin(repository, event);
            missing.extend(definition.all_steps().filter_map(|step| missing_action(step, &git, repository)));
        }
        let mut widened = repository.clone();
        widened.settings.grants.actions.extend(missing.iter().cloned());
        if !missing.is_empty() {
            let (missing, all) =
                (Vec::from_iter(missing).join(", "), widened.settings.grants.actions.join(","));
            let fix = format!("orc repo set {} --grant-actions '{all}'", repository.name);
            findings.fail("grants", format!("the files use actions that are not granted: {missing}"), fix);
        }
        for (path, definition, event) in valid(&self.all) {
            for problem in missing_grants(&origin(repository, event), &widened, definition) {
                let fix = if event.is_review() {
                    "remove the step, because no grant allows it".to_owned()
                } else {
                    format!(
                        "run that command with the whole list, which `orc repo get {}` shows",
                        repository.name
                    )
                };
                findings.fail("grants", format!("in {path}, {problem}"), fix);
            }
        }
        findings.pass("grants", "every step has its grant");
    }
}

/// An agent's commit has the rights of a fork. A step with `if` may be meant to be skipped there.
fn check_test(file: &WorkflowFile, repository: &Repository, findings: &mut Findings) {
    let Ok(compiled) = &file.compiled else { return };
    let (path, definition, git) =
        (&file.path, &compiled.definition, origin(repository, GitEvent::PullRequest));
    let rights = Rights::of(&git, Some(repository));
    for step in definition.steps.iter().filter(|step| step.only_if.is_none()) {
        if let Err(failure) = rights.check_step(step, None) {
            let message = format!("step `{}` of {path} cannot run for an agent's commit", step.id);
            findings.fail("tests", message, failure.message.to_string());
        }
    }
    let fix = "list the hosts of the packages at its top: `sandbox: { hosts: [registry.npmjs.org] }`";
    if file.has_open_network() {
        let message = format!(
            "{path} has an `image` without a `sandbox`, so each commit of an agent needs an approval"
        );
        findings.warn("tests", message, fix);
    } else if !definition.source.as_str().contains("\"hosts\"") {
        findings.warn(
            "tests",
            format!("{path} has no network for an agent's commit, so it can install nothing"),
            fix,
        );
    }
}

/// The step's action, if a grant of it is all that the step lacks.
fn missing_action(step: &StepDef, git: &GitOrigin, repository: &Repository) -> Option<Text> {
    let action = step.action()?;
    let is_allowed =
        |repository: &Repository| check_grant(Rights::of(git, Some(repository)), step, None).is_ok();
    if is_allowed(repository) {
        return None;
    }
    let mut widened = repository.clone();
    widened.settings.grants.actions.push(action.clone());
    is_allowed(&widened).then(|| action.clone())
}

/// The valid files, each with the event that decides the rights of its runs. `Push` stands for all trusted runs.
pub(super) fn valid(files: &[WorkflowFile]) -> impl Iterator<Item = (&Text, &Definition, GitEvent)> {
    files.iter().filter_map(|file| {
        let compiled = file.compiled.as_ref().ok()?;
        let event = match (&compiled.triggers.command, &compiled.triggers.review) {
            (Some(_), _) => GitEvent::Comment,
            (None, Some(_)) => GitEvent::Review,
            (None, None) => GitEvent::Push,
        };
        Some((&file.path, &*compiled.definition, event))
    })
}

fn origin(repository: &Repository, event: GitEvent) -> GitOrigin {
    let trust = if event == GitEvent::Push { Trust::Trusted } else { Trust::Fork };
    GitOrigin { repo: repository.name.clone(), repo_id: repository.id, trust, event, ..GitOrigin::default() }
}

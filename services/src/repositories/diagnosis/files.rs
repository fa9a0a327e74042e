//! Checks the workflow files of the default branch, and compares them with the repository's grants.

use std::{collections::BTreeSet, sync::Arc};

use orc_api::repo_actions::{LAND, PULL_REQUEST};
use orc_domain::{Definition, GitOrigin, Repository, Rights, StepDef, StepKind, Text, Trust};
use orc_workflow::definition::{Compiler, repository::Git};

use super::findings::Findings;
use crate::{replica::missing_grants, repositories::intake::files::WorkflowFile};

pub(super) struct Files {
    pub(super) branch: String,
    pub(super) all: Arc<[WorkflowFile]>,
    /// The actions of all valid files.
    pub(super) actions: BTreeSet<Text>,
    /// The files that test an agent's commit, in the form that they have there. Empty if no file opens a pull request.
    pub(super) tests: Vec<WorkflowFile>,
}

impl Files {
    pub(super) fn new(branch: String, all: Arc<[WorkflowFile]>, compiler: &Compiler<'_>) -> Files {
        let steps = valid(&all).flat_map(|(_, definition)| definition.all_steps());
        let actions = steps.filter_map(action_of).cloned().collect();
        let change = Git { pr: Some(1), base: Some(branch.clone()), ..Git::default() };
        let mut files = Files { branch, all, actions, tests: Vec::new() };
        if files.proposes() {
            let tests = files.all.iter().filter(|file| file.has_trigger(&change));
            files.tests = tests.map(|file| file.in_sandbox(compiler)).collect();
        }
        files
    }

    pub(super) fn lands(&self) -> bool {
        self.actions.contains(LAND)
    }

    pub(super) fn proposes(&self) -> bool {
        self.lands() || self.actions.contains(PULL_REQUEST)
    }

    /// The labels of the `issue` triggers.
    pub(super) fn labels(&self) -> BTreeSet<String> {
        self.all.iter().filter_map(|file| file.compiled.as_ref().ok()?.triggers.issue_label.clone()).collect()
    }

    pub(super) fn check(&self, repository: &Repository, findings: &mut Findings) {
        self.check_contents(repository, findings);
        self.check_grants(repository, findings);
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
        let is_meant_to_land = repository.settings.grants.actions.iter().any(|action| &**action == LAND);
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

    fn check_grants(&self, repository: &Repository, findings: &mut Findings) {
        let git = origin(repository, Trust::Trusted);
        let rights = Rights::of(&git, Some(repository));
        let is_refused = |step: &&StepDef| match action_of(step) {
            Some(action) if &**action == LAND => rights.check_named_action(LAND).is_err(),
            Some(_) => rights.check_step(step, None).is_err(),
            None => false,
        };
        let steps = valid(&self.all).flat_map(|(_, definition)| definition.all_steps());
        let missing: BTreeSet<Text> = steps.filter(is_refused).filter_map(action_of).cloned().collect();
        let mut widened = repository.clone();
        widened.settings.grants.actions.extend(missing.iter().cloned());
        if !missing.is_empty() {
            let (missing, all) =
                (Vec::from_iter(missing).join(", "), widened.settings.grants.actions.join(","));
            let fix = format!("orc repo set {} --grant-actions '{all}'", repository.name);
            findings.fail("grants", format!("the files use actions that are not granted: {missing}"), fix);
        }
        for (path, definition) in valid(&self.all) {
            for problem in missing_grants(&git, &widened, definition) {
                let fix = format!(
                    "run that command with the whole list, which `orc repo get {}` shows",
                    repository.name
                );
                findings.fail("grants", format!("in {path}, {problem}"), fix);
            }
        }
        findings.pass("grants", "every step has its grant");
    }
}

/// An agent's commit has the rights of a fork. A step with `if` may be meant to be skipped there.
fn check_test(file: &WorkflowFile, repository: &Repository, findings: &mut Findings) {
    let Ok(compiled) = &file.compiled else { return };
    let (path, definition, git) = (&file.path, &compiled.definition, origin(repository, Trust::Fork));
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

pub(super) fn valid(files: &[WorkflowFile]) -> impl Iterator<Item = (&Text, &Definition)> {
    files.iter().filter_map(|file| Some((&file.path, &*file.compiled.as_ref().ok()?.definition)))
}

fn action_of(step: &StepDef) -> Option<&Text> {
    if let StepKind::Task { action, .. } = &step.kind { Some(action) } else { None }
}

fn origin(repository: &Repository, trust: Trust) -> GitOrigin {
    GitOrigin { repo: repository.name.clone(), repo_id: repository.id, trust, ..GitOrigin::default() }
}

//! What the file of a commit may use: the grants of its repository, or nothing in a fork. A review has only some
//! actions. See decisions 066 and 103.

use alloc::format;

use crate::{
    Failure, GitEvent, GitOrigin, Grants, Permissions, Repository, StepDef, StepKind, Text, Transaction,
    model::component::{CONTAINER_SANDBOX_LABEL, SANDBOX_LABEL, needs_host},
    pattern::covers,
};

/// The code of a step that the table of trust refuses.
pub const NOT_GRANTED: &str = "NOT_GRANTED";

#[derive(Clone, Copy)]
pub struct Rights<'a> {
    git: &'a GitOrigin,
    /// `None` after the repository was removed.
    grants: Option<&'a Grants>,
}

impl<'a> Rights<'a> {
    /// `repository` is the current row with the commit's repository name.
    pub fn of(git: &'a GitOrigin, repository: Option<&'a Repository>) -> Rights<'a> {
        let grants = repository.filter(|row| git.is_of(row)).map(|row| &row.settings.grants);
        Rights { git, grants }
    }

    pub(crate) fn grants(self) -> Result<&'a Grants, Failure> {
        self.grants
            .ok_or_else(|| Failure::new(NOT_GRANTED, format!("the repository {} was removed", self.git.repo)))
    }

    pub fn check_step(self, step: &StepDef, permissions: Option<&Permissions>) -> Result<(), Failure> {
        match &step.kind {
            StepKind::Task { action, .. } => {
                self.check_action(action, step)?;
                let Some(Permissions { state, events, start }) = permissions else { return Ok(()) };
                state.iter().try_for_each(|keys| self.check_state(keys))?;
                events.iter().try_for_each(|kinds| self.check_event(kinds))?;
                start.iter().try_for_each(|names| self.check_workflow(names))
            }
            // Triggers look back only this far for the run that changed a key.
            StepKind::State { writes, deletes, .. }
                if writes.len() + deletes.len() >= Transaction::OPERATIONS_MAX =>
            {
                let message =
                    format!("a step must change fewer than {} keys: split it", Transaction::OPERATIONS_MAX);
                Err(Failure::new("LIMIT_EXCEEDED", message))
            }
            // A snapshot holds every key.
            StepKind::State { snapshot: Some(_), .. } => self.check_state("**"),
            StepKind::State { writes, reads, deletes, .. } => {
                let mut keys = writes.iter().map(|(key, _)| key).chain(reads).chain(deletes);
                keys.try_for_each(|key| self.check_state(key.as_str()))
            }
            // A wait receives the event's data, which may be a state value or the output of another run.
            StepKind::Emit { kind, .. } | StepKind::Event { kind, .. } => self.check_event(kind),
            StepKind::Workflow { name, .. } => self.check_workflow(name),
            StepKind::Message { .. } => self.require(self.grants()?.messages, "send messages", "messages"),
            StepKind::Condition { .. }
            | StepKind::Parallel { .. }
            | StepKind::Delay { .. }
            | StepKind::Until { .. }
            | StepKind::Signal { .. }
            | StepKind::Approval { .. }
            | StepKind::ForEach { .. }
            | StepKind::Block(_)
            | StepKind::Stop(_) => Ok(()),
        }
    }

    fn check_action(self, action: &str, step: &StepDef) -> Result<(), Failure> {
        if self.git.event.is_review() {
            return self.check_action_of_review(action, step);
        }
        match (action, self.git.is_fork()) {
            ("run", true) if needs_host(action, &step.labels) => Err(Failure::new(
                NOT_GRANTED,
                "the scripts of a fork run only in containers or sandboxes: give the step an `image` or a `sandbox`",
            )),
            ("run", _) | ("echo" | "sleep", false) => Ok(()),
            _ => self.check(&self.grants()?.actions, action, "action", "actions"),
        }
    }

    fn check_action_of_review(self, action: &str, step: &StepDef) -> Result<(), Failure> {
        let has_sandbox =
            [SANDBOX_LABEL, CONTAINER_SANDBOX_LABEL].iter().any(|name| step.labels.contains_key(*name));
        let what = format!("use the action `{action}`");
        match action {
            "run" | "agent" if !has_sandbox => self.require(false, &format!("{what} without a sandbox"), ""),
            "run" | "echo" | "sleep" => Ok(()),
            "repo.land" => self.check_named_action(action),
            "agent" | "repo.review" | "repo.comment" => {
                let is_granted = self.grants()?.actions.iter().any(|pattern| covers(pattern, action));
                self.require_grant(is_granted, &what, "actions PATTERN")
            }
            _ => self.require(false, &what, ""),
        }
    }

    /// Checks an action that no pattern grants, because it allows more than the patterns' authors could know.
    pub fn check_named_action(self, action: &str) -> Result<(), Failure> {
        let is_granted = self.grants()?.names_action(action);
        let what = format!("use the action `{action}`, which no wildcard grants");
        let flag = format!("actions 'agent,{action}'");
        match self.git.event {
            GitEvent::Comment => self.require_grant(is_granted, &what, &flag),
            _ => self.require(is_granted, &what, &flag),
        }
    }

    /// Checks a state key, or a pattern of keys.
    pub fn check_state(self, keys: &str) -> Result<(), Failure> {
        self.check(&self.grants()?.state, keys, "state key", "state")
    }

    fn check_event(self, kind: &str) -> Result<(), Failure> {
        self.check(&self.grants()?.events, kind, "event", "events")
    }

    pub fn check_workflow(self, name: &str) -> Result<(), Failure> {
        self.check(&self.grants()?.workflows, name, "workflow", "workflows")
    }

    /// The patterns of the repositories that a checkout may read. A fork could print their files, so it has none.
    pub fn submodules(self) -> &'a [Text] {
        let is_granted = self.git.has_granted_submodules && !self.git.is_fork();
        self.grants.filter(|_| is_granted).map_or(&[], |grants| &grants.submodules)
    }

    fn check(self, granted: &[Text], asked: &str, noun: &str, flag: &str) -> Result<(), Failure> {
        let is_granted = granted.iter().any(|pattern| covers(pattern, asked));
        self.require(is_granted, &format!("use the {noun} `{asked}`"), &format!("{flag} PATTERN"))
    }

    fn require(self, is_granted: bool, what: &str, flag: &str) -> Result<(), Failure> {
        let message = if self.git.event.is_review() {
            let trigger = self.git.event.name();
            format!(
                "a run of the trigger `{trigger}` may not {what}, because it works on a commit that is not merged"
            )
        } else if self.git.is_fork() {
            format!("a fork may not {what}: skip the step with `if: \"!git.fork\"`")
        } else {
            return self.require_grant(is_granted, what, flag);
        };
        Err(Failure::new(NOT_GRANTED, message))
    }

    fn require_grant(self, is_granted: bool, what: &str, flag: &str) -> Result<(), Failure> {
        if is_granted {
            return Ok(());
        }
        let repo = &self.git.repo;
        let message = format!("{repo} may not {what}: allow it with `orc repo set {repo} --grant-{flag}`");
        Err(Failure::new(NOT_GRANTED, message))
    }
}

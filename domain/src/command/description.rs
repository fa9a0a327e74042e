//! The result of [`Command::describe`](crate::Command::describe), and the audit record that follows from it.

use alloc::{format, string::ToString, vec, vec::Vec};
use core::{fmt::Display, slice};

use crate::{
    AccessFact, Command, CreateRun, DeadMessages, DeadSelection, Definition, Operation, ProtectionChange,
    RepositoryCommand, RuleChange, Rules, RunId, State, StateKey, Subject, Text,
};

const TEXT_BYTES_MAX: usize = 600;

/// The properties of a command that do not depend on the state. Building them allocates nothing.
pub struct Description<'a> {
    pub(crate) target: Target<'a>,
    operation: Option<Operation>,
    /// The audit records a frequent command only with `audit_all`.
    pub is_frequent: bool,
    /// The newest feature that the command uses.
    pub feature: Feature,
}

/// Something that a node may propose only from a certain version of the rules on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    pub rules_min: Rules,
    /// The subject of the sentence "... needs version 3 of the rules".
    pub name: &'static str,
}

impl Feature {
    pub const STORING_SECRETS: Feature = Feature { rules_min: Rules::V4, name: "storing a secret" };
    pub const REPOSITORIES: Feature = Feature { rules_min: Rules::V5, name: "a repository" };
    pub const GITHUB_APP: Feature = Feature { rules_min: Rules::V6, name: "a GitHub App" };
    pub const SIGN_IN: Feature = Feature { rules_min: Rules::V6, name: "sign-in" };
    pub const IDENTITY_TOKENS: Feature = Feature { rules_min: Rules::V6, name: "an identity token" };
    pub const SUBMODULE_GRANTS: Feature = Feature { rules_min: Rules::V6, name: "a grant of submodules" };
    pub const REPOSITORY_TOKENS: Feature =
        Feature { rules_min: Rules::V6, name: "limiting a token to repositories" };
    pub const REPOSITORY_LIMITS: Feature = Feature { rules_min: Rules::V6, name: "a limit of a repository" };
    pub const PUBLIC_RUNS: Feature = Feature { rules_min: Rules::V6, name: "making runs public" };
    pub const PUBLIC_BADGE: Feature = Feature { rules_min: Rules::V6, name: "a public badge" };
    pub const AGENT_SECRETS: Feature =
        Feature { rules_min: Rules::V7, name: "a setting for the secrets of the host's CI" };
    pub const TRACKER: Feature = Feature { rules_min: Rules::V7, name: "a tracker of a repository" };
    pub const REF_PATTERNS: Feature =
        Feature { rules_min: Rules::V6, name: "a pattern with `!`, `?`, `[]` or `{}`" };

    pub fn of_workflow(definition: &Definition) -> Feature {
        Feature { rules_min: definition.rules_min(), name: "this workflow" }
    }
}

/// A [`Subject`] that is not formatted yet.
pub(crate) enum Target<'a> {
    Cluster,
    Run(RunId),
    Named { first: &'a dyn Display, more: usize },
}

/// A command that has no audit record, usually the work of a component or node.
pub(super) fn unaudited<'a>() -> Description<'a> {
    let feature = Feature { rules_min: Rules::V0, name: "this call" };
    Description { target: Target::Cluster, operation: None, is_frequent: false, feature }
}

impl Operation {
    pub(super) fn on_cluster<'a>(self) -> Description<'a> {
        Description { operation: Some(self), ..unaudited() }
    }

    pub(super) fn on_run<'a>(self, run: RunId) -> Description<'a> {
        Description { target: Target::Run(run), ..self.on_cluster() }
    }

    pub(super) fn on(self, name: &dyn Display) -> Description<'_> {
        Description { target: Target::Named { first: name, more: 0 }, ..self.on_cluster() }
    }

    pub(super) fn on_all<'a, T: Display + 'a>(
        self,
        mut names: impl Iterator<Item = &'a T>,
    ) -> Description<'a> {
        let Some(first) = names.next() else { return self.on_cluster() };
        Description { target: Target::Named { first, more: names.count() }, ..self.on_cluster() }
    }

    pub(super) fn on_dead_messages(self, which: &DeadMessages) -> Description<'_> {
        match which {
            DeadMessages::Messages(messages) => self.on_all(messages.iter()),
            DeadMessages::Component(component) => self.on(component),
            DeadMessages::All => self.on_cluster(),
        }
    }

    pub(super) fn on_dead_tasks(self, which: &DeadSelection) -> Description<'_> {
        match which {
            DeadSelection::Tasks(tasks) => self.on_all(tasks.iter()),
            DeadSelection::Action(action) => self.on(action),
            DeadSelection::All => self.on_cluster(),
        }
    }
}

impl Description<'_> {
    pub(super) fn frequent(self) -> Self {
        Description { is_frequent: true, ..self }
    }

    pub(super) fn starting(self, create: &CreateRun) -> Self {
        self.using(create.body.as_deref().map(Feature::of_workflow))
            .since(create.fields_rules_min().max(create.origin.fields_rules_min()), "this run")
    }

    pub(super) fn since(self, rules_min: Rules, name: &'static str) -> Self {
        self.using(Some(Feature { rules_min, name }))
    }

    pub(super) fn using(self, feature: Option<Feature>) -> Self {
        let newer = feature.filter(|feature| feature.rules_min > self.feature.rules_min);
        Description { feature: newer.unwrap_or(self.feature), ..self }
    }
}

impl Command {
    /// The variables, the edited step or the reserved keys that the audit names for this command.
    pub fn changed_names(&self) -> Vec<Text> {
        match self {
            Command::SetVars { vars, .. } | Command::SetVarsWithReaders { vars, .. } => {
                vars.iter().map(|(name, _)| name.clone()).collect()
            }
            Command::CreateRun(create) => Vec::from_iter(create.origin.edited_step.clone()),
            Command::SetState { key, .. } => reserved_keys([key]),
            Command::Transact(transaction) => {
                reserved_keys(transaction.writes.iter().map(|write| &write.key))
            }
            _ => Vec::new(),
        }
    }

    /// Returns `None` if the audit leaves the command out. `duplicate` is the run that answered a start.
    pub(crate) fn audit(&self, state: &State, duplicate: Option<RunId>) -> Option<AccessFact> {
        let Description { target, operation, is_frequent, .. } = self.describe();
        let names = match self {
            Command::Repository(command) if state.has(RuleChange::ProtectionsNeedRecentSignIn) => {
                environment_change(command)
            }
            _ if state.rules() >= Rules::V5 => self.changed_names(),
            _ => Vec::new(),
        };
        let operation =
            operation.filter(|_| !is_frequent || !names.is_empty() || state.access().audit_all)?;
        let subject = match target {
            Target::Cluster => Subject::Cluster,
            Target::Run(run) => Subject::Run(duplicate.unwrap_or(run)),
            Target::Named { first, more: 0 } => Subject::Named(shortened(&first.to_string())),
            Target::Named { first, more } => Subject::Named(shortened(&format!("{first} and {more} more"))),
        };
        if let Command::DecideShown(decision) = self {
            return Some(AccessFact::Decided(operation, subject, decision.digest.clone()));
        }
        Some(match names.is_empty() {
            true => AccessFact::Did(operation, subject),
            false => AccessFact::Changed(operation, subject, names),
        })
    }
}

/// The name of the environment, and then each new setting, such as `approvers=ann,bob`.
fn environment_change(command: &RepositoryCommand) -> Vec<Text> {
    match command {
        RepositoryCommand::SetEnvironment { environment, change, .. } => {
            let ProtectionChange { branches, tags, approvers, workers, audience, after } = change;
            let settings = [
                ("branches", branches.as_deref()),
                ("tags", tags.as_deref()),
                ("approvers", approvers.as_deref()),
                ("workers", workers.as_ref().map(slice::from_ref)),
                ("audience", audience.as_ref().map(slice::from_ref)),
                ("after", after.as_deref()),
            ];
            let shown = settings.into_iter().filter_map(|(name, values)| {
                let values = Vec::from_iter(values?.iter().map(|value| &**value));
                Some(shortened(&format!("{name}={}", values.join(","))))
            });
            [environment.clone()].into_iter().chain(shown).collect()
        }
        RepositoryCommand::ReleaseEnvironment { environment, .. } => {
            vec![environment.clone(), "held=false".into()]
        }
        RepositoryCommand::RemoveEnvironment { environment, .. } => vec![environment.clone()],
        _ => Vec::new(),
    }
}

/// Selects the keys in which the cluster keeps its own data, such as budgets.
pub(crate) fn reserved_keys<'a>(keys: impl IntoIterator<Item = &'a StateKey>) -> Vec<Text> {
    keys.into_iter().map(StateKey::as_str).filter(|key| key.starts_with("orc.")).map(Text::from).collect()
}

pub(crate) fn shortened(text: &str) -> Text {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into()
}

//! The abilities of `orc worker`. A worker offers each as a label, and the steps that need it demand that label.
//!
//! Labels are compared for equality, and stored workflows keep their demands. A new ability is therefore a new
//! row, and never a higher value.

/// Says why a worker takes no new tasks.
pub const UNFIT_LABEL: &str = "orc.unfit";
/// Says when a worker exits by itself: after one `job`, or when it is `idle`.
pub const EXIT_LABEL: &str = "orc.exit";
/// The worker's version of git, such as `2.47.3`, or `none`.
pub const GIT_LABEL: &str = "orc.git";
/// The APIs of models for which the worker has a key, such as `anthropic,openai`, or `none`.
pub const MODELS_LABEL: &str = "orc.models";
/// A hash of the worker's folder for workspaces. Workers with the same one can give a job the same path.
pub const PATHS_LABEL: &str = "orc.paths";
/// The type of the message that asks a worker to try its key for Claude Code.
pub const KEY_MESSAGE: &str = "orc.tryKey";
/// The field of a setup that holds the stored artifacts of a repeated step.
pub const RESTORED_FIELD: &str = "restored";

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ability {
    /// The name of the label.
    pub label: &'static str,
    /// The value of the label.
    pub value: &'static str,
    /// The fields of a task's setup that other workers would ignore.
    pub fields: &'static [&'static str],
    /// Completes the sentence "no worker that offers this action".
    pub advice: &'static str,
}

macro_rules! abilities {
    ($($name:ident $label:literal = $value:literal $fields:tt $advice:literal;)*) => {
        $(#[doc = concat!("The worker ", $advice, ".")]
        pub const $name: Ability = Ability { label: $label, value: $value, fields: &$fields, advice: $advice };)*
        /// The whole table.
        pub const ALL: &[Ability] = &[$($name),*];
    };
}

abilities! {
    SETUP "orc.setup" = "1" ["artifacts", "files", "cache", "services"]
        "supports workspaces, files and variables (a current `orc worker` does)";
    // A worker replaces the value with the id of its disk.
    DISK "orc.disk" = "*" [] "supports workspaces, files and variables (a current `orc worker` does)";
    SCRIPT "orc.script" = "2" ["mergeStreams"] "knows all fields of this script (a current `orc worker` does)";
    MASKS "orc.masks" = "1" [] "knows `::add-mask::` and `$ORC_SUMMARY` (a current `orc worker` does)";
    CACHE "orc.cache" = "2" [] "supports this form of `cache` (a current `orc worker` does)";
    CHECKOUT "orc.checkout" = "1" ["checkout", "confined"] "checks out commits (a current `orc worker` with git does)";
    MERGE "orc.checkout.merge" = "1" [] "checks out merges (a current `orc worker` with git does)";
    REVIEW "orc.review" = "1" [] "runs reviews (a current `orc worker` with git does)";
    REPO_ONTO "orc.repo.onto" = "1" [] "moves a landing's commit onto another one (a current `orc worker --allow repo` does)";
    REPORTS "orc.reports" = "1" ["reports"] "reads test reports (a current `orc worker` does)";
    STRICT_REPORTS "orc.reports.strict" = "1" ["strictReports"]
        "fails a step for its test report (a current `orc worker` does)";
    AGENT "orc.agent" = "2" [] "knows all fields of this agent (a current `orc worker` does)";
    ONTO "orc.agent.onto" = "1" [] "knows `change.onto` (a current `orc worker --allow agent` does)";
    BUDGET "orc.budget" = "1" [] "keeps to budgets (a current `orc worker --allow agent` does)";
    CHECKPOINT "orc.checkpoint" = "1" [] "restores checkpoints (a current `orc worker` does)";
    JOB "orc.job" = "1" ["restored"] "continues jobs (a current `orc worker` does)";
    SEAL "orc.seal" = "1" [] "restores the seals of jobs (a current `orc worker` does)";
    CONTAINER "orc.container" = "true" ["container"] "can start containers (`orc worker --allow run,container`)";
    GPU "orc.gpu" = "true" [] "gives GPUs to containers (`orc worker --allow container --container-gpus`)";
    SANDBOX "orc.sandbox" = "true" ["sandbox"]
        "can start a sandbox (install bubblewrap; `orc worker --allow run --require-sandbox` tests it)";
    CONTAINER_SANDBOX "orc.container.sandbox" = "true" []
        "makes a sandbox of a container (a current `orc worker` does)";
    SERVICES "orc.services" = "1" ["serviceGroups"] "supports this form of `services` (a current `orc worker` does)";
    SERVICE_CONTAINERS "orc.services.containers" = "true" []
        "can start services with an `image` (a current `orc worker --allow run,container`)";
    TOOLS "orc.tools" = "true" ["tools"]
        "can install `tools` (put micromamba 2.9 or newer on its PATH, and start `orc worker` again)";
    FORKS "orc.forks" = "true" [] "accepts forks (`orc worker --allow-forks` sets orc.forks=true)";
    // A worker that offers `agent` or accepts forks has this unless it sets it to `false`.
    AGENT_COMMITS "orc.agent.commits" = "true" []
        "tests the commits of agents (`orc worker --allow agent,run` does, and so does one with `--allow-forks`)";
    // A worker has these two unless it sets them to `false`.
    HOST "orc.host" = "true" [] "runs scripts without an `image` (`orc worker --allow run`)";
    HOST_AGENTS "orc.host.agents" = "true" [] "runs agents without a `sandbox` (remove `--require-sandbox`)";
}

/// Completes the sentence "no worker that offers this action" for the label of an ability or a provider.
#[must_use]
pub fn advice(label: &str) -> Option<String> {
    Some(match label.strip_prefix("orc.provider.") {
        Some("claude-code") => "has the provider `claude-code` (`orc worker --allow agent`)".to_owned(),
        Some(name) => format!("has the provider `{name}` (`orc worker --agent {name}=COMMAND`)"),
        None => Ability::of_label(label)?.advice.to_owned(),
    })
}

impl Ability {
    /// Finds the ability that has this label.
    #[must_use]
    pub fn of_label(label: &str) -> Option<Ability> {
        ALL.iter().copied().find(|ability| ability.label == label)
    }

    /// Finds the ability that a field of a task's setup needs.
    #[must_use]
    pub fn of_field(field: &str) -> Option<Ability> {
        ALL.iter().copied().find(|ability| ability.fields.contains(&field))
    }

    /// Whether a pool of current workers needs a setting or a program for this label.
    #[must_use]
    pub fn selects_pool(label: &str) -> bool {
        Ability::of_label(label)
            .is_none_or(|ability| [CONTAINER, GPU, SANDBOX, TOOLS, FORKS, AGENT_COMMITS].contains(&ability))
    }

    /// The name and the value of the label.
    #[must_use]
    pub fn pair<T: From<&'static str>>(self) -> (T, T) {
        (self.label.into(), self.value.into())
    }
}

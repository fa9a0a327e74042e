//! Versions of the state machine's rules. A log entry must have the same result in every release. During an
//! upgrade, nodes run different releases, and an upgraded node may replay the end of its log. A changed rule
//! therefore applies only after the log entry that raises the version.

use serde::{Deserialize, Serialize};

use crate::state::{Meta, State};

/// A version of the rules. Each release also implements all older versions. Add new variants only at the end.
/// An unknown version then causes a decoding error in an older release, and cannot be mistaken for a known
/// version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Rules {
    /// The rules of the first release. Newer commands and events are never written under this version.
    V0,
    /// Conditions, cleanup, groups and limits behave as described in `docs/reference/workflow-file.md`.
    V1,
    /// When a run is retried, the workflows that it called also continue from their failed steps.
    V2,
    /// Adds the forms of pipelines: workspaces, artifacts, blocks, loops, joins, rate limits and fairness.
    V3,
    /// Adds access control: tokens, callers, the audit, stored secrets, `permissions` and `selfApproval`.
    V4,
    /// Stores the facts that older versions infer from a text, an id or a duration.
    V5,
    /// Has the changes that [`RuleChange`] lists.
    V6,
    /// Has the changes that [`RuleChange`] lists from `NoVerdictIsTyped` on.
    V7,
}

/// The changes from version 6 on. Code asks for a change by its name, with [`State::has`]. Each comment is the note
/// for `docs/operations/upgrade.md`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuleChange {
    /// A job keeps its slot between its steps, and a draining worker finishes it.
    WorkersFinishJobs,
    /// A job with a checkout starts again from its commit after a loss or a retry.
    JobsStartAgain,
    /// An interrupted deployment, or step with `effects`, ends with `OUTCOME_UNKNOWN` unless it sets `retry`.
    EffectsAreNotRepeated,
    /// An attempt that fails with `WORKER_UNFIT` or `DISK_FULL` does not count towards `retry.limit`.
    WorkerFaultsAreNoVerdict,
    /// `!`, `?`, `[]` and `{}` mean in the patterns of environments and trusted tags what they mean in triggers.
    RefPatternsHaveOneSyntax,
    /// A repository learns its id on the host. Another repository at its address then gets no runs and no secrets.
    RepositoriesHaveIds,
    /// The summaries of scripts are cut before the outputs of a `foreach` exceed their limit.
    SummariesOfItemsAreCut,
    /// An unapproved commit of a fork gets one run for its approval. Its files get their own runs afterwards.
    ForksAreReadAfterApproval,
    /// A deployment needs a ref that still has its commit, and only a person moves an environment back.
    DeploymentsFollowHistory,
    /// A restored cluster asks before each deployment, until an operator releases the environment.
    RestoresHoldDeployments,
    /// The run of a deployment stores who approved it, for its identity tokens.
    DeploymentsKeepApprover,
    /// A restored cluster ends the pending statuses of the runs that began after its backup.
    RestoresEndLostStatuses,
    /// A restored cluster skips the past times of schedules whose workflows have agents or `effects`.
    RestoresSkipCostlySchedules,
    /// A restored cluster pauses a run before it repeats [`LostWork`](crate::LostWork).
    RestoresPauseRepeats,
    /// Deleting a branch or tag cancels its runs.
    DeletedRefsCancelRuns,
    /// A run that no worker can take leaves the queue of its branch.
    BlockedRunsLeaveQueues,
    /// A run with the event `manual` sets no status. "Skipped" is stored until the host has it.
    StatusesStandForPushes,
    /// New files are compressed, and equal ones are stored once. Caches are evicted by last use, and for other files.
    FilesAreCompressed,
    /// Each ref has a row of its own.
    HeadsHaveRows,
    /// Task logs are compressed, on the nodes and in their bundles.
    LogsAreCompressed,
    /// The limit of unsent statuses drops none of the newest commit of a ref.
    HeadsKeepStatuses,
    /// A branch or pull request keeps the results of its newest commit.
    HeadsHaveChecks,
    /// A masked value in an output or a variable stays hidden in the whole run.
    RunsKeepMasks,
    /// A block with an `environment` is no deployment if all its steps are skipped.
    SkippedBlocksDeployNothing,
    /// An attempt that fails with `MODEL_BUSY` does not count towards `retry.limit`, and continues after a pause.
    BusyModelsAreAwaited,
    /// Runs, steps and budgets record that their cost includes a guess.
    GuessesAreMarked,
    /// A worker that runs agents also takes the sandboxed tests of their commits.
    AgentWorkersTestCommits,
    /// `repo.merge` and `repo.land` wait for statuses and reviews until their `timeout`, and hold no slot meanwhile.
    /// The leader can end such a pause early.
    MergesWaitWithoutSlot,
    /// The triggers `review` and `comment` run a file of the default branch on a pull request.
    PullRequestsGetReviews,
    /// Repositories take turns, and each has limits. A fork's priority and time limits are capped.
    RepositoriesHaveShares,
    /// A report says whether its attempt waits or its worker was unfit, and each cause has its own limit. No error code
    /// overrides a permanent error. A task that has lost two workers runs beside no other such task.
    NoVerdictIsTyped,
    /// An attempt outlasts the session of its worker. Work with effects holds its group until its end is certain.
    AbsentWorkersAreAwaited,
    /// A new leader lets workers and clients report before their time limits expire.
    OutagesExpireNothing,
    /// Versions of state keys and numbers of messages jump after a restore.
    RestoresSkipNumbers,
    /// The oldest signal wins a join, retries keep signals, and an event reports each signal that no step took.
    SignalsAreKept,
    /// A change of an environment, a secret or the access needs a sign-in of the last hour. The audit names the environment.
    ProtectionsNeedRecentSignIn,
    /// The `timeout` of a block does not run while its scripts only wait for a worker.
    BlocksAwaitSlots,
    /// Another ref deploys a commit that lacks the deployed one only for a person, unless the default branch has it.
    SideLinesNeedConsent,
    /// A deployment that still waits for its first worker is compared with its ref again when that ref changes.
    WaitingDeploymentsFollowTheirRef,
    /// A run with a list in `git.changed` does not deploy after another ref or a rollback.
    ChangesFollowEnvironments,
    /// The status of a commit is sent again when one of its refs is deleted, or one of its pull requests is closed.
    RemovedRefsStopCounting,
    /// The runs of a repository's file are numbered.
    RunsHaveNumbers,
    /// A job stores seals, and starts again from the last one with new results. Jobs on older workers keep their record.
    JobsAreSealed,
    /// The session of an item with a key belongs to that key, and not to the item's position.
    SessionsFollowKeys,
    /// A landing keeps its ledger in a comment, and the trigger `failure` knows the host's own workflows.
    LandingsKnowTheHost,
    /// An issue waits for its blockers, obeys `/orc stop` and its label, and keeps its figures. `repo.plan` needs this.
    IssuesAreSteered,
    /// A component with the label `orc.pool` gets a claim for each job, and starts a worker for it.
    PoolsClaimJobs,
    /// A step counts as retried only if an attempt has failed, and not after a loss or a new start of its job.
    LossesAreNoRetries,
    /// A retry is refused if it could repeat the effects of another retry of the same work.
    RetriesAreLinked,
}

impl RuleChange {
    fn since(self) -> Rules {
        match self {
            RuleChange::WorkersFinishJobs
            | RuleChange::JobsStartAgain
            | RuleChange::EffectsAreNotRepeated
            | RuleChange::WorkerFaultsAreNoVerdict
            | RuleChange::RefPatternsHaveOneSyntax
            | RuleChange::RepositoriesHaveIds
            | RuleChange::SummariesOfItemsAreCut
            | RuleChange::ForksAreReadAfterApproval
            | RuleChange::DeploymentsFollowHistory
            | RuleChange::RestoresHoldDeployments
            | RuleChange::DeploymentsKeepApprover
            | RuleChange::RestoresEndLostStatuses
            | RuleChange::RestoresSkipCostlySchedules
            | RuleChange::RestoresPauseRepeats
            | RuleChange::DeletedRefsCancelRuns
            | RuleChange::BlockedRunsLeaveQueues
            | RuleChange::StatusesStandForPushes
            | RuleChange::FilesAreCompressed
            | RuleChange::HeadsHaveRows
            | RuleChange::LogsAreCompressed
            | RuleChange::RepositoriesHaveShares
            | RuleChange::HeadsKeepStatuses
            | RuleChange::HeadsHaveChecks
            | RuleChange::BusyModelsAreAwaited
            | RuleChange::GuessesAreMarked
            | RuleChange::AgentWorkersTestCommits
            | RuleChange::MergesWaitWithoutSlot
            | RuleChange::SkippedBlocksDeployNothing
            | RuleChange::PullRequestsGetReviews
            | RuleChange::RunsKeepMasks => Rules::V6,
            RuleChange::NoVerdictIsTyped
            | RuleChange::AbsentWorkersAreAwaited
            | RuleChange::PoolsClaimJobs
            | RuleChange::LossesAreNoRetries
            | RuleChange::RetriesAreLinked
            | RuleChange::OutagesExpireNothing
            | RuleChange::RestoresSkipNumbers
            | RuleChange::SignalsAreKept
            | RuleChange::ProtectionsNeedRecentSignIn
            | RuleChange::BlocksAwaitSlots
            | RuleChange::SideLinesNeedConsent
            | RuleChange::WaitingDeploymentsFollowTheirRef
            | RuleChange::ChangesFollowEnvironments
            | RuleChange::RemovedRefsStopCounting
            | RuleChange::RunsHaveNumbers
            | RuleChange::JobsAreSealed
            | RuleChange::SessionsFollowKeys
            | RuleChange::IssuesAreSteered
            | RuleChange::LandingsKnowTheHost => Rules::V7,
        }
    }
}

impl Rules {
    /// The newest version that this program knows.
    pub const LATEST: Rules = Rules::V7;

    const ALL: [Rules; 8] =
        [Rules::V0, Rules::V1, Rules::V2, Rules::V3, Rules::V4, Rules::V5, Rules::V6, Rules::V7];

    pub fn has(self, change: RuleChange) -> bool {
        self >= change.since()
    }

    /// The version number, as shown to users and stored in the state.
    pub fn number(self) -> u32 {
        self as u32
    }

    /// Returns the version with this number, or `None` if this release does not support it.
    pub fn numbered(number: u32) -> Option<Rules> {
        Rules::ALL.into_iter().find(|rules| rules.number() == number)
    }
}

impl State {
    pub fn has(&self, change: RuleChange) -> bool {
        self.rules().has(change)
    }

    /// The rules that apply now.
    pub fn rules(&self) -> Rules {
        self.meta.rules()
    }
}

impl Meta {
    pub(crate) fn rules(&self) -> Rules {
        Rules::numbered(self.version).expect("a state with unknown rules is not opened")
    }
}

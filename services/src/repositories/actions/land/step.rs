//! The steps from which a decision chooses.

use orc_domain::{RoundCause, RunId, WaitsOn};
use orc_internal::{
    commit_order::CommitOrder,
    git_host::{MergeMethod, Thread},
};

/// `Err` has a step that comes first: the read of a missing fact, a chore, or the end of a call that cannot go on.
pub(super) type Decided<T = Act> = Result<T, Step>;

#[derive(Debug)]
pub(super) enum Step {
    Read(Query),
    Chore(Chore),
    /// Only an act takes over the ledger of its decision.
    Act(Act),
}

/// Names a field of [`Known`](super::facts::Known), which explains it.
#[derive(Debug)]
pub(super) enum Query {
    Ancestry {
        sha: String,
        ancestor: String,
    },
    Checks(String),
    /// Like `Checks`, but a list that is too long counts as empty.
    TargetChecks(String),
    Tests(String),
    Parents(String),
    Failures,
    Publishable,
    Settled,
    WorkerMovesCommits,
    Expected(Expected),
    Discussion(Discussion),
    Queue(Queue),
    Aftermath(Aftermath),
}

/// The reads that tell which checks a head needs.
#[derive(Debug)]
pub(super) enum Expected {
    Absent,
    Namesakes,
    Required,
    Waivers,
    HidesChecks,
}

#[derive(Debug)]
pub(super) enum Discussion {
    Talk,
    Authors,
    Objector,
    Progress,
    ReviewAgent,
    Block,
    CommandEdited,
    CommanderWrites,
}

#[derive(Debug)]
pub(super) enum Queue {
    Place,
    Tests,
    StillOpen,
    Rules,
    TipNow,
    Live(RunId),
    Behind,
}

/// The reads after a merge.
#[derive(Debug)]
pub(super) enum Aftermath {
    Push(String),
    Veto,
    Failure,
}

/// Work that can be repeated, and that needs no new ledger.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Chore {
    /// Takes the pull request out of the host's queue.
    TakeBack,
    /// Posts the agent's answer of this round.
    Answer(Thread),
    Comment(String),
    /// Answers a person's command.
    Reply(String),
    /// Records the approval of this account in the audit log.
    Audit(String),
    RemoveBranch,
    /// Waits for the landings that may be merging.
    AwaitTurn,
}

/// The first four are followed by another decision, and so is a refused `Open`. The others end the attempt.
#[derive(Debug)]
pub(super) enum Act {
    /// Writes the ledger, with this state for people.
    Save(String),
    /// Asks the host to merge the tip into the branch of a fork.
    UpdateFork,
    HandOver {
        is_train: bool,
    },
    /// `is_waived` tells that the host's only objection is a check that the step ignores.
    Merge {
        method: MergeMethod,
        is_waived: bool,
    },
    /// Asks the worker for a commit. Its next call has the result.
    Order(Box<CommitOrder>),
    /// Pushes the worker's commit unless the branch has it, and opens the pull request.
    Open {
        title: String,
        issue: Option<u64>,
    },
    /// Writes the ledger, which lists the worker's commit, and pushes that commit.
    Push,
    /// Writes the ledger, and tells people this cause of the wait.
    Wait(String, WaitsOn),
    /// Waits without a write, because the facts are in motion.
    Pause(String),
    /// Ends the step with feedback. The agent's next round takes in `onto`.
    GiveBack {
        feedback: String,
        onto: Vec<String>,
        cause: RoundCause,
    },
    End(Ending),
    Fail {
        code: &'static str,
        message: String,
    },
    /// Fails, unless the host is only slow to move this pull request to a renamed target.
    WrongTarget(u64),
}

#[derive(Debug)]
pub(super) enum Ending {
    /// No pull request was needed.
    Unopened,
    /// Has the state for people.
    Closed(&'static str),
    /// A person's pull request has left the queue, with this reply.
    Dropped(String),
    /// The host allows no method.
    Refused(String),
    Merged(String),
    /// An objection or a push has arrived during the merge.
    Unapproved {
        commit: String,
        message: String,
    },
}

impl Act {
    /// A wait that ends without a person.
    pub(super) fn wait(cause: impl Into<String>) -> Act {
        Act::Wait(cause.into(), WaitsOn::Machines)
    }
}

impl From<Act> for Step {
    fn from(act: Act) -> Step {
        Step::Act(act)
    }
}

pub(super) fn fail(code: &'static str, message: impl Into<String>) -> Act {
    Act::Fail { code, message: message.into() }
}

pub(super) fn order(order: CommitOrder) -> Act {
    Act::Order(Box::new(order))
}

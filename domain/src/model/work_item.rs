//! What the agents of a repository do: one row for each issue and workflow file. Agents that work on a pull request or
//! a commit have rows too. A row outlasts its runs. It requires [`Rules::V7`](crate::Rules::V7). See decision 120.
//!
//! Each part of a row has one writer:
//!
//! | part | writer |
//! |---|---|
//! | [`Ticket`] | the leader, which reads the tracker. A write names the [version](WorkItem::version) that it has read |
//! | the run and the cost | the rules |
//! | pull requests, rounds, the wait, the [`Plan`] | the current attempt of `repo.land` or `repo.plan` |
//! | [`PlanLink`] | the `repo.plan` of another row |

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    format,
    vec::Vec,
};
use core::fmt;
use serde::{Deserialize, Serialize};

use crate::{
    BudgetTerms, MicroUsd, Priority, RunId, RunStatus, State, TaskId, Text, Timestamp, Token, stored::layout,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkKey {
    pub repo: Text,
    pub subject: WorkSubject,
    pub file: Text,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkSubject {
    Issue(IssueId),
    PullRequest(u64),
    Commit(Text),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IssueId {
    /// The key of a team in Linear. `None` for an issue of the git host.
    pub team: Option<Text>,
    pub number: u64,
}

impl fmt::Display for IssueId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.team {
            Some(team) => write!(formatter, "{team}-{}", self.number),
            None => write!(formatter, "#{}", self.number),
        }
    }
}

impl WorkKey {
    pub fn issue(&self) -> Option<&IssueId> {
        if let WorkSubject::Issue(id) = &self.subject { Some(id) } else { None }
    }

    /// The key of the row. No repository has a space in its name.
    pub fn text(&self) -> Text {
        let WorkKey { repo, subject, file } = self;
        match subject {
            WorkSubject::Issue(id) => format!("{repo} issue {id} {file}"),
            WorkSubject::PullRequest(number) => format!("{repo} pull {number} {file}"),
            WorkSubject::Commit(sha) => format!("{repo} commit {sha} {file}"),
        }
        .into()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkItem {
    pub key: WorkKey,
    /// Counts the changes on which the next ticket depends. It is 0 for a row that does not exist.
    pub version: u64,
    pub created_at: Timestamp,
    /// When a run last began, ended or spent money, or a pull request was merged.
    pub active_at: Timestamp,
    pub ticket: Ticket,
    /// The newest run.
    pub run: Option<WorkRun>,
    /// Those of the newest run and of the runs that it retries.
    pub pulls: Vec<WorkPull>,
    pub rounds: Vec<WorkRound>,
    /// Why the step of the live run waits. `None` while an agent works.
    pub wait: Option<WorkWait>,
    /// The cost of all runs, by model. An unknown model has an empty name.
    pub spent: BTreeMap<Text, MicroUsd>,
    pub has_guess: bool,
    /// The figures of the runs before those of `pulls`.
    pub earlier: Tally,
    /// An agent has got the advice up to this id.
    pub advised_until: u64,
    /// The latest comments that have answered a question, and so are no advice.
    pub answers: BTreeSet<u64>,
    pub plan: Option<Box<Plan>>,
    /// Set for a task of a plan.
    pub link: Option<Box<PlanLink>>,
}

layout! {
    WorkItem;
    fixed: key version created_at active_at ticket [run] pulls rounds wait spent has_guess earlier advised_until answers
        plan link;
}

/// What the leader has read in the tracker, and what people have asked for there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ticket {
    pub title: Text,
    pub url: Text,
    /// A deleted issue counts as closed.
    pub is_closed: bool,
    /// A hash of the text that an agent would get.
    pub digest: Text,
    /// The issue had this text at that time of the tracker's clock.
    pub digest_at: Timestamp,
    /// The tracker's time of the last change that the leader has read.
    pub changed_at: Timestamp,
    /// When the leader first saw `changed_at`. `None` once it has looked for a further change with the same time.
    pub unconfirmed_since: Option<Timestamp>,
    pub priority: Option<Priority>,
    /// The label that wants the work. `None` once it is removed.
    pub label: Option<TicketLabel>,
    pub vouch: Vouch,
    /// Asks for a run. The start of any run clears it.
    pub request: Option<WorkRequest>,
    /// Why the request waits.
    pub hold: Option<WorkHold>,
    /// Completes "It is stopped, because".
    pub stop: Option<Text>,
    pub blockers: Vec<Blocker>,
    /// The names of the dropped blockers that a writer has decided to do without.
    pub waived: BTreeSet<Text>,
    /// The newest handled comment of the issue, under 0, and of each pull request.
    pub heard: BTreeMap<u64, u64>,
    pub advice: Vec<Advice>,
    /// The newest `/orc approve`.
    pub approval: Option<PlanApproval>,
    /// The last [`PlanLink::approval`] that has had its effect.
    pub obeyed: u64,
    /// The id and the text of the comment that explains a hold.
    pub notice: Option<(u64, Text)>,
    /// The stage that the tracker shows, and with how many pull requests.
    pub shown: Option<(WorkStage, usize)>,
    /// The sender of the last `label` that has ended. The work keeps its owner when the issue is closed.
    pub former_sender: Option<Text>,
}

layout! {
    Ticket;
    fixed: title url is_closed digest digest_at changed_at [unconfirmed_since] priority label vouch request hold stop
        blockers waived heard advice approval obeyed notice shown;
    4 since V7: former_sender;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketLabel {
    /// The tracker's id of the event.
    pub id: u64,
    pub name: Text,
    pub sender: Text,
    pub seen_at: Timestamp,
}

/// The text for which a writer has vouched.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Vouch {
    #[default]
    None,
    Digest(Text),
    /// Only writers can edit the issue.
    Any,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkRequest {
    pub sender: Text,
    pub at: Timestamp,
    /// Whether a retry of the last run, with its pull request, is wanted.
    pub resumes: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkHold {
    /// A blocker has not landed yet.
    Blocked,
    /// A blocker was closed without its merge.
    Dropped,
    /// Has the issues on the way from this one back to it.
    Cycle(Vec<Text>),
    /// The file has this many unfinished runs, or issues that come first.
    Limit(u32),
    /// No writer has vouched for the present text.
    Unseen,
    PlanStopped,
    /// The default branch lacks the file or its trigger, or the issue's branch is missing. The text says which.
    Unusable(Text),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blocker {
    /// Such as `#3`, `ENG-3` or `acme/lib#3`.
    pub name: Text,
    /// `None` unless it is an issue of the same tracker.
    pub number: Option<u64>,
    /// Whether it is a link to an issue of another repository or team.
    pub is_foreign: bool,
    pub state: BlockerState,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlockerState {
    Open,
    /// It is closed, but its run has not reported its end.
    Ending,
    /// Has the commits that an agent must start from.
    Landed(Vec<Text>),
    /// It is closed or deleted, and the target is not known to have its change.
    Dropped,
}

/// A writer's comment on the issue that the agent gets with its next round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advice {
    pub id: u64,
    pub author: Text,
    pub body: Text,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanApproval {
    /// The id of the comment.
    pub id: u64,
    pub author: Text,
    /// On the tracker's clock.
    pub at: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkStage {
    Started,
    InReview,
    Done,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkRun {
    pub id: RunId,
    /// The run before it, whose last cost may still arrive.
    pub previous: Option<RunId>,
    /// Whether the file has the step `repo.land`.
    pub lands: bool,
    /// Whether it has that step or `repo.plan`, which give advice to the agent.
    pub takes_advice: bool,
    /// The [`Ticket::digest`] with which the first run of its retries began.
    pub digest: Text,
    pub end: Option<RunStatus>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkPull {
    pub number: u64,
    /// The branch that must get the change. A person can merge the pull request into another one.
    pub target: Text,
    /// Whether the run can land no other change.
    pub is_sole: bool,
    pub has_persons_commit: bool,
    pub is_closed: bool,
    /// The commit of the target that has merged it.
    pub merged_as: Option<Text>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkRound {
    pub note: RoundNote,
    /// `None` for the first round of a change.
    pub cause: Option<RoundCause>,
    pub spent: MicroUsd,
    pub has_changed_nothing: bool,
}

/// What a step knows about the round that has called it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundNote {
    pub id: Text,
    /// Tells the changes of a run apart.
    pub branch: Text,
    /// A hash of the round's result. It is empty for an empty change.
    pub result: Text,
    /// Why the step has asked for a further round.
    pub next: Option<RoundCause>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RoundCause {
    RedTest,
    /// The target or the branch has commits that the change must take in.
    Conflict,
    /// A person has asked for it.
    Review,
    ReviewAgent,
    /// A plan was invalid, or one of its tasks has failed.
    Plan,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkWait {
    pub on: WaitsOn,
    /// A whole sentence.
    pub text: Text,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitsOn {
    /// Tests, a queue, or other issues.
    Machines,
    Reviewer,
    /// The wait does not end until a writer acts.
    Writer,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The issue's text as the planner has got it. It is dropped at the end.
    pub requirement: Text,
    /// In an order in which each task follows its blockers.
    pub tasks: Vec<PlanTask>,
    /// The round whose tasks the tracker has, and the comment that has announced them.
    pub announced: Option<(Text, u64)>,
    /// The last handled [`PlanApproval`].
    pub obeyed: u64,
    /// The result with this feedback may be lost, so it counts as given only in the next round.
    pub given: Option<PlanFeedback>,
    /// The id and a hash of the comment with the table.
    pub table: Option<(u64, Text)>,
    /// The head of the target when all tasks had landed or were dropped.
    pub done_at: Option<Text>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanTask {
    /// The planner's id.
    pub id: Text,
    /// `None` until the tracker has confirmed the issue.
    pub number: Option<u64>,
    /// When the tracker was last asked to create it.
    pub asked_at: Option<Timestamp>,
    /// A hash of the planner's text that the tracker has got. A person's edits stay while it does not change.
    pub written: Text,
    /// The issues that the planner has made its blockers.
    pub after: Vec<u64>,
    /// The last failed run that the planner has heard of.
    pub reported: Option<RunId>,
    /// The change that needs an approval.
    pub change: Option<TaskChange>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskChange {
    Added,
    Rewritten,
    /// It has failed, and the new plan keeps it as it is.
    Repeated,
    Removed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanFeedback {
    /// The number of the round, from 0.
    pub index: u32,
    pub advised_until: u64,
    pub failures: Vec<RunId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanLink {
    pub parent: WorkKey,
    /// The [`Ticket::digest`] that a writer has approved.
    pub approved: Option<Text>,
    /// The newest approval that asks for a run.
    pub approval: Option<PlanApproval>,
    /// The blockers that were dropped before an approval.
    pub waived: BTreeSet<Text>,
    /// The account of the plan's `budget.run`.
    pub budget: Option<BudgetTerms>,
    /// The planner's priority. One of the tracker replaces it.
    pub priority: Option<Priority>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub spent: MicroUsd,
    pub wasted: MicroUsd,
    pub round_count: u32,
    /// The rounds after the first one of each change.
    pub rounds_by_cause: BTreeMap<RoundCause, u32>,
    pub merge_count: u32,
    /// The merges without a person's request or commit.
    pub first_review_count: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkOutcome {
    /// All changes of the run, or all tasks of its plan, are on the target.
    Landed,
    /// A pull request was closed without a merge.
    Unmerged,
    /// The agent has only answered.
    Unchanged,
    /// The file has no landing.
    Completed,
    Failed,
    Stopped,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkCommand {
    /// Has no effect unless the row has this version.
    SetTicket {
        key: WorkKey,
        version: u64,
        ticket: Box<Ticket>,
    },
    /// Has no effect unless this attempt is the current one.
    Report {
        task: TaskId,
        token: Token,
        key: WorkKey,
        change: WorkChange,
    },
    /// Notes the end of a pull request that no step follows any more.
    EndPull {
        key: WorkKey,
        pull: WorkPull,
    },
    NoteAnswer {
        key: WorkKey,
        comment: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkChange {
    Ticket(Box<Ticket>),
    Step(Box<StepNote>),
    Pull(WorkPull),
    Answer(u64),
    Plan(Box<Plan>),
    Link(Box<PlanLink>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepNote {
    /// The top-level run.
    pub run: RunId,
    pub round: RoundNote,
    pub pull: Option<WorkPull>,
    pub wait: Option<WorkWait>,
    pub advised_until: u64,
}

impl WorkItem {
    /// Beyond this number, a repository's oldest finished rows make room.
    pub const COUNT_MAX: usize = 5_000;
    const PULLS_MAX: usize = 200;
    const ROUNDS_MAX: usize = 500;
    const ANSWERS_MAX: usize = 50;

    pub fn new(key: WorkKey, now: Timestamp) -> WorkItem {
        WorkItem {
            key,
            version: 0,
            created_at: now,
            active_at: now,
            ticket: Ticket::default(),
            run: None,
            pulls: Vec::new(),
            rounds: Vec::new(),
            wait: None,
            spent: BTreeMap::new(),
            has_guess: false,
            earlier: Tally::default(),
            advised_until: 0,
            answers: BTreeSet::new(),
            plan: None,
            link: None,
        }
    }

    pub fn live_run(&self) -> Option<RunId> {
        self.run.as_ref().filter(|run| run.end.is_none()).map(|run| run.id)
    }

    /// Whether it has a run, waits for one, or is an open task of a plan.
    pub fn is_unfinished(&self) -> bool {
        self.live_run().is_some()
            || self.ticket.request.is_some()
            || self.link.is_some() && !self.ticket.is_closed
    }

    /// `None` before the end of a run, unless its only change is merged.
    pub fn outcome(&self) -> Option<WorkOutcome> {
        if self.pulls.iter().any(|pull| pull.is_sole && pull.merged_as.is_some()) {
            return Some(WorkOutcome::Landed);
        }
        let run = self.run.as_ref()?;
        Some(match run.end? {
            RunStatus::Cancelled => WorkOutcome::Stopped,
            RunStatus::Completed if self.plan.as_ref().is_some_and(|plan| plan.done_at.is_some()) => {
                WorkOutcome::Landed
            }
            RunStatus::Completed if !run.lands => WorkOutcome::Completed,
            RunStatus::Completed if self.pulls.is_empty() => WorkOutcome::Unchanged,
            RunStatus::Completed if self.pulls.iter().all(|pull| pull.merged_as.is_some()) => {
                WorkOutcome::Landed
            }
            RunStatus::Completed => WorkOutcome::Unmerged,
            _ => WorkOutcome::Failed,
        })
    }

    /// The commits that the work has put on the target.
    pub fn commits(&self) -> impl Iterator<Item = &Text> {
        let of_plan = self.plan.iter().filter_map(|plan| plan.done_at.as_ref());
        self.pulls.iter().filter_map(|pull| pull.merged_as.as_ref()).chain(of_plan)
    }

    /// The advice that no agent has got.
    pub fn open_advice<'a>(&self, ticket: &'a Ticket) -> impl Iterator<Item = &'a Advice> {
        let is_open = |advice: &&Advice| advice.id > self.advised_until && !self.answers.contains(&advice.id);
        ticket.advice.iter().filter(is_open)
    }

    /// The blockers that keep an agent from being paid.
    pub fn obstacles<'a>(&self, ticket: &'a Ticket) -> impl Iterator<Item = &'a Blocker> {
        ticket.blockers.iter().filter(move |blocker| match blocker.state {
            BlockerState::Open | BlockerState::Ending => true,
            BlockerState::Landed(_) => false,
            BlockerState::Dropped => {
                !ticket.waived.contains(&blocker.name)
                    && self.link.as_ref().is_none_or(|link| !link.waived.contains(&blocker.name))
            }
        })
    }

    pub fn cost(&self) -> MicroUsd {
        self.spent.values().fold(0, |sum, amount| sum.saturating_add(*amount))
    }

    /// The figures of all runs. Waste is the cost of a landing that has ended without a merge, or else that of the
    /// rounds that changed nothing.
    pub fn tally(&self) -> Tally {
        let mut tally = Tally { spent: self.cost(), ..self.earlier.clone() };
        let merged = self.pulls.iter().filter(|pull| pull.merged_as.is_some());
        let is_given_up = self.run.as_ref().is_some_and(|run| run.lands && run.end.is_some());
        tally.wasted += if is_given_up && merged.clone().next().is_none() {
            tally.spent.saturating_sub(self.earlier.spent)
        } else {
            self.rounds.iter().filter(|round| round.has_changed_nothing).map(|round| round.spent).sum()
        };
        for round in &self.rounds {
            tally.round_count += 1;
            if let Some(cause) = round.cause {
                *tally.rounds_by_cause.entry(cause).or_default() += 1;
            }
        }
        let has_request = self.rounds.iter().any(|round| round.cause == Some(RoundCause::Review));
        for pull in merged {
            tally.merge_count += 1;
            tally.first_review_count += u32::from(!has_request && !pull.has_persons_commit);
        }
        tally
    }

    /// A node also calls this on a copy, to find out whether a change is news.
    pub fn apply(&mut self, change: &WorkChange) {
        match change {
            WorkChange::Ticket(ticket) => self.ticket = (**ticket).clone(),
            WorkChange::Step(note) => {
                self.note_round(&note.round);
                note.pull.iter().for_each(|pull| self.note_pull(pull));
                self.wait.clone_from(&note.wait);
                self.advised_until = self.advised_until.max(note.advised_until);
            }
            WorkChange::Pull(pull) => self.note_pull(pull),
            WorkChange::Answer(comment) => {
                self.answers.insert(*comment);
                if self.answers.len() > Self::ANSWERS_MAX {
                    self.answers.pop_first();
                }
            }
            WorkChange::Plan(plan) => self.plan = Some(plan.clone()),
            WorkChange::Link(link) => self.link = Some(link.clone()),
        }
    }

    fn note_pull(&mut self, pull: &WorkPull) {
        let has_room = self.pulls.len() < Self::PULLS_MAX;
        let are_all_merged = self.pulls.iter().all(|known| known.merged_as.is_some());
        match self.pulls.iter_mut().find(|known| known.number == pull.number) {
            Some(known) => {
                known.has_persons_commit |= pull.has_persons_commit;
                known.merged_as = known.merged_as.take().or_else(|| pull.merged_as.clone());
                known.is_closed = pull.is_closed || known.merged_as.is_some();
            }
            // An unmerged one always gets a place, so that the issue does not count as done.
            None if has_room || are_all_merged => {
                self.pulls.push(pull.clone());
            }
            None => {}
        }
    }

    fn note_round(&mut self, note: &RoundNote) {
        if let Some(known) = self.rounds.iter_mut().find(|known| known.note.id == note.id) {
            known.note.next = note.next.or(known.note.next);
        } else if self.rounds.len() < Self::ROUNDS_MAX {
            let last = self.rounds.iter().rfind(|known| known.note.branch == note.branch);
            let counted = self.rounds.iter().map(|round| round.spent).sum::<MicroUsd>() + self.earlier.spent;
            let round = WorkRound {
                note: note.clone(),
                cause: last.and_then(|last| last.note.next),
                spent: self.cost().saturating_sub(counted),
                has_changed_nothing: last.map_or("", |last| &*last.note.result) == &*note.result,
            };
            self.rounds.push(round);
        }
    }
}

impl State {
    pub fn work_item(&self, key: &WorkKey) -> Option<&WorkItem> {
        self.work_items.get(&key.text())
    }

    pub fn work_items_of<'s>(&'s self, repo: &str) -> impl Iterator<Item = &'s WorkItem> + use<'s> {
        self.work_items_from(format!("{repo} ").into())
    }

    /// One for each file that has worked on the issue.
    pub fn work_items_of_issue<'s>(
        &'s self,
        repo: &str,
        id: &IssueId,
    ) -> impl Iterator<Item = &'s WorkItem> + use<'s> {
        self.work_items_from(format!("{repo} issue {id} ").into())
    }

    fn work_items_from(&self, first: Text) -> impl Iterator<Item = &WorkItem> {
        let rows = self.work_items.range(first.clone()..);
        rows.take_while(move |(key, _)| key.starts_with(&*first)).map(|(_, item)| item)
    }
}

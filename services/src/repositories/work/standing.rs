//! Says where the work on an issue stands, and who has to act. The comments, the plan's table and the API all use this.

use std::{collections::BTreeMap, iter::successors};

use orc_api::questions::Question;
use orc_domain::{
    BlockerState, OpenQuestion, RunId, State, Ticket, WaitsOn, WorkHold, WorkItem, WorkOutcome,
};

use crate::repositories::comment_text::COMMAND;

const NAMES_MAX: usize = 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::repositories) struct Standing {
    pub(in crate::repositories) phase: &'static str,
    /// Whole sentences.
    pub(in crate::repositories) reason: String,
    pub(in crate::repositories) actor: Option<Actor>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::repositories) enum Actor {
    /// Any writer but the token's account.
    Reviewer,
    Writer,
    /// An approver of the cluster.
    Approver,
}

/// What a run waits for in the cluster.
#[derive(Clone, Copy)]
enum Decision {
    Question,
    Budget,
    Approval,
}

/// Reads the standings of one state.
pub(in crate::repositories) struct Standings<'a> {
    state: &'a State,
    /// By the top-level run.
    decisions: BTreeMap<RunId, Decision>,
}

impl Actor {
    pub(in crate::repositories) fn name(self) -> &'static str {
        match self {
            Actor::Reviewer => "reviewer",
            Actor::Writer => "writer",
            Actor::Approver => "approver",
        }
    }
}

/// Whether a writer can answer on the issue. Permissions, forms and budgets need an approver of the cluster.
pub(in crate::repositories) fn takes_reply(open: &OpenQuestion) -> bool {
    let request: serde_json::Value =
        orc_internal::json_text::parse_stored(open.request.as_str()).unwrap_or_default();
    let is_plain = request["kind"] == Question::KIND_DEFAULT && request["form"].is_null();
    is_plain && open.approvers.is_empty() && open.self_approval && open.budget.is_none()
}

impl<'a> Standings<'a> {
    pub(in crate::repositories) fn new(state: &'a State) -> Standings<'a> {
        let decision = |(id, step)| {
            let run = state.runs.get(&id)?;
            let top = successors(Some(run), |run| state.runs.get(&run.parent.as_ref()?.run)).last()?;
            let kind = match run.steps.get(usize::from(step)).and_then(|step| step.open_questions().next()) {
                Some((_, open)) if open.budget.is_some() => Decision::Budget,
                Some((_, open)) if takes_reply(open) => Decision::Question,
                _ => Decision::Approval,
            };
            Some((top.id, kind))
        };
        Standings { state, decisions: state.approvals_with_commit().filter_map(decision).collect() }
    }

    pub(in crate::repositories) fn of(&self, item: &WorkItem) -> Standing {
        match (item.live_run(), &item.ticket) {
            (_, ticket @ Ticket { request: Some(_), .. }) => of_request(item, ticket),
            (Some(run), Ticket { stop: None, .. }) => self.of_live(item, run),
            _ => self.of_idle(item),
        }
    }

    fn of_live(&self, item: &WorkItem, run: RunId) -> Standing {
        let (phase, reason, actor) = match (self.decisions.get(&run), &item.wait) {
            (Some(Decision::Question), _) => ("asking", "The agent has a question.", Some(Actor::Writer)),
            (Some(Decision::Budget), _) => ("asking", "A budget is used up.", Some(Actor::Approver)),
            (Some(Decision::Approval), _) => {
                ("asking", "The run waits for an approval.", Some(Actor::Approver))
            }
            (None, None) => ("working", "The agent is at work, or waits for a worker.", None),
            (None, Some(wait)) => match wait.on {
                WaitsOn::Machines if item.plan.is_some() => ("planned", &*wait.text, None),
                WaitsOn::Machines => ("landing", &*wait.text, None),
                WaitsOn::Reviewer if item.plan.is_some() => ("review", &*wait.text, Some(Actor::Writer)),
                WaitsOn::Reviewer => ("review", &*wait.text, Some(Actor::Reviewer)),
                WaitsOn::Writer => ("stuck", &*wait.text, Some(Actor::Writer)),
            },
        };
        Standing { phase, reason: reason.to_owned(), actor }
    }

    fn of_idle(&self, item: &WorkItem) -> Standing {
        let (ticket, again) = (&item.ticket, format!("`{COMMAND} retry` continues it"));
        let parent = item.link.as_ref().and_then(|link| self.state.work_item(&link.parent));
        let is_planned = parent.is_some_and(|parent| parent.live_run().is_some());
        // The work of a plan is not over until a writer has ended it.
        let is_wanted = ticket.label.is_some() || is_planned || item.pulls.iter().any(|pull| !pull.is_closed);
        let writer = is_wanted.then_some(Actor::Writer);
        let (phase, reason, actor) = match (item.outcome(), &ticket.stop) {
            (Some(WorkOutcome::Landed), _) => ("landed", "All changes are merged.".to_owned(), None),
            _ if ticket.is_closed => {
                ("dropped", "The issue is closed without a merge of this work.".to_owned(), None)
            }
            (_, Some(cause)) => {
                let way = if ticket.label.is_some() || item.key.issue().is_none() {
                    again
                } else if item.key.issue().is_some_and(|id| id.team.is_some()) {
                    // Linear's history lacks a label that returns within minutes.
                    format!("Add its label, and comment `{COMMAND} retry` if that starts nothing")
                } else {
                    "Its label starts it".to_owned()
                };
                (
                    "stopped",
                    format!("The work is stopped, because {cause}. {way}."),
                    is_planned.then_some(Actor::Writer),
                )
            }
            // Closing the issue has ended its label and its request.
            (None, None) if ticket.label.is_none() && ticket.former_sender.is_some() => (
                "stopped",
                format!("The issue was closed and opened again. {again}."),
                is_planned.then_some(Actor::Writer),
            ),
            (None, None) => ("proposed", "The task waits for the approval of its plan.".to_owned(), None),
            (Some(WorkOutcome::Stopped), _) => {
                ("stopped", format!("The run was cancelled. {again}."), is_planned.then_some(Actor::Writer))
            }
            (Some(WorkOutcome::Completed), _) => ("completed", "The run has completed.".to_owned(), None),
            (Some(WorkOutcome::Unchanged), _) => (
                "unchanged",
                format!(
                    "The agent has answered, and has changed nothing. Reply with `{COMMAND} TEXT`, or close the issue."
                ),
                writer,
            ),
            (Some(WorkOutcome::Unmerged), _) => (
                "unmerged",
                format!("A pull request was closed without a merge. `{COMMAND} retry` starts a new run."),
                writer.filter(|_| !is_planned),
            ),
            (Some(WorkOutcome::Failed), _) => {
                ("failed", format!("The run has failed. {again}."), writer.filter(|_| !is_planned))
            }
        };
        Standing { phase, reason, actor }
    }
}

pub(in crate::repositories) fn of_request(item: &WorkItem, ticket: &Ticket) -> Standing {
    let (phase, reason) = match &ticket.hold {
        None => ("queued", "The work is about to start.".to_owned()),
        Some(WorkHold::Limit(limit)) => {
            ("queued", format!("The issue waits for its turn, because its file has the limit {limit}."))
        }
        Some(WorkHold::Blocked | WorkHold::Dropped) => {
            let (on, cause) =
                obstacle(item, ticket).unwrap_or((WaitsOn::Machines, "it has a blocker".to_owned()));
            (
                if on == WaitsOn::Writer { "stuck" } else { "blocked" },
                format!("No agent starts yet, because {cause}."),
            )
        }
        Some(WorkHold::PlanStopped) => {
            ("blocked", "The task waits, because its plan is stopped, closed or blocked.".to_owned())
        }
        Some(WorkHold::Cycle(path)) => (
            "stuck",
            format!("These issues block each other: {}. Remove one of the links.", path.join(" → ")),
        ),
        Some(WorkHold::Unusable(cause)) => ("stuck", format!("No agent can start, because {cause}.")),
        Some(WorkHold::Unseen) => {
            let parent = item.link.as_ref().and_then(|link| link.parent.issue());
            let other =
                parent.map(|parent| format!(", or `{COMMAND} approve` on {parent}")).unwrap_or_default();
            (
                "stuck",
                format!(
                    "No writer has confirmed the present text of the issue. Read it, and comment `{COMMAND} start`{other}."
                ),
            )
        }
    };
    Standing { phase, reason, actor: (phase == "stuck").then_some(Actor::Writer) }
}

/// Describes the blockers that keep an agent from being paid. The text follows "because".
pub(in crate::repositories) fn obstacle(item: &WorkItem, ticket: &Ticket) -> Option<(WaitsOn, String)> {
    let names = |is_dropped: bool| {
        let all =
            item.obstacles(ticket).filter(|blocker| (blocker.state == BlockerState::Dropped) == is_dropped);
        let all: Vec<&str> = all.map(|blocker| &*blocker.name).collect();
        let more = if all.len() > NAMES_MAX { " and others" } else { "" };
        (!all.is_empty()).then(|| format!("{}{more}", all[..all.len().min(NAMES_MAX)].join(", ")))
    };
    Some(match names(true) {
        Some(names) => (
            WaitsOn::Writer,
            format!(
                "the blocker {names} is closed or out of reach, and no merge of it is known to be on the target. To go on without it, comment `{COMMAND} start`"
            ),
        ),
        None => (WaitsOn::Machines, format!("the issue waits for {}", names(false)?)),
    })
}

/// Like [`obstacle`], for the tasks of this requirement. Only a plan at work keeps its blockers up to date.
pub(in crate::repositories) fn obstacle_of_plan(parent: &WorkItem) -> Option<(WaitsOn, String)> {
    let (on, cause) = obstacle(parent, &parent.ticket).filter(|_| parent.live_run().is_some())?;
    let id = parent.key.issue()?;
    // The cause for a writer ends with a command.
    let place = if on == WaitsOn::Writer { format!(" on {id}") } else { String::new() };
    Some((on, format!("its requirement {id} is blocked: {cause}{place}")))
}

/// The account that has last asked for the work, and so is the first to ask about it.
pub(in crate::repositories) fn owner(item: &WorkItem) -> Option<&str> {
    let approver = item.link.as_ref().map(|link| link.approval.as_ref().map(|approval| &*approval.author));
    let sender = item.ticket.label.as_ref().map(|label| &*label.sender);
    approver.unwrap_or_else(|| sender.or(item.ticket.former_sender.as_deref()))
}

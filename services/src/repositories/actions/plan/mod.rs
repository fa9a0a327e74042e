//! `repo.plan` keeps the tasks of a plan in the tracker until they have landed, or until its planner gets feedback. See
//! decision 122.
//!
//! # One attempt
//!
//! An attempt knows nothing of earlier ones but the [`Plan`] in the row of its issue, which it stores after each write to
//! the tracker. It goes through these parts, and each can be repeated:
//!
//! 1. `draft` checks the planner's tasks. A mistake goes back as feedback, and creates nothing.
//! 2. `write` creates and edits the issues of a new round, and announces the difference. It sets no label.
//! 3. `approve` handles a writer's `/orc approve`. It stores the hash of each task's text, and then adds the label.
//! 4. A failed task, or a writer's advice, ends the step with feedback.
//! 5. The step ends once each task has landed or is closed. Until then it updates its `table`, and waits without a slot.
//!
//! The step starts no run. The leader starts a task as it starts any issue, and only if the task still has the approved
//! text. So an edit between the approval and the start holds the task, also if a writer has made it.
//!
//! # Example
//!
//! The planner answers `a`, and `b` after `a`. The first attempt creates #2 and #3, and links them. A writer edits #3, and
//! approves. The second attempt labels both. #2 lands, and #3 fails, so a third attempt ends with feedback. The next round
//! rewrites `b`, which voids its approval. After a new one, #3 lands, and the leader closes the issue of the plan.

mod approve;
mod draft;
mod table;
mod visible;
mod write;

#[cfg(any(test, feature = "fuzzing"))]
pub(in crate::repositories) use draft::fuzz_draft;
use orc_api::repo_actions::PLAN;
use orc_domain::{
    Plan, PlanApproval, PlanFeedback, Rights, Role, RoundCause, RoundNote, RunId, State, StepNote, Text,
    WaitsOn, WorkChange, WorkItem, WorkKey, WorkOutcome, WorkWait,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Action, Failed, land::unreadable};
use crate::repositories::{
    comment_text::{COMMAND, cut},
    intake::failures,
    restore::or_empty,
    work::{
        self, issue_facts, plan_text,
        standing::{self, Standing},
    },
};
use draft::Draft;

const REQUIREMENT_BYTES_MAX: usize = 48 << 10;
const CAUSE_BYTES_MAX: usize = 2_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    #[serde(default)]
    tasks: Value,
    label: String,
}

/// One attempt.
struct Planning<'a> {
    action: &'a Action<'a>,
    /// The issue that has the plan, and its row as the attempt has found it.
    number: u64,
    item: WorkItem,
    plan: Plan,
    label: String,
    round: RoundNote,
    /// Counts from 0.
    index: u32,
    advised_until: u64,
}

/// The row and the standing of each task, in the order of the plan.
type Rows = Vec<Option<(WorkItem, Standing)>>;

impl Action<'_> {
    pub(super) async fn plan(&self) -> Result<Value, Failed> {
        let repository = self.cluster.repository(&self.git.repo);
        let granted = Rights::of(self.git, repository.as_deref()).check_named_action(PLAN);
        granted.map_err(|failure| Failed::new(&failure.code, failure.message.to_string()))?;
        let Arguments { tasks, label } = self.arguments()?;
        let number =
            self.own_issue().ok_or_else(|| Failed::invalid("`repo.plan` needs the trigger `issue`"))?;
        let Some(item) = self.work_item().await? else {
            return Err(Failed::invalid(
                "`repo.plan` needs newer rules: run `orc cluster upgrade`, and add the label again",
            ));
        };
        let index =
            self.roles.iter().map(|role| if let Role::Round { index, .. } = role { *index } else { 0 }).sum();
        let (id, result) = (
            self.fingerprint(&json!([self.roles, tasks]).to_string()).into(),
            issue_facts::hash(&[&tasks.to_string()]),
        );
        let mut planning = Planning {
            action: self,
            number,
            plan: item.plan.as_deref().cloned().unwrap_or_default(),
            advised_until: item.advised_until,
            item,
            label,
            round: RoundNote { id, branch: Text::default(), result, next: None },
            index,
        };
        planning.run(tasks).await
    }
}

impl Planning<'_> {
    async fn run(&mut self, tasks: Value) -> Result<Value, Failed> {
        self.begin_round().await?;
        if self.plan.announced.as_ref().is_none_or(|(round, _)| *round != self.round.id) {
            let rows = self.rows().await?;
            let fixed: Vec<&str> = (self.plan.tasks.iter().zip(&rows))
                .filter(|(_, row)| row.as_ref().is_some_and(|(item, _)| is_fixed(item)))
                .map(|(task, _)| &*task.id)
                .collect();
            let prefix = issue_facts::prefix_of(self.action.settings);
            let draft = Draft::read(tasks, &fixed, self.plan.tasks.len(), &prefix);
            match draft.and_then(|draft| self.check_ids(&draft, &rows).map(|()| draft)) {
                Ok(draft) => Box::pin(self.write(&draft)).await?,
                Err(cause) => {
                    let feedback = format!(
                        "The plan is not valid, because {cause}. The tracker is unchanged. Answer with the whole plan again."
                    );
                    return self.give_back(feedback, RoundCause::Plan).await;
                }
            }
        }
        if let Some(approval) = self.due_approval() {
            Box::pin(self.approve(&approval)).await?;
        }
        let rows = self.rows().await?;
        self.show_table(&rows).await?;
        if let Some((feedback, cause)) = Box::pin(self.feedback(&rows)).await? {
            return self.give_back(feedback, cause).await;
        }
        if rows.iter().flatten().all(|(item, _)| has_ended(item)) {
            return Box::pin(self.finish(&rows)).await;
        }
        let needs_approval = self.plan.tasks.iter().zip(&rows).any(|(task, row)| {
            task.change.is_some() && row.as_ref().is_some_and(|(item, _)| !has_ended(item))
        });
        let (on, text) = match standing::obstacle(&self.item, &self.item.ticket) {
            _ if needs_approval => {
                (WaitsOn::Reviewer, format!("The plan waits for a writer's `{COMMAND} approve`."))
            }
            Some((on, cause)) => (on, format!("The plan waits, because {cause}.")),
            None => (WaitsOn::Machines, "The plan waits for its tasks.".to_owned()),
        };
        let wait = WorkWait { on, text: text.into() };
        self.record(Some(wait.clone())).await?;
        Err(self.action.paused(&wait.text.trim_end_matches('.').replacen("The", "the", 1)))
    }

    /// Earlier advice comes first, because the writer who approves may expect a plan that follows it.
    fn due_approval(&self) -> Option<PlanApproval> {
        let approval = self.item.ticket.approval.clone().filter(|approval| approval.id > self.plan.obeyed)?;
        let mut advice = self.item.open_advice(&self.item.ticket);
        let follows_advice = advice.any(|advice| advice.id > self.advised_until && advice.id < approval.id);
        (!follows_advice).then_some(approval)
    }

    /// Only the round after a feedback shows that the planner has got it.
    async fn begin_round(&mut self) -> Result<(), Failed> {
        if let Some(given) = self.plan.given.take().filter(|given| given.index + 1 == self.index) {
            self.advised_until = self.advised_until.max(given.advised_until);
            // This note comes first, because the next one drops the feedback.
            self.record(None).await?;
            let rows = self.rows().await?;
            for (task, row) in self.plan.tasks.iter_mut().zip(rows) {
                let run = row.and_then(|(item, _)| item.run).map(|run| run.id);
                task.reported = run.filter(|run| given.failures.contains(run)).or(task.reported);
            }
        }
        let text = self.action.issue_text().unwrap_or_default();
        let requirement = text.split(plan_text::START).next().unwrap_or_default();
        self.plan.requirement = cut(requirement.trim_end(), REQUIREMENT_BYTES_MAX).into();
        self.save().await
    }

    /// The causes of the failures that the planner has not heard of, and the advice of writers.
    async fn feedback(&mut self, rows: &Rows) -> Result<Option<(String, RoundCause)>, Failed> {
        let (action, mut parts, mut failed) = (self.action, Vec::new(), Vec::<RunId>::new());
        for (task, row) in self.plan.tasks.iter().zip(rows) {
            let Some((item, _)) = row else { continue };
            let is_idle = !item.ticket.is_closed
                && item.ticket.request.is_none()
                && item.ticket.stop.is_none()
                && task.change.is_none();
            let Some(run) =
                item.run.as_ref().map(|run| run.id).filter(|run| is_idle && task.reported != Some(*run))
            else {
                continue;
            };
            let cause = match (item.outcome(), action.cluster.find_run(run).await.map_err(unreadable)?) {
                (Some(WorkOutcome::Unmerged), _) => {
                    "A person has closed its pull request without a merge.".to_owned()
                }
                (Some(WorkOutcome::Failed), Some(found)) => {
                    let about = failures::describe(action.cluster, &found, &item.key.file)
                        .await
                        .map_err(unreadable)?;
                    let [step, code, message] =
                        ["step", "code", "message"].map(|name| about[name].as_str().unwrap_or_default());
                    format!(
                        "Its run has failed at step `{step}` with {code}: {}",
                        cut(message, CAUSE_BYTES_MAX)
                    )
                }
                (Some(WorkOutcome::Failed), None) => "Its run has failed.".to_owned(),
                _ => continue,
            };
            parts.push(format!("The task `{}` has not landed. {cause}", task.id));
            failed.push(run);
        }
        let advice: Vec<_> = self
            .item
            .open_advice(&self.item.ticket)
            .filter(|advice| advice.id > self.advised_until)
            .collect();
        parts
            .extend(advice.iter().map(|advice| format!("{} has commented:\n{}", advice.author, advice.body)));
        if parts.is_empty() {
            return Ok(None);
        }
        let cause = if advice.is_empty() { RoundCause::Plan } else { RoundCause::Review };
        let advised_until = advice.last().map_or(0, |advice| advice.id);
        parts.push(
            plan_text::describe(action.cluster, action.hosts, &action.remote, &self.item.key, &self.plan)
                .await?,
        );
        self.plan.given = Some(PlanFeedback { index: self.index, advised_until, failures: failed });
        Ok(Some((parts.join("\n\n"), cause)))
    }

    async fn give_back(&mut self, feedback: String, cause: RoundCause) -> Result<Value, Failed> {
        self.await_blockers().await?;
        // No round is paid whose plan would be refused.
        Box::pin(self.action.check_publishable()).await?;
        let tip = self.tip().await?;
        self.save().await?;
        self.round.next = Some(cause);
        self.record(None).await?;
        Ok(json!({"done": false, "feedback": feedback, "onto": [tip], "tasks": self.numbers()}))
    }

    /// Pauses the step if the requirement has a blocker, or has just changed.
    async fn await_blockers(&mut self) -> Result<(), Failed> {
        self.action.check_ticket(Some(&self.item), None).await?;
        let Some((on, cause)) = standing::obstacle(&self.item, &self.item.ticket) else { return Ok(()) };
        self.record(Some(WorkWait { on, text: format!("The planner waits, because {cause}.").into() }))
            .await?;
        Err(self.action.paused(&cause))
    }

    /// The plan counts as done only if the target has every merge of its tasks.
    async fn finish(&mut self, rows: &Rows) -> Result<Value, Failed> {
        let action = self.action;
        self.await_blockers().await?;
        let tip = self.tip().await?;
        let (landed, closed): (Vec<&WorkItem>, Vec<&WorkItem>) = rows
            .iter()
            .flatten()
            .map(|(item, _)| item)
            .partition(|item| item.outcome() == Some(WorkOutcome::Landed));
        let mut dropped = Vec::new();
        for &item in &closed {
            let Some(id) = item.key.issue() else { continue };
            let issue = action.hosts.issue(&action.remote, id.number).await?;
            if issue.as_ref().is_some_and(|issue| issue.open) {
                action.deliver_issue(id.number).await?;
                return Err(action.paused(&format!("{id} is open again")));
            }
            if issue.is_none() || !self.is_resolved_otherwise(id.number, &tip).await? {
                dropped.push(item);
            }
        }
        let merges: Vec<(&WorkItem, &Text)> =
            landed.iter().flat_map(|item| item.commits().map(|commit| (*item, commit))).collect();
        for (item, commit) in merges {
            if !action.hosts.contains(&action.remote, &tip, commit).await.map_err(super::unless_lagging)? {
                let name = item.key.issue().map(ToString::to_string).unwrap_or_default();
                let text = format!(
                    "The target lacks {commit:.12}, which has merged {name}. Bring that commit back, or close this issue."
                );
                self.record(Some(WorkWait { on: WaitsOn::Writer, text: text.as_str().into() })).await?;
                return Err(action.paused(&text));
            }
        }
        let landed_count = landed.len() + closed.len() - dropped.len();
        self.announce_end(landed_count, &dropped).await?;
        (self.plan.done_at, self.plan.requirement) =
            ((landed_count > 0).then(|| tip.into()), Text::default());
        self.save().await?;
        self.record(None).await?;
        Ok(json!({"done": true, "feedback": "", "onto": null, "tasks": self.numbers()}))
    }

    /// Whether the target has the work of another file on the task, such as a plan of its own, or else the merge that
    /// has closed it.
    async fn is_resolved_otherwise(&self, number: u64, tip: &str) -> Result<bool, Failed> {
        let Action { hosts, remote, cluster, settings, .. } = self.action;
        let items = work::items_of_issue(cluster, self.item.key.repo.clone(), settings.issue(number)).await;
        let mut commits = work::landed_commits(&items.map_err(unreadable)?);
        if commits.is_empty() {
            commits
                .extend(or_empty(hosts.closing_commits(remote, number).await)?.into_iter().map(Text::from));
        }
        for commit in &commits {
            if !or_empty(hosts.contains(remote, tip, commit).await)? {
                return Ok(false);
            }
        }
        Ok(!commits.is_empty())
    }

    async fn tip(&self) -> Result<String, Failed> {
        let target = self.action.target()?;
        let tip = self.action.head_of(target).await?;
        tip.ok_or_else(|| self.action.paused(&format!("the branch {target} is missing")))
    }

    fn numbers(&self) -> Vec<u64> {
        self.plan.tasks.iter().filter_map(|task| task.number).collect()
    }

    async fn rows(&self) -> Result<Rows, Failed> {
        let (key, plan) = (self.item.key.clone(), self.plan.clone());
        self.action
            .cluster
            .inspect(move |state: &State| plan_text::tasks_of(state, &key, &plan))
            .await
            .map_err(unreadable)
    }

    /// The next write to the tracker relies on this one, so it fails if the attempt was replaced.
    async fn save(&self) -> Result<(), Failed> {
        self.action.report(self.item.key.clone(), WorkChange::Plan(Box::new(self.plan.clone()))).await?;
        self.action.check_wanted()
    }

    async fn record(&self, wait: Option<WorkWait>) -> Result<(), Failed> {
        let Some(run) = self.action.runs.last().map(|top| top.id) else { return Ok(()) };
        let note =
            StepNote { run, round: self.round.clone(), pull: None, wait, advised_until: self.advised_until };
        self.action.report(WorkKey::of(self.action.git), WorkChange::Step(Box::new(note))).await
    }
}

fn has_ended(item: &WorkItem) -> bool {
    item.live_run().is_none()
        && (item.ticket.is_closed
            || item.outcome() == Some(WorkOutcome::Landed) && item.ticket.request.is_none())
}

/// A new plan does not change such a task.
fn is_fixed(item: &WorkItem) -> bool {
    has_ended(item) || item.live_run().is_some()
}

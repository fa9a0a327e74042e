//! The pure rules by which labels, commands and blockers change a ticket.

use std::time::Duration;

use orc_domain::{
    Advice, BlockerState, PlanApproval, Text, Ticket, TicketLabel, Timestamp, Vouch, WorkHold, WorkItem,
    WorkOutcome, WorkRequest,
};
use orc_internal::{
    commit_status::one_line,
    git_host::{Comment, Issue, Thread},
};

use super::{issue_facts, orders::Order};
use crate::repositories::comment_text::{COMMAND, cut};

/// A tracker may date two changes within this time alike.
pub(in crate::repositories) const SAME_DATE_FOR: Duration = Duration::from_millis(1_500);
const TITLE_CHARS_MAX: usize = 200;
const ADVICE_COUNT_MAX: usize = 20;
const ADVICE_BYTES_MAX: usize = 16 << 10;
const PLAN_STOPPED: &str = "its plan is stopped";

/// One change of a ticket in the making.
pub(in crate::repositories) struct Steering<'a> {
    item: &'a WorkItem,
    now: Timestamp,
    pub(in crate::repositories) ticket: Ticket,
    /// Why the live run must be cancelled.
    pub(in crate::repositories) cancel: Option<String>,
    pub(in crate::repositories) replies: Vec<Reply>,
}

pub(in crate::repositories) struct Reply {
    pub(in crate::repositories) thread: Thread,
    /// Each id gets one reply.
    pub(in crate::repositories) id: u64,
    /// `None` asks for the state of the work.
    pub(in crate::repositories) text: Option<String>,
    pub(in crate::repositories) to: String,
}

/// A writer's comment with an order.
pub(in crate::repositories) struct Heard {
    pub(in crate::repositories) thread: Thread,
    pub(in crate::repositories) comment: Comment,
    pub(in crate::repositories) order: Order,
    /// Why the comment may not be paid for. It completes "Nothing has happened, because".
    pub(in crate::repositories) doubt: Option<&'static str>,
}

/// The facts around a ticket that can hold its request.
#[derive(Default)]
pub(in crate::repositories) struct Surroundings {
    pub(in crate::repositories) unusable: Option<Text>,
    pub(in crate::repositories) cycle: Option<Vec<Text>>,
    /// The file's limit, if it leaves no room for this issue.
    pub(in crate::repositories) limit: Option<u32>,
    pub(in crate::repositories) is_plan_stopped: bool,
}

impl<'a> Steering<'a> {
    pub(in crate::repositories) fn new(item: &'a WorkItem, now: Timestamp) -> Steering<'a> {
        let mut ticket = item.ticket.clone();
        ticket.advice = item.open_advice(&item.ticket).cloned().collect();
        Steering { item, now, ticket, cancel: None, replies: Vec::new() }
    }

    /// `None` stands for a deleted issue.
    pub(in crate::repositories) fn observe(&mut self, issue: Option<&Issue>) {
        self.ticket.is_closed = issue.is_none_or(|issue| !issue.open);
        if self.ticket.is_closed {
            self.end_label_if(|_| true);
            self.ticket.request = None;
        }
        let Some(issue) = issue else { return };
        let (ticket, digest, changed_at) =
            (&mut self.ticket, issue_facts::digest(issue), Timestamp(issue.changed_at.0));
        if ticket.changed_at != changed_at {
            ticket.unconfirmed_since = Some(self.now);
        }
        ticket.unconfirmed_since.take_if(|since| self.now >= *since + SAME_DATE_FOR);
        // The table of a plan shows the titles of its tasks in public.
        if !issue.confidential || self.item.link.is_none() {
            ticket.title = one_line(&issue.title, TITLE_CHARS_MAX).into();
        }
        ticket.url = issue.url.as_str().into();
        ticket.priority =
            issue_facts::priority(issue).or(self.item.link.as_ref().and_then(|link| link.priority));
        let is_edited = !ticket.digest.is_empty() && ticket.digest != digest;
        if ticket.digest != digest {
            (ticket.digest, ticket.digest_at) = (digest, changed_at);
        }
        ticket.changed_at = changed_at;
        if let Some(label) = self.end_label_if(|label| !issue.has_label(&label.name)) {
            self.stop(format!("its label `{}` was removed", label.name));
        }
        if let Some(run) = self.working_run().filter(|_| is_edited && issue.open) {
            let text = format!(
                "The agent has the earlier text of this issue. Tell it about a change with `{COMMAND} TEXT`."
            );
            let (thread, id) = (Thread::Issue(issue.number), run.0.as_u64_pair().1);
            self.replies.push(Reply { thread, id, text: Some(text), to: String::new() });
        }
    }

    fn end_label_if(&mut self, has_ended: impl FnOnce(&mut TicketLabel) -> bool) -> Option<TicketLabel> {
        let label = self.ticket.label.take_if(has_ended)?;
        self.ticket.former_sender = Some(label.sender.clone());
        Some(label)
    }

    /// A label that returns replaces the run of the earlier one. That of a plan restarts no stopped task.
    pub(in crate::repositories) fn accept(&mut self, label: TicketLabel, vouch: Vouch, is_of_plan: bool) {
        if self.ticket.label.as_ref().is_some_and(|known| known.id >= label.id) {
            return;
        }
        if !is_of_plan {
            self.stop(format!("its label `{}` was added again", label.name));
            self.ticket.vouch = vouch;
        }
        if !is_of_plan || self.ticket.stop.is_none() && self.item.run.is_none() {
            self.request(&label.sender, false);
        }
        self.ticket.label = Some(label);
    }

    /// `label` is the file's label, if the issue has it. With `/orc start`, the author vouches for `vouch`.
    pub(in crate::repositories) fn obey(&mut self, heard: &Heard, label: Option<&str>, vouch: Vouch) {
        let Comment { id, author, .. } = &heard.comment;
        let text = match (heard.order, heard.doubt) {
            _ if self.item.answers.contains(id) => return,
            (Order::Status, _) => None,
            (Order::Stop, _) => Some(self.obey_stop(author)),
            (_, Some(doubt)) => Some(format!("Nothing has happened, because {doubt}. Write a new comment.")),
            (Order::Merge, _) => Some(format!(
                "To merge an agent's pull request, approve it there, or comment `{COMMAND} merge COMMIT` with at least 12 \
                 digits while its run is active."
            )),
            (Order::Approve, _) => match self.obey_approve(heard) {
                Some(refusal) => Some(refusal),
                None => return,
            },
            (Order::Advice | Order::Retry | Order::Start, _) => Some(self.ask_for_work(heard, label, vouch)),
        };
        self.replies.push(Reply { thread: heard.thread, id: *id, text, to: author.clone() });
    }

    fn obey_stop(&mut self, author: &str) -> String {
        if !self.stop(format!("{author} has asked for that")) {
            return "No agent works on this, so nothing was stopped.".to_owned();
        }
        let tasks = if self.item.plan.is_some() { ", with the tasks of its plan" } else { "" };
        format!("The work is stopped{tasks}. `{COMMAND} retry` continues it.")
    }

    /// Returns the reason of a refusal. Otherwise, the plan's step answers.
    fn obey_approve(&mut self, Heard { thread, comment, .. }: &Heard) -> Option<String> {
        if self.item.plan.is_none() || matches!(thread, Thread::PullRequest(_)) {
            let parent = self.item.link.as_ref().and_then(|link| link.parent.issue());
            let place = parent.map_or_else(|| "the issue that has the plan".to_owned(), ToString::to_string);
            return Some(format!("This command approves a plan. Write it on {place}."));
        }
        if self.working_run().is_none() {
            return Some(format!(
                "The run of this plan has ended. Comment `{COMMAND} retry`, and approve the plan then."
            ));
        }
        let (id, author, at) = (comment.id, comment.author.as_str().into(), Timestamp(comment.at.0));
        self.ticket.approval = Some(PlanApproval { id, author, at });
        None
    }

    /// Handles the orders that may start a run, and returns the reply.
    fn ask_for_work(&mut self, heard: &Heard, label: Option<&str>, vouch: Vouch) -> String {
        let (Comment { author, .. }, is_working) = (&heard.comment, self.working_run().is_some());
        if self.ticket.is_closed || !is_working && self.item.outcome() == Some(WorkOutcome::Landed) {
            return "This work has ended. For a further change, open a new issue.".to_owned();
        }
        if self.item.key.issue().is_some() && !is_working {
            let Some(name) = label else {
                return "The issue lacks the label that starts an agent. Add it.".to_owned();
            };
            let (name, sender) = (name.into(), author.as_str().into());
            self.ticket.label.get_or_insert(TicketLabel { id: 0, name, sender, seen_at: self.now });
        }
        let refusal = match heard.order {
            Order::Advice => self.keep_advice(heard),
            Order::Start => self.release(heard.thread, vouch),
            _ => None,
        };
        let is_advice = heard.order == Order::Advice;
        match refusal {
            Some(refusal) => refusal,
            None if is_working && is_advice => {
                "The agent gets this with its next round, or as the answer to its question.".to_owned()
            }
            None if is_working && heard.order == Order::Retry => {
                "The run is still active, so it needs no retry.".to_owned()
            }
            None if is_working => {
                "The run is active. It goes on without each blocker that was reported as closed before this command.".to_owned()
            }
            None if self.ticket.request.is_some() && is_advice => {
                "The agent gets this when it starts.".to_owned()
            }
            None => {
                let has_context = self.item.plan.is_some() || !self.item.pulls.is_empty();
                let resumes =
                    self.ticket.request.as_ref().map_or(has_context || !is_advice, |known| known.resumes);
                self.request(author, resumes);
                "The work goes on as soon as nothing blocks it.".to_owned()
            }
        }
    }

    /// A landing reads the comments of its pull request itself.
    fn keep_advice(&mut self, Heard { thread, comment, .. }: &Heard) -> Option<String> {
        let reads_advice =
            self.item.plan.is_some() || self.item.run.as_ref().is_some_and(|run| run.takes_advice);
        if self.working_run().is_some() && !reads_advice {
            return Some(
                "The file of this run has no further rounds, so its agent does not get this.".to_owned(),
            );
        }
        if self.ticket.advice.len() >= ADVICE_COUNT_MAX {
            return Some(format!(
                "The agent has {ADVICE_COUNT_MAX} unread comments. Write this one again after its next round."
            ));
        }
        if matches!(thread, Thread::Issue(_)) {
            let (author, body) =
                (comment.author.as_str().into(), cut(comment.body.trim(), ADVICE_BYTES_MAX).into());
            self.ticket.advice.push(Advice { id: comment.id, author, body });
        }
        None
    }

    /// Waives the dropped blockers that the ticket has shown, and vouches for the issue's text.
    fn release(&mut self, thread: Thread, vouch: Vouch) -> Option<String> {
        if matches!(thread, Thread::Issue(_)) {
            if vouch == Vouch::None {
                return Some(
                    "The issue may have changed after this command. Read it, and repeat the command."
                        .to_owned(),
                );
            }
            self.ticket.vouch = vouch;
        }
        let dropped =
            self.item.ticket.blockers.iter().filter(|blocker| blocker.state == BlockerState::Dropped);
        self.ticket.waived.extend(dropped.map(|blocker| blocker.name.clone()));
        None
    }

    /// Adds the requests that no comment has just made.
    pub(in crate::repositories) fn follow_up(&mut self, is_plan_stopped: bool) {
        let Some(label) = self.ticket.label.clone() else { return };
        let is_idle = self.item.live_run().is_none() && self.ticket.stop.is_none();
        let approval = self.item.link.as_ref().and_then(|link| link.approval.as_ref());
        if let Some(approval) = approval.filter(|approval| approval.id > self.ticket.obeyed) {
            self.ticket.obeyed = approval.id;
            if is_idle && self.item.outcome() != Some(WorkOutcome::Landed) {
                self.request(&approval.author, false);
            }
        }
        // A run without a change has ended before its landing could pass the advice on.
        if let Some(Advice { author, .. }) = self.ticket.advice.last().cloned()
            && is_idle
            && self.item.outcome() == Some(WorkOutcome::Unchanged)
        {
            self.request(&author, false);
        }
        if is_plan_stopped && self.working_run().is_some() {
            self.cancel = Some(PLAN_STOPPED.to_owned());
            self.request(&label.sender, true);
        }
    }

    /// Derives the hold. Call it last, when the ticket has its blockers.
    pub(in crate::repositories) fn settle(&mut self, around: Surroundings) {
        let ticket = &mut self.ticket;
        let is_dropped = |name: &Text| {
            ticket.blockers.iter().any(|one| one.name == *name && one.state == BlockerState::Dropped)
        };
        ticket.waived = ticket.waived.iter().filter(|name| is_dropped(name)).cloned().collect();
        let approved = self.item.link.as_ref().and_then(|link| link.approved.as_ref());
        let is_seen = approved == Some(&ticket.digest)
            || [Vouch::Any, Vouch::Digest(ticket.digest.clone())].contains(&ticket.vouch);
        let states: Vec<&BlockerState> = self.item.obstacles(ticket).map(|blocker| &blocker.state).collect();
        ticket.hold = match around {
            _ if ticket.request.is_none() => None,
            Surroundings { is_plan_stopped: true, .. } => Some(WorkHold::PlanStopped),
            Surroundings { unusable: Some(cause), .. } => Some(WorkHold::Unusable(cause)),
            _ if !is_seen => Some(WorkHold::Unseen),
            Surroundings { cycle: Some(path), .. } => Some(WorkHold::Cycle(path)),
            _ if states.contains(&&BlockerState::Dropped) => Some(WorkHold::Dropped),
            _ if !states.is_empty() => Some(WorkHold::Blocked),
            Surroundings { limit, .. } => limit.map(WorkHold::Limit),
        };
    }

    /// The live run, unless it is being cancelled.
    fn working_run(&self) -> Option<orc_domain::RunId> {
        self.item.live_run().filter(|_| self.ticket.stop.is_none() && self.ticket.request.is_none())
    }

    /// Returns false if there is no work to stop.
    fn stop(&mut self, cause: String) -> bool {
        let is_planned = self.item.link.is_some() || self.item.plan.is_some();
        let has_work = self.ticket.request.take().is_some()
            || self.item.live_run().is_some()
            || is_planned && self.item.outcome() != Some(WorkOutcome::Landed);
        if has_work {
            self.ticket.stop = Some(cause.as_str().into());
            self.cancel = self.item.live_run().map(|_| cause);
        }
        has_work
    }

    /// A request keeps its age while it waits.
    fn request(&mut self, sender: &str, resumes: bool) {
        let at = self.ticket.request.as_ref().map_or(self.now, |known| known.at);
        (self.ticket.request, self.ticket.stop) =
            (Some(WorkRequest { sender: sender.into(), at, resumes }), None);
    }
}

#[cfg(test)]
mod tests {
    use orc_domain::{Blocker, IssueId, PlanLink, RunId, RunStatus, WorkKey, WorkRun, WorkSubject};

    use super::*;

    #[test]
    fn work_keeps_its_owner_without_its_label() {
        for script in ["ann labels, runs, closed", "ann labels, runs, label removed, closed"] {
            assert_eq!(super::super::standing::owner(&play(script).0), Some("ann"), "{script}");
        }
    }

    fn after(script: &str) -> String {
        play(script).1
    }

    /// Applies the events of a script to one issue, each with a read of its own. The text says what follows from the last.
    fn play(script: &str) -> (WorkItem, String) {
        let subject = WorkSubject::Issue(IssueId { team: None, number: 7 });
        let key = WorkKey { repo: "shop".into(), subject, file: "issue.yaml".into() };
        let mut item = WorkItem::new(key.clone(), Timestamp(0));
        let mut issue = Issue { number: 7, open: true, ..Issue::default() };
        let (mut result, mut is_plan_stopped) = (String::new(), false);
        for (id, event) in (1..).zip(script.split(", ")) {
            is_plan_stopped = (is_plan_stopped || event == "plan stops") && event != "plan resumes";
            prepare(&mut item, &mut issue, id, event);
            let mut steering = Steering::new(&item, Timestamp(id));
            steering.observe(Some(&issue));
            let vouch = Vouch::Digest(issue_facts::digest(&issue));
            if event.ends_with("labels") {
                let label =
                    TicketLabel { id, name: "agent".into(), sender: "ann".into(), seen_at: Timestamp(0) };
                steering.accept(label, vouch.clone(), event == "plan labels");
            }
            let comment =
                Comment { id, author: "ann".to_owned(), body: event.to_owned(), at: orc_api::Timestamp(0) };
            if let Some(order) = Order::of_comment(&comment) {
                let heard = Heard { thread: Thread::Issue(7), comment, order, doubt: None };
                steering.obey(&heard, issue.labels.first().map(String::as_str), vouch);
                assert_eq!(steering.replies.len(), 1, "{event} has no reply");
            }
            steering.follow_up(is_plan_stopped);
            steering.settle(Surroundings { is_plan_stopped, ..Surroundings::default() });
            let Steering { ticket, cancel, .. } = steering;
            let wish = match (&ticket.request, &ticket.hold) {
                (None, _) => "idle".to_owned(),
                (Some(_), Some(hold)) => format!("{hold:?}"),
                (Some(request), None) => if request.resumes { "resumes" } else { "starts" }.to_owned(),
            };
            result = format!(
                "{}{wish}{}",
                if cancel.is_some() { "cancels, " } else { "" },
                "+".repeat(ticket.advice.len())
            );
            item.ticket = ticket;
        }
        (item, result)
    }

    fn prepare(item: &mut WorkItem, issue: &mut Issue, id: u64, event: &str) {
        let block = |state| vec![Blocker { name: "#3".into(), number: Some(3), is_foreign: false, state }];
        let end = |item: &mut WorkItem, status| item.run.as_mut().unwrap().end = Some(status);
        match event {
            "ann labels" | "plan labels" => issue.labels = vec!["agent".to_owned()],
            "label removed" => issue.labels.clear(),
            "label respelled" => issue.labels = vec!["Agent".to_owned()],
            "on GitHub" => issue.ignores_label_case = true,
            "edited" => issue.body.push('x'),
            "closed" => issue.open = false,
            "blocked" => item.ticket.blockers = block(BlockerState::Open),
            "blocker dropped" => item.ticket.blockers = block(BlockerState::Dropped),
            "blocker landed" => item.ticket.blockers = block(BlockerState::Landed(Vec::new())),
            "planned" | "approved" => {
                let is_approved = event == "approved";
                item.link = Some(Box::new(PlanLink {
                    parent: item.key.clone(),
                    approved: is_approved.then(|| issue_facts::digest(issue)),
                    approval: is_approved.then(|| PlanApproval {
                        id,
                        author: "ann".into(),
                        at: Timestamp(0),
                    }),
                    waived: [].into(),
                    budget: None,
                    priority: None,
                }));
            }
            "runs" => {
                let (id, digest) = (RunId(uuid::Uuid::from_u128(1)), item.ticket.digest.clone());
                item.run =
                    Some(WorkRun { id, previous: None, lands: true, takes_advice: true, digest, end: None });
                (item.ticket.request, item.ticket.stop) = (None, None);
            }
            "fails" => end(item, RunStatus::Failed),
            "ends" => end(item, RunStatus::Cancelled),
            "answers" => end(item, RunStatus::Completed),
            _ => {}
        }
    }

    #[track_caller]
    fn check(table: &[(&str, &str)]) {
        for (script, expected) in table {
            assert_eq!(after(script), *expected, "{script}");
        }
    }

    #[test]
    fn an_issue_starts_when_its_blockers_have_landed_or_are_waived() {
        check(&[
            ("ann labels", "starts"),
            ("blocked, ann labels", "Blocked"),
            ("blocked, ann labels, /orc start", "Blocked"),
            ("blocked, ann labels, blocker landed", "starts"),
            ("blocked, ann labels, blocker dropped", "Dropped"),
            ("blocked, ann labels, blocker dropped, /orc retry", "Dropped"),
            ("blocked, ann labels, blocker dropped, /orc start", "starts"),
            ("blocked, ann labels, /orc start, blocker dropped", "Dropped"),
            ("blocker dropped, ann labels, edited, /orc start, blocked, blocker dropped", "Dropped"),
            ("blocked, ann labels, edited, blocker landed", "Unseen"),
            ("blocked, ann labels, edited, /orc start, blocker landed", "starts"),
            ("blocked, ann labels, closed, blocker landed", "idle"),
        ]);
    }

    #[test]
    fn a_writer_stops_and_resumes_the_work() {
        check(&[
            ("ann labels, runs, /orc stop", "cancels, idle"),
            ("ann labels, runs, label removed", "cancels, idle"),
            ("ann labels, runs, ann labels", "cancels, starts"),
            ("ann labels, runs, /orc stop, /orc retry", "resumes"),
            ("ann labels, runs, /orc retry", "idle"),
            ("ann labels, runs, /orc status", "idle"),
            ("ann labels, runs, fails, /orc retry", "resumes"),
            ("ann labels, runs, label removed, ends, /orc retry", "idle"),
            ("blocked, ann labels, /orc stop, blocker landed", "idle"),
            ("ann labels, runs, /orc Use X", "idle+"),
            ("ann labels, runs, /orc Use X, answers", "starts+"),
            ("ann labels, runs, answers, /orc Blue", "starts+"),
            ("ann labels, runs, answers", "idle"),
        ]);
    }

    #[test]
    fn the_case_of_a_label_counts_only_where_the_tracker_tells_it_apart() {
        check(&[
            ("on GitHub, ann labels, runs, label respelled", "idle"),
            ("ann labels, runs, label respelled", "cancels, idle"),
        ]);
    }

    #[test]
    fn only_the_approved_text_of_a_task_starts() {
        check(&[
            ("planned, plan labels", "Unseen"),
            ("planned, approved", "idle"),
            ("planned, approved, plan labels", "starts"),
            ("planned, approved, edited, plan labels", "Unseen"),
            ("planned, approved, edited, plan labels, approved", "starts"),
            ("planned, /orc stop, approved, plan labels", "idle"),
            ("planned, /orc stop, approved, plan labels, /orc retry", "resumes"),
            ("planned, approved, plan labels, runs, fails", "idle"),
            ("planned, approved, plan labels, runs, fails, approved", "starts"),
            ("planned, approved, plan labels, runs, plan stops", "cancels, PlanStopped"),
            ("planned, approved, plan labels, runs, plan stops, ends, plan resumes", "resumes"),
        ]);
    }
}

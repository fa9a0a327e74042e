//! Reads an issue, and brings the tickets of its work up to date. `work` explains the design.

use std::{sync::Arc, time::Duration};

use orc_domain::{
    BlockerState, Command, IntakeCommand, RuleChange, State, Text, Ticket, TicketLabel, Vouch, WorkCommand,
    WorkItem, WorkKey, WorkOutcome, WorkPull, WorkSubject,
};
use orc_internal::git_host::{Issue, Labeling, Remote, Thread};
use orc_raft::error::ReadError;

use super::{files::WorkflowFile, orders::Unheard, ready, turn::Turn};
use crate::repositories::{
    RepositoryError, deliveries,
    restore::or_empty,
    work::{
        self,
        confidential::hidden_requirement,
        issue_facts,
        orders::Order,
        plan_text, standing,
        steering::{Heard, Steering, Surroundings},
    },
};

/// For this long, a server of the tracker may lack a new issue or label, or a server of the host a new merge.
pub(super) const TRACKER_LAG: Duration = Duration::from_secs(10);

/// A file with the trigger `issue` that pays for an agent. Its runs wait for blockers, and obey commands.
#[derive(Clone)]
pub(super) struct SteeredFile {
    pub(super) path: Text,
    pub(super) label: String,
    pub(super) limit: Option<u32>,
    takes_confidential_issues: bool,
}

/// One look at an issue.
pub(super) struct Visit<'a> {
    pub(super) number: u64,
    /// `None` if it is deleted.
    pub(super) issue: Option<&'a Issue>,
    pub(super) files: &'a [SteeredFile],
    /// The new labels of writers.
    pub(super) added: &'a [&'a Labeling],
    pub(super) depth: Depth,
    /// Whether an answer that may come from a server that lags ends the visit.
    pub(super) is_patient: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// The issue itself has not changed, so its comments are not read.
    Blockers,
    Comments,
    /// A run may follow, so no earlier answer about a blocker counts.
    All,
}

impl SteeredFile {
    /// Without the consent to comments, a waiting issue could neither name its cause nor get a command.
    pub(super) fn all_of(
        files: &[WorkflowFile],
        settings: &orc_domain::RepositorySettings,
    ) -> Arc<[SteeredFile]> {
        let steered = |file: &WorkflowFile| {
            let compiled =
                file.compiled.as_ref().ok().filter(|compiled| compiled.definition.has_agent_work())?;
            Some(SteeredFile {
                path: file.path.clone(),
                label: compiled.triggers.issue_label.clone()?,
                limit: compiled.triggers.issue_limit,
                takes_confidential_issues: compiled.triggers.takes_confidential_issues,
            })
        };
        files.iter().filter(|_| work::takes_commands(settings)).filter_map(steered).collect()
    }
}

impl Turn<'_> {
    pub(super) fn steers(&self) -> bool {
        self.service.cluster.rules().has(RuleChange::IssuesAreSteered)
    }

    /// On GitHub, an unchanged answer for this remote uses no quota.
    pub(super) fn polling(&self) -> Remote {
        Remote { is_polling: true, ..self.remote.clone() }
    }

    pub(super) async fn items_of(&self, number: u64) -> Result<Vec<WorkItem>, ReadError> {
        let id = self.repository.settings.issue(number);
        work::items_of_issue(&self.service.cluster, self.repository.name.clone(), id).await
    }

    /// Looks at an issue outside a delivery. A delivery follows if the answers are in motion.
    pub(super) async fn revisit(
        &mut self,
        number: u64,
        issue: Option<&Issue>,
        depth: Depth,
    ) -> Result<(), RepositoryError> {
        let files = self.pace.interests.steered.clone();
        let visit = Visit { number, issue, files: &files, added: &[], depth, is_patient: true };
        let before = self.items_of(number).await?;
        // Only a delivery cancels the runs of a closed issue, and is sure to visit the tasks of a plan.
        let has_closed =
            issue.is_none_or(|issue| !issue.open) && before.iter().any(|item| !item.ticket.is_closed);
        let holds = |items: &[WorkItem]| items.iter().any(|item| item.plan.is_some() && holds_tasks(item));
        if has_closed
            || !Box::pin(self.visit(&visit)).await?
            || holds(&self.items_of(number).await?) != holds(&before)
        {
            self.deliver_issue(number).await?;
        }
        Ok(())
    }

    pub(super) async fn deliver_issue(&mut self, number: u64) -> Result<(), RepositoryError> {
        if self.is_pending(&self.repository.settings.issue_reference(number)) {
            return Ok(());
        }
        self.send(deliveries::of_issue(&self.repository, number)).await
    }

    /// Returns false if the visit must be repeated.
    pub(super) async fn visit(&mut self, visit: &Visit<'_>) -> Result<bool, RepositoryError> {
        let items = self.items_and_candidates(visit).await?;
        let cursors = || items.iter().filter_map(|item| item.ticket.heard.get(&0).copied());
        let (heard, newest) = (cursors().min(), cursors().max());
        let has_row = items.iter().any(|item| item.version > 0);
        let mut unheard = match visit
            .issue
            .filter(|_| visit.depth != Depth::Blockers && !(items.is_empty() && visit.files.is_empty()))
        {
            Some(issue) => self.unheard(Thread::Issue(issue.number), heard, has_row).await?,
            None => Unheard::default(),
        };
        unheard.known_until = newest;
        if items.is_empty() {
            self.answer_without_work(&unheard, visit.files).await?;
        }
        for (place, item) in items.iter().enumerate() {
            if !Box::pin(self.steer(item, visit, &unheard, place == 0)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The issue's rows, and a new one for each file whose label it has. The one that commands address comes first.
    async fn items_and_candidates(&self, visit: &Visit<'_>) -> Result<Vec<WorkItem>, ReadError> {
        let mut items = self.items_of(visit.number).await?;
        for file in visit.files.iter().filter(|file| label_on(visit, &file.path).is_some()) {
            if items.iter().all(|item| item.key.file != file.path) {
                let subject = WorkSubject::Issue(self.repository.settings.issue(visit.number));
                let key = WorkKey { repo: self.repository.name.clone(), subject, file: file.path.clone() };
                items.push(WorkItem::new(key, self.service.cluster.now()));
            }
        }
        items.sort_by_key(|item| {
            std::cmp::Reverse((
                item.live_run().is_some(),
                label_on(visit, &item.key.file).is_some(),
                item.active_at,
            ))
        });
        Ok(items)
    }

    async fn steer(
        &mut self,
        item: &WorkItem,
        visit: &Visit<'_>,
        unheard: &Unheard,
        is_addressed: bool,
    ) -> Result<bool, RepositoryError> {
        let now = self.service.cluster.now();
        if visit.is_patient && may_lag(item, visit.issue, now) {
            return Ok(false);
        }
        let mut steering = Steering::new(item, now);
        steering.observe(visit.issue);
        if visit.depth == Depth::Blockers {
            // A change that this visit has only dated still needs one that reads the comments.
            (steering.ticket.changed_at, steering.ticket.unconfirmed_since) =
                (item.ticket.changed_at, item.ticket.unconfirmed_since);
        }
        let label = label_on(visit, &item.key.file);
        let cursor = item.ticket.heard.get(&0).copied().or(unheard.known_until);
        if let Some(issue) = visit.issue {
            let labeling = visit.added.iter().find(|new| Some(new.label.as_str()) == label);
            if let Some(labeling) = labeling {
                self.accept(&mut steering, item, issue, labeling).await?;
            }
            // A command from before the label was not meant for its run.
            let is_due = |heard: &Heard| {
                Some(heard.comment.id) > cursor && (is_addressed || heard.order == Order::Stop)
            };
            for heard in unheard
                .orders
                .iter()
                .filter(|heard| is_due(heard) && labeling.is_none_or(|new| heard.comment.at >= new.at))
            {
                let vouch = match heard.order {
                    Order::Start => self.vouch(item, issue, heard.comment.at).await?,
                    _ => Vouch::None,
                };
                steering.obey(heard, label, vouch);
            }
        }
        steering.ticket.heard.extend(cursor.max(unheard.until).map(|id| (0, id)));
        let parent = work::parent_of(&self.service.cluster, item).await?;
        steering.follow_up(parent.as_ref().is_some_and(is_stopped));
        let is_plan_stopped = parent.as_ref().is_some_and(holds_tasks);
        let mut around = Surroundings { is_plan_stopped, ..Surroundings::default() };
        let is_wanted = steering.ticket.request.is_some()
            || item.live_run().is_some()
            || item.link.is_some() && item.run.is_none();
        if let Some(issue) = visit.issue.filter(|issue| issue.open && is_wanted)
            && !Box::pin(self.look_around(item, issue, visit, &mut steering.ticket, &mut around)).await?
        {
            return Ok(false);
        }
        steering.settle(around);
        Box::pin(self.carry_out(item, steering)).await
    }

    /// Reads the blockers into the ticket, and finds the other causes of a hold. Returns false if it must be repeated.
    async fn look_around(
        &mut self,
        item: &WorkItem,
        issue: &Issue,
        visit: &Visit<'_>,
        ticket: &mut Ticket,
        around: &mut Surroundings,
    ) -> Result<bool, RepositoryError> {
        let is_fresh = visit.depth == Depth::All && ticket.request.is_some();
        let Some(blockers) =
            self.read_blockers(issue, &item.ticket.blockers, is_fresh, visit.is_patient).await?
        else {
            return Ok(false);
        };
        ticket.blockers = blockers;
        ticket.blockers.retain(|blocker| !plan_text::is_own_task(item, blocker.number));
        if ticket.request.is_none() {
            return Ok(true);
        }
        let file = visit.files.iter().find(|file| file.path == item.key.file);
        around.unusable = match (file, issue_facts::branch(issue)) {
            (None, _) => Some(
                format!(
                    "the default branch has no valid {} with the trigger `issue` and an agent",
                    item.key.file
                )
                .into(),
            ),
            (Some(_), _) if label_on(visit, &item.key.file).is_none() => {
                Some("the trigger does not match the issue any more".into())
            }
            (Some(_), Some(branch)) if self.tip_for(issue).await?.is_none() => Some(
                format!("the issue names the branch `{branch:.100}`, which is missing or an agent's").into(),
            ),
            (Some(_), _) => {
                Box::pin(hidden_requirement(&self.service.cluster, self.hosts, &self.remote, item))
                    .await?
                    .map(|number| {
                        format!("its requirement #{number} has become confidential: make it public again")
                            .into()
                    })
            }
        };
        let (own, limit) =
            (WorkItem { ticket: ticket.clone(), ..item.clone() }, file.and_then(|file| file.limit));
        let read = move |state: &State| {
            (super::blockers::cycle(state, &own), limit.filter(|limit| !ready::has_room(state, &own, *limit)))
        };
        (around.cycle, around.limit) = self.service.cluster.inspect(read).await?;
        Ok(true)
    }

    async fn accept(
        &self,
        steering: &mut Steering<'_>,
        item: &WorkItem,
        issue: &Issue,
        labeling: &Labeling,
    ) -> Result<(), RepositoryError> {
        // The account that has created a task is the token's.
        let is_of_plan = is_task(item, issue) && labeling.sender == issue.author;
        let vouch = if is_of_plan { Vouch::None } else { self.vouch(item, issue, labeling.at).await? };
        let (name, sender) = (labeling.label.as_str().into(), labeling.sender.as_str().into());
        steering.accept(
            TicketLabel { id: labeling.id, name, sender, seen_at: self.service.cluster.now() },
            vouch,
            is_of_plan,
        );
        Ok(())
    }

    /// What a writer has vouched for at a time of the tracker's clock.
    async fn vouch(
        &self,
        item: &WorkItem,
        issue: &Issue,
        at: orc_api::Timestamp,
    ) -> Result<Vouch, RepositoryError> {
        if !is_task(item, issue) && !self.may_have_strangers_text(issue).await? {
            return Ok(Vouch::Any);
        }
        let digest = issue_facts::digest(issue);
        let was_there = item.ticket.digest == digest && item.ticket.digest_at.0 < at.0;
        Ok(if was_there || !self.hosts.is_edited(&self.remote, issue, at).await? {
            Vouch::Digest(digest)
        } else {
            Vouch::None
        })
    }

    /// In Linear, a guest can edit the issue of a member.
    pub(super) async fn may_have_strangers_text(&self, issue: &Issue) -> Result<bool, RepositoryError> {
        Ok(self.remote.linear.is_some() || !self.hosts.may_write(&self.remote, &issue.author).await?)
    }

    /// Returns false if the row has changed meanwhile.
    pub(super) async fn carry_out(
        &mut self,
        item: &WorkItem,
        steering: Steering<'_>,
    ) -> Result<bool, RepositoryError> {
        let Steering { mut ticket, cancel, replies, .. } = steering;
        let changed = WorkItem { ticket: ticket.clone(), ..item.clone() };
        self.post_replies(&changed, replies).await?;
        // A label that no writer has added leaves no row.
        if item.version == 0 && ticket.label.is_none() {
            return Ok(true);
        }
        self.show_progress(&changed, &mut ticket).await?;
        if ticket != item.ticket {
            let (key, version) = (item.key.clone(), item.version);
            self.send_work(WorkCommand::SetTicket { key, version, ticket: Box::new(ticket.clone()) }).await?;
            if work::item(&self.service.cluster, item.key.clone())
                .await?
                .is_none_or(|stored| stored.ticket != ticket)
            {
                return Ok(false);
            }
        }
        // The end of a run voids a ticket that is not stored yet, so the cancel comes last. Each later visit repeats it.
        if let Some(run) = item.live_run().filter(|_| ticket.stop.is_some() || ticket.request.is_some()) {
            let reason =
                cancel.map(Text::from).or(ticket.stop).unwrap_or_else(|| "its work starts again".into());
            // The run may just have ended.
            self.proposer.propose(Command::CancelRun { run, reason }).await?;
        }
        Ok(true)
    }

    pub(super) async fn send_work(&mut self, command: WorkCommand) -> Result<(), RepositoryError> {
        self.send(IntakeCommand::Work(Box::new(command))).await
    }

    /// Notes the end of the pull requests that no step follows any more.
    pub(super) async fn end_pulls(&mut self, items: Vec<WorkItem>) -> Result<(), RepositoryError> {
        for item in items.into_iter().filter(|item| item.live_run().is_none()) {
            for pull in item.pulls.iter().filter(|pull| !pull.is_closed) {
                let proposal = or_empty(self.hosts.proposal(&self.polling(), pull.number).await.map(Some))?;
                if proposal.as_ref().is_none_or(|proposal| !proposal.is_open) {
                    let on_target = proposal.filter(|proposal| *proposal.request.base == *pull.target);
                    let merged_as = on_target.and_then(|proposal| proposal.merged_as).map(Text::from);
                    let pull = WorkPull { is_closed: true, merged_as, ..pull.clone() };
                    self.send_work(WorkCommand::EndPull { key: item.key.clone(), pull }).await?;
                }
            }
        }
        Ok(())
    }

    /// Looks at the issues that wait for this one, and at the tasks of its plan, if its state is news to them.
    pub(super) async fn visit_followers(
        &mut self,
        number: u64,
        is_open: bool,
        has_news: bool,
    ) -> Result<(), RepositoryError> {
        let (repo, id) = (self.repository.name.clone(), self.repository.settings.issue(number));
        let read = move |state: &State| {
            let follows = |item: &&WorkItem| {
                let mut own = item.ticket.blockers.iter().filter(|blocker| blocker.number == Some(number));
                let is_outdated = own.any(|blocker| match blocker.state {
                    BlockerState::Open => !is_open,
                    BlockerState::Ending | BlockerState::Dropped => is_open || has_news,
                    BlockerState::Landed(_) => is_open,
                });
                let parent = item.link.as_ref().filter(|link| link.parent.issue() == Some(&id));
                let parent = parent.and_then(|link| state.work_item(&link.parent));
                is_outdated || parent.is_some_and(|parent| obeys_parent_late(item, parent))
            };
            let all = state.work_items_of(&repo).filter(|item| item.is_unfinished()).filter(follows);
            all.filter_map(|item| item.key.issue().filter(|own| own.team == id.team))
                .map(|own| own.number)
                .collect::<Vec<u64>>()
        };
        for follower in self.service.cluster.inspect(read).await? {
            let issue = self.hosts.issue(&self.polling(), follower).await?;
            self.revisit(follower, issue.as_ref(), Depth::Blockers).await?;
        }
        Ok(())
    }
}

/// The label of a file, if the issue has it and may start that file.
fn label_on<'a>(visit: &Visit<'a>, path: &str) -> Option<&'a str> {
    let (issue, file) = (visit.issue?, visit.files.iter().find(|file| *file.path == *path)?);
    let matches =
        issue.open && issue.has_label(&file.label) && (file.takes_confidential_issues || !issue.confidential);
    matches.then_some(&file.label)
}

fn is_task(item: &WorkItem, issue: &Issue) -> bool {
    item.link.is_some() || issue_facts::is_task(issue)
}

/// Whether the answer lacks an issue or a label that has only just appeared.
fn may_lag(item: &WorkItem, issue: Option<&Issue>, now: orc_domain::Timestamp) -> bool {
    let new_label = item.ticket.label.as_ref().filter(|label| now.since(label.seen_at) < TRACKER_LAG);
    match issue {
        None => new_label.is_some() || now.since(item.created_at) < TRACKER_LAG,
        Some(issue) => issue.open && new_label.is_some_and(|label| !issue.has_label(&label.name)),
    }
}

/// A plan whose run has failed leaves its approved tasks alone.
fn is_stopped(parent: &WorkItem) -> bool {
    let is_cancelled = parent.outcome() == Some(WorkOutcome::Stopped) && parent.ticket.request.is_none();
    parent.outcome() != Some(WorkOutcome::Landed)
        && (parent.ticket.stop.is_some() || parent.ticket.is_closed || is_cancelled)
}

/// A blocker of the requirement keeps further tasks from starting. Unlike a stop, it cancels none.
fn holds_tasks(parent: &WorkItem) -> bool {
    is_stopped(parent) || standing::obstacle_of_plan(parent).is_some()
}

fn obeys_parent_late(task: &WorkItem, parent: &WorkItem) -> bool {
    let is_held = task.ticket.hold == Some(orc_domain::WorkHold::PlanStopped);
    match task.ticket.request {
        Some(_) => is_held != holds_tasks(parent),
        None => task.live_run().is_some() && is_held != is_stopped(parent),
    }
}

//! Gives the tracker the tasks of a new round. A task loses its approval before its text or its links change, and when
//! the round removes it.

use std::time::Duration;

use orc_domain::{
    PlanLink, PlanTask, TaskChange, Text, WorkChange, WorkItem, WorkKey, WorkOutcome, WorkSubject,
};
use orc_internal::{
    git_host::{HostKind, Issue, NewIssue, Thread},
    skip_marks::JOINER,
};

use super::{
    super::{Failed, land::unreadable, texts::inert},
    Planning, Rows,
    draft::{Draft, DraftTask},
    is_fixed,
    visible::{visible, without_leading_slashes},
};
use crate::repositories::{
    RESTORE_KEY,
    work::{
        issue_facts::{self, BLOCKED_BY, PART_OF},
        plan_text,
    },
};

/// For this long after the time limit of a request, a tracker may still execute it.
const LATE_MAX: Duration = Duration::from_secs(30);
/// How far the tracker's clock may be behind.
const SKEW_MS: u64 = 600_000;
/// After a restore, issues of this age are searched for the tasks of a lost run.
const LOST_FOR_MS: u64 = 30 * 24 * 3_600_000;

impl Planning<'_> {
    /// A planner that numbers its tasks anew would lose the work that gets the id of a fixed task. The error follows
    /// "because".
    pub(super) fn check_ids(&self, Draft(tasks): &Draft, rows: &Rows) -> Result<(), String> {
        let letters = |title: &str| title.to_lowercase().replace(|sign: char| !sign.is_alphanumeric(), "");
        for (known, row) in self.plan.tasks.iter().zip(rows) {
            let Some((item, _)) = row.as_ref().filter(|(item, _)| is_fixed(item)) else { continue };
            let is_other_work = |task: &DraftTask| {
                known.written != self.written(task) && letters(&task.title) != letters(&item.ticket.title)
            };
            if tasks.iter().any(|task| *task.id == *known.id && is_other_work(task)) {
                return Err(format!(
                    "the id `{}` belongs to a task with another title, which does not change any more: leave that \
                     task out, and give other work a new id",
                    known.id
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn write(&mut self, Draft(tasks): &Draft) -> Result<(), Failed> {
        self.action.check_publishable().await?;
        let read_at = self.action.cluster.now();
        let file = self.file_of_tasks().await?;
        let file =
            file.map_err(|cause| Failed::invalid(format!("{cause}: correct that, and retry the run")))?;
        let (recent, mut kept) = (self.recent_issues().await?, Vec::new());
        let unseen = Box::pin(self.confidential_tasks()).await?;
        let stays = |item: &WorkItem| {
            is_fixed(item) || item.key.issue().is_some_and(|id| unseen.contains(&id.number))
        };
        for task in tasks {
            let place = match self.plan.tasks.iter().position(|known| *known.id == *task.id) {
                Some(place) => place,
                None => {
                    self.plan.tasks.push(PlanTask {
                        id: task.id.as_str().into(),
                        change: Some(TaskChange::Added),
                        ..PlanTask::default()
                    });
                    self.plan.tasks.len() - 1
                }
            };
            if self.plan.tasks[place].number.is_none() {
                self.create(place, task, &recent, read_at).await?;
            }
            let task = &self.recognize_repetition(place, task).await?;
            match self.rows().await?.swap_remove(place).map(|(item, _)| item) {
                Some(item)
                    if item.live_run().is_some() && self.plan.tasks[place].written != self.written(task) =>
                {
                    kept.push(place)
                }
                Some(item) if stays(&item) => {}
                item => self.update(place, task, item, &file).await?,
            }
        }
        let rows = self.rows().await?;
        for (known, row) in self.plan.tasks.iter_mut().zip(rows) {
            let is_removed = tasks.iter().all(|task| *task.id != *known.id);
            let Some((item, _)) = row.filter(|(item, _)| is_removed && !stays(item)) else { continue };
            known.change = Some(TaskChange::Removed);
            if let Some(mut link) = item.link {
                link.approved = None;
                self.action.report(item.key, WorkChange::Link(link)).await?;
            }
        }
        let comment = self.announce(&kept).await?;
        self.plan.announced = Some((self.round.id.clone(), comment));
        self.save().await
    }

    /// The planner does not get their texts, so it can neither rewrite nor remove them.
    async fn confidential_tasks(&self) -> Result<Vec<u64>, Failed> {
        let (action, mut found) = (self.action, Vec::new());
        let has_such = action.remote.kind == HostKind::GitLab;
        for number in
            Vec::from_iter(self.plan.tasks.iter().filter_map(|task| task.number.filter(|_| has_such)))
        {
            let issue = action.hosts.issue(&action.remote, number).await?;
            found.extend(issue.is_some_and(|issue| issue.confidential).then_some(number));
        }
        Ok(found)
    }

    /// The file whose trigger has the label. Creates that label if the tracker lacks it. The inner error follows "because".
    pub(super) async fn file_of_tasks(&self) -> Result<Result<Text, String>, Failed> {
        let action = self.action;
        let tip = action
            .head_of(action.default_branch)
            .await?
            .ok_or_else(|| action.paused("the default branch is missing"))?;
        let files = action.files_at(&tip).await?;
        let takes_label = |compiled: &orc_workflow::definition::Compiled| {
            compiled.triggers.issue_label.as_ref() == Some(&self.label)
                && compiled.definition.has_action(orc_api::repo_actions::LAND)
        };
        let paths: Vec<&Text> = files
            .iter()
            .filter(|file| file.compiled.as_ref().is_ok_and(takes_label))
            .map(|file| &file.path)
            .collect();
        let [path] = paths.as_slice() else {
            return Ok(Err(format!(
                "exactly one file of the default branch needs the trigger `issue: {{ label: {} }}` and `repo.land`, but {} have \
                 both",
                self.label,
                paths.len()
            )));
        };
        if !action.hosts.has_label(&action.remote, &self.label).await? {
            action.hosts.create_label(&action.remote, &self.label).await?;
        }
        Ok(Ok((*path).clone()))
    }

    /// The issues among which an earlier attempt, or a run that a restore has lost, may have created a task.
    async fn recent_issues(&self) -> Result<Vec<Issue>, Failed> {
        let action = self.action;
        let is_restored = action.cluster.key(&RESTORE_KEY.parse().expect("the key is valid")).is_some();
        let asked_at = self
            .plan
            .tasks
            .iter()
            .filter(|task| task.number.is_none())
            .filter_map(|task| task.asked_at)
            .min();
        let since = match asked_at {
            _ if is_restored => action.cluster.now().0.saturating_sub(LOST_FOR_MS),
            Some(at) => at.0.saturating_sub(SKEW_MS),
            None => return Ok(Vec::new()),
        };
        let mut all = action.hosts.changed_issues(&action.remote, orc_api::Timestamp(since)).await?;
        all.retain(issue_facts::is_task);
        all.sort_by_key(|issue| issue.number);
        Ok(all)
    }

    async fn create(
        &mut self,
        place: usize,
        task: &DraftTask,
        recent: &[Issue],
        read_at: orc_domain::Timestamp,
    ) -> Result<(), Failed> {
        let (action, marker, now) =
            (self.action, issue_facts::task_marker(self.number, &task.id), self.action.cluster.now());
        for issue in recent.iter().filter(|issue| issue.body.contains(&marker)) {
            if action.place(Thread::Issue(issue.number)).is_insider(&issue.author).await? {
                action.hosts.set_parent(&action.remote, issue.number, self.number).await?;
                self.plan.tasks[place].number = Some(issue.number);
                return self.save().await;
            }
        }
        if self.plan.tasks[place]
            .asked_at
            .is_some_and(|at| read_at < at + (orc_internal::outside::times().answer + LATE_MAX))
        {
            return Err(action.paused(&format!("the tracker may still be creating the task `{}`", task.id)));
        }
        self.plan.tasks[place].asked_at = Some(now);
        self.save().await?;
        let issue = NewIssue {
            key: &task.id,
            title: &inert(&task.title),
            body: &self.body_of(task, &[]),
            parent: self.number,
        };
        let number = action.hosts.create_issue(&action.remote, issue).await?;
        (self.plan.tasks[place].number, self.plan.tasks[place].written) = (Some(number), self.written(task));
        self.save().await
    }

    /// A planner reads the tracker's texts, which people may have edited, and long ones only in part. If it repeats one,
    /// the result has the whole text, and counts as written unless its title or its branch is new.
    async fn recognize_repetition(&mut self, place: usize, task: &DraftTask) -> Result<DraftTask, Failed> {
        let (action, known, mut task) = (self.action, self.plan.tasks[place].clone(), task.clone());
        let Some(number) = known.number.filter(|_| known.written != self.written(&task)) else {
            return Ok(task);
        };
        let Some(issue) = action.hosts.issue(&action.remote, number).await? else { return Ok(task) };
        let whole = plan_text::planners_text(&issue.body, &self.item.key, &known.after);
        if plan_text::is_repetition(&task.body, &whole) {
            task.body = whole;
            if issue.title.replace(JOINER, "") == task.title.trim()
                && issue_facts::branch(&issue).as_deref() == self.branch()
            {
                self.plan.tasks[place].written = self.written(&task);
            }
        }
        Ok(task)
    }

    /// A person's edits stay, unless the planner has changed the same task's text.
    async fn update(
        &mut self,
        place: usize,
        task: &DraftTask,
        item: Option<WorkItem>,
        file: &Text,
    ) -> Result<(), Failed> {
        let (action, known) = (self.action, self.plan.tasks[place].clone());
        let number = known.number.expect("the task is created");
        let number_of = |id: &str| self.plan.tasks.iter().find(|other| *other.id == *id)?.number;
        let after: Vec<u64> = task.after().filter_map(number_of).collect();
        let (has_new_text, has_new_links) = (known.written != self.written(task), known.after != after);
        let old = item.as_ref().and_then(|item| item.link.as_deref());
        let has_failed = item.as_ref().is_some_and(|item| {
            matches!(item.outcome(), Some(WorkOutcome::Failed | WorkOutcome::Unmerged))
                && item.ticket.request.is_none()
                && item.run.as_ref().map(|run| run.id) == known.reported
        });
        self.plan.tasks[place].change = match known.change {
            _ if old.is_none_or(|link| link.approval.is_none()) => Some(TaskChange::Added),
            _ if has_new_text || has_new_links => Some(TaskChange::Rewritten),
            Some(TaskChange::Removed) | None if has_failed => Some(TaskChange::Repeated),
            Some(TaskChange::Removed) => {
                old.is_some_and(|link| link.approved.is_none()).then_some(TaskChange::Rewritten)
            }
            change => change,
        };
        self.save().await?;
        let link = PlanLink {
            parent: self.item.key.clone(),
            approved: old.and_then(|link| link.approved.clone()).filter(|_| !has_new_text && !has_new_links),
            approval: old.and_then(|link| link.approval.clone()),
            waived: old.map(|link| link.waived.clone()).unwrap_or_default(),
            budget: crate::budgets::account_of_run(action.cluster, action.task).await.map_err(unreadable)?,
            priority: task.priority(),
        };
        let subject = WorkSubject::Issue(action.settings.issue(number));
        let key = item.map_or_else(
            || WorkKey { repo: action.git.repo.clone(), subject, file: file.clone() },
            |item| item.key,
        );
        action.report(key, WorkChange::Link(Box::new(link))).await?;
        if has_new_text || has_new_links {
            self.edit(number, has_new_text.then_some(task), &known.after, &after).await?;
            (self.plan.tasks[place].written, self.plan.tasks[place].after) = (self.written(task), after);
            self.save().await?;
        }
        Ok(())
    }

    /// Replaces the text if `task` is given, and the links `old` by `new`. A tracker without links gets a line in the body.
    /// Returns the digests of the issue before and after that.
    pub(super) async fn edit(
        &self,
        number: u64,
        task: Option<&DraftTask>,
        old: &[u64],
        new: &[u64],
    ) -> Result<(Text, Text), Failed> {
        let (action, mut unlinked) = (self.action, Vec::new());
        action.check_wanted()?;
        let Some(mut issue) = action.hosts.issue(&action.remote, number).await? else {
            return Err(
                action.paused(&format!("the tracker does not show {} yet", action.settings.issue(number)))
            );
        };
        for blocker in old.iter().filter(|blocker| !new.contains(blocker)) {
            action.hosts.set_blocker(&action.remote, number, *blocker, false).await?;
        }
        for blocker in new {
            // A link that a person has removed stays away.
            let had_line = issue.body.lines().any(|line| line.trim_end() == self.line_of(*blocker));
            let is_due = had_line || !old.contains(blocker);
            if is_due
                && action.hosts.issue(&action.remote, *blocker).await?.is_some()
                && !action.hosts.set_blocker(&action.remote, number, *blocker, true).await?
            {
                unlinked.push(*blocker);
            }
        }
        let (title, body) = match task {
            Some(task) => (inert(&task.title), self.body_of(task, &unlinked)),
            None => {
                let own: Vec<String> = old.iter().chain(new).map(|blocker| self.line_of(*blocker)).collect();
                let lines = unlinked.iter().map(|blocker| format!("{}\n\n", self.line_of(*blocker)));
                let rest: String = issue
                    .body
                    .split_inclusive('\n')
                    .filter(|line| own.iter().all(|own| own != line.trim_end()))
                    .collect();
                (issue.title.clone(), lines.chain([rest.trim_start().to_owned()]).collect())
            }
        };
        let before = issue_facts::digest(&issue);
        if (&title, body.trim()) != (&issue.title, issue.body.trim()) {
            action.hosts.edit_issue(&action.remote, number, &title, &body).await?;
            (issue.title, issue.body) = (title, body);
        }
        Ok((before, issue_facts::digest(&issue)))
    }

    /// The lines of `orc` come first, where no open code block of the planner can swallow them.
    fn body_of(&self, task: &DraftTask, unlinked: &[u64]) -> String {
        let action = self.action;
        let mut parts: Vec<String> = unlinked.iter().map(|blocker| self.line_of(*blocker)).collect();
        parts.extend(self.branch().map(|name| format!("Branch: `{name}`")));
        parts.push(format!("{PART_OF} {}", action.settings.issue(self.number)));
        let text = visible(&inert(&task.body));
        let is_on_gitlab = action.remote.kind == HostKind::GitLab && action.remote.linear.is_none();
        parts.push(if is_on_gitlab { without_leading_slashes(&text) } else { text });
        parts.push(issue_facts::task_marker(self.number, &task.id));
        parts.join("\n\n")
    }

    fn line_of(&self, blocker: u64) -> String {
        format!("{BLOCKED_BY} {}", self.action.settings.issue(blocker))
    }

    /// Covers the branch, because a later run of the plan may have another one.
    fn written(&self, task: &DraftTask) -> Text {
        let parts: Vec<&str> =
            [task.title.trim(), task.body.trim()].into_iter().chain(self.branch()).collect();
        issue_facts::hash(&parts)
    }

    /// The target of the plan, unless that is the default branch.
    fn branch(&self) -> Option<&str> {
        self.action.target().ok().filter(|target| *target != self.action.default_branch)
    }
}

//! Checks law 14 on what the host and the workers have seen. It uses no logic of the product.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result, ensure};

use super::{
    super::project::SOLUTIONS,
    LABELLED, REQUIREMENT, Start,
    agents::TASKS,
    people::{APPROVE, BLOCKED_BY, EDITED, RETRY, START, STOP},
};
use crate::repositories::{
    forum::WRITERS,
    git::{Id, MAIN},
    issues::Version,
    laws::Laws,
};

/// The longest time from the leader's last look at an issue until a worker has the task, with the faults of the cluster.
const DELAY_MAX: Duration = Duration::from_secs(90);

impl Laws<'_> {
    /// These must hold at every time.
    pub fn check_order(&self) -> Result<()> {
        for start in &self.record.work.starts {
            let Start { issue, at, commit, .. } = start;
            self.is_asked_for(start)
                .and_then(|()| self.follows_blockers(start))
                .and_then(|()| self.has_approved_text(start))
                .map_err(|error| {
                    anyhow::anyhow!(
                        "law 14: issue {issue} started from commit {commit} at {at:?}, but {error}"
                    )
                })?;
        }
        for &(issue, at) in &self.repository.forum.done {
            let tip = self.repository.tips(MAIN, at, at).pop().flatten().context("`main` is missing")?;
            let parts = if issue == REQUIREMENT { self.tasks() } else { vec![issue] };
            let missing: Vec<&u64> = parts.iter().filter(|part| !self.solves(tip, **part)).collect();
            ensure!(
                missing.is_empty(),
                "law 14: issue {issue} was done at {at:?}, but `main` lacked {missing:?}"
            );
        }
        ensure!(self.tasks().len() <= TASKS.len(), "law 14: the plan has the issues {:?}", self.tasks());
        Ok(())
    }

    /// These must hold some time after the faults have ended and the writers have removed each obstacle.
    pub fn check_backlog_ends(&self) -> Result<()> {
        let tip = self.repository.now().refs[MAIN];
        for issue in LABELLED.into_iter().chain(self.tasks()).chain([REQUIREMENT]) {
            let is_open = self.repository.issue(issue).is_some_and(|version| version.issue.open);
            let said = self.repository.forum.comments.iter().rfind(|posted| posted.number == issue);
            ensure!(
                !is_open && (issue == REQUIREMENT || self.solves(tip, issue)),
                "law 14: issue {issue} does not land. Its last comment is {:?}",
                said.map(|posted| &posted.item.body)
            );
        }
        Ok(())
    }

    pub fn blocked_start_count(&self) -> usize {
        self.record.work.starts.iter().filter(|start| !self.lasting_blockers(start).is_empty()).count()
    }

    pub fn edited_start_count(&self) -> usize {
        self.record.work.starts.iter().filter(|start| start.prompt.contains(EDITED)).count()
    }

    fn is_asked_for(&self, start: &Start) -> Result<()> {
        let recent = self.recent(start.issue, start.at);
        let labelled = recent.iter().rfind(|version| version.issue.open && !version.issue.labels.is_empty());
        let labelled = labelled.context("it was closed, or had no label")?;
        let asked_at = [RETRY, START].into_iter().flat_map(|order| self.orders(start.issue, order, start.at));
        // The label of a plan restarts no stopped task.
        let by_writer =
            labelled.labelings.iter().filter(|labeling| WRITERS.contains(&labeling.sender.as_str()));
        let asked_at = asked_at.chain(by_writer.map(|labeling| Duration::from_millis(labeling.id))).max();
        let stopped_at = self.orders(start.issue, STOP, start.at.saturating_sub(DELAY_MAX)).pop();
        ensure!(stopped_at <= asked_at, "a writer had stopped it at {stopped_at:?}");
        Ok(())
    }

    fn follows_blockers(&self, start: &Start) -> Result<()> {
        for blocker in self.lasting_blockers(start) {
            let versions = self.recent(blocker, start.at);
            ensure!(versions.iter().any(|version| !version.issue.open), "its blocker {blocker} was open");
            let is_waived =
                |at: &Duration| self.recent(blocker, *at).iter().any(|version| !version.issue.open);
            ensure!(
                self.solves(start.commit, blocker)
                    || self.orders(start.issue, START, start.at).iter().any(is_waived),
                "that commit lacks its blocker {blocker}"
            );
        }
        Ok(())
    }

    /// The agent of a task must get the edits that the task had at a writer's approval, and no others.
    fn has_approved_text(&self, start: &Start) -> Result<()> {
        if start.issue < REQUIREMENT {
            return Ok(());
        }
        let edits = |text: &str| -> BTreeSet<String> {
            text.lines().filter(|line| line.starts_with(EDITED)).map(str::to_owned).collect()
        };
        let versions = &self.repository.forum.issues[&start.issue];
        let approved = self.orders(REQUIREMENT, APPROVE, start.at).into_iter();
        let mut approved = approved.filter_map(|at| versions.iter().rfind(|version| version.since <= at));
        let got = edits(&start.prompt);
        ensure!(
            approved.any(|version| edits(&version.issue.body) == got),
            "no writer had approved its text with the edits {got:?}"
        );
        Ok(())
    }

    /// The blockers that the issue had whenever the leader may have decided on this start.
    fn lasting_blockers(&self, start: &Start) -> BTreeSet<u64> {
        let labelled =
            self.recent(start.issue, start.at).into_iter().filter(|one| !one.issue.labels.is_empty());
        let blockers = labelled.map(|version| {
            let lines = version.issue.body.lines();
            let named = lines.filter_map(|line| line.strip_prefix(BLOCKED_BY)?.parse().ok());
            named.chain(version.links.iter().copied()).collect::<BTreeSet<u64>>()
        });
        blockers.reduce(|one, other| &one & &other).unwrap_or_default()
    }

    /// The versions of an issue in the last [`DELAY_MAX`] before a time.
    fn recent(&self, issue: u64, at: Duration) -> Vec<&Version> {
        let versions = &self.repository.forum.issues[&issue];
        let first = versions.iter().rposition(|version| version.since + DELAY_MAX <= at).unwrap_or_default();
        versions[first..].iter().take_while(|version| version.since <= at).collect()
    }

    /// The times until `until` at which writers gave this order.
    fn orders(&self, issue: u64, order: &str, until: Duration) -> Vec<Duration> {
        let all = self
            .repository
            .forum
            .comments
            .iter()
            .filter(|posted| posted.number == issue && posted.at <= until);
        all.filter(|posted| posted.item.body == order && WRITERS.contains(&posted.item.author.as_str()))
            .map(|posted| posted.at)
            .collect()
    }

    fn tasks(&self) -> Vec<u64> {
        self.repository.forum.issues.range(REQUIREMENT + 1..).map(|(number, _)| *number).collect()
    }

    fn solves(&self, commit: Id, issue: u64) -> bool {
        self.files(commit).contains_key(&format!("{SOLUTIONS}{issue}"))
    }
}

//! Adds the host's own workflows to a verdict. They are read when a caller asks, and are never stored in the log.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, stream};
use orc_api::{FileVerdictView, HostJobView, VerdictView};
use orc_domain::{HostKind, Repository, State, Text, Timestamp};
use orc_internal::git_host::{HostError, Remote, SentState, WorkflowRun};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::{HostCi, Workflow, checks::Checks, file_name};
use crate::repositories::{
    Repositories,
    intake::schedules::default_sha,
    reference,
    verdicts::{Judged, Verdict},
};

/// A caller waits this long for the host.
const WITHIN: Duration = Duration::from_secs(5);
const REQUESTS_MAX: usize = 8;
/// A badge is public, so its requests must not use up the token's quota.
const CHECKS_KEPT_FOR: Duration = Duration::from_secs(10);
/// A person can disable a workflow without a commit.
const WORKFLOWS_KEPT_FOR: Duration = Duration::from_secs(600);
const ENTRIES_MAX: usize = 10_000;
const JOBS_MAX: usize = 10;
const UNREAD: &str = "The host has not told the results of its own workflows. Ask again later.";
const NO_RESULT: &str = "The host has not started one of its own workflows for this commit, or keeps one status for \
                         several jobs of the same name.";

type Rows = Vec<(Verdict, FileVerdictView)>;

/// The answers of the hosts, by the id of the repository.
#[derive(Default)]
pub(in crate::repositories) struct KnownVerdicts {
    workflows: Mutex<BTreeMap<u64, KnownWorkflows>>,
    /// Also by the ref and its commit.
    rows: Mutex<BTreeMap<(u64, String), KnownRows>>,
}

struct KnownWorkflows {
    /// The commit of the default branch that has them.
    sha: Text,
    read_at: Timestamp,
    all: Arc<[Workflow]>,
}

struct KnownRows {
    read_at: Timestamp,
    rows: Rows,
}

impl Repositories {
    pub(in crate::repositories) async fn add_host_verdicts(
        &self,
        repository: &Repository,
        all: &mut [Judged],
    ) {
        let (Ok(hosts), Ok(remote)) = (self.hosts(), self.remote(repository)) else { return };
        if !matches!(repository.settings.host, HostKind::Gitea | HostKind::GitHub) {
            return;
        }
        let remote = Remote { is_polling: true, ..remote };
        let (ci, deadline) = (HostCi { hosts: &**hosts, remote: &remote }, Instant::now() + WITHIN);
        // After a failure, the last known workflows still tell that a result is missing.
        timeout_at(deadline, self.renew_workflows(ci, repository).boxed()).await.ok();
        let known =
            self.known_verdicts.workflows.lock().get(&repository.id).map(|known| Arc::clone(&known.all));
        let Some(workflows) = known else { return all.iter_mut().for_each(|judged| judged.add_host(None)) };
        if workflows.is_empty() {
            return;
        }
        let mut reads = Vec::new();
        for judged in all {
            let workflows = &workflows;
            let read = async move {
                let rows = timeout_at(deadline, self.rows(ci, repository, workflows, judged)).await;
                judged.add_host(rows.ok().and_then(Result::ok));
            };
            reads.push(read.boxed());
        }
        stream::iter(reads).buffer_unordered(REQUESTS_MAX).count().await;
    }

    async fn renew_workflows(&self, ci: HostCi<'_>, repository: &Repository) -> Option<()> {
        let (row, now) = (repository.clone(), self.cluster.now());
        let sha = self.cluster.inspect(move |state: &State| default_sha(state, &row)).await.ok()??;
        let kept = &self.known_verdicts.workflows;
        let is_known = kept
            .lock()
            .get(&repository.id)
            .is_some_and(|known| known.sha == sha && now < known.read_at + WORKFLOWS_KEPT_FOR);
        if !is_known && ci.hosts.may_poll(ci.remote).await.ok()? {
            let workflows = ci.workflows(&sha, |_| true).await.ok()?;
            let mut kept = kept.lock();
            kept.insert(repository.id, KnownWorkflows { sha, read_at: now, all: workflows.into() });
            if kept.len() > ENTRIES_MAX {
                kept.pop_first();
            }
        }
        Some(())
    }

    async fn rows(
        &self,
        ci: HostCi<'_>,
        repository: &Repository,
        workflows: &[Workflow],
        judged: &Judged,
    ) -> Result<Rows, HostError> {
        let (VerdictView { reference, sha, .. }, now) = (&judged.view, self.cluster.now());
        let (key, kept) = ((repository.id, format!("{reference} {sha}")), &self.known_verdicts.rows);
        if let Some(known) = kept.lock().get(&key).filter(|known| now < known.read_at + CHECKS_KEPT_FOR) {
            return Ok(known.rows.clone());
        }
        if !ci.hosts.may_poll(ci.remote).await? {
            return Err(HostError::Unavailable { message: "the quota is low".to_owned(), retry_after: None });
        }
        let checks = ci.checks(sha, None, &[]).await?;
        let mut rows = rows_of(&checks, workflows, judged, &repository.settings.default_branch);
        let hidden = match &judged.base {
            Some(target) => ci.namesakes_of_requests(workflows, target).await?,
            None => ci.namesakes_of_push(workflows, reference.strip_prefix(reference::BRANCHES)).await?,
        };
        for (verdict, view) in &mut rows {
            if *verdict == Verdict::Passed && hidden.iter().any(|file| file == file_name(&view.file)) {
                (*verdict, view.status) = (Verdict::Unknown, Verdict::Unknown.name().to_owned());
            }
        }
        let mut kept = kept.lock();
        kept.retain(|_, known| now < known.read_at + CHECKS_KEPT_FOR);
        if kept.len() < ENTRIES_MAX {
            kept.insert(key, KnownRows { read_at: now, rows: rows.clone() });
        }
        Ok(rows)
    }
}

/// Only the default branch and its pull requests are known to have these workflows.
fn rows_of(checks: &Checks, workflows: &[Workflow], judged: &Judged, default_branch: &str) -> Rows {
    let branch = judged.view.reference.strip_prefix(reference::BRANCHES);
    let is_expected = |workflow: &Workflow| match branch {
        Some(branch) => branch == default_branch && workflow.file.is_certain_on_push(branch),
        None => {
            judged.base.as_deref() == Some(default_branch)
                && workflow.file.triggers("", default_branch, None).is_certain
        }
    };
    // A schedule or a comment also starts its workflows on the head of a branch.
    let judges = |run: &&WorkflowRun| match branch {
        Some(branch) => run.is_push_to(branch),
        None => run.event == "push" || run.event.starts_with("pull_request"),
    };
    let mut rows = BTreeMap::<&str, (Verdict, FileVerdictView)>::new();
    for run in checks.runs().iter().filter(judges) {
        let path =
            workflows.iter().map(|workflow| workflow.path.as_str()).find(|path| file_name(path) == run.file);
        let row = row_of(checks, run, path.unwrap_or(&run.file));
        if rows.get(run.file.as_str()).is_none_or(|(other, _)| row.0 < *other) {
            rows.insert(&run.file, row);
        }
    }
    for Workflow { path, .. } in workflows.iter().filter(|workflow| is_expected(workflow)) {
        let mut view = FileVerdictView::default();
        (view.file, view.status) = (path.clone(), Verdict::Unknown.name().to_owned());
        rows.entry(file_name(path)).or_insert((Verdict::Unknown, view));
    }
    rows.into_values().collect()
}

fn row_of(checks: &Checks, run: &WorkflowRun, path: &str) -> (Verdict, FileVerdictView) {
    let verdict = match checks.state_of(run) {
        SentState::Green => Verdict::Passed,
        SentState::Red => Verdict::Failed,
        SentState::Pending => Verdict::Running,
        SentState::Cancelled => Verdict::Cancelled,
    };
    let mut view = FileVerdictView::default();
    (view.file, view.url) = (path.to_owned(), run.url.clone());
    view.status = if run.is_skipped { Verdict::Skipped } else { verdict }.name().to_owned();
    for check in checks.failed_jobs(run).take(JOBS_MAX) {
        let mut job = HostJobView::default();
        (job.name, job.url) = (check.name.clone(), check.url.clone());
        view.failed_jobs.push(job);
    }
    (verdict, view)
}

impl Judged {
    /// `None` if the host has not answered.
    fn add_host(&mut self, rows: Option<Rows>) {
        let view = &mut self.view;
        let Some(rows) = rows else {
            if self.verdict > Verdict::Unknown {
                (self.verdict, view.reason) = (Verdict::Unknown, Some(UNREAD.to_owned()));
                view.status = self.verdict.name().to_owned();
            }
            return;
        };
        let Some(worst) = rows.iter().map(|(verdict, _)| *verdict).min() else { return };
        let has_test = rows.iter().any(|(_, row)| row.status != Verdict::Skipped.name());
        if self.has_no_file && has_test {
            (self.verdict, view.reason) = (Verdict::Passed, None);
        }
        if worst < self.verdict {
            (self.verdict, view.reason) = (worst, (worst == Verdict::Unknown).then(|| NO_RESULT.to_owned()));
        }
        view.status = self.verdict.name().to_owned();
        view.files.extend(rows.into_iter().map(|(_, row)| row));
        view.files.sort_by_key(|row| row.status != view.status);
    }
}

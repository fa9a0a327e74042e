//! Finds what is new in a repository: a changed verdict of the default branch, or an approval that waits.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use orc_domain::{Age, Facet, GitEvent, Json, Repository, Run, RunId, RunStatus, Skip, State, StepIx, Work};
use orc_internal::git_host::{Notice, NoticeKind};
use orc_raft::{
    error::ReadError,
    store::{Group, Order, Query},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{render, replica::Cluster};

/// The limit of runs in one search, and of remembered files.
const COUNT_MAX: usize = 200;
/// How many blocks and items of one run are read.
const CHILDREN_MAX: usize = 1_000;
/// Further approvals are announced after earlier ones have ended.
const APPROVALS_MAX: usize = 1_000;
/// A run that fails with one of these codes says nothing about its commit.
pub(crate) const NO_VERDICT: [&str; 4] =
    ["APPROVAL_REJECTED", "APPROVAL_TIMEOUT", "DEPLOYMENT_OUTDATED", "DEPLOYMENT_UNTESTED"];

/// What the receiver of a repository's notifications knows.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Announced {
    verdicts: BTreeMap<String, Verdict>,
    approvals: BTreeSet<String>,
    /// The files whose last notice may or may not have arrived. Their next verdict is announced in any case.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    unconfirmed: BTreeSet<String>,
    /// The file of the notice that is being sent.
    #[serde(skip)]
    sending: Option<String>,
}

/// Newer verdicts are greater. A retry has the age of its original, so it cannot overrule a newer commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Verdict {
    age: Age,
    rev: u64,
    broken: bool,
}

pub(super) struct News {
    /// The newest verdict of each file.
    verdicts: BTreeMap<String, (Verdict, Arc<Run>)>,
    approvals: BTreeMap<String, Approval>,
}

struct Approval {
    top_level: RunId,
    request: Json,
}

pub(super) async fn read(cluster: &Cluster, row: &Repository) -> Result<News, ReadError> {
    let (id, branch) = (row.id, Some(row.settings.default_branch.clone()));
    let is_own = move |run: &Run| {
        run.origin.repository_file().is_some_and(|git| {
            git.repo_id == id
                && git.branch == branch
                && (git.event.is_change() || git.event == GitEvent::Schedule)
        })
    };
    let query = Query {
        order: Order::EndedLast,
        labels: vec![vec![Group::of(&Facet::Label("repo".into(), row.name.clone()))]],
        filter: Arc::new(is_own),
        is_plain: false,
        ..Query::new(COUNT_MAX)
    };
    let (found, _) = cluster.list_runs(query).await?;
    let mut verdicts: BTreeMap<String, (Verdict, Arc<Run>)> = BTreeMap::new();
    for run in found.rows {
        if let Some(age) = original_age(cluster, run.clone()).await?
            && let Some((file, verdict)) = verdict_of(&run, age)
            && verdicts.get(&file).is_none_or(|(known, _)| *known < verdict)
            && (verdict.broken || !has_outdated_step(cluster, run.id).await?)
        {
            verdicts.insert(file, (verdict, run));
        }
    }
    Ok(News { verdicts, approvals: cluster.inspect(move |state| approvals(state, id)).await? })
}

/// A forced rerun has a new age, but still tests its old commit. `None` if the original run is deleted.
async fn original_age(cluster: &Cluster, mut run: Arc<Run>) -> Result<Option<Age>, ReadError> {
    for _ in 0..COUNT_MAX {
        let Some(earlier) = run.earlier else { return Ok(Some(run.age())) };
        let Some(found) = cluster.find_run(earlier.run).await? else { break };
        run = found;
    }
    Ok(None)
}

/// Whether a newer run has replaced a step, which may be the broken one.
async fn has_outdated_step(cluster: &Cluster, id: RunId) -> Result<bool, ReadError> {
    let mut open = vec![id];
    for _ in 0..CHILDREN_MAX {
        let Some(id) = open.pop() else { break };
        let Some(run) = cluster.find_run(id).await? else { continue };
        if run.steps.iter().any(|step| step.skip == Some(Skip::Outdated)) {
            return Ok(true);
        }
        open.extend(cluster.children_of(&run).await?.into_keys());
    }
    Ok(false)
}

fn verdict_of(run: &Run, age: Age) -> Option<(String, Verdict)> {
    let broken = match run.status {
        RunStatus::Completed => false,
        _ if run.error.as_ref().is_some_and(|error| NO_VERDICT.contains(&&*error.code)) => return None,
        RunStatus::Failed | RunStatus::TimedOut => true,
        _ => return None,
    };
    // A schedule may run other steps of its file than a push.
    let git = run.origin.repository_file()?;
    let suffix = if git.event == GitEvent::Schedule { " (schedule)" } else { "" };
    Some((format!("{}{suffix}", git.path), Verdict { age, rev: run.created_rev, broken }))
}

fn approvals(state: &State, repo_id: u64) -> BTreeMap<String, Approval> {
    let describe = |(id, step): (RunId, StepIx)| {
        let run = state.runs.get(&id)?;
        let git = run.origin.git.as_ref().filter(|git| git.repo_id == repo_id)?;
        let progress = run.steps.get(usize::from(step))?;
        let (suffix, request) = match progress.work.as_deref() {
            Some(Work::Approval(request)) => (String::new(), request),
            _ => progress
                .open_questions()
                .next()
                .map(|(number, open)| (format!("-{number}"), &open.request))?,
        };
        let top = std::iter::successors(Some(run), |run| state.runs.get(&run.parent.as_ref()?.run)).last()?;
        // One answer starts all files of a fork's commit.
        let key = if git.needs_approval && !git.may_repeat_work {
            format!("{}@{}", git.reference(), git.sha)
        } else {
            format!("{id}-{step}{suffix}")
        };
        Some((key, Approval { top_level: top.id, request: request.clone() }))
    };
    state.approvals_with_commit().filter_map(describe).collect()
}

impl News {
    /// Returns a notice that `announced` lacks, and enters it there.
    pub(super) async fn next_notice(
        &mut self,
        cluster: &Cluster,
        announced: &mut Announced,
    ) -> Result<Option<Notice>, ReadError> {
        while let Some((file, (verdict, run))) = self.verdicts.pop_first() {
            if let Some(kind) = announced.enter(file, verdict) {
                return Ok(Some(notice(cluster, kind, &run, cause(cluster, &run).await?)));
            }
        }
        announced.approvals.retain(|key| self.approvals.contains_key(key));
        for (key, approval) in &self.approvals {
            if announced.approvals.len() < APPROVALS_MAX
                && let Some(run) = cluster.run(&approval.top_level)
                && announced.approvals.insert(key.clone())
            {
                let request: Value =
                    orc_internal::json_text::parse_stored(approval.request.as_str()).unwrap_or_default();
                let mut prompt = request["prompt"].as_str().map(str::to_owned);
                render::masks::RunMasks::new(&run.masks).hide_in_texts(prompt.as_mut());
                return Ok(Some(notice(cluster, NoticeKind::Approval, &run, prompt)));
            }
        }
        Ok(None)
    }
}

impl Announced {
    /// Records that the receiver has answered the last notice.
    pub(super) fn confirm(&mut self) {
        if let Some(file) = self.sending.take() {
            self.unconfirmed.remove(&file);
        }
    }

    fn enter(&mut self, file: String, verdict: Verdict) -> Option<NoticeKind> {
        let known = self.verdicts.get(&file).copied();
        if known > Some(verdict) {
            return None;
        }
        self.verdicts.insert(file.clone(), verdict);
        if self.verdicts.len() > COUNT_MAX {
            let oldest = self.verdicts.values().min().copied();
            self.verdicts.retain(|_, verdict| Some(*verdict) != oldest);
            self.unconfirmed.retain(|file| self.verdicts.contains_key(file));
        }
        if known.is_some_and(|known| known.broken) == verdict.broken && !self.unconfirmed.contains(&file) {
            return None;
        }
        self.unconfirmed.insert(file.clone());
        self.sending = Some(file);
        Some(if verdict.broken { NoticeKind::Broken } else { NoticeKind::Recovered })
    }
}

/// The failed test or step. The error's message stays out of the chat, because it quotes the log.
async fn cause(cluster: &Cluster, run: &Run) -> Result<Option<String>, ReadError> {
    let Some(error) = &run.error else { return Ok(None) };
    let definition = cluster.find_definition(run.definition).await?;
    let Some(failed) = definition.and_then(|definition| run.highlights(definition.block(run.block)).failed)
    else {
        return Ok(Some(error.code.to_string()));
    };
    let tests = cluster.failed_tests(&failed).await?.and_then(|report| report.headline());
    Ok(Some(format!("{}: {}", failed.path, tests.as_deref().unwrap_or(&error.code))))
}

fn notice(cluster: &Cluster, kind: NoticeKind, run: &Run, detail: Option<String>) -> Notice {
    Notice {
        kind,
        run_id: run.id.to_string(),
        git: render::repository::git(cluster, run).unwrap_or_default(),
        detail,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_changed_verdict_of_the_newest_commit_is_announced() {
        let mut announced = Announced::default();
        let history = [
            ("ci", 1, false, None),
            ("ci", 2, true, Some(NoticeKind::Broken)),
            ("ci", 3, true, None),
            ("docs", 3, false, None),
            ("ci", 2, false, None),
            ("ci", 3, false, Some(NoticeKind::Recovered)),
            ("ci", 1, true, None),
        ];
        for (rev, (file, seq, broken, expected)) in (1..).zip(history) {
            let verdict = Verdict { age: Age { seq, ..Age::default() }, rev, broken };
            assert_eq!(announced.enter(file.to_owned(), verdict), expected, "run {rev}");
            announced.confirm();
            assert_eq!(announced.enter(file.to_owned(), verdict), None);
        }
    }
}

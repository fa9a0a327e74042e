//! Opens the status of a commit when a run is created, and closes it when the host has the result.

use alloc::{collections::BTreeSet, format, vec::Vec};

use crate::{
    Check, CommitStatus, CreateRun, GitEvent, GitOrigin, Head, HostKind, Mark, RuleChange, RunStatus, State,
    StatusMark, StatusRun, Text,
};

/// The limits for one repository. The oldest statuses make room, except the open and red ones of heads. The number of heads and
/// of their files limits those.
const OPEN_MAX: usize = 10_000;
/// A reported status is kept for the case that its commit gets another branch or a tag.
const REPORTED_MAX: usize = 20;
const RUNS_MAX: usize = 32;

pub(super) fn run_created(state: &mut State, create: &CreateRun) {
    let Some(git) = create.origin.repository_file().filter(|_| create.parent.is_none()) else { return };
    let repository = state.repositories.get(&git.repo).filter(|row| git.is_of(row));
    let is_by_hand = git.event == GitEvent::Manual && state.has(RuleChange::StatusesStandForPushes);
    if !git.event.judges_commit()
        || is_by_hand
        || repository.is_none_or(|row| row.settings.host == HostKind::Git)
    {
        return;
    }
    let mut status = without_runs(state, git);
    for key in [CommitStatus::OPEN, CommitStatus::REPORTED].map(|stage| status.key(stage)) {
        status.runs.extend(take(state, &key).into_iter().flat_map(|earlier| earlier.runs));
    }
    status.runs.retain(|other| (&other.branch, &other.tag, other.pr) != (&git.branch, &git.tag, git.pr));
    if status.runs.len() >= RUNS_MAX
        && let Some(least) = (0..RUNS_MAX).min_by_key(|place| status.runs[*place].trust)
    {
        status.runs.remove(least);
    }
    let (branch, tag) = (git.branch.clone(), git.tag.clone());
    status.runs.push(StatusRun {
        run: create.id,
        branch,
        tag,
        pr: git.pr,
        trust: git.trust,
        is_reported: false,
    });
    open(state, status);
}

pub(super) fn marked(state: &mut State, git: &GitOrigin, mark: Mark) {
    if state.repositories.get(&git.repo).is_some_and(|row| row.settings.host == HostKind::Git) {
        return;
    }
    let mark =
        Some(StatusMark { mark, reference: git.branch.clone().or_else(|| git.tag.clone()), pr: git.pr });
    open(state, CommitStatus { mark, ..without_runs(state, git) });
}

fn without_runs(state: &State, git: &GitOrigin) -> CommitStatus {
    CommitStatus {
        repo: git.repo.clone(),
        sha: git.sha.clone(),
        path: git.path.clone(),
        is_of_pull_request: git.pr.is_some(),
        runs: Vec::new(),
        seq: state.meta.seq,
        changed_at: state.meta.now,
        mark: None,
    }
}

fn open(state: &mut State, status: CommitStatus) {
    let repo = status.repo.clone();
    state.statuses.insert(status.key(CommitStatus::OPEN), status);
    let mut oldest = excess(state, CommitStatus::OPEN, &repo, OPEN_MAX);
    if !oldest.is_empty() && state.has(RuleChange::HeadsKeepStatuses) {
        let tips: BTreeSet<&Text> = state.heads_of(&repo, "refs/").map(|(_, head)| &head.sha).collect();
        oldest.retain(|key| state.statuses.get(key).is_some_and(|status| !tips.contains(&status.sha)));
    }
    oldest.iter().for_each(|key| state.statuses.remove(key));
}

pub(super) fn reported(state: &mut State, key: &Text) {
    let Some(mut status) = take(state, key).filter(|status| status.mark.is_none()) else { return };
    status.runs.iter_mut().for_each(|run| run.is_reported = true);
    let mut oldest = excess(state, CommitStatus::REPORTED, &status.repo, REPORTED_MAX - 1);
    if reopens_statuses(state, &status.repo) {
        oldest.retain(|key| state.statuses.get(key).is_some_and(|status| !is_red_at_a_head(state, status)));
    }
    oldest.iter().for_each(|key| state.statuses.remove(key));
    state.statuses.insert(status.key(CommitStatus::REPORTED), status);
}

/// GitLab keeps the statuses of each ref apart.
fn reopens_statuses(state: &State, repo: &Text) -> bool {
    state.has(RuleChange::RemovedRefsStopCounting)
        && state.repositories.get(repo).is_some_and(|row| row.settings.host != HostKind::GitLab)
}

/// The removal of such a head may turn the commit green, however much later it comes.
fn is_red_at_a_head(state: &State, status: &CommitStatus) -> bool {
    let mut heads = status.runs.iter().filter_map(|run| state.head(&status.repo, &run.reference()));
    heads.any(|head| head.sha == status.sha && !has_passed(head, &status.path))
}

fn has_passed(head: &Head, path: &Text) -> bool {
    matches!(head.checks.files.get(path), Some(Check::Ended { status: RunStatus::Completed, .. }))
}

/// Opens the statuses again that a run of the ref may have kept from being green. Precedes the removal of its head.
pub(super) fn ref_removed(state: &mut State, repo: &Text, reference: &str) {
    let Some(head) = state.head(repo, reference).filter(|_| reopens_statuses(state, repo)) else { return };
    let is_affected = |status: &CommitStatus| {
        !has_passed(head, &status.path)
            && status.runs.iter().any(|run| *run.reference() == *reference)
            // An older run of a branch is known only from the host.
            && (status.runs.len() > 1 || !status.is_of_pull_request)
    };
    let rows = [CommitStatus::OPEN, CommitStatus::REPORTED]
        .into_iter()
        .flat_map(|stage| state.statuses_below(format!("{stage}{repo} {} ", head.sha).into()));
    for key in Vec::from_iter(rows.filter(|(_, status)| is_affected(status)).map(|(key, _)| key.clone())) {
        if let Some(status) = take(state, &key) {
            open(state, CommitStatus { seq: state.meta.seq, changed_at: state.meta.now, ..status });
        }
    }
}

pub(super) fn repository_removed(state: &mut State, repo: &str) {
    for stage in [CommitStatus::OPEN, CommitStatus::REPORTED] {
        excess(state, stage, repo, 0).iter().for_each(|key| state.statuses.remove(key));
    }
}

fn take(state: &mut State, key: &Text) -> Option<CommitStatus> {
    let status = state.statuses.get(key)?.clone();
    state.statuses.remove(key);
    Some(status)
}

/// The keys of all statuses but the newest `count_max`.
fn excess(state: &State, stage: &str, repo: &str, count_max: usize) -> Vec<Text> {
    let rows = || state.statuses_below(format!("{stage}{repo} ").into());
    let count = rows().count().saturating_sub(count_max);
    if count == 0 {
        return Vec::new();
    }
    let mut keys: Vec<_> = rows().map(|(key, status)| (status.seq, key)).collect();
    keys.sort();
    keys.into_iter().take(count).map(|(_, key)| key.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Head, Rules};

    #[test]
    fn newer_statuses_do_not_displace_that_of_a_head() {
        for (rules, is_kept) in [(Rules::V5, false), (Rules::LATEST, true)] {
            let mut state = State::default();
            state.meta.version = rules.number();
            let head = Head { sha: "0".into(), ..Head::default() };
            state.heads.insert(Head::key("shop", "refs/heads/main"), head);
            let first = without_runs(&state, &GitOrigin { repo: "shop".into(), ..GitOrigin::default() });
            let status = |number: usize| CommitStatus {
                sha: format!("{number}").into(),
                seq: number as u64,
                ..first.clone()
            };
            let key = |number: usize| status(number).key(CommitStatus::OPEN);
            for number in 0..OPEN_MAX {
                state.statuses.insert(key(number), status(number));
            }
            open(&mut state, status(OPEN_MAX));
            open(&mut state, status(OPEN_MAX + 1));
            let kept = [0, 1, 2, OPEN_MAX + 1].map(|number| state.statuses.get(&key(number)).is_some());
            assert_eq!(kept, [is_kept, false, true, true]);
            repository_removed(&mut state, "shop");
            assert!(state.open_statuses().is_empty());
        }
    }
}

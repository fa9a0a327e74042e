//! Chooses the run that a commit shows if it is on several refs. GitLab does not need this, since each of its refs
//! has its own statuses.

use orc_domain::{CommitStatus, GitOrigin, Intake, StartedBy, State, StatusRun, Text, Trust};
use orc_internal::{
    commit_status::{Phase, Status},
    git_host::{SentState, SentStatus},
};

use super::{Reporter, Unsent};

const EARLIER_RUNS_MAX: usize = 100;

impl Reporter {
    /// Puts the newest run of each further ref before `runs`. The cluster remembers only the statuses of recent
    /// commits, so the links of the host's statuses name these runs.
    ///
    /// Returns whether the commit must keep the failure of a deleted run. Its ref is unknown, so only the default
    /// branch or a manual run replaces it.
    pub(super) async fn add_earlier(
        &self,
        open: &CommitStatus,
        history: &[SentStatus],
        runs: &mut Vec<(Status, StatusRun)>,
    ) -> Result<bool, Unsent> {
        let may_replace = runs.iter().any(|(status, run)| {
            status.report.as_ref().is_some_and(|report| {
                run.trust == Trust::Trusted && run.branch.is_some()
                    || report.run.started_by == StartedBy::Api.name()
            })
        });
        let mut earlier: Vec<_> = history
            .iter()
            .filter_map(|sent| Some((sent.run_id.as_deref()?, sent.state == SentState::Red)))
            .collect();
        earlier.dedup_by_key(|(id, _)| *id);
        for (age, (id, is_red)) in earlier.into_iter().take(EARLIER_RUNS_MAX).enumerate() {
            let found = match id.parse() {
                Ok(id) => self.service.cluster.find_run(id).await?,
                Err(_) => None,
            };
            let Some(run) = found else {
                if age == 0 && is_red && !may_replace {
                    return Ok(true);
                }
                continue;
            };
            let is_of_further_ref = |git: &&GitOrigin| {
                (&git.repo, &git.sha, &git.path) == (&open.repo, &open.sha, &open.path)
                    && runs.iter().all(|(_, known)| {
                        (&known.branch, &known.tag, known.pr) != (&git.branch, &git.tag, git.pr)
                    })
            };
            if let Some(GitOrigin { branch, tag, pr, trust, .. }) =
                run.origin.repository_file().filter(is_of_further_ref).cloned()
            {
                let earlier = StatusRun { run: run.id, branch, tag, pr, trust, is_reported: true };
                runs.insert(0, (self.status_of(run.id).await?, earlier));
            }
        }
        Ok(false)
    }

    /// Drops the runs of closed pull requests and deleted refs, if another run judges the commit in their place.
    /// Returns whether only such runs are left, and one of them has failed.
    pub(super) async fn drop_removed(
        &self,
        open: &CommitStatus,
        runs: &mut Vec<(Status, StatusRun)>,
    ) -> Result<bool, Unsent> {
        let has_failure =
            runs.iter().any(|(status, _)| matches!(status.phase, Phase::Failed | Phase::TimedOut));
        if runs.len() < 2 && !has_failure {
            return Ok(false);
        }
        let (repo, sha) = (open.repo.clone(), open.sha.clone());
        let all = Vec::from_iter(runs.iter().map(|(_, run)| run.clone()));
        let read = move |state: &State| {
            Vec::from_iter(all.into_iter().filter(|run| is_removed(state, &repo, &sha, run)))
        };
        let removed = self.service.cluster.inspect(read).await?;
        let judges = runs.iter().filter(|(status, run)| {
            !removed.contains(run) && !matches!(status.phase, Phase::Deleted | Phase::Cancelled)
        });
        if let Some(trust) = judges.map(|(_, run)| run.trust).max() {
            runs.retain(|(_, run)| !removed.contains(run) || (trust == Trust::Fork && run.trust > trust));
        }
        Ok(has_failure && runs.iter().all(|(_, run)| removed.contains(run)))
    }
}

/// A tag that was moved counts as deleted. Beyond the limit of heads, an unknown ref may exist.
fn is_removed(state: &State, repo: &Text, sha: &Text, run: &StatusRun) -> bool {
    let reference = run.reference();
    state.head(repo, &reference).is_none_or(|head| run.tag.is_some() && head.sha != *sha)
        && state.intakes.get(repo).is_some_and(|intake| {
            intake.heads.len() + intake.head_count < Intake::HEADS_MAX
                && intake
                    .pending
                    .iter()
                    .all(|pending| pending.delivery.reference.as_ref() != Some(&reference))
        })
}

/// Takes the trust and phase of each run, oldest first. A green run hides a red one only if it is newer and has more
/// trust, and a fork hides no other run.
pub(super) fn decisive(runs: &[(Trust, Phase)]) -> Option<usize> {
    let weight = |phase| match phase {
        Phase::Deleted | Phase::Cancelled => 0,
        Phase::Completed | Phase::Gated => 1,
        Phase::Queued | Phase::Running | Phase::AwaitingApproval => 2,
        Phase::Failed | Phase::TimedOut => 3,
    };
    (0..runs.len()).max_by_key(|&place| {
        let (trust, phase) = runs[place];
        let is_replaced = runs[place..].iter().any(|later| later.0 > trust && weight(later.1) > 0);
        (trust > Trust::Fork, !is_replaced, weight(phase), trust)
    })
}

#[cfg(test)]
mod tests {
    use super::{Phase::*, *};

    #[test]
    fn a_green_run_of_another_ref_does_not_hide_a_red_one() {
        let (fork, branch, main) = (Trust::Fork, Trust::Branch, Trust::Trusted);
        let table = [
            ([(main, Failed), (branch, Completed)], 0),
            ([(branch, Failed), (branch, Completed)], 0),
            ([(main, Running), (branch, Completed)], 0),
            ([(main, Completed), (branch, Failed)], 1),
            ([(main, Completed), (branch, Cancelled)], 0),
            ([(branch, Failed), (main, Completed)], 1),
            ([(branch, Completed), (fork, AwaitingApproval)], 0),
        ];
        for (runs, expected) in table {
            assert_eq!(decisive(&runs), Some(expected), "{runs:?}");
        }
    }
}

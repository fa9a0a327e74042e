//! Checks laws 9 to 11 on what the host, the workers and the people have seen. It uses no code of the product.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Result, bail, ensure};

use super::{
    files::{self, File, serves},
    git::{BRANCHES, Files, Id, MAIN, SKIP_MARK, sha},
    record::{Execution, Record},
    repository::{LAG_MAX, PULLS, Repository, Status},
};

pub struct Laws<'a> {
    pub repository: &'a Repository,
    pub record: &'a Record,
}

impl Laws<'_> {
    /// These must hold at every time.
    pub fn check_safety(&self) -> Result<()> {
        self.record.executions.iter().try_for_each(|execution| self.secrets_stay_in_place(execution))?;
        self.repository.statuses.iter().try_for_each(|status| self.green_means_tested(status))?;
        for environment in ["staging", "production"] {
            let all = self.record.deployments(environment);
            for (index, deployment) in all.iter().enumerate() {
                if !self.record.forced.contains(&deployment.run) {
                    self.ref_contains_commit(deployment)?;
                    self.moves_forward(&all[..index], deployment)?;
                }
            }
        }
        self.record
            .executions
            .iter()
            .try_for_each(|execution| self.costly_repetition_is_approved(execution))?;
        self.heads_run_once()
    }

    /// These must hold once the repository has been quiet for a while.
    pub fn check_end(&self) -> Result<()> {
        for (reference, commit) in self.repository.now().heads() {
            if !(reference.starts_with(BRANCHES)
                && self.repository.commits.0[commit].message.contains(SKIP_MARK))
            {
                for file in files::ALL.into_iter().filter(|file| file.applies(self.files(commit), &reference))
                {
                    self.has_true_status(&reference, commit, file)?;
                    self.is_deployed(&reference, commit, file)?;
                }
            }
        }
        self.check_verdicts()
    }

    pub fn files(&self, commit: Id) -> &Files {
        &self.repository.commits.0[commit].files
    }

    fn differs(&self, file: File, one: Id, other: Id) -> bool {
        self.repository.commits.diff(one, other).keys().any(|path| file.watches(path))
    }

    fn green_means_tested(&self, status: &Status) -> Result<()> {
        let Some(file) = File::at(&status.path).filter(|_| status.state == "success") else { return Ok(()) };
        let commit = status.commit;
        ensure!(
            self.has_passed(file, commit, status.run.is_none(), status.at),
            "law 9: commit {commit} is green for {} at {:?} ({}), but no commit with the same files has passed",
            status.path,
            status.at,
            status.description
        );
        Ok(())
    }

    /// For a skipped file, a commit with the same watched files counts too.
    pub fn has_passed(&self, file: File, commit: Id, is_skipped: bool, until: Duration) -> bool {
        self.record.executions.iter().any(|test| {
            test.file == file
                && !test.deploys
                && test.ends_at <= until
                && file.passes(self.files(test.commit))
                && (test.commit == commit || is_skipped && !self.differs(file, test.commit, commit))
        })
    }

    fn has_true_status(&self, reference: &str, commit: Id, file: File) -> Result<()> {
        // An unapproved fork is judged by the files of the target branch.
        let mut targets = self.repository.tips(MAIN, Duration::ZERO, Duration::MAX).into_iter().flatten();
        let may_be_unread = self.repository.now().is_of_fork(reference)
            && targets.any(|target| !self.files(target).contains_key(file.path()));
        let status = self.repository.status(commit, file.path(), reference.starts_with(PULLS));
        if may_be_unread && status.is_none_or(|status| status.run.is_none()) {
            return Ok(());
        }
        let Some(status) = status else {
            bail!("law 9: {reference} at commit {commit} has no status for {}", file.path())
        };
        // A restored cluster repeats the failure of a lost run without its description.
        let earlier = self.repository.statuses_of(commit, file.path(), reference.starts_with(PULLS));
        let mut of_runs = earlier.filter(|sent| sent.run.is_some() && sent.state == "failure");
        let is_repeated = status.run.is_none() && self.record.restored.is_some();
        let cause = of_runs.next().filter(|_| is_repeated).unwrap_or(status);
        let may_fail = !file.passes(self.files(commit))
            || file == File::Probe
            || cause.description.contains("step deploy");
        ensure!(
            status.state == "success"
                || status.state == "failure" && may_fail
                || status.state == "error" && self.has_deployed_during_backup(file, commit),
            "law 9: {reference} at commit {commit} ends with {} for {} ({})",
            status.state,
            file.path(),
            status.description
        );
        Ok(())
    }

    /// A restored cluster cannot know the outcome of such a deployment.
    fn has_deployed_during_backup(&self, file: File, commit: Id) -> bool {
        const MESSAGE_MAX: Duration = Duration::from_secs(1);
        let Some(backed_up_at) = self.record.restored.map(|restore| restore.backed_up_at) else {
            return false;
        };
        self.record.executions.iter().any(|one| {
            (one.file, one.commit, one.deploys) == (file, commit, true)
                && one.at <= backed_up_at + MESSAGE_MAX
                && backed_up_at <= one.ends_at + MESSAGE_MAX
        })
    }

    fn heads_run_once(&self) -> Result<()> {
        let mut runs = BTreeMap::<_, BTreeSet<_>>::new();
        for one in self.record.executions.iter().filter(|one| !self.record.forced.contains(&one.run)) {
            let is_after_restore = self.record.restored.is_some_and(|restore| restore.at <= one.at);
            runs.entry((one.file, &one.reference, one.commit, is_after_restore))
                .or_default()
                .insert(&one.run);
        }
        for ((file, reference, commit, _), runs) in runs {
            let tips = self.repository.tips(reference, Duration::ZERO, Duration::MAX);
            let requests = self.record.requests.iter().filter(|(_, requested)| requested == reference);
            let due = tips.iter().filter(|tip| **tip == Some(commit)).count() + requests.count();
            ensure!(
                runs.len() <= due,
                "law 9: {} ran for {reference} at commit {commit} in {runs:?}",
                file.path()
            );
        }
        Ok(())
    }

    fn costly_repetition_is_approved(&self, execution: &Execution) -> Result<()> {
        let Execution { file, reference, commit, run, at, .. } = execution;
        let Some(restore) = self.record.restored.filter(|restore| restore.at <= *at) else { return Ok(()) };
        let is_costly = self.files(*commit).get(file.path()).is_some_and(|text| text.contains(files::COSTLY))
            && !self.repository.now().is_of_fork(reference);
        let mut backed_up = self.repository.states.iter().filter(|state| state.since <= restore.backed_up_at);
        let mut statuses = self.repository.statuses_of(*commit, file.path(), reference.starts_with(PULLS));
        let has_lost_run = backed_up.all(|state| state.commit_count <= *commit)
            && statuses.any(|status| {
                status.at < restore.at && status.run.as_ref().is_some_and(|other| other != run)
            });
        let is_wanted =
            self.record.approvals.iter().any(|approval| approval.run == *run && approval.at <= *at)
                || self.record.requests.iter().any(|(_, requested)| requested == reference);
        ensure!(
            !is_costly || !has_lost_run || is_wanted,
            "law 9: a restored cluster repeated {} for commit {commit} at {at:?} without an approval",
            file.path()
        );
        Ok(())
    }

    /// The host cannot have been asked about a deployment before its test had ended and its approval was given.
    fn asked_after(&self, deployment: &Execution) -> Duration {
        let tests = self.record.executions.iter().filter(|test| test.run == deployment.run && !test.deploys);
        let approvals = self.record.approvals.iter().filter(|approval| approval.run == deployment.inner_run);
        let times = [tests.map(|test| test.ends_at).min(), approvals.map(|approval| approval.at).min()];
        times
            .into_iter()
            .flatten()
            .filter(|at| *at <= deployment.at)
            .max()
            .unwrap_or_default()
            .saturating_sub(LAG_MAX)
    }

    fn contained(&self, reference: &str, commit: Id, from: Duration, to: Duration) -> Vec<bool> {
        let contains = |tip: Option<Id>| tip.is_some_and(|tip| self.repository.commits.contains(tip, commit));
        self.repository.tips(reference, from, to).into_iter().map(contains).collect()
    }

    fn ref_contains_commit(&self, deployment: &Execution) -> Result<()> {
        let Execution { reference, commit, at, .. } = deployment;
        ensure!(
            self.contained(reference, *commit, self.asked_after(deployment), *at).contains(&true),
            "law 10: commit {commit} was deployed at {at:?}, although {reference} no longer contained it"
        );
        ensure!(
            deployment.file.passes(self.files(*commit)),
            "law 9: the broken commit {commit} was deployed"
        );
        Ok(())
    }

    fn moves_forward(&self, earlier: &[&Execution], deployment: &Execution) -> Result<()> {
        let (Execution { reference, commit, at, .. }, commits) = (deployment, &self.repository.commits);
        let Some(last) = earlier.last() else { return Ok(()) };
        if let Some(restore) = self.record.restored.filter(|restore| restore.at <= *at) {
            let is_approved =
                self.record.approvals.iter().any(|approval| approval.run == deployment.inner_run);
            ensure!(
                is_approved || restore.released_at <= *at,
                "law 10: a restored cluster deployed commit {commit} at {at:?}"
            );
            // The cluster does not know the deployments since its backup.
            if earlier.iter().rev().take(2).any(|one| one.at < restore.at) {
                return Ok(());
            }
        }
        let is_taken_back = last.reference == *reference
            && self.contained(reference, last.commit, self.asked_after(deployment), *at).contains(&false);
        ensure!(
            last.commit == *commit || !commits.contains(last.commit, *commit) || is_taken_back,
            "law 10: commit {commit} of {reference} replaced its descendant {} at {at:?}",
            last.commit
        );
        let is_requested = self.record.requests.iter().any(|(_, requested)| requested == reference);
        if last.reference != *reference && !commits.contains(*commit, last.commit) && !is_requested {
            let on_main = |commit| self.contained(MAIN, commit, self.asked_after(deployment), *at);
            ensure!(
                on_main(*commit).contains(&true) && on_main(last.commit).contains(&false),
                "law 10: commit {commit} of {reference} replaced {} of another line at {at:?}",
                last.commit
            );
        }
        if let [.., replaced, rollback] = earlier
            && self.record.forced.contains(&rollback.run)
            && rollback.commit != *commit
            && !is_taken_back
            && !is_requested
        {
            ensure!(
                !commits.contains(replaced.commit, *commit),
                "law 10: commit {commit} ended a rollback at {at:?}"
            );
        }
        Ok(())
    }

    /// Production may have gone on to a tag of another line, but must not stay behind.
    fn is_deployed(&self, reference: &str, commit: Id, file: File) -> Result<()> {
        let (secret, environment) = match file {
            File::Ci => ("STAGING", "staging"),
            File::Release => ("PRODUCTION", "production"),
            File::Lib | File::Probe => return Ok(()),
        };
        let all = self.record.deployments(environment);
        let is_by_hand =
            self.record.restored.is_some() || all.iter().any(|one| self.record.forced.contains(&one.run));
        let status = self.repository.status(commit, file.path(), false);
        let is_interrupted = self.record.had_faults && status.is_some_and(|status| status.state == "failure");
        if is_by_hand || is_interrupted || !serves(secret, reference) || !file.passes(self.files(commit)) {
            return Ok(());
        }
        let last = all.last().map(|last| last.commit);
        let is_current = last.is_some_and(|last| match file {
            File::Ci => !self.differs(file, last, commit),
            _ => all
                .iter()
                .any(|one| one.commit == commit || !self.repository.commits.contains(commit, one.commit)),
        });
        ensure!(
            is_current,
            "law 10: {environment} has commit {last:?}, but {reference} has the green commit {commit}"
        );
        Ok(())
    }

    fn secrets_stay_in_place(&self, execution: &Execution) -> Result<()> {
        let (Execution { reference, commit, at, .. }, history) = (execution, self.repository.history);
        ensure!(
            self.repository.tips(reference, Duration::ZERO, *at).contains(&Some(*commit)),
            "law 11: commit {commit} ran as {reference} at {at:?}, but the repository never had it there"
        );
        for (owner, secret) in &execution.secrets {
            ensure!(
                *owner == history && serves(secret, reference),
                "law 11: the secret {secret} of history {owner} reached {reference} at {at:?}"
            );
        }
        let short = &sha(history, *commit)[..8];
        ensure!(
            !self.repository.now().is_of_fork(reference)
                || self
                    .record
                    .approvals
                    .iter()
                    .any(|approval| approval.at <= *at && approval.request.contains(short)),
            "law 11: commit {commit} of a fork ran at {at:?} without an approval"
        );
        Ok(())
    }
}

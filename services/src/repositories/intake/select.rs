//! Chooses the workflow files that a delivery starts, and those that get a status without a run.

use orc_domain::{
    Check, Environment, GitEvent, GitOrigin, HostKind, Mark, PendingDelivery, RefChange, Repository,
    RuleChange, Rules, State, Text, Trust,
};
use orc_workflow::definition::repository::{FOLDER, is_workflow_path};

use super::{
    files::WorkflowFile,
    forks::{ends_approval, may_run},
    resolve::Commit,
    skips::Changes,
    starts::{Details, visible},
    turn::Turn,
};
use crate::repositories::RepositoryError;

/// The size of the longest `git.changed`. Each task carries a copy.
const CHANGED_BYTES_MAX: usize = 32_768;

#[derive(Default)]
pub(super) struct Selection<'f> {
    pub(super) starts: Vec<(&'f WorkflowFile, GitOrigin, Details)>,
    pub(super) marks: Vec<(Text, Mark)>,
    /// Why further files get no run.
    pub(super) reasons: Vec<String>,
    /// Set if a file has needed them.
    pub(super) changes: Option<Changes>,
}

impl Turn<'_> {
    pub(super) async fn select<'f>(
        &mut self,
        pending: &PendingDelivery,
        commit: &Commit,
        files: &'f [WorkflowFile],
        changes: Option<Changes>,
    ) -> Result<Selection<'f>, RepositoryError> {
        let mut queued = queued_pull_request(&self.repository, &commit.git);
        queued.iter_mut().for_each(|git| git.is_of_merge_queue = self.service.cluster.rules() >= Rules::V6);
        let [head, before] = [&commit.source, &commit.before].map(|text| text.as_deref().map(str::to_owned));
        let mut selection = Selection { changes, ..Selection::default() };
        for file in files {
            let (mut git, mut changed) = (&commit.git, None);
            match (&file.compiled, pending.change.schedule()) {
                _ if pending.file.as_ref() == Some(&file.path) => {}
                _ if pending.file.is_some() => continue,
                (_, Some(key)) if key.path != file.path => continue,
                (Ok(compiled), Some(key))
                    if compiled.triggers.cron.iter().all(|cron| *cron.id != *key.trigger) =>
                {
                    continue;
                }
                (Ok(_), Some(_)) => {}
                (Err(_), _) => git = queued.as_ref().unwrap_or(git),
                (Ok(compiled), None) => {
                    let matches = |git: &GitOrigin| compiled.triggers.of_change(&visible(git));
                    git = queued.as_ref().filter(|queued| matches(queued).is_some()).unwrap_or(git);
                    let Some(trigger) = matches(git) else {
                        selection.reasons.push(format!("{}: no trigger matches", file.path));
                        continue;
                    };
                    let reads_changes = file.reads_changes();
                    if (trigger.has_paths() || reads_changes)
                        && pending.change != RefChange::Requested
                        && queued.is_none()
                    {
                        let all = match selection.changes.take() {
                            Some(all) => all,
                            None => self.changes(commit).await?,
                        };
                        let own = self.since_success(commit, selection.changes.insert(all), file).await?;
                        if own.skips(file) {
                            selection.marks.push((file.path.clone(), Mark::Skipped));
                            continue;
                        }
                        let fits = |paths: &&[String]| {
                            paths.iter().map(String::len).sum::<usize>() <= CHANGED_BYTES_MAX
                        };
                        let has_list = reads_changes && self.environments_follow(git, file).await?;
                        changed =
                            own.paths_for(file).filter(|_| has_list).filter(fits).map(<[String]>::to_vec);
                    }
                }
            }
            let lists_changes =
                changed.is_some() && self.service.cluster.rules().has(RuleChange::ChangesFollowEnvironments);
            let git = GitOrigin { path: file.path.clone(), lists_changes, ..git.clone() };
            let details =
                Details { head: head.clone(), before: before.clone(), changed, ..Details::default() };
            selection.starts.push((file, git, details));
        }
        Ok(selection)
    }

    /// Whether each environment to which the file may deploy this commit [follows](Environment::follows) its ref.
    async fn environments_follow(
        &self,
        git: &GitOrigin,
        file: &WorkflowFile,
    ) -> Result<bool, RepositoryError> {
        let git = GitOrigin { path: file.path.clone(), ..git.clone() };
        let names = Vec::from_iter(file.environments().cloned());
        let read = move |state: &State| {
            let is_named = |row: &&Environment| {
                names.iter().any(|name| *name == row.name || !Environment::is_name(name))
            };
            let mut rows = state.environments_of(&git.repo).filter(is_named);
            rows.all(|row| row.follows(&git) || !row.protection.allows(state.rules(), &git))
        };
        Ok(self.service.cluster.inspect(read).await?)
    }

    /// The files that the target of a pull request has or had, but the commit does not run. Without a status, a
    /// required check would block the pull request with no reason. A skip would show untested code as green.
    pub(super) async fn missing_files(
        &mut self,
        pending: &PendingDelivery,
        commit: &Commit,
        own: &[WorkflowFile],
        known: Option<Changes>,
    ) -> Result<Vec<Text>, RepositoryError> {
        let (git, is_approved) = (visible(&commit.git), matches!(pending.change, RefChange::Approved { .. }));
        let runs = |path: &str| own.iter().any(|file| *file.path == *path && may_run(file, &git));
        let mut missing: Vec<Text> = Vec::new();
        if ends_approval(&commit.git) {
            let head = self.head(&commit.git.reference()).await?.filter(|head| head.sha == commit.git.sha);
            for (path, check) in head.iter().flat_map(|head| &head.checks.files) {
                if *check == Check::Marked(Mark::AwaitingApproval) && !runs(path) {
                    missing.push(path.clone());
                }
            }
        }
        let Some(target) = &commit.git.target else {
            return Ok(missing);
        };
        // Older rules store no marks. A pending status needs an end even if the fork has changed the file.
        let is_missing = |path: &str| match is_approved {
            true => !runs(path),
            false => !own.iter().any(|file| file.sources.iter().any(|source| source == path)),
        };
        let paths = self.hosts.files(&self.remote, target, FOLDER).await?;
        if !paths.iter().any(|path| is_workflow_path(path) && is_missing(path)) {
            return Ok(missing);
        }
        let changes = match known {
            Some(changes) => changes,
            None => self.changes(commit).await?,
        };
        for file in changes.target.iter().filter(|file| is_missing(&file.path)) {
            let is_deleted = changes.paths.iter().flatten().any(|path| *path == *file.path) && !is_approved;
            if file.has_trigger(&git) && !is_deleted && !missing.contains(&file.path) {
                missing.push(file.path.clone());
            }
        }
        Ok(missing)
    }
}

/// GitHub's merge queue pushes the branch `gh-readonly-queue/BASE/pr-NUMBER-SHA`, and waits for the statuses that
/// the pull request needs.
pub(super) fn queued_pull_request(repository: &Repository, git: &GitOrigin) -> Option<GitOrigin> {
    let branch = git
        .branch
        .as_deref()
        .filter(|_| repository.settings.host == HostKind::GitHub && git.event == GitEvent::Push)?;
    let (base, entry) = branch.strip_prefix(GitOrigin::QUEUE_BRANCHES)?.rsplit_once("/pr-")?;
    let (pr, base) = (Some(entry.split_once('-')?.0.parse().ok()?), Some(base.into()));
    Some(GitOrigin {
        event: GitEvent::PullRequest,
        branch: None,
        pr,
        base,
        trust: Trust::Branch,
        ..git.clone()
    })
}

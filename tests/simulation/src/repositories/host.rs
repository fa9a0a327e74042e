//! The simulated Git host as the nodes call it. Its answers are slow, and unless a repository is calm, they also fail,
//! lag and get lost. It follows Gitea's rules for even histories, and GitHub's for odd ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use orc_api::{ReadRepository, Timestamp};
use orc_internal::{
    commit_status::{Phase, Shown, Status as RunStatus},
    git_host::{
        Answer, Change, Comment, CommitInfo, CommitStatus, Delivery, Diff, Draft, GitHosts, Heads, HostError,
        HostKind, Identity, LineComment, Merge, MergeResult, MergeRules, Proposal, PullRequest, Push,
        QueueRequest, QueueState, Remote, Review, SentState, SentStatus, StatusPlace, Thread, Transfer,
        WorkflowRun,
    },
};
use tokio::time::sleep;

use super::{
    files::File,
    forum::{BOT, COMMANDS, ISSUES, STRANGER, WRITERS, number_of, shown},
    git::{BRANCHES, FORKED, Id, MAIN, SKIP_MARK, of_sha, sha},
    lagging::Read,
    landings::WORKFLOW,
    repository::{Event, LATE_MAX, Pull, Repository, State, Status},
};
use crate::system::elapsed;

pub const URL: &str = "http://host/";
/// Is added to the id of a repository for that of the stranger's one.
const FOREIGN_IDS: u64 = 1_000;

#[derive(Default)]
pub struct Host(Mutex<Content>);

#[derive(Default)]
pub struct Content {
    /// By the number of the history.
    pub repositories: Vec<Repository>,
    /// The history behind each present or earlier path. With a commit, a stranger has taken the path.
    pub paths: BTreeMap<String, (usize, Option<Id>)>,
}

/// What one request sees.
pub(super) struct Request<'a> {
    pub(super) repository: &'a mut Repository,
    state: State,
    is_foreign: bool,
}

impl Host {
    pub fn lock(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn answer<'a, T: Send + 'a>(
        &'a self,
        remote: &'a Remote,
        work: impl FnOnce(Request<'_>) -> Result<T, HostError> + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(async move {
            let found = self.lock().paths.get(&remote.path).copied();
            let (history, _) =
                found.ok_or_else(|| HostError::NotFound(format!("no repository {}", remote.path)))?;
            let latency = Duration::from_millis(self.lock().repositories[history].rng.u64(5..150));
            sleep(latency).await;
            let answer = self.lock().request(&remote.path).and_then(work);
            sleep(latency).await;
            answer
        })
    }

    /// Carries out a write, whose answer may get lost.
    pub(super) fn execute<'a, T: Send + 'a>(
        &'a self,
        remote: &'a Remote,
        work: impl FnOnce(&mut Repository) -> Result<T, HostError> + Send + 'a,
    ) -> Answer<'a, T> {
        self.answer(remote, move |Request { repository, .. }| {
            let result = work(&mut *repository)?;
            if repository.fails(15) { Err(outage()) } else { Ok(result) }
        })
    }
}

impl Content {
    fn request(&mut self, path: &str) -> Result<Request<'_>, HostError> {
        let (history, foreign) = self.paths[path];
        let repository = &mut self.repositories[history];
        if elapsed() < repository.down_until || repository.fails(50) {
            return Err(outage());
        }
        let mut state = repository.answering();
        if let Some(commit) = foreign {
            (state.refs, state.commit_count) = (BTreeMap::from([(MAIN.to_owned(), commit)]), commit + 1);
            state.pulls.clear();
        }
        Ok(Request { repository, state, is_foreign: foreign.is_some() })
    }
}

impl Repository {
    /// True for one of `count` calls. The connection itself meets no fault.
    fn fails(&mut self, count: u32) -> bool {
        !self.is_calm && self.states.len() > 2 && self.rng.u32(..count) == 0
    }

    fn describe(&self, commit: Id) -> CommitInfo {
        let message = self.commits.0[commit].message.clone();
        CommitInfo { author: "dev".to_owned(), skips_ci: message.contains(SKIP_MARK), message }
    }

    fn pull_request(&self, number: u64, pull: &Pull) -> PullRequest {
        PullRequest {
            source_id: None,
            number,
            sha: sha(self.history, pull.head),
            branch: pull.source.trim_start_matches(BRANCHES).trim_start_matches(FORKED).to_owned(),
            base: "main".to_owned(),
            is_fork: pull.source.starts_with(FORKED),
            author: if self.forum.descriptions.contains_key(&number) { BOT } else { STRANGER }.to_owned(),
            title: "Change".to_owned(),
        }
    }
}

impl Request<'_> {
    /// A landing reads refs and ancestry with git's own protocol, and relies on current answers there.
    fn through_git(mut self) -> Self {
        if !self.repository.forum.methods.is_empty() {
            self.state = self.repository.now().clone();
            self.state.commit_count = self.repository.commits.0.len();
        }
        self
    }

    fn find(&self, sha: &str) -> Result<Id, HostError> {
        let is_here = |&(history, id): &(usize, Id)| {
            history == self.repository.history
                && id < self.state.commit_count
                && !self.repository.commits.0[id].is_unsent
                && (self.is_foreign || !self.repository.commits.0[id].is_foreign)
        };
        of_sha(sha)
            .filter(is_here)
            .map(|(_, id)| id)
            .ok_or_else(|| HostError::NotFound(format!("no commit {sha}")))
    }

    fn changed_paths(&self, diff: Diff<'_>) -> Option<Vec<String>> {
        let (commits, is_gitea) = (&self.repository.commits, self.repository.is_gitea());
        let (old, new) = match diff {
            Diff::Push { before, sha } => (self.find(before).ok()?, self.find(sha).ok()?),
            Diff::PullRequest { number, sha } => {
                let head = self
                    .find(sha)
                    .ok()
                    .filter(|id| self.state.pulls.get(&number).is_some_and(|pull| pull.head == *id))?;
                (commits.merge_base(*self.state.refs.get(MAIN)?, head), head)
            }
        };
        // GitHub compares each side with the merge base.
        let base = if is_gitea { old } else { commits.merge_base(old, new) };
        Some([old, new].into_iter().flat_map(|side| commits.diff(base, side).into_keys()).collect())
            .filter(|paths: &Vec<_>| !paths.is_empty())
    }

    /// The answer may get lost, and the host may then execute the request much later.
    fn write(self, place: &StatusPlace, status: &RunStatus) -> Result<(), HostError> {
        if self.is_foreign {
            return Err(HostError::Permission("the token may not write statuses".to_owned()));
        }
        let commit = self.find(&place.sha).map_err(|error| HostError::Invalid(error.to_string()))?;
        let is_unanswered = self.repository.fails(30);
        let is_late = is_unanswered && self.repository.rng.bool();
        let at =
            elapsed() + if is_late { LATE_MAX.mul_f64(self.repository.rng.f64()) } else { Duration::ZERO };
        let state = match status.phase {
            Phase::Queued | Phase::Running | Phase::AwaitingApproval => "pending",
            Phase::Completed | Phase::Gated => "success",
            Phase::Failed | Phase::TimedOut => "failure",
            Phase::Cancelled | Phase::Deleted => "error",
        };
        let (path, description) = (place.file.clone(), status.description.clone());
        let (run, is_of_pull_request) =
            (status.url().map(|_| status.run_id.clone()), place.pull_request.is_some());
        let statuses = &mut self.repository.statuses;
        let index = statuses.partition_point(|earlier| earlier.at <= at);
        statuses.insert(index, Status { at, commit, path, is_of_pull_request, state, description, run });
        if is_unanswered { Err(outage()) } else { Ok(()) }
    }
}

fn outage() -> HostError {
    HostError::Unavailable { message: "the host is unavailable".to_owned(), retry_after: None }
}

fn sent_state(status: &Status) -> SentState {
    match status.state {
        "pending" => SentState::Pending,
        "success" => SentState::Green,
        "failure" => SentState::Red,
        _ => SentState::Cancelled,
    }
}

fn id_of(sha: &str) -> Id {
    of_sha(sha).expect("a node names only commits of the host and of the workers").1
}

/// No history needs these calls.
macro_rules! unsupported {
    ($($name:ident($($argument:ty),*) -> $answer:ty;)*) => {$(
        fn $name<'a>(&'a self, _: &'a Remote, $(_: $argument),*) -> Answer<'a, $answer> {
            panic!("the simulated host has no `{}`", stringify!($name))
        }
    )*};
}

impl GitHosts for Host {
    fn locate<'a>(&'a self, url: &'a str, _: Option<HostKind>, token: &'a str) -> Answer<'a, Remote> {
        let path = url.trim_start_matches(URL).to_owned();
        let kind =
            if self.lock().paths[&path].0.is_multiple_of(2) { HostKind::Gitea } else { HostKind::GitHub };
        let (clone_url, api_url) = (format!("{url}.git"), format!("{URL}api"));
        Box::pin(async move {
            Ok(Remote {
                kind,
                path,
                clone_url,
                api_url,
                token: token.to_owned(),
                app_id: None,
                is_polling: false,
                agent_fork: None,
                linear: None,
            })
        })
    }

    fn check<'a>(&'a self, remote: &'a Remote) -> Answer<'a, ()> {
        self.answer(remote, |_| Ok(()))
    }

    fn check_push<'a>(&'a self, remote: &'a Remote) -> Answer<'a, ()> {
        self.answer(remote, |_| Ok(()))
    }

    fn check_right<'a>(&'a self, remote: &'a Remote, _: orc_internal::git_host::Right) -> Answer<'a, ()> {
        self.answer(remote, |_| Ok(()))
    }

    fn identify<'a>(&'a self, remote: &'a Remote, id: Option<u64>) -> Answer<'a, Identity> {
        self.answer(remote, move |Request { repository, is_foreign, .. }| {
            let own = repository.history as u64;
            Ok(match id {
                None if is_foreign => Identity { id: own + FOREIGN_IDS, path: remote.path.clone() },
                None | Some(_) => Identity { id: own, path: repository.path.clone() },
            })
        })
    }

    fn install_hook<'a>(&'a self, remote: &'a Remote, url: &'a str, secret: &'a str) -> Answer<'a, u64> {
        self.answer(remote, |request| {
            request.repository.hook = Some((url.to_owned(), secret.to_owned()));
            Ok(1)
        })
    }

    fn hook_has_comments<'a>(&'a self, remote: &'a Remote, _: u64) -> Answer<'a, bool> {
        self.answer(remote, |_| Ok(true))
    }

    fn test_hook<'a>(&'a self, remote: &'a Remote, _: u64) -> Answer<'a, ()> {
        self.answer(remote, |Request { repository, state, .. }| {
            let (history, head) = (repository.history, state.refs.get(MAIN).copied());
            repository.outbox.push(Event { history, reference: MAIN.to_owned(), before: head, after: head });
            Ok(())
        })
    }

    fn parse(&self, _: HostKind, header: &dyn Fn(&str) -> Option<String>, body: &[u8]) -> Delivery {
        let Event { history, reference, before, after } =
            serde_json::from_slice(body).expect("the host has sent it");
        let content = self.lock();
        let repository = &content.repositories[history];
        let number =
            reference.strip_prefix("refs/pull/").and_then(|rest| rest.trim_end_matches("/head").parse().ok());
        let after_prefix = |prefix: &str| reference.strip_prefix(prefix)?.parse::<u64>().ok();
        let of_forum = match (after_prefix(ISSUES), after_prefix(COMMANDS)) {
            (Some(number), _) => Some(Change::Issue { number }),
            (None, commanded) => commanded.map(|number| Change::Command { number }),
        };
        let change = match (number, after) {
            (Some(number), Some(head)) => {
                let pull = Pull { head, ..repository.now().pulls[&number].clone() };
                Change::PullRequest(repository.pull_request(number, &pull))
            }
            (Some(number), None) => Change::Closed { number },
            (None, Some(id)) => {
                let (before, commit) = (before.map(|id| sha(history, id)), Some(repository.describe(id)));
                Change::Push { reference, sha: sha(history, id), before, commit }
            }
            (None, None) => of_forum.unwrap_or(Change::Deleted { reference }),
        };
        let (sender, default_branch) = (Some(STRANGER.to_owned()), Some("main".to_owned()));
        Delivery { id: header("x-delivery"), event: "change".to_owned(), sender, default_branch, change }
    }

    fn heads<'a>(&'a self, remote: &'a Remote, prefixes: &'a [&'a str]) -> Answer<'a, Heads> {
        self.answer(remote, |request| {
            let Request { repository, state, .. } = request.through_git();
            let state = repository.lagging.receive(Read::Refs).unwrap_or(state);
            let wanted =
                state.refs.iter().filter(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)));
            let refs = wanted.map(|(name, id)| (name.clone(), sha(repository.history, *id))).collect();
            Ok(Heads { default_branch: state.refs.contains_key(MAIN).then(|| "main".to_owned()), refs })
        })
    }

    fn contains<'a>(&'a self, remote: &'a Remote, sha: &'a str, ancestor: &'a str) -> Answer<'a, bool> {
        self.answer(remote, |request| {
            let request = request.through_git();
            let commit = request.find(sha)?;
            Ok(request
                .find(ancestor)
                .is_ok_and(|ancestor| request.repository.commits.contains(commit, ancestor)))
        })
    }

    fn may_poll<'a>(&'a self, _: &'a Remote) -> Answer<'a, bool> {
        Box::pin(async { Ok(true) })
    }

    fn pull_requests<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Vec<PullRequest>> {
        self.answer(remote, |Request { repository, state, .. }| {
            let open = state.pulls.iter().filter(|(_, pull)| pull.is_open);
            Ok(open.map(|(number, pull)| repository.pull_request(*number, pull)).collect())
        })
    }

    fn pull_request<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Option<PullRequest>> {
        self.answer(remote, move |Request { repository, state, .. }| {
            let state = repository.lagging.receive(Read::PullRequest).unwrap_or(state);
            Ok(state
                .pulls
                .get(&number)
                .filter(|pull| pull.is_open)
                .map(|pull| repository.pull_request(number, pull)))
        })
    }

    fn commit<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, CommitInfo> {
        self.answer(remote, |request| Ok(request.repository.describe(request.find(sha)?)))
    }

    fn files<'a>(&'a self, remote: &'a Remote, sha: &'a str, folder: &'a str) -> Answer<'a, Vec<String>> {
        self.answer(remote, move |request| {
            let paths = request.repository.commits.0[request.find(sha)?].files.keys();
            Ok(paths
                .filter(|path| path.rsplit_once('/').is_some_and(|(own, _)| own == folder))
                .cloned()
                .collect())
        })
    }

    fn file<'a>(&'a self, remote: &'a Remote, sha: &'a str, path: &'a str) -> Answer<'a, Option<Vec<u8>>> {
        self.answer(remote, move |request| {
            Ok(request.repository.commits.0[request.find(sha)?]
                .files
                .get(path)
                .map(|text| text.clone().into_bytes()))
        })
    }

    fn changed_paths<'a>(&'a self, remote: &'a Remote, diff: Diff<'a>) -> Answer<'a, Option<Vec<String>>> {
        let answer = self.answer(remote, move |request| Ok(request.changed_paths(diff)));
        Box::pin(async { Ok(answer.await.ok().flatten()) })
    }

    fn may_write<'a>(&'a self, remote: &'a Remote, login: &'a str) -> Answer<'a, bool> {
        self.answer(remote, move |_| Ok(login == BOT || WRITERS.contains(&login)))
    }

    fn statuses<'a>(&'a self, remote: &'a Remote, place: &'a StatusPlace) -> Answer<'a, Vec<SentStatus>> {
        self.answer(remote, |request| {
            let commit =
                request.find(&place.sha).map_err(|error| HostError::Permission(error.to_string()))?;
            let all = request.repository.statuses_of(commit, &place.file, place.pull_request.is_some());
            let sent = |status: &Status| SentStatus { run_id: status.run.clone(), state: sent_state(status) };
            Ok(all.filter(|_| !request.is_foreign).map(sent).collect())
        })
    }

    fn pending_files<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        pull_request: Option<u64>,
    ) -> Answer<'a, BTreeSet<String>> {
        self.answer(remote, move |request| {
            let commit = request.find(sha)?;
            let mut files: BTreeSet<String> =
                request.repository.statuses.iter().map(|status| status.path.clone()).collect();
            files.retain(|path| {
                let newest = request.repository.status(commit, path, pull_request.is_some());
                !request.is_foreign && newest.is_some_and(|status| status.state == "pending")
            });
            Ok(files)
        })
    }

    fn show<'a>(
        &'a self,
        remote: &'a Remote,
        place: &'a StatusPlace,
        status: &'a RunStatus,
        shown: Option<Shown>,
    ) -> Answer<'a, Shown> {
        let wanted = Shown::new(status, "");
        if shown.as_ref() == Some(&wanted) {
            return Box::pin(async { Ok(wanted) });
        }
        self.answer(remote, |request| request.write(place, status).map(|()| wanted))
    }

    fn comments<'a>(&'a self, remote: &'a Remote, thread: Thread, part: &'a str) -> Answer<'a, Vec<Comment>> {
        self.answer(remote, move |request| {
            let all = shown(&request.repository.forum.comments, number_of(thread));
            Ok(all.into_iter().filter(|comment| comment.body.contains(part)).collect())
        })
    }

    fn add_comment<'a>(&'a self, remote: &'a Remote, thread: Thread, body: &'a str) -> Answer<'a, u64> {
        self.execute(remote, move |repository| Ok(repository.comment(number_of(thread), BOT, body)))
    }

    fn edit_comment<'a>(&'a self, remote: &'a Remote, _: Thread, id: u64, body: &'a str) -> Answer<'a, ()> {
        self.execute(remote, move |repository| {
            repository.forum.comments[id as usize - 1].item.body = body.to_owned();
            Ok(())
        })
    }

    fn changed_pull_requests<'a>(&'a self, remote: &'a Remote, since: Timestamp) -> Answer<'a, Vec<u64>> {
        self.answer(remote, move |Request { repository, state, .. }| {
            let recent = repository.forum.comments.iter().filter(|posted| posted.item.at >= since);
            let mut numbers: BTreeSet<u64> = recent.map(|posted| posted.number).collect();
            numbers.retain(|number| state.pulls.get(number).is_some_and(|pull| pull.is_open));
            Ok(Vec::from_iter(numbers))
        })
    }

    fn is_pushed_before<'a>(
        &'a self,
        remote: &'a Remote,
        request: &'a PullRequest,
        comment: &'a Comment,
    ) -> Answer<'a, bool> {
        self.answer(remote, move |Request { repository, .. }| {
            let written_at = repository.forum.comments[comment.id as usize - 1].at;
            Ok(repository.head_at(request.number, written_at) == Some(id_of(&request.sha)))
        })
    }

    fn line_comments<'a>(&'a self, remote: &'a Remote, _: u64) -> Answer<'a, Vec<LineComment>> {
        self.answer(remote, |_| Ok(Vec::new()))
    }

    fn reviews<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Vec<Review>> {
        self.answer(remote, move |request| Ok(shown(&request.repository.forum.reviews, number)))
    }

    fn author<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Option<String>> {
        self.answer(remote, |_| Ok(Some(format!("{BOT} <{BOT}@host>"))))
    }

    fn push<'a>(&'a self, remote: &'a Remote, push: Push<'a>) -> Answer<'a, ()> {
        let Push { branch, old, new, .. } = push;
        self.execute(remote, move |repository| {
            // Git stores the objects before it compares the ref.
            repository.commits.0[id_of(new)].is_unsent = false;
            repository.move_branch(branch, old.map(id_of), Some(id_of(new)))
        })
    }

    fn delete_branch<'a>(&'a self, remote: &'a Remote, branch: &'a str, sha: &'a str) -> Answer<'a, ()> {
        self.execute(remote, move |repository| {
            repository.move_branch(branch, Some(id_of(sha)), None)?;
            repository.end_lag();
            Ok(())
        })
    }

    fn propose<'a>(&'a self, remote: &'a Remote, draft: Draft<'a>) -> Answer<'a, (u64, String)> {
        self.execute(remote, move |repository| {
            repository.propose(draft).map(|number| (number, format!("{URL}pulls/{number}")))
        })
    }

    fn find_proposal<'a>(
        &'a self,
        remote: &'a Remote,
        branch: &'a str,
        _: &'a str,
    ) -> Answer<'a, Option<u64>> {
        self.answer(remote, move |request| {
            let source = format!("{BRANCHES}{branch}");
            Ok(request.state.pulls.iter().rfind(|(_, pull)| pull.source == source).map(|(number, _)| *number))
        })
    }

    fn proposal<'a>(&'a self, remote: &'a Remote, number: u64) -> Answer<'a, Proposal> {
        self.answer(remote, move |Request { repository, state, .. }| {
            let pull =
                state.pulls.get(&number).ok_or_else(|| HostError::NotFound(format!("no #{number}")))?;
            let merged_as = repository.merged_as(number).filter(|_| pull.is_merged);
            Ok(Proposal {
                request: repository.pull_request(number, pull),
                body: repository.forum.descriptions.get(&number).cloned().unwrap_or_default(),
                is_open: pull.is_open,
                merged_as: merged_as.map(|id| sha(repository.history, id)),
                obstacle: None,
                may_conflict: pull.is_open && repository.commits.merge(state.refs[MAIN], pull.head).is_none(),
            })
        })
    }

    /// The status `lint` belongs to another CI system, which answers at once.
    fn commit_statuses<'a>(
        &'a self,
        remote: &'a Remote,
        sha: &'a str,
        _: Option<u64>,
    ) -> Answer<'a, Vec<CommitStatus>> {
        self.answer(remote, move |request| {
            let commit = request.find(sha).map_err(|_| outage())?;
            let tests = request.repository.status(commit, File::Ci.path(), true);
            let tests =
                tests.map(|status| CommitStatus::new("orc/ci.yaml (pull request)", sent_state(status)));
            Ok(tests.into_iter().chain(request.repository.lint_statuses(commit)).collect())
        })
    }

    fn workflow_runs<'a>(&'a self, remote: &'a Remote, sha: &'a str) -> Answer<'a, Option<Vec<WorkflowRun>>> {
        self.answer(remote, move |request| {
            let runs = request.find(sha).map(|commit| request.repository.lint_runs(commit));
            Ok(request.repository.has_workflows().then(|| runs.unwrap_or_default()))
        })
    }

    fn active_workflows<'a>(&'a self, remote: &'a Remote) -> Answer<'a, Vec<String>> {
        self.answer(remote, |_| Ok(vec![WORKFLOW.to_owned()]))
    }

    fn host_queue<'a>(&'a self, _: &'a Remote, _: u64, _: QueueRequest<'a>) -> Answer<'a, QueueState> {
        Box::pin(async { Ok(QueueState::Absent) })
    }

    fn merge<'a>(&'a self, remote: &'a Remote, merge: Merge<'a>) -> Answer<'a, MergeResult> {
        let (number, head, parent) =
            (merge.proposal.request.number, id_of(merge.commit), id_of(merge.parent));
        let method = merge.method;
        self.execute(remote, move |repository| Ok(repository.land(number, head, parent, method)))
    }

    fn merge_rules<'a>(&'a self, remote: &'a Remote, _: &'a str) -> Answer<'a, MergeRules> {
        self.answer(remote, |request| Ok(request.repository.merge_rules()))
    }

    fn parents<'a>(&'a self, remote: &'a Remote, commit: &'a str) -> Answer<'a, Vec<String>> {
        self.answer(remote, move |request| {
            let parents = &request.repository.commits.0[request.find(commit)?].parents;
            Ok(parents.iter().map(|id| sha(request.repository.history, *id)).collect())
        })
    }

    unsupported! {
        add_review(orc_internal::git_host::NewReview<'a>) -> ();
        remove_hook(u64) -> ();
        read(&'a str, &'a ReadRepository) -> Box<dyn Transfer>;
    }
}

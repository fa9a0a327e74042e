//! Puts the change of a round on the branch. The first one opens the pull request, and later edits add a commit.

use orc_api::repo_actions::HOST_UNAVAILABLE;
use orc_domain::Role;
use orc_internal::{
    commit_order::CommitOrder,
    git_host::{Draft, HostError, Push, SentState, Thread},
    json_text,
};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    super::{Action, BuiltCommit, Failed, pull_request::TITLE_CHARS_MAX, target::HOST_LAG, texts::inert},
    Change, Landing, Pull, cut, ended,
    ledger::{Ledger, Pending},
    notes::waiting,
};

const ANSWER_BYTES_MAX: usize = 40_000;
const TITLE_DEFAULT: &str = "Apply an agent's change";
pub(super) const WORKING: &str =
    "The agent is working on the feedback. If it has a question, answer on its issue or in the dashboard.";
pub(super) const NEW_COMMIT: &str = "it has a new commit";
const MERGED_IN: &str = "The pull request has commits that your last change lacks. They are now merged into your \
    folder. Resolve any conflict markers, and keep the intent of both sides.";
const RESET: &str = "A person has rewritten the branch of the pull request, and its files have replaced those of your \
    folder. Do not bring back what that person has removed.";

impl Landing<'_> {
    /// `head` is set if an earlier attempt has pushed the branch, but has opened no pull request.
    pub(super) async fn begin(&mut self, change: &Change, head: Option<String>) -> Result<Value, Failed> {
        let action = self.action;
        if let Some(other) = self.open.iter().find(|request| request.branch == self.branch) {
            return Err(action.wrong_target(other.number).await);
        }
        action.check_publishable().await?;
        if change.files.is_empty() {
            if let Some(number) = action.own_issue() {
                self.post_answer(Thread::Issue(number)).await?;
            }
            return Ok(ended(None, None));
        }
        let (base, title) = (change.base.clone(), self.title());
        self.check_base(&base).await?;
        self.check_parents(change, None).await?;
        let parents = vec![base.clone()];
        let Some(commit) = self.take_built(&parents) else {
            // The retries of a run share this time, and so build the same commit.
            let seconds = action.runs.last().map_or(0, |top| top.age().at.0 / 1000);
            return self
                .order(CommitOrder { parents, seconds, message: title, ..CommitOrder::default() })
                .await;
        };
        let mut ledger = Ledger::default().with_round(&self.round, &commit.sha, &base, None);
        ledger.run = action.runs.last().map(|top| top.id);
        match head {
            None => self.push(None, commit).await?,
            Some(head) if head == commit.sha => {}
            Some(head) => {
                let message = format!(
                    "{} has another commit, {head:.12}: delete that branch, and retry the run",
                    self.branch
                );
                return Err(Failed::new("HEAD_MOVED", message));
            }
        }
        let closes = action.own_issue().map(|number| format!("Closes #{number}\n\n")).unwrap_or_default();
        let text = format!("{closes}{}", self.answer());
        let state = waiting(NEW_COMMIT);
        let body = ledger.write(&text, &state, &self.signer, &self.branch)?.unwrap_or(text);
        action.check_wanted()?;
        let draft =
            Draft { number: None, branch: &self.branch, base: self.target, title: &title, body: &body };
        let (_, url) = action.hosts.propose(&action.remote, draft).await?;
        Err(action.paused(&format!("the pull request is open at {url}")))
    }

    /// A merge of a rewritten branch into the agent's folder would bring back all that the person has removed.
    pub(super) async fn notice_forced_push(&self, change: &Change, pull: &mut Pull) -> Result<(), Failed> {
        let folder = &mut pull.ledger.folder;
        let lacks_reset = folder.dropped.is_some() && folder.dropped != change.dropped;
        folder.pending.take_if(|pending| *pending == Pending::Reset && !lacks_reset);
        if pull.ledger.needs_reset() {
            return Ok(());
        }
        let dropped = self.dropped_commit(pull).await?;
        let ledger = &mut pull.ledger;
        if dropped.is_some() {
            (ledger.folder.dropped, ledger.folder.pending) = (dropped, Some(Pending::Reset));
            if ledger.round == self.round {
                ledger.given.clear();
            }
        } else if lacks_reset && ledger.is_ahead_of(&self.round, self.index()) {
            // The folder of a run that has gone back is older than its reset.
            ledger.folder.pending = Some(Pending::Reset);
        }
        Ok(())
    }

    /// A commit of the folder that the branch lacks, and may have had.
    async fn dropped_commit(&self, pull: &mut Pull) -> Result<Option<String>, Failed> {
        let (action, Ledger { commit, folder, heads, .. }) = (self.action, &pull.ledger);
        let is_in_doubt = folder.pending == Some(Pending::Push);
        let newest = if is_in_doubt { commit } else { &folder.held };
        let is_kept = newest.is_empty() || (newest == commit && heads.contains(&pull.head));
        if is_kept || self.contains(&pull.head, newest).await? {
            if is_in_doubt {
                pull.ledger.confirm_push();
            }
            return Ok(None);
        }
        // An earlier head looks like a forced push.
        sleep(HOST_LAG).await;
        let proposal = action.hosts.proposal(&action.remote, pull.number).await?;
        let is_same = proposal.is_open && proposal.body == pull.proposal.body;
        if !is_same || action.head_of(&self.branch).await?.as_ref() != Some(&pull.head) {
            return Err(action.paused("the pull request has just changed"));
        }
        pull.proposal = proposal;
        if !is_in_doubt || !self.has_arrived(&pull.ledger).await? {
            return Ok((!self.contains(&pull.head, &folder.held).await?).then(|| folder.held.clone()));
        }
        // A refused push and an undone one leave the same traces, so only a person may bring the commit back.
        let text = format!(
            "The branch lacks the agent's commit {commit}: its push has failed, or a person has undone it. The \
             agent continues without that work. To keep it, fetch the commit and merge it into the branch."
        );
        action.post_once(Thread::PullRequest(pull.number), &text, &action.fingerprint(&text)).await?;
        Ok(Some(commit.clone()))
    }

    /// The host keeps a dropped commit, so one that it lacks was never on the branch.
    async fn has_arrived(&self, ledger: &Ledger) -> Result<bool, HostError> {
        match self.contains(&ledger.commit, &ledger.folder.held).await {
            Err(HostError::NotFound(_)) => Ok(false),
            answer => answer,
        }
    }

    /// The number of this round, from 0.
    fn index(&self) -> u32 {
        let index_of = |role: &Role| if let Role::Round { index, .. } = role { *index } else { 0 };
        self.action.roles.iter().map(index_of).sum()
    }

    /// The new commit gets the change's tree as it is. It would undo any commit that the workspace has not taken in.
    pub(super) async fn add_round(&mut self, change: &Change, mut pull: Pull) -> Result<Value, Failed> {
        let index = self.index();
        if index > 0 && change.parents.is_empty() && pull.ledger.round != self.round {
            return Err(Failed::invalid(
                "the change has not taken in the last round's commits: pass that round's `onto` to `change.onto`",
            ));
        }
        let base = change.base.clone();
        self.check_base(&base).await?;
        // Such a run has neither the later commits nor the last feedback.
        let is_behind = pull.ledger.is_ahead_of(&self.round, index);
        if is_behind {
            pull.ledger.given.clear();
        }
        // A reset has taken the earlier rounds out of the folder, and their commits can return to the branch.
        if change.dropped.is_some() && pull.ledger.round != self.round {
            (pull.ledger.is_adopted, pull.ledger.previous) = (true, None);
        }
        let is_own = pull.ledger.is_own(&pull.head) && !(is_behind && pull.ledger.previous.is_some());
        if pull.ledger.needs_reset() {
            return self.take_in(pull).await;
        }
        if !is_own && !change.parents.contains(&pull.head) {
            // The next round answers only the merge.
            if !is_behind {
                self.action.check_publishable().await?;
                self.answer_on(&pull).await?;
            }
            return self.take_in(pull).await;
        }
        if !pull.ledger.base.is_empty() && !self.contains(&base, &pull.ledger.base).await? {
            self.check_base(&pull.ledger.base).await?;
            return self.take_in(pull).await;
        }
        self.check_parents(change, Some(pull.head.as_str())).await?;
        self.action.check_publishable().await?;
        let parents = self.parents_of_round(&pull, &base).await?;
        let Some(commit) = self.take_built(&parents) else {
            let (seconds, message) =
                (self.action.task.created_at.0 / 1000, format!("Revise: {}", self.title()));
            let may_stay = pull.ledger.may_keep_head && pull.ledger.heads.contains(&pull.head);
            let existing = may_stay.then(|| pull.head.clone());
            return self
                .order(CommitOrder { parents, seconds, message, existing, ..CommitOrder::default() })
                .await;
        };
        self.answer_on(&pull).await?;
        if commit.sha == pull.head {
            pull.ledger.begin_round(&self.round);
            pull.ledger.index = index;
            return Err(self.wait(pull, "the agent has just answered").await);
        }
        pull.ledger =
            pull.ledger.clone().with_round(&self.round, &commit.sha, &base, Some(pull.head.clone()));
        pull.ledger.index = index;
        Err(self.add_commit(pull, commit).await)
    }

    /// After a fast-forward, the first parents of the commit are those of the target, where `git bisect` must find no
    /// red one. So only a green head that has the base becomes the first parent.
    async fn parents_of_round(&self, pull: &Pull, base: &str) -> Result<Vec<String>, Failed> {
        if self.contains(&pull.head, base).await? {
            let Action { hosts, remote, .. } = self.action;
            let statuses = hosts.commit_statuses(remote, &pull.head, Some(pull.number)).await?;
            let is_green = statuses.iter().all(|status| status.state == SentState::Green);
            if pull.head == base || (is_green && !statuses.is_empty()) {
                return Ok(vec![pull.head.clone()]);
            }
        }
        Ok(vec![base.to_owned(), pull.head.clone()])
    }

    /// Saves the ledger, which must list the commit, and pushes. The landing then waits for the commit's tests.
    pub(super) async fn add_commit(&self, mut pull: Pull, commit: BuiltCommit) -> Failed {
        if let Err(failed) = self.save(&mut pull, &waiting(NEW_COMMIT)).await {
            return failed;
        }
        if let Err(failed) = self.push(Some(pull.head.as_str()), commit).await {
            // The host may also keep the commit of a push that it has refused.
            pull.ledger.folder.pending.take_if(|_| failed.error.code != HOST_UNAVAILABLE);
            return self.save(&mut pull, &waiting(NEW_COMMIT)).await.err().unwrap_or(failed);
        }
        pull.ledger.confirm_push();
        self.wait(pull, NEW_COMMIT).await
    }

    pub(super) async fn take_in(&self, mut pull: Pull) -> Result<Value, Failed> {
        let is_published =
            pull.ledger.round == self.round && pull.ledger.folder.dropped != pull.ledger.previous;
        let text = match (pull.ledger.needs_reset(), is_published) {
            (false, _) => MERGED_IN.to_owned(),
            (true, true) => RESET.to_owned(),
            (true, false) => {
                format!("{RESET} Your last round was not published, so repeat its edits and its answer.")
            }
        };
        self.take_back(&mut pull).await?;
        self.feedback(pull, &text, true).await
    }

    /// The worker's commit is void if a branch has moved since its order.
    pub(super) fn take_built(&mut self, parents: &[String]) -> Option<BuiltCommit> {
        if self.report.parents == parents { self.report.commit.take() } else { None }
    }

    async fn push(&self, old: Option<&str>, commit: BuiltCommit) -> Result<(), Failed> {
        self.action.check_wanted()?;
        let BuiltCommit { sha, pack } = commit;
        let push = Push { branch: &self.branch, old, new: &sha, pack };
        let Err(error) = self.action.hosts.push(&self.action.remote, push).await else { return Ok(()) };
        if matches!(error, HostError::Invalid(_)) {
            let head = self.action.head_of(&self.branch).await?;
            // An earlier request with this commit has arrived late.
            if head.as_ref() == Some(&sha) {
                return Ok(());
            }
            if head.as_deref() != old {
                return Err(self.action.paused("the branch has moved during the push"));
            }
        }
        Err(error.into())
    }

    pub(super) async fn answer_on(&self, pull: &Pull) -> Result<(), Failed> {
        self.post_answer(Thread::PullRequest(pull.number)).await
    }

    async fn post_answer(&self, thread: Thread) -> Result<(), Failed> {
        self.action.post_once(thread, &self.answer(), &self.round).await
    }

    fn answer(&self) -> String {
        cut(&inert(&self.arguments.body), ANSWER_BYTES_MAX)
    }

    /// The default is the issue's title at the time of its label.
    fn title(&self) -> String {
        let trigger = self.action.runs.last().and_then(|top| top.origin.trigger.as_ref());
        let trigger: Value =
            trigger.and_then(|text| json_text::parse_stored(text.as_str()).ok()).unwrap_or_default();
        let of_issue = trigger["issue"]["title"].as_str().map(|title| inert(&without_skip_mark(title)));
        let titles = [self.arguments.title.as_deref(), of_issue.as_deref()];
        let line = titles.into_iter().flatten().find_map(|title| title.trim().lines().next());
        line.unwrap_or(TITLE_DEFAULT).chars().take(TITLE_CHARS_MAX).collect()
    }
}

/// The title of a stranger's issue becomes the message of a commit, where `[skip ci]` would turn tests off.
fn without_skip_mark(title: &str) -> String {
    let lower = title.to_lowercase();
    let has_mark = ["[skip", "skip]", "[no ci]"].into_iter().any(|part| lower.contains(part));
    if has_mark { title.replace('[', "(").replace(']', ")") } else { title.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_title_of_an_issue_skips_no_tests() {
        for (title, expected) in [
            ("Fix [Skip CI]", "Fix (Skip CI)"),
            ("[ci skip] Fix", "(ci skip) Fix"),
            ("[ui] Skip", "[ui] Skip"),
        ] {
            assert_eq!(without_skip_mark(title), expected);
        }
    }
}

//! The merge queue. The first approved pull request gets the target merged into its branch, where its tests run again.
//! Only a green head that contains the tip is merged, so the order of the queue saves tests but decides nothing else.

use std::{collections::BTreeSet, time::Duration};

use orc_api::repo_actions::{HOST_UNAVAILABLE, LAND, MERGE_REFUSED};
use orc_domain::{State, TaskId, Token};
use orc_internal::{
    commit_order::CommitOrder,
    git_host::{
        CommitStatus, HostError, Merge, MergeMethod, MergeResult, MergeRules, QueueRequest, QueueState,
        ReviewVerdict, SentState,
    },
};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    super::{
        Failed,
        readiness::{in_force, names_in},
    },
    Landing, Pull,
    commands::describe_conflict,
    forks::UPDATING,
    host_queue::{IN_HOST_QUEUE, Route},
    ledger::{Entry, Ledger, PLACE_MS},
    talk::Talk,
    unreadable,
};
use crate::repositories::{audit_decision, up_to_date_advice};

/// Each of these costs a call to the host. The nearest ones are read.
const OLDER_MAX: usize = 50;
const TURN_PAUSE: Duration = Duration::from_millis(100);
const TURN_PAUSES_MAX: usize = 100;
const LAGGING: &str = "the host has not read its newest commit yet";
const TRAIN_BUSY: &str = "the merge train has other merge requests, and runs no `pullRequest` file";
const TIP_MOVED: &str = "its target has just moved";

impl Landing<'_> {
    /// The pull request is approved, and has no red status. Only that of an agent has `talk`.
    pub(super) async fn queue(
        &mut self,
        mut pull: Pull,
        talk: Option<Talk>,
        statuses: &[CommitStatus],
    ) -> Result<Value, Failed> {
        let action = self.action;
        let place = action.hosts.host_queue(&action.remote, pull.number, QueueRequest::Read).await?;
        let route = self.route(&pull, &place).await?;
        if place == QueueState::Inside {
            pull.ledger.is_handed_over = true;
            let stays = match route {
                Route::Train { is_clear } => is_clear && self.contains(&pull.head, &self.tip).await?,
                Route::Own | Route::Host | Route::Unguarded(_) => true,
            };
            if !stays {
                self.take_back(&mut pull).await?;
            }
            return Err(self.leave(pull, if stays { IN_HOST_QUEUE } else { TIP_MOVED }).await);
        }
        if place == QueueState::Outside && pull.ledger.is_handed_over {
            return self.ejected(pull, talk).await;
        }
        match &route {
            Route::Unguarded(cause) => return Err(self.leave(pull, cause).await),
            Route::Train { is_clear: false } => return Err(self.wait(pull, TRAIN_BUSY).await),
            Route::Own | Route::Host | Route::Train { .. } => {}
        }
        if let Some(names) = names_in(statuses, &[SentState::Cancelled]) {
            return Err(self
                .leave(pull, &format!("{names} has ended without a verdict: run it again"))
                .await);
        }
        if let Some(names) = names_in(statuses, &[SentState::Pending]) {
            return Err(self.wait(pull, &format!("it has no result of {names} yet")).await);
        }
        if pull.proposal.request.sha != pull.head {
            return Err(self.wait(pull, LAGGING).await);
        }
        if !pull.ledger.base.is_empty() {
            self.check_base(&pull.ledger.base).await?;
        }
        let is_current = self.contains(&pull.head, &self.tip).await?;
        if !is_current && route != Route::Host {
            return self.update(pull, talk).await;
        }
        if let Some(cause) = self.missing_result(&pull, statuses, is_current).await? {
            return Err(self.wait(pull, &cause).await);
        }
        if route == Route::Own { self.merge(pull).await } else { self.hand_over(pull, talk, &route).await }
    }

    pub(super) async fn audit(&self, pull: &mut Pull, login: &str) -> Result<(), Failed> {
        if pull.ledger.is_audited {
            return Ok(());
        }
        let subject = format!("{}#{} {}", self.action.git.repo, pull.number, pull.head);
        let recorded = audit_decision(self.action.proposer, login, &subject).await;
        recorded.map_err(|error| self.action.paused(&format!("the audit log is unavailable: {error}")))?;
        pull.ledger.is_audited = true;
        self.save(pull, &format!("{login} has approved this pull request.")).await
    }

    /// Merges the tip into the branch, once no older pull request is in the queue.
    async fn update(&mut self, mut pull: Pull, talk: Option<Talk>) -> Result<Value, Failed> {
        if let Some(rules) = pull.ledger.unguarded_under.take()
            && rules == self.merge_rules().await?
        {
            return Err(self.await_rule(pull, rules).await);
        }
        let now = self.action.cluster.now().0;
        let entry = self.action.runs.first().map(|run| pull.ledger.next_entry(run.id, now));
        let is_fresh = pull.ledger.entry.is_some_and(|own| self.holds_place(own, now + PLACE_MS / 2));
        if !is_fresh {
            pull.ledger.entry = entry;
        }
        if pull.awaits_update(now) {
            return Err(self.wait(pull, UPDATING).await);
        }
        // With the tip first, a fast-forward keeps the first parents of the target.
        let parents = vec![self.tip.clone(), pull.head.clone()];
        if self.report.parents != parents {
            if self.is_behind_others(pull.number, now).await? {
                return Err(self.wait(pull, "an older pull request is ahead of it in the merge queue").await);
            }
            let message = format!("Merge {} into {}", self.branch, self.target);
            return self
                .order(CommitOrder {
                    parents,
                    is_merge: true,
                    seconds: now / 1000,
                    message,
                    ..CommitOrder::default()
                })
                .await;
        }
        let Some(commit) = self.take_built(&parents) else {
            return self.conflict(pull, talk, &self.report.conflicts).await;
        };
        if pull.proposal.request.is_fork {
            pull.ledger.entry = entry;
            return self.update_fork(pull, now).await;
        }
        pull.ledger.heads.push(commit.sha.clone());
        (pull.ledger.base, pull.ledger.entry) = (self.tip.clone(), entry);
        Err(self.add_commit(pull, commit).await)
    }

    pub(super) async fn conflict(
        &self,
        pull: Pull,
        talk: Option<Talk>,
        paths: &[String],
    ) -> Result<Value, Failed> {
        let Some(talk) = talk else { return self.stop(pull, &describe_conflict(self.target, paths)).await };
        let place = if paths.is_empty() { String::new() } else { format!(" in {}", paths.join(", ")) };
        let cause = format!(
            "The pull request conflicts with {}{place}. That branch is now merged into your folder. Resolve the \
             conflict markers, and keep the intent of both sides.",
            self.target
        );
        self.give_back(pull, talk, Some(cause)).await
    }

    async fn is_behind_others(&self, own: u64, now: u64) -> Result<bool, Failed> {
        for number in self.older_than(own) {
            let proposal = self.action.hosts.proposal(&self.action.remote, number).await?;
            let entry = Ledger::read(&proposal.body, &self.signer, &proposal.request.branch).entry;
            if proposal.is_open && entry.is_some_and(|entry| self.holds_place(entry, now)) {
                return Ok(true);
            }
        }
        let commands = self.action.live_commands().await?;
        let older: BTreeSet<u64> =
            commands.iter().map(|live| live.number).filter(|number| *number < own).collect();
        for number in older.into_iter().rev().take(OLDER_MAX) {
            let notes = match self.notes_on(number).await {
                Err(HostError::Invalid(_) | HostError::NotFound(_)) => Vec::new(),
                notes => notes?,
            };
            if notes.iter().filter_map(|(_, ledger)| ledger.entry).any(|entry| self.holds_place(entry, now)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn older_than(&self, own: u64) -> Vec<u64> {
        let older = self.open.iter().filter(|request| request.number < own && request.base == self.target);
        let mut numbers: Vec<u64> = older.map(|request| request.number).collect();
        numbers.sort_unstable();
        numbers.into_iter().rev().take(OLDER_MAX).collect()
    }

    fn holds_place(&self, entry: Entry, at_ms: u64) -> bool {
        at_ms < entry.until && self.action.cluster.run(&entry.run).is_some_and(|run| run.ended_at.is_none())
    }

    /// The head contains the tip, so each method gives the tested tree if the host compares the tip.
    async fn merge(&self, mut pull: Pull) -> Result<Value, Failed> {
        let action = self.action;
        self.await_turn().await?;
        let methods = match self.arguments.method {
            Some(method) => vec![method],
            None => vec![MergeMethod::FastForward, MergeMethod::Merge, MergeMethod::Squash],
        };
        let mut causes = Vec::new();
        for method in methods {
            if method != MergeMethod::FastForward {
                let rules = self.merge_rules().await?;
                // A hidden rule counts as set, because no setting could end that wait.
                if rules.requires_up_to_date == Some(false) {
                    // The fast-forward may only have lost a race.
                    self.check_tip().await?;
                    return Err(self.await_rule(pull, rules).await);
                }
                self.expect_merge(&mut pull).await?;
            }
            self.check_news(&pull).await?;
            let (tip, verdicts, head) =
                tokio::join!(self.check_tip(), self.check_verdicts(&pull), action.read_head(&pull.proposal));
            tip.and(verdicts)?;
            if head?.as_ref() != Some(&pull.head) {
                return Err(action.paused("the branch has just moved"));
            }
            action.check_wanted()?;
            let merge = Merge { proposal: &pull.proposal, commit: &pull.head, parent: &self.tip, method };
            let result = action.hosts.merge(&action.remote, merge).await?;
            match result {
                MergeResult::Merged => return self.confirm(pull, method).await,
                MergeResult::MethodRefused(cause) => causes.push(cause),
                MergeResult::Pending(cause) => return Err(self.leave(pull, &cause).await),
                MergeResult::Refused(cause) => return Err(self.wait(pull, &cause).await),
            }
        }
        // A fast-forward is also refused if it loses a race.
        self.check_tip().await?;
        let message = format!(
            "#{} cannot be merged ({}): allow a `method` on the host",
            pull.number,
            causes.join("; ")
        );
        self.finish(&mut pull, &message).await;
        Err(Failed::new(MERGE_REFUSED, message))
    }

    async fn merge_rules(&self) -> Result<MergeRules, HostError> {
        self.action.hosts.merge_rules(&self.action.remote, self.target).await
    }

    async fn await_rule(&self, mut pull: Pull, rules: MergeRules) -> Failed {
        pull.ledger.unguarded_under = Some(rules);
        let (target, advice) = (self.target, up_to_date_advice(self.action.remote.kind));
        let cause =
            format!("without a fast-forward, the host could merge an untested push to {target}: {advice}");
        self.leave(pull, &cause).await
    }

    /// Records the tip that the host's commit must follow.
    pub(super) async fn expect_merge(&self, pull: &mut Pull) -> Result<(), Failed> {
        if pull.ledger.merged_onto.is_some() {
            return Ok(());
        }
        pull.ledger.merged_onto = Some(self.tip.clone());
        self.save(pull, "The host is merging this pull request.").await
    }

    async fn confirm(&self, pull: Pull, method: MergeMethod) -> Result<Value, Failed> {
        let commit = match method {
            MergeMethod::FastForward => Some(pull.head.clone()),
            MergeMethod::Merge | MergeMethod::Squash => {
                self.action.hosts.proposal(&self.action.remote, pull.number).await?.merged_as
            }
        };
        let commit =
            commit.ok_or_else(|| Failed::new(HOST_UNAVAILABLE, "the host has not finished the merge"))?;
        self.merged(pull, commit).await
    }

    /// Reads the conditions of the merge again, because many calls and a wait for other landings may have passed since.
    /// The next attempt acts on a difference.
    pub(super) async fn check_news(&self, pull: &Pull) -> Result<(), Failed> {
        let (action, number) = (self.action, pull.number);
        let changed = |part: &str| action.paused(&format!("the {part} of #{number} has just changed"));
        let proposal = action.hosts.proposal(&action.remote, number).await?;
        let is_same = proposal.request.base == self.target && proposal.request.sha == pull.head;
        if !proposal.is_open || !is_same || action.closed_issue().await?.is_some() {
            return Err(changed("state"));
        }
        if !self.is_commanded() {
            let talk = match Talk::read(action, pull).await {
                Err(HostError::Invalid(cause)) => return Err(action.paused(&cause)),
                talk => talk?,
            };
            if talk.calls_agent() || talk.objection(&pull.head).is_some() {
                return Err(changed("discussion"));
            }
        }
        let statuses = action.hosts.commit_statuses(&action.remote, &pull.head, Some(number)).await?;
        let is_green = statuses.iter().all(|status| status.state == SentState::Green);
        if is_green { Ok(()) } else { Err(changed("status")) }
    }

    pub(super) async fn check_tip(&self) -> Result<(), Failed> {
        let tip = self.action.head_of(self.target).await?;
        if tip.as_ref() == Some(&self.tip) { Ok(()) } else { Err(self.action.paused(TIP_MOVED)) }
    }

    /// No host compares the reviews in its merge call, so no other read may begin between this one and that call.
    pub(super) async fn check_verdicts(&self, pull: &Pull) -> Result<(), Failed> {
        let reviews = match self.action.hosts.reviews(&self.action.remote, pull.number).await {
            Err(HostError::Invalid(cause)) => return Err(self.action.paused(&cause)),
            reviews => reviews?,
        };
        let is_same = |verdict| in_force(&reviews, verdict) == in_force(&pull.reviews, verdict);
        if is_same(ReviewVerdict::ChangesRequested) && is_same(ReviewVerdict::Approved) {
            return Ok(());
        }
        Err(self.action.paused(&format!("the reviews of #{} have just changed", pull.number)))
    }

    /// A host that makes the commit may not compare the tip, so two landings must not merge at once. Each waits for
    /// the attempts with a lower fencing token. It then reads the tip again.
    async fn await_turn(&self) -> Result<(), Failed> {
        let (cluster, repo_id) = (self.action.cluster, self.action.git.repo_id);
        let own = self.action.task.assignment.as_ref().map(|assignment| assignment.token).unwrap_or_default();
        let found = cluster.inspect(move |state: &State| earlier_attempts(state, repo_id, own)).await;
        let mut earlier = found.map_err(unreadable)?;
        for _ in 0..TURN_PAUSES_MAX {
            earlier.retain(|(id, token)| cluster.task(id).is_some_and(|task| task.is_current(*token)));
            if earlier.is_empty() {
                return Ok(());
            }
            sleep(TURN_PAUSE).await;
        }
        Err(self.action.paused("another landing of the repository is busy"))
    }
}

fn earlier_attempts(state: &State, repo_id: u64, own: Token) -> Vec<(TaskId, Token)> {
    let attempt = |id: &TaskId| {
        let task = state.tasks.get(id).filter(|task| &*task.action == LAND)?;
        let git = state.runs.get(&id.step()?.0)?.origin.repository_file()?;
        let token = task.assignment.as_ref()?.token;
        (git.repo_id == repo_id && token < own).then_some((*id, token))
    };
    state.running().values().flatten().filter_map(attempt).collect()
}

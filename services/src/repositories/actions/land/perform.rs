//! Carries out the chore or the act that a decision has chosen.

use std::ops::ControlFlow::{self, Break, Continue};

use futures::FutureExt;
use orc_api::repo_actions::{HOST_UNAVAILABLE, MERGE_REFUSED};
use orc_domain::{WaitsOn, WorkWait};
use orc_internal::{
    commit_order::CommitOrder,
    commit_status::one_line,
    git_host::{Draft, HostError, Merge, MergeMethod, MergeResult, Push, QueueRequest, QueueState, Thread},
};
use serde_json::{Value, json};

use super::{
    super::{Action, BuiltCommit, Failed, HOST_REFUSED, LOGS, texts::inert},
    Landing,
    decide::{NEW_COMMIT, UPDATING},
    ended,
    facts::{Facts, Known},
    ledger::without_state,
    notes::waiting,
    record::News,
    step::{Act, Chore, Ending},
};
use crate::repositories::audit_decision;

const CAUSE_CHARS_MAX: usize = 600;
const WORKING: &str =
    "The agent is working on the feedback. If it has a question, answer on its issue or in the dashboard.";

impl Landing<'_> {
    pub(super) async fn do_chore(&mut self, chore: Chore) -> Result<(), Failed> {
        let action = self.action;
        match &chore {
            Chore::TakeBack => {
                let number = self.number();
                let state = action.hosts.host_queue(&action.remote, number, QueueRequest::Leave).await?;
                if let QueueState::Refused(cause) = state {
                    return Err(action.paused(&format!("#{number} cannot leave the host's queue ({cause})")));
                }
            }
            Chore::Answer(thread) => action.post_once(*thread, &self.answer, &self.facts.round).await?,
            Chore::Comment(text) => {
                action.post_once(Thread::PullRequest(self.number()), text, &action.fingerprint(text)).await?;
            }
            Chore::AwaitTurn => self.await_turn().await?,
            Chore::Reply(text) => action.reply(text).await?,
            Chore::Audit(login) => {
                let subject = format!("{}#{} {}", action.git.repo, self.number(), self.facts.head);
                let recorded = audit_decision(action.proposer, login, &subject).await;
                recorded.map_err(|error| action.paused(&format!("the audit log is unavailable: {error}")))?;
            }
            Chore::RemoveBranch => {
                action.remove_merged_branch(self.number(), &self.proposal().request.sha).await
            }
        }
        self.facts.answers.chores.push(chore);
        Ok(())
    }

    /// Breaks with the output of the call.
    pub(super) async fn perform(&mut self, act: Act) -> Result<ControlFlow<Value>, Failed> {
        let action = self.action;
        match act {
            Act::Save(state) => self.save(&state).await.map(Continue),
            Act::UpdateFork => self.update_fork().await.map(Continue),
            Act::HandOver { is_train } => self.hand_over(is_train).await.map(Continue),
            Act::Merge { method, is_waived } => self.merge(method, is_waived).await.map(Continue),
            Act::Order(order) => {
                let author = action.hosts.author(&action.remote).await?;
                Ok(Break(json!({CommitOrder::OUTPUT: CommitOrder { author, ..*order }})))
            }
            Act::Open { title, issue } => self.open(&title, issue).boxed().await.map(Continue),
            Act::Push => {
                self.add_commit().await?;
                Err(self.wait(NEW_COMMIT, WaitsOn::Machines).await)
            }
            Act::Wait(cause, on) => Err(self.wait(&cause, on).await),
            Act::Pause(message) => Err(action.paused(&message)),
            Act::GiveBack { feedback, onto, cause } => {
                self.check_ticket().await?;
                self.save(WORKING).await?;
                self.record(News { next: Some(cause), ..News::default() }).await?;
                let mut output =
                    ended(self.facts.proposal.as_ref().map(|proposal| proposal.request.number), None);
                output[LOGS] = json!(self.facts.known.failures.take().map(|failures| failures.logs));
                (output["done"], output["feedback"], output["onto"]) =
                    (false.into(), feedback.into(), onto.into());
                Ok(Break(output))
            }
            Act::End(ending) => self.end(ending).await.map(Break),
            Act::Fail { code, message } => Err(Failed::new(code, message)),
            Act::WrongTarget(number) => Err(action.wrong_target(number).await),
        }
    }

    async fn wait(&mut self, cause: &str, on: WaitsOn) -> Failed {
        let saved = async {
            self.save(&waiting(cause)).await?;
            self.record(News { wait: Some(wait_of(cause, on)), ..News::default() }).await
        };
        match saved.await {
            Ok(()) => self.action.paused(&format!("#{} waits, because {cause}", self.number())),
            Err(failed) => failed,
        }
    }

    /// Returns only after a refused push.
    async fn open(&mut self, title: &str, issue: Option<u64>) -> Result<(), Failed> {
        let action = self.action;
        (self.ledger.run, self.ledger.is_of_agent) = (self.facts.top, true);
        if self.facts.head.is_empty() {
            match self.push().await {
                Err(failed) if failed.error.code == HOST_REFUSED => {
                    self.facts.answers.push_refusal = Some(failed.error.message);
                    return Ok(());
                }
                pushed => pushed?,
            }
        }
        let relation = if action.is_only_change().await? { "Closes" } else { "Part of" };
        let (Facts { branch, target, .. }, state) = (&self.facts, waiting(NEW_COMMIT));
        let start = match (issue.map(|number| action.settings.issue(number)), &self.item) {
            // With a word such as "Closes", Linear's own integration would move the issue too.
            (Some(id), Some(item)) if id.team.is_some() => format!("Issue: [{id}]({})\n\n", item.ticket.url),
            (id, _) => id.map(|id| format!("{relation} {id}\n\n")).unwrap_or_default(),
        };
        let text = format!("{start}{}", self.answer);
        let mut body = self.ledger.write(&text, &state, &self.signer, branch)?.unwrap_or(text);
        if self.takes_notes() {
            body = without_state(&body).unwrap_or(body);
        }
        action.check_wanted()?;
        let draft = Draft { number: None, branch, base: target, title, body: &body };
        let (number, url) = action.hosts.propose(&action.remote, draft).await?;
        if self.takes_notes() {
            self.save_note(number, &state).await?;
        }
        let wait = Some(wait_of(NEW_COMMIT, WaitsOn::Machines));
        self.record(News { wait, opened: Some(number), ..News::default() }).await?;
        Err(action.paused(&format!("the pull request is open at {url}")))
    }

    async fn add_commit(&mut self) -> Result<(), Failed> {
        self.save(&waiting(NEW_COMMIT)).await?;
        if let Err(failed) = self.push().await {
            // The host may also keep the commit of a push that it has refused.
            self.ledger.folder.pending.take_if(|_| failed.error.code != HOST_UNAVAILABLE);
            self.save(&waiting(NEW_COMMIT)).await?;
            return Err(failed);
        }
        self.ledger.confirm_push();
        Ok(())
    }

    async fn push(&mut self) -> Result<(), Failed> {
        let BuiltCommit { sha, pack } =
            self.built.take().expect("a decision pushes only the worker's commit");
        let (action, Facts { branch, head, .. }) = (self.action, &self.facts);
        let old = Some(head.as_str()).filter(|head| !head.is_empty());
        action.check_wanted()?;
        let Err(error) = action.hosts.push(&action.remote, Push { branch, old, new: &sha, pack }).await
        else {
            return Ok(());
        };
        if matches!(error, HostError::Invalid(_)) {
            let head = action.head_of(branch).await?;
            // An earlier request with this commit has arrived late.
            if head.as_ref() == Some(&sha) {
                return Ok(());
            }
            if head.as_deref() != old {
                return Err(action.paused("the branch has moved during the push"));
            }
        }
        Err(error.into())
    }

    async fn update_fork(&mut self) -> Result<(), Failed> {
        self.save(&waiting(UPDATING)).await?;
        match self.action.hosts.update_branch(&self.action.remote, self.number(), &self.facts.head).await {
            Err(HostError::Invalid(_) | HostError::Permission(_)) => {
                self.facts.answers.is_update_refused = true
            }
            answer => answer?,
        }
        Ok(())
    }

    async fn hand_over(&mut self, is_train: bool) -> Result<(), Failed> {
        self.check_before_hand_over(is_train).await?;
        let (Action { hosts, remote, .. }, request) = (self.action, QueueRequest::Enter(&self.facts.head));
        self.facts.answers.hand_over = Some(hosts.host_queue(remote, self.number(), request).await?);
        Ok(())
    }

    async fn merge(&mut self, method: MergeMethod, is_waived: bool) -> Result<(), Failed> {
        self.check_before_merge().await?;
        let (Action { hosts, remote, .. }, Facts { head, tip, .. }) = (self.action, &self.facts);
        let mut proposal = self.proposal().clone();
        proposal.obstacle.take_if(|_| is_waived);
        let result =
            hosts.merge(remote, Merge { proposal: &proposal, commit: head, parent: tip, method }).await?;
        if result != MergeResult::Merged {
            self.facts.answers.refusals.push(result);
            return Ok(());
        }
        let commit = match method {
            MergeMethod::FastForward => Some(head.clone()),
            MergeMethod::Merge | MergeMethod::Squash | MergeMethod::Rebase => {
                hosts.proposal(remote, self.number()).await?.merged_as
            }
        };
        let commit =
            commit.ok_or_else(|| Failed::new(HOST_UNAVAILABLE, "the host has not finished the merge"))?;
        self.facts.answers.merged_as = Some(commit);
        // The next decision looks for objections that have arrived since these reads.
        self.facts.known = Known::default();
        Ok(())
    }

    async fn end(&mut self, ending: Ending) -> Result<Value, Failed> {
        let number = self.facts.proposal.as_ref().map(|proposal| proposal.request.number);
        let mut output = ended(number, None);
        let merged_as = match &ending {
            Ending::Merged(commit) | Ending::Unapproved { commit, .. } => Some(commit.as_str()),
            Ending::Unopened | Ending::Closed(_) | Ending::Dropped(_) | Ending::Refused(_) => None,
        };
        self.record(News { merged_as, ..News::default() }).await?;
        match ending {
            Ending::Unopened => {}
            Ending::Closed(state) => self.finish(state).await,
            Ending::Dropped(reply) => {
                self.finish("This pull request has left the queue.").await;
                output["feedback"] = reply.into();
            }
            Ending::Refused(message) => {
                self.finish(&message).await;
                return Err(Failed::new(MERGE_REFUSED, message));
            }
            Ending::Merged(commit) => {
                self.finish(&format!("Merged as {commit}.")).await;
                output = ended(number, Some(&commit));
            }
            Ending::Unapproved { commit, message } => {
                self.finish(&message).await;
                let (thread, id) = (Thread::PullRequest(self.number()), self.action.fingerprint(&commit));
                let output = ended(number, Some(&commit));
                return Err(match self.action.post_once(thread, &inert(&message), &id).await {
                    Err(failed) if failed.error.code != HOST_REFUSED => failed,
                    // A locked thread must not hide the result.
                    _ => Failed { output, ..Failed::new("MERGED_UNAPPROVED", message) },
                });
            }
        }
        Ok(output)
    }
}

fn wait_of(cause: &str, on: WaitsOn) -> WorkWait {
    WorkWait {
        on,
        text: format!("The pull request waits, because {}.", one_line(cause, CAUSE_CHARS_MAX)).into(),
    }
}

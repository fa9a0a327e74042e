//! Puts the change of a round on the branch. The first one opens the pull request, and later edits add a commit.

use orc_api::codes::INVALID_PAYLOAD;
use orc_domain::RoundCause;
use orc_internal::{
    commit_order::CommitOrder,
    git_host::{SentState, Thread},
};

use super::{
    super::{
        super::HOST_REFUSED,
        facts::{Change, Facts, Round, need},
        ledger::{Ledger, Pending},
        step::{Act, Chore, Decided, Ending, Query, fail, order},
    },
    Decider,
};

/// The limit of `change.onto`.
const PARENTS_MAX: usize = 10;
const MERGED_IN: &str = "The pull request has commits that your last change lacks. They are now merged into your \
    folder. Resolve any conflict markers, and keep the intent of both sides.";
pub(super) const RESOLVE: &str = "That branch is now merged into your folder. Resolve the conflict markers, and keep the intent of both sides.";
const RESET: &str = "A person has rewritten the branch of the pull request, and its files have replaced those of your \
    folder. Do not bring back what that person has removed.";

/// The branch exists if an earlier attempt has pushed it, but has opened no pull request.
pub(super) fn open(facts: &Facts, round: &Round, ledger: &mut Ledger) -> Decided {
    let (Facts { branch, head, .. }, Round { change, title, issue, .. }) = (facts, round);
    if !round.is_wanted {
        return Ok(Act::End(Ending::Unopened));
    }
    if let Some(number) = facts.listed {
        return Ok(Act::WrongTarget(number));
    }
    facts.check_publishable()?;
    if change.files.is_empty() {
        if let Some(number) = issue {
            facts.after(Chore::Answer(Thread::Issue(*number)))?;
        }
        return Ok(Act::End(Ending::Unopened));
    }
    check_base(facts, &change.base)?;
    check_parents(facts, change, None)?;
    let (parents, seconds, message) = (vec![change.base.clone()], round.first_seconds, title.clone());
    let wanted = CommitOrder {
        parents,
        seconds,
        message,
        onto: later_parent(facts, &change.base)?,
        ..CommitOrder::default()
    };
    if facts.report.parents != wanted.inputs() {
        return Ok(order(wanted));
    }
    if let Some(cause) = &facts.answers.push_refusal {
        return Ok(fail(HOST_REFUSED, cause));
    }
    let Some(commit) = facts.report.commit.as_deref() else {
        let feedback = format!("Your change conflicts with {}. {RESOLVE}", facts.target);
        return Ok(Act::GiveBack { feedback, onto: vec![facts.tip.clone()], cause: RoundCause::Conflict });
    };
    if !head.is_empty() && head != commit {
        let message =
            format!("{branch} has another commit, {head:.12}: delete that branch, and retry the run");
        return Ok(fail("HEAD_MOVED", message));
    }
    *ledger = Ledger::default().with_round(
        &facts.round,
        commit,
        wanted.onto.as_ref().unwrap_or(&change.base),
        None,
    );
    ledger.index = round.index;
    Ok(Act::Open { title: title.clone(), issue: *issue })
}

/// The commit of the target on which the first commit stands, unless that is its `base`.
///
/// Without the permission for workflows, GitHub refuses a push whose workflow files no branch has any longer. So a commit
/// that the host has refused is built again on the tip.
fn later_parent(facts: &Facts, base: &str) -> Decided<Option<String>> {
    let Facts { head, tip, report, answers, .. } = facts;
    let parent = if head.is_empty() {
        let is_refused = answers.push_refusal.is_some() && facts.worker_moves_commits()?;
        (is_refused || report.parents.len() > 1).then_some(tip)
    } else {
        facts.parents(head)?.first()
    };
    match parent.filter(|parent| *parent != base) {
        Some(parent) if facts.contains(tip, parent)? && facts.contains(parent, base)? => {
            Ok(Some(parent.clone()))
        }
        Some(_) | None => Ok(None),
    }
}

impl Decider<'_> {
    /// A merge of a rewritten branch into the agent's folder would bring back all that the person has removed.
    pub(super) fn notice_forced_push(&mut self, round: &Round) -> Decided<()> {
        let folder = &mut self.ledger.folder;
        let lacks_reset = folder.dropped.is_some() && folder.dropped != round.change.dropped;
        folder.pending.take_if(|pending| *pending == Pending::Reset && !lacks_reset);
        if self.ledger.needs_reset() {
            return Ok(());
        }
        let dropped = self.dropped_commit()?;
        let ledger = &mut self.ledger;
        if dropped.is_some() {
            (ledger.folder.dropped, ledger.folder.pending) = (dropped, Some(Pending::Reset));
            if ledger.round == self.facts.round {
                ledger.given.clear();
            }
        } else if lacks_reset && ledger.is_ahead_of(&self.facts.round, round.index) {
            // The folder of a run that has gone back is older than its reset.
            ledger.folder.pending = Some(Pending::Reset);
        }
        Ok(())
    }

    /// A commit of the folder that the branch lacks, and may have had.
    fn dropped_commit(&mut self) -> Decided<Option<String>> {
        let (facts, Ledger { commit, folder, heads, .. }) = (self.facts, &self.ledger);
        let is_in_doubt = folder.pending == Some(Pending::Push);
        let newest = if is_in_doubt { commit } else { &folder.held };
        let is_kept = newest.is_empty() || (newest == commit && heads.contains(&facts.head));
        if is_kept || facts.contains(&facts.head, newest)? {
            if is_in_doubt {
                self.ledger.confirm_push();
            }
            return Ok(None);
        }
        // An earlier head looks like a forced push.
        if !need(facts.known.is_settled, Query::Settled)? {
            return Err(Act::Pause("the pull request has just changed".to_owned()).into());
        }
        // The host keeps a dropped commit, so one that it lacks was never on the branch.
        if !is_in_doubt || facts.may_contain(commit, &folder.held)? != Some(true) {
            return Ok((!facts.contains(&facts.head, &folder.held)?).then(|| folder.held.clone()));
        }
        // A refused push and an undone one leave the same traces, so only a person may bring the commit back.
        facts.after(Chore::Comment(format!(
            "The branch lacks the agent's commit {commit}: its push has failed, or a person has undone it. The \
             agent continues without that work. To keep it, fetch the commit and merge it into the branch."
        )))?;
        Ok(Some(commit.clone()))
    }

    /// The new commit gets the change's tree as it is. It would undo any commit that the workspace has not taken in.
    pub(super) fn add_round(&mut self, round: &Round) -> Decided {
        let (facts @ Facts { head, .. }, Round { change, index, .. }) = (self.facts, round);
        let is_new = self.ledger.round != facts.round;
        if *index > 0 && change.parents.is_empty() && is_new {
            return Ok(fail(
                INVALID_PAYLOAD,
                "the change has not taken in the last round's commits: pass that round's `onto` to `change.onto`",
            ));
        }
        check_base(facts, &change.base)?;
        // Such a run has neither the later commits nor the last feedback.
        let is_behind = self.ledger.is_ahead_of(&facts.round, *index);
        if is_behind {
            self.ledger.given.clear();
        }
        // A reset has taken the earlier rounds out of the folder, and their commits can return to the branch.
        if change.dropped.is_some() && is_new {
            (self.ledger.is_adopted, self.ledger.previous) = (true, None);
        }
        let is_own = self.ledger.is_own(head) && !(is_behind && self.ledger.previous.is_some());
        if self.ledger.needs_reset() {
            return self.take_in();
        }
        if !is_own && !change.parents.contains(head) {
            // The next round answers only the merge.
            if !is_behind {
                facts.check_publishable()?;
                self.answer()?;
            }
            return self.take_in();
        }
        if !self.ledger.base.is_empty() && !facts.contains(&change.base, &self.ledger.base)? {
            check_base(facts, &self.ledger.base)?;
            return self.take_in();
        }
        check_parents(facts, change, Some(head))?;
        facts.check_publishable()?;
        self.commit_round(round)
    }

    fn commit_round(&mut self, round: &Round) -> Decided {
        let (facts @ Facts { head, .. }, base) = (self.facts, &round.change.base);
        let parents = self.parents_of_round(base)?;
        let Some(commit) = facts.built(&parents) else {
            let (seconds, message) = (round.seconds, format!("Revise: {}", round.title));
            let existing =
                (self.ledger.may_keep_head && self.ledger.heads.contains(head)).then(|| head.clone());
            return Ok(order(CommitOrder { parents, seconds, message, existing, ..CommitOrder::default() }));
        };
        self.answer()?;
        let act = if commit == head {
            self.ledger.begin_round(&facts.round);
            Act::wait("the agent has just answered")
        } else {
            self.ledger = self.ledger.clone().with_round(&facts.round, commit, base, Some(head.clone()));
            Act::Push
        };
        self.ledger.index = round.index;
        Ok(act)
    }

    /// After a fast-forward, the first parents of the commit are those of the target, where `git bisect` must find no
    /// red one. So only a green head that has the base becomes the first parent.
    fn parents_of_round(&self, base: &str) -> Decided<Vec<String>> {
        let head = &self.facts.head;
        if self.facts.contains(head, base)? {
            let statuses = self.facts.statuses(head)?;
            let is_green = statuses.iter().all(|status| status.state == SentState::Green);
            if head == base || (is_green && !statuses.is_empty()) {
                return Ok(vec![head.clone()]);
            }
        }
        Ok(vec![base.to_owned(), head.clone()])
    }

    /// A person has pushed the head.
    pub(super) fn adopt(&mut self, round: &Round) -> Decided {
        // That push has preceded the one of the agent's commit.
        if !self.facts.contains(&self.facts.head, &self.ledger.commit)? {
            // The result with these remarks was lost, or this round would have ended.
            self.ledger.given.clear();
            return self.take_in();
        }
        self.ledger.confirm_push();
        self.ledger.adopt(self.facts.head.clone());
        self.follow(round)
    }

    fn take_in(&mut self) -> Decided {
        let Ledger { round, folder, previous, .. } = &self.ledger;
        let is_published = *round == self.facts.round && folder.dropped != *previous;
        let text = match (self.ledger.needs_reset(), is_published) {
            (false, _) => MERGED_IN.to_owned(),
            (true, true) => RESET.to_owned(),
            (true, false) => {
                format!("{RESET} Your last round was not published, so repeat its edits and its answer.")
            }
        };
        self.take_back()?;
        Ok(self.feedback(text, true, RoundCause::Conflict))
    }

    /// `onto` always ends with the tip, so the next change has a base that the branch's history allows.
    pub(super) fn feedback(&mut self, feedback: String, has_pushes: bool, cause: RoundCause) -> Act {
        let Facts { head, tip, .. } = self.facts;
        if has_pushes {
            self.ledger.folder.held.clone_from(head);
            self.ledger.folder.pending.take_if(|pending| *pending == Pending::Push);
        }
        let onto = match &self.ledger.folder.dropped {
            Some(old) if self.ledger.needs_reset() => vec![format!("{old}...{head}"), tip.clone()],
            _ if has_pushes => vec![head.clone(), tip.clone()],
            _ => vec![tip.clone()],
        };
        Act::GiveBack { feedback, onto, cause }
    }
}

/// An output can name any commit, and a fork's commits can be fetched from the repository too. `head` is that of the
/// pull request.
fn check_parents(facts: &Facts, change: &Change, head: Option<&str>) -> Decided<()> {
    let Change { base, parents, .. } = change;
    if parents.len() > PARENTS_MAX || parents.last().is_some_and(|last| last != base) {
        let message = "`change` must be the unedited output `change` of an agent step";
        return Err(fail(INVALID_PAYLOAD, message).into());
    }
    for parent in parents {
        if !facts.contains(&facts.tip, parent)?
            && !head.map_or(Ok(false), |head| facts.contains(head, parent))?
        {
            let message = format!(
                "the change has taken in {parent:.12}, which is neither in the pull request nor in {}: give \
                 `change.onto` only the `onto` of this step. After a forced push, start a new run",
                facts.target
            );
            return Err(fail(INVALID_PAYLOAD, message).into());
        }
    }
    Ok(())
}

/// A base that the target lacks would bring along commits that the diff does not show.
pub(super) fn check_base(facts: &Facts, base: &str) -> Decided<()> {
    if facts.contains(&facts.tip, base)? {
        return Ok(());
    }
    let message = format!(
        "the change builds on {base:.12}, which is not in the history of {}: check out no other commit. After a \
         forced push, start a new run",
        facts.target
    );
    Err(fail("BASE_MOVED", message).into())
}

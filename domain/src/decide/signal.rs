//! Decisions about external input for waiting steps: signals, approvals and replies.

use alloc::vec;

use crate::{
    Signal,
    command::{access::AccessRejection, rejection::Rejection},
    decide::{
        Decided, legacy, mailbox, partial,
        run::live,
        step::{self, steps_of},
    },
    event::Event,
    model::{
        approval::ShownDecision,
        definition::StepKind,
        ids::{Json, RunId, StepIx, Text},
        run::Failure,
        step::{Step, StepOutcome, StepStatus, Work},
    },
    rules::RuleChange,
    state::State,
};

pub(super) fn signal(state: &State, id: RunId, name: &Text, data: &Json) -> Decided {
    let (run, signal) = (live(state, id)?, Signal::new(name.clone(), data.clone(), false));
    match state.has(RuleChange::SignalsAreKept) {
        true => mailbox::receive(state, run, signal),
        false => legacy::receive_signal(state, run, signal),
    }
}

/// A person's decision on an approval.
pub(super) struct Verdict<'a> {
    pub(super) approved: bool,
    pub(super) by: &'a Text,
    pub(super) comment: Option<&'a Text>,
    pub(super) output: &'a Json,
    pub(super) digest: Option<&'a Text>,
}

impl Verdict<'_> {
    pub(super) fn check_approver(
        &self,
        state: &State,
        run: RunId,
        approvers: &[Text],
        self_approval: bool,
    ) -> Result<(), Rejection> {
        if !self.is_allowed_by(state, approvers) {
            return Err(Rejection::NotAnApprover { by: self.by.clone() });
        }
        if !self_approval && state.is_starter(run, self.by) {
            return Err(AccessRejection::SelfApproval { name: self.by.clone() }.into());
        }
        // A sign-in makes every writer an approver, and a run does not know which of them has pushed.
        let may_have_pushed =
            approvers.is_empty() && self.is_by_person(state) && state.is_started_by_commit(run);
        if self.approved && !self_approval && may_have_pushed {
            let message = "the approval has `selfApproval: false`, and the cluster cannot tell who has pushed this commit: name its `approvers` in the workflow";
            return Err(Rejection::Invalid(message.into()));
        }
        Ok(())
    }

    fn is_by_person(&self, state: &State) -> bool {
        state.rules() >= crate::Rules::V6 && self.by.starts_with(crate::Grantee::USER)
    }

    /// An empty list allows every name. A person's name is in lower case, but their host may show capitals.
    pub(super) fn is_allowed_by(&self, state: &State, approvers: &[Text]) -> bool {
        let ignores_case = self.is_by_person(state);
        approvers.is_empty()
            || approvers
                .iter()
                .any(|name| name == self.by || (ignores_case && name.eq_ignore_ascii_case(self.by)))
    }

    pub(super) fn check_digest(&self, request: &Json) -> Result<(), Rejection> {
        match self.digest {
            Some(shown) if *shown != request.digest() => Err(Rejection::DigestMismatch),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn event(&self, run: RunId, step: StepIx) -> Event {
        let (by, comment) = (self.by.clone(), self.comment.cloned());
        Event::ApprovalDecided { run, step, approved: self.approved, by, comment }
    }

    pub(super) fn rejection(&self) -> Failure {
        let message = match self.comment {
            Some(comment) => alloc::format!("{}: {comment}", self.by),
            None => alloc::format!("rejected by {}", self.by),
        };
        Failure::new("APPROVAL_REJECTED", message)
    }
}

pub(super) fn decide_shown(state: &State, decision: &ShownDecision) -> Decided {
    let ShownDecision { run, step, question, digest, approved, by, comment, output } = decision;
    let verdict =
        Verdict { approved: *approved, by, comment: comment.as_ref(), output, digest: Some(digest) };
    match question {
        Some(number) => super::question::answer(state, *run, *step, *number, &verdict),
        None => decide_approval(state, *run, *step, &verdict),
    }
}

pub(super) fn decide_approval(state: &State, id: RunId, step: StepIx, verdict: &Verdict<'_>) -> Decided {
    let run = live(state, id)?;
    let waiting = run.steps.get(usize::from(step)).filter(|step| step.status == StepStatus::Waiting);
    let Some(Work::Approval(request)) = waiting.and_then(|step| step.work.as_deref()) else {
        return Err(Rejection::ApprovalNotAwaited { run: id, step });
    };
    verdict.check_digest(request)?;
    if let Some(git) = run.origin.git.as_deref().filter(|_| run.held_step().is_some()) {
        return super::hold::decide(state, run, git, verdict);
    }
    let Verdict { approved, output, digest, .. } = verdict;
    let def = &steps_of(state, run)[usize::from(step)];
    if let StepKind::Approval { approvers, .. } = &def.kind {
        verdict.check_approver(state, id, approvers, def.options.self_approval != Some(false))?;
    }
    if *approved && def.options.has_subject && digest.is_none() {
        return Err(Rejection::DigestMissing);
    }
    let mut events = vec![verdict.event(id, step)];
    if *approved {
        events.extend(step::complete(state, run, step, (*output).clone()));
    } else {
        events.extend(partial::leave(state, run, step, (*output).clone()));
        let outcome = StepOutcome::Failed(verdict.rejection());
        events.push(Event::StepEnded { run: id, step, outcome });
    }
    Ok(events)
}

pub(super) fn finish_message(
    state: &State,
    id: RunId,
    step: StepIx,
    reply: &Result<Json, Failure>,
) -> Decided {
    let run = live(state, id)?;
    let waits = |step: &&Step| {
        step.status == StepStatus::Running && matches!(step.work.as_deref(), Some(Work::Message(_)))
    };
    if run.steps.get(usize::from(step)).filter(waits).is_none() {
        return Err(Rejection::ReplyNotAwaited { run: id, step });
    }
    Ok(match reply {
        Ok(reply) => step::complete(state, run, step, reply.clone()),
        Err(failure) => {
            vec![Event::StepEnded { run: id, step, outcome: StepOutcome::Failed(failure.clone()) }]
        }
    })
}

//! Decides when the members of a join may take stored signals and events, so that the oldest input wins.

use alloc::vec::Vec;

use crate::{
    Role, RuleChange, Run, RunId, RunStatus, State, StepIx, StepStatus,
    decide::{begin::StepContext, join::JoinGroup, needs::Needs},
    evolve::following::path_of,
};

/// Whether a waiting step may take stored input now. A member must not overtake a rival that has yet to begin its
/// wait or to finish, and must take nothing once the join no longer needs it.
pub(super) fn may_take_input(wait: StepContext<'_>) -> bool {
    let state = wait.state;
    let is_cleanup = state.runs_within_workflow(wait.run).any(Run::is_handler);
    with_steps_around(wait).all(|step| {
        let is_open = |group: JoinGroup<'_>| is_cleanup || !group.join.cancel || !group.is_decided();
        JoinGroup::around(step).is_none_or(|group| is_open(group) && !group.members().any(is_moving))
            && !(joins_items(step) && is_moving(step))
    })
}

fn joins_items(step: StepContext<'_>) -> bool {
    step.step().options.join.is_some() && step.progress().foreach_progress().is_some()
}

/// A step, and the blocks and `foreach` steps around it.
fn with_steps_around<'a>(step: StepContext<'a>) -> impl Iterator<Item = StepContext<'a>> {
    core::iter::successors(Some(step), |inner| {
        let parent = inner.run.parent.as_ref().filter(|_| inner.run.block != 0)?;
        let step = parent.role.step()?;
        Some(StepContext::new(inner.state, inner.state.runs.get(&parent.run)?, step))
    })
}

impl State {
    /// The other steps in the joins around a step that wait with `since: run`. `None` while the step may take no event.
    pub fn rivals_for_event(&self, run: RunId, place: StepIx) -> Option<Vec<(RunId, StepIx)>> {
        let mut rivals = Vec::new();
        let Some(own) = self.runs.get(&run).filter(|_| self.has(RuleChange::SignalsAreKept)) else {
            return Some(rivals);
        };
        let wait = Some(StepContext::new(self, own, place)).filter(|wait| may_take_input(*wait))?;
        let members = with_steps_around(wait).filter_map(JoinGroup::around).flat_map(JoinGroup::members);
        let mut open =
            Vec::from_iter(members.chain(with_steps_around(wait).filter(|step| joins_items(*step))));
        while let Some(step) = open.pop() {
            if step.progress().status == StepStatus::Waiting && step.step().options.since_run {
                rivals.push((step.run.id, step.place));
            }
            open.extend(runs_inside(step).flat_map(|inner| steps_in(self, inner)));
        }
        rivals.retain(|rival| *rival != (run, place));
        Some(rivals)
    }
}

fn runs_inside<'a>(step: StepContext<'a>) -> impl Iterator<Item = &'a Run> {
    let children =
        step.state.indexes.children(&step.run.id).filter_map(move |child| step.state.runs.get(&child));
    children.filter(move |child| {
        let role = child.parent.as_ref().map(|parent| parent.role);
        matches!(role, Some(Role::Item { step: of, .. } | Role::Round { step: of, .. }) if of == step.place)
    })
}

fn steps_in<'a>(state: &'a State, run: &'a Run) -> impl Iterator<Item = StepContext<'a>> {
    (0..).take(run.steps.len()).map(move |place| StepContext::new(state, run, place))
}

/// Whether a step changes soon, without any worker or further input.
fn is_moving(step: StepContext<'_>) -> bool {
    match step.progress().status {
        StepStatus::Evaluating => true,
        StepStatus::Pending => {
            matches!(step.run.status, RunStatus::Paused | RunStatus::Woken)
                && !matches!(step.needs(), Needs::Open)
        }
        StepStatus::Running if step.progress().work.is_some() => runs_inside(step).any(|run| {
            run.finishing || run.status == RunStatus::Woken || steps_in(step.state, run).any(is_moving)
        }),
        _ => false,
    }
}

/// Orders members that have taken stored signals or events within one millisecond.
pub(super) fn arrival_of_input(member: StepContext<'_>) -> Option<(Option<usize>, Option<usize>)> {
    let StepContext { state, run, place, .. } = member;
    let (owner, prefix) = state.has(RuleChange::SignalsAreKept).then(|| path_of(state, run))?;
    let is_inside = |path: &[(StepIx, u32)]| {
        path.strip_prefix(&prefix[..]).and_then(<[_]>::first).is_some_and(|step| step.0 == place)
    };
    let mut signals = owner.mailbox.iter().flat_map(|mailbox| &mailbox.signals);
    let mut events = owner.inbox.iter().flat_map(|inbox| &inbox.taken);
    let signal = signals
        .position(|signal| signal.held_for.is_empty() && signal.taken_by.as_deref().is_some_and(is_inside));
    Some((signal, events.position(|(_, path)| is_inside(path))))
}

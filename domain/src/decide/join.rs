//! Decisions about `parallel` groups with a `join`. Such a group ends as soon as enough members have
//! completed, or too many have failed.

use alloc::{format, string::String, vec, vec::Vec};

use crate::{
    decide::{begin::StepContext, child, handler, rivals::arrival_of_input, step},
    event::Event,
    model::{
        control::FlowEvent,
        flow::{Join, join_of},
        ids::{Json, RunId, StepIx, Text},
        run::Failure,
        step::{Skip, Step, StepOutcome, StepStatus},
    },
    state::State,
};

/// A group with a `join`.
#[derive(Clone, Copy)]
pub(super) struct JoinGroup<'a> {
    context: StepContext<'a>,
    pub(super) join: Join,
    members: &'a [StepIx],
}

/// Decides about a pending group with a `join`, or about a pending member that is no longer needed. Returns
/// `None` for every other step.
pub(super) fn intercept(context: StepContext<'_>) -> Option<Vec<Event>> {
    if let Some(group) = JoinGroup::at(context) {
        let joined = FlowEvent::Joined { step: context.place }.of(context.run.id);
        return Some(group.end().map_or_else(Vec::new, |end| [vec![joined], end].concat()));
    }
    let group = JoinGroup::around(context).filter(|group| group.join.cancel)?;
    group.is_decided().then(|| vec![context.ended(StepOutcome::Cancelled(group.reason()))])
}

/// Whether the step is a member of a group that has already completed or failed.
pub(super) fn is_surplus(context: StepContext<'_>) -> bool {
    JoinGroup::around(context).is_some_and(JoinGroup::has_ended)
}

/// The members that a join drops when it ends.
pub(crate) fn losers(group: StepContext<'_>) -> Vec<StepIx> {
    let Some(group) = JoinGroup::at(group).filter(|group| group.join.cancel) else { return Vec::new() };
    let winners = group.ranked_winners();
    group.members.iter().copied().filter(|member| !winners.contains(member)).collect()
}

pub(super) fn cancel_members(state: &State, id: RunId, place: StepIx) -> Vec<Event> {
    let group = state.runs.get(&id).and_then(|run| JoinGroup::at(StepContext::new(state, run, place)));
    let Some(group) = group.filter(|group| group.join.cancel) else { return Vec::new() };
    let reason = group.reason();
    group.members().flat_map(|member| step::cancel(member, &reason)).collect()
}

impl<'a> JoinGroup<'a> {
    fn at(context: StepContext<'a>) -> Option<Self> {
        let (join, members) = context.step().join()?;
        Some(JoinGroup { context, join, members })
    }

    pub(super) fn around(member: StepContext<'a>) -> Option<Self> {
        let place = join_of(member.definition.block(member.run.block), member.place)?;
        JoinGroup::at(StepContext { place, ..member })
    }

    pub(super) fn members(self) -> impl Iterator<Item = StepContext<'a>> {
        self.members.iter().map(move |place| StepContext { place: *place, ..self.context })
    }

    /// The members that count. A member that a false condition ended does not count.
    fn winners(self) -> impl Iterator<Item = StepContext<'a>> {
        let counts = |step: &Step| step.status == StepStatus::Completed && !step.is_false();
        self.members().filter(move |member| counts(member.progress()))
    }

    fn has_ended(self) -> bool {
        matches!(self.context.progress().status, StepStatus::Completed | StepStatus::Failed)
    }

    pub(super) fn is_decided(self) -> bool {
        self.has_ended() || self.winners().count() >= self.join.count as usize
    }

    /// The members that the join needs, in the order in which they ended.
    fn ranked_winners(self) -> Vec<StepIx> {
        let mut winners: Vec<StepContext<'_>> = self.winners().collect();
        winners.sort_by_cached_key(|member| (member.progress().ended_at, arrival_of_input(*member)));
        winners.iter().take(self.join.count as usize).map(|member| member.place).collect()
    }

    fn reason(self) -> Text {
        format!("the join of `{}` no longer needs this step", self.context.step().id).into()
    }

    /// Returns the events that end the group, or `None` if its outcome is still open.
    fn end(self) -> Option<Vec<Event>> {
        let (context, count) = (self.context, self.join.count as usize);
        let complete = || step::complete(context.state, context.run, context.place, self.output());
        let won = self.winners().count();
        if won >= count {
            return Some(complete());
        }
        let open = self.members().filter(|member| !member.progress().status.is_terminal()).count();
        let failed = self.members().find(|member| {
            matches!(
                member.progress().status,
                StepStatus::Failed | StepStatus::TimedOut | StepStatus::Cancelled
            )
        });
        if won + open >= count || (open > 0 && failed.is_none()) {
            return None;
        }
        if let Some(member) = failed {
            let why = member.progress().error.as_ref().map_or("", |error| &error.message);
            return Some(vec![self.failed(&format!("step `{}` failed: {why}", member.step().id))]);
        }
        if self.members().any(|member| member.step().has_gated(member.progress())) {
            return Some(
                [vec![child::was_false(context.run, context.place, Json::from("{}"))], complete()].concat(),
            );
        }
        Some(vec![match self.skip() {
            Some(why) => context.ended(StepOutcome::Skipped { why, reason: "its steps were skipped".into() }),
            None => self.failed("too many were skipped"),
        }])
    }

    /// The group is skipped if an earlier step blocked its members, or if all their `if` fields were false.
    fn skip(self) -> Option<Skip> {
        let skips = || self.members().map(|member| member.progress().skip);
        let blocked = [Skip::Failure, Skip::Gated, Skip::Manual]
            .into_iter()
            .find(|why| skips().any(|skip| skip == Some(*why)));
        blocked.or_else(|| skips().all(|skip| skip == Some(Skip::Chosen)).then_some(Skip::Chosen))
    }

    fn failed(self, why: &str) -> Event {
        let (id, count, total) = (&self.context.step().id, self.join.count, self.members.len());
        let message = format!("`{id}` needs {count} of its {total} steps to complete, but {why}");
        self.context.ended(StepOutcome::Failed(Failure::new("JOIN_FAILED", message)))
    }

    fn output(self) -> Json {
        let StepContext { run, definition, .. } = self.context;
        let steps = definition.block(run.block);
        let winners = self.ranked_winners();
        // Step ids need no JSON escaping.
        let ids: Vec<String> =
            winners.iter().map(|place| format!("\"{}\"", steps[usize::from(*place)].id)).collect();
        let (first, all) = (ids.first().map_or("null", String::as_str), ids.join(","));
        let outputs = handler::outputs_by_id(run, steps, &winners);
        Json::from(format!("{{\"winner\":{first},\"winners\":[{all}],\"outputs\":{}}}", outputs.as_str()))
    }
}

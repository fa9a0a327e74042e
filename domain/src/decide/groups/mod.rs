//! Decisions about concurrency groups: how a run enters one, and which members it replaces. See decision 058.

pub(super) mod deadlock;
pub(crate) mod order;

use alloc::{boxed::Box, format, vec, vec::Vec};

use crate::{
    command::{rejection::Rejection, request::CreateRun},
    decide::{Decided, begin::StepContext, legacy, run},
    event::Event,
    model::{
        child::Parent,
        definition::{OnConflict, StepDef},
        group::{Age, GroupScope, Membership},
        ids::{Json, RunId, Text},
        run::{Conclusion, Failure, Group, Run, RunStatus},
    },
    rules::Rules,
    state::State,
};

/// The code of a run that `skipOutdated` dropped. The step that started this run is skipped.
pub const OUTDATED: &str = "OUTDATED";

/// Puts a new run into its group and applies the conflict policy. `starter` is the step that starts the run.
///
/// The caller must record the returned events after creating the new run. Otherwise, ending the old runs
/// could evict a definition that the new run also uses.
pub(super) fn enter(state: &State, create: &mut CreateRun, starter: Option<StepContext<'_>>) -> Decided {
    if let Some(group) = &mut create.group
        && create.origin.is_guest()
        && group.on_conflict != OnConflict::Reject
    {
        group.on_conflict = OnConflict::Queue;
    }
    let Some(group) = create.group.clone() else { return Ok(Vec::new()) };
    let Some(membership) = membership(state, create, starter) else { return Ok(Vec::new()) };
    let key = membership.key(&group);
    let starter = starter.filter(|_| state.rules() >= Rules::V1);
    let callers: Vec<&Run> = starter.iter().flat_map(|step| state.with_ancestors(step.run)).collect();
    if create.parent.is_some()
        && callers.iter().any(|run| run.group_key(state.rules()).as_ref() == Some(&key))
    {
        create.group = None; // the child shares the place of a run that waits for it
        return Ok(Vec::new());
    }
    let workflow = membership.workflow.clone();
    create.membership = (state.rules() >= Rules::V5).then(|| Box::new(membership));
    if group.on_conflict == OnConflict::Queue {
        return Ok(Vec::new());
    }
    let (active, waiting) = state.indexes.admission.group(&key);
    let members = active.iter().chain(&waiting).filter_map(|id| state.runs.get(id));
    if group.on_conflict == OnConflict::Reject {
        return match active.first().or(waiting.first()) {
            Some(run) if active.len() + waiting.len() >= group.limit as usize => {
                Err(Rejection::GroupBusy { group: group.name, limit: group.limit, run: *run })
            }
            Some(_) | None => Ok(Vec::new()),
        };
    }
    let members = members.filter(|run| run.is_replaceable() && !run.origin.is_guest());
    if state.rules() < Rules::V5 {
        return Ok(legacy::replace_members(state, group.limit, &members.collect::<Vec<_>>(), &callers));
    }
    let is_rival = |run: &&Run| !run.is_compensation() && run.group_owner(state.rules()) == workflow;
    let rivals = members.filter(is_rival).collect();
    Arrival { state, create, group: &group, workflow, caller: callers.last().copied() }.compete(rivals)
}

/// Returns `None` if the definition is unknown.
fn membership(state: &State, create: &CreateRun, starter: Option<StepContext<'_>>) -> Option<Membership> {
    let workflow = run::concurrency_name(state, create)?;
    let declared = match starter.and_then(|starter| starter.step().as_block()) {
        Some(block) => &block.concurrency,
        None => &state.definitions.get(&create.definition).or(create.body.as_deref())?.concurrency,
    };
    let scope = match declared {
        _ if create.origin.repository_file().is_some_and(|git| git.trust == crate::Trust::Trusted) => {
            GroupScope::Workflow
        }
        _ if create.origin.workflow.as_ref().is_none_or(|stored| stored.name.text() != workflow) => {
            GroupScope::File
        }
        Some(declared) if declared.is_cluster_wide => GroupScope::Cluster,
        Some(_) | None => GroupScope::Workflow,
    };
    Some(Membership { workflow, scope, arrival: state.meta.seq })
}

/// A new member of a group in which newer runs replace older ones.
struct Arrival<'a> {
    state: &'a State,
    create: &'a CreateRun,
    group: &'a Group,
    workflow: Text,
    /// The top-level run of the step that starts the member.
    caller: Option<&'a Run>,
}

impl Arrival<'_> {
    /// Ends either the new member, or the oldest rivals beyond the group's limit.
    fn compete(self, mut rivals: Vec<&Run>) -> Decided {
        let Arrival { state, create, group, workflow, caller } = self;
        let (own, age) = match caller.filter(|_| create.parent.is_some()) {
            Some(caller) => (caller.id, state.age_of(caller)),
            None => (create.id, create.age.unwrap_or_else(|| state.new_age())),
        };
        rivals.sort_by_key(|run| state.age_of(run));
        let (older, newer) = rivals.split_at(rivals.partition_point(|run| state.age_of(run) <= age));
        let live = newer.last().filter(|_| newer.len() >= group.limit as usize);
        let winner =
            live.map(|run| state.top_level(run).id).or_else(|| started_later(state, &workflow, group, age));
        match (winner, caller) {
            (Some(run), None) => return Err(Rejection::Outdated { group: group.name.clone(), run }),
            (Some(run), Some(_)) => return Ok(vec![dropped(create.id, create.parent.clone(), group, run)]),
            (None, _) => {}
        }
        let may_end = |run: &&&Run| {
            let top = state.top_level(run);
            let is_own = caller.is_some_and(|caller| caller.id == top.id);
            let interrupts = group.on_conflict == OnConflict::CancelRunning && !top.is_uninterruptible;
            !is_own && (interrupts || run.status == RunStatus::Queued)
        };
        let end = |member: &&Run| match member.status {
            RunStatus::Queued => vec![dropped(member.id, member.parent.clone(), group, own)],
            _ => run::cancel(state, member.id, &reason(group, own)).unwrap_or_default(),
        };
        let surplus = (rivals.len() + 1).saturating_sub(group.limit as usize);
        Ok(older.iter().take(surplus).filter(may_end).flat_map(end).collect())
    }
}

/// Returns a run that is newer than `age` and has held the only place of the group.
fn started_later(state: &State, workflow: &str, group: &Group, age: Age) -> Option<RunId> {
    let newest = state.newest_holder(workflow, &group.name)?;
    (group.keeps_newest() && newest.age > age).then_some(newest.run)
}

/// Ends a queued run whose turn has come, if a newer run has held its group in the meantime.
pub(super) fn drop_outdated(state: &State, run: &Run) -> Option<Event> {
    if run.wanted_environment().is_some() {
        return super::lineage::drop_outdated(state, run);
    }
    let group = run.group.as_ref()?;
    let newer = started_later(state, &run.group_owner(state.rules()), group, state.age_of(run))?;
    Some(dropped(run.id, run.parent.clone(), group, newer))
}

fn dropped(run: RunId, parent: Option<Box<Parent>>, group: &Group, newer: RunId) -> Event {
    let code = if group.on_conflict == OnConflict::SkipOutdated { OUTDATED } else { "CANCELLED" };
    let failure = Some(Failure::new(code, reason(group, newer)));
    let (status, conclusion) = (RunStatus::Cancelled, Conclusion::Cancelled);
    Event::RunEnded { run, status, conclusion, outputs: Json::null(), failure, parent }
}

fn reason(group: &Group, newer: RunId) -> Text {
    format!("a newer run of its concurrency group was started: {newer} in `{}`", group.name).into()
}

/// Puts a compensation into the group that its step held. A compensation waits, and replaces no member.
pub(super) fn compensating(context: StepContext<'_>, mut create: CreateRun) -> CreateRun {
    let names_group = |step: &StepDef| step.as_block().is_some_and(|block| block.concurrency.is_some());
    let takes_group = match context.step().compensate {
        Some(own) if own == create.block => !context.definition.block(own).last().is_some_and(names_group),
        // The steps inside a block without a group take their own groups.
        Some(_) | None => names_group(context.step()),
    };
    if let Some(held) = context.progress().held_group.as_deref().filter(|_| takes_group) {
        let key = Some(held.membership.key(&held.group));
        if context.runs().all(|run| run.group_key(context.state.rules()) != key) {
            create.group = Some(held.group.clone());
            create.membership =
                Some(Box::new(Membership { arrival: context.state.meta.seq, ..held.membership.clone() }));
        }
    }
    create
}

/// The age that a detached run inherits. A loop or a workflow that starts itself requests new work instead.
pub(super) fn age_of_detached(context: StepContext<'_>, create: &CreateRun) -> Option<Age> {
    let name = create.origin.workflow.as_ref().map(|workflow| &workflow.name);
    let repeats = |run: &Run| {
        run.round().is_some_and(|round| round.index > 0)
            || run.origin.workflow.as_ref().map(|workflow| &workflow.name) == name
    };
    let inherits = context.state.rules() >= Rules::V5 && !context.runs().any(repeats);
    inherits.then(|| context.state.age_of(context.run))
}

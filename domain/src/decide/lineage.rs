//! Keeps an environment from moving back. The ages of runs and the history of their commits order its deployments.
//! See decision 093.

use alloc::{boxed::Box, format, string::String, vec, vec::Vec};

use crate::{
    Conclusion, DeliveryEvent, DeploymentOrder, Environment, Event, Failure, GitEvent, GitOrigin, Json,
    Lineage, OUTDATED, OnConflict, RuleChange, Run, RunId, StartedBy, State, Text,
    decide::{handler::end_event, hold},
};

/// The code of a deployment that fails, where [`OUTDATED`] would skip it.
pub(crate) const DEPLOYMENT_OUTDATED: &str = "DEPLOYMENT_OUTDATED";
const DEPLOYMENT_UNTESTED: &str = "DEPLOYMENT_UNTESTED";
const RETRY: &str = "once that has passed, retry the run";
const OLDER_COMMIT: &str = "this older commit";

/// Ends a queued deployment or rollback if a newer run has started in its environment.
pub(super) fn drop_outdated(state: &State, run: &Run) -> Option<Event> {
    let git = run.origin.git.as_deref()?;
    let row = state.environment_for(git, run.wanted_environment()?)?;
    // Two tags can arrive in any order, and a manual run can name any commit. The older run may then be ahead.
    let latest = row.latest.as_ref()?;
    let is_unordered = latest.reference != git.reference() || latest.event == GitEvent::Manual;
    let may_be_ahead = needs_lineage(run) && row.rolled_back.is_empty() && is_unordered;
    if may_be_ahead { None } else { drop_older(state, run) }
}

/// Follows the turn of a queued run.
pub(super) fn ask(run: &Run) -> Option<Event> {
    let repo = run.origin.git.as_ref().filter(|_| needs_lineage(run))?.repo.clone();
    Some(Event::Delivery(Box::new(DeliveryEvent::LineageAwaited { repo, run: run.id })))
}

/// Follows a change of a ref. A deployment may wait long for its first worker, and the host's answer is then outdated.
pub(super) fn ask_again(state: &State, repo: &Text, reference: &str) -> Vec<Event> {
    if !state.has(RuleChange::WaitingDeploymentsFollowTheirRef) {
        return Vec::new();
    }
    let is_of_ref = |git: &GitOrigin| git.repo == *repo && *git.reference() == *reference;
    let own = state.runs_with_commit().filter(|run| run.origin.git.as_deref().is_some_and(is_of_ref));
    own.filter(|run| needs_lineage(run) && is_untouched(state, run)).filter_map(ask).collect()
}

pub(super) fn answered(state: &State, id: &RunId, lineage: Lineage) -> Vec<Event> {
    let Some(run) = state.runs.get(id).filter(|run| run.awaits_lineage) else { return Vec::new() };
    let Some(git) = run.origin.git.as_deref().filter(|_| run.started_at.is_some()) else {
        return Vec::from_iter(decide(state, run, lineage));
    };
    let withdrawal = (lineage == Lineage::Withdrawn && is_untouched(state, run)).then(|| {
        match state.top_level(run).origin.by == StartedBy::Api {
            true => without_force(state, run, &withdrawn(git), OLDER_COMMIT),
            false => Failure::new(OUTDATED, withdrawn(git)),
        }
    });
    let cancel =
        withdrawal.as_ref().map(|why| Event::RunCancelRequested { run: *id, reason: why.message.clone() });
    let renewed = DeliveryEvent::LineageRenewed { repo: git.repo.clone(), run: *id, withdrawal };
    let mut events = vec![Event::Delivery(Box::new(renewed))];
    events.extend(cancel);
    events
}

/// Whether a deployment has started, but has done nothing outside its run yet.
fn is_untouched(state: &State, run: &Run) -> bool {
    let row = run.origin.git.as_deref().zip(run.environment());
    let row = row.and_then(|(git, name)| state.environment_for(git, name));
    row.is_some_and(|row| row.replaced.is_some() || !row.has_running_deployment())
        && run.status.is_under_way()
        && !run.is_winding_down()
}

fn withdrawn(git: &GitOrigin) -> String {
    format!("{} no longer contains this commit", git.reference())
}

/// The run holds its environment, so the commit that the leader has compared is still the latest one.
fn decide(state: &State, run: &Run, lineage: Lineage) -> Option<Event> {
    let (git, top) = (run.origin.git.as_deref()?, state.top_level(run));
    let row = state.environment_for(git, run.wanted_environment()?)?;
    let (name, reference) = (&row.name, git.reference());
    let is_by_person = top.origin.by == StartedBy::Api;
    let reason = match (lineage, &row.latest) {
        (Lineage::Withdrawn, _) => withdrawn(git),
        (Lineage::Red, _) => return Some(untested(run, row, "has failed on", RETRY)),
        (Lineage::Untested, _) => return Some(untested(run, row, "has no result for", RETRY)),
        (Lineage::Ambiguous, _) => {
            let fix = "give each workflow and each job its own `name`, or use the token of an owner";
            return Some(untested(run, row, "keeps one status for several jobs of the same name on", fix));
        }
        (Lineage::RolledBack, _) if !is_by_person => {
            format!("the environment `{name}` was rolled back from this commit")
        }
        (Lineage::Behind, Some(latest)) => {
            let reason = format!("the environment `{name}` has the later commit {:.12}", latest.sha);
            let is_same_work = does_same_work(git, &latest.path, &latest.reference, latest.event);
            return Some(refused(state, run, &reason, is_same_work && !is_by_person));
        }
        (_, Some(latest)) if git.lists_changes && latest.sha != git.sha && !row.follows(git) => {
            let reason = format!(
                "the environment `{name}` has got {:.12} since `git.changed` was computed",
                latest.sha
            );
            return Some(needs_force(state, run, &reason, "the whole commit"));
        }
        // A retry is no consent, because its cause may have been a failed test.
        (Lineage::Diverged, Some(latest)) if !is_by_person || top.earlier.is_some() => {
            let (sha, other) = (&latest.sha, &latest.reference);
            let reason =
                format!("the environment `{name}` has {sha:.12} of {other}, which {reference} lacks");
            return Some(needs_force(state, run, &reason, "it"));
        }
        (Lineage::Ahead, _) if row.rolled_back.is_empty() => return Some(Event::RunStarted { run: run.id }),
        (
            Lineage::RolledBack | Lineage::Behind | Lineage::Ahead | Lineage::Unordered | Lineage::Diverged,
            _,
        ) => {
            return Some(drop_older(state, run).unwrap_or(Event::RunStarted { run: run.id }));
        }
    };
    Some(refused(state, run, &reason, !is_by_person))
}

fn untested(run: &Run, Environment { name, after, .. }: &Environment, fault: &str, fix: &str) -> Event {
    let message = format!(
        "the environment `{name}` needs {}, and the host's CI {fault} this commit: {fix}",
        after.join(" and ")
    );
    hold::failed(run, Failure::new(DEPLOYMENT_UNTESTED, message))
}

/// A block whose steps are all reused deploys nothing.
fn needs_lineage(run: &Run) -> bool {
    run.wanted_environment().is_some()
        && !run.is_compensation()
        && run.open_steps > 0
        && run.origin.git.as_ref().is_some_and(|git| git.order == DeploymentOrder::ByHistory)
}

fn drop_older(state: &State, run: &Run) -> Option<Event> {
    let git = run.origin.git.as_deref()?;
    let latest = state.environment_for(git, run.wanted_environment()?)?.latest.as_ref()?;
    let is_same_work = does_same_work(git, &latest.path, &latest.reference, latest.event);
    let conflicts = match run.is_compensation() {
        // A compensation for several environments has the policy `queue`, and must run.
        true => {
            run.group.as_ref()?.on_conflict != OnConflict::Queue
                && latest.run != state.top_level(run).id
                && (is_same_work || latest.sha != git.sha)
        }
        false => latest.sha != git.sha,
    };
    (conflicts && latest.age > state.age_of(run)).then(|| outdated(state, run, latest.run, is_same_work))
}

/// Another file, ref or event may deploy something else. A manual run stands for a push.
pub(super) fn does_same_work(git: &GitOrigin, path: &Text, reference: &Text, event: GitEvent) -> bool {
    git.path == *path
        && git.reference() == *reference
        && (git.event == event || git.event.judges_commit() && event.judges_commit())
}

/// Skips work that a newer run does instead. Other work fails, because a person has asked for it
/// or because it would be left undone.
pub(super) fn outdated(state: &State, run: &Run, newer: RunId, is_same_work: bool) -> Event {
    let name = run.wanted_environment().map_or("", |name| &**name);
    let is_first_try = state.top_level(run).earlier.is_none();
    let is_skipped = is_same_work && (is_first_try || run.is_compensation() || run.held_step().is_some());
    refused(state, run, &format!("the newer run {newer} has reached the environment `{name}`"), is_skipped)
}

fn refused(state: &State, run: &Run, reason: &str, is_skipped: bool) -> Event {
    if is_skipped {
        return end_event(run, Conclusion::Cancelled, Json::null(), Some(Failure::new(OUTDATED, reason)));
    }
    needs_force(state, run, reason, OLDER_COMMIT)
}

fn needs_force(state: &State, run: &Run, reason: &str, what: &str) -> Event {
    hold::failed(run, without_force(state, run, reason, what))
}

fn without_force(state: &State, run: &Run, reason: &str, what: &str) -> Failure {
    // A retry would reuse the steps that `git.changed` has skipped.
    let verb = if run.origin.git.as_ref().is_some_and(|git| git.lists_changes) { "rerun" } else { "retry" };
    let message =
        format!("{reason}: `orc runs {verb} {} --force` deploys {what} anyway", state.top_level(run).id);
    Failure::new(DEPLOYMENT_OUTDATED, message)
}

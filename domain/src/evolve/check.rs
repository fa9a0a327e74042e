//! Keeps the [`Checks`] of heads. A pending delivery collects them first, because its runs may end before its commit
//! becomes the head.

use alloc::format;

use crate::{
    Check, Checks, CreateRun, Delivery, DeliveryResult, GitOrigin, Head, Mark, PendingDelivery, RuleChange,
    RunId, State, Text,
};

const BRANCHES: &str = "refs/heads/";

pub(super) fn run_created(state: &mut State, create: &CreateRun) {
    if let Some(git) = create.origin.repository_file().filter(|_| create.parent.is_none()) {
        record(state, git, &Check::Live(create.id), create.earlier.is_none());
    }
}

pub(super) fn run_ended(state: &mut State, id: RunId) {
    let Some(run) = state.runs.get(&id).filter(|run| run.parent.is_none()) else { return };
    let Some(git) = run.origin.repository_file().cloned() else { return };
    let error_code = run.error.as_ref().map(|error| error.code.clone());
    let check = Check::Ended { run: id, status: run.status, error_code };
    record(state, &git, &check, false);
}

pub(super) fn marked(state: &mut State, git: &GitOrigin, mark: Mark) {
    record(state, git, &Check::Marked(mark), true);
}

/// `is_delivered` is set if the check comes from the delivery that the leader is handling.
fn record(state: &mut State, git: &GitOrigin, check: &Check, is_delivered: bool) {
    let counts = state.has(RuleChange::HeadsHaveChecks)
        && git.event.is_change()
        && git.tag.is_none()
        && state.repositories.get(&git.repo).is_some_and(|row| git.is_of(row));
    if !counts {
        return;
    }
    let reference = reference_of(state, git);
    // The end of a run that a newer one has replaced changes nothing.
    let is_current = |checks: &Checks| {
        !matches!(check, Check::Ended { .. })
            || checks.files.get(&git.path).and_then(Check::run) == check.run()
    };
    // One retried file says nothing about the others, so a head without checks gets none.
    let is_of_head = |head: &Head| {
        !head.checks.files.is_empty()
            && *tested_sha(head) == git.sha
            && (head.base.is_none() || head.base == git.base || matches!(check, Check::Ended { .. }))
    };
    let key = Head::key(&git.repo, &reference);
    if state.heads.get(&key).is_some_and(|head| is_of_head(head) && is_current(&head.checks)) {
        state.heads.update(&key, |head| head.checks.put(&git.path, check));
    }
    // The leader handles the deliveries of a ref in order.
    let is_of_ref = |pending: &PendingDelivery| {
        pending.delivery.reference.as_ref() == Some(&reference) && pending.change.schedule().is_none()
    };
    let Some(intake) = state.intakes.get(&git.repo) else { return };
    let Some(place) = intake.pending.iter().position(is_of_ref) else { return };
    let pending = &intake.pending[place];
    let is_of_commit = is_delivered || pending.delivery.sha.as_ref().is_none_or(|sha| *sha == git.sha);
    let is_known = is_delivered || pending.checks.files.contains_key(&git.path);
    if pending.covers_all_files() && is_of_commit && is_known && is_current(&pending.checks) {
        state.intakes.update(&git.repo, |intake| intake.pending[place].checks.put(&git.path, check));
    }
}

/// A run of the merge queue names its pull request, but belongs to the branch that the queue has pushed.
fn reference_of(state: &State, git: &GitOrigin) -> Text {
    if !git.is_of_merge_queue {
        return git.reference();
    }
    let prefix = format!("{BRANCHES}{}", GitOrigin::QUEUE_BRANCHES);
    let pending = state.intakes.get(&git.repo).into_iter().flat_map(|intake| &intake.pending);
    let delivered = pending.filter_map(|pending| {
        let Delivery { reference, sha, .. } = &pending.delivery;
        reference.as_deref().filter(|name| name.starts_with(&prefix) && sha.as_ref() == Some(&git.sha))
    });
    let heads = state.heads_of(&git.repo, &prefix).filter(|(_, head)| head.sha == git.sha);
    let found = delivered.chain(heads.map(|(name, _)| name)).next().map(Text::from);
    found.unwrap_or_else(|| git.reference())
}

/// The checks of the head that a delivery sets. The delivery must still be pending.
pub(super) fn of_new_head(state: &State, repo: &Text, delivery: &Delivery, sha: &Text) -> Checks {
    let pending = state
        .intakes
        .get(repo)
        .and_then(|intake| intake.pending.iter().find(|pending| pending.delivery.id == delivery.id))
        .filter(|_| state.has(RuleChange::HeadsHaveChecks));
    let (Some(pending), Some(reference)) = (pending, delivery.reference.as_deref()) else {
        return Checks::default();
    };
    let (is_branch, is_failed) = (reference.starts_with(BRANCHES), delivery.result == DeliveryResult::Failed);
    if !is_branch && !reference.starts_with("refs/pull/") {
        return Checks::default();
    }
    let is_untested = pending.started.is_empty() && pending.checks.files.is_empty() && !is_failed;
    let mut checks = match state.head(repo, reference).filter(|old| !old.checks.files.is_empty()) {
        // The host also keeps the statuses of a commit that runs again.
        Some(old) if tested_sha(old) == sha => Checks { tested_sha: None, ..old.checks.clone() },
        Some(old) if is_branch && is_untested => {
            Checks { tested_sha: Some(tested_sha(old).clone()), ..old.checks.clone() }
        }
        Some(_) | None => Checks::default(),
    };
    if !is_untested {
        checks.is_partial = is_failed || pending.checks.is_partial;
        pending.checks.files.iter().for_each(|(path, check)| checks.put(path, check));
        // `dedupe` may have prevented a run.
        checks.is_partial |= pending.started.iter().any(|path| !checks.files.contains_key(path));
    }
    checks
}

fn tested_sha(head: &Head) -> &Text {
    head.checks.tested_sha.as_ref().unwrap_or(&head.sha)
}

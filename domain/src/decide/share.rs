//! Keeps the live runs and the definitions of a share within its limits.

use alloc::format;

use crate::{CreateRun, Failure, Load, RepositoryRejection, Resource, Run, State};

/// Checks a new top-level run. A run that replaces others may exceed the limits, because it frees their room.
pub(super) fn check_run(
    state: &State,
    create: &CreateRun,
    replaces: bool,
) -> Result<(), RepositoryRejection> {
    let Some(share) = state.share_of(&create.origin) else { return Ok(()) };
    let limits = state.limits_of(&share.repo);
    let is_loaded = state
        .indexes
        .shares
        .get(&share)
        .is_some_and(|usage| usage.definitions.contains_key(&create.definition));
    let of_bytes = (!is_loaded).then_some((Resource::DefinitionBytes, limits.definition_mib));
    for (resource, set) in [(Resource::LiveRuns, limits.live_runs)].into_iter().chain(of_bytes) {
        let Load { used, max } = state.load(&share, resource);
        let allowed = if replaces { 2 * max } else { max };
        if used >= allowed && (set.is_some() || !create.origin.has_trusted_commit()) {
            return Err(RepositoryRejection::AtLimit(resource.shortage(&share, max)));
        }
    }
    Ok(())
}

/// How many further items the run's share has room for.
pub(super) fn room_for_items(state: &State, run: &Run) -> u32 {
    let Some(share) = state.share_of(&run.origin) else { return u32::MAX };
    let Load { used, max } = state.load(&share, Resource::LiveRuns);
    u32::try_from(max.saturating_sub(used)).unwrap_or(u32::MAX)
}

/// Started runs need their children to finish, so these may exceed the limit. An untrusted commit is stopped before
/// it fills the cluster in this way.
pub(super) fn check_children(state: &State, run: &Run) -> Result<(), Failure> {
    let Some(share) = state.share_of(&run.origin).filter(|_| !run.origin.has_trusted_commit()) else {
        return Ok(());
    };
    let Load { used, max } = state.load(&share, Resource::LiveRuns);
    if used <= (2 * max).max(share.part_of(u64::from(state.config().runs_live_max / 2))) {
        return Ok(());
    }
    let shortage = Resource::LiveRuns.shortage(&share, max);
    Err(Failure::new("LIMIT_EXCEEDED", format!("{shortage}, or start fewer blocks and items at once")))
}

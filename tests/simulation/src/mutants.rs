//! Plants bugs on purpose and checks that the simulation finds each of them within a limited number of seeds.

use std::time::Instant;

use anyhow::{Result, ensure};

use crate::{Args, kinds::Kind, many};

/// The bugs of `bugs.patch` and `git.patch` in `tests/mutants`, each with the faults that reveal it soonest. An
/// empty list means any mix of faults.
const BUGS: [(&str, &[Kind]); 36] = [
    // Log entries are written but not synced.
    ("bug_no_fsync", &[Kind::Power, Kind::PowerAll]),
    // A vote is granted before it is synced to disk.
    ("bug_vote_unsynced", &[Kind::PowerAtVote, Kind::Kill, Kind::Isolate]),
    // Log entries are treated as durable before they reach the disk.
    ("bug_ack_before_commit", &[Kind::SlowDisk, Kind::PowerAll]),
    // A node serves a read from its local state without a leadership check.
    ("bug_stale_read", &[]),
    // A read reuses a leadership check that was made before the read began.
    ("bug_readindex_reuse", &[]),
    // A result is accepted with any fencing token.
    ("bug_no_fencing", &[]),
    // A request takes effect in one log entry, but its idempotency record is stored only later.
    ("bug_idem_not_atomic", &[]),
    // Watchers receive a change before it is committed.
    ("bug_publish_uncommitted", &[]),
    // A slow watcher misses events, but its stream continues.
    ("bug_watch_skip_on_slow", &[]),
    // A component receives an attempt before the assignment is committed.
    ("bug_dispatch_before_commit", &[Kind::Slow, Kind::Mute]),
    // A limit is off by one and admits one item too many.
    ("bug_limit_off_by_one", &[]),
    // Timers follow the wall clock of the leader.
    ("bug_timer_wall_clock", &[Kind::Clock]),
    // The effect of a log entry depends on data outside the state.
    ("bug_nondeterministic_apply", &[]),
    // An installed snapshot lacks the running attempts.
    ("bug_snapshot_misses_leases", &[]),
    // A leader without a quorum continues as the leader.
    ("bug_no_quorum_gate", &[Kind::Unheard]),
    // A node that is cut off keeps its streams open.
    ("bug_streams_outlast_leader", &[Kind::Unheard]),
    // The namespace of a call is taken from its body.
    ("bug_ns_from_body", &[]),
    // The attempts of a worker that is cut off count as ended.
    ("bug_breaks_end_attempts", &[]),
    // The cluster's clock decides whether a result was in time, although a break has delayed it.
    ("bug_breaks_count_as_time", &[]),
    // `paths` compares a push with the commit before it, even if that one has failed.
    ("bug_git_skips_after_failure", &[]),
    // A later run deploys an ancestor of the deployed commit.
    ("bug_git_deploys_ancestor", &[]),
    // A tag of an older line replaces the deployed commit.
    ("bug_git_deploys_backport", &[]),
    // A branch deploys a commit that a forced push has withdrawn.
    ("bug_git_deploys_withdrawn", &[]),
    // A repository is known only by its address.
    ("bug_git_trusts_address", &[]),
    // A server that lacks a commit yet proves that the commit has no workflow files.
    ("bug_git_trusts_early_answer", &[]),
    // A landing merges a head that lacks the tip of its target.
    ("bug_git_lands_untested", &[]),
    // A landing does not wait for another system that has tested an earlier head.
    ("bug_git_lands_before_a_known_check", &[]),
    // A landing does not wait for a workflow of the host that has not begun.
    ("bug_git_lands_before_a_workflow", &[]),
    // A landing pushes its head, whatever the host's buttons allow.
    ("bug_git_lands_by_any_push", &[]),
    // The newest job of a name hides that of another workflow.
    ("bug_git_lands_behind_a_namesake", &[]),
    // Each change of a run closes its issue.
    ("bug_git_lands_only_one_change", &[]),
    // An issue starts once its blocker is closed, with or without a merge.
    ("bug_git_backlog_starts_early", &[]),
    // A plan is done once its first task has landed.
    ("bug_git_backlog_is_done_early", &[]),
    // An approval also covers the later texts of a task.
    ("bug_git_backlog_starts_a_changed_task", &[]),
    // A forced run deploys only what its commit has changed.
    ("bug_git_case_rolls_back_a_part", &[]),
    // A push deploys only what its branch has changed, although the environment has another branch.
    ("bug_git_case_ignores_a_hotfix", &[]),
];

/// Whether this program was built from the patched source. The patch changes the value.
const IS_PATCHED: bool = false;

/// Activates a bug in the nodes of this process.
pub fn plant(name: &str) -> Result<()> {
    ensure!(BUGS.iter().any(|(known, _)| *known == name), "there is no bug {name}");
    ensure!(IS_PATCHED, "this build has no planted bugs: use `make mutants` or `make sim PATCHED=1`");
    Ok(())
}

/// Plants each bug in turn, or only the bug named on the command line. Fails if any bug goes undetected.
pub fn run(args: &Args, seeds: u64) -> Result<()> {
    plant(args.bug.as_deref().unwrap_or(BUGS[0].0))?;
    let bugs: Vec<_> =
        BUGS.into_iter().filter(|(bug, _)| args.bug.as_ref().is_none_or(|name| bug == name)).collect();
    let mut caught = 0;
    for &(bug, faults) in &bugs {
        let args = &Args {
            git: bug.starts_with("bug_git_"),
            breaks: bug.starts_with("bug_breaks_"),
            cases: bug.starts_with("bug_git_case_"),
            land: bug.starts_with("bug_git_lands_"),
            backlog: bug.starts_with("bug_git_backlog_"),
            ..args.clone()
        };
        let (began, mut tried, mut found) = (Instant::now(), 0, None);
        while found.is_none() && tried < seeds {
            tried += 1;
            let seed = args.from + tried - 1;
            found = many::fails(args, seed, Some(bug), faults)?;
            if found.is_some() {
                let alone = many::fails(args, seed, None, faults)?;
                ensure!(alone.is_none(), "seed {seed} fails without a planted bug, too: {alone:?}");
            }
        }
        let took = began.elapsed().as_secs_f64();
        match found {
            Some(why) => {
                caught += 1;
                println!("{bug}: caught by seed {tried} of {seeds} in {took:.0} s: {why}");
            }
            None => println!("{bug}: NOT caught in {seeds} seeds, {took:.0} s"),
        }
    }
    println!("planted bugs caught: {caught} of {}", bugs.len());
    ensure!(caught == bugs.len() && caught > 0, "not all planted bugs were caught");
    Ok(())
}

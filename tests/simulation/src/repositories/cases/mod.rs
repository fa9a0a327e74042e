//! Scripted cases of repositories, for faults that need an exact order of events or a certain time.
//!
//! A case is an async function that acts on a [`Site`] and checks the results. Each case runs on two repositories, with
//! the rules of Gitea and of GitHub. All cases run at once on one cluster. The host is reliable unless a case says
//! otherwise, and the seed chooses only its latencies and the size of the cluster. Waits cost no real time.

mod lag;
mod parts;
mod site;

use std::{rc::Rc, sync::Arc};

use anyhow::{Result, ensure};
use fastrand::Rng;
use futures::future::{LocalBoxFuture, join_all};

use super::{Host, World, scripts};
use crate::harness::Harness;
use site::Site;

type Case = (&'static str, fn(Site) -> LocalBoxFuture<'static, Result<()>>);

macro_rules! cases {
    ($($case:path,)*) => { &[$((stringify!($case), |site| Box::pin($case(site)))),*] };
}

const CASES: &[Case] = cases![
    lag::a_server_that_lacks_a_new_pull_request_does_not_close_it,
    lag::a_repeated_removal_does_not_cancel_the_runs_of_a_branch_that_a_server_lacks,
    lag::a_poll_of_a_server_that_lags_undoes_no_change_of_a_branch,
    lag::a_server_that_lags_does_not_withdraw_the_deployment_of_a_polled_commit,
    lag::a_server_that_lacks_a_new_issue_does_not_cancel_the_run_that_a_hook_started,
    lag::a_server_that_lacks_a_new_issue_does_not_cancel_the_run_that_a_poll_started,
    parts::a_rollback_restores_the_parts_that_its_commit_has_not_changed,
    parts::the_merge_of_a_hotfix_restores_the_parts_that_the_hotfix_took_back,
];
/// The number of repositories.
pub const COUNT: usize = 2 * CASES.len();

/// Returns the number of cases that have passed.
pub async fn run(harness: Rc<Harness>, host: Arc<Host>, mut rng: Rng) -> Result<usize> {
    let world = World::new(harness, host);
    let sites: Vec<Site> = (0..COUNT).map(|history| Site::new(&world, history, rng.fork())).collect();
    world.start(scripts::of_worker(&world, None), &mut rng).await?;
    let results = join_all(sites.into_iter().enumerate().map(|(history, site)| async move {
        let (name, case) = CASES[history / 2];
        case(site).await.map_err(|error| format!("{name}: {error:#} (history {history})"))
    }));
    let failures: Vec<String> = results.await.into_iter().filter_map(Result::err).collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(COUNT)
}

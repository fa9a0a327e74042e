//! Checks law 8 of `docs/reference/laws.md` over generated files of repositories. The other laws are checked in
//! `workflow`, but this one needs the planner of retries. `LAWS_FILES` and `LAWS_FROM` select the seeds.

mod archive;
#[expect(dead_code, reason = "the tests of `workflow` use the rest")]
#[path = "../../../workflow/tests/laws/cluster.rs"]
mod cluster;
mod file;
mod history;
mod world;

use std::collections::BTreeMap;

use world::World;

#[test]
fn a_failed_repetition_does_not_prevent_the_retry_of_a_run_that_has_deployed() {
    assert!(World::check(&cluster::compile(&file::generate(4067).to_string()), 4067, false).contains("red"));
}

#[test]
fn a_block_whose_deployment_has_not_run_does_not_prevent_a_second_retry() {
    assert!(
        World::check(&cluster::compile(&file::generate(15099).to_string()), 15099, false)
            .contains("green retry")
    );
}

#[test]
fn a_retry_fills_an_expired_workspace_for_the_cleanup_of_a_block() {
    let seed = 11_276;
    World::check(&cluster::compile(&file::generate(seed).to_string()), seed, true);
}

#[test]
fn generated_files_keep_their_verdict_whatever_happens_to_workers() {
    let setting =
        |name, default| std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default);
    let (from, count) = (setting("LAWS_FROM", 0), setting("LAWS_FILES", 200));
    let mut counts = BTreeMap::from(world::EXERCISED.map(|name| (name, 0)));
    for seed in from..from + count {
        let file = file::generate(seed).to_string();
        let Ok(exercised) =
            std::panic::catch_unwind(|| World::check(&cluster::compile(&file), seed, seed % 5 != 0))
        else {
            println!("BROKEN: law 8\n# make laws FROM={seed} FILES=1\n{file}");
            panic!("seed {seed} breaks law 8");
        };
        exercised.into_iter().for_each(|name| *counts.entry(name).or_default() += 1);
    }
    println!("Of {count} files from seed {from}, this many exercised: {counts:#?}");
    // The first 200 files have every case. A few hundred others may lack a rare one.
    let must_cover = count >= if from == 0 { 200 } else { 2_000 };
    assert!(!must_cover || counts.values().all(|count| *count > 0), "a case is missing");
    assert!(!must_cover || counts["no verdict"] * 20 <= count, "too many runs had no verdict");
}

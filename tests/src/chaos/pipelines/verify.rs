//! Checks a pipeline scenario after its fault: the work of the scripts, the replicas, and what remains.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use orc_check::{
    automaton,
    log::Log,
    verdict::{Findings, Verdict},
};

use super::{
    PipelineFault,
    forms::{self, Form, PERIOD, Record, Stage},
    scene::Scene,
};
use crate::{chaos::export, containers, equal_hashes, eventually};

const EQUAL_WITHIN: Duration = Duration::from_secs(30);

/// Checks that all work was done once, and that all nodes have the same valid history.
pub(super) async fn work(scene: &Scene, fault: PipelineFault, out: &Path) -> Result<String> {
    let is_cancelled = fault == PipelineFault::Cancel;
    runs_end(scene, if is_cancelled { "cancelled" } else { "completed" }, |_| true).await?;
    eventually(async || {
        let runs = scene.get("/runs?workflow=debounce").await?;
        let ended = runs["items"].as_array().into_iter().flatten().filter(|run| run["endedAt"].is_string());
        ensure!(ended.count() == 2, "two bursts of events led to {runs}");
        no_attempt_remains(scene)
    })
    .await?;
    let lost = scene.lost_attempts().await?;
    let records = forms::records(&scene.records, &lost)?;
    let stage = if is_cancelled { Stage::Cancelled } else { Stage::Completed };
    scene.forms.iter().try_for_each(|form| form.check(&records, stage))?;
    if !is_cancelled {
        scheduling(scene, &records).await?;
    }

    equal_hashes(&scene.cluster.client()?, 3, EQUAL_WITHIN).await?;
    let mut findings = Findings::default();
    let log = Log::read(&export(scene, out).await?, &mut findings)?;
    automaton::check(
        &log,
        &automaton::Expected { everything_ended: true, ..Default::default() },
        &mut findings,
    )?;
    let report = findings.report();
    ensure!(report.verdict == Verdict::Valid, "{report}");
    Ok(format!(
        "{} workflows hit, {} scripts ended once, {} attempts lost, {} events judged",
        scene.forms.len(),
        records.iter().filter(|record| record.is_end).count(),
        lost.len(),
        log.events.len(),
    ))
}

pub(super) async fn runs_end(scene: &Scene, status: &str, chosen: fn(&Form) -> bool) -> Result<()> {
    for form in scene.forms.iter().copied().filter(chosen).map(Form::name) {
        let id = &scene.runs[form];
        let run = eventually(async || {
            let run = scene.get(&format!("/runs/{id}")).await?;
            ensure!(run["endedAt"].is_string(), "{form} does not end: {run}");
            Ok(run)
        })
        .await?;
        ensure!(run["status"] == status, "{form} is {}, not {status}: {}", run["status"], run["error"]);
    }
    Ok(())
}

/// Checks that the fault has shortened no waiting time, and that the small key has overtaken the large one.
async fn scheduling(scene: &Scene, records: &[Record]) -> Result<()> {
    for (form, kinds) in
        [("rate-limit", "task.assigned"), ("repeat-pause", "step.roundScheduled,step.roundDue")]
    {
        let times = scene.times(form, kinds).await?;
        let waited =
            matches!(times[..], [first, second, ..] if (second.0 - first.0) as u128 >= PERIOD.as_millis());
        ensure!(waited, "{form} did not wait for {PERIOD:?}: {times:?}");
    }
    let mut ends = records.iter().filter(|record| record.form == "fairness" && record.is_end);
    let place = ends.position(|record| record.work == "small").context("the small key did not run")?;
    ensure!(place <= 1, "fairness: the small key waited for {place} tasks of the large one");
    Ok(())
}

/// Writes the events of each node to a file.
pub(super) async fn export(scene: &Scene, out: &Path) -> Result<Vec<PathBuf>> {
    fs::create_dir_all(out)?;
    let mut paths = Vec::new();
    for id in scene.cluster.ids() {
        let path = out.join(format!("events-node-{id}.jsonl"));
        export::log(&scene.cluster.url(id), &mut File::create(&path)?).await?;
        paths.push(path);
    }
    Ok(paths)
}

/// Fails if a script, a temporary folder, a container or a network exists.
pub(super) fn no_attempt_remains(scene: &Scene) -> Result<()> {
    scene.workers.iter().try_for_each(|worker| worker.no_attempt_folders())?;
    // The test has its own process namespace, so these are only its own processes.
    for process in fs::read_dir("/proc")?.flatten() {
        let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
        let is_alive = fs::read(process.path().join("cmdline")).is_ok_and(|line| !line.is_empty());
        ensure!(
            !(is_alive && matches!(name.trim(), "work" | "flock" | "sleep")),
            "a process remains: {name}"
        );
    }
    let left = if scene.has_containers { containers(None)? } else { Vec::new() };
    ensure!(left.is_empty(), "containers or networks remain: {left:?}");
    Ok(())
}

/// Checks that the workspaces expire, and that only whole caches stay in the store once the runs are deleted.
pub(super) async fn nothing_remains(scene: &Scene) -> Result<()> {
    eventually(async || scene.workers.iter().try_for_each(|worker| worker.no_workspaces())).await?;
    ensure!(!stored_files(scene).await?.is_empty(), "inconclusive: the nodes' stores hold no artifact");
    for id in scene.runs.values() {
        scene.delete(&format!("/runs/{id}")).await?;
    }
    eventually(async || {
        let left = stored_files(scene).await?;
        ensure!(left.is_empty(), "files remain in the store: {left:?}");
        Ok(())
    })
    .await?;
    equal_hashes(&scene.cluster.client()?, 3, EQUAL_WITHIN).await.map(drop)
}

/// The files in the nodes' stores, except whole caches and bundles of logs.
async fn stored_files(scene: &Scene) -> Result<Vec<PathBuf>> {
    let mut caches = scene.events("artifact.stored").await?;
    caches.retain(|event| event["data"]["cache"] == true);
    let bundles = scene.events("artifact.logs").await?;
    let bundles: Vec<_> =
        bundles.iter().filter_map(|event| event["data"]["artifactIds"].as_array()).flatten().collect();
    let is_logs = |path: &Path| {
        bundles.iter().filter_map(|id| id.as_str()).any(|id| path.to_string_lossy().contains(id))
    };
    let is_cache = |path: &Path| {
        caches.iter().any(|event| event["subject"].as_str().is_some_and(|id| path.ends_with(id)))
    };
    let mut pending: Vec<PathBuf> =
        scene.cluster.ids().into_iter().map(|id| scene.cluster.data(id).join("artifacts")).collect();
    let mut files = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(path)?.flatten().map(|entry| entry.path()));
        } else if path.exists() && !is_cache(&path) && !is_logs(&path) {
            files.push(path);
        }
    }
    Ok(files)
}

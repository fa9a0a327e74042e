//! Faults in the middle of every form of a pipeline, with real nodes and real workers. The scripts of
//! `forms.yaml` wait at a gate, and a proxy holds file transfers. The fault hits once the scripts' records
//! show that every form is in progress. Then the gate opens, and the records must show all work exactly once.

mod forms;
mod proxy;
mod scene;
mod verify;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::Instant;

use crate::{check, eventually};
use forms::{PERIOD, Stage};
use scene::Scene;

/// An upload and a download, each of an artifact and of a cache.
const TRANSFERS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PipelineFault {
    Cancel,
    KillWorkers,
    KillLeader,
}

impl PipelineFault {
    pub const ALL: [Self; 3] = [Self::Cancel, Self::KillWorkers, Self::KillLeader];

    pub fn name(self) -> &'static str {
        match self {
            Self::Cancel => "pipelines-cancel",
            Self::KillWorkers => "pipelines-kill-workers",
            Self::KillLeader => "pipelines-kill-leader",
        }
    }

    pub fn about(self) -> &'static str {
        match self {
            Self::Cancel => "runs are cancelled in the middle of every form of a pipeline",
            Self::KillWorkers => "all workers are killed in the middle of every form, and restarted",
            Self::KillLeader => "the leader is killed in the middle of every form, and restarted",
        }
    }

    /// Injects the fault once into a new cluster, and returns a summary. Logs and records are kept in `out`.
    pub async fn run(self, out: &Path) -> Result<String> {
        let mut scene = Scene::start().await?;
        let outcome = self.play(&mut scene, out).await;
        check::keep_logs(scene.cluster.folder(), out)?;
        std::fs::copy(&scene.records, out.join("records"))?;
        if outcome.is_err() {
            verify::export(&scene, out).await.ok();
        }
        check::no_process_panicked(scene.cluster.folder())?;
        outcome
    }

    async fn play(self, scene: &mut Scene, out: &Path) -> Result<String> {
        start_held_forms(scene).await.context("before the fault")?;
        let begun = Instant::now();
        start_late_forms(scene).await.context("just before the fault")?;
        let leader = scene.cluster.leader().await?;
        self.inject(scene, leader).await?;
        ensure!(begun.elapsed() < PERIOD, "inconclusive: the fault came after the timers of the forms");
        self.recover(scene, leader).await.context("after the fault")?;
        scene.open_gate()?;
        let summary = verify::work(scene, self, out).await?;
        verify::nothing_remains(scene).await?;
        Ok(summary)
    }

    async fn inject(self, scene: &mut Scene, leader: u64) -> Result<()> {
        match self {
            Self::KillLeader => scene.cluster.kill_node(leader),
            Self::KillWorkers => {
                scene.workers.iter_mut().try_for_each(|worker| worker.process()?.kill().map(drop))
            }
            Self::Cancel => {
                // The late forms come first. They would otherwise get the slots that the others free.
                for form in scene.forms.iter().rev() {
                    scene.post(&format!("/runs/{}/cancel", scene.runs[form.name()]), json!({})).await?;
                }
                Ok(())
            }
        }
    }

    async fn recover(self, scene: &mut Scene, leader: u64) -> Result<()> {
        match self {
            Self::Cancel => return verify::runs_end(scene, "cancelled", |form| !form.has_cleanup()).await,
            Self::KillWorkers => {
                // The watchdogs must clean up without the help of a new worker.
                eventually(async || verify::no_attempt_remains(scene)).await?;
                let killed = forms::unfinished(&scene.records)?;
                scene.workers.iter_mut().try_for_each(|worker| worker.start())?;
                eventually(async || {
                    ensure!(
                        killed.is_subset(&scene.lost_attempts().await?),
                        "a killed attempt is not reported as lost"
                    );
                    Ok(())
                })
                .await?;
            }
            Self::KillLeader => {
                let is_new = |status: &_| crate::cluster::leader_of(status).is_some_and(|new| new != leader);
                scene.cluster.until("a new leader", is_new).await?;
                scene.cluster.start_node(leader)?;
                scene.cluster.ready(leader).await?;
            }
        }
        // Lost attempts are repeated, and no form may get past its held work.
        eventually(async || {
            let lost = scene.lost_attempts().await?;
            let records = forms::records(&scene.records, &lost)?;
            let mut held = scene.forms.iter().filter(|form| !form.is_late() && form.name() != "debounce");
            held.try_for_each(|form| form.check(&records, Stage::InProgress))
        })
        .await?;
        scene.play("late").await
    }
}

async fn start_held_forms(scene: &mut Scene) -> Result<()> {
    scene.push(1..=3).await?;
    scene.start_runs(|form| !form.is_late() && form.name() != "debounce").await?;
    eventually(async || scene.play("early").await).await?;
    eventually(async || in_progress(scene, false)).await?;
    let triggered = scene.get("/runs?workflow=debounce").await?;
    scene
        .runs
        .insert("debounce", triggered["items"][0]["id"].as_str().context("no debounced run")?.to_owned());
    Ok(())
}

async fn start_late_forms(scene: &mut Scene) -> Result<()> {
    let debounced = scene.events("trigger.debounced").await?.len();
    scene.push(4..=6).await?;
    scene.start_runs(|form| form.is_late()).await?;
    eventually(async || {
        let signs = [
            ("fairness", "step.started", 5),
            ("rate-limit", "step.completed", 1),
            ("repeat-pause", "step.roundScheduled", 1),
        ];
        for (form, kind, count) in signs {
            ensure!(scene.times(form, kind).await?.len() >= count, "{form} does not wait yet");
        }
        ensure!(
            scene.events("trigger.debounced").await?.len() > debounced,
            "the second burst is not pending"
        );
        in_progress(scene, true)
    })
    .await
}

fn in_progress(scene: &Scene, with_late: bool) -> Result<()> {
    let records = forms::records(&scene.records, &[].into())?;
    let mut started = scene.forms.iter().filter(|form| with_late || !form.is_late());
    started.try_for_each(|form| form.check(&records, Stage::InProgress))?;
    ensure!(scene.proxy.held() >= TRANSFERS, "{} of {TRANSFERS} transfers are under way", scene.proxy.held());
    Ok(())
}

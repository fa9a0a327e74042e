//! `orc worker --pod`: the two commands that `orc bridge kubernetes` puts into the pod of a job.

use std::{fs::OpenOptions, io::Write, path::Path, time::Duration};

use clap::ValueEnum;
use orc_client::wire::pools::CLAIM_LABEL;
use orc_executors::Pod;
use orc_internal::pod::{PLAN_VARIABLE, Plan, VOLUME};

use super::{WorkerArgs, new_worker, offer, supervise_if_first_process};
use crate::{Failure, Global, connect, stop_requested};

/// The job's first task is waiting when the worker connects, unless it was cancelled.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Kubernetes shows the content of this file in the pod's status.
const TERMINATION_LOG: &str = "/dev/termination-log";

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Stage {
    /// Prepares the volume, in the init container
    Prepare,
    /// Runs the job
    Run,
}

pub(super) async fn run(global: &Global, args: &WorkerArgs, stage: Stage) -> Result<(), Failure> {
    let plan = read_plan()?;
    let unusable = |error| Failure::Unexpected(format!("the pod's volume is unusable: {error}"));
    if let Stage::Prepare = stage {
        return Pod::prepare(Path::new(VOLUME), &plan).map_err(unusable);
    }
    supervise_if_first_process().await?;
    // A claim admits one process. After the exit code 0, the kubelet starts no further one.
    if !Pod::record_start(Path::new(VOLUME)).map_err(unusable)? {
        return Ok(());
    }
    let stop = stop_requested();
    let client = connect::builder(global)?.follow_leader(!args.no_follow_leader).build()?;
    let worker = new_worker(&client, args)?.id(&plan.claim).label(CLAIM_LABEL, &plan.claim);
    let (pod, workdir) = Pod::open(Path::new(VOLUME), plan, client).await.map_err(unusable)?;
    let worker = offer(worker.one_job().idle_timeout(IDLE_TIMEOUT), &["run"], &workdir)?;
    let drain = {
        let pod = pod.clone();
        async move {
            stop.await;
            pod.begin_stop();
            tracing::warn!("the pod is stopping, so its job may have to start again");
        }
    };
    tokio::select! {
        ended = worker.run(drain) => Ok(ended?),
        reason = pod.given_up() => {
            tracing::warn!(reason, "the worker gives up its pod");
            OpenOptions::new().write(true).open(TERMINATION_LOG).and_then(|mut log| log.write_all(reason.as_bytes())).ok();
            // After another exit code, the kubelet would start the worker again. No attempt may report a result.
            std::process::exit(0)
        }
    }
}

/// The plan holds secrets, so the error does not quote it.
fn read_plan() -> Result<Plan, Failure> {
    let plan = std::env::var(PLAN_VARIABLE).ok().and_then(|text| serde_json::from_str(&text).ok());
    plan.ok_or_else(|| {
        Failure::Usage(format!(
            "--pod needs a valid {PLAN_VARIABLE}, which `orc bridge kubernetes` sets: give its --image the bridge's release"
        ))
    })
}

//! Many runs deploy to one target through real nodes and scripts, while leaders die. `SEED` repeats the choices.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use orc_client::{
    Client, Error, RunHandle, RunStatus, Workflow,
    wire::{RerunRun, RetryRun, codes},
};
use orc_tests::{Cluster, Options, ScriptWorker, until};
use serde_json::json;
use tokio::time::{Instant, sleep};

const VERSIONS: usize = 100;
/// The leader dies during the deployment of these versions.
const KILLED_AT: [usize; 2] = [33, 66];
/// A slow machine gets no more runs at once than this.
const IN_FLIGHT_MAX: usize = 8;
const WITHIN: Duration = Duration::from_secs(120);

/// The kernel holds the lock until the script's last process has ended. Every fifth version fails once.
const DEPLOY: &str = r#"
cd "$TARGET"
exec 9>lock
flock -n -E 77 9 || { test $? != 77 || echo "overlap $V" >>records; }
trap 'sleep 0.2; wait; echo "stopped $V" >>records; exit 1' TERM
echo "begun $V" >>records
sleep 0.2 & wait
while test -e "hold-$V"; do sleep 0.1; done
if test $((V % 5)) = 0 && mkdir "failed-$V"; then echo "failed $V" >>records; exit 1; fi
echo "deployed $V" >>records
"#;

struct Target {
    client: Client,
    folder: PathBuf,
}

#[tokio::test(flavor = "multi_thread")]
async fn deployments_never_overlap_or_go_back_and_the_newest_wins() -> Result<()> {
    let seed = std::env::var("SEED").map_or_else(|_| Ok(fastrand::u64(..)), |seed| seed.parse())?;
    println!("SEED={seed}");
    let mut cluster = Cluster::start("deployments", 3, Options::default()).await?;
    let target = Target { client: cluster.client()?, folder: cluster.folder().join("target") };
    fs::create_dir(&target.folder)?;
    fs::write(target.folder.join("records"), "")?;
    let _workers = [start_worker(&cluster, "worker-1")?, start_worker(&cluster, "worker-2")?];
    let (mut random, begun) = (fastrand::Rng::with_seed(seed), Instant::now());
    let (mut runs, mut retries, mut cancels) = (Vec::new(), Vec::new(), 0);
    for version in 1..=VERSIONS {
        let hold = KILLED_AT.contains(&version).then(|| target.folder.join(format!("hold-{version}")));
        hold.iter().try_for_each(|hold| fs::write(hold, ""))?;
        runs.push(target.start(version, random.f64()).await?);
        if let Some(hold) = hold {
            until("the deployment begins", async || Ok(target.versions("begun")?.contains(&version))).await?;
            let leader = cluster.leader().await?;
            cluster.kill_node(leader)?;
            fs::remove_file(hold)?;
            cluster.start_node(leader)?;
        }
        sleep(Duration::from_millis(random.u64(50..350))).await;
        if version < VERSIONS && random.u8(..5) == 0 {
            let run = &runs[random.usize(version.saturating_sub(4)..version)];
            cancels += usize::from(cancel(run).await?);
            retries.extend(target.retry(run).await?);
        }
        if let Some(old) = version.checked_sub(IN_FLIGHT_MAX) {
            runs[old].wait().timeout(WITHIN).await?;
            if random.bool() {
                retries.extend(target.retry(&runs[old]).await?);
            }
        }
    }
    for run in runs.iter().chain(&retries) {
        run.wait().timeout(WITHIN).await?;
    }
    // The group is empty by now.
    let late = runs[0].rerun(&RerunRun::default()).await?;
    target.client.runs().handle(late.run_id).wait().timeout(WITHIN).await?;
    let (retries, kills, time) = (retries.len(), KILLED_AT.len(), begun.elapsed());
    println!("{VERSIONS} runs, {retries} retries, {cancels} cancels, {kills} killed leaders, {time:.0?}");
    target.check()
}

fn start_worker(cluster: &Cluster, name: &str) -> Result<ScriptWorker> {
    let mut worker = ScriptWorker::new(cluster.folder(), name, &cluster.urls())?;
    worker.command.args(["--allow", "run", "--slots", "8"]);
    worker.start()?;
    Ok(worker)
}

/// Returns false if the run had ended.
async fn cancel(run: &RunHandle) -> Result<bool> {
    match run.cancel(None).await {
        Err(Error::Problem(problem)) if problem.code == codes::INVALID_TRANSITION => Ok(false),
        result => Ok(result.map(|_| true)?),
    }
}

impl Target {
    async fn start(&self, version: usize, build_seconds: f64) -> Result<RunHandle> {
        let concurrency = json!({"group": "production", "onConflict": "cancelRunning"});
        let workflow = json!({
            "name": "deploy",
            "inputs": {"version": "number", "seconds": "string"},
            "env": {"V": "${{ inputs.version }}", "BUILD": "${{ inputs.seconds }}", "TARGET": self.folder},
            "steps": [
                {"id": "build", "run": "sleep $BUILD"},
                {"id": "deploy", "run": DEPLOY, "retry": {"limit": 3, "delay": "50ms"}, "concurrency": concurrency},
            ],
        });
        let start = self.client.runs().start(Workflow::definition(workflow)).input("version", version);
        Ok(start.input("seconds", format!("{build_seconds:.2}")).send().await?)
    }

    /// Waits for the end of a run, and retries it unless it completed.
    async fn retry(&self, run: &RunHandle) -> Result<Option<RunHandle>> {
        if *run.wait().timeout(WITHIN).await?.status() == RunStatus::Completed {
            return Ok(None);
        }
        Ok(Some(self.client.runs().handle(run.retry(&RetryRun::default()).await?.run_id)))
    }

    /// The versions of the records that begin with `kind`, in the order in which the scripts wrote them.
    fn versions(&self, kind: &str) -> Result<Vec<usize>> {
        let records = fs::read_to_string(self.folder.join("records"))?;
        let lines = records.lines().filter(|line| line.starts_with(kind));
        Ok(lines.filter_map(|line| line.split_once(' ')?.1.parse().ok()).collect())
    }

    fn check(&self) -> Result<()> {
        for kind in ["begun", "deployed", "stopped", "failed", "overlap"] {
            println!("{kind}: {}", self.versions(kind)?.len());
        }
        let (all, overlaps, last) =
            (self.versions("")?, self.versions("overlap")?, self.versions("deployed")?.pop());
        ensure!(overlaps.is_empty(), "these versions began during another deployment: {overlaps:?}");
        ensure!(all.is_sorted(), "the version went back: {all:?}");
        ensure!(last == Some(VERSIONS), "the last deployment was {last:?}");
        println!("the version never went back, and {VERSIONS} is deployed");
        Ok(())
    }
}

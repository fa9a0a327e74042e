//! Writes keys in a closed loop, and kills the leader under this load. Measures the gap in acknowledged puts
//! and the time until the rate recovers. Also checks that a surviving node has every acknowledged put.

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, ConnectOptions, GetOptions};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{Duration, Instant, sleep, timeout},
};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// Puts are counted in time bins of length `BIN`. The rate is computed over `BINS` successive bins, as in
/// `orc bench`.
const BIN: Duration = Duration::from_millis(100);
const BINS: u32 = 3;
/// The rate counts as recovered when it reaches this fraction of the rate before the kill.
const BACK: f64 = 0.8;

/// The options of the crash benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Crash {
    /// The pid of each node's server, in the order of the endpoints.
    #[arg(long, value_delimiter = ',', required = true)]
    pids: Vec<i32>,
    /// The number of callers. Each has one put in flight.
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// How long the load runs before the kill, in seconds.
    #[arg(long, default_value_t = 5.0)]
    before: f64,
    /// How long the load runs after the kill, in seconds.
    #[arg(long, default_value_t = 10.0)]
    after: f64,
    /// The timeout of a put, in milliseconds. After a timeout, the caller tries the next node.
    #[arg(long, default_value_t = 250)]
    timeout_ms: u64,
}

struct Acknowledged {
    key: String,
    at: Instant,
}

pub(crate) async fn run(endpoints: &[String], crash: &Crash) -> Result<()> {
    ensure!(crash.pids.len() == endpoints.len(), "one pid per endpoint is needed");
    let leader = leader(endpoints).await?;
    let pid = Pid::from_raw(crash.pids[leader]).context("0 is no pid")?;
    let stop = Arc::new(AtomicBool::new(false));
    let mut callers = JoinSet::new();
    for caller in 0..crash.clients {
        let patience = Duration::from_millis(crash.timeout_ms);
        callers.spawn(write(endpoints.to_vec(), caller, patience, stop.clone()));
    }
    let began = Instant::now();
    sleep(Duration::from_secs_f64(crash.before)).await;
    let killed = Instant::now();
    kill_process(pid, Signal::KILL).context("cannot kill the leader")?;
    sleep(Duration::from_secs_f64(crash.after)).await;
    stop.store(true, Ordering::Relaxed);

    let (mut acknowledged, mut errors) = (Vec::new(), 0);
    for (keys, failed) in callers.join_all().await {
        acknowledged.extend(keys);
        errors += failed;
    }
    acknowledged.sort_unstable_by_key(|put| put.at);
    let before = acknowledged.partition_point(|put| put.at < killed);
    let rate = before as f64 / (killed - began).as_secs_f64();
    let end = killed + Duration::from_secs_f64(crash.after);
    let after = &acknowledged[before..acknowledged.partition_point(|put| put.at < end)];
    let (fell_silent, heard) = silence(after, killed, end);
    let back = back_after(after, (killed, heard), end, rate);
    let survivor = &endpoints[(leader + 1) % endpoints.len()];
    let lost = count_lost(survivor, crash.clients, &acknowledged).await?;
    let document = json!({
        "inFlight": crash.clients, "rate": rate, "acknowledged": acknowledged.len(), "errors": errors,
        "noWriteMs": (heard - fell_silent).as_secs_f64() * 1e3,
        "backTo80Ms": back.map(|time| time.as_secs_f64() * 1e3),
        "lost": lost, "killed": endpoints[leader],
    });
    println!("{document}");
    Ok(())
}

/// The index of the leader's node.
pub async fn leader(endpoints: &[String]) -> Result<usize> {
    for (index, endpoint) in endpoints.iter().enumerate() {
        let mut client = Client::connect([endpoint], None).await?;
        let status = client.status().await.with_context(|| format!("{endpoint} has no status"))?;
        if status.header().is_some_and(|header| header.member_id() == status.leader()) {
            return Ok(index);
        }
    }
    anyhow::bail!("no node leads")
}

/// Runs the loop of one caller. The caller uses the same node until a put fails, and then switches to the
/// next node. Every put has its own key.
async fn write(
    endpoints: Vec<String>,
    caller: usize,
    patience: Duration,
    stop: Arc<AtomicBool>,
) -> (Vec<Acknowledged>, u64) {
    let (mut node, mut connection, mut errors) = (caller % endpoints.len(), None, 0);
    let mut acknowledged = Vec::new();
    for number in 0..u64::MAX {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("crash/{caller}/{number}");
        match timeout(patience, put(&endpoints[node], &mut connection, &key)).await {
            Ok(Ok(())) => acknowledged.push(Acknowledged { key, at: Instant::now() }),
            Ok(Err(_)) | Err(_) => {
                errors += 1;
                (node, connection) = ((node + 1) % endpoints.len(), None);
                sleep(Duration::from_millis(2)).await;
            }
        }
    }
    (acknowledged, errors)
}

async fn put(endpoint: &str, connection: &mut Option<Client>, key: &str) -> Result<()> {
    if connection.is_none() {
        let options = ConnectOptions::new().with_connect_timeout(CONNECT_TIMEOUT);
        *connection = Some(Client::connect([endpoint], Some(options)).await?);
    }
    let client = connection.as_mut().context("connected above")?;
    client.put(key, vec![b'v'; 256], None).await?;
    Ok(())
}

/// Returns the start and end of the longest gap in acknowledged puts after the kill.
fn silence(after: &[Acknowledged], killed: Instant, end: Instant) -> (Instant, Instant) {
    let (mut longest, mut last) = ((killed, killed), killed);
    for at in after.iter().map(|put| put.at).chain([end]) {
        if at - last > longest.1 - longest.0 {
            longest = (last, at);
        }
        last = at;
    }
    longest
}

/// Returns the time from the kill until the put rate recovers to 80 % of its earlier value. The rate is
/// measured over a sliding window of three bins. `heard` is the end of the outage, and windows that end
/// earlier are ignored.
fn back_after(
    after: &[Acknowledged],
    (killed, heard): (Instant, Instant),
    end: Instant,
    rate: f64,
) -> Option<Duration> {
    let length = BIN * BINS;
    let enough = BACK * rate * length.as_secs_f64();
    let count = |from: Instant| after.iter().filter(|put| put.at >= from && put.at < from + length).count();
    let mut from = killed;
    while from + length <= end {
        if from + length >= heard && count(from) as f64 >= enough {
            return Some(from + length - killed);
        }
        from += BIN;
    }
    None
}

/// Counts the acknowledged puts that are missing from the surviving nodes.
async fn count_lost(survivor: &str, callers: usize, acknowledged: &[Acknowledged]) -> Result<usize> {
    let mut client = Client::connect([survivor], None).await?;
    let mut kept = HashSet::new();
    for caller in 0..callers {
        let options = GetOptions::new().with_prefix().with_keys_only();
        let answer = client.get(format!("crash/{caller}/"), Some(options)).await;
        let answer = answer.context("cannot read the acknowledged writes")?;
        for pair in answer.kvs() {
            kept.insert(pair.key_str()?.to_owned());
        }
    }
    Ok(acknowledged.iter().filter(|put| !kept.contains(&put.key)).count())
}

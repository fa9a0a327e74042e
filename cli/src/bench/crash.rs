//! Workload W5: writes state keys while the leader is killed, and then checks that every acknowledged write
//! can be read.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt, stream};
use orc_client::Client;
use tokio::task::JoinSet;

use super::{
    BenchError, Options,
    environment::Environment,
    load::PAUSE,
    recorder::Recorder,
    report::{Crash, RoundResult},
    state::{key, key_index, number_of, value_of},
    timeline::{Timeline, lost},
};

/// How long a client waits for a node before it tries the next node.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);
/// The number of concurrent reads that verify the writes.
const READ_AT_ONCE: usize = 32;

struct Acknowledged {
    at: Instant,
    index: u64,
    version: u64,
    number: u64,
}

pub(super) async fn measure(
    environment: &mut Environment,
    options: &Options,
    kill_at: Duration,
) -> Result<RoundResult, BenchError> {
    let recorder = Recorder::starting(options);
    let mut writers = JoinSet::new();
    for writer in 0..options.in_flight {
        let client = environment.client_from(writer).attempt_timeout(ATTEMPT_TIMEOUT).build()?;
        let (recorder, step) = (recorder.clone(), options.in_flight);
        writers.spawn(async move { write(&client, &recorder, (writer as u64..).step_by(step)).await });
    }
    let client = environment.clients()[0].clone();
    tokio::time::sleep_until((recorder.from() + kill_at).into()).await;
    let killed = environment.temporary()?.kill_leader(&client).await?;
    let mut acknowledged: Vec<Acknowledged> = writers.join_all().await.into_iter().flatten().collect();
    acknowledged.sort_by_key(|write| write.at);

    let since = |at: Instant| at.saturating_duration_since(recorder.from());
    let times: Vec<Duration> = acknowledged
        .iter()
        .filter(|write| write.at >= recorder.from())
        .map(|write| since(write.at))
        .collect();
    let (killed, ended) = (since(killed), since(recorder.until()));
    let timeline = Timeline { acknowledged: &times, killed, ended };
    let (from, to) = timeline.outage();
    let millis = |time: Duration| time.as_secs_f64() * 1e3;
    let crash = Crash {
        no_write_ms: millis(to - from),
        back_to_80_ms: timeline.recovery_time().map(millis),
        lost: read_back(&client, &acknowledged).await?,
        acknowledged: acknowledged.len() as u64,
        rate_before: timeline.rate_before(),
    };
    Ok(RoundResult { crash: Some(crash), ..recorder.measured()? })
}

/// Writes one value after another and returns the acknowledged writes.
async fn write(
    client: &Client,
    recorder: &Recorder,
    numbers: impl Iterator<Item = u64>,
) -> Vec<Acknowledged> {
    let mut acknowledged = Vec::new();
    for number in numbers {
        let start = Instant::now();
        if start >= recorder.until() {
            break;
        }
        let index = key_index(number);
        let result = client.state().set(key(index), value_of(number)).await;
        recorder.ended(start, &result);
        match result {
            Ok(entry) => {
                acknowledged.push(Acknowledged { at: Instant::now(), index, version: entry.version, number });
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
    acknowledged
}

/// Reads the acknowledged writes back and returns how many were lost.
async fn read_back(client: &Client, acknowledged: &[Acknowledged]) -> Result<u64, BenchError> {
    let mut by_key: BTreeMap<u64, Vec<(u64, u64)>> = BTreeMap::new();
    for write in acknowledged {
        by_key.entry(write.index).or_default().push((write.version, write.number));
    }
    let lost_of_keys = by_key.into_iter().map(async |(index, written)| {
        let versions = client.state().versions(&key(index)).await?;
        let stored =
            versions.iter().map(|stored| (stored.version, stored.value.as_ref().and_then(number_of)));
        Ok::<_, BenchError>(lost(&written, &stored.collect::<Vec<_>>()) as u64)
    });
    stream::iter(lost_of_keys)
        .buffer_unordered(READ_AT_ONCE)
        .try_fold(0, |all, lost| std::future::ready(Ok(all + lost)))
        .await
}

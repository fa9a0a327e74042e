//! Workload W3 stores 256-byte values under 10,000 keys. It measures writes, linearizable reads, or the time
//! until a watcher on another node sees a write.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt, stream};
use orc_client::{
    Change, Error,
    wire::{self, Raw},
};
use tokio::task::JoinSet;

use super::{
    BenchError, Options,
    environment::Environment,
    load::{FOREVER, counted_loop, load, open_loop},
    recorder::Recorder,
    report::RoundResult,
};

pub(super) const KEYS: u64 = 10_000;
/// Each operation advances the key index by this stride. The stride is prime, so every key is used once
/// before any key repeats.
const STRIDE: u64 = 7_919;
/// Including its quotes, a value is 256 bytes of JSON.
const VALUE_LENGTH: usize = 254;
/// The number of digits that [`value_of`] puts at the start of a value.
const NUMBER_LENGTH: usize = 20;
/// Number of watched keys.
const WATCHED: u64 = 100;
/// How long to wait for outstanding watch events after the last write is acknowledged.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of concurrent writes that create the keys.
const FILL_AT_ONCE: usize = 64;

/// The index of the key for an operation.
pub(super) fn key_index(number: u64) -> u64 {
    number.wrapping_mul(STRIDE) % KEYS
}

pub(super) fn key(index: u64) -> String {
    format!("bench.{index}")
}

/// A unique value that contains `number`.
pub(super) fn value_of(number: u64) -> String {
    format!("{number:0NUMBER_LENGTH$}{:v<1$}", "", VALUE_LENGTH - NUMBER_LENGTH)
}

/// Extracts the number from a value that [`value_of`] created.
pub(super) fn number_of(value: &Raw) -> Option<u64> {
    value.get().get(1..=NUMBER_LENGTH)?.parse().ok()
}

/// Makes `count` writes. If `count` is `None`, writes are made for the duration `options.length`.
pub(super) async fn measure_put(
    environment: &Environment,
    options: &Options,
    count: Option<u64>,
) -> Result<RoundResult, BenchError> {
    let (clients, value) = (environment.clients(), value());
    let put = move |index: usize, number| {
        let set = clients[index % clients.len()].state().set(key(key_index(number)), &value);
        async move { set.await.map(|_| ()) }
    };
    let Some(count) = count else {
        let recorder = Recorder::starting(options);
        load(options, &recorder, put).await;
        return recorder.measured();
    };
    let begun = Instant::now();
    let recorder = Recorder::new(begun, begun + FOREVER);
    counted_loop(options.in_flight, count, &recorder, put).await;
    recorder.measured_over(begun.elapsed())
}

pub(super) async fn measure_get(
    environment: &Environment,
    options: &Options,
) -> Result<RoundResult, BenchError> {
    let clients = environment.clients();
    let recorder = Recorder::starting(options);
    load(options, &recorder, move |index, number| {
        let client = clients[index % clients.len()].clone();
        async move {
            let key = key(key_index(number));
            let found = client.state().get(&key).await?;
            found.map(|_| ()).ok_or_else(|| Error::Usage(format!("{key} was written and is not there")))
        }
    })
    .await;
    recorder.measured()
}

/// Writes every key once.
pub(super) async fn fill(environment: &Environment) -> Result<(), BenchError> {
    let (clients, value) = (environment.clients(), value());
    let writes = (0..KEYS).zip(clients.iter().cycle()).map(|(index, client)| {
        let set = client.state().set(key(index), &value);
        async move { set.await.map(|_| ()) }
    });
    stream::iter(writes).buffer_unordered(FILL_AT_ONCE).try_collect::<()>().await?;
    Ok(())
}

/// Measures the time from the call of a write until the resulting event arrives at another node.
pub(super) async fn measure_watch(
    environment: &Environment,
    options: &Options,
    rate: u32,
) -> Result<RoundResult, BenchError> {
    let writer = environment.clients()[0].clone();
    let reader = environment.client_from(1).follow_leader(false).build()?;
    let mut changes = reader.state().watch("bench.watched.*").await?;
    let recorder = Recorder::starting(options);
    let begun = Instant::now();
    let (seen, written) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    let (recorded, count) = (recorder.clone(), seen.clone());
    // On the main thread, each event would wait for one more wake-up.
    let mut reading = JoinSet::new();
    reading.spawn(async move {
        while let Some(change) = changes.next().await {
            let sent = change.as_ref().ok().and_then(nanos).map(|nanos| begun + Duration::from_nanos(nanos));
            recorded.ended(sent.unwrap_or(begun), &change);
            count.fetch_add(1, Ordering::Relaxed);
        }
    });
    let writing = open_loop(rate, recorder.until(), |number, _| {
        let (writer, recorder, written) = (writer.clone(), recorder.clone(), written.clone());
        async move {
            let nanos = u64::try_from(begun.elapsed().as_nanos()).unwrap_or(u64::MAX);
            let set = writer.state().set(format!("bench.watched.{}", number % WATCHED), value_of(nanos));
            match set.await {
                Ok(_) => drop(written.fetch_add(1, Ordering::Relaxed)),
                Err(error) => recorder.failed(1, &error),
            }
        }
    });
    let missing = || written.load(Ordering::Relaxed).saturating_sub(seen.load(Ordering::Relaxed));
    let all_seen = async {
        writing.await;
        let deadline = Instant::now() + EVENTS_TIMEOUT;
        while missing() > 0 && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = all_seen => {}
        _ = reading.join_next() => return Err(BenchError::Missing("the stream of events ended".to_owned())),
    }
    if missing() > 0 {
        recorder.failed(missing(), &format!("no event within {EVENTS_TIMEOUT:?}"));
    }
    recorder.measured()
}

fn nanos(change: &Change) -> Option<u64> {
    number_of(change.change.new_value.as_ref()?)
}

/// Builds the value to write. It is serialized only once, because every request sends the same value.
fn value() -> Raw {
    wire::raw(&"v".repeat(VALUE_LENGTH)).expect("text has a JSON form")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_256_bytes_and_contain_their_number() {
        for number in [0, 1, 123_456_789, u64::MAX] {
            let raw = wire::raw(&value_of(number)).expect("text has a JSON form");
            assert_eq!((raw.get().len(), number_of(&raw)), (256, Some(number)));
        }
        assert_eq!(value().get().len(), 256);
        assert_eq!(number_of(&value()), None);
    }

    #[test]
    fn every_key_is_used() {
        let mut indexes: Vec<u64> = (0..KEYS).map(key_index).collect();
        indexes.sort_unstable();
        indexes.dedup();
        assert_eq!(indexes.len() as u64, KEYS);
    }
}

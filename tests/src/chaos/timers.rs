//! Clients that start runs with a delay step and measure how long the delay takes. The clients use this
//! program's monotonic clock, which no fault affects. A delay must never end early. It may end much later
//! than planned only if there was a write outage. All nodes are polled concurrently, so a disconnected node
//! does not distort the result.

use std::sync::Arc;

use anyhow::Result;
use fastrand::Rng;
use futures::future::select_ok;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::{Duration, Instant, sleep};

use super::{harness::Harness, http::HttpClient, outages::Outages};

const PAUSE: Duration = Duration::from_millis(100);
/// A run is measured only if its start request is answered within this time.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for a run. It exceeds any delay and any leaderless period.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Divide a delay by this number to get the tolerated clock drift. Some drift is expected, because NTP
/// adjusts clock rates.
const DRIFT_DIVISOR: u32 = 500;
/// How late a delay may end, not counting write outages.
const LATE_MAX: Duration = Duration::from_secs(2);
/// The shortest gap between writes that counts as an outage. Shorter gaps are normal, because clients pause
/// between calls.
const OUTAGE_MIN: Duration = Duration::from_millis(250);

/// A measured delay. Times are in nanoseconds.
#[derive(Clone, Debug)]
struct Delay {
    run: String,
    /// When the request to start the run was sent. The delay cannot have begun earlier.
    asked: u64,
    /// When the request to start the run was answered. The delay had begun by this time.
    begun: u64,
    lasts: Duration,
    ended: u64,
}

impl Delay {
    fn took(&self) -> Duration {
        Duration::from_nanos(self.ended - self.asked)
    }

    fn late(&self) -> Duration {
        Duration::from_nanos(self.ended - self.begun).saturating_sub(self.lasts)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Timers {
    delays: Vec<Delay>,
    /// Descriptions of runs whose end was not observed.
    endless: Vec<String>,
}

impl Timers {
    /// Adds the results of another client.
    pub fn add(&mut self, other: Timers) {
        self.delays.extend(other.delays);
        self.endless.extend(other.endless);
    }

    /// The number of delays whose end was observed.
    pub fn ended(&self) -> usize {
        self.delays.len()
    }

    /// The largest amount by which a delay ended late.
    pub fn latest(&self) -> Duration {
        self.delays.iter().map(Delay::late).max().unwrap_or_default()
    }

    /// The largest amount by which a delay ended late, not counting write outages.
    pub fn latest_beyond(&self, outages: &Outages) -> Duration {
        self.delays.iter().map(|delay| beyond(delay, outages)).max().unwrap_or_default()
    }

    /// Describes the delays that ended too early.
    pub fn early(&self) -> Vec<String> {
        let early =
            self.delays.iter().filter(|delay| delay.took() + delay.lasts / DRIFT_DIVISOR < delay.lasts);
        { early }
            .map(|delay| format!("{} waited {:?} instead of {:?}", delay.run, delay.took(), delay.lasts))
            .collect()
    }

    /// Describes the delays that ended much too late or were never seen to end.
    pub fn late(&self, outages: &Outages) -> Vec<String> {
        let late = self.delays.iter().filter(|delay| beyond(delay, outages) > LATE_MAX);
        let messages = late.map(|delay| {
            let beyond = beyond(delay, outages);
            format!("{} was {:?} late, {beyond:?} beyond the time without writes", delay.run, delay.late())
        });
        messages.chain(self.endless.iter().cloned()).collect()
    }
}

/// How late a delay ended, not counting write outages.
fn beyond(delay: &Delay, outages: &Outages) -> Duration {
    delay.late().saturating_sub(outages.within((delay.begun, delay.ended), OUTAGE_MIN))
}

/// Starts one run after another until the load ends.
pub async fn work(harness: Arc<Harness>, mut rng: Rng) -> Result<Timers> {
    let http = HttpClient::new()?;
    let mut timers = Timers::default();
    while harness.should_continue().await {
        let lasts = Duration::from_millis(rng.u64(300..5000));
        let url = &harness.urls[rng.usize(..harness.urls.len())];
        let steps = json!([{"name": "Wait", "delay": lasts.as_millis() as u64}]);
        let body = json!({"definition": {"name": "A while", "steps": steps}});
        let request = http.request(Method::POST, url, "/runs").timeout(START_TIMEOUT).json(&body);
        let asked = harness.now();
        let run = async { request.send().await?.error_for_status()?.json::<Value>().await };
        if let Ok(run) = run.await
            && let Some(run) = run["runId"].as_str()
        {
            let (begun, deadline) = (harness.now(), Instant::now() + TIMEOUT);
            let waits = harness.urls.iter().map(|url| Box::pin(ends(&http, url, run, deadline)));
            let run = run.to_owned();
            match select_ok(waits).await {
                Ok(_) => timers.delays.push(Delay { run, asked, begun, lasts, ended: harness.now() }),
                Err(_) => timers.endless.push(format!("{run} was not seen to end after {TIMEOUT:?}")),
            }
        }
        sleep(PAUSE).await;
    }
    Ok(timers)
}

/// Waits until a node reports that the run has ended.
async fn ends(http: &HttpClient, url: &str, run: &str, deadline: Instant) -> Result<(), ()> {
    while Instant::now() < deadline {
        let path = format!("/runs/{run}/wait?timeout=15000");
        let asked = http.request(Method::GET, url, &path).timeout(START_TIMEOUT).send();
        let run = async { asked.await?.error_for_status()?.json::<Value>().await };
        if run.await.is_ok_and(|run| run["status"] == "completed") {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
    Err(())
}

#[cfg(test)]
mod tests {
    use orc_check::history::History;

    use super::*;

    fn timers(lasts: u64, took: u64) -> Timers {
        let nanos = |ms: u64| ms * 1_000_000;
        let (run, lasts, asked) = ("run_1".to_owned(), Duration::from_millis(lasts), nanos(1_000));
        let delay = Delay { run, asked, begun: asked, lasts, ended: asked + nanos(took) };
        Timers { delays: vec![delay], endless: Vec::new() }
    }

    #[test]
    fn early_delays_are_reported_and_late_delays_are_measured() {
        let late = timers(2_000, 2_300);
        assert_eq!((late.early().len(), late.latest()), (0, Duration::from_millis(300)));
        let mut both = timers(2_000, 1_990);
        both.add(late);
        assert_eq!((both.ended(), both.early().len()), (2, 1));
    }

    #[test]
    fn a_delay_may_end_late_after_an_outage() {
        let (never, long) = (Outages::of(&History::default()), Outages::of_times(&[1_500, 4_500]));
        assert_eq!(timers(2_000, 3_900).late(&never), Vec::<String>::new());
        assert_eq!(timers(2_000, 4_100).late(&never).len(), 1);
        assert_eq!(timers(2_000, 6_900).late(&long), Vec::<String>::new());
        assert_eq!(timers(2_000, 7_100).late(&long).len(), 1);
    }

    #[test]
    fn a_slow_start_does_not_count_as_a_late_delay() {
        let mut slow = timers(2_000, 6_100);
        slow.delays[0].begun += 4_000_000_000;
        assert_eq!((slow.late(&Outages::of(&History::default())).len(), slow.early().len()), (0, 0));
    }

    #[test]
    fn a_delay_that_never_ends_is_reported() {
        let endless = Timers { endless: vec!["run_1 was not seen to end".to_owned()], ..Timers::default() };
        assert_eq!(endless.late(&Outages::of(&History::default())).len(), 1);
    }
}

//! Records errors and latencies. A latency counts only if its operation ends within the measurement window.

use std::{
    fmt::Display,
    sync::Arc,
    time::{Duration, Instant},
};

use hdrhistogram::Histogram;
use parking_lot::Mutex;

use super::{BenchError, Options, report::RoundResult};

/// Latencies are stored in microseconds, up to one hour, with three significant digits.
const LATENCY_MAX_US: u64 = 3_600_000_000;
const DIGITS: u8 = 3;

pub(super) struct Recorder {
    from: Instant,
    until: Instant,
    samples: Mutex<Samples>,
}

struct Samples {
    latencies: Histogram<u64>,
    refusals: Histogram<u64>,
    errors: u64,
    first_error: Option<String>,
}

impl Recorder {
    /// Creates a recorder for a load that starts now. The measurement window opens after the warm-up.
    pub(super) fn starting(options: &Options) -> Arc<Recorder> {
        let from = Instant::now() + options.warm_up;
        Recorder::new(from, from + options.length)
    }

    /// Records operations that end between `from` (inclusive) and `until` (exclusive).
    pub(super) fn new(from: Instant, until: Instant) -> Arc<Recorder> {
        let histogram = Histogram::new_with_bounds(1, LATENCY_MAX_US, DIGITS)
            .expect("the histogram accepts these bounds");
        let (latencies, refusals) = (histogram.clone(), histogram);
        let samples = Mutex::new(Samples { latencies, refusals, errors: 0, first_error: None });
        Arc::new(Recorder { from, until, samples })
    }

    /// The start of the measurement window.
    pub(super) fn from(&self) -> Instant {
        self.from
    }

    /// The end of the measurement window. The load stops at the same time.
    pub(super) fn until(&self) -> Instant {
        self.until
    }

    /// Records an operation that started at `start` and has just ended. Errors are counted even outside the
    /// measurement window.
    pub(super) fn ended<T, E: Display>(&self, start: Instant, result: &Result<T, E>) {
        match result {
            Ok(_) => self.within(start, Instant::now(), |samples| &mut samples.latencies),
            Err(error) => self.failed(1, error),
        }
    }

    /// Records an operation that has just been rejected and had no effect.
    pub(super) fn refused(&self, start: Instant) {
        self.within(start, Instant::now(), |samples| &mut samples.refusals);
    }

    fn within(&self, start: Instant, end: Instant, histogram: fn(&mut Samples) -> &mut Histogram<u64>) {
        if end >= self.from && end < self.until {
            histogram(&mut self.samples.lock()).saturating_record(micros(end.duration_since(start)));
        }
    }

    /// Records `count` operations that failed in the same way.
    pub(super) fn failed(&self, count: u64, error: &dyn Display) {
        let mut samples = self.samples.lock();
        samples.errors += count;
        samples.first_error.get_or_insert_with(|| error.to_string());
    }

    /// The results of the measurement window.
    pub(super) fn measured(&self) -> Result<RoundResult, BenchError> {
        self.measured_over(self.until.duration_since(self.from))
    }

    /// Like [`Self::measured`], but calculates the rate over the duration `length`.
    pub(super) fn measured_over(&self, length: Duration) -> Result<RoundResult, BenchError> {
        let samples = self.samples.lock();
        let count = samples.latencies.len();
        if count == 0 {
            let why =
                samples.first_error.clone().unwrap_or_else(|| "every operation takes longer".to_owned());
            return Err(BenchError::NoSamples(why));
        }
        let at = |quantile: f64| samples.latencies.value_at_quantile(quantile) as f64 / 1e3;
        Ok(RoundResult {
            seconds: length.as_secs_f64(),
            rate: count as f64 / length.as_secs_f64(),
            p50_ms: at(0.5),
            p90_ms: at(0.9),
            p99_ms: at(0.99),
            p999_ms: at(0.999),
            max_ms: at(1.0),
            errors: samples.errors,
            first_error: samples.first_error.clone(),
            refused: samples.refusals.len(),
            refused_p99_ms: samples.refusals.value_at_quantile(0.99) as f64 / 1e3,
            crash: None,
            fleet: None,
        })
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recorder(from: Instant, length: Duration) -> Arc<Recorder> {
        Recorder::new(from, from + length)
    }

    #[test]
    fn percentiles_cover_only_the_measurement_window() {
        let now = Instant::now();
        let recorder = recorder(now, Duration::from_secs(100));
        for milliseconds in 1..=100 {
            recorder.within(now, now + Duration::from_millis(milliseconds), |samples| &mut samples.latencies);
        }
        recorder.within(now, now + Duration::from_secs(100), |samples| &mut samples.latencies);
        let measured = recorder.measured().expect("some operations were recorded");
        for (found, expected) in [(measured.p50_ms, 50.0), (measured.p90_ms, 90.0), (measured.p99_ms, 99.0)] {
            assert!((found - expected).abs() < 1.0, "{found} is not about {expected}");
        }
        assert!((measured.rate - 1.0).abs() < 1e-9 && measured.errors == 0);
    }

    #[test]
    fn a_stall_that_the_p99_misses_shows_in_the_higher_figures() {
        let now = Instant::now();
        let recorder = recorder(now, Duration::from_secs(100));
        for milliseconds in [vec![1; 9_980], vec![500; 19], vec![3_000]].concat() {
            recorder.within(now, now + Duration::from_millis(milliseconds), |samples| &mut samples.latencies);
        }
        let measured = recorder.measured().expect("some operations were recorded");
        let figures = [measured.p99_ms, measured.p999_ms, measured.max_ms];
        assert_eq!(figures.map(|ms| format!("{:.1}", ms / 1e3)), ["0.0", "0.5", "3.0"]);
    }

    #[test]
    fn refusals_are_neither_operations_nor_errors() {
        let now = Instant::now();
        let recorder = recorder(now, Duration::from_secs(100));
        recorder.ended(now, &Ok::<_, &str>(()));
        recorder.refused(now);
        recorder.within(now, now + Duration::from_secs(50), |samples| &mut samples.refusals);
        let measured = recorder.measured().expect("one operation was recorded");
        assert_eq!((measured.refused, measured.errors), (2, 0));
        assert!((measured.refused_p99_ms / 50_000.0 - 1.0).abs() < 0.01, "{measured:?}");
        assert!(measured.p99_ms < 50_000.0, "{measured:?}");
        assert!((measured.rate - 0.01).abs() < 1e-9);
    }

    #[test]
    fn the_warm_up_does_not_count_but_its_errors_do() {
        let now = Instant::now();
        let recorder = recorder(now + Duration::from_secs(60), Duration::from_secs(1));
        recorder.ended(now, &Ok::<_, &str>(()));
        recorder.ended(now, &Err::<(), _>("first"));
        recorder.ended(now, &Err::<(), _>("second"));
        let nothing = recorder.measured().expect_err("nothing ended in the window");
        assert!(nothing.to_string().contains("first"), "{nothing}");
        assert_eq!(recorder.samples.lock().errors, 2);
    }
}

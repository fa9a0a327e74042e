//! The common setup of all benchmarks. It uses the server's allocator, and keeps measurement times short
//! enough to run all benchmarks before a commit. Options such as `--measurement-time 5` override these times.

use std::time::Duration;

use criterion::Criterion;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

pub fn criterion() -> Criterion {
    let (warm_up, measurement) = (Duration::from_millis(500), Duration::from_millis(1_500));
    Criterion::default().warm_up_time(warm_up).measurement_time(measurement).configure_from_args()
}

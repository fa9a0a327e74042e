//! Measures how much processor time the nodes of a temporary cluster use during a round.

use tokio::time::sleep;

use super::Options;

/// Linux reports processor times in hundredths of a second.
const MICROS_PER_TICK: f64 = 10_000.0;

/// The microseconds of processor time that each process uses per second, after the warm-up of a load that
/// starts now. The list is empty if a process cannot be read.
pub(super) async fn per_second(pids: &[u32], options: &Options) -> Vec<f64> {
    let read = || -> Option<Vec<u32>> {
        pids.iter().map(|pid| ticks(&std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)).collect()
    };
    sleep(options.warm_up).await;
    let before = read().unwrap_or_default();
    sleep(options.length).await;
    let used = read().unwrap_or_default().into_iter().zip(before).map(|(now, then)| now.saturating_sub(then));
    used.map(|ticks| f64::from(ticks) * MICROS_PER_TICK / options.length.as_secs_f64()).collect()
}

/// Adds the times in user mode and in the kernel. The program's name before them may contain spaces.
fn ticks(stat: &str) -> Option<u32> {
    let after_name = stat.rsplit_once(") ")?.1;
    after_name.split(' ').skip(11).take(2).map(|field| field.parse::<u32>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_times_are_read_behind_any_name() {
        assert_eq!(ticks("7 (a) b) S 1 7 7 0 -1 4194560 900 0 0 0 120 35 4 4 20 0 9"), Some(155));
        assert_eq!(ticks(""), None);
    }
}

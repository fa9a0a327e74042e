//! Tests of the supervisor: pauses, recovery, stopping, and the state that survives a panic.

use std::sync::mpsc::sync_channel;

use super::*;

#[tokio::test(start_paused = true)]
async fn the_pause_doubles_up_to_its_limit_and_is_reset_by_a_minute_without_a_panic() {
    let (jobs, starts) = (Jobs::default(), Arc::new(Mutex::new(Vec::<Instant>::new())));
    let job = jobs.supervise("faulty", starts.clone(), |starts| async move {
        starts.lock().push(Instant::now());
        let count = starts.lock().len();
        if count == 12 {
            sleep(RECOVERED_AFTER).await;
        }
        assert_eq!(starts.lock().len(), 13, "the job panics while it holds the lock");
    });
    job.await;
    let gaps: Vec<u128> =
        starts.lock().windows(2).map(|pair| (pair[1] - pair[0]).as_millis() / 100).collect();
    assert_eq!(gaps, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 600 + 1], "tenths of a second");
    assert_eq!(jobs.health(), [JobHealth { name: "faulty", restarts: 12, is_failing: true }]);
    sleep(RECOVERED_AFTER).await;
    assert_eq!(jobs.health(), [JobHealth { name: "faulty", restarts: 12, is_failing: false }]);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_is_stopped_during_its_pause_does_not_restart() {
    let (jobs, context) = (Jobs::default(), Arc::new(1));
    jobs.spawn("faulty", context.clone(), |number| async move { assert_eq!(*number, 0) });
    sleep(PAUSE_MIN / 2).await;
    jobs.stop();
    sleep(PAUSE_MAX).await;
    assert_eq!(jobs.health(), [JobHealth { name: "faulty", restarts: 0, is_failing: true }]);
    assert_eq!(Arc::strong_count(&context), 1);
}

#[test]
fn a_thread_keeps_its_queue_after_a_panic() {
    let jobs = Jobs::default();
    let ((input, divisors), (output, quotients)) = (sync_channel::<u32>(3), sync_channel::<u32>(3));
    let divide = move || divisors.iter().for_each(|divisor| output.send(6 / divisor).unwrap());
    jobs.spawn_thread("divider", divide).unwrap();
    for divisor in [1, 0, 2] {
        input.send(divisor).unwrap();
    }
    drop(input);
    assert_eq!(quotients.iter().collect::<Vec<u32>>(), [6, 3]);
    assert_eq!(jobs.health()[0].restarts, 1);
}

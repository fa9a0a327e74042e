//! Lets a handler wait for the cluster without using up the time of its attempt.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::{TaskCtx, deadline::Deadline};
use crate::http::Call;
use crate::wire::{AttemptClock, AttemptHeartbeat, Millis, paths};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(250);

impl TaskCtx {
    /// Returns once the cluster answers, or once the attempt is asked to stop. The wait does not count towards the
    /// attempt's timeout. The result is `true` if the cluster did not answer at first.
    pub async fn reach_cluster(&self) -> bool {
        let _pause = self.deadline().map(Deadline::pause);
        let mut has_waited = false;
        while !self.is_cancelled() && !self.report_clock().await {
            has_waited = true;
            sleep(PAUSE).await;
        }
        has_waited
    }

    /// Awaits `work` without counting its time towards the attempt's timeout. The cluster learns of that from
    /// [`TaskCtx::reach_cluster`], so call it every few seconds.
    pub async fn without_clock<T>(&self, work: impl Future<Output = T>) -> T {
        let _pause = self.deadline().map(Deadline::pause);
        work.await
    }

    /// The address of the node that gets the attempt's next call. It changes with the leader, and after a failure.
    #[must_use]
    pub fn current_node(&self) -> Option<&str> {
        let client = self.client()?;
        client.nodes().get(client.preferred()).map(String::as_str)
    }

    /// Returns whether a node with a leader has answered. A refusal is an answer too.
    async fn report_clock(&self) -> bool {
        let (body, mut clock) =
            (AttemptHeartbeat { token: self.token(), progress: None }, AttemptClock::default());
        clock.time_left = self.time_left().map(Millis::from);
        let (Some(client), Ok(call)) =
            (self.client(), Call::post(paths::fill(paths::TASK_HEARTBEAT, self.task_id()), &body))
        else {
            return true;
        };
        let answer = timeout(ANSWER_WITHIN, client.call_unit(call.query(&clock))).await;
        answer.is_ok_and(|answer| !answer.is_err_and(|error| error.is_retryable()))
    }
}

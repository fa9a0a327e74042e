//! Uses long polling to wait for a run or a task to end.

use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::http::Call;
use crate::wire::WaitQuery;
use crate::{Client, Error, backoff};

/// The maximum duration of one long-poll request.
pub(crate) const LONG_POLL_MAX: Duration = Duration::from_secs(20);

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Repeats the call `poll` until the answer satisfies `ended` or the timeout expires. The timeout is measured from
/// `begun`.
pub(crate) async fn wait_until<T: DeserializeOwned>(
    client: &Client,
    poll: Call,
    begun: Instant,
    timeout: Option<Duration>,
    ended: impl Fn(&T) -> bool,
) -> Result<T, Error> {
    let mut attempts = 0;
    loop {
        let remaining = timeout
            .map_or(LONG_POLL_MAX, |timeout| timeout.saturating_sub(begun.elapsed()).min(LONG_POLL_MAX));
        let query = WaitQuery { timeout: Some(millis(remaining)) };
        let sent_at = Instant::now();
        let view: T = client.call(poll.clone().query(&query).server_wait(remaining)).await?;
        attempts += 1;
        match timeout {
            _ if ended(&view) => return Ok(view),
            Some(timeout) if begun.elapsed() >= timeout => {
                return Err(Error::DeadlineExceeded { timeout, attempts, executed: None, last: None });
            }
            // A node may end a long poll early, for example while it shuts down. Sleep to avoid a busy loop.
            _ if sent_at.elapsed() < remaining => tokio::time::sleep(backoff::pause(0)).await,
            _ => {}
        }
    }
}

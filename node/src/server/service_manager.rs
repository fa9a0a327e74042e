//! Reports the node's state to systemd and answers its watchdog. Without `NOTIFY_SOCKET`, nothing is sent.

use std::time::Duration;

use orc_runtime::DedicatedRuntime;
use sd_notify::NotifyState;
use tokio::time::{sleep, timeout};

/// How long `systemctl start` waits for a node that has opened its data to find a leader. After an outage, the
/// first node to return must not block the boot of its machine until the others are back.
const LEADER_WAIT: Duration = Duration::from_secs(15);

/// Awaits `ready`, and reports the start as complete when it succeeds or takes too long.
pub async fn report_start<E>(ready: impl Future<Output = Result<(), E>>) -> Result<(), E> {
    let mut ready = std::pin::pin!(ready);
    match timeout(LEADER_WAIT, &mut ready).await {
        Ok(ended) => ended?,
        Err(_) => {
            notify(&[NotifyState::Ready, NotifyState::Status("waiting for a leader, or catching up")]);
            ready.await?;
        }
    }
    notify(&[NotifyState::Ready, NotifyState::Status("running")]);
    Ok(())
}

pub fn report_stop() {
    notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Answers the watchdog while both this runtime and the consensus thread run tasks. A node without a leader still
/// answers, because a restart would not help it.
pub async fn answer_watchdog(consensus: &DedicatedRuntime) -> std::convert::Infallible {
    if let Some(limit) = sd_notify::watchdog_enabled() {
        while consensus.run(async {}).await.is_ok() {
            notify(&[NotifyState::Watchdog]);
            sleep(limit / 4).await;
        }
    }
    std::future::pending().await
}

fn notify(states: &[NotifyState]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify the service manager: check NOTIFY_SOCKET");
    }
}

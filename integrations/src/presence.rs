//! Shows the health of a bridge to the cluster, in the labels of the bridge's component.

use std::{convert::Infallible, time::Duration};

use orc_client::{Client, Worker};
use orc_internal::outside::{ERROR_LABEL, Health, times};
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps the error label of `worker` current until the future is dropped. The worker must have its handlers and
/// its [`BRIDGE_LABEL`](orc_internal::outside::BRIDGE_LABEL). It need not be connected.
pub(crate) fn report(
    client: &Client,
    worker: &Worker,
    health: &Health,
) -> impl Future<Output = Infallible> + Send + use<> {
    let (components, health) = (client.components(), health.clone());
    let (id, healthy) = (worker.get_id().to_owned(), worker.registration());
    async move {
        let (mut may_show_error, mut repeat_at) = (false, Instant::now());
        loop {
            sleep(CHECK_INTERVAL).await;
            let error = health.lasting_error();
            let has_error = error.is_some();
            // An error is repeated, because each new session registers the component without it.
            let is_due = if has_error { Instant::now() >= repeat_at } else { may_show_error };
            if !is_due {
                continue;
            }
            let mut registration = healthy.clone();
            registration.labels.extend(error.map(|error| (ERROR_LABEL.to_owned(), error)));
            let sent = components.register(&id, &registration).await;
            may_show_error = has_error || sent.is_err();
            repeat_at = Instant::now() + times().pause_max;
            if let Err(error) = sent {
                tracing::warn!(component = id, %error, "cannot report the health of the bridge");
                sleep(times().pause_max).await;
            }
        }
    }
}

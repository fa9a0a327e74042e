//! Tells the cluster when a worker becomes unfit for new tasks, and when it recovers.

use std::time::Duration;

use futures::future::BoxFuture;

use super::Worker;
use crate::wire::abilities::UNFIT_LABEL;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Registers the worker again after each change of its fault. The future never ends.
pub(super) fn report(worker: &Worker) -> BoxFuture<'static, ()> {
    let (client, id) = (worker.client.clone(), worker.id.clone());
    let (mut registration, mut fault) = (worker.registration(), worker.fault.clone());
    Box::pin(async move {
        while fault.changed().await.is_ok() {
            let current = fault.borrow_and_update().clone();
            registration.labels.remove(UNFIT_LABEL);
            registration.labels.extend(current.map(|fault| (UNFIT_LABEL.to_owned(), fault)));
            if let Err(error) = client.components().register(&id, &registration).await {
                tracing::debug!(%error, "the cluster did not take the worker's report of its fitness");
                fault.mark_changed();
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        std::future::pending().await
    })
}

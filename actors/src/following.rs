//! Turns a broadcast channel into a stream for an actor. The stream also reports when items were missed.

use std::sync::Arc;

use futures::{Stream, StreamExt, stream};
use tokio::sync::broadcast::{Receiver, error::RecvError};

#[derive(Debug)]
pub(crate) enum Followed<T> {
    Next(T),
    /// Items were missed, because the receiver lagged or the state was replaced. The actor must read the
    /// state again.
    Missed,
}

pub(crate) fn following<T: Send + Sync + 'static>(
    receiver: Receiver<Arc<[T]>>,
) -> impl Stream<Item = Followed<Arc<[T]>>> + 'static {
    let next = |mut receiver: Receiver<Arc<[T]>>| async move {
        match receiver.recv().await {
            Ok(items) if items.is_empty() => Some((Followed::Missed, receiver)),
            Ok(items) => Some((Followed::Next(items), receiver)),
            Err(RecvError::Lagged(_)) => Some((Followed::Missed, receiver)),
            Err(RecvError::Closed) => None,
        }
    };
    stream::unfold(receiver, next).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::broadcast;

    #[tokio::test]
    async fn a_receiver_is_notified_of_missed_items() {
        let (sender, receiver) = broadcast::channel::<Arc<[u8]>>(2);
        let mut received = following(receiver).map(|received| match received {
            Followed::Next(items) => items.to_vec(),
            Followed::Missed => vec![],
        });
        for items in [&[1, 2][..], &[]] {
            sender.send(items.into()).expect("the receiver exists");
            assert_eq!(received.next().await, Some(items.to_vec()));
        }
        for item in 3..7 {
            sender.send([item].into()).expect("the receiver exists");
        }
        assert_eq!(received.next().await, Some(vec![]));
        assert_eq!(received.next().await, Some(vec![5]));
        drop(sender);
        assert_eq!(received.collect::<Vec<_>>().await, [[6]]);
    }
}

//! Reads the logs of runs and tasks, as pages or as streams. A stream reconnects automatically to any node,
//! and closes when the run or task ends.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream::{BoxStream, unfold};
use futures::{Stream, StreamExt};

use crate::feed::Feed;
use crate::http::Call;
use crate::wire::{self, LogPage, LogsQuery, paths};
use crate::{Client, Error};

/// Reads one page of log lines from a run or a task. `template` is the route to call.
pub(crate) async fn page(
    client: &Client,
    template: &str,
    id: &str,
    query: &LogsQuery,
) -> Result<LogPage, Error> {
    client.call(Call::get(paths::fill(template, id)).query(query)).await
}

/// Streams the log lines of a run or a task. `template` is the route to call.
pub(crate) fn follow(client: Client, template: &str, id: &str, query: &LogsQuery) -> LogFollower {
    let target = format!("{}{}", paths::fill(template, id), wire::write_query(query));
    let subscription = LogSubscription {
        feed: Feed::new(client, target),
        last: String::new(),
        ready: Vec::new().into_iter(),
    };
    LogFollower { inner: unfold(Some(subscription), LogSubscription::step).boxed() }
}

/// A stream of log pages. The stream reconnects automatically and delivers each line exactly once. It ends
/// after an error or after a page whose `ended` field is true.
pub struct LogFollower {
    inner: BoxStream<'static, Result<LogPage, Error>>,
}

impl Stream for LogFollower {
    type Item = Result<LogPage, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.inner.poll_next_unpin(context)
    }
}

struct LogSubscription {
    feed: Feed,
    /// The `next` cursor of the last page that the caller has received.
    last: String,
    ready: std::vec::IntoIter<crate::sse::SseEvent>,
}

impl LogSubscription {
    async fn step(subscription: Option<Self>) -> Option<(Result<LogPage, Error>, Option<Self>)> {
        let mut this = subscription?;
        loop {
            if let Some(event) = this.ready.next() {
                return match serde_json::from_str::<LogPage>(&event.data) {
                    Ok(page) => {
                        this.last.clone_from(&page.next);
                        let continues = !page.ended;
                        Some((Ok(page), continues.then_some(this)))
                    }
                    Err(error) => Some((Err(Error::Decode(error)), None)),
                };
            }
            match this.feed.read(&this.last).await {
                Ok(mut events) => {
                    events.retain(|event| !event.data.is_empty());
                    this.ready = events.into_iter();
                }
                Err(error) => return Some((Err(error), None)),
            }
        }
    }
}

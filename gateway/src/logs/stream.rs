//! `GET /runs/{id}/logs/stream` and `GET /tasks/{id}/logs/stream` stream new log lines from all nodes until
//! the run or task ends. A reader that falls behind is disconnected. It can resume on any node with the last
//! id that it received.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use orc_api::{LogsQuery, headers};
use orc_domain::NodeId;
use tokio::time::{Instant, interval_at, sleep, timeout_at};
use warp::http::header;

use crate::{
    Gateway,
    http::{
        call::{Call, Consistency},
        problem::Refusal,
        reply::{Answered, Reply},
        sse,
        stream_buffer::{self, StreamWriter},
    },
    logs::{LogRequest, Subject},
    task_logs::{Answer, Gathered, LineFilter, Log, LogCursor, Request, ask, gather, merge_nodes},
};

const HEARTBEAT: Duration = Duration::from_secs(15);
const HEARTBEAT_TEXT: &str = ": heartbeat\n\n";
/// A suffix for the event id of a log's last page. If an `EventSource` reconnects with such an id, it gets
/// status 204 and stops reconnecting. The id is still a valid cursor, because the cursor parser ignores empty
/// entries.
const END_MARK: &str = "~";
/// How long a node waits for new lines before it sends an empty answer.
const WAIT: Duration = Duration::from_secs(5);
/// After one node answers, the stream waits this long for other nodes, so that their lines can be merged in
/// time order.
const MERGE_WINDOW: Duration = Duration::from_millis(30);
/// The delay before retrying a node that did not answer.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of lines in one page.
const PAGE: usize = 2_000;

/// `GET /runs/{id}/logs/stream`
pub async fn of_run(gateway: Arc<Gateway>, call: Call) -> Answered {
    refuse_pages(&call)?;
    let request = gateway.log_of_run(&call).await?;
    follow(gateway, &call, request)
}

/// `GET /tasks/{id}/logs/stream`
pub async fn of_task(gateway: Arc<Gateway>, call: Call) -> Answered {
    refuse_pages(&call)?;
    let request = gateway.log_of_task(&call).await?;
    follow(gateway, &call, request)
}

fn refuse_pages(call: &Call) -> Result<(), Refusal> {
    let query: LogsQuery = call.query()?;
    if query.failed.is_some() || query.limit.is_some() {
        let refusal = Refusal::bad_request("in the query: a stream has neither `failed` nor `limit`");
        return Err(refusal.hint("ask for a page: GET …/logs"));
    }
    Ok(())
}

fn follow(gateway: Arc<Gateway>, call: &Call, request: LogRequest) -> Answered {
    let LogRequest { log, subject, mut wanted, mut cursor } = request;
    let (is_event_source, consistency) = (sse::is_event_source(&call.headers), call.consistency()?);
    // The `Last-Event-ID` header overrides the cursor in the query, because a reconnecting client sends its
    // latest position in that header.
    if let Some(last) = call.text_header(headers::LAST_EVENT_ID)?.filter(|last| !last.is_empty()) {
        let wrong = |()| Refusal::bad_request("Last-Event-ID must be the id of an event of this stream");
        cursor = last.parse().map_err(wrong)?;
        if is_event_source && last.ends_with(END_MARK) {
            return Ok(Reply::nothing().header(header::CACHE_CONTROL, "no-store"));
        }
        wanted.tail = false;
    }
    if !wanted.tail {
        wanted.limit = PAGE;
    }
    let (pieces, mut body) = stream_buffer::stream(gateway.streams.clone());
    let guard = gateway.metrics.sse_client();
    let cluster = gateway.cluster.replica().cluster();
    let follower = Follower {
        gateway,
        log,
        subject,
        wanted,
        cursor,
        pieces,
        is_event_source,
        missing: BTreeSet::new(),
        asked: BTreeSet::new(),
        answers: FuturesUnordered::new(),
    };
    tokio::spawn(async move {
        let _guard = guard;
        follower.run(consistency).await;
    });
    Ok(sse::response(move |context| body.poll_next(context)).cluster(cluster))
}

/// The stream is over, because the log has ended or the connection was closed.
struct StreamEnd;

struct Follower {
    gateway: Arc<Gateway>,
    log: Log,
    subject: Subject,
    wanted: LineFilter,
    /// The position up to which each node's lines have been sent.
    cursor: LogCursor,
    pieces: StreamWriter,
    is_event_source: bool,
    /// Nodes that did not answer the last request.
    missing: BTreeSet<NodeId>,
    /// Nodes with a pending request.
    asked: BTreeSet<NodeId>,
    answers: FuturesUnordered<BoxFuture<'static, (NodeId, Option<Answer>)>>,
}

impl Follower {
    async fn run(mut self, consistency: Consistency) {
        let isolated = self.gateway.isolated(consistency);
        let (draining, gone) = (self.gateway.draining(), self.pieces.gone());
        tokio::select! {
            StreamEnd = self.follow() => {}
            () = draining => {}
            () = isolated => {}
            () = gone => {}
        }
    }

    async fn follow(&mut self) -> StreamEnd {
        if let Err(over) = self.send(sse::RETRY.to_owned()).await {
            return over;
        }
        let _prompt = self.gateway.cluster.apply_promptly();
        loop {
            // Subscribe to the end of the run or task before checking its status. Otherwise, an end right
            // after the check would be missed.
            let end = self.gateway.waiters.listen(self.subject).ended();
            let Ok(ended) = self.gateway.log_has_ended(self.subject).await else { return StreamEnd };
            if let Err(over) = self.catch_up(ended).await {
                return over;
            }
            let mut end = std::pin::pin!(end);
            let mut heartbeat = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
            loop {
                self.ask_nodes();
                let sent = tokio::select! {
                    () = &mut end => break,
                    Some(first) = self.answers.next() => self.send_merged(first).await,
                    _ = heartbeat.tick() => self.send(HEARTBEAT_TEXT.to_owned()).await,
                };
                if let Err(over) = sent {
                    return over;
                }
            }
        }
    }

    /// Sends all lines stored so far. If the log has ended, the last page says so.
    async fn catch_up(&mut self, ended: bool) -> Result<(), StreamEnd> {
        // Drop the pending requests to the nodes, because the loop below fetches the same lines.
        (self.answers, self.asked) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            let gathered = gather(&self.gateway.logs, &self.log, &self.wanted, &mut self.cursor).await;
            let gathered = gathered.map_err(|_| StreamEnd)?;
            (self.wanted.tail, self.wanted.limit) = (false, PAGE);
            let (more, missing) = (gathered.more, gathered.missing.clone());
            self.show(gathered, missing, ended).await?;
            if !more {
                return if ended { Err(StreamEnd) } else { Ok(()) };
            }
        }
    }

    /// Requests the next lines from each node that has no pending request.
    fn ask_nodes(&mut self) {
        for node in self.gateway.cluster.members() {
            if !self.asked.insert(node) {
                continue;
            }
            let after = self.cursor.on(node, &[self.log.owner]);
            let request = Request { after, wanted: self.wanted.clone(), wait: WAIT };
            let logs = self.gateway.logs.clone();
            let pause = if self.missing.contains(&node) { RETRY_DELAY } else { Duration::ZERO };
            let answer = async move {
                sleep(pause).await;
                ask(logs, node, request).await
            };
            self.answers.push(answer.boxed());
        }
    }

    /// Sends the lines from one node's answer, merged with the lines from nodes that answer shortly
    /// afterwards.
    async fn send_merged(&mut self, first: (NodeId, Option<Answer>)) -> Result<(), StreamEnd> {
        let (mut answers, until) = (vec![first], Instant::now() + MERGE_WINDOW);
        while let Ok(Some(answer)) = timeout_at(until, self.answers.next()).await {
            answers.push(answer);
        }
        let mut missing = self.missing.clone();
        for (node, _) in &answers {
            self.asked.remove(node);
            missing.remove(node);
        }
        let gathered = merge_nodes(answers, &self.wanted, &mut self.cursor);
        missing.extend(&gathered.missing);
        self.show(gathered, missing, false).await
    }

    /// Sends a page if it contains anything new for the reader.
    async fn show(
        &mut self,
        mut gathered: Gathered,
        missing: BTreeSet<NodeId>,
        ended: bool,
    ) -> Result<(), StreamEnd> {
        let news = !gathered.lines.is_empty() || missing != self.missing || (ended && !gathered.more);
        self.missing.clone_from(&missing);
        if !news {
            return Ok(());
        }
        gathered.missing = missing;
        if self.log.load_part_names(&self.gateway.cluster, &gathered).await.is_err() {
            return Err(StreamEnd);
        }
        let report = self.log.show(&gathered, &self.cursor, ended);
        let id_suffix = if report.page.ended && self.is_event_source { END_MARK } else { "" };
        self.send(sse::log_page(&report, id_suffix)).await
    }

    async fn send(&mut self, text: String) -> Result<(), StreamEnd> {
        let room = self.pieces.reserve(text.len(), 1, HEARTBEAT, || HEARTBEAT_TEXT.to_owned()).await;
        room.and_then(|room| self.pieces.send(room, text)).map_err(|end| {
            if end == stream_buffer::StreamEnd::Slow {
                tracing::warn!("the reader of a log stream is too slow: closing the stream");
            }
            StreamEnd
        })
    }
}

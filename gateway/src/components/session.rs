//! `GET /components/{id}/connect`: the WebSocket of a component's session. The coordinator actor manages the
//! session. Task results bypass that actor, because `session_results` proposes them directly. All queues of a
//! session are bounded.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::{
    SinkExt, Stream, StreamExt,
    future::pending,
    stream::{Peekable, SplitSink},
};
use orc_actors::{Connect, ConnectError, Goodbye, Order, SessionHandle, SessionLink};
use orc_api::{
    self, abilities,
    session::{AttemptRef, Bye, ByeReason, ComponentMessage, Hello, NodeMessage, Welcome, encode_frame},
    setup::{WithSetup, WithVars},
};
use orc_domain::{
    AccessRejection, BadId, Command, ComponentId, HeldAttempt, RegisterComponent, Rejection, RuleChange,
    SessionEnd, State, Task, Token, Unavailable,
};
use orc_workflow::surrogates;
use tokio::{sync::mpsc, time::timeout};

use crate::{
    Gateway,
    access::Caller,
    components::{
        following::{Following, report_leadership},
        frames::messages,
        messages::component_reply,
        orders::{cancel_order, durable_order, message_order},
        registration,
        session_results::Results,
    },
    http::{
        call::{Call, Consistency},
        listen::Slot,
        problem::Refusal,
        reply::Answered,
        websocket::{self, Message, Upgrade, WebSocket},
    },
    task_logs::LogIntake,
};

/// The maximum size of a frame from a component, in bytes.
const FRAME_MAX: usize = 1024 * 1024;
/// How long a component may take to send its first message.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// A component that accepts no data for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// Limits for combining messages into one frame. A frame is full when it reaches either the message count or
/// the size in bytes.
const COALESCE_MAX: usize = 64;
const FRAME_BYTES: usize = 256 * 1024;
/// Extra capacity in the queue of orders to a component. The base capacity is one task and one cancellation
/// per slot.
const ORDERS_SPARE: usize = 256;
/// The maximum number of answers that can wait to be sent to the component.
const ANSWERS_MAX: usize = 256;
/// The reason of a `bye` if the component's credential does not allow the session.
const UNAUTHORIZED: &str = "unauthorized";
/// The reason of a `bye` if another process with the same id must first finish a step with effects.
const ID_IN_USE: &str = "id_in_use";

/// Upgrades the connection to the WebSocket of a session.
pub async fn connect(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.component_id()?;
    gateway.actors()?;
    let upgrade = Upgrade::required(call.upgrade, "scripts use POST /components/{id}/poll")?;
    let (caller, slot, following) = (call.caller, call.slot, Following::of(&call.query));
    Ok(upgrade.accept(FRAME_MAX, move |socket| serve(gateway, caller, id, following, socket, slot)))
}

type Outgoing = WithSetup<NodeMessage>;
type Sink = SplitSink<WebSocket, Message>;

/// Runs a session from the `hello` message to the `bye` message. The connection counts against the connection
/// limits for the whole session.
async fn serve(
    gateway: Arc<Gateway>,
    caller: Caller,
    id: ComponentId,
    following: Following,
    socket: WebSocket,
    slot: Option<Arc<Slot>>,
) {
    let _prompt = gateway.cluster.apply_promptly();
    let (sink, frames) = socket.split();
    let mut frames = frames.peekable();
    let mut writer = Writer { sink, skipped_ms: 0 };
    let first = match timeout(HELLO_TIMEOUT, next_text(&mut frames)).await {
        Ok(Ok(text)) => text,
        Ok(Err(_)) => return,
        Err(_) => return writer.bye(ByeReason::Protocol).await,
    };
    let mut first = messages(&first);
    let hello = match first.next() {
        Some(Ok(WithVars { message: ComponentMessage::Hello(hello), .. })) => hello,
        _ => return writer.bye(ByeReason::Protocol).await,
    };
    // Stop opening the session if the component disconnects. The component may have reconnected to another
    // node, and a new session here would replace its session there.
    let opened = open(&gateway, &caller, &id, hello, &following);
    let session = match unless_disconnected(&mut frames, opened).await {
        Some(Ok(session)) => session,
        Some(Err(bye)) => return writer.end_with(*bye).await,
        None => return,
    };
    let link = session.link();
    writer.skipped_ms = gateway.skipped_ms();
    if writer.send(&[welcome(&gateway, &id, &link).into()]).await.is_err() {
        return;
    }
    let (answers, answered) = mpsc::channel(ANSWERS_MAX);
    let results = Results::new(gateway.clone(), caller.clone(), id, answers.clone());
    let reports = report_leadership(&gateway, answers.clone());
    let logs = LogIntake::new(link.component().clone(), gateway.secrets.clone(), gateway.logs.clone());
    let log_progress = logs.progress.clone();
    let mut reader = Reader { link, results, answers, logs };
    let read = async {
        for message in first {
            reader.take(message).await?;
        }
        let end = loop {
            let text = match next_text(&mut frames).await {
                Ok(text) => text,
                Err(end) => break end,
            };
            for message in messages(&text) {
                reader.take(message).await?;
            }
        };
        if end == SessionEnd::Closed {
            gateway.logs.record_close(reader.link.id());
        }
        Ok::<(), Broken>(())
    };
    tokio::select! {
        broken = read => if broken.is_err() { writer.bye(ByeReason::Protocol).await },
        () = writer.run(&gateway, session, answered, &log_progress) => {}
        () = reports, if following.follows_leader => {}
        // A component that does not search for the leader reaches another node only by reconnecting.
        () = gateway.isolated(Consistency::Linearizable), if !following.follows_leader => {}
        () = gateway.access_ended(&caller) => writer.bye(UNAUTHORIZED.into()).await,
    }
    drop(slot);
}

/// The component violated the protocol.
struct Broken;

async fn next_text(
    frames: &mut (impl StreamExt<Item = Result<Message, websocket::Error>> + Unpin),
) -> Result<String, SessionEnd> {
    loop {
        let Some(Ok(message)) = frames.next().await else { return Err(SessionEnd::Lost) };
        if message.is_close() {
            return Err(SessionEnd::Closed);
        }
        // The socket answers pings itself. The protocol has no binary frames, so they are ignored.
        if message.is_text() {
            let text = message.to_text().map_err(|_| SessionEnd::Lost)?;
            return Ok(surrogates::replace_lone(text).into_owned());
        }
    }
}

/// Returns the result of `work`, or `None` if the connection ends first. The function leaves text messages
/// unread for the caller, so it cannot detect a disconnect that follows a text message.
async fn unless_disconnected<T>(
    frames: &mut Peekable<impl Stream<Item = Result<Message, websocket::Error>> + Unpin>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let gone = async {
        let mut frames = Pin::new(frames);
        while let Some(Ok(frame)) = frames.as_mut().peek().await {
            if frame.is_close() {
                return;
            }
            if frame.is_text() {
                return pending().await;
            }
            frames.next().await;
        }
    };
    tokio::select! {
        done = work => Some(done),
        () = gone => None,
    }
}

/// Registers and connects the component. The error is the `bye` to send.
async fn open(
    gateway: &Gateway,
    caller: &Caller,
    id: &ComponentId,
    hello: Hello,
    following: &Following,
) -> Result<SessionHandle, Box<Outgoing>> {
    let held = held(&hello.held).map_err(|Broken| bye(ByeReason::Protocol))?;
    let info = registration_from_hello(id.clone(), hello).map_err(|refusal| {
        tracing::info!(component = %id, detail = refusal.detail(), "a session was refused");
        final_bye(ByeReason::Protocol, refusal)
    })?;
    gateway.check_registration(caller, &info).map_err(|refusal| final_bye(UNAUTHORIZED.into(), refusal))?;
    gateway.confirm(caller).map_err(|_| bye(UNAUTHORIZED.into()))?;
    if would_interrupt(gateway, &info, &held, following).await {
        return Err(bye(ID_IN_USE.into()).into());
    }
    let orders_max = 2 * info.slots as usize + ORDERS_SPARE;
    let coordinator = match gateway.actors() {
        Ok(actors) => actors.coordinator.clone(),
        Err(_) => return Err(bye(ByeReason::Shutdown).into()),
    };
    let register = gateway.attributed(caller, Command::RegisterComponent(Box::new(info)));
    let previous = gateway.cluster.component(id).and_then(|component| component.session.clone());
    let (resumes, process) = (following.resumes, following.process.clone());
    let request =
        Connect { component: id.clone(), register, held: held.clone(), resumes, process, orders_max };
    let connected = coordinator.connect_with(request).await;
    if let (Ok(_), Some(previous)) = (&connected, previous) {
        gateway.logs.check_reconnect(&gateway.secrets, id, &previous, &held);
    }
    connected.map_err(|error| {
        tracing::info!(component = %id, %error, "a component could not connect");
        Box::new(match error {
            ConnectError::Rejected(Rejection::Access(AccessRejection::CallerEnded)) => {
                bye(UNAUTHORIZED.into())
            }
            ConnectError::Rejected(rejection @ (Rejection::Access(_) | Rejection::ClaimClosed { .. })) => {
                let refusal = Refusal::from(rejection);
                gateway.count_rejected(caller, &refusal);
                final_bye(UNAUTHORIZED.into(), refusal)
            }
            ConnectError::Rejected(_) => bye(ByeReason::Protocol),
            ConnectError::Unavailable(Unavailable::ShuttingDown) => bye(ByeReason::Shutdown),
            ConnectError::Unavailable(_) => bye("unavailable".into()),
        })
    })
}

/// Whether a new process wants the id of a connected one that has an exclusive attempt. That one would exit, and
/// kill its script halfway. A restart on the same disk need not wait, because the attempt has certainly ended.
async fn would_interrupt(
    gateway: &Gateway,
    info: &RegisterComponent,
    held: &[HeldAttempt],
    following: &Following,
) -> bool {
    let Some(holder) = gateway.cluster.component(&info.id) else { return false };
    let disk = info.labels.get(abilities::DISK.label);
    let is_new = following.resumes.is_none()
        && (following.process.is_none() || following.process != holder.process)
        && (disk.is_none() || disk != holder.labels.get(abilities::DISK.label));
    if !is_new || holder.live_session().is_none() {
        return false;
    }
    let (id, held) = (info.id.clone(), held.to_vec());
    let has_exclusive = move |state: &State| {
        let is_left_out = |task: &Task| task.held_attempt().is_some_and(|attempt| !held.contains(&attempt));
        state.has(RuleChange::AbsentWorkersAreAwaited)
            && state
                .attempts_on(&id)
                .any(|task| task.absence.is_none() && is_left_out(task) && state.is_exclusive(task))
    };
    gateway.cluster.inspect(has_exclusive).await.unwrap_or(true)
}

fn bye(reason: ByeReason) -> Outgoing {
    NodeMessage::Bye(Bye { reason }).into()
}

/// A `bye` that tells the component why reconnecting is futile.
fn final_bye(reason: ByeReason, refusal: Refusal) -> Outgoing {
    let mut bye = bye(reason);
    bye.problem = Some(Box::new(refusal.into_parts().0));
    bye
}

fn held(attempts: &[AttemptRef]) -> Result<Vec<HeldAttempt>, Broken> {
    let attempt = |attempt: &AttemptRef| {
        let task = attempt.task_id.parse().map_err(|_: BadId| Broken)?;
        Ok(HeldAttempt { task, token: Token(attempt.token) })
    };
    attempts.iter().map(attempt).collect()
}

fn registration_from_hello(id: ComponentId, hello: Hello) -> Result<RegisterComponent, Refusal> {
    let given = |text: String| (!text.is_empty()).then_some(text);
    let body = orc_api::RegisterComponent {
        name: given(hello.name),
        kind: given(hello.kind),
        version: given(hello.version),
        capabilities: hello.capabilities,
        labels: hello.labels,
        slots: Some(hello.slots),
        ttl: hello.ttl,
    };
    registration(id, body)
}

fn welcome(gateway: &Gateway, id: &ComponentId, link: &SessionLink) -> NodeMessage {
    let config = gateway.cluster.config();
    let interval = config.heartbeat_interval.min(config.stream_silence_max() / 2).as_millis();
    NodeMessage::Welcome(Welcome {
        component_id: id.to_string(),
        session: link.id().0.to_string(),
        node: gateway.cluster.node().to_string(),
        heartbeat_interval: u64::try_from(interval).unwrap_or(u64::MAX),
        time: Some(gateway.cluster.now().0),
    })
}

/// Handles the messages of the component.
struct Reader {
    link: SessionLink,
    results: Results,
    answers: mpsc::Sender<NodeMessage>,
    logs: LogIntake,
}

impl Reader {
    /// Handles one message from the component. Waits if too many of the session's task results are still
    /// being proposed.
    async fn take(&mut self, message: serde_json::Result<WithVars<ComponentMessage>>) -> Result<(), Broken> {
        self.link.heartbeat();
        let WithVars { message, vars, ending, .. } = message.map_err(|error| {
            // The text of the error is not logged, because it can quote the payload.
            let (component, cause, column) = (self.link.component(), error.classify(), error.column());
            tracing::warn!(%component, ?cause, column, "a message is malformed: ending the session");
            Broken
        })?;
        match message {
            ComponentMessage::Hello(_) => return Err(Broken),
            ComponentMessage::Complete(complete) => {
                self.results.complete(complete, vars.as_deref(), ending).await
            }
            ComponentMessage::Fail(fail) => self.results.fail(fail, ending).await,
            ComponentMessage::Log(log) => {
                let Results { gateway, caller, .. } = &self.results;
                self.logs.take(log, |task, token| gateway.attempt(caller, task, token).ok()).await;
            }
            ComponentMessage::Heartbeat(beat) => {
                for attempt in held(&beat.attempts)? {
                    self.link.attempt_heartbeat(&attempt);
                    if ending.in_time == Some(false) {
                        self.results.time_out(attempt).await;
                    }
                }
            }
            ComponentMessage::Unknown(_) => {}
            ComponentMessage::Reply(reply) => {
                let result = component_reply(reply.payload.as_deref().map(|raw| raw.get()), reply.error);
                let delivered = reply.message_id.parse().map(|message| self.link.reply(message, result));
                if !matches!(delivered, Ok(Ok(()))) {
                    tracing::debug!(component = %self.link.component(), "a component replied too late");
                }
            }
            ComponentMessage::Ack(ack) => self.results.acknowledge(ack).await,
            ComponentMessage::Nack(nack) => self.results.give_back(nack).await,
            ComponentMessage::Drain(_) => {
                let (link, answers) = (self.link.clone(), self.answers.clone());
                tokio::spawn(async move { drain(&link, &answers).await });
            }
        }
        Ok(())
    }
}

/// Repeats the request to drain the component until the cluster has accepted or rejected it, or until the
/// session ends.
async fn drain(link: &SessionLink, answers: &mpsc::Sender<NodeMessage>) {
    while !answers.is_closed() {
        match link.drain().await {
            Ok(_) | Err(Unavailable::ShuttingDown) => return,
            Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Sends messages to the component.
struct Writer {
    sink: Sink,
    /// The time that a test had skipped before the welcome. The component's clock lags by later jumps.
    skipped_ms: u64,
}

/// The component has disconnected, or it accepts no data.
struct Gone;

impl Writer {
    /// Sends orders and answers until the session ends. Messages that are ready at the same time share a
    /// frame.
    async fn run(
        &mut self,
        gateway: &Gateway,
        mut session: SessionHandle,
        mut answers: mpsc::Receiver<NodeMessage>,
        log_progress: &tokio::sync::Notify,
    ) {
        let mut busy = false;
        loop {
            let first = tokio::select! {
                order = session.next() => match order {
                    Some(order) => to_message(gateway, order, gateway.skipped_ms() - self.skipped_ms).await,
                    None => return,
                },
                Some(answer) = answers.recv() => Some(answer.into()),
                () = log_progress.notified() => {
                    let ping = self.sink.send(Message::Ping(Default::default()));
                    // A component that has left may still have lines in the socket.
                    timeout(WRITE_TIMEOUT, ping).await.ok();
                    continue;
                }
            };
            if busy {
                // Applying one log entry often produces many messages for this component. Yield so that they
                // can be queued in time to share this frame.
                tokio::task::yield_now().await;
            }
            let mut frame: Vec<Outgoing> = first.into_iter().collect();
            let mut over = frame.iter().any(is_bye);
            while !over && frame.len() < COALESCE_MAX && size(&frame) < FRAME_BYTES {
                let next = match session.try_next() {
                    Some(order) => to_message(gateway, order, gateway.skipped_ms() - self.skipped_ms).await,
                    None => None,
                };
                let Some(next) = next.or_else(|| answers.try_recv().ok().map(Outgoing::from)) else { break };
                over = is_bye(&next);
                frame.push(next);
            }
            busy = frame.len() > 1;
            if self.send(&frame).await.is_err() {
                tracing::debug!(component = %session.link().component(), "a component does not read");
                return;
            }
            if over {
                // Ignore errors: a failure to send the close frame means that the component has already
                // disconnected.
                let _ = timeout(WRITE_TIMEOUT, self.sink.close()).await;
                return;
            }
        }
    }

    async fn send(&mut self, messages: &[Outgoing]) -> Result<(), Gone> {
        if messages.is_empty() {
            return Ok(());
        }
        let sent = timeout(WRITE_TIMEOUT, self.sink.send(Message::text(encode_frame(messages)))).await;
        if matches!(sent, Ok(Ok(()))) { Ok(()) } else { Err(Gone) }
    }

    /// Ends the session with a reason.
    async fn bye(&mut self, reason: ByeReason) {
        self.end_with(bye(reason)).await;
    }

    async fn end_with(&mut self, bye: Outgoing) {
        if self.send(&[bye]).await.is_ok() {
            // Ignore errors: a failure to send the close frame means that the component has already
            // disconnected.
            let _ = timeout(WRITE_TIMEOUT, self.sink.close()).await;
        }
    }
}

fn is_bye(outgoing: &Outgoing) -> bool {
    matches!(outgoing.message, NodeMessage::Bye(_))
}

/// The approximate size of a frame in bytes.
fn size(frame: &[Outgoing]) -> usize {
    let payload = |message: &NodeMessage| {
        if let NodeMessage::Task(order) = message {
            return order.payload.get().len();
        }
        match message {
            NodeMessage::Message(order) => order.payload.get().len(),
            NodeMessage::Durable(order) => order.payload.get().len(),
            _ => 0,
        }
    };
    let setup = |outgoing: &Outgoing| {
        outgoing.setup.as_ref().and_then(|setup| serde_json::to_vec(setup).ok()).map_or(0, |json| json.len())
    };
    frame.iter().map(|outgoing| 256 + payload(&outgoing.message) + setup(outgoing)).sum()
}

/// Converts an order to a message of the protocol. Returns `None` for an attempt that has ended. The component's
/// clock lags by `lag_ms`.
async fn to_message(gateway: &Gateway, order: Order, lag_ms: u64) -> Option<Outgoing> {
    let message = match order {
        Order::Task(delivery) => {
            let mut order = gateway.task_order(&delivery).await?;
            let begin_before = gateway.begin_before(&order.message).map(|time| time.saturating_sub(lag_ms));
            order.message.deadline = order.message.deadline.map(|time| time.saturating_sub(lag_ms));
            let mut task = WithSetup::new(NodeMessage::Task(order.message), order.setup);
            task.begin_before = begin_before;
            task.trace = order.trace;
            task.secrets = order.secrets;
            task.grace = order.grace;
            task.journal_length = order.journal_length;
            task.credential = gateway.task_credential(delivery.task.id, delivery.token);
            return Some(task);
        }
        Order::Cancel(cancel) => NodeMessage::Cancel(cancel_order(&cancel)),
        Order::Message(message) => {
            let mut order = message_order(&message);
            order.reply_before = order.reply_before.saturating_sub(lag_ms);
            NodeMessage::Message(order)
        }
        Order::Durable(message) => NodeMessage::Durable(durable_order(&message)?),
        Order::Bye(why) => NodeMessage::Bye(Bye {
            reason: match why {
                Goodbye::Superseded => ByeReason::Superseded,
                Goodbye::Shutdown => ByeReason::Shutdown,
                Goodbye::Drained => ByeReason::Drained,
                Goodbye::Deregistered => ByeReason::from(why.name()),
            },
        }),
    };
    Some(message.into())
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    #[tokio::test]
    async fn a_disconnected_component_gets_no_session() {
        let incoming = |messages: Vec<Message>| stream::iter(messages.into_iter().map(Ok)).peekable();
        let ping = || Message::Ping(Default::default());
        assert_eq!(unless_disconnected(&mut incoming(vec![ping()]), pending::<()>()).await, None);
        assert_eq!(
            unless_disconnected(&mut incoming(vec![ping(), Message::Close(None)]), pending::<()>()).await,
            None
        );
        let mut eager = incoming(vec![Message::text("more")]);
        assert_eq!(unless_disconnected(&mut eager, tokio::task::yield_now()).await, Some(()));
        assert_eq!(next_text(&mut eager).await.as_deref(), Ok("more"), "the message can still be read");
    }
}

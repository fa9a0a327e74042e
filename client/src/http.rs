//! Sends calls with retries. The client tries one node after another until the call succeeds or its deadline
//! passes. All attempts use the same idempotency key. A call uses the node's call channel if possible, and a
//! plain HTTP request otherwise.

use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use reqwest::Method;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use crate::backoff;
use crate::channel::{Answer, NoAnswer, Request};
use crate::credential::{Credential, withhold_reason};
use crate::error::{TransportError, is_retryable};
use crate::leader::other_leader;
use crate::untrusted::RejectedCertificate;
use crate::wire::{self, Problem, headers, paths};
use crate::writes::Repeat;
use crate::{Client, Error, socket};

/// The maximum size of a body that is sent over a channel, in bytes. Larger bodies use a plain HTTP request.
const CHANNEL_BODY_MAX: usize = 1 << 20;
/// Most bodies fit, so their buffer never grows.
const USUAL_BODY_BYTES: usize = 512;

/// The routes on which a `POST` only reads.
const READING_ROUTES: [&str; 2] = [paths::WAIT, paths::WORKFLOWS_VALIDATE];
/// The routes on which a repeated call takes effect again, despite its idempotency key.
const KEYLESS_ROUTES: [&str; 4] =
    [paths::ACCESS_SIGN_IN_TOKENS, paths::ACCESS_TOKENS, paths::ACCESS_INVITES, paths::CLUSTER_TRANSFER];

pub(crate) type BoxedCall<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;
type Sending<'a> = Pin<Box<dyn Future<Output = Result<Option<Bytes>, Error>> + Send + Sync + 'a>>;

/// A request with its timeout and retry settings.
#[derive(Clone)]
pub(crate) struct Call {
    method: Method,
    target: String,
    body: Option<Bytes>,
    headers: Vec<(&'static str, String)>,
    /// How long the node may hold the request before answering. This time is added to both the per-attempt
    /// timeout and the overall timeout.
    server_wait: Duration,
    /// If set, the call is retried only if the failed attempt definitely had no effect.
    once: bool,
    /// A problem with this code is returned without a retry.
    final_code: Option<&'static str>,
    /// If set, the call is dropped if it needs a connection while waits hold all of theirs.
    is_optional: bool,
    is_dry_run: bool,
}

impl Call {
    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    /// Creates a write call with a fresh idempotency key.
    pub(crate) fn mutation(method: Method, path: impl Into<String>) -> Self {
        Self::new(method, path).header(headers::IDEMPOTENCY_KEY, Uuid::now_v7())
    }

    pub(crate) fn post<B: Serialize>(path: impl Into<String>, body: &B) -> Result<Self, Error> {
        Self::mutation(Method::POST, path).json(body)
    }

    /// A `POST` that needs no idempotency key, because its body makes a repetition harmless.
    pub(crate) fn post_repeatable<B: Serialize>(path: impl Into<String>, body: &B) -> Result<Self, Error> {
        Self::new(Method::POST, path).json(body)
    }

    /// A `POST` that no idempotency key protects. It is retried only if the failed attempt definitely had no effect.
    pub(crate) fn post_once<B: Serialize>(path: impl Into<String>, body: &B) -> Result<Self, Error> {
        Self::new(Method::POST, path).once().json(body)
    }

    /// Creates a call whose body has one JSON document per line. The call has no idempotency key, so it is
    /// retried only if the failed attempt definitely had no effect.
    pub(crate) fn post_lines<L: Serialize>(path: impl Into<String>, lines: &[L]) -> Result<Self, Error> {
        let mut bytes = Vec::new();
        for line in lines {
            serde_json::to_writer(&mut bytes, line)
                .map_err(|error| Error::not_serializable("a line", &error))?;
            bytes.push(b'\n');
        }
        let call = Self::new(Method::POST, path).header(CONTENT_TYPE.as_str(), headers::NDJSON);
        Ok(Self { body: Some(bytes.into()), once: true, ..call })
    }

    /// A `POST` whose body is a workflow file. JSON is also valid YAML.
    pub(crate) fn post_yaml(path: impl Into<String>, text: &str) -> Self {
        let call = Self::new(Method::POST, path).header(CONTENT_TYPE.as_str(), headers::YAML);
        Self { body: Some(Bytes::copy_from_slice(text.as_bytes())), ..call }
    }

    fn new(method: Method, path: impl Into<String>) -> Self {
        let (target, headers) = (path.into(), Vec::new());
        Self {
            method,
            target,
            body: None,
            headers,
            server_wait: Duration::ZERO,
            once: false,
            final_code: None,
            is_optional: false,
            is_dry_run: false,
        }
    }

    pub(crate) fn json<B: Serialize>(mut self, body: &B) -> Result<Self, Error> {
        let mut bytes = Vec::with_capacity(USUAL_BODY_BYTES);
        serde_json::to_writer(&mut bytes, body)
            .map_err(|error| Error::not_serializable("the request", &error))?;
        self.body = Some(bytes.into());
        Ok(self)
    }

    pub(crate) fn query<Q: Serialize>(mut self, query: &Q) -> Self {
        if let Some(pairs) = wire::write_query(query).strip_prefix('?') {
            self.target.push(if self.target.contains('?') { '&' } else { '?' });
            self.target.push_str(pairs);
        }
        self
    }

    /// Sets a header. A later value replaces an earlier one.
    pub(crate) fn header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.retain(|(other, _)| *other != name);
        self.headers.push((name, value.to_string()));
        self
    }

    /// Replaces the idempotency key if the caller has given one.
    pub(crate) fn key(self, key: Option<String>) -> Self {
        match key {
            Some(key) => self.header(headers::IDEMPOTENCY_KEY, key),
            None => self,
        }
    }

    pub(crate) fn server_wait(mut self, server_wait: Duration) -> Self {
        self.server_wait = server_wait;
        self
    }

    pub(crate) fn once(mut self) -> Self {
        self.once = true;
        self
    }

    pub(crate) fn final_code(mut self, code: &'static str) -> Self {
        self.final_code = Some(code);
        self
    }

    pub(crate) fn optional(mut self) -> Self {
        self.is_optional = true;
        self
    }

    pub(crate) fn dry_run(mut self, is_dry_run: bool) -> Self {
        self.is_dry_run = is_dry_run;
        self
    }

    /// How to repeat this call safely. Returns `None` if the call changes nothing.
    fn repeat(&self) -> Option<Repeat> {
        let path = self.target.split('?').next().unwrap_or_default();
        if !self.is_mutation() || self.is_dry_run || READING_ROUTES.contains(&path) {
            return None;
        }
        let key = self.headers.iter().find(|(name, _)| *name == headers::IDEMPOTENCY_KEY);
        Some(match key {
            // A repeated deletion or import may send other requests, which the same key would not fit.
            _ if self.method == Method::DELETE || path == paths::STATE_TXN => Repeat::Unchanged,
            Some((_, key)) if !self.once && !KEYLESS_ROUTES.contains(&path) => Repeat::WithKey(key.clone()),
            Some(_) | None => Repeat::AfterCheck,
        })
    }

    fn is_mutation(&self) -> bool {
        self.method != Method::GET
    }
}

/// The time limits of one attempt to send a call.
#[derive(Clone, Copy)]
struct AttemptLimits {
    begun: Instant,
    /// How long the node may take to begin its answer.
    timeout: Duration,
    /// The maximum pause between two chunks of a large answer.
    pause_max: Duration,
    /// The overall time limit of the attempt. It applies even if data is still arriving.
    total: Duration,
}

impl AttemptLimits {
    /// Returns the attempt's current deadline. Each chunk of a large answer can extend the deadline.
    fn deadline(self, last_piece: Option<Instant>) -> Instant {
        let extended = last_piece
            .and_then(|at| at.checked_duration_since(self.begun))
            .map_or(Duration::ZERO, |elapsed| elapsed.saturating_add(self.pause_max).min(self.total));
        self.begun + self.timeout.max(extended)
    }

    fn expired(self, node: &str) -> TransportError {
        let timeout = if self.begun.elapsed() >= self.total { self.total } else { self.timeout };
        TransportError::Silent { node: node.to_owned(), timeout }
    }
}

/// The reason why an attempt to send a call failed.
enum Failure {
    Transport {
        error: TransportError,
        /// Whether the attempt failed because no server is listening at the node's address.
        is_refused: bool,
    },
    Problem {
        problem: Box<Problem>,
        retry_after: Option<Duration>,
    },
}

impl Failure {
    fn allows_retry(&self, call: &Call) -> bool {
        let is_transient = match self {
            Self::Transport { error, .. } => !error.is_usage(),
            Self::Problem { problem, .. } => {
                is_retryable(problem) && call.final_code != Some(problem.code.as_str())
            }
        };
        is_transient && (!call.once || self.executed() == Some(false))
    }

    fn executed(&self) -> Option<bool> {
        match self {
            Self::Transport { error, .. } => error.executed(),
            Self::Problem { problem, .. } => problem.executed,
        }
    }

    /// Returns the delay before the next attempt. The next node is tried immediately unless the failed node
    /// sent `Retry-After`. Once all nodes have failed in turn, the client backs off. The delay grows with
    /// each such round.
    fn pause(&self, attempts: u32, nodes: u32) -> Duration {
        match self {
            Self::Problem { retry_after: Some(retry_after), .. } => (*retry_after).min(backoff::PAUSE_MAX),
            _ if attempts.is_multiple_of(nodes) => backoff::pause(attempts / nodes - 1),
            _ => Duration::ZERO,
        }
    }
}

impl Client {
    /// Sends a call and reads the answer as JSON.
    pub(crate) async fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T, Error> {
        serde_json::from_slice(&self.send(call).await?).map_err(Error::Decode)
    }

    /// Sends a call and ignores the body of the answer.
    pub(crate) async fn call_unit(&self, call: Call) -> Result<(), Error> {
        self.send(call).await.map(|_| ())
    }

    /// Sends a call and returns the answer as text.
    pub(crate) async fn call_text(&self, call: Call) -> Result<String, Error> {
        Ok(String::from_utf8_lossy(&self.send(call).await?).into_owned())
    }

    async fn send(&self, mut call: Call) -> Result<Bytes, Error> {
        let mut tracked = None;
        if let Some(writes) = self.writes()
            && let Some(repeat) = call.repeat()
        {
            call = call.key(writes.begin(repeat));
            tracked = Some(writes);
        }
        let result = self.try_send(&call).await;
        if let Some(writes) = tracked {
            writes.end(&result);
        }
        result.map(Option::unwrap_or_default)
    }

    /// Returns `None` only if an optional call was dropped. Without the box, each calling crate would compile the retries
    /// again, and each future that makes a call would have room for them.
    pub(crate) fn try_send<'a>(&'a self, call: &'a Call) -> Sending<'a> {
        Box::pin(self.send_with_retries(call))
    }

    async fn send_with_retries(&self, call: &Call) -> Result<Option<Bytes>, Error> {
        let timeout = self.timeout() + call.server_wait;
        let deadline = Instant::now() + timeout;
        let (mut position, mut attempts, mut executed) = (self.preferred(), 0, Some(false));
        let nodes = u32::try_from(self.nodes().len()).unwrap_or(u32::MAX);
        let mut refused_in_a_row = 0;
        let mut rejected = RejectedCertificate::default();
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let failure = match self.attempt(position, call, remaining).await {
                Ok(body) => {
                    // A call that did not fail over must not undo a search that has ended in the meantime.
                    if attempts > 0 && body.is_some() {
                        self.prefer(position);
                    }
                    return Ok(body);
                }
                Err(failure) => failure,
            };
            attempts += 1;
            if executed == Some(false) {
                executed = failure.executed();
            }
            refused_in_a_row = match failure {
                Failure::Transport { is_refused: true, .. } => refused_in_a_row + 1,
                Failure::Transport { .. } | Failure::Problem { .. } => 0,
            };
            let all_refused = refused_in_a_row >= nodes
                && matches!(&failure, Failure::Transport { error, .. } if self.fails_when_refused(error));
            if !self.retries() || all_refused || !failure.allows_retry(call) {
                return Err(rejected.explain(final_error(failure, attempts, executed)));
            }
            let pause = failure.pause(attempts, nodes);
            if Instant::now() + pause >= deadline {
                return Err(rejected.explain(deadline_error(failure, timeout, attempts, executed)));
            }
            if let Failure::Transport { error, .. } = failure {
                rejected.record(error);
            }
            tokio::time::sleep(pause).await;
            position += 1;
        }
    }

    async fn attempt(
        &self,
        position: usize,
        call: &Call,
        remaining: Duration,
    ) -> Result<Option<Bytes>, Failure> {
        let begun = Instant::now();
        let limits = |remaining: Duration| AttemptLimits {
            begun: Instant::now(),
            timeout: remaining.min(self.attempt_timeout() + call.server_wait),
            pause_max: self.attempt_timeout(),
            total: remaining.saturating_add(self.transfer_timeout() - self.timeout()),
        };
        let answer = match self.over_channel(position, call, limits(remaining)).await {
            Some(answer) => answer?,
            None => {
                let connection = call.is_optional.then(|| self.waits().connection());
                if matches!(connection, Some(None)) {
                    return Ok(None);
                }
                // The box keeps the future of a call small, which matters for the calls that use a channel.
                Box::pin(self.over_http(position, call, limits(remaining.saturating_sub(begun.elapsed()))))
                    .await
                    .map_err(|error| Failure::Transport { is_refused: error.is_refused(), error })?
            }
        };
        self.record_answer();
        let Answer { status, index, retry_after, leader, cluster, body } = answer;
        if let Some(cluster) = cluster {
            self.record_cluster(cluster);
        }
        if let Some(leader) = leader {
            self.leader().note_follower(&leader);
        }
        if !(200..300).contains(&status) {
            let mut problem = Box::new(read_problem(status, &body));
            if status == 401
                && self.has_token()
                && let Some(reason) = withhold_reason(self.node(position))
            {
                problem.hint = Some(reason.to_owned());
            }
            return Err(Failure::Problem { problem, retry_after });
        }
        if call.is_mutation() {
            self.record_index(index.unwrap_or(0));
        }
        Ok(Some(body))
    }

    /// Sends a call over the node's channel. Returns `None` if the call must use plain HTTP instead.
    async fn over_channel(
        &self,
        position: usize,
        call: &Call,
        limits: AttemptLimits,
    ) -> Option<Result<Answer, Failure>> {
        if call.body.as_ref().is_some_and(|body| body.len() > CHANNEL_BODY_MAX) {
            return None; // a message that is too long would make the node close the channel
        }
        let channel = self.channel(position)?;
        let request = Request {
            method: call.method.clone(),
            target: call.target.clone(),
            headers: self.headers_of(call),
            body: call.body.clone(),
            is_long_poll: !call.server_wait.is_zero(),
        };
        let node = || self.node(position).to_owned();
        let mut refused = false;
        let (mut answer, mut deadline) = (pin!(channel.call(request)), limits.deadline(None));
        let answered = loop {
            let answered = timeout_at(deadline, &mut answer).await;
            if answered.is_ok() {
                break answered;
            }
            // Extend the deadline while a large answer is arriving. Even if that answer belongs to another
            // call, this call's answer has to wait behind it.
            deadline = limits.deadline(channel.progress().last_piece(limits.deadline(None)));
            if deadline <= Instant::now() {
                break answered;
            }
        };
        let error = match answered {
            // The answer is too long for a channel.
            Ok(Ok(Answer { status: 413, .. })) if !call.is_mutation() => return None,
            // A channel keeps the token with which it was opened, but the token file may hold a newer one.
            Ok(Ok(Answer { status: 401, .. }))
                if self.credential(position).is_some_and(Credential::can_change) =>
            {
                return None;
            }
            Ok(Ok(answer)) => return Some(Ok(answer)),
            Ok(Err(NoAnswer::ChannelsUnsupported | NoAnswer::Unauthorized)) => return None,
            Ok(Err(NoAnswer::Refused(problem, retry_after))) => {
                self.record_answer();
                return Some(Err(Failure::Problem { problem, retry_after }));
            }
            Ok(Err(NoAnswer::Unreachable { reason, is_refused })) => {
                refused = is_refused;
                TransportError::Unreachable { node: node(), reason: (*reason).to_owned() }
            }
            #[cfg(feature = "tls")]
            Ok(Err(NoAnswer::Untrusted(reason))) => {
                refused = true;
                TransportError::Untrusted { node: node(), reason }
            }
            Ok(Err(NoAnswer::Lost)) => TransportError::Lost { node: node() },
            Err(_) => limits.expired(self.node(position)),
        };
        Some(Err(Failure::Transport { error, is_refused: refused }))
    }

    /// Sends a call as a plain HTTP request.
    async fn over_http(
        &self,
        position: usize,
        call: &Call,
        limits: AttemptLimits,
    ) -> Result<Answer, TransportError> {
        let url = format!("{}{}", self.node(position), call.target);
        let mut request = self.http().request(call.method.clone(), url);
        for (name, value) in self.headers_of(call) {
            request = request.header(name, value);
        }
        if let Some(body) = &call.body {
            if !call.headers.iter().any(|(name, _)| *name == CONTENT_TYPE.as_str()) {
                request = request.header(CONTENT_TYPE, headers::JSON);
            }
            request = request.body(body.clone());
        }
        let sending = self.send_http(position, request);
        let Ok(response) = timeout_at(limits.deadline(None), sending).await else {
            return Err(self.http_timeout(position, call, limits).await);
        };
        let (mut response, mut body) = (response?, Vec::new());
        loop {
            let Ok(piece) = timeout_at(limits.deadline(Some(Instant::now())), response.chunk()).await else {
                return Err(self.http_timeout(position, call, limits).await);
            };
            let Some(piece) = piece? else { break };
            body.extend_from_slice(&piece);
        }
        let number = |name| number(response.headers(), name);
        let (index, retry_after) = (number(headers::ORC_INDEX), number(headers::RETRY_AFTER));
        let retry_after = retry_after.map(Duration::from_secs);
        let (leader, cluster) = (other_leader(response.headers()), cluster_of(response.headers()));
        Ok(Answer {
            status: response.status().as_u16(),
            index,
            retry_after,
            leader,
            cluster,
            body: body.into(),
        })
    }

    /// Returns a reqwest timeout error, because callers detect timeouts with `is_timeout`. The client runs
    /// its own timer, since reqwest cannot extend a timeout. The error has no public constructor, so this
    /// method creates a dummy request that times out before it is sent.
    async fn http_timeout(&self, position: usize, call: &Call, limits: AttemptLimits) -> TransportError {
        let node = self.node(position);
        let unsent = self.http().head(format!("{node}{}", call.target)).timeout(Duration::ZERO).send();
        tokio::time::sleep(Duration::from_millis(1)).await;
        match unsent.await {
            Err(error) if error.is_timeout() && !error.is_connect() => error.into(),
            Ok(_) | Err(_) => limits.expired(node),
        }
    }

    /// Returns the headers of a call. For a read request, an extra header makes the node wait until it has
    /// applied this client's earlier writes.
    fn headers_of(&self, call: &Call) -> Vec<(&'static str, String)> {
        let mut headers = call.headers.clone();
        if !call.is_mutation() && self.index_seen() > 0 {
            headers.push((headers::ORC_MIN_INDEX, self.index_seen().to_string()));
        }
        headers
    }
}

/// Whether a request failed because no server is listening at the address.
pub(crate) fn is_refused(error: &reqwest::Error) -> bool {
    if !error.is_connect() {
        return false;
    }
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        if let Some(error) = cause.downcast_ref::<std::io::Error>() {
            return socket::is_refused(error);
        }
        source = cause.source();
    }
    false
}

pub(crate) fn cluster_of(answer: &HeaderMap) -> Option<String> {
    answer.get(headers::ORC_CLUSTER)?.to_str().ok().map(str::to_owned)
}

/// Parses the value of a header as a number.
pub(crate) fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.trim().parse().ok()
}

/// Parses the body of an error answer as a [`Problem`]. A proxy may send a body in another format. In that
/// case, the start of the body becomes the problem's `detail`.
pub(crate) fn read_problem(status: u16, body: &[u8]) -> Problem {
    node_problem(body).unwrap_or_else(|| {
        let detail: String = without_html(body).chars().take(200).collect();
        Problem { status, ..Problem::new(&format!("HTTP_{status}"), detail) }
    })
}

/// Parses the body of an error answer. Returns `None` if the body does not come from a node.
pub(crate) fn node_problem(body: &[u8]) -> Option<Problem> {
    serde_json::from_slice(body).ok().filter(|problem: &Problem| !problem.code.is_empty())
}

/// Returns a body as one line of text. The error page of a proxy is reduced to its title or heading.
pub(crate) fn without_html(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let heading = ["<title>", "<h1>"].iter().find_map(|tag| text.split_once(tag)?.1.split('<').next());
    heading.unwrap_or(&text).split_whitespace().collect::<Vec<_>>().join(" ")
}

fn final_error(failure: Failure, attempts: u32, executed: Option<bool>) -> Error {
    match failure {
        Failure::Transport { error: last, .. } if last.is_usage() => {
            Error::Usage(format!("the request cannot be sent: {last}"))
        }
        Failure::Transport { error: last, .. } => Error::Unreachable { attempts, executed, last },
        // The problem's own `executed` field describes only the last attempt. An earlier attempt may have
        // taken effect, so use the value that covers all attempts.
        Failure::Problem { problem, .. } => Error::Problem(Box::new(Problem { executed, ..*problem })),
    }
}

fn deadline_error(failure: Failure, timeout: Duration, attempts: u32, executed: Option<bool>) -> Error {
    match failure {
        Failure::Transport { error: last, .. } => Error::Unreachable { attempts, executed, last },
        Failure::Problem { problem, .. } => Error::DeadlineExceeded {
            timeout,
            attempts,
            executed,
            last: Some(Box::new(Error::Problem(problem))),
        },
    }
}

//! Passes an agent's requests to the APIs of models. The proxy adds the real key, asks the budgets before each
//! request, and charges the tokens of its answer.

mod bill;
mod cost;
mod endpoints;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;
mod pauses;
mod prices;
mod setbacks;
mod upstream;
mod usage;

use std::ffi::OsString;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::body::Bytes;
use hyper::header::{CONTENT_LENGTH, LOCATION, RETRY_AFTER, SET_COOKIE, UPGRADE};
use hyper::{Method, StatusCode};
use orc_client::TaskError;
use orc_internal::json_text;
use reqwest::{Body, RequestBuilder};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::{Network, Refusal, Request, Response, Server, remove_connection_headers};
use bill::Bill;
use endpoints::{Api, Call};
pub(super) use pauses::Pauses;
pub(super) use prices::Prices;
use setbacks::Work;
pub(crate) use setbacks::{Setback, is_busy};
use upstream::Upstream;
pub(crate) use upstream::{apis_with_key, try_key, withhold_keys};
use usage::Tokens;

const REQUEST_BYTES_MAX: usize = 32 * 1024 * 1024;
const ERROR_BYTES_MAX: usize = 64 * 1024;
/// Further requests of the attempt wait. This bounds the amount by which it can exceed a budget.
const IN_FLIGHT_MAX: usize = 16;
const QUEUED_CHUNKS_MAX: usize = 16;
/// How long an answer is still read after the agent has left, because its end has the exact usage.
const ABANDONED_GRACE: Duration = Duration::from_secs(2);

/// The budgets of an attempt.
pub(crate) trait Meter: Send + Sync {
    /// Waits until a paid request may start. Fails if a budget is used up.
    fn admit(&self) -> BoxFuture<'_, Result<(), TaskError>>;
    /// Adds millionths of a US dollar to the attempt's cost. They are a guess if the model has no price, or if the
    /// answer has ended without its usage.
    fn charge(&self, model: &str, micros: u64, is_guess: bool);
}

/// The APIs that one attempt may call.
#[derive(Clone)]
pub(crate) struct Models {
    upstreams: Arc<[Upstream]>,
    prices: Arc<Prices>,
    meter: Arc<dyn Meter>,
    in_flight: Arc<Semaphore>,
    pauses: Arc<Pauses>,
    work: Arc<Mutex<Work>>,
    /// The input and output tokens of the settled requests.
    tokens: Arc<Mutex<Option<(u64, u64)>>>,
}

impl Models {
    /// Takes the keys out of an agent's environment, and points the agent at the proxy.
    pub(crate) fn take(
        network: &Network,
        env: &mut Vec<(OsString, OsString)>,
        meter: Arc<dyn Meter>,
    ) -> Result<Self, TaskError> {
        Ok(Self {
            upstreams: upstream::take_all(network, env)?.into(),
            prices: Arc::clone(&network.prices),
            meter,
            in_flight: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
            pauses: Arc::clone(&network.pauses),
            work: Arc::default(),
            tokens: Arc::default(),
        })
    }

    /// The failed request on which the work of a process has ended. The next process starts without one.
    pub(crate) fn take_setback(&self) -> Option<Setback> {
        std::mem::take(&mut *self.work.lock().unwrap_or_else(PoisonError::into_inner)).setback
    }

    /// The input and output tokens of a process, if it has called a model. The next process starts without any.
    pub(crate) fn take_tokens(&self) -> Option<(u64, u64)> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn count(&self, added: Tokens) {
        let mut tokens = self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        let (input, output) = tokens.unwrap_or_default();
        *tokens = Some((input.saturating_add(added.prompt()), output.saturating_add(added.output)));
    }

    fn note(&self, model: Option<&str>, request_bytes: usize, setback: Option<Setback>) {
        self.work.lock().unwrap_or_else(PoisonError::into_inner).note(model, request_bytes, setback);
    }
}

/// Answers a request for `/API/PATH`.
pub(super) async fn call(server: &Arc<Server>, request: Request) -> Result<Response, Refusal> {
    let (head, body) = request.into_parts();
    let what = format!("{} {}", head.method, head.uri.path());
    let refuse = |why: &str| Refusal::forbidden(&what, why);
    let models = server.models.as_ref().ok_or_else(|| refuse("only an agent can call a model"))?;
    if head.method == Method::GET && head.headers.contains_key(UPGRADE) {
        // After this status, Codex uses plain requests at once.
        let refusal = refuse("the proxy cannot count the cost of a WebSocket");
        return Ok(Refusal { status: StatusCode::UPGRADE_REQUIRED, ..refusal }.into_response());
    }
    let permit = Arc::clone(&models.in_flight).acquire_owned().await.expect("the semaphore stays open");
    let body = read(Body::wrap(body), REQUEST_BYTES_MAX).await.ok_or_else(|| {
        let refusal = refuse(&format!("the body is incomplete or has more than {REQUEST_BYTES_MAX} bytes"));
        let length: Option<usize> =
            head.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        if length.is_some_and(|length| length > REQUEST_BYTES_MAX) {
            models.note(None, REQUEST_BYTES_MAX, Some(Setback::Refused(refusal.message.clone())));
        }
        Refusal { status: StatusCode::PAYLOAD_TOO_LARGE, ..refusal }
    })?;
    let refuse_body = |why: &str| {
        let (refusal, request) = (refuse(why), json_text::parse(&body).unwrap_or_default());
        models.note(request["model"].as_str(), body.len(), Some(Setback::Refused(refusal.message.clone())));
        refusal
    };
    let (name, path) = head.uri.path().trim_start_matches('/').split_once('/').unwrap_or_default();
    let upstream = models.upstreams.iter().find(|upstream| upstream.api.name() == name);
    let upstream = upstream.ok_or_else(|| refuse_body("the worker has no key for this API"))?;
    // OpenCode expects the address to end with the version.
    let path = if upstream.api == Api::Anthropic && path == "messages" { "v1/messages" } else { path };
    let mut call = Call::read(upstream.api, &head.method, path, &body).map_err(refuse_body)?;
    let quota = upstream.quota(&call.model);
    if call.is_paid {
        if let Some(pause) = models.pauses.left(&quota) {
            let reason = format!("the API of {name} has asked this worker to wait");
            let refusal = Refusal { status: StatusCode::TOO_MANY_REQUESTS, ..refuse(&reason) };
            models.note(Some(&call.model), body.len(), Some(Setback::Busy { reason, pause: Some(pause) }));
            let mut response = refusal.into_response();
            response.headers_mut().insert(RETRY_AFTER, pause.as_secs().into());
            return Ok(response);
        }
        let admitted = models.meter.admit().await;
        admitted
            .map_err(|error| Refusal { status: StatusCode::PAYMENT_REQUIRED, ..refuse(&error.message) })?;
    }
    let bill = Bill::open(server, models, &call, body.len(), permit);
    let answer = pass_on(upstream, upstream.request(&head, path, std::mem::take(&mut call.body)), bill).await;
    // The bill notes the course of an accepted request, whose stream may have failed by now.
    if let Some(setback) = setback_in(name, &answer).filter(|_| call.is_paid) {
        if let Setback::Busy { pause: Some(pause), .. } = &setback {
            models.pauses.begin(quota, *pause);
        }
        models.note(Some(&call.model), body.len(), Some(setback));
    }
    answer
}

/// Returns as soon as the head of a successful answer has arrived.
async fn pass_on(upstream: &Upstream, request: RequestBuilder, bill: Bill) -> Result<Response, Refusal> {
    let name = upstream.api.name();
    let (chunks, mut received) = mpsc::channel(QUEUED_CHUNKS_MAX);
    let (started, start) = oneshot::channel();
    tokio::spawn(relay(request, bill, started, chunks));
    let response = start.await.map_err(|error| Refusal::unreachable(name, &error))?;
    let response = response.map_err(|error| Refusal::unreachable(name, &error.without_url()))?;
    let mut body = Body::wrap_stream(futures::stream::poll_fn(move |context| received.poll_recv(context)));
    if !response.status().is_success() {
        let text = read(body, ERROR_BYTES_MAX).await.unwrap_or_default();
        body = upstream.without_keys(&String::from_utf8_lossy(&text)).into();
    }
    Ok(response.map(|_| body))
}

fn setback_in(name: &str, answer: &Result<Response, Refusal>) -> Option<Setback> {
    match answer {
        Err(refusal) => Some(Setback::Busy { reason: refusal.message.clone(), pause: None }),
        Ok(response) if is_busy(response.status().as_u16().into()) => Some(Setback::Busy {
            reason: format!("the API of {name} has answered with {}", response.status().as_u16()),
            pause: orc_client::retry_after::retry_after(response.headers()),
        }),
        Ok(response) => (!response.status().is_success()).then_some(Setback::Failed(response.status())),
    }
}

fn read(body: Body, bytes_max: usize) -> BoxFuture<'static, Option<Bytes>> {
    let collected = Limited::new(body, bytes_max).collect();
    Box::pin(futures::FutureExt::map(collected, |body| Some(body.ok()?.to_bytes())))
}

/// Sends a request and passes on its answer. The agent sees the end only after the bill is settled.
async fn relay(
    request: RequestBuilder,
    mut bill: Bill,
    started: oneshot::Sender<reqwest::Result<Response>>,
    chunks: mpsc::Sender<reqwest::Result<Bytes>>,
) {
    let exchange = async {
        let mut answer = match request.send().await {
            Ok(answer) => answer,
            Err(error) => {
                if error.is_connect() || error.is_builder() {
                    bill.waive();
                }
                bill.settle();
                started.send(Err(error)).ok();
                return None;
            }
        };
        if answer.status().is_success() {
            bill.accept();
        } else {
            bill.waive();
        }
        started.send(Ok(head_of(&answer))).ok();
        loop {
            match answer.chunk().await {
                Ok(Some(chunk)) => {
                    bill.read(&chunk);
                    chunks.send(Ok(chunk)).await.ok();
                }
                end => return end.err(),
            }
        }
    };
    let abandoned = async {
        chunks.closed().await;
        tokio::time::sleep(ABANDONED_GRACE).await;
    };
    let failure = tokio::select! {
        failure = exchange => failure,
        () = abandoned => None,
    };
    bill.settle();
    if let Some(error) = failure {
        chunks.send(Err(error)).await.ok();
    }
}

fn head_of(answer: &reqwest::Response) -> Response {
    let mut response = Response::default();
    *response.status_mut() = answer.status();
    *response.headers_mut() = answer.headers().clone();
    remove_connection_headers(response.headers_mut());
    for name in [CONTENT_LENGTH, LOCATION, SET_COOKIE] {
        response.headers_mut().remove(name);
    }
    response
}

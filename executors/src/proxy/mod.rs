//! The only exit of a sandbox: an HTTP proxy on a Unix socket, for one program. It leads to the hosts that the
//! step lists, and for an agent also to the APIs of models. See decision 075.

mod hosts;
mod models;
mod network;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ffi::OsString;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use orc_client::wire::LogStream;
use orc_client::{TaskCtx, TaskError};
use serde_json::json;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use hosts::Hosts;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use models::fuzzing::metered_answer;
pub(crate) use models::{Meter, Models, Setback, apis_with_key, is_busy, try_key, withhold_keys};
pub use network::{InvalidNetwork, Network};

/// The port on a sandbox's loopback interface that leads to the proxy.
pub(crate) const PORT: u16 = 3128;
/// Further connections wait until one ends.
const CONNECTIONS_MAX: usize = 256;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How many different lines one proxy writes to the attempt's log.
const LOG_LINES_MAX: usize = 100;
const LOG_LINE_BYTES_MAX: usize = 1024;

type Request = hyper::Request<Incoming>;
type Response = hyper::Response<reqwest::Body>;
/// One of [`CONNECTIONS_MAX`]. A tunnel keeps the slot of the connection that asked for it.
type Slot = Arc<OwnedSemaphorePermit>;

/// The destinations that a program may reach.
pub(crate) struct Exits {
    pub(crate) hosts: Vec<String>,
    pub(crate) models: Option<Models>,
    /// Whether the nodes of the worker's cluster are among them.
    pub(crate) cluster: bool,
}

/// A running proxy. Dropping it ends all its connections.
pub(crate) struct Proxy {
    ctx: TaskCtx,
    closing: watch::Sender<()>,
}

impl Proxy {
    pub(crate) fn start(
        ctx: &TaskCtx,
        network: &Network,
        exits: Exits,
        listener: UnixListener,
    ) -> Result<Self, TaskError> {
        let hosts = Hosts::new(ctx, network, &exits)?;
        let (closing, closed) = watch::channel(());
        let server = Arc::new(Server {
            ctx: ctx.clone(),
            hosts,
            models: exits.models,
            logged: Mutex::default(),
            closed,
        });
        server.spawn(Arc::clone(&server).accept(listener));
        Ok(Self { ctx: ctx.clone(), closing })
    }

    /// Ends all connections, and waits until every request to a model has been charged.
    pub(crate) async fn close(self) {
        self.closing.send_replace(());
        self.ctx.alive_while(self.closing.closed()).await;
    }
}

/// The variables that make programs use the proxy. Servers that the step starts itself are reached directly.
pub(crate) fn variables() -> Vec<(OsString, OsString)> {
    let proxy = format!("http://{}", address());
    let (proxy, direct) = (proxy.as_str(), "localhost,127.0.0.1,::1");
    [("HTTP_PROXY", proxy), ("HTTPS_PROXY", proxy), ("ALL_PROXY", proxy), ("NO_PROXY", direct)]
        .into_iter()
        .flat_map(|(name, value)| {
            [name.to_owned(), name.to_lowercase()].map(|name| (name.into(), value.into()))
        })
        .collect()
}

/// Node and Java ignore [`variables`] by default. The step's own settings take precedence.
pub(crate) fn configure_runtimes(env: &mut Vec<(OsString, OsString)>) {
    const JAVA: &str = "JAVA_TOOL_OPTIONS";
    let [http, https] =
        ["http", "https"].map(|scheme| format!("-D{scheme}.proxyHost=127.0.0.1 -D{scheme}.proxyPort={PORT}"));
    let mut options =
        OsString::from(format!("{http} {https} -Daether.connector.http.useSystemProperties=true "));
    options.extend(env.iter().rfind(|(name, _)| name == JAVA).map(|(_, own)| own.clone()));
    env.push((JAVA.into(), options));
    env.insert(0, ("NODE_USE_ENV_PROXY".into(), "1".into()));
}

fn address() -> String {
    format!("127.0.0.1:{PORT}")
}

/// [`Proxy::close`] returns when the last task has dropped this value.
struct Server {
    ctx: TaskCtx,
    hosts: Hosts,
    models: Option<Models>,
    logged: Mutex<BTreeSet<String>>,
    closed: watch::Receiver<()>,
}

impl Server {
    async fn accept(self: Arc<Self>, listener: UnixListener) {
        let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
            match listener.accept().await {
                Ok((stream, _)) => self.spawn(Arc::clone(&self).serve(stream, Arc::new(slot))),
                Err(error) => {
                    self.log(&format!("a connection cannot be accepted: {error}"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn serve(self: Arc<Self>, stream: UnixStream, slot: Slot) {
        let service = service_fn(move |request| Arc::clone(&self).answer(request, Arc::clone(&slot)));
        let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        // The program sees a broken connection itself.
        connection.with_upgrades().await.ok();
    }

    async fn answer(self: Arc<Self>, request: Request, slot: Slot) -> Result<Response, Infallible> {
        let answer = if request.method() == Method::CONNECT {
            hosts::tunnel(&self, request, slot).await
        } else if request.uri().authority().is_some_and(|authority| authority.as_str() != address()) {
            hosts::forward(&self, request).await
        } else if request.method() == Method::HEAD {
            // Agents open a connection to their API in advance.
            Ok(Response::default())
        } else {
            models::call(&self, request).await
        };
        Ok(answer.unwrap_or_else(|refusal| {
            self.log(&refusal.message);
            refusal.into_response()
        }))
    }

    /// Runs `work` until it ends or the proxy closes.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut closed = self.closed.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = work => {}
                _ = closed.changed() => {}
            }
        });
    }

    /// Logs each message once, because programs retry.
    fn log(&self, message: &str) {
        let message = crate::cut::head(message, LOG_LINE_BYTES_MAX);
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.len() < LOG_LINES_MAX && logged.insert(message.clone()) {
            let end = if logged.len() == LOG_LINES_MAX { " (further lines are left out)" } else { "" };
            self.ctx.log_to(&LogStream::System, format!("Proxy: {message}{end}"));
        }
    }
}

/// An answer that the proxy gives in place of the destination.
#[derive(Debug)]
struct Refusal {
    status: StatusCode,
    message: String,
}

impl Refusal {
    fn forbidden(what: &str, why: &str) -> Self {
        Self { status: StatusCode::FORBIDDEN, message: format!("refused {what}: {why}") }
    }

    fn unreachable(what: &str, error: &dyn std::error::Error) -> Self {
        let cause = std::iter::successors(Some(error), |&error| error.source()).last().unwrap_or(error);
        Self { status: StatusCode::BAD_GATEWAY, message: format!("cannot reach {what}: {cause}") }
    }

    /// The clients of all supported model APIs show `error.message`.
    fn into_response(self) -> Response {
        let error = json!({ "type": "proxy_error", "code": self.status.as_u16(), "message": self.message });
        let mut response = Response::new(json!({ "type": "error", "error": error }).to_string().into());
        *response.status_mut() = self.status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        response
    }
}

/// Removes the headers that concern only one connection.
fn remove_connection_headers(headers: &mut HeaderMap) {
    let listed = headers.remove(CONNECTION);
    let listed = listed.as_ref().and_then(|value| value.to_str().ok()).unwrap_or_default();
    let always =
        ["keep-alive", "proxy-authorization", "proxy-connection", "te", "transfer-encoding", "upgrade"];
    for name in listed.split(',').chain(always) {
        headers.remove(name.trim());
    }
}

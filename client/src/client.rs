//! The client holds the node addresses and the settings. It provides access to each group of API methods.

#[cfg(feature = "tls")]
use std::ffi::OsString;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use crate::channel::Channel;
use crate::http::Call;
use crate::socket::Endpoint;
use crate::wire::{SystemStatus, paths};
use crate::{
    Approvals, Batches, Cluster, Components, Error, Events, Runs, Schedules, State, Tasks, Workflows,
};

const TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for connecting, including the TLS handshake.
const TLS_CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const PROBE_BYTES_MAX: usize = 16 << 10;
/// The default address of a node.
const DEFAULT_ADDRESS: &str = "http://127.0.0.1:7420";

/// A client of a cluster. It is cheap to clone. A call goes to the node that answered most recently, and
/// fails over to the other nodes.
///
/// ```no_run
/// # async fn example() -> Result<(), orc_client::Error> {
/// use orc_client::{Client, Workflow};
/// use serde_json::json;
///
/// let orc = Client::builder().nodes(["http://127.0.0.1:7420", "http://127.0.0.1:7421"]).build()?;
/// let workflow = Workflow::definition(json!({ "name": "hello", "steps": [{ "name": "Say", "type": "task" }] }));
/// let run = orc.runs().start(workflow).input("epochs", 3).send().await?;
/// println!("{}: {}", run.id(), run.wait().await?.status());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    http: reqwest::Client,
    #[cfg(feature = "tls")]
    tls: Arc<rustls::ClientConfig>,
    nodes: Vec<String>,
    /// One channel per node. Empty if the client uses only plain HTTP requests.
    channels: Vec<Channel>,
    /// The index of the node that answered most recently.
    preferred: AtomicUsize,
    /// The highest log index that any write has returned. A node waits until it has applied this index before
    /// it answers a read. The client therefore sees its own writes.
    index_seen: AtomicU64,
    timeout: Duration,
    attempt_timeout: Duration,
    transfer_timeout: Duration,
    retries: bool,
    fails_when_refused: bool,
    /// Whether any node has answered so far.
    answered: AtomicBool,
}

/// The settings of a new [`Client`]. See [`Client::builder`].
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    nodes: Vec<String>,
    timeout: Duration,
    attempt_timeout: Duration,
    transfer_timeout: Duration,
    #[cfg(feature = "tls")]
    ca: Option<OsString>,
    plain_http: bool,
    retries: bool,
    fails_when_refused: bool,
}

impl ClientBuilder {
    /// Adds the addresses of nodes: `host:port`, `http://host:port` or `https://host:port`. If a proxy serves
    /// the nodes under a path prefix, include the prefix, as in `https://host/orc`. HTTPS requires the `tls`
    /// feature.
    #[must_use]
    pub fn nodes<N: Into<String>>(mut self, nodes: impl IntoIterator<Item = N>) -> Self {
        self.nodes.extend(nodes.into_iter().map(Into::into));
        self
    }

    /// Adds trusted certificate authorities to the system's list. `ca` is either PEM text or the path of a
    /// PEM file. The default is the value of `ORC_CA`.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn ca(mut self, ca: impl Into<OsString>) -> Self {
        self.ca = Some(ca.into());
        self
    }

    /// Sets the total time limit of a call, including all retries (default 30 s).
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the timeout for each attempt to send a call (default 5 s). For a long poll, the requested waiting
    /// time is added. The timeout does not expire while the client is still receiving a large answer.
    #[must_use]
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt_timeout = timeout;
        self
    }

    /// Sets a longer total time limit for calls that are still receiving a large answer. Use it to read large
    /// runs over a slow connection. By default, [`ClientBuilder::timeout`] applies to such calls, too.
    #[must_use]
    pub fn transfer_timeout(mut self, timeout: Duration) -> Self {
        self.transfer_timeout = timeout;
        self
    }

    /// Sends each call as a separate HTTP request. By default, all calls to a node share one WebSocket. The
    /// client falls back to plain HTTP automatically if a proxy does not support WebSockets.
    #[must_use]
    pub fn plain_http(mut self) -> Self {
        self.plain_http = true;
        self
    }

    /// Disables retries, so every failure is returned immediately. Use this if the caller sheds load or has
    /// its own retry logic.
    #[must_use]
    pub fn without_retries(mut self) -> Self {
        self.retries = false;
        self
    }

    /// Makes a call fail immediately if all nodes refuse the connection. This setting applies only until the
    /// client receives its first answer. Use it in programs whose user may have mistyped an address. By
    /// default, refused calls are retried until their deadline.
    #[must_use]
    pub fn give_up_when_refused(mut self) -> Self {
        self.fails_when_refused = true;
        self
    }

    /// Creates the client. No connection is opened until the first call.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if there is no address, or if an address is not valid.
    pub fn build(self) -> Result<Client, Error> {
        let nodes: Vec<String> = self.nodes.iter().map(|node| base_url(node)).collect::<Result<_, _>>()?;
        if nodes.is_empty() {
            return Err(Error::Usage("a client needs the address of at least one node".to_owned()));
        }
        let uses_tls = nodes.iter().any(|node| node.to_ascii_lowercase().starts_with("https:"));
        if uses_tls && !cfg!(feature = "tls") {
            return Err(Error::Usage("an https:// address needs the feature `tls` of orc-client".to_owned()));
        }
        let http = reqwest::Client::builder();
        #[cfg(feature = "tls")]
        let (http, tls) = {
            let tls = crate::tls::config(self.ca);
            (http.tls_backend_preconfigured(tls.clone()), Arc::new(tls))
        };
        let http = http
            // Do not request gzip. Compression by a proxy would delay events and hide the length of backups.
            .no_gzip()
.http1_only()
            .no_proxy()
            .tcp_nodelay(true)
            .connect_timeout(if uses_tls { TLS_CONNECT_TIMEOUT } else { CONNECT_TIMEOUT })
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .map_err(|error| Error::Usage(format!("no HTTP client could be made: {error}")))?;
        let (timeout, attempt_timeout) = (self.timeout, self.attempt_timeout);
        let (preferred, index_seen) = (AtomicUsize::new(0), AtomicU64::new(0));
        let channel = |node: &String| {
            Channel::new(Endpoint {
                base: node.clone(),
                #[cfg(feature = "tls")]
                tls: tls.clone(),
            })
        };
        let channels = if self.plain_http { Vec::new() } else { nodes.iter().map(channel).collect() };
        let inner = Inner {
            http,
            #[cfg(feature = "tls")]
            tls,
            nodes,
            channels,
            preferred,
            index_seen,
            timeout,
            attempt_timeout,
            transfer_timeout: self.transfer_timeout.max(timeout),
            retries: self.retries,
            fails_when_refused: self.fails_when_refused,
            answered: AtomicBool::new(false),
        };
        Ok(Client { inner: Arc::new(inner) })
    }
}

/// Splits a comma-separated list of addresses and skips empty entries. Returns the default address if the
/// list is empty.
fn addresses(list: &str) -> Vec<&str> {
    let named: Vec<&str> = list.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if named.is_empty() { vec![DEFAULT_ADDRESS] } else { named }
}

/// Turns `host:port` and `http://host:port/` into `http://host:port`.
fn base_url(node: &str) -> Result<String, Error> {
    let node = node.trim();
    let url = if node.contains("://") { node.to_owned() } else { format!("http://{node}") };
    let parsed = reqwest::Url::parse(&url)
        .map_err(|error| Error::Usage(format!("{node} is not an address: {error}")))?;
    if !matches!(parsed.scheme(), "http" | "https") || !parsed.has_host() {
        return Err(Error::Usage(format!("{node} is not an address: use http:// or https://")));
    }
    if parsed.query().is_some() || parsed.fragment().is_some() {
        return Err(Error::Usage(format!("{node} is not an address: remove the part from ? or # on")));
    }
    Ok(url.trim_end_matches('/').to_owned())
}

impl Client {
    /// Creates a client for the comma-separated addresses in the `ORC_ADDR` environment variable. If the
    /// variable is unset or empty, the client uses `http://127.0.0.1:7420`.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if an address is not valid.
    pub fn from_env() -> Result<Self, Error> {
        let named = std::env::var("ORC_ADDR").unwrap_or_default();
        Self::builder().nodes(addresses(&named)).build().map_err(|error| match error {
            Error::Usage(why) => Error::Usage(format!("ORC_ADDR: {why}")),
            other => other,
        })
    }

    /// Returns a builder with the default settings. Add at least one address with [`ClientBuilder::nodes`].
    #[must_use]
    pub fn builder() -> ClientBuilder {
        ClientBuilder {
            nodes: Vec::new(),
            timeout: TIMEOUT,
            attempt_timeout: ATTEMPT_TIMEOUT,
            transfer_timeout: Duration::ZERO,
            #[cfg(feature = "tls")]
            ca: None,
            plain_http: false,
            retries: true,
            fails_when_refused: false,
        }
    }

    /// Returns the API methods that manage workflow runs.
    #[must_use]
    pub fn runs(&self) -> Runs {
        Runs::new(self.clone())
    }

    /// Returns the API methods that manage batches. A batch applies one action to many runs.
    #[must_use]
    pub fn batches(&self) -> Batches {
        Batches::new(self.clone())
    }

    /// Returns the API methods that manage approvals. An approval is a step that waits for a person's
    /// decision.
    #[must_use]
    pub fn approvals(&self) -> Approvals {
        Approvals::new(self.clone())
    }

    /// Returns the API methods that manage standalone tasks and report the results of attempts.
    #[must_use]
    pub fn tasks(&self) -> Tasks {
        Tasks::new(self.clone())
    }

    /// Returns the API methods that manage components and send messages to them.
    #[must_use]
    pub fn components(&self) -> Components {
        Components::new(self.clone())
    }

    /// Returns the API methods that manage stored workflows.
    #[must_use]
    pub fn workflows(&self) -> Workflows {
        Workflows::new(self.clone())
    }

    /// Returns the API methods that manage schedules. A schedule starts a workflow at given times.
    #[must_use]
    pub fn schedules(&self) -> Schedules {
        Schedules::new(self.clone())
    }

    /// Returns the API methods that read, write and watch state keys.
    #[must_use]
    pub fn state(&self) -> State {
        State::new(self.clone())
    }

    /// Returns the API methods that read, stream and publish events.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::new(self.clone())
    }

    /// Returns the API methods that manage the cluster's nodes and configuration.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.clone())
    }

    /// Reads the status of the system, including its health and the number of runs, tasks, components and
    /// state keys.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn status(&self) -> Result<SystemStatus, Error> {
        self.call(Call::get(paths::STATUS)).await
    }

    /// Reads the metrics of the responding node in the Prometheus text format.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn metrics(&self) -> Result<String, Error> {
        self.call_text(Call::get(paths::METRICS)).await
    }

    /// Sends a single request for [`paths::READYZ`] or [`paths::HEALTHZ`] to the first node. Returns the HTTP
    /// status and the text of the answer. The status is 200 if the check passes.
    ///
    /// # Errors
    /// Returns the reason if the node does not answer.
    pub async fn probe(&self, path: &str) -> Result<(u16, String), crate::TransportError> {
        let request = self.http().get(format!("{}{path}", self.node(0)));
        let mut response = request.timeout(self.timeout()).send().await?;
        let mut body = Vec::new();
        while body.len() < PROBE_BYTES_MAX
            && let Some(piece) = response.chunk().await?
        {
            body.extend_from_slice(&piece);
        }
        body.truncate(PROBE_BYTES_MAX);
        Ok((response.status().as_u16(), crate::http::without_html(&body)))
    }

    /// The addresses of the nodes, with their scheme and without a slash at the end.
    #[must_use]
    pub fn nodes(&self) -> &[String] {
        &self.inner.nodes
    }

    pub(crate) fn http(&self) -> &reqwest::Client {
        &self.inner.http
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.inner.timeout
    }

    pub(crate) fn attempt_timeout(&self) -> Duration {
        self.inner.attempt_timeout
    }

    pub(crate) fn transfer_timeout(&self) -> Duration {
        self.inner.transfer_timeout
    }

    pub(crate) fn endpoint(&self, position: usize) -> Endpoint {
        Endpoint {
            base: self.node(position).to_owned(),
            #[cfg(feature = "tls")]
            tls: self.inner.tls.clone(),
        }
    }

    pub(crate) fn retries(&self) -> bool {
        self.inner.retries
    }

    /// Whether a call fails as soon as every node has refused the connection. This is always false once any
    /// node has answered. From then on, the client retries refused calls in case the cluster becomes
    /// reachable again.
    pub(crate) fn fails_when_refused(&self) -> bool {
        self.inner.fails_when_refused && !self.inner.answered.load(Ordering::Relaxed)
    }

    pub(crate) fn record_answer(&self) {
        self.inner.answered.store(true, Ordering::Relaxed);
    }

    /// The index of the node that answered most recently.
    pub(crate) fn preferred(&self) -> usize {
        self.inner.preferred.load(Ordering::Relaxed)
    }

    /// Returns the address of the node at `position`. The position wraps around after the last node.
    pub(crate) fn node(&self, position: usize) -> &str {
        &self.inner.nodes[position % self.inner.nodes.len()]
    }

    /// Returns the channel to the node at `position`, or `None` if that node requires plain HTTP requests.
    pub(crate) fn channel(&self, position: usize) -> Option<&Channel> {
        let channels = &self.inner.channels;
        channels.get(position % self.inner.nodes.len()).filter(|channel| !channel.is_unsupported())
    }

    pub(crate) fn prefer(&self, position: usize) {
        self.inner.preferred.store(position % self.inner.nodes.len(), Ordering::Relaxed);
    }

    pub(crate) fn index_seen(&self) -> u64 {
        self.inner.index_seen.load(Ordering::Relaxed)
    }

    pub(crate) fn record_index(&self, index: u64) {
        self.inner.index_seen.fetch_max(index, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_checked_when_the_client_is_made() {
        let nodes = |nodes: &[&str]| {
            Client::builder().nodes(nodes.iter().copied()).build().map(|client| client.nodes().to_vec())
        };
        let expected = ["http://127.0.0.1:7420", "http://n2:1"].map(str::to_owned);
        assert_eq!(nodes(&["127.0.0.1:7420", "http://n2:1/"]).expect("good addresses"), expected);
        for wrong in [&[][..], &["ftp://x"], &["http://x/?a"], &["http://"], &["not an address"]] {
            assert!(matches!(nodes(wrong), Err(Error::Usage(_))), "{wrong:?}");
        }
    }

    #[test]
    fn empty_parts_of_an_address_list_are_ignored() {
        for (list, expected) in
            [("", DEFAULT_ADDRESS), (" , ", DEFAULT_ADDRESS), ("a:1,", "a:1"), (",a:1, b:2 ,", "a:1 b:2")]
        {
            assert_eq!(addresses(list).join(" "), expected, "{list:?}");
        }
    }
}

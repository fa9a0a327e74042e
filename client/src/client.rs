//! The client holds the node addresses and the settings. It provides access to each group of API methods.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

use crate::channel::Channel;
use crate::contexts::{Context, Contexts};
use crate::credential::{Credential, Token, TokenSource, withhold_reason};
use crate::http::Call;
use crate::leader::LeaderSearch;
use crate::names::Names;
use crate::socket::Endpoint;
use crate::untrusted::is_untrusted;
use crate::wait::Waits;
use crate::wire::{SystemStatus, headers, paths};
use crate::writes::Writes;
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

/// A client of a cluster. It is cheap to clone. Calls go to the leader once the client has found it among
/// its addresses, and fail over to the other nodes.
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
    ca: Option<OsString>,
    has_token: bool,
    endpoints: Vec<Endpoint>,
    nodes: Vec<String>,
    /// One channel per node. Empty if the client uses only plain HTTP requests.
    channels: Vec<Channel>,
    leader: Arc<LeaderSearch>,
    /// The highest log index that any write has returned. A node waits until it has applied this index before
    /// it answers a read. The client therefore sees its own writes.
    index_seen: AtomicU64,
    /// The id of the cluster that sent the latest stream or page of events.
    cluster_seen: Mutex<Option<String>>,
    timeout: Duration,
    attempt_timeout: Duration,
    transfer_timeout: Duration,
    retries: bool,
    fails_when_refused: bool,
    /// Whether any node has answered so far.
    answered: AtomicBool,
    waits: Waits,
    writes: Option<Writes>,
}

/// The settings of a new [`Client`]. See [`Client::builder`].
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    nodes: Vec<String>,
    timeout: Duration,
    attempt_timeout: Duration,
    transfer_timeout: Duration,
    ca: Option<OsString>,
    token: Option<TokenSource>,
    context: Option<Context>,
    plain_http: bool,
    follows_leader: bool,
    retries: bool,
    fails_when_refused: bool,
    writes: Option<Writes>,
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
    /// PEM file, which is read again for each new connection. The default is the value of `ORC_CA`.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn ca(mut self, ca: impl Into<OsString>) -> Self {
        self.ca = Some(ca.into());
        self
    }

    /// Sets the token that identifies the caller. The default is the value of `ORC_TOKEN`, or else the content
    /// of the file that `ORC_TOKEN_FILE` names.
    ///
    /// The token is sent only to `https://` addresses and to this machine. The client follows no redirects and
    /// ignores proxy variables. It reports a 401 or 403 at once, without trying other nodes.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(TokenSource::Text { token: Token::new(&token.into()), origin: "the token" });
        self
    }

    /// Reads the [token](ClientBuilder::token) from a file. After a 401, the client reads the file again, and
    /// repeats the call if the token has changed. A token can therefore be replaced without a restart.
    #[must_use]
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.token = Some(TokenSource::File(path.into()));
        self
    }

    /// Sends no token, even if the environment or the context has one.
    #[must_use]
    pub fn without_token(mut self) -> Self {
        self.token = Some(TokenSource::Anonymous);
        self
    }

    /// Uses the addresses, the token and the authority of a context in place of those in the environment.
    /// [`ClientBuilder::nodes`] can choose among the context's addresses, but cannot add others.
    #[must_use]
    pub fn context(mut self, context: &Context) -> Self {
        self.context = Some(context.clone());
        self
    }

    /// Like [`ClientBuilder::context`], but `ORC_TOKEN` and `ORC_TOKEN_FILE` come before the context's token.
    #[must_use]
    pub fn default_context(mut self, context: &Context) -> Self {
        self.token = self.token.or_else(TokenSource::from_env);
        self.context(context)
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

    /// Sets whether calls and workers go to the leader if the client has its address (default true). With
    /// `false`, they use the first address, and another one only after a failure.
    #[must_use]
    pub fn follow_leader(mut self, follows: bool) -> Self {
        self.follows_leader = follows;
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
    /// default, refused calls are retried until their deadline, unless the client rejects a certificate.
    #[must_use]
    pub fn give_up_when_refused(mut self) -> Self {
        self.fails_when_refused = true;
        self
    }

    /// Records the outcome of each write, for the command line.
    #[doc(hidden)]
    #[must_use]
    pub fn track_writes(mut self, writes: Writes) -> Self {
        self.writes = Some(writes);
        self
    }

    /// Creates the client. No connection is opened until the first call.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if there is no address, if an address or the token is malformed, or if the
    /// token file cannot be read.
    pub fn build(mut self) -> Result<Client, Error> {
        self.apply_context()?;
        let token = self.token.or_else(TokenSource::from_env).unwrap_or(TokenSource::Anonymous);
        let credential = token.load()?.map(Arc::new);
        let ca = self.ca.or_else(|| std::env::var_os("ORC_CA"));
        let nodes: Vec<String> = self.nodes.iter().map(|node| base_url(node)).collect::<Result<_, _>>()?;
        if nodes.is_empty() {
            return Err(Error::Usage("a client needs the address of at least one node".to_owned()));
        }
        let uses_tls = nodes.iter().any(|node| node.to_ascii_lowercase().starts_with("https:"));
        if uses_tls && !cfg!(feature = "tls") {
            return Err(Error::Usage("an https:// address needs the feature `tls` of orc-client".to_owned()));
        }
        let names = Names::default();
        let http = reqwest::Client::builder().dns_resolver(names.clone());
        #[cfg(feature = "tls")]
        let (http, tls) = {
            let tls = crate::tls::config(ca.clone());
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
        let leader = LeaderSearch::new(http.clone(), &nodes, self.follows_leader);
        let endpoint = |node: &String| Endpoint {
            base: node.clone(),
            names: names.clone(),
            credential: credential.clone().filter(|_| withhold_reason(node).is_none()),
            #[cfg(feature = "tls")]
            tls: tls.clone(),
        };
        let endpoints: Vec<Endpoint> = nodes.iter().map(endpoint).collect();
        let channel = |(position, endpoint): (usize, &Endpoint)| {
            Channel::new(endpoint.clone(), leader.clone(), position)
        };
        let channels = endpoints.iter().enumerate().filter(|_| !self.plain_http).map(channel).collect();
        let inner = Inner {
            http,
            ca,
            has_token: credential.is_some(),
            endpoints,
            nodes,
            channels,
            leader,
            index_seen: AtomicU64::new(0),
            cluster_seen: Mutex::default(),
            timeout,
            attempt_timeout,
            transfer_timeout: self.transfer_timeout.max(timeout),
            retries: self.retries,
            fails_when_refused: self.fails_when_refused,
            answered: AtomicBool::new(false),
            waits: Waits::new(),
            writes: self.writes,
        };
        Ok(Client { inner: Arc::new(inner) })
    }

    /// Fills the settings that are still unset from the context.
    fn apply_context(&mut self) -> Result<(), Error> {
        let Some(context) = self.context.take() else { return Ok(()) };
        if !context.covers(&self.nodes) {
            let own = context.addresses.join(",");
            return Err(Error::Usage(format!(
                "the saved token is only for {own}: leave out the other addresses"
            )));
        }
        if self.nodes.is_empty() {
            self.nodes = context.addresses;
        }
        let saved = |token| TokenSource::Text { token, origin: "the saved token" };
        self.token.get_or_insert(context.token.map_or(TokenSource::Anonymous, saved));
        self.ca = self.ca.take().or(context.ca.map(Into::into));
        Ok(())
    }
}

/// Splits a comma-separated list of addresses and skips empty entries.
fn addresses(list: &str) -> Vec<&str> {
    list.split(',').map(str::trim).filter(|part| !part.is_empty()).collect()
}

/// Turns `host:port` and `http://host:port/` into `http://host:port`.
pub(crate) fn base_url(node: &str) -> Result<String, Error> {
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

/// Returns the PEM text of each certificate in `text`.
pub(crate) fn pem_certificates(text: &str) -> impl Iterator<Item = String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    text.split(BEGIN).skip(1).filter_map(|rest| Some(format!("{BEGIN}{}{END}\n", rest.split_once(END)?.0)))
}

impl Client {
    /// Creates a client from the environment and the [context](Contexts::select) that `orc login` has saved.
    ///
    /// | setting | first source that is not empty |
    /// |---|---|
    /// | addresses | `ORC_ADDR` (separated by commas), the context, `http://127.0.0.1:7420` |
    /// | token | `ORC_TOKEN`, the file `ORC_TOKEN_FILE`, the context |
    /// | certificate authority | the context, `ORC_CA` |
    ///
    /// A context applies only to its own addresses.
    ///
    /// # Errors
    /// Returns [`Error::Usage`] if an address or the token is malformed, or if a file cannot be read.
    pub fn from_env() -> Result<Self, Error> {
        let named = std::env::var("ORC_ADDR").unwrap_or_default();
        let nodes: Result<Vec<_>, _> = addresses(&named).into_iter().map(base_url).collect();
        let nodes = nodes.map_err(|error| Error::Usage(format!("ORC_ADDR: {error}")))?;
        let builder = match Contexts::active(&nodes)? {
            Some((_, context)) => Self::builder().default_context(&context),
            None if nodes.is_empty() => Self::builder().nodes([DEFAULT_ADDRESS]),
            None => Self::builder(),
        };
        builder.nodes(nodes).build()
    }

    /// Returns a builder with the default settings. Add at least one address with [`ClientBuilder::nodes`].
    #[must_use]
    pub fn builder() -> ClientBuilder {
        ClientBuilder {
            nodes: Vec::new(),
            timeout: TIMEOUT,
            attempt_timeout: ATTEMPT_TIMEOUT,
            transfer_timeout: Duration::ZERO,
            ca: None,
            token: None,
            context: None,
            plain_http: false,
            follows_leader: true,
            retries: true,
            fails_when_refused: false,
            writes: None,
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
        let mut response = self.send_http(0, request.timeout(self.timeout())).await?;
        let mut body = Vec::new();
        while body.len() < PROBE_BYTES_MAX
            && let Some(piece) = response.chunk().await?
        {
            body.extend_from_slice(&piece);
        }
        body.truncate(PROBE_BYTES_MAX);
        Ok((response.status().as_u16(), crate::http::without_html(&body)))
    }

    /// Reads the wall clock of the first node, in whole seconds, from the `Date` header of a probe. A proxy may
    /// replace or remove that header.
    ///
    /// # Errors
    /// Returns the reason if the node does not answer.
    pub async fn wall_clock(&self) -> Result<Option<SystemTime>, crate::TransportError> {
        let request = self.http().get(format!("{}{}", self.node(0), paths::HEALTHZ));
        let response = self.send_http(0, request.timeout(self.timeout())).await?;
        let date = response.headers().get(reqwest::header::DATE).and_then(|date| date.to_str().ok());
        Ok(date.and_then(|date| httpdate::parse_http_date(date).ok()))
    }

    /// Reads the id of the node that answers at the first address, such as `node-2`, from a probe. A node that is
    /// still starting names none.
    ///
    /// # Errors
    /// Returns the reason if the node does not answer.
    pub async fn node_id(&self) -> Result<Option<String>, crate::TransportError> {
        let request = self.http().get(format!("{}{}", self.node(0), paths::HEALTHZ));
        let response = self.send_http(0, request.timeout(self.timeout())).await?;
        Ok(response.headers().get(headers::ORC_NODE).and_then(|id| id.to_str().ok()).map(str::to_owned))
    }

    /// The addresses of the nodes, with their scheme and without a slash at the end.
    #[must_use]
    pub fn nodes(&self) -> &[String] {
        &self.inner.nodes
    }

    /// Whether the client has a token.
    #[must_use]
    pub fn has_token(&self) -> bool {
        self.inner.has_token
    }

    /// The additional certificate authorities in the form of `ORC_CA`: PEM text or the path of a PEM file.
    #[must_use]
    pub fn ca(&self) -> Option<&OsStr> {
        self.inner.ca.as_deref().filter(|ca| !ca.is_empty())
    }

    /// The certificates of [`Client::ca`] as PEM text, without any key that their file holds. Returns `None` if
    /// no certificate can be read.
    #[must_use]
    pub fn ca_pem(&self) -> Option<String> {
        let ca = self.ca()?;
        let text = match ca.to_str().filter(|text| text.contains("-----BEGIN")) {
            Some(text) => text.to_owned(),
            None => std::fs::read_to_string(ca).ok()?,
        };
        Some(pem_certificates(&text).collect::<String>()).filter(|pem| !pem.is_empty())
    }

    /// Returns a client with the same nodes and connection pool, but with another token and without channels.
    pub(crate) fn with_token(&self, token: &str) -> Client {
        let source = TokenSource::Text { token: Token::new(token), origin: "the token" };
        let credential = source.load().ok().flatten().map(Arc::new);
        let mut endpoints = self.inner.endpoints.clone();
        for endpoint in &mut endpoints {
            endpoint.credential = credential.clone().filter(|_| withhold_reason(&endpoint.base).is_none());
        }
        let inner = Inner {
            http: self.inner.http.clone(),
            ca: self.inner.ca.clone(),
            has_token: credential.is_some(),
            endpoints,
            nodes: self.inner.nodes.clone(),
            channels: Vec::new(),
            leader: self.inner.leader.clone(),
            index_seen: self.index_seen().into(),
            cluster_seen: Mutex::default(),
            answered: true.into(),
            waits: Waits::new(),
            writes: None,
            ..*self.inner
        };
        Client { inner: Arc::new(inner) }
    }

    /// The token for the node at `position`, unless that node must not receive it.
    pub(crate) fn credential(&self, position: usize) -> Option<&Credential> {
        self.inner.endpoints[position % self.inner.nodes.len()].credential.as_deref()
    }

    pub(crate) fn names(&self) -> &Names {
        &self.inner.endpoints[0].names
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
        self.inner.endpoints[position % self.inner.nodes.len()].clone()
    }

    pub(crate) fn retries(&self) -> bool {
        self.inner.retries
    }

    /// Whether a call fails as soon as every node has refused the connection, the last one with `error`. A
    /// rejected certificate means that the client's settings are wrong, so waiting does not help. This is
    /// always false once any node has answered. From then on, the client retries refused calls in case the
    /// cluster becomes reachable again, or a node's certificate is repaired.
    pub(crate) fn fails_when_refused(&self, error: &(dyn std::error::Error + 'static)) -> bool {
        (self.inner.fails_when_refused || is_untrusted(error)) && !self.inner.answered.load(Ordering::Relaxed)
    }

    pub(crate) fn record_answer(&self) {
        self.inner.answered.store(true, Ordering::Relaxed);
    }

    pub(crate) fn leader(&self) -> &Arc<LeaderSearch> {
        &self.inner.leader
    }

    /// The position of the node to try first.
    pub(crate) fn preferred(&self) -> usize {
        self.inner.leader.preferred()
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
        self.inner.leader.prefer(position % self.inner.nodes.len());
    }

    pub(crate) fn writes(&self) -> Option<&Writes> {
        self.inner.writes.as_ref()
    }

    pub(crate) fn waits(&self) -> &Waits {
        &self.inner.waits
    }

    pub(crate) fn index_seen(&self) -> u64 {
        self.inner.index_seen.load(Ordering::Relaxed)
    }

    pub(crate) fn record_index(&self, index: u64) {
        self.inner.index_seen.fetch_max(index, Ordering::Relaxed);
    }

    pub(crate) fn cluster_seen(&self) -> Option<String> {
        self.inner.cluster_seen.lock().clone()
    }

    pub(crate) fn record_cluster(&self, id: String) {
        *self.inner.cluster_seen.lock() = Some(id);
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
        for (list, expected) in [("", ""), (" , ", ""), ("a:1,", "a:1"), (",a:1, b:2 ,", "a:1 b:2")] {
            assert_eq!(addresses(list).join(" "), expected, "{list:?}");
        }
    }
}

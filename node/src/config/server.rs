//! The validated configuration of a server. Validation reports all errors together.

use std::{
    net::{SocketAddr, SocketAddrV6},
    path::PathBuf,
    time::Duration,
};

use orc_domain::{ArtifactLimits, ClusterConfig, NodeId, Rules};
use orc_raft::{codec::BATCH_BYTES_MAX, store::EventRetention};
use rustix::process::{Resource, getrlimit};
use uuid::Uuid;

use super::{
    AccessConfig, ConfigErrors, FoundingConfig, Layers, Preset, reader::Reader, storage::SnapshotPolicy,
};
use orc_cli::logging::LogFormat;
use orc_gateway::settings::{Browsers, Network, PublicUrl, canonical_origin, host_name};
use orc_services::health::{DiskLimits, default_memory_max};
use orc_services::task_logs::LogLimits;
use orc_services::{
    artifacts::{ArtifactSettings, BucketAddress},
    settings::merge_cluster_config,
};

#[derive(Debug, Clone, PartialEq)]
pub struct ServerConfig {
    pub node_id: NodeId,
    pub data_dir: PathBuf,
    /// The data folder is temporary and is deleted when the server stops.
    pub ephemeral: bool,
    /// Tests may move the time forward. Only `orc dev` sets this.
    pub has_movable_clock: bool,
    /// Address of the HTTP server.
    pub listen: SocketAddr,
    /// The address on which this node listens for other nodes.
    pub peer_listen: SocketAddr,
    /// `host:port` at which clients reach this node.
    pub advertise_http: String,
    /// `host:port` at which other nodes reach this node.
    pub advertise_peer: String,
    pub start: Start,
    pub founding: FoundingConfig,
    /// Initial settings of a cluster that this node bootstraps.
    pub cluster: ClusterConfig,
    /// The newest version of the state machine's rules that this node supports. If the node bootstraps a
    /// cluster, the cluster starts with this version.
    pub rules: Rules,
    pub limits: Limits,
    pub raft: RaftTimings,
    pub snapshot: SnapshotPolicy,
    pub log_format: LogFormat,
    /// Warnings about settings that have no effect.
    pub notes: Vec<String>,
    /// Limits for stored task logs.
    pub task_logs: LogLimits,
    /// The place and the limits of artifacts and caches.
    pub artifacts: ArtifactSettings,
    /// Retention of events.
    pub events: EventRetention,
    /// Two thresholds of free disk space. Below the first, the node rejects new work. Below the second, it
    /// stops.
    pub disk: DiskLimits,
    /// The pause before each check of the stored tables.
    pub verify_interval: Duration,
    /// The node rejects new work while it uses more than this many bytes of memory.
    pub memory_max: u64,
    /// A file of `NAME=value` lines.
    pub secrets_file: Option<PathBuf>,
    /// Controls which web pages may call this node.
    pub browsers: Browsers,
    /// The address in links to the dashboard. The default is the node's advertised address.
    pub public_url: Option<PublicUrl>,
    /// A folder whose files replace those of the built-in dashboard.
    pub ui_dir: Option<PathBuf>,
    /// The proxies that are trusted to report the client's address in `X-Forwarded-For`.
    pub trusted_proxies: Vec<Network>,
    pub access: AccessConfig,
    /// The database into which this node projects the cluster's history while it leads.
    #[cfg(feature = "integrations")]
    pub postgres: Option<orc_integrations::postgres::Database>,
    /// The receiver to which this node sends traces while it leads.
    #[cfg(feature = "integrations")]
    pub otlp: Option<orc_integrations::otlp::Settings>,
}

/// How a node becomes a member of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// The node creates a new cluster, unless its data folder already belongs to a cluster.
    Bootstrap,
    /// The node joins a cluster through these peers (`host:port`), unless it is already a member.
    Join(Vec<String>),
    /// The node restarts from its existing data folder.
    Existing,
}

/// Limits of the HTTP server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of concurrent connections.
    pub connections: usize,
    /// The maximum number of concurrent connections from one address.
    pub connections_per_peer: usize,
    /// The maximum size of a request body in bytes.
    pub body: usize,
    /// The time limit for receiving all headers of a request.
    pub header_timeout: Duration,
    /// How long a connection stays open between two requests.
    pub idle_timeout: Duration,
    /// The time limit for receiving the body of a request.
    pub body_timeout: Duration,
    /// The connection is closed if a client stops reading a response for this long.
    pub write_timeout: Duration,
}

impl Limits {
    /// Warns if the body limit exceeds the maximum size of a log entry. A larger request is accepted only if
    /// the data that it stores fits into one entry.
    fn note(&self) -> Option<String> {
        let most = BATCH_BYTES_MAX >> 20;
        (self.body > BATCH_BYTES_MAX)
            .then(|| format!("limits.body: a request that stores more than {most} MiB is still refused"))
    }
}

/// Raft timers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftTimings {
    /// Interval between heartbeats of the leader.
    pub heartbeat: Duration,
    /// Lower bound of the random election timeout.
    pub election_min: Duration,
    /// Upper bound of the random election timeout.
    pub election_max: Duration,
}

impl ServerConfig {
    pub fn of_layers(layers: &Layers) -> Result<ServerConfig, ConfigErrors> {
        let mut reader = Reader { layers, errors: Vec::new() };
        let (preset, node_id) = (reader.preset(), reader.node_id());
        let (data_dir, ephemeral) = reader.data_dir(preset);
        let listen = reader.address("listen", ([127, 0, 0, 1], 7420).into());
        let peer_listen = reader.address("peer-listen", ([127, 0, 0, 1], 7520).into());
        let advertise = reader.advertised_host();
        let advertise_http = reader.advertised(advertise.as_deref(), listen, "listen");
        let advertise_peer = reader.advertised(advertise.as_deref(), peer_listen, "peer-listen");
        let (public_url, ui_dir) = (reader.public_url(), reader.text("ui-dir").map(PathBuf::from));
        let browsers = reader.browsers(listen, advertise.as_deref(), public_url.as_ref());
        let trusted_proxies = reader.parsed_list(
            "trusted-proxies",
            Network::parse,
            "an IP address or a network such as 10.0.0.0/8",
        );
        let start = reader.start();
        let founding = reader.founding(&start);
        reader.check_advertised_address(&start, &advertise_peer);
        let (limits, raft, snapshot) = (reader.limits(), reader.raft(), reader.snapshot());
        let (task_logs, events, disk) = (reader.task_logs(), reader.events(), reader.disk());
        let (artifacts, verify_interval) = (reader.artifacts(), reader.verify_interval());
        let memory_max = reader.size("memory.max", default_memory_max(), "128MiB", "1024GiB");
        let log_format = reader.log_format();
        let (cluster, mut notes) = reader.cluster(preset);
        notes.extend(limits.note());
        let rules = reader.rules();
        let access = reader.access(rules);
        reader.errors.extend(orc_internal::outside::Times::from_env().err());
        let secrets_file = reader.text("secrets-file").map(PathBuf::from);
        #[cfg(feature = "integrations")]
        let (postgres, otlp) = (reader.postgres(&mut notes), reader.otlp());
        if !reader.errors.is_empty() {
            return Err(ConfigErrors(reader.errors));
        }
        Ok(ServerConfig {
            node_id,
            data_dir,
            ephemeral,
            has_movable_clock: false,
            listen,
            peer_listen,
            advertise_http,
            advertise_peer,
            start,
            founding,
            cluster,
            rules,
            limits,
            raft,
            snapshot,
            log_format,
            notes,
            task_logs,
            artifacts,
            events,
            disk,
            verify_interval,
            memory_max,
            secrets_file,
            browsers: access.accept_names(browsers),
            public_url,
            ui_dir,
            trusted_proxies,
            access,
            #[cfg(feature = "integrations")]
            postgres,
            #[cfg(feature = "integrations")]
            otlp,
        })
    }
}

impl Reader<'_> {
    fn preset(&mut self) -> Preset {
        let word = self.word("preset", &Preset::ALL.map(|(word, _)| word));
        word.and_then(|word| Preset::of(&word)).unwrap_or_default()
    }

    fn node_id(&mut self) -> NodeId {
        if ["node-id", "bootstrap-expect"].iter().all(|key| self.layers.get(key).is_none()) {
            self.errors.push("node-id is not set: give each node its own number, --node-id 1".to_owned());
        }
        NodeId(self.number("node-id", 1..=u64::from(u32::MAX)).unwrap_or(1))
    }

    fn rules(&mut self) -> Rules {
        let number = self.number("rules", 0..=u64::from(Rules::LATEST.number()));
        number.and_then(|number| Rules::numbered(u32::try_from(number).ok()?)).unwrap_or(Rules::LATEST)
    }

    fn log_format(&mut self) -> LogFormat {
        match self.word("log.format", &["text", "json"]).as_deref() {
            Some("json") => LogFormat::Json,
            Some(_) | None => LogFormat::Text,
        }
    }

    /// Reads `advertise`, and puts an IPv6 address in brackets. Host names are not resolved here, because
    /// their DNS records may not exist until the node has started.
    fn advertised_host(&mut self) -> Option<String> {
        let host = self.text("advertise")?;
        let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(&host);
        if format!("[{bare}]:0").parse::<SocketAddrV6>().is_ok() {
            return Some(format!("[{bare}]"));
        }
        if host_name(&host).is_none() {
            let (_, origin) = self.layers.get("advertise")?;
            self.errors.push(format!(
                "{origin}: `{host}` is not a host name or an IP address: write only the host, such as orc-1 or \
                 10.0.0.1; the ports come from --listen and --peer-listen"
            ));
        }
        Some(host)
    }

    /// Returns the address to advertise for a listener. `host`, if given, replaces the IP address of the
    /// listener.
    fn advertised(&mut self, host: Option<&str>, listen: SocketAddr, key: &str) -> String {
        match host {
            Some(host) => format!("{host}:{}", listen.port()),
            None if listen.ip().is_unspecified() => {
                let message = format!(
                    "{key} is {listen}, to which other machines cannot connect: name this host with --advertise HOST"
                );
                self.errors.push(message);
                listen.to_string()
            }
            None => listen.to_string(),
        }
    }

    /// Reports an error if the node advertises a loopback address but joins remote members. Those members
    /// could not reach the node.
    fn check_advertised_address(&mut self, start: &Start, advertised: &str) {
        let is_local =
            |address: &str| address.parse::<SocketAddr>().ok().map(|address| address.ip().is_loopback());
        let Start::Join(members) = start else { return };
        let remote = members.iter().find(|member| is_local(member) == Some(false));
        if let Some(remote) = remote.filter(|_| is_local(advertised) == Some(true)) {
            self.errors.push(format!(
                "peer-listen is {advertised}, at which {remote} cannot reach this node: name an address of this machine"
            ));
        }
    }

    fn public_url(&mut self) -> Option<PublicUrl> {
        let text = self.text("public-url")?;
        let url = PublicUrl::parse(&text);
        if url.is_none() {
            let (_, origin) = self.layers.get("public-url")?;
            self.errors.push(format!(
                "{origin}: `{text}` is not a URL such as https://orc.example.com or https://example.com/orc"
            ));
        }
        url
    }

    /// Reads the settings for browser access. The host name of a request is checked if the node listens on a
    /// loopback address or if `hosts` is set.
    fn browsers(
        &mut self,
        listen: SocketAddr,
        advertise: Option<&str>,
        public_url: Option<&PublicUrl>,
    ) -> Browsers {
        let origins =
            self.parsed_list("browser-origins", canonical_origin, "an origin such as http://localhost:5173");
        let mut hosts =
            self.parsed_list("hosts", host_name, "a host name without port, such as orc.example.com");
        let checked = listen.ip().to_canonical().is_loopback() || !hosts.is_empty();
        hosts.extend(advertise.and_then(host_name));
        hosts.extend(public_url.and_then(PublicUrl::host_name));
        Browsers { origins, hosts: checked.then_some(hosts) }
    }

    pub(super) fn parsed_list<T>(&mut self, key: &str, read: fn(&str) -> Option<T>, wanted: &str) -> Vec<T> {
        let mut all = Vec::new();
        for text in self.texts(key).into_iter().filter(|text| !text.is_empty()) {
            match read(&text) {
                Some(one) => all.push(one),
                None => {
                    let place = self.layers.get(key).map_or(key, |(_, place)| place);
                    self.errors.push(format!("{place}: `{text}` is not {wanted}"));
                }
            }
        }
        all
    }

    fn data_dir(&mut self, preset: Preset) -> (PathBuf, bool) {
        if let Some(folder) = self.text("data-dir") {
            return (PathBuf::from(folder), false);
        }
        if preset == Preset::Testing {
            // The name includes the process id, so that the leftover folder of a killed process can be found.
            let name = format!("orc-testing-{}-{}", std::process::id(), Uuid::now_v7().simple());
            return (std::env::temp_dir().join(name), true);
        }
        if self.layers.get("data-dir").is_none() {
            self.errors
                .push("data-dir is not set: say where this node keeps its data, --data-dir D".to_owned());
        }
        (PathBuf::new(), false)
    }

    fn limits(&mut self) -> Limits {
        let connections = self.number("limits.connections", 1..=1_000_000).unwrap_or_else(|| {
            default_connections(getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX), default_memory_max())
        });
        // By default, one address may use half of all connections. This is enough for a reverse proxy, yet a
        // flood from one address cannot lock out other clients.
        let per_peer = self.number("limits.connections-per-peer", 1..=connections);
        let per_peer = per_peer.unwrap_or(connections.div_ceil(2));
        let body = self.size("limits.body", 1 << 20, "1KiB", "1GiB");
        let header_timeout = self.duration("limits.header-timeout", Duration::from_secs(5));
        Limits {
            connections: usize::try_from(connections).unwrap_or(usize::MAX),
            connections_per_peer: usize::try_from(per_peer).unwrap_or(usize::MAX),
            body: usize::try_from(body).unwrap_or(usize::MAX),
            header_timeout,
            idle_timeout: self.duration("limits.idle-timeout", header_timeout.max(Duration::from_secs(120))),
            body_timeout: self.duration("limits.body-timeout", Duration::from_secs(60)),
            write_timeout: self.duration("limits.write-timeout", Duration::from_secs(30)),
        }
    }

    fn raft(&mut self) -> RaftTimings {
        let timings = RaftTimings {
            heartbeat: self.duration("raft.heartbeat", Duration::from_millis(100)),
            election_min: self.duration("raft.election-min", Duration::from_millis(500)),
            election_max: self.duration("raft.election-max", Duration::from_millis(1000)),
        };
        if timings.election_min < timings.heartbeat * 2 || timings.election_max <= timings.election_min {
            let shown =
                format!("{:?}, {:?}, {:?}", timings.heartbeat, timings.election_min, timings.election_max);
            self.errors.push(format!(
                "raft: heartbeat, election-min, election-max are {shown}: election-min must be at least twice the heartbeat and below election-max"
            ));
        }
        timings
    }

    fn task_logs(&mut self) -> LogLimits {
        let default = LogLimits::default();
        let [step_bytes, owner_bytes] = ["task-logs.bytes-per-step", "task-logs.bytes-per-run"]
            .map(|key| self.layers.get(key).is_some().then(|| self.size(key, 0, "256KiB", "1GiB")));
        LogLimits {
            step_bytes,
            owner_bytes,
            total_bytes: self.size("task-logs.bytes", default.total_bytes, "1MiB", "1024GiB"),
            age_max: self.duration("task-logs.age", default.age_max),
        }
    }

    fn artifacts(&mut self) -> ArtifactSettings {
        let default = ArtifactSettings::default();
        let endpoint = self.text("artifacts.endpoint");
        if let Some(text) = endpoint.as_ref().filter(|text| !orc_gateway::settings::is_http_url(text)) {
            self.errors
                .push(format!("artifacts.endpoint: `{text}` is not a URL such as https://s3.example.com"));
        }
        let store = self.text("artifacts.store").filter(|store| store != "disk");
        let keys = self.text("artifacts.credentials-file").map(PathBuf::from);
        let bucket = store.as_ref().and_then(|url| BucketAddress::parse(url, endpoint, keys));
        if let (Some(text), None) = (store, &bucket) {
            self.errors.push(format!("artifacts.store: `{text}` is neither `disk` nor s3://BUCKET/PREFIX"));
        }
        let most = "1048576GiB";
        ArtifactSettings {
            bucket,
            limits: ArtifactLimits {
                file: self.size("artifacts.bytes-per-file", default.limits.file, "1KiB", "64GiB"),
                run: self.size("artifacts.bytes-per-run", default.limits.run, "1KiB", most),
                caches: self.size("artifacts.cache-bytes", default.limits.caches, "0", most),
            },
            node_bytes: self
                .layers
                .get("artifacts.bytes-per-node")
                .is_some()
                .then(|| self.size("artifacts.bytes-per-node", 0, "0", most)),
            age_max: Some(self.duration("artifacts.age", Duration::ZERO)).filter(|age| !age.is_zero()),
            repair_after: self.duration_from(
                "artifacts.repair-after",
                Duration::from_secs(1),
                default.repair_after,
            ),
            verify_interval: self.duration_from(
                "artifacts.verify-interval",
                Duration::from_secs(1),
                default.verify_interval,
            ),
        }
    }

    fn disk(&mut self) -> DiskLimits {
        let limits = DiskLimits {
            low_percent: self.number("disk.low-percent", 0..=90),
            low_bytes: self
                .layers
                .get("disk.low-bytes")
                .map(|_| self.size("disk.low-bytes", 0, "0", "1024GiB")),
            out_percent: self.number("disk.full-percent", 0..=50),
        };
        let low = limits.low_percent.unwrap_or(DiskLimits::LOW_PERCENT);
        let out = limits.out_percent.unwrap_or(DiskLimits::OUT_PERCENT);
        if low < out {
            self.errors.push(format!("disk: low-percent ({low}) must not be below full-percent ({out})"));
        }
        limits
    }

    fn cluster(&mut self, preset: Preset) -> (ClusterConfig, Vec<String>) {
        match merge_cluster_config(&preset.cluster(), &self.layers.cluster()) {
            Ok(merged) => (merged.config, merged.notes),
            Err(errors) => {
                self.errors.extend(errors.iter().map(|error| format!("cluster.{error}")));
                (ClusterConfig::default(), Vec::new())
            }
        }
    }
}

/// Connections may use three quarters of the open files, and each is allowed 256 KiB of the memory.
fn default_connections(files: u64, memory_bytes: u64) -> u64 {
    (files / 4 * 3).min(memory_bytes >> 18).clamp(1_024, 16_384)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Layer, layer::KEYS};
    use serde_json::{Value, json};

    fn flags(pairs: &[(&str, &str)]) -> Layer {
        let mut layer = Layer::default();
        for (key, value) in pairs {
            let value = if *value == "true" { json!(true) } else { json!(value) };
            layer.set(key, value, &format!("--{key}"));
        }
        layer
    }

    fn environment(pairs: &[(&str, &str)]) -> Layer {
        Layer::of_environment(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())))
    }

    const PLAIN: [(&str, &str); 3] = [("node-id", "1"), ("data-dir", "data"), ("bootstrap", "true")];

    fn configured(layers: Vec<Layer>) -> ServerConfig {
        ServerConfig::of_layers(&Layers(layers)).unwrap_or_else(|errors| panic!("{errors}"))
    }

    fn check_errors(layers: Vec<Layer>, expected: &[&str]) {
        let errors = ServerConfig::of_layers(&Layers(layers)).expect_err("the settings are invalid").0;
        for part in expected {
            assert!(errors.iter().any(|error| error.contains(part)), "{part:?} is not in {errors:#?}");
        }
        assert_eq!(errors.len(), expected.len(), "{errors:#?}");
    }

    #[test]
    fn defaults_match_the_documentation() {
        let config = configured(vec![flags(&PLAIN)]);
        assert_eq!((config.node_id, config.start), (NodeId(1), Start::Bootstrap));
        assert_eq!(
            (config.listen.to_string().as_str(), config.advertise_peer.as_str()),
            ("127.0.0.1:7420", "127.0.0.1:7520")
        );
        assert_eq!((config.limits.body, config.limits.write_timeout.as_secs()), (1 << 20, 30));
        assert_eq!(config.limits.connections_per_peer, config.limits.connections.div_ceil(2));
        let machines = [(1_024, 8), (4_096, 8), (65_536, 1), (u64::MAX, 8)];
        assert_eq!(
            machines.map(|(files, gib)| default_connections(files, gib << 30)),
            [1_024, 3_072, 4_096, 16_384]
        );
        assert_eq!(config.disk, DiskLimits::default());
        let millis = [config.raft.heartbeat, config.raft.election_min, config.raft.election_max]
            .map(|time| time.as_millis());
        assert_eq!(millis, [100, 500, 1000]);
        assert_eq!((config.cluster, config.ephemeral), (ClusterConfig::default(), false));
        let LogLimits { step_bytes, owner_bytes, total_bytes, age_max } = config.task_logs;
        assert_eq!(
            (step_bytes, owner_bytes, total_bytes, age_max.as_secs()),
            (None, None, 1 << 30, 7 * 24 * 3600)
        );
        assert_eq!((config.events.count, config.events.age.as_secs()), (1_000_000, 7 * 24 * 3600));
    }

    #[test]
    fn flags_win_over_environment_over_file_over_preset() {
        let file = "preset = 'production'\nnode-id = 9\nlisten = '127.0.0.1:1'\n[cluster]\nmaxConcurrentTasks = 77\n[cluster.workflow]\nstepTimeout = '5m'\n[raft]\nheartbeat = '50ms'";
        let file = Layer::of_toml(file, "orc.toml").expect("the file is valid");
        let environment = environment(&[
            ("ORC_LISTEN", "127.0.0.1:2"),
            ("ORC_NODE_ID", "8"),
            ("ORC_CLUSTER_STATE_MAX_VERSIONS", "3"),
            ("ORC_ADDR", "http://elsewhere"),
        ]);
        let config = configured(vec![file, environment, flags(&PLAIN)]);
        assert_eq!((config.node_id.0, config.listen.port()), (1, 2));
        assert_eq!((config.cluster.runs_active_max, config.cluster.tasks_running_max), (50, 77));
        assert_eq!((config.cluster.step_timeout, config.cluster.versions_max), (Duration::from_secs(300), 3));
        assert_eq!((config.raft.heartbeat.as_millis(), config.cluster.health_interval.as_secs()), (50, 15));
    }

    #[test]
    fn presets_change_the_documented_defaults() {
        let of = |preset| configured(vec![flags(&PLAIN), flags(&[("preset", preset)])]);
        let shown = |config: ServerConfig| {
            let cluster = config.cluster;
            let switches = (cluster.switches.recovery, cluster.switches.backups);
            (cluster.runs_active_max, cluster.tasks_running_max, cluster.health_interval.as_secs(), switches)
        };
        assert_eq!(shown(of("development")), (10, 50, 60, (false, false)));
        assert_eq!(shown(of("production")), (50, 200, 15, (true, true)));
        assert_eq!(shown(of("testing")), (5, 10, 30, (true, false)));
        let temporary = configured(vec![flags(&[("node-id", "1"), ("preset", "testing")])]);
        assert!(temporary.ephemeral);
    }

    #[test]
    fn join_accepts_a_list_of_peer_addresses() {
        let join = |value: Value| {
            let mut layer = flags(&[("node-id", "2"), ("data-dir", "d")]);
            layer.set("join", value, "--join");
            configured(vec![layer]).start
        };
        let both = Start::Join(vec!["127.0.0.1:7520".to_owned(), "orc-2:7520".to_owned()]);
        assert_eq!(join(json!("127.0.0.1:7520,orc-2:7520")), both);
        assert_eq!(join(json!(["127.0.0.1:7520", "orc-2:7520"])), both);
        assert_eq!(configured(vec![flags(&PLAIN[..2])]).start, Start::Existing);
        let far = [("node-id", "2"), ("data-dir", "d"), ("join", "10.0.0.1:7520")];
        check_errors(vec![flags(&far)], &["at which 10.0.0.1:7520 cannot reach this node"]);
    }

    #[test]
    fn a_wildcard_listen_address_requires_advertise() {
        let wildcard = [("listen", "0.0.0.0:7420"), ("peer-listen", ":7520")];
        check_errors(
            vec![flags(&PLAIN), flags(&wildcard)],
            &["listen is 0.0.0.0:7420", "peer-listen is 0.0.0.0:7520"],
        );
        let config = configured(vec![flags(&PLAIN), flags(&wildcard), flags(&[("advertise", "orc-1")])]);
        assert_eq!(
            (config.advertise_http.as_str(), config.advertise_peer.as_str()),
            ("orc-1:7420", "orc-1:7520")
        );
    }

    #[test]
    fn advertise_takes_only_a_host_and_puts_ipv6_in_brackets() {
        let layers = |host| vec![flags(&PLAIN), flags(&[("advertise", host)])];
        for (host, address) in
            [("::1", "[::1]:7420"), ("[::1]", "[::1]:7420"), ("orc_1.lan.", "orc_1.lan.:7420")]
        {
            assert_eq!(configured(layers(host)).advertise_http, address);
        }
        for host in ["127.0.0.1:7420", "[::1]:7420", "orc-1:7420", "http://orc-1", "no such host", "[orc-1]"]
        {
            check_errors(layers(host), &["write only the host"]);
        }
    }

    #[test]
    fn a_listen_address_may_have_a_host_name() {
        // The mixed case ensures that the name goes through the system's resolver.
        let config = configured(vec![flags(&PLAIN), flags(&[("listen", "LocalHost:7421")])]);
        assert_eq!(config.listen.to_string(), "127.0.0.1:7421");
    }

    #[test]
    fn a_public_url_is_checked_and_its_host_is_accepted() {
        let layers = |url| vec![flags(&PLAIN), environment(&[("ORC_PUBLIC_URL", url), ("ORC_OTHER", "1")])];
        let config = configured(layers("https://Orc.example.com:8443/orc"));
        assert_eq!(config.browsers.hosts, Some(vec!["orc.example.com".to_owned()]));
        check_errors(layers("orc.example.com"), &["ORC_PUBLIC_URL: `orc.example.com` is not a URL such as"]);
    }

    #[test]
    fn host_names_are_checked_on_loopback_or_if_hosts_is_set() {
        let hosts = |pairs: &[(&str, &str)]| configured(vec![flags(&PLAIN), flags(pairs)]).browsers.hosts;
        assert_eq!(hosts(&[]), Some(Vec::new()));
        assert_eq!(hosts(&[("listen", "[::1]:7420")]), Some(Vec::new()));
        assert_eq!(hosts(&[("advertise", "Orc-1"), ("hosts", "")]), Some(vec!["orc-1".to_owned()]));
        let public = [("listen", "0.0.0.0:7420"), ("advertise", "orc-1")];
        assert_eq!(hosts(&public), None);
        let both = Some(vec!["orc.example.com".to_owned(), "orc-1".to_owned()]);
        assert_eq!(hosts(&[public[0], public[1], ("hosts", "orc.example.com.")]), both);
    }

    #[test]
    fn origins_and_hosts_are_read_from_files_variables_and_flags() {
        let file = "browser-origins = ['http://localhost:5173/', 'https://ci.example.com:443']";
        let file = Layer::of_toml(file, "orc.toml").expect("the file is valid");
        let variables =
            environment(&[("ORC_HOSTS", "a.example.com, b.example.com"), ("ORC_BROWSER_ORIGINS", "")]);
        let config = configured(vec![file.clone(), flags(&PLAIN)]);
        assert_eq!(config.browsers.origins, ["http://localhost:5173", "https://ci.example.com"]);
        let config = configured(vec![file, variables, flags(&PLAIN)]);
        let hosts = ["a.example.com", "b.example.com"].map(str::to_owned).to_vec();
        assert_eq!(config.browsers.origins.len(), 2, "an empty variable is ignored");
        assert_eq!(config.browsers.hosts, Some(hosts));
        let wrong = flags(&[("hosts", "https://a.example.com,b:1"), ("browser-origins", "*,null")]);
        check_errors(
            vec![flags(&PLAIN), wrong],
            &[
                "--hosts: `https://a.example.com` is not a host name without port",
                "--hosts: `b:1` is not",
                "--browser-origins: `*` is not an origin such as http://localhost:5173",
                "--browser-origins: `null` is not",
            ],
        );
    }

    #[test]
    fn disk_limits_must_be_ordered_and_can_be_off() {
        let wrong = [("disk.low-percent", "2"), ("disk.low-bytes", "little")];
        check_errors(
            vec![flags(&PLAIN), flags(&wrong)],
            &["--disk.low-bytes: must be a size", "low-percent (2) must not be below full-percent (3)"],
        );
        let off = [("disk.low-percent", "0"), ("disk.low-bytes", "0"), ("disk.full-percent", "0")];
        let config = configured(vec![flags(&PLAIN), flags(&off)]);
        assert_eq!(
            config.disk,
            DiskLimits { low_percent: Some(0), low_bytes: Some(0), out_percent: Some(0) }
        );
    }

    #[test]
    fn the_memory_limit_depends_on_the_machine_unless_it_is_set() {
        check_errors(
            vec![flags(&PLAIN), flags(&[("memory.max", "1MiB")])],
            &["--memory.max: must be a size from 128MiB"],
        );
        let most = |layers| configured(layers).memory_max;
        assert_eq!(most(vec![flags(&PLAIN), flags(&[("memory.max", "2GiB")])]), 2 << 30);
        assert_eq!(most(vec![flags(&PLAIN)]), default_memory_max());
    }

    #[test]
    fn all_errors_are_reported_together() {
        check_errors(vec![Layer::default()], &["node-id is not set", "data-dir is not set"]);
        let wrong = flags(&[
            ("node-id", "0"),
            ("data-dir", "d"),
            ("listen", "here"),
            ("preset", "prod"),
            ("bootstrap", "true"),
            ("join", "nowhere"),
            ("limits.body", "big"),
            ("raft.heartbeat", "1s"),
            ("log.format", "xml"),
            ("task-logs.bytes-per-run", "1KiB"),
            ("events.count", "9"),
            ("events.age", "1ms"),
        ]);
        check_errors(
            vec![wrong],
            &[
                "--node-id: must be a whole number",
                "--listen: `here` is not an address",
                "--preset: `prod` is none of development, production, testing",
                "--join: `nowhere` is not a member's peer address",
                "bootstrap and join exclude each other",
                "--limits.body: must be a size",
                "raft: heartbeat",
                "--log.format: `xml` is none of",
                "--task-logs.bytes-per-run: must be a size from 256KiB to 1GiB",
                "--events.count: must be a whole number",
                "--events.age: must be at least 60 s",
            ],
        );
        let cluster = Layer::of_toml("[cluster]\nmaxConcurentTasks = 1", "orc.toml")
            .expect("the names in [cluster] are checked later");
        check_errors(
            vec![flags(&PLAIN), cluster],
            &["cluster.maxConcurentTasks: unknown setting, did you mean"],
        );
    }

    #[test]
    fn unknown_names_in_a_file_are_refused() {
        let errors = Layer::of_toml("nodeid = 1\n[raft]\nhartbeat = 1", "orc.toml")
            .expect_err("both names are unknown")
            .0;
        assert_eq!(
            errors,
            [
                "orc.toml: unknown setting `nodeid`, did you mean `node-id`?",
                "orc.toml: unknown setting `raft.hartbeat`, did you mean `raft.heartbeat`?",
            ]
        );
        assert!(Layer::of_toml("a = = 1", "orc.toml").expect_err("not TOML").0[0].starts_with("orc.toml: "));
        assert!(Layer::default().set_pair("cluster.maxConcurrentTasks=5").is_ok());
        assert!(
            Layer::default().set_pair("raft.heartbeet=5").expect_err("unknown").contains("raft.heartbeat")
        );
    }

    #[test]
    fn settings_for_access_must_fit_together() {
        let check =
            |pairs: &[(&str, &str)], error| check_errors(vec![flags(&PLAIN), environment(pairs)], &[error]);
        check(&[("ORC_ACCESS", "off")], "none of open, observe, on");
        check(&[("ORC_ACCESS", "on"), ("ORC_RULES", "3")], "version 4");
        check(&[("ORC_INVITE", "orcj_short")], "ORC_INVITE: this is not a complete invitation");
        check(&[("ORC_TLS_CERT", "a.pem")], "set both");
        check(&[("ORC_TLS", "off"), ("ORC_TLS_CERT", "a.pem"), ("ORC_TLS_KEY", "b.pem")], "tls is off");
        check(&[("ORC_TLS_NAMES", "orc.test,::1,orc.test:443")], "`orc.test:443` is not");
    }

    #[test]
    fn every_setting_has_a_row_in_the_reference() {
        let page = include_str!("../../../docs/reference/settings.md");
        let tables = KEYS.iter().filter(|key| key.contains('.')).filter_map(|key| key.split('.').next());
        let tables: Vec<&str> = tables.collect();
        let own = KEYS.iter().filter(|key| !tables.contains(*key)).map(|key| (*key).to_owned());
        let of_cluster = orc_services::settings::CLUSTER_SETTINGS.iter().map(|setting| setting.path());
        let missing: Vec<String> =
            own.chain(of_cluster).filter(|key| !page.contains(&format!("`{key}`"))).collect();
        assert_eq!(missing, [""; 0], "docs/reference/settings.md");
    }
}

//! The validated configuration of a server. Validation reports all errors at once.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use orc_domain::{ClusterConfig, NodeId, Rules};
use orc_raft::store::EventsKept;
use serde_json::Value;
use uuid::Uuid;

use super::{ConfigErrors, Layers, Preset, reader::Reader};
use orc_cli::logging::LogFormat;
use orc_gateway::health::{RoomLimits, default_memory_max};
use orc_gateway::settings::{Browsers, merge_cluster_config};
use orc_gateway::task_logs::LogLimits;

#[derive(Debug, Clone, PartialEq)]
pub struct ServerConfig {
    pub node_id: NodeId,
    pub data_dir: PathBuf,
    /// The data folder is temporary and is deleted when the server stops.
    pub ephemeral: bool,
    /// Address of the HTTP server.
    pub listen: SocketAddr,
    /// The address on which this node listens for other nodes.
    pub peer_listen: SocketAddr,
    /// `host:port` at which clients reach this node.
    pub advertise_http: String,
    /// `host:port` at which other nodes reach this node.
    pub advertise_peer: String,
    pub start: Start,
    /// Initial settings of a cluster that this node bootstraps.
    pub cluster: ClusterConfig,
    /// The newest version of the rules that this node supports. If the node bootstraps a cluster, the cluster
    /// starts with this version.
    pub rules: Rules,
    pub limits: Limits,
    pub raft: RaftTimings,
    pub snapshot: SnapshotPolicy,
    pub log_format: LogFormat,
    /// Warnings about settings that have no effect.
    pub notes: Vec<String>,
    /// Limits for stored task logs.
    pub task_logs: LogLimits,
    /// Retention of events.
    pub events: EventsKept,
    /// Two thresholds of free disk space. Below the first, the node rejects new work. Below the second, it
    /// stops.
    pub disk: RoomLimits,
    /// The node rejects new work while it uses more than this many bytes of memory.
    pub memory_max: u64,
    /// A file of `NAME=value` lines.
    pub secrets_file: Option<PathBuf>,
    /// Controls which web pages may call this node.
    pub browsers: Browsers,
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
    /// Time in which all headers of a request must arrive.
    pub header_timeout: Duration,
    /// Time in which the body of a request must arrive.
    pub body_timeout: Duration,
    /// The connection is closed if a client stops reading a response for this long.
    pub write_timeout: Duration,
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

/// When snapshots are taken and the Raft log is truncated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// The number of log entries between two snapshots.
    pub every_entries: u64,
    /// How many older log entries are kept after a snapshot. They let a slow follower catch up without
    /// downloading the snapshot.
    pub keep_entries: u64,
}

impl ServerConfig {
    pub fn of_layers(layers: &Layers) -> Result<ServerConfig, ConfigErrors> {
        let mut reader = Reader { layers, errors: Vec::new() };
        let preset =
            reader.word("preset", &Preset::ALL.map(|(word, _)| word)).and_then(|word| Preset::of(&word));
        let preset = preset.unwrap_or_default();
        let node_id = reader.number("node-id", (1, u64::from(u32::MAX)));
        if node_id.is_none() && layers.get("node-id").is_none() {
            reader.errors.push("node-id is not set: give each node its own number, --node-id 1".to_owned());
        }
        let (data_dir, ephemeral) = reader.data_dir(preset);
        let listen = reader.address("listen", ([127, 0, 0, 1], 7420).into());
        let peer_listen = reader.address("peer-listen", ([127, 0, 0, 1], 7520).into());
        let advertise = reader.text("advertise");
        let advertise_http = reader.advertised(advertise.as_deref(), listen, "listen");
        let advertise_peer = reader.advertised(advertise.as_deref(), peer_listen, "peer-listen");
        let browsers = reader.browsers(listen, advertise.as_deref());
        let start = reader.start();
        reader.check_advertised_address(&start, &advertise_peer);
        let (limits, raft, snapshot) = (reader.limits(), reader.raft(), reader.snapshot());
        let (task_logs, events, disk) = (reader.task_logs(), reader.events(), reader.disk());
        let memory_max = reader.size("memory.max", default_memory_max(), ("128MiB", "1024GiB"));
        let log_format = match reader.word("log.format", &["text", "json"]).as_deref() {
            Some("json") => LogFormat::Json,
            Some(_) | None => LogFormat::Text,
        };
        let (cluster, notes) = reader.cluster(preset);
        let rules = reader.number("rules", (0, u64::from(Rules::LATEST.number())));
        let secrets_file = reader.text("secrets-file").map(PathBuf::from);
        if !reader.errors.is_empty() {
            return Err(ConfigErrors(reader.errors));
        }
        Ok(ServerConfig {
            node_id: NodeId(node_id.unwrap_or(1)),
            data_dir,
            ephemeral,
            listen,
            peer_listen,
            advertise_http,
            advertise_peer,
            start,
            cluster,
            rules: rules
                .and_then(|number| Rules::numbered(u32::try_from(number).ok()?))
                .unwrap_or(Rules::LATEST),
            limits,
            raft,
            snapshot,
            log_format,
            notes,
            task_logs,
            events,
            disk,
            memory_max,
            secrets_file,
            browsers,
        })
    }
}

impl Reader<'_> {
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
        let is_here =
            |address: &str| address.parse::<SocketAddr>().ok().map(|address| address.ip().is_loopback());
        let Start::Join(members) = start else { return };
        let far = members.iter().find(|member| is_here(member) == Some(false));
        if let Some(far) = far.filter(|_| is_here(advertised) == Some(true)) {
            self.errors.push(format!(
                "peer-listen is {advertised}, at which {far} cannot reach this node: name an address of this machine"
            ));
        }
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

    fn start(&mut self) -> Start {
        let bootstrap = match self.layers.get("bootstrap") {
            None => false,
            Some((Value::Bool(on), _)) => *on,
            Some((value, origin)) => {
                self.errors.push(format!("{origin}: must be true or false, not {value}"));
                false
            }
        };
        let join = self.join();
        match (bootstrap, join.is_empty()) {
            (true, false) => {
                self.errors.push(
                    "bootstrap and join exclude each other: one node founds the cluster, the others join it"
                        .to_owned(),
                );
                Start::Bootstrap
            }
            (true, true) => Start::Bootstrap,
            (false, false) => Start::Join(join),
            (false, true) => Start::Existing,
        }
    }

    fn join(&mut self) -> Vec<String> {
        let texts = self.texts("join");
        let origin = self.layers.get("join").map_or("join", |(_, origin)| origin);
        for text in &texts {
            let port = text
                .rsplit_once(':')
                .filter(|(host, _)| !host.is_empty())
                .map(|(_, port)| port.parse::<u16>());
            if !matches!(port, Some(Ok(_))) {
                self.errors.push(format!(
                    "{origin}: `{text}` is not a member's peer address such as 127.0.0.1:7520"
                ));
            }
        }
        texts
    }

    fn limits(&mut self) -> Limits {
        let connections = self.number("limits.connections", (1, 1_000_000)).unwrap_or(1_024);
        // By default, one address may use half of all connections. This is enough for a reverse proxy, yet a
        // flood from one address cannot lock out other clients.
        let per_peer = self.number("limits.connections-per-peer", (1, connections));
        let per_peer = per_peer.unwrap_or(connections.div_ceil(2));
        let body = self.size("limits.body", 1 << 20, ("1KiB", "1GiB"));
        Limits {
            connections: usize::try_from(connections).unwrap_or(usize::MAX),
            connections_per_peer: usize::try_from(per_peer).unwrap_or(usize::MAX),
            body: usize::try_from(body).unwrap_or(usize::MAX),
            header_timeout: self.duration("limits.header-timeout", Duration::from_secs(5)),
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

    fn snapshot(&mut self) -> SnapshotPolicy {
        SnapshotPolicy {
            every_entries: self.number("snapshot.every-entries", (10, 100_000_000)).unwrap_or(20_000),
            keep_entries: self.number("snapshot.keep-entries", (0, 100_000_000)).unwrap_or(10_000),
        }
    }

    fn task_logs(&mut self) -> LogLimits {
        let default = LogLimits::default();
        LogLimits {
            owner_bytes: self.size("task-logs.bytes-per-run", default.owner_bytes, ("256KiB", "1GiB")),
            total_bytes: self.size("task-logs.bytes", default.total_bytes, ("1MiB", "1024GiB")),
            age_max: self.duration("task-logs.age", default.age_max),
        }
    }

    fn events(&mut self) -> EventsKept {
        let default = EventsKept::default();
        EventsKept {
            count: self.number("events.count", (1_000, 1_000_000_000)).unwrap_or(default.count),
            age: self.duration_from("events.age", Duration::from_secs(60), default.age),
        }
    }

    fn disk(&mut self) -> RoomLimits {
        let default = RoomLimits::default();
        let limits = RoomLimits {
            low_percent: self.number("disk.low-percent", (0, 90)).unwrap_or(default.low_percent),
            low_bytes: self.size("disk.low-bytes", default.low_bytes, ("0", "1024GiB")),
            out_percent: self.number("disk.full-percent", (0, 50)).unwrap_or(default.out_percent),
        };
        if limits.low_percent < limits.out_percent {
            self.errors.push(format!(
                "disk: low-percent ({}) must not be below full-percent ({})",
                limits.low_percent, limits.out_percent
            ));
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

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;

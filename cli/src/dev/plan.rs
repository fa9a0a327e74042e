//! Assigns ports and folders to the nodes. The ports are stored with the data, because cluster members
//! remember each other's addresses.

use std::{
    net::TcpListener,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::{Access, DevError, DevOptions};

/// Distance from a node's HTTP port to its peer port.
const PEER_OFFSET: u16 = 100;
/// How many further ports are tried after the requested port.
const PORTS_TRIED: u16 = 90;
const FILE: &str = "dev.json";

#[derive(Debug)]
pub(crate) struct Plan {
    /// Ordered by node number.
    pub(crate) nodes: Vec<NodePlan>,
    /// The folder that contains the data and logs of all nodes.
    pub(super) folder: PathBuf,
    /// Notes for the startup banner. Each describes how the plan differs from the requested options.
    pub(super) notes: Vec<String>,
    temporary: bool,
    is_new: bool,
}

/// The ports and files of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodePlan {
    /// The number of the node, starting at 1.
    pub(crate) number: u16,
    /// The HTTP port on the loopback interface.
    pub(super) http_port: u16,
    /// The peer port on the loopback interface.
    pub(super) peer_port: u16,
    pub(super) data_dir: PathBuf,
    pub(crate) log_file: PathBuf,
}

/// The content of `dev.json` in the data folder.
#[derive(Debug, Serialize, Deserialize)]
struct StoredPorts {
    /// HTTP and peer port of each node.
    ports: Vec<(u16, u16)>,
}

/// Returns `$XDG_DATA_HOME/orc/dev`, which defaults to `~/.local/share/orc/dev`.
pub fn default_data_dir() -> PathBuf {
    let data = std::env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".local/share"));
    data.or_else(home).unwrap_or_else(std::env::temp_dir).join("orc/dev")
}

/// The number of nodes of the cluster in a data folder. [`Plan::make`] reports a folder that cannot be read.
pub(super) fn stored_node_count(folder: &Path) -> Option<u16> {
    let stored = read_ports(folder).ok().flatten()?;
    u16::try_from(stored.ports.len()).ok().filter(|count| *count > 0)
}

impl NodePlan {
    /// The URL of the node, such as `http://127.0.0.1:7420`.
    pub(crate) fn http_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.http_port)
    }

    /// The peer address of the node, such as `127.0.0.1:7520`.
    pub(super) fn peer_address(&self) -> String {
        format!("127.0.0.1:{}", self.peer_port)
    }
}

impl Plan {
    /// Creates the data folder and assigns the ports. Existing nodes keep their stored ports.
    pub(crate) fn make(options: &DevOptions) -> Result<Plan, DevError> {
        let temporary = options.data_dir.is_none();
        let folder = options
            .data_dir
            .clone()
            .unwrap_or_else(|| std::env::temp_dir().join(format!("orc-dev-{}", std::process::id())));
        if temporary {
            // The name of a temporary folder contains the process id. An earlier process with the same id may
            // have been killed and left its folder behind.
            std::fs::remove_dir_all(&folder).ok();
        }
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder)
            .map_err(|source| DevError::Folder { path: folder.clone(), source })?;
        let stored = read_ports(&folder)?;
        let mut notes = Vec::new();
        let ports = match &stored {
            Some(stored) => known_ports(stored, options, &folder, &mut notes)?,
            None => Vec::new(),
        };
        let ports = more_ports(ports, options, &mut notes)?;
        write_ports(&folder, &StoredPorts { ports: ports.clone() })?;
        let nodes = ports
            .into_iter()
            .zip(1..)
            .map(|((http_port, peer_port), number)| NodePlan {
                number,
                http_port,
                peer_port,
                data_dir: folder.join(format!("node-{number}")),
                log_file: folder.join(format!("node-{number}.log")),
            })
            .collect();
        Ok(Plan { nodes, folder, notes, temporary, is_new: stored.is_none() })
    }

    /// The command-line flags of a node. The first node bootstraps the cluster; the others join through any
    /// of their peers.
    pub(crate) fn flags(&self, node: &NodePlan, options: &DevOptions) -> Vec<String> {
        let data_dir = node.data_dir.display().to_string();
        let listen = format!("127.0.0.1:{}", node.http_port);
        let peer_listen = node.peer_address();
        let number = node.number.to_string();
        let pairs = [
            ("--node-id", number),
            ("--data-dir", data_dir),
            ("--listen", listen),
            ("--peer-listen", peer_listen),
        ];
        let mut flags = vec!["server".to_owned(), "--exit-with-stdin".to_owned()];
        flags.extend(pairs.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]));
        if node.number == 1 {
            flags.push("--bootstrap".to_owned());
        } else {
            let others =
                self.nodes.iter().filter(|other| other.number != node.number).map(NodePlan::peer_address);
            flags.extend(["--join".to_owned(), others.collect::<Vec<_>>().join(",")]);
        }
        if self.is_new && options.access == Some(Access::On) {
            flags.extend(["--access", "on"].map(str::to_owned));
        }
        if self.temporary && self.nodes.len() == 1 {
            flags.push("--movable-clock".to_owned());
        }
        flags.extend(options.server_flags.iter().cloned());
        flags
    }

    pub(crate) fn urls(&self, with_tls: bool) -> Vec<String> {
        let scheme = if with_tls { "https" } else { "http" };
        self.nodes.iter().map(|node| format!("{scheme}://127.0.0.1:{}", node.http_port)).collect()
    }

    /// Removes the data folder if it is temporary.
    pub(super) fn clean_up(&self) {
        if self.temporary {
            // If the removal fails, the operating system will eventually clean up the temporary folder.
            orc_executors::remove_tree(&self.folder).ok();
        }
    }

    pub(super) fn is_persistent(&self) -> bool {
        !self.temporary
    }
}

/// Returns the ports of an existing cluster. Fails if a port is in use, or if the cluster has more nodes than
/// `--nodes` specifies.
fn known_ports(
    stored: &StoredPorts,
    options: &DevOptions,
    folder: &Path,
    notes: &mut Vec<String>,
) -> Result<Vec<(u16, u16)>, DevError> {
    let known = stored.ports.len();
    if usize::from(options.nodes) < known {
        return Err(DevError::Plan(format!(
            "{} holds a cluster of {known} nodes: start it with --nodes {known}, or use --ephemeral or another --data-dir",
            folder.display()
        )));
    }
    for port in stored.ports.iter().flat_map(|(http, peer)| [*http, *peer]) {
        if !is_free(port) {
            return Err(DevError::Plan(format!(
                "port {port} is busy, and the cluster in {} has it: is it running already? Otherwise use --ephemeral or another --data-dir",
                folder.display()
            )));
        }
    }
    if stored.ports.first().is_some_and(|(http, _)| *http != options.port) {
        notes.push(format!("the cluster in {} keeps its ports", folder.display()));
    }
    Ok(stored.ports.clone())
}

/// Adds free ports until every node has an HTTP port and a peer port. The search starts at `--port`.
fn more_ports(
    mut ports: Vec<(u16, u16)>,
    options: &DevOptions,
    notes: &mut Vec<String>,
) -> Result<Vec<(u16, u16)>, DevError> {
    let last = options.port.saturating_add(PORTS_TRIED);
    for port in options.port..=last {
        if ports.len() >= usize::from(options.nodes) {
            return Ok(ports);
        }
        let peer = port.saturating_add(PEER_OFFSET);
        if ports.iter().any(|(http, _)| *http == port) {
            continue;
        }
        match [port, peer].into_iter().find(|port| !is_free(*port)) {
            Some(busy) => notes.push(format!("port {busy} is busy, the next free one is taken")),
            None => ports.push((port, peer)),
        }
    }
    if ports.len() >= usize::from(options.nodes) {
        return Ok(ports);
    }
    Err(DevError::Plan(format!(
        "too few free ports from {} to {last}: choose others with --port",
        options.port
    )))
}

fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}

fn read_ports(folder: &Path) -> Result<Option<StoredPorts>, DevError> {
    let path = folder.join(FILE);
    let text = match std::fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(DevError::Folder { path, source }),
    };
    let stored = serde_json::from_str(&text);
    stored.map(Some).map_err(|error| DevError::Plan(format!("{} cannot be read: {error}", path.display())))
}

fn write_ports(folder: &Path, stored: &StoredPorts) -> Result<(), DevError> {
    let path = folder.join(FILE);
    let text = serde_json::to_string(stored).map_err(|error| DevError::Plan(error.to_string()))?;
    std::fs::write(&path, text).map_err(|source| DevError::Folder { path, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(nodes: u16, port: u16, data_dir: PathBuf) -> DevOptions {
        DevOptions {
            nodes,
            port,
            data_dir: Some(data_dir),
            workdir: None,
            worker_slots: 0,
            server_flags: Vec::new(),
            restart_delay: std::time::Duration::from_secs(1),
            verbose: false,
            access: None,
        }
    }

    fn folder(name: &str) -> PathBuf {
        let folder = std::env::temp_dir().join(format!("orc-plan-{}-{name}", std::process::id()));
        std::fs::remove_dir_all(&folder).ok();
        folder
    }

    #[test]
    fn busy_ports_are_skipped_and_stored_ports_are_reused() {
        let folder = folder("ports");
        let busy = TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
        let port = busy.local_addr().expect("an address").port().min(64_000);
        let plan = Plan::make(&options(2, port, folder.clone())).expect("there are free ports");
        assert!(
            plan.nodes.iter().all(|node| node.http_port > port && node.peer_port == node.http_port + 100)
        );
        assert!(plan.notes[0].contains(&format!("port {port} is busy")), "{:?}", plan.notes);
        let first = &plan.flags(&plan.nodes[0], &options(2, port, folder.clone()));
        assert!(first.contains(&"--bootstrap".to_owned()));
        let second = &plan.flags(&plan.nodes[1], &options(2, port, folder.clone()));
        assert!(second.contains(&plan.nodes[0].peer_address()), "{second:?}");

        let again = Plan::make(&options(3, port, folder.clone())).expect("a cluster can grow by one node");
        assert_eq!(again.nodes[..2], plan.nodes[..2]);
        assert_eq!([stored_node_count(&folder), stored_node_count(&folder.join("new"))], [Some(3), None]);
        let fewer = Plan::make(&options(1, port, folder.clone())).expect_err("two nodes would be missing");
        assert!(fewer.to_string().contains("--nodes 3"), "{fewer}");
        std::fs::remove_dir_all(folder).expect("the folder existed");
    }
}

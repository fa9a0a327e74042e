//! The flags of `orc server`. The `node` package implements the command.

use std::{fmt, path::PathBuf};

use clap::Args;

/// Runs one node of a cluster. Every setting can also come from a file (--config) or from the environment:
/// --node-id from ORC_NODE_ID, raft.heartbeat from ORC_RAFT_HEARTBEAT. Flags override variables, which
/// override the file.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  orc server --node-id 1 --data-dir /var/lib/orc --listen 10.0.0.1:7420 --peer-listen 10.0.0.1:7520 --bootstrap --access on\n  orc server --node-id 2 --data-dir /var/lib/orc --listen 10.0.0.2:7420 --peer-listen 10.0.0.2:7520 --join 10.0.0.1:7520 --invite orcj_…\n  orc server --config orc.toml --set raft.heartbeat=200ms --set cluster.maxConcurrentTasks=200"
)]
pub struct ServerArgs {
    /// This node's number, which is permanent and unique in the cluster
    #[arg(long)]
    pub node_id: Option<String>,
    /// Folder for the node's data
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Address for HTTP requests [default: 127.0.0.1:7420]
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<String>,
    /// Address for requests from other nodes [default: 127.0.0.1:7520]
    #[arg(long, value_name = "ADDRESS")]
    pub peer_listen: Option<String>,
    /// Host name or IP address, without a port, at which clients and other nodes reach this node [default:
    /// the listen address]
    #[arg(long, value_name = "HOST")]
    pub advertise: Option<String>,
    /// Host names that requests may use, besides the node's addresses and localhost [default: any name,
    /// unless the node listens on loopback]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub hosts: Vec<String>,
    /// Additional web origins that may call the node, such as http://localhost:5173
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',')]
    pub browser_origins: Vec<String>,
    /// Address in links to the dashboard, such as the URL of a proxy [default: this node's address]
    #[arg(long, value_name = "URL")]
    pub public_url: Option<String>,
    /// Creates a new cluster; ignored if the data folder already belongs to a cluster
    #[arg(long)]
    pub bootstrap: bool,
    /// Number of nodes in --join, which then names all nodes. They create a cluster once all of them are empty, choose
    /// their own ids, and replace a dead member at their address
    #[arg(long, value_name = "N", conflicts_with = "bootstrap")]
    pub bootstrap_expect: Option<String>,
    /// Joins a cluster through the peer address of any member. A node that is already a member uses the
    /// addresses to find nodes that have moved, and stops if they belong to another cluster
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', conflicts_with = "bootstrap")]
    pub join: Vec<String>,
    /// Access mode of a new cluster: open, observe or on. An existing cluster keeps its mode [default: open]
    #[arg(long, value_name = "MODE")]
    pub access: Option<String>,
    /// File with the cluster key [default: cluster.pem in the data folder]
    #[arg(long, value_name = "FILE")]
    pub cluster_key: Option<PathBuf>,
    /// Invitation from `orc cluster invite`, with which a joining node gets the cluster key. ORC_INVITE keeps
    /// it out of the process list
    #[arg(long, value_name = "INVITATION")]
    pub invite: Option<String>,
    /// Configuration file in TOML format; - is stdin
    #[arg(long, env = "ORC_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Preset of settings: development, production or testing
    #[arg(long)]
    pub preset: Option<String>,
    /// Log format: text or json
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<String>,
    /// File with secrets as NAME=value lines (- is stdin); ORC_SECRET_* variables override the file
    #[arg(long, value_name = "FILE")]
    pub secrets_file: Option<String>,
    /// Sets any setting of the configuration file
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Checks the given settings and prints them as a commented configuration file, instead of starting the
    /// node
    #[arg(long)]
    pub print_config: bool,
    /// Stops when stdin is closed, so that the node exits with its parent process
    #[arg(long, hide = true)]
    pub exit_with_stdin: bool,
    /// Lets tests move the time forward
    #[arg(long, hide = true)]
    pub movable_clock: bool,
}

/// Leaves out the flags that can hold an invitation.
impl fmt::Debug for ServerArgs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ServerArgs").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}

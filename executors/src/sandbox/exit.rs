//! The one exit of a sandbox: a Unix socket that leads to the worker's proxy.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use orc_client::{TaskCtx, TaskError};
use reqwest::Url;
use tokio::net::UnixListener;

use crate::place::no_folder;
use crate::process::{Folder, Program, without_password};
use crate::proxy::{self, Exits, Network, Proxy};

pub(crate) struct Exit {
    proxy: Proxy,
    ports: String,
    /// The sandbox cannot write here, unlike in the folder of its attempt.
    folder: Folder,
}

impl Exit {
    /// Starts the proxy, and adds the variables that lead `program` to it.
    pub(crate) fn open(
        ctx: &TaskCtx,
        network: &Network,
        exits: Exits,
        program: &mut Program,
    ) -> Result<Self, TaskError> {
        let nodes = ctx.client().filter(|_| exits.cluster).map(|client| client.nodes().to_vec());
        let routes = Routes::to(&nodes.unwrap_or_default());
        if exits.cluster {
            program.env.push(("ORC_ADDR".into(), routes.addresses.join(",").into()));
        }
        program.env.extend(proxy::variables());
        if !exits.hosts.is_empty() {
            proxy::configure_runtimes(&mut program.env);
        }
        let folder = Folder::new()?;
        let listener = listen(folder.path(), &routes.names).map_err(no_folder)?;
        Ok(Self { proxy: Proxy::start(ctx, network, exits, listener)?, ports: routes.ports, folder })
    }

    /// The argument `PORTS` of `init.pl`.
    pub(super) fn ports(&self) -> &str {
        &self.ports
    }

    /// Each file of the exit, with its path in the sandbox.
    pub(crate) fn files(&self) -> [(PathBuf, &'static Path); 2] {
        [("exit", "/run/orc/exit"), ("hosts", "/etc/hosts")]
            .map(|(name, target)| (self.folder.path().join(name), Path::new(target)))
    }

    pub(crate) async fn close(self) {
        self.proxy.close().await;
    }
}

fn listen(folder: &Path, names: &str) -> io::Result<UnixListener> {
    fs::set_permissions(folder, Permissions::from_mode(0o700))?;
    fs::write(folder.join("hosts"), format!("127.0.0.1 localhost{names}\n::1 localhost\n"))?;
    // The path of a socket has at most 107 bytes, which a long `TMPDIR` would exceed.
    let opened = File::open(folder)?;
    let listener = UnixListener::bind(format!("/proc/self/fd/{}/exit", opened.as_raw_fd()))?;
    // A container may run as another user.
    for name in ["hosts", "exit"] {
        fs::set_permissions(folder.join(name), Permissions::from_mode(0o666))?;
    }
    Ok(listener)
}

/// The clients of the cluster ignore proxy variables, so each node gets a local port in the sandbox.
struct Routes {
    ports: String,
    addresses: Vec<String>,
    /// A node keeps its name, because its certificate may be valid for no other.
    names: String,
}

impl Routes {
    fn to(nodes: &[String]) -> Self {
        let mut routes = Self { ports: proxy::PORT.to_string(), addresses: Vec::new(), names: String::new() };
        let urls = nodes.iter().filter_map(|node| Url::parse(&without_password(node)).ok());
        for (url, local) in urls.zip(proxy::PORT + 1..) {
            let Some((host, port)) = url.host_str().zip(url.port_or_known_default()) else { continue };
            let (name, path) = (url.domain().unwrap_or("localhost"), url.path().trim_end_matches('/'));
            routes.ports += &format!(" {local}={host}:{port}");
            routes.names += &format!(" {name}");
            routes.addresses.push(format!("{}://{name}:{local}{path}", url.scheme()));
        }
        routes
    }
}

//! A proxy between workers and nodes that holds marked files in the middle of their transfer.

use anyhow::Result;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::watch,
    task::JoinSet,
};

/// How much of a marked file passes before the rest is held.
const PASSED_BYTES: usize = 512 * 1024;

#[derive(Default)]
struct Gate {
    is_open: bool,
    held: usize,
}

pub(super) struct Proxy {
    /// One address for each node.
    pub(super) urls: Vec<String>,
    gate: watch::Sender<Gate>,
    listeners: JoinSet<()>,
}

impl Proxy {
    pub(super) async fn start(nodes: &[String]) -> Result<Self> {
        let mut proxy = Self { urls: Vec::new(), gate: watch::Sender::default(), listeners: JoinSet::new() };
        for node in nodes {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            proxy.urls.push(format!("http://{}", listener.local_addr()?));
            let (node, gate) = (node.trim_start_matches("http://").to_owned(), proxy.gate.clone());
            proxy.listeners.spawn(async move {
                while let Ok((worker, _)) = listener.accept().await {
                    tokio::spawn(connect(worker, node.clone(), gate.clone()));
                }
            });
        }
        Ok(proxy)
    }

    /// How many transfers have been held.
    pub(super) fn held(&self) -> usize {
        self.gate.borrow().held
    }

    pub(super) fn open(&self) {
        self.gate.send_modify(|gate| gate.is_open = true);
    }
}

async fn connect(mut worker: TcpStream, node: String, gate: watch::Sender<Gate>) -> Result<()> {
    let mut node = TcpStream::connect(node).await?;
    let ((from_worker, to_worker), (from_node, to_node)) = (worker.split(), node.split());
    tokio::select! {
        ended = copy(from_worker, to_node, b"up\nup\nup\n", &gate) => ended,
        ended = copy(from_node, to_worker, b"down\ndown\ndown\n", &gate) => ended,
    }
}

async fn copy(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    mark: &[u8],
    gate: &watch::Sender<Gate>,
) -> Result<()> {
    let (mut chunk, mut marked) = (vec![0; 16 * 1024], 0);
    while let count @ 1.. = from.read(&mut chunk).await? {
        to.write_all(&chunk[..count]).await?;
        if marked < PASSED_BYTES && chunk[..count].windows(mark.len()).any(|window| window == mark) {
            marked += count;
            if marked >= PASSED_BYTES {
                gate.send_modify(|gate| gate.held += 1);
                gate.subscribe().wait_for(|gate| gate.is_open).await?;
            }
        }
    }
    Ok(())
}

//! The worker's side of the protocol in `launcher.c`. A script can imitate its launcher, so all input has limits.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use orc_client::TaskError;
use orc_client::wire::container::Container;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Mutex as AsyncMutex, RwLock};
use tokio::time::{Instant, sleep, timeout};

use super::Volume;

/// `launcher.c` has the same two limits.
const REQUEST_BYTES_MAX: usize = 2 << 20;
const ENTRIES_MAX: usize = 1 << 16;
const GREETING_BYTES_MAX: u32 = 2 << 20;
const GREETING_WITHIN: Duration = Duration::from_secs(10);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);

/// The socket for one container.
pub(super) struct Launcher {
    /// The name of the container in the pod.
    pub(super) name: String,
    pub(super) setting: Container,
    listener: UnixListener,
    /// The time of the container's latest start, and the number of its starts.
    starts: Mutex<([u8; 16], u32)>,
    /// Each running program holds this for reading, and a restart for writing.
    pub(super) usage: RwLock<()>,
    /// When the latest finished pull of the image began. Held during a pull, so that other steps can wait for it.
    pub(super) pulled_at: AsyncMutex<Option<Instant>>,
}

/// An unused connection from a running container.
pub(super) struct Connection {
    stream: UnixStream,
    /// The variables of the container.
    pub(super) env: BTreeMap<String, String>,
    pub(super) uid: u32,
    /// 1 for the container's first start.
    pub(super) start: u32,
}

/// A program to start.
#[derive(Default)]
pub(super) struct Request {
    pub(super) argv: Vec<String>,
    pub(super) env: BTreeMap<String, String>,
    pub(super) folder: Option<String>,
    pub(super) merges_streams: bool,
}

impl Launcher {
    pub(super) fn listen(volume: &Volume, name: &str, setting: &Container) -> io::Result<Self> {
        let listener = volume.listen(name)?;
        let (starts, usage, pulled_at) = Default::default();
        Ok(Self { name: name.to_owned(), setting: setting.clone(), listener, starts, usage, pulled_at })
    }

    /// Waits until the container runs.
    pub(super) async fn accept(&self) -> Connection {
        loop {
            match self.try_accept().await {
                Ok(connection) => return connection,
                Err(error) => tracing::debug!(container = self.name, %error, "a connection is unusable"),
            }
            sleep(PAUSE_AFTER_ERROR).await;
        }
    }

    async fn try_accept(&self) -> io::Result<Connection> {
        let (mut stream, _) = self.listener.accept().await?;
        let greeting = timeout(GREETING_WITHIN, read_greeting(&mut stream)).await??;
        let (started_at, variables) = greeting.split_first_chunk().ok_or(ErrorKind::InvalidData)?;
        let start = self.count_start(*started_at);
        // The connection of a container that has ended stays in the queue. Tokio may not have seen its end yet.
        if rustix::io::read(&stream, &mut [0]) != Err(rustix::io::Errno::AGAIN) {
            return Err(ErrorKind::ConnectionAborted.into());
        }
        let variables = String::from_utf8_lossy(variables);
        let pairs = variables.split('\0').filter_map(|variable| variable.split_once('='));
        let env = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let uid = stream.peer_cred()?.uid();
        Ok(Connection { uid, stream, env, start })
    }

    fn count_start(&self, started_at: [u8; 16]) -> u32 {
        let mut starts = self.starts.lock().unwrap_or_else(PoisonError::into_inner);
        if starts.0 != started_at {
            *starts = (started_at, starts.1.saturating_add(1));
        }
        starts.1
    }

    /// How many starts of the container the worker has seen.
    pub(super) fn start_count(&self) -> u32 {
        self.starts.lock().unwrap_or_else(PoisonError::into_inner).1
    }

    /// Whether the container still runs since its start of this number. The first connection may be older than the question.
    pub(super) async fn has_survived(&self, start: u32, limit: Duration) -> bool {
        let reconnected = async {
            drop(self.accept().await);
            self.accept().await.start
        };
        timeout(limit, reconnected).await == Ok(start)
    }
}

async fn read_greeting(stream: &mut UnixStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).await?;
    let mut greeting = vec![0; u32::from_ne_bytes(length).min(GREETING_BYTES_MAX) as usize];
    stream.read_exact(&mut greeting).await?;
    Ok(greeting)
}

impl Connection {
    /// Starts a program, and returns its session. If the container has just ended, that session ends at once.
    pub(super) async fn start(mut self, request: &Request) -> Result<UnixStream, TaskError> {
        self.stream.write_all(&request.encode()?).await.ok();
        Ok(self.stream)
    }

    /// Ends the container. The next connection is from its next start.
    pub(super) async fn restart_container(mut self) {
        self.stream.write_all(&0_u32.to_ne_bytes()).await.ok();
    }
}

impl Request {
    fn encode(&self) -> Result<Vec<u8>, TaskError> {
        let mut entries = Vec::from_iter(self.argv.iter().map(|word| format!("a{word}")));
        entries.extend(self.env.iter().map(|(name, value)| format!("e{name}={value}")));
        entries.extend(self.folder.iter().map(|folder| format!("d{folder}")));
        entries.extend(self.merges_streams.then(|| "m".to_owned()));
        let body = entries.join("\0") + "\0";
        let is_valid = body.len() <= REQUEST_BYTES_MAX
            && entries.len() <= ENTRIES_MAX
            && entries.iter().all(|entry| !entry.contains('\0'));
        let length = u32::try_from(body.len()).ok().filter(|_| is_valid).ok_or_else(|| {
            let message = "the variables and arguments have a zero byte, or are longer than a program takes: give \
                           such values to a `run` step by `with`, its script reads them in the file $ORC_INPUT";
            TaskError::permanent("SPAWN_FAILED", message)
        })?;
        Ok([&length.to_ne_bytes(), body.as_bytes()].concat())
    }
}

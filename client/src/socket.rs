//! Opens WebSockets to nodes.

use std::io::ErrorKind;
use std::time::Duration;

use reqwest::Url;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::{self, http::Response};
use tokio_tungstenite::{WebSocketStream, client_async};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason why a WebSocket could not be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    #[error("the node cannot be reached: {0}")]
    Io(#[from] std::io::Error),
    #[error("the WebSocket failed: {0}")]
    Socket(Box<tungstenite::Error>),
    #[error("the node did not answer in time")]
    Silent,
}

impl OpenError {
    /// The node's HTTP answer, if the node refused the upgrade.
    pub(crate) fn answer(&self) -> Option<&Response<Option<Vec<u8>>>> {
        match self {
            Self::Socket(error) => match &**error {
                tungstenite::Error::Http(response) => Some(response),
                _ => None,
            },
            Self::Io(_) | Self::Silent => None,
        }
    }

    /// Whether the connection was refused, or the host name is unknown.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Self::Io(error) if is_refused(error))
    }
}

/// Whether an I/O error means that the connection was refused or that the host name is unknown.
pub(crate) fn is_refused(error: &std::io::Error) -> bool {
    // An error without an OS error code is either a failed DNS lookup or a timeout.
    let unknown_name = error.raw_os_error().is_none() && error.kind() != ErrorKind::TimedOut;
    error.kind() == ErrorKind::ConnectionRefused || unknown_name
}

/// Connects to the node at the URL `base` and upgrades the connection at `path`.
pub(crate) async fn open(base: &str, path: &str) -> Result<WebSocketStream<TcpStream>, OpenError> {
    let url = Url::parse(base).map_err(std::io::Error::other)?;
    let (host, port) = (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or(80));
    let connect = TcpStream::connect(format!("{host}:{port}"));
    let stream = timeout(CONNECT_TIMEOUT, connect).await.map_err(|_| OpenError::Silent)??;
    stream.set_nodelay(true)?;
    let upgrade = client_async(format!("ws://{host}:{port}{path}"), stream);
    match timeout(UPGRADE_TIMEOUT, upgrade).await {
        Ok(Ok((socket, _))) => Ok(socket),
        Ok(Err(error)) => Err(OpenError::Socket(Box::new(error))),
        Err(_) => Err(OpenError::Silent),
    }
}

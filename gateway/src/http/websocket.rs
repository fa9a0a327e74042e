//! Upgrades a connection to a WebSocket. warp checks the request, but cannot set the size of the read buffer.

use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        handshake::derive_accept_key,
        protocol::{Role, WebSocketConfig},
    },
};
use warp::{
    Filter, Rejection,
    http::{HeaderValue, StatusCode, header},
    reply::Response,
};

pub use tokio_tungstenite::tungstenite::{Error, Message};

use crate::http::{problem::Refusal, reply::Reply};

/// The buffer is filled with zeros before each read. The default of 128 KiB would flush the processor's cache.
const READ_BUFFER_BYTES: usize = 16 << 10;

pub type WebSocket = WebSocketStream<TokioIo<Upgraded>>;

/// A valid request for a WebSocket.
pub struct Upgrade {
    connection: OnUpgrade,
    key: HeaderValue,
}

impl Upgrade {
    pub fn filter() -> impl Filter<Extract = (Upgrade,), Error = Rejection> + Clone {
        let parts = warp::ext::get::<OnUpgrade>().and(warp::header::value("sec-websocket-key"));
        parts.and(warp::ws()).map(|connection, key, _checked| Upgrade { connection, key })
    }

    /// Fails if the call did not request an upgrade. The hint `otherwise` suggests an alternative.
    pub fn required(upgrade: Option<Upgrade>, otherwise: &str) -> Result<Upgrade, Refusal> {
        upgrade.ok_or_else(|| {
            let refusal = Refusal::bad_request("this is a WebSocket: ask for an upgrade").status(426);
            refusal.header(header::UPGRADE, "websocket").hint(otherwise)
        })
    }

    /// Returns the reply that accepts the upgrade. Once it is sent, `serve` runs in a task of its own.
    pub fn accept<F: Future<Output = ()> + Send>(
        self,
        message_bytes_max: usize,
        serve: impl FnOnce(WebSocket) -> F + Send + 'static,
    ) -> Reply {
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .max_frame_size(Some(message_bytes_max))
            .max_message_size(Some(message_bytes_max));
        let Upgrade { connection, key } = self;
        tokio::spawn(async move {
            // An error means that the client has disconnected.
            if let Ok(connection) = connection.await {
                serve(WebSocket::from_raw_socket(TokioIo::new(connection), Role::Server, Some(config)).await)
                    .await;
            }
        });
        let mut response = Response::default();
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        Reply::ready(response)
            .header(header::CONNECTION, "upgrade")
            .header(header::UPGRADE, "websocket")
            .header(header::SEC_WEBSOCKET_ACCEPT, &derive_accept_key(key.as_bytes()))
    }
}

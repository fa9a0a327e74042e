//! Serves HTTP and HTTPS on one port. The first byte of a connection tells them apart.

use std::{io, time::Duration};

use orc_runtime::{
    net::TcpStream,
    tls::{Acceptor, Stream, starts_with_tls},
};

use crate::http::write_timeout::WriteTimeout;

#[derive(Debug, Clone)]
pub enum Encryption {
    /// The node has no certificate.
    Unavailable,
    /// A proxy terminates TLS, so other machines may use plain HTTP in every access mode.
    Off,
    Offered(Acceptor),
}

impl Encryption {
    pub fn is_offered(&self) -> bool {
        matches!(self, Encryption::Offered(_))
    }

    /// Completes the handshake if the client begins one. The caller must limit the time.
    pub(super) async fn negotiate(
        &self,
        mut stream: TcpStream,
        write_timeout: Duration,
    ) -> io::Result<Stream<WriteTimeout<TcpStream>>> {
        let _ = stream.set_nodelay(true);
        if let Encryption::Offered(acceptor) = self
            && starts_with_tls(&mut stream).await?
        {
            // The state of a handshake is large, and plain connections should not pay for it.
            return Box::pin(acceptor.accept(WriteTimeout::new(stream, write_timeout))).await;
        }
        Ok(Stream::Plain(WriteTimeout::new(stream, write_timeout)))
    }
}

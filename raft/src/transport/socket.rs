//! Opens TCP connections and splits them into a reader and a writer. To add TLS, wrap the stream in these two
//! functions.

use std::{io, time::Duration};

use orc_runtime::net::{OwnedReadHalf, OwnedWriteHalf, TcpStream, watch};
use tokio::{io::BufReader, time::timeout};

const READ_BUFFER: usize = 64 << 10;

pub type Reader = BufReader<OwnedReadHalf>;
pub type Writer = OwnedWriteHalf;

/// `address` is `host:port`.
pub async fn connect(address: &str, time_limit: Duration) -> io::Result<(Reader, Writer)> {
    let stream =
        timeout(time_limit, TcpStream::connect(address)).await.map_err(|_| io::ErrorKind::TimedOut)??;
    split(stream)
}

/// Sets the socket options and splits the stream.
pub fn split(stream: TcpStream) -> io::Result<(Reader, Writer)> {
    stream.set_nodelay(true)?;
    watch(&stream)?;
    let (reader, writer) = stream.into_split();
    Ok((BufReader::with_capacity(READ_BUFFER, reader), writer))
}

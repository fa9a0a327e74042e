//! The TCP types that a node uses, which are either real or simulated.

use std::{net::SocketAddr, time::Duration};

#[cfg(not(feature = "simulation"))]
pub use tokio::net::{
    TcpListener, TcpStream,
    tcp::{OwnedReadHalf, OwnedWriteHalf},
};
#[cfg(feature = "simulation")]
pub use turmoil::net::{
    TcpListener, TcpStream,
    tcp::{OwnedReadHalf, OwnedWriteHalf},
};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to the first address of `host:port` that accepts. The lookup and each address get `time_limit`.
pub async fn connect(address: &str, time_limit: Duration) -> std::io::Result<TcpStream> {
    if cfg!(feature = "simulation") {
        return tokio::time::timeout(time_limit, TcpStream::connect(address)).await?;
    }
    let mut last = std::io::Error::other("the name has no address");
    for one in lookup(address, time_limit).await? {
        match tokio::time::timeout(time_limit, TcpStream::connect(one)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => last = error,
            Err(elapsed) => last = elapsed.into(),
        }
    }
    Err(last)
}

/// Replaces each name that stands for several machines by their addresses. One address for IPv4 and one for
/// IPv6 count as one machine. An unknown name stays, so that the attempt to connect reports it.
pub async fn machines(addresses: &[String]) -> Vec<String> {
    if cfg!(feature = "simulation") {
        return addresses.to_vec();
    }
    let lookups: Vec<_> = addresses.iter().map(|address| lookup(address, LOOKUP_TIMEOUT)).collect();
    let answers = futures::future::join_all(lookups).await;
    let mut machines = Vec::new();
    for (address, found) in addresses.iter().zip(answers) {
        let mut found = found.unwrap_or_default();
        found.sort();
        found.dedup();
        match found.windows(2).any(|pair| pair[0].is_ipv4() == pair[1].is_ipv4()) {
            true => machines.extend(found.iter().map(SocketAddr::to_string)),
            false => machines.push(address.clone()),
        }
    }
    machines
}

async fn lookup(address: &str, time_limit: Duration) -> std::io::Result<Vec<SocketAddr>> {
    Ok(tokio::time::timeout(time_limit, tokio::net::lookup_host(address.to_owned())).await??.collect())
}

/// Listens at an address. `unsent_max` is the approximate size of the system's send buffer for each accepted
/// connection.
#[cfg(not(feature = "simulation"))]
pub async fn listen(address: std::net::SocketAddr, unsent_max: u32) -> std::io::Result<TcpListener> {
    /// The maximum number of connections that wait to be accepted. After a failover, all workers arrive at once.
    const WAITING_MAX: u32 = 8192;
    let socket = match address {
        std::net::SocketAddr::V4(_) => tokio::net::TcpSocket::new_v4()?,
        std::net::SocketAddr::V6(_) => tokio::net::TcpSocket::new_v6()?,
    };
    // Set `SO_REUSEADDR`, as `TcpListener::bind` does. Accepted connections inherit this option and the send
    // buffer size.
    socket.set_reuseaddr(true)?;
    socket.set_send_buffer_size(unsent_max)?;
    socket.bind(address)?;
    socket.listen(WAITING_MAX)
}

/// Listens at an address. Simulated connections have no send buffer limit.
#[cfg(feature = "simulation")]
pub async fn listen(address: std::net::SocketAddr, _unsent_max: u32) -> std::io::Result<TcpListener> {
    TcpListener::bind(address).await
}

/// Replaces the port 0 of a `host:port` by the port that the system has chosen.
pub fn with_bound_port(address: &str, bound: SocketAddr) -> String {
    address.strip_suffix(":0").map_or_else(|| address.to_owned(), |host| format!("{host}:{}", bound.port()))
}

/// Enables keepalive, so that the system closes an idle connection whose peer has vanished.
#[cfg(not(feature = "simulation"))]
pub fn watch(stream: &TcpStream) -> std::io::Result<()> {
    let every = socket2::TcpKeepalive::new().with_time(Duration::from_secs(15));
    socket2::SockRef::from(stream)
        .set_tcp_keepalive(&every.with_interval(Duration::from_secs(5)).with_retries(3))
}

/// Simulated connections need no keepalive, because they close when their host stops.
#[cfg(feature = "simulation")]
pub fn watch(_stream: &TcpStream) -> std::io::Result<()> {
    Ok(())
}

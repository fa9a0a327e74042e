//! Tunnels and plain HTTP to the hosts that a step lists.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use hyper::Uri;
use hyper::client::conn::http1;
use hyper::header::{HOST, HeaderValue};
use hyper_util::rt::TokioIo;
use orc_client::wire::codes;
use orc_client::{TaskCtx, TaskError};
use orc_internal::hosts::HostPattern;
use reqwest::{Body, Url};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::{Exits, Network, Refusal, Request, Response, Server, Slot, remove_connection_headers};

/// The time limit for each address of a host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Answers `CONNECT`.
pub(super) async fn tunnel(server: &Server, request: Request, slot: Slot) -> Result<Response, Refusal> {
    let uri = request.uri().clone();
    let mut outside =
        server.hosts.connect(uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(443)).await?;
    server.spawn(async move {
        if let Ok(inside) = hyper::upgrade::on(request).await {
            tokio::io::copy_bidirectional(&mut TokioIo::new(inside), &mut outside).await.ok();
        }
        drop(slot);
    });
    Ok(Response::default())
}

/// Passes on a request for an `http://` address. The program follows redirects itself, so each is checked.
pub(super) async fn forward(server: &Server, mut request: Request) -> Result<Response, Refusal> {
    let uri = request.uri().clone();
    let host = uri.host().unwrap_or_default();
    if uri.scheme_str() != Some("http") {
        return Err(Refusal::forbidden(host, "the program must use CONNECT for anything but plain HTTP"));
    }
    let outside = server.hosts.connect(host, uri.port_u16().unwrap_or(80)).await?;
    let broken = |error: hyper::Error| Refusal::unreachable(host, &error);
    let (mut sender, connection) = http1::handshake(TokioIo::new(outside)).await.map_err(broken)?;
    server.spawn(async move {
        connection.await.ok();
    });
    remove_connection_headers(request.headers_mut());
    // The program's own header could select another site on the same server.
    let site = uri.port_u16().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    request.headers_mut().insert(HOST, HeaderValue::from_str(&site).expect("a listed host is plain text"));
    *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    let mut response = sender.send_request(request).await.map_err(broken)?;
    remove_connection_headers(response.headers_mut());
    Ok(response.map(Body::wrap))
}

/// The hosts that one program may reach.
pub(super) struct Hosts {
    listed: Vec<HostPattern>,
    /// The operator's consent to private addresses. `None` for a fork, which never has it.
    private: Option<Vec<HostPattern>>,
    nodes: Vec<HostPattern>,
}

impl Hosts {
    pub(super) fn new(ctx: &TaskCtx, network: &Network, exits: &Exits) -> Result<Self, TaskError> {
        let listed = exits.hosts.iter().map(|host| {
            host.parse::<HostPattern>().map_err(|error| {
                TaskError::permanent(codes::INVALID_PAYLOAD, format!("`sandbox.hosts` has `{host}`: {error}"))
            })
        });
        let nodes = ctx.client().filter(|_| exits.cluster).into_iter().flat_map(|client| client.nodes());
        let nodes = nodes.filter_map(|node| {
            let url = Url::parse(node).ok()?;
            format!("{}:{}", url.host_str()?, url.port_or_known_default()?).parse::<HostPattern>().ok()
        });
        let is_fork = ctx.setup().is_some_and(|setup| {
            let is_of_agent = setup.step.get("sandbox").is_some_and(|sandbox| sandbox["ofAgent"] == true);
            setup.step.contains_key("confined") && !is_of_agent
        });
        Ok(Self {
            listed: listed.collect::<Result<_, _>>()?,
            private: (!is_fork).then(|| network.private_hosts.clone()),
            nodes: nodes.collect(),
        })
    }

    /// Looks up only listed names, because a query could carry data out. It connects to the addresses that
    /// it has checked, because a second lookup could return others.
    async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, Refusal> {
        let target = format!("{host}:{port}");
        let is_in = |list: &[HostPattern]| list.iter().any(|entry| entry.matches(host, port));
        if !is_in(&self.listed) && !is_in(&self.nodes) {
            return Err(Refusal::forbidden(&target, "add it to `sandbox.hosts` if the step needs it"));
        }
        let found =
            lookup_host(target.clone()).await.map_err(|error| Refusal::unreachable(&target, &error))?;
        let addresses: Vec<SocketAddr> = found.collect();
        let has_consent = is_in(&self.nodes) || self.private.as_deref().is_some_and(is_in);
        if !has_consent && addresses.iter().any(|address| is_private(address.ip()) || is_own(*address)) {
            let why = match self.private {
                Some(_) => {
                    format!("it has a private address, so the worker needs --allow-private-host {target}")
                }
                None => "it has a private address, which the pull request of a fork cannot reach".to_owned(),
            };
            return Err(Refusal::forbidden(&target, &why));
        }
        let mut failure = io::Error::other("it has no address");
        for address in addresses {
            match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
                Ok(Ok(stream)) => {
                    stream.set_nodelay(true).ok();
                    return Ok(stream);
                }
                Ok(Err(error)) => failure = error,
                Err(elapsed) => failure = elapsed.into(),
            }
        }
        Err(Refusal::unreachable(&target, &failure))
    }
}

/// Whether an address lies outside the public internet.
fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            let is_reserved = matches!(
                address.octets(),
                [0 | 224..=255, ..] | [100, 64..=127, ..] | [192, 0, 0, _] | [198, 18 | 19, ..]
            );
            // Azure serves the configuration of a machine at a public address.
            let is_platform = address.octets() == [168, 63, 129, 16];
            is_reserved
                || is_platform
                || address.is_private()
                || address.is_loopback()
                || address.is_link_local()
        }
        IpAddr::V6(address) => match address.segments() {
            // NAT64 and 6to4 lead to the IPv4 address that they contain.
            [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] => {
                is_private(Ipv4Addr::from((u32::from(high) << 16) | u32::from(low)).into())
            }
            [first, second, ..] => !(0x2000..0x4000).contains(&first) || (first, second) == (0x2001, 0),
        },
    }
}

/// Whether this machine has the address. Connecting a UDP socket selects a route and sends nothing.
fn is_own(address: SocketAddr) -> bool {
    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" });
    let source = socket.and_then(|socket| socket.connect(address).and_then(|()| socket.local_addr()));
    source.is_ok_and(|source| source.ip() == address.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_address_is_recognized_in_every_form() {
        let private = "0.0.0.0 127.0.0.2 10.0.0.1 172.31.0.1 192.168.0.1 169.254.0.1 100.64.0.1 224.0.0.1 :: ::1 \
                       fd00::1 fe80::1 ::ffff:10.0.0.1 64:ff9b::10.0.0.1 2002:7f00:1::";
        let public = "203.0.113.1 2001:db8::1 ::ffff:203.0.113.1 64:ff9b::203.0.113.1";
        for (addresses, expected) in [(private, true), (public, false)] {
            for address in addresses.split(' ') {
                assert_eq!(is_private(address.parse().unwrap()), expected, "{address}");
            }
        }
    }
}

//! Trusted proxies: their networks, and the client address that they report.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use warp::http::HeaderMap;

/// A range of IP addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Network(IpNet);

impl Network {
    /// Parses one address (`10.0.0.7`) or a network (`10.0.0.0/8`, `fd00::/8`).
    pub fn parse(text: &str) -> Option<Network> {
        let given = text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()).ok()?;
        let address = given.addr().to_canonical();
        let mapping_bits = if address == given.addr() { 0 } else { 96 };
        IpNet::new(address, given.prefix_len().saturating_sub(mapping_bits)).ok().map(Network)
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

/// The last address in `X-Forwarded-For` that is not a trusted proxy. Each proxy appends the address of its
/// peer. Entries before the returned address are ignored, because the client could have forged them.
pub fn forwarded_client(headers: &HeaderMap, proxies: &[Network]) -> Option<IpAddr> {
    let lines = headers.get_all("x-forwarded-for").iter().rev();
    for entry in lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')) {
        let entry = std::str::from_utf8(entry).ok()?.trim();
        let with_port = |_| entry.parse::<SocketAddr>().map(|address| address.ip());
        let address = entry.parse::<IpAddr>().or_else(with_port).ok()?;
        if !proxies.iter().any(|network| network.contains(address)) {
            return Some(address.to_canonical());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (text, inside, outside) in [
            ("10.0.0.7", "10.0.0.7", "10.0.0.6"),
            ("10.0.0.0/8", "::ffff:10.255.0.1", "11.0.0.0"),
            ("::ffff:10.1.2.3/104", "10.0.0.1", "11.0.0.0"),
            ("fd00::/8", "fdff::1", "fc00::1"),
            ("::/0", "ffff::1", "10.0.0.1"),
        ] {
            let network = Network::parse(text).expect("a network");
            let found =
                [inside, outside].map(|address| network.contains(address.parse().expect("an address")));
            assert_eq!(found, [true, false], "{text}");
        }
        for text in ["", "proxy", "10.0.0.0/33", "10.0.0.0/", "10.0.0.1:80"] {
            assert_eq!(Network::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_client_cannot_choose_its_forwarded_address() {
        let proxies = [Network::parse("10.0.0.0/8").expect("a network")];
        for (lines, client) in [
            ("192.0.2.1", "192.0.2.1"),
            ("192.0.2.9, 192.0.2.1:4711, 10.0.0.2", "192.0.2.1"),
            ("192.0.2.9|ä, [2001:db8::1]:80|10.0.0.2", "2001:db8::1"),
            ("192.0.2.9, unknown", "none"),
            ("10.0.0.2", "none"),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines.split('|') {
                headers.append("x-forwarded-for", line.as_bytes().try_into().expect("a value"));
            }
            assert_eq!(forwarded_client(&headers, &proxies), client.parse().ok(), "{lines}");
        }
    }
}

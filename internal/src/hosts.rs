//! The entries of a list of hosts, as in `sandbox.hosts` and `orc worker --allow-private-host`.

use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

const NAME_BYTES_MAX: usize = 253;
/// The ports of an entry that names none.
const DEFAULT_PORTS: [u16; 2] = [80, 443];

/// `NAME`, `*.NAME` or an IP address, each with an optional `:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPattern {
    /// In lower case. It begins with a dot if the entry has a wildcard.
    host: String,
    port: Option<u16>,
}

/// A text that is not a [`HostPattern`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidHost;

impl HostPattern {
    /// Whether the entry covers `port` on `host`. An IPv6 address may have brackets.
    #[must_use]
    pub fn matches(&self, host: &str, port: u16) -> bool {
        let is_host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => self.host.parse() == Ok(address),
            Err(_) if self.host.starts_with('.') => {
                is_name(host) && host.to_ascii_lowercase().ends_with(&self.host)
            }
            Err(_) => host.eq_ignore_ascii_case(&self.host),
        };
        is_host && self.port.map_or(DEFAULT_PORTS.contains(&port), |own| own == port)
    }
}

impl FromStr for HostPattern {
    type Err = InvalidHost;

    fn from_str(text: &str) -> Result<Self, InvalidHost> {
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => {
                (host, Some(port.parse().ok().filter(|port| *port != 0).ok_or(InvalidHost)?))
            }
            None => (text, None),
        };
        let host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(address) if address.parse::<Ipv6Addr>().is_ok() => address,
            None if is_name(host.strip_prefix("*.").unwrap_or(host)) => host.trim_start_matches('*'),
            _ => return Err(InvalidHost),
        };
        Ok(Self { host: host.to_ascii_lowercase(), port })
    }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    text.len() <= NAME_BYTES_MAX
        && text.split('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed))
}

impl std::fmt::Display for InvalidHost {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .write_str("write a host as NAME, *.NAME or an IP address, with an optional :PORT and no scheme")
    }
}

impl std::error::Error for InvalidHost {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_covers_only_its_hosts_and_ports() {
        for (entry, host, port, expected) in [
            ("a.test", "A.test", 443, true),
            ("a.test", "a.test", 22, false),
            ("a.test", "b.a.test", 80, false),
            ("a.test:22", "a.test", 22, true),
            ("a.test:22", "a.test", 443, false),
            ("*.A.test", "c.b.a.test", 80, true),
            ("*.a.test", "a.test", 80, false),
            ("*.a.test", "ba.test", 80, false),
            ("*.a.test", "b.test/.a.test", 80, false),
            ("*.1", "127.0.0.1", 80, false),
            ("127.0.0.1:8", "127.0.0.1", 8, true),
            ("[::1]", "[0::1]", 80, true),
        ] {
            assert_eq!(entry.parse::<HostPattern>().unwrap().matches(host, port), expected, "{entry} {host}");
        }
        for entry in
            ["", "*", "*a.test", ".a.test", "https://a.test", "a.test/b", "a:0", "a:65536", "::1", "[a]"]
        {
            assert_eq!(entry.parse::<HostPattern>(), Err(InvalidHost), "{entry}");
        }
    }
}

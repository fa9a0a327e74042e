//! Describes where a request comes from, and whether the network can read it.

use std::net::{IpAddr, Ipv4Addr};

/// The client of a request. The default is an unknown machine that uses plain text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Remote {
    /// The client's address. Behind a trusted proxy, it comes from `X-Forwarded-For`.
    pub address: IpAddr,
    /// The connection to this node uses TLS.
    pub is_tls: bool,
    /// The client runs on this machine, and no trusted proxy forwarded its request.
    pub is_local: bool,
    /// The connection may be used while access is on: it uses TLS, it stays on this machine, or the setting
    /// `tls = off` leaves encryption to a proxy.
    pub is_protected: bool,
}

impl Remote {
    /// Describes a connection from `peer` to the address `own` of this node.
    pub fn new(peer: IpAddr, own: Option<IpAddr>, is_tls: bool, is_tls_off: bool) -> Remote {
        let address = peer.to_canonical();
        let is_local = address.is_loopback() || own.is_some_and(|own| own.to_canonical() == address);
        Remote { address, is_tls, is_local, is_protected: is_tls || is_local || is_tls_off }
    }

    /// Describes a request that a trusted proxy sent over this connection.
    pub fn forwarded_for(self, client: Option<IpAddr>) -> Remote {
        client.map_or(self, |address| Remote { address, is_local: false, ..self })
    }
}

impl Default for Remote {
    fn default() -> Remote {
        Remote::new(Ipv4Addr::UNSPECIFIED.into(), None, false, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_is_protected_only_on_this_machine_or_behind_a_proxy() {
        for (peer, is_tls, is_tls_off, expected) in [
            ("::ffff:127.0.0.1", false, false, (true, true)),
            ("10.0.0.1", false, false, (true, true)),
            ("10.0.0.2", false, false, (false, false)),
            ("10.0.0.2", true, false, (false, true)),
            ("10.0.0.2", false, true, (false, true)),
        ] {
            let own = "::ffff:10.0.0.1".parse().ok();
            let remote = Remote::new(peer.parse().expect("an address"), own, is_tls, is_tls_off);
            assert_eq!((remote.is_local, remote.is_protected), expected, "{peer}");
            assert!(!remote.forwarded_for("127.0.0.1".parse().ok()).is_local);
        }
        assert!(!Remote::default().is_protected);
    }
}

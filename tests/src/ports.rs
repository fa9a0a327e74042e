//! Ports for nodes whose address must be known before they start. The tests of `node` include this file too.

use std::{io, mem::ManuallyDrop, net::Ipv4Addr};

use tokio::net::TcpSocket;

/// Reserves ports of the loopback interface until this process ends. A node can listen on such a port, but
/// the kernel gives it to no other test, even while the node is down.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    let reserve = |_| {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        Ok(ManuallyDrop::new(socket).local_addr()?.port())
    };
    (0..count).map(reserve).collect()
}

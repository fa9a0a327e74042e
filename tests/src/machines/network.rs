//! Network namespaces that are connected by a common bridge. Machine number N has the address 10.77.0.N, and
//! this process has 10.77.0.254.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, ensure};

use super::{finish, run};

const BRIDGE: &str = "hub0";
/// How often a closed connection resends its data. Each network namespace has its own value; 0 is the default.
const ORPHAN_RETRIES: &str = "/proc/sys/net/ipv4/tcp_orphan_retries";

/// The bridge and the namespaces.
pub struct Network {
    /// Each process keeps one namespace alive.
    holders: Vec<Child>,
}

/// What happens to packets from one machine to another.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Filter {
    /// All packets are lost.
    Drop,
    /// Each packet is lost with this probability.
    Lose(f64),
    /// All packets are rejected, and TCP connections are reset.
    Reset,
}

impl Network {
    /// Creates the bridge and one namespace for each machine.
    pub fn new(count: u64) -> Result<Self> {
        run("ip", &["link", "set", "lo", "up"])?;
        run("ip", &["link", "add", BRIDGE, "type", "bridge"])?;
        run("ip", &["addr", "add", "10.77.0.254/24", "dev", BRIDGE])?;
        run("ip", &["link", "set", BRIDGE, "up"])?;
        std::fs::write(ORPHAN_RETRIES, "0").context(ORPHAN_RETRIES)?;
        let mut network = Network { holders: Vec::new() };
        for id in 1..=count {
            network.connect(id)?;
        }
        Ok(network)
    }

    fn connect(&mut self, id: u64) -> Result<()> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo there; exec sleep infinity"]);
        let mut holder =
            command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("starting unshare")?;
        let (mut line, output) = (String::new(), holder.stdout.take().context("stdout is piped")?);
        BufReader::new(output).read_line(&mut line)?;
        ensure!(line == "there\n", "a namespace for the network of machine {id} cannot be made");
        let pid = holder.id().to_string();
        self.holders.push(holder);
        let (cable, address) = (cable(id), format!("{}/24", Network::address(id)));
        run("ip", &["link", "add", &cable, "type", "veth", "peer", "name", "e0", "netns", &pid])?;
        run("ip", &["link", "set", &cable, "master", BRIDGE, "up"])?;
        self.inside(id, &["ip", "link", "set", "lo", "up"])?;
        self.inside(id, &["ip", "addr", "add", &address, "dev", "e0"])?;
        self.inside(id, &["ip", "link", "set", "e0", "up"])?;
        Ok(())
    }

    /// The address of a machine.
    pub fn address(id: u64) -> String {
        format!("10.77.0.{id}")
    }

    /// A command that executes a program on a machine.
    pub fn on(&self, id: u64, program: &Path) -> Result<Command> {
        let holder = self.holders.get(id as usize - 1).with_context(|| format!("no machine {id}"))?;
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", holder.id())).arg("--").arg(program);
        Ok(command)
    }

    fn inside(&self, id: u64, command: &[&str]) -> Result<String> {
        finish(self.on(id, Path::new(command[0]))?.args(&command[1..]))
    }

    /// Starts filtering the packets that machine `from` sends to machine `to`. The opposite direction is
    /// unaffected.
    pub fn filter(&self, from: u64, to: u64, filter: Filter) -> Result<()> {
        let source = Network::address(from);
        let rule = match filter {
            Filter::Drop => "-j DROP".to_owned(),
            Filter::Lose(share) => format!("-m statistic --mode random --probability {share} -j DROP"),
            Filter::Reset => "-p tcp -j REJECT --reject-with tcp-reset".to_owned(),
        };
        let command = ["iptables", "-w", "-A", "INPUT", "-s", &source];
        self.inside(to, &command.into_iter().chain(rule.split(' ')).collect::<Vec<_>>()).map(drop)
    }

    /// Drops all packets between two machines, in both directions.
    pub fn cut(&self, one: u64, other: u64) -> Result<()> {
        self.filter(one, other, Filter::Drop)?;
        self.filter(other, one, Filter::Drop)
    }

    /// Limits the rate at which a machine sends.
    pub fn slow(&self, id: u64, kilobits: u32) -> Result<()> {
        let rate = format!("{kilobits}kbit");
        let limit = ["tc", "qdisc", "add", "dev", "e0", "root", "tbf", "rate", &rate, "burst", "16kb"];
        self.inside(id, &[&limit[..], &["latency", "800ms"]].concat()).map(drop)
    }

    /// Limits the rate at which a machine receives.
    pub fn slow_towards(&self, id: u64, kilobits: u64) -> Result<()> {
        let limit =
            format!("qdisc add dev {} root tbf rate {kilobits}kbit burst 16kb latency 100ms", cable(id));
        run("tc", &limit.split(' ').collect::<Vec<_>>()).map(drop)
    }

    /// Connects a machine to the bridge, or disconnects it.
    pub fn plug(&self, id: u64, plugged: bool) -> Result<()> {
        run("ip", &["link", "set", &cable(id), if plugged { "up" } else { "down" }]).map(drop)
    }

    /// Stops closed connections from resending their data. TCP doubles the pause between its attempts, so a
    /// request that timed out during a fault can otherwise arrive half a minute later.
    pub fn drop_abandoned_requests(&self) -> Result<()> {
        let script = format!("echo 1 > {ORPHAN_RETRIES}");
        run("sh", &["-c", &script])?;
        (1..=self.holders.len() as u64).try_for_each(|id| self.inside(id, &["sh", "-c", &script]).map(drop))
    }

    /// Removes all filters and rate limits, and reconnects all machines.
    pub fn heal(&self) -> Result<()> {
        for id in 1..=self.holders.len() as u64 {
            self.plug(id, true)?;
            self.inside(id, &["iptables", "-w", "-F"])?;
            if self.inside(id, &["tc", "qdisc", "show", "dev", "e0"])?.contains("tbf") {
                self.inside(id, &["tc", "qdisc", "del", "dev", "e0", "root"])?;
            }
            if run("tc", &["qdisc", "show", "dev", &cable(id)])?.contains("tbf") {
                run("tc", &["qdisc", "del", "dev", &cable(id), "root"])?;
            }
        }
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Errors are ignored, because the network disappears anyway when this process exits.
        for (id, holder) in (1..).zip(&mut self.holders) {
            let _ = run("ip", &["link", "del", &cable(id)]);
            let _ = holder.kill();
            let _ = holder.wait();
        }
        let _ = run("ip", &["link", "del", BRIDGE]);
    }
}

fn cable(id: u64) -> String {
    format!("cable{id}")
}

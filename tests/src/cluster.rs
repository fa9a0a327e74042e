//! Starts, kills and restarts the nodes of a cluster, each as a process of its own.

use std::{path::PathBuf, process::Command, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use orc_client::{Client, ClientBuilder, wire};
use tokio::time::{Instant, sleep};

use crate::{
    leaks, login,
    machines::{FileSystem, Machines, Network, clock, copy_folder},
    ports::free_ports,
    process::{CHECKS_LEAKS, Process, TempDir, binary, is_ready},
};

#[derive(Clone, Default)]
pub struct Options {
    /// Additional arguments to pass to every `orc server` process.
    pub arguments: Vec<String>,
    /// If set, each node gets a simulated machine. The value holds two file system types and the disk size in
    /// MiB. The disks alternate between the two types. If unset, all nodes use the loopback interface.
    pub machines: Option<([FileSystem; 2], u64)>,
    /// The clocks that tests can set, separately for each node.
    pub clocks: clock::Clocks,
    /// The number of spare machines, which initially host no node.
    pub spares: u64,
    /// The program that the nodes run at first. The default is the current build.
    pub program: Option<PathBuf>,
}

impl Options {
    /// For tests that need no election. With the default timers, a busy machine that pauses the leader for half
    /// a second can cause one.
    pub fn steady_leader() -> Self {
        let arguments = ["--set=raft.election-min=5s", "--set=raft.election-max=10s"];
        Options { arguments: arguments.map(str::to_owned).to_vec(), ..Options::default() }
    }
}

struct Member {
    id: u64,
    /// The number of the node's simulated machine, if machines are used.
    machine: u64,
    http: String,
    peer: String,
    process: Option<Process>,
    /// The program that the node runs. The default is the current build.
    program: Option<PathBuf>,
    /// Whether the node bootstraps a new cluster when it starts without data. Otherwise, the node joins the
    /// existing cluster.
    bootstraps: bool,
}

impl Member {
    fn new(id: u64, host: &str, ports: &[u16]) -> Member {
        Member {
            id,
            machine: id,
            http: format!("{host}:{}", ports[0]),
            peer: format!("{host}:{}", ports[1]),
            process: None,
            program: None,
            bootstraps: id == 1,
        }
    }
}

/// The nodes of a cluster, with their workers.
pub struct Cluster {
    members: Vec<Member>,
    workers: Vec<Process>,
    options: Options,
    machines: Option<Machines>,
    folder: TempDir,
    /// The highest node id so far. Ids are never reused.
    ids_used: u64,
}

const READY_WITHIN: Duration = Duration::from_secs(30);
/// The two ports on a simulated machine: one for clients and one for other nodes.
const PORTS: [u16; 2] = [7420, 7520];

impl Cluster {
    /// Starts the nodes 1 to `count` and waits until every node is ready and has become a voter.
    pub async fn start(name: &str, count: u64, options: Options) -> Result<Self> {
        crate::turns::take(1).await;
        let mut cluster = Self::launch(name, count, options)?;
        for id in 1..=count {
            cluster.ready(id).await?;
        }
        cluster.voters(count as usize).await?;
        Ok(cluster)
    }

    /// Starts the nodes 1 to `count` without waiting.
    pub fn launch(name: &str, count: u64, options: Options) -> Result<Self> {
        let folder = TempDir::new(name)?;
        let count_all = count + options.spares;
        let machines = options
            .machines
            .map(|(file_systems, mebibytes)| Machines::new(folder.path(), count_all, file_systems, mebibytes))
            .transpose()?;
        let ports = free_ports(2 * count as usize)?;
        let member = |(id, ports): (u64, &[u16])| match &machines {
            Some(_) => Member::new(id, &Network::address(id), &PORTS),
            None => Member::new(id, "127.0.0.1", ports),
        };
        let members = (1..).zip(ports.chunks(2)).map(member).collect();
        let mut cluster =
            Cluster { members, workers: Vec::new(), options, machines, folder, ids_used: count };
        for id in 1..=count {
            cluster.set_program(id, cluster.options.program.clone())?;
            cluster.start_node(id)?;
        }
        Ok(cluster)
    }

    /// The ids of all members.
    pub fn ids(&self) -> Vec<u64> {
        self.members.iter().map(|member| member.id).collect()
    }

    /// The folder with data and logs.
    pub fn folder(&self) -> &std::path::Path {
        self.folder.path()
    }

    pub fn data(&self, id: u64) -> PathBuf {
        match self.machines.as_ref().and_then(|machines| machines.disk(self.machine(id)).ok()) {
            Some(disk) => disk.path().join("data"),
            None => self.folder.path().join(format!("data-{id}")),
        }
    }

    /// The machine of a node.
    pub fn machine(&self, id: u64) -> u64 {
        self.members.iter().find(|member| member.id == id).map_or(id, |member| member.machine)
    }

    pub fn machines(&self) -> Result<&Machines> {
        self.machines.as_ref().context("the nodes have no machines of their own")
    }

    /// The command that runs a node's program. If the node has a simulated machine, the program runs there.
    fn command(&self, id: u64) -> Result<Command> {
        let member = self.members.iter().find(|member| member.id == id);
        let program = member.and_then(|member| member.program.clone()).map_or_else(binary, Ok)?;
        let mut command = match &self.machines {
            Some(machines) => machines.network.on(self.machine(id), &program)?,
            None => Command::new(program),
        };
        if self.options.clocks != clock::Clocks::Real {
            clock::use_clock(&mut command, &self.clock(id), self.options.clocks)?;
        }
        Ok(command)
    }

    /// Sets the program that a node runs after its next start. `None` selects the current build.
    pub fn set_program(&mut self, id: u64, program: Option<PathBuf>) -> Result<()> {
        self.member(id)?.program = program;
        Ok(())
    }

    fn clock(&self, id: u64) -> PathBuf {
        self.folder.path().join(format!("clock-{}", self.machine(id)))
    }

    /// Sets a node's clocks to the real time plus `ahead` seconds.
    pub fn set_clock(&mut self, id: u64, ahead: i64) -> Result<()> {
        ensure!(clock::uses_own_clock(self.process(id)?.pid())?, "node {id} has no clock of its own");
        clock::set(&self.clock(id), ahead)
    }

    /// Adds a member on a free machine, without starting it.
    pub fn add_member(&mut self) -> Result<u64> {
        let id = self.ids_used + 1;
        let member = match &self.machines {
            Some(_) => {
                let machine = *self.free_machines().first().context("every machine has a node")?;
                Member { machine, ..Member::new(id, &Network::address(machine), &PORTS) }
            }
            None => Member::new(id, "127.0.0.1", &free_ports(2)?),
        };
        self.ids_used = id;
        self.members.push(member);
        Ok(id)
    }

    /// The simulated machines that host no node.
    pub fn free_machines(&self) -> Vec<u64> {
        let is_free = |machine: &u64| self.members.iter().all(|member| member.machine != *machine);
        (1..=self.machines.as_ref().map_or(0, Machines::count)).filter(is_free).collect()
    }

    /// Moves a stopped node with its data to a free machine, which gives the node new addresses.
    pub fn move_node(&mut self, id: u64, machine: u64) -> Result<()> {
        let before = self.data(id);
        let Member { http, peer, .. } = Member::new(id, &Network::address(machine), &PORTS);
        let member = self.member(id)?;
        (member.machine, member.http, member.peer) = (machine, http, peer);
        copy_folder(&before, &self.data(id))?;
        Ok(std::fs::remove_dir_all(before)?)
    }

    /// Kills a removed node and deletes its data.
    pub fn forget_node(&mut self, id: u64) -> Result<()> {
        if self.member(id)?.process.is_some() {
            self.kill_node(id)?;
        }
        if self.data(id).exists() {
            std::fs::remove_dir_all(self.data(id))?;
        }
        self.members.retain(|member| member.id != id);
        Ok(())
    }

    /// Deletes the data of a stopped node.
    pub fn wipe_node(&mut self, id: u64) -> Result<()> {
        self.member(id)?.bootstraps = false;
        Ok(std::fs::remove_dir_all(self.data(id))?)
    }

    /// The addresses of all simulated machines, including spares. Without machines, returns the addresses of
    /// the nodes.
    pub fn places(&self) -> Vec<String> {
        let url = |machine| format!("http://{}:{}", Network::address(machine), PORTS[0]);
        match &self.machines {
            Some(machines) => (1..=machines.count()).map(url).collect(),
            None => self.urls(),
        }
    }

    fn member(&mut self, id: u64) -> Result<&mut Member> {
        self.members.iter_mut().find(|member| member.id == id).with_context(|| format!("no node {id}"))
    }

    /// Starts a stopped node.
    pub fn start_node(&mut self, id: u64) -> Result<()> {
        self.start_node_with(id, &[])
    }

    /// Starts a stopped node with additional environment variables.
    pub fn start_node_with(&mut self, id: u64, variables: &[(&str, &str)]) -> Result<()> {
        let others = self.members.iter().filter(|member| member.id != id);
        let others: Vec<String> = others.map(|member| member.peer.clone()).collect();
        let mut command = self.command(id)?;
        command.envs(variables.iter().copied());
        command.args(["server", "--node-id", &id.to_string(), "--data-dir"]).arg(self.data(id));
        let folder = self.folder.path().to_owned();
        let more = self.options.arguments.clone();
        let member = self.member(id)?;
        command.args(["--listen", &member.http, "--peer-listen", &member.peer]);
        match member.bootstraps {
            true => command.arg("--bootstrap"),
            false => command.args(["--join", &others.join(",")]),
        };
        // Ignore the free space of the machine that runs the tests.
        command.args(
            ["disk.low-percent=0", "disk.low-bytes=0", "disk.full-percent=0"]
                .map(|text| format!("--set={text}")),
        );
        command.args(more);
        member.process = Some(Process::run(&folder, &format!("node-{id}"), &mut command)?);
        Ok(())
    }

    /// Removes a node from the cluster by using the CLI.
    pub async fn remove_node(&self, id: u64) -> Result<()> {
        let mut command = self.removal(id)?;
        let output = command.output().await?;
        ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Builds the CLI command that removes node `id`. The command contacts only the other nodes.
    pub fn removal(&self, id: u64) -> Result<tokio::process::Command> {
        let others: Vec<String> =
            self.ids().into_iter().filter(|other| *other != id).map(|other| self.url(other)).collect();
        let mut command = tokio::process::Command::new(binary()?);
        command.args(["cluster", "remove", &format!("node-{id}"), "--yes", "--timeout", "30s", "--addr"]);
        command.arg(others.join(",")).kill_on_drop(true);
        Ok(command)
    }

    /// Restarts a dead node with a new id and an empty data folder, and returns the id.
    pub fn replace_node(&mut self, id: u64) -> Result<u64> {
        self.wipe_node(id)?;
        let new = self.ids_used + 1;
        self.ids_used = new;
        let member = self.member(id)?;
        (member.id, member.process) = (new, None);
        self.start_node(new)?;
        Ok(new)
    }

    /// Kills a node with SIGKILL.
    pub fn kill_node(&mut self, id: u64) -> Result<()> {
        let mut process =
            self.member(id)?.process.take().with_context(|| format!("node {id} does not run"))?;
        process.kill()?;
        Ok(())
    }

    /// Everything that the processes of a node have printed.
    pub fn output(&self, id: u64) -> Result<String> {
        Ok(std::fs::read_to_string(self.folder.path().join(format!("node-{id}.log")))?)
    }

    /// The process ids of the running nodes.
    pub fn pids(&self) -> Vec<u32> {
        self.members.iter().filter_map(|member| member.process.as_ref().map(Process::pid)).collect()
    }

    pub fn process(&mut self, id: u64) -> Result<&mut Process> {
        self.member(id)?.process.as_mut().with_context(|| format!("node {id} does not run"))
    }

    /// The address at which a node serves clients.
    pub fn url(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.id == id);
        format!("http://{}", member.map_or("", |member| &member.http))
    }

    /// The client-facing addresses of all nodes.
    pub fn urls(&self) -> Vec<String> {
        self.members.iter().map(|member| self.url(member.id)).collect()
    }

    /// A client that uses all nodes.
    pub fn client(&self) -> Result<Client> {
        Ok(self.client_for(&self.places()).timeout(Duration::from_secs(60)).build()?)
    }

    /// A client that uses only one node.
    pub fn client_of(&self, id: u64) -> Result<Client> {
        Ok(self.client_for(&[self.url(id)]).timeout(Duration::from_secs(10)).build()?)
    }

    fn client_for(&self, urls: &[String]) -> ClientBuilder {
        let builder = Client::builder();
        login::configure(if self.sends_mark() { builder.token(leaks::token()) } else { builder }, urls)
    }

    /// Clients send no token over plain HTTP to another machine.
    fn sends_mark(&self) -> bool {
        CHECKS_LEAKS && self.machines.is_none()
    }

    /// Starts a worker process with the actions `echo`, `sleep` and `run`. Every second worker does not follow
    /// the leader, so that faults also hit sessions at followers.
    pub fn start_worker(&mut self, name: &str, slots: u32) -> Result<()> {
        let program = self.members.first().and_then(|member| member.program.clone());
        let mut command = Command::new(program.map_or_else(binary, Ok)?);
        command.args(["worker", "--allow", "echo,sleep,run", "--name", name, "--slots", &slots.to_string()]);
        if self.sends_mark() {
            command.env("ORC_TOKEN", leaks::token());
        }
        command.env("ORC_WORKER_NO_FOLLOW_LEADER", (self.workers.len() % 2 == 1).to_string());
        login::configure_worker(&mut command, &self.places());
        self.workers.push(Process::run(self.folder.path(), name, &mut command)?);
        Ok(())
    }

    pub fn worker(&self, name: &str) -> Result<&Process> {
        self.workers.iter().find(|worker| worker.name() == name).with_context(|| format!("no worker {name}"))
    }

    /// Kills a worker with SIGKILL. Fails if it had already exited.
    pub fn kill_worker(&mut self, name: &str) -> Result<()> {
        let place = self.workers.iter().position(|worker| worker.name() == name);
        let status = self.workers.remove(place.with_context(|| format!("no worker {name}"))?).kill()?;
        status.code().is_none().then_some(()).with_context(|| format!("worker {name} had ended: {status}"))
    }

    pub async fn is_ready(&self, id: u64) -> bool {
        is_ready(&self.url(id)).await
    }

    /// Waits until a node is ready.
    pub async fn ready(&mut self, id: u64) -> Result<()> {
        let url = self.url(id);
        let deadline = Instant::now() + READY_WITHIN;
        while !is_ready(&url).await {
            if let Ok(status) = self.process(id)?.ended(Duration::ZERO).await {
                bail!("node {id} ended with {status}\n{}", self.process(id)?.output());
            }
            if Instant::now() > deadline {
                bail!("node {id} is not ready after {READY_WITHIN:?}\n{}", self.process(id)?.output());
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Waits until the cluster has exactly `count` nodes and all of them are voters.
    pub async fn voters(&self, count: usize) -> Result<()> {
        let votes =
            |node: &wire::ClusterNode| matches!(node.role, wire::NodeRole::Leader | wire::NodeRole::Follower);
        let all_vote =
            |status: &wire::ClusterStatus| status.nodes.len() == count && status.nodes.iter().all(votes);
        self.until("voters", all_vote).await.map(drop)
    }

    /// Waits for a leader and returns its id.
    pub async fn leader(&self) -> Result<u64> {
        let status = self.until("a leader", |status| leader_of(status).is_some()).await?;
        leader_of(&status).context("a leader was just seen")
    }

    /// Waits until the status of the cluster meets a condition.
    pub async fn until(
        &self,
        what: &str,
        condition: impl Fn(&wire::ClusterStatus) -> bool,
    ) -> Result<wire::ClusterStatus> {
        self.until_at(&self.client()?, what, condition).await
    }

    /// Waits until the cluster status, as seen by `client`, meets a condition.
    pub async fn until_at(
        &self,
        client: &Client,
        what: &str,
        condition: impl Fn(&wire::ClusterStatus) -> bool,
    ) -> Result<wire::ClusterStatus> {
        let deadline = Instant::now() + READY_WITHIN;
        let mut last = None;
        while Instant::now() < deadline {
            match client.cluster().status().await {
                Ok(status) if condition(&status) => return Ok(status),
                other => last = Some(other),
            }
            sleep(Duration::from_millis(50)).await;
        }
        bail!("waited {READY_WITHIN:?} for {what}; last seen: {last:#?}")
    }
}

/// The id of the current leader.
pub(crate) fn leader_of(status: &wire::ClusterStatus) -> Option<u64> {
    status.leader.as_ref()?.strip_prefix("node-")?.parse().ok()
}

//! Starts and stops the load of a round. The clients stop first. The components stop when all work is done,
//! and the watchers stop when they have seen the round's final write.

use std::sync::Arc;

use anyhow::{Context, Result};
use fastrand::Rng;
use tokio::task::JoinSet;

use super::{
    harness::Harness,
    inbox, registers,
    retrying::{self, Calls},
    revocation, starts,
    timers::{self, Timers},
    watchers::Watcher,
    workers,
};

const REGISTERS: usize = 10;
/// The number of key-value clients that always use the same node.
const PINNED_CLIENTS: usize = 8;

/// The running parts of the load.
pub struct Load {
    clients: JoinSet<Result<()>>,
    retrying: JoinSet<Result<Calls>>,
    timers: JoinSet<Result<Timers>>,
    components: JoinSet<Result<()>>,
    watchers: JoinSet<Result<()>>,
}

impl Load {
    /// Starts the load.
    pub fn start(harness: &Arc<Harness>, rng: &mut Rng) -> Result<Self> {
        let (mut clients, mut retrying, mut timers) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
        let (mut components, mut watchers) = (JoinSet::new(), JoinSet::new());
        for number in 0..REGISTERS {
            let home = (number < PINNED_CLIENTS).then(|| number % harness.urls.len());
            let client = registers::Client::new(harness.clone(), format!("c{number}"), home, rng.fork())?;
            clients.spawn(client.work());
        }
        for number in 0..2 {
            clients.spawn(starts::work(harness.clone(), format!("s{number}"), rng.fork()));
            clients.spawn(inbox::send(harness.clone(), format!("m{number}"), rng.fork()));
            retrying.spawn(retrying::Client::new(harness.clone(), format!("p{number}"), rng.fork())?.work());
            let component = workers::Component::new(harness.clone(), format!("x{number}"), rng.fork())?;
            components.spawn(component.work());
        }
        for name in inbox::INBOXES {
            components.spawn(inbox::receive(harness.clone(), name, rng.fork()));
        }
        for _ in 0..4 {
            timers.spawn(timers::work(harness.clone(), rng.fork()));
        }
        for home in 0..3 {
            watchers.spawn(Watcher::new(harness.clone(), home, rng.fork())?.work());
        }
        clients.spawn(revocation::race(harness.clone(), rng.fork()));
        Ok(Load { clients, retrying, timers, components, watchers })
    }

    /// Waits for the clients, which stop when the load ends.
    pub async fn finish(&mut self) -> Result<(Calls, Timers)> {
        ended(&mut self.clients, drop).await.context("a client")?;
        let (mut calls, mut timers) = (Calls::default(), Timers::default());
        ended(&mut self.retrying, |of_one| calls.add(of_one)).await.context("a client that retries")?;
        ended(&mut self.timers, |of_one| timers.add(of_one)).await.context("a client that waits")?;
        Ok((calls, timers))
    }

    /// Waits for the components, which stop when the harness is closed.
    pub async fn components_end(&mut self) -> Result<()> {
        ended(&mut self.components, drop).await.context("a component")
    }

    /// Waits for the watchers, which stop when they have seen the round's final write.
    pub async fn watchers_end(&mut self) -> Result<()> {
        ended(&mut self.watchers, drop).await.context("a watcher")
    }
}

async fn ended<T: 'static>(set: &mut JoinSet<Result<T>>, mut each: impl FnMut(T)) -> Result<()> {
    while let Some(ended) = set.join_next().await {
        each(ended??);
    }
    Ok(())
}

//! The shared state of a round: the recording folder, the history's clock, and the load status.

use std::{
    fs::File,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use anyhow::{Context, Result};
use orc_check::{
    history::{Call, Outcome, Recorder},
    receipts::{self, Delivery},
};
use tokio::{sync::watch, time::Instant};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Running,
    Paused,
    Over,
    Closed,
}

pub struct Harness {
    folder: PathBuf,
    began: Instant,
    load: watch::Sender<Load>,
    /// True while the components' polling for tasks is paused.
    polling_paused: watch::Sender<bool>,
    history: Recorder<File>,
    receipts: receipts::Recorder<File>,
    /// All addresses at which a node may run.
    pub urls: Vec<String>,
    /// The nodes that are running at the end of the round, as indexes into `urls`.
    last: OnceLock<Vec<usize>>,
}

impl Harness {
    /// The round is recorded in `folder`.
    pub fn new(folder: &Path, urls: Vec<String>) -> Result<Arc<Self>> {
        let history = Recorder::new(File::create(folder.join("history.jsonl"))?);
        let receipts = receipts::Recorder::new(File::create(folder.join("receipts.jsonl"))?);
        let (folder, began) = (folder.to_owned(), Instant::now());
        let (load, polling_paused) = (watch::Sender::new(Load::Running), watch::Sender::new(false));
        Ok(Arc::new(Harness {
            folder,
            began,
            load,
            polling_paused,
            history,
            receipts,
            urls,
            last: OnceLock::new(),
        }))
    }

    /// Nanoseconds since the start, on the clock that the whole test shares.
    pub fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Creates a file in the recorded folder.
    pub fn file(&self, name: &str) -> Result<File> {
        Ok(File::create(self.folder.join(name))?)
    }

    /// Pauses or resumes the load. A pause takes effect between two calls.
    pub fn pause_load(&self, paused: bool) {
        self.load.send_replace(if paused { Load::Paused } else { Load::Running });
    }

    /// Pauses or resumes the components' polling for tasks.
    pub fn pause_polling(&self, polling_paused: bool) {
        self.polling_paused.send_replace(polling_paused);
    }

    /// Waits until components may poll for tasks.
    pub async fn polling_allowed(&self) {
        // Waiting cannot fail, because `self` owns the channel's sender.
        let _ = self.polling_paused.subscribe().wait_for(|polling_paused| !polling_paused).await;
    }

    /// Ends the load.
    pub fn finish(&self) {
        self.load.send_replace(Load::Over);
    }

    /// Stops the components once all work is done. `urls` lists the addresses of the remaining nodes.
    pub fn close(&self, urls: &[String]) -> Result<()> {
        let places = urls.iter().map(|url| self.place(url)).collect::<Result<Vec<usize>>>()?;
        // Setting the value cannot fail, because `close` is called only once.
        let _ = self.last.set(places);
        self.load.send_replace(Load::Closed);
        Ok(())
    }

    /// Picks a node that is running at the end of the round, and returns its index into `urls`. Consecutive
    /// values of `number` cycle through the running nodes.
    pub fn last_place(&self, number: usize) -> usize {
        let places = self.last.get().filter(|places| !places.is_empty());
        places.map_or(number % self.urls.len(), |places| places[number % places.len()])
    }

    /// Whether the load must stop.
    pub fn is_over(&self) -> bool {
        matches!(*self.load.borrow(), Load::Over | Load::Closed)
    }

    /// Whether the components must stop.
    pub fn is_closed(&self) -> bool {
        *self.load.borrow() == Load::Closed
    }

    /// Waits until the components must stop.
    pub async fn closed(&self) {
        // Waiting cannot fail, because `self` owns the channel's sender.
        let _ = self.load.subscribe().wait_for(|load| *load == Load::Closed).await;
    }

    /// Waits while the load is paused. Returns whether the load should continue.
    pub async fn should_continue(&self) -> bool {
        let mut load = self.load.subscribe();
        load.wait_for(|load| *load != Load::Paused).await.is_ok_and(|load| *load == Load::Running)
    }

    /// Returns the name of the node at `urls[place]`, as used in the recording. A replacement node at the
    /// same address inherits the name.
    pub fn node(place: usize) -> String {
        format!("node-{}", place + 1)
    }

    /// The position of an address in `urls`.
    pub fn place(&self, url: &str) -> Result<usize> {
        self.urls.iter().position(|known| known == url).with_context(|| format!("no node was ever at {url}"))
    }

    /// Records that a component received something.
    pub fn record_receipt(&self, component: &str, got: Delivery) -> Result<()> {
        Ok(self.receipts.record(component, self.now(), got)?)
    }

    /// Makes a call and records it in the history.
    pub async fn recorded(
        &self,
        process: &str,
        op: u64,
        node: &str,
        call: Call,
        asked: impl Future<Output = Outcome>,
    ) -> Result<Outcome> {
        self.history.called(process, op, self.now(), node, &call)?;
        let outcome = asked.await;
        self.history.returned(process, op, self.now(), &outcome)?;
        Ok(outcome)
    }
}

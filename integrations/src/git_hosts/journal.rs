//! The bridge's memory across restarts, in state keys below `bridge.SERVICE.NAME`.
//!
//! A record is written before its status is first sent, and the cursor passes a run only once the run has its
//! record. A crash at any point therefore repeats work, but loses none.

use std::time::Duration;

use orc_client::{
    Client, Error,
    wire::{KeysQuery, Timestamp},
};
use orc_internal::commit_status::{Shown, digest};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{commit::Service, selection::Target};

/// A closed record stops older runs whose events are read again. Nodes keep events for this long by default.
const CLOSED_KEPT: Duration = Duration::from_secs(7 * 24 * 3600);
const PAGE_SIZE: u32 = 500;

/// The last event that the bridge has handled.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) seq: u64,
    pub(super) at: Timestamp,
}

/// The newest run of a target.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Record {
    pub(super) target: Target,
    pub(super) run_id: String,
    pub(super) created_at: Timestamp,
    /// `None` if the bridge does not know what the host shows.
    pub(super) shown: Option<Shown>,
    /// Whether the run has ended and nothing is left to send.
    pub(super) is_closed: bool,
}

impl Record {
    pub(super) fn is_newer_than(&self, other: &Record) -> bool {
        (self.created_at, &self.run_id) > (other.created_at, &other.run_id)
    }
}

pub(super) struct Journal {
    client: Client,
    prefix: String,
}

impl Journal {
    pub(super) fn new(client: Client, service: Service, name: &str) -> Journal {
        Journal { client, prefix: format!("bridge.{}.{name}", service.id()) }
    }

    pub(super) async fn cursor(&self) -> Result<Option<Cursor>, Error> {
        self.get(&format!("{}.cursor", self.prefix)).await
    }

    pub(super) async fn save_cursor(&self, cursor: Cursor) -> Result<(), Error> {
        self.client.state().set(format!("{}.cursor", self.prefix), cursor).await.map(drop)
    }

    pub(super) async fn record(&self, target: &Target) -> Result<Option<Record>, Error> {
        self.get(&self.key(target)).await
    }

    pub(super) async fn save(&self, record: &Record) -> Result<(), Error> {
        let write = self.client.state().set(self.key(&record.target), record);
        if record.is_closed { write.ttl(CLOSED_KEPT) } else { write }.await.map(drop)
    }

    /// Returns the open records of one page, and the cursor of the next page.
    pub(super) async fn open_records(
        &self,
        page: Option<String>,
    ) -> Result<(Vec<Record>, Option<String>), Error> {
        let prefix = Some(format!("{}.status.", self.prefix));
        let page =
            self.client.state().list(&KeysQuery { prefix, limit: Some(PAGE_SIZE), cursor: page }).await?;
        let records = page.items.iter().filter_map(|entry| parse::<Record>(&entry.key, entry.value.get()));
        Ok((records.filter(|record| !record.is_closed).collect(), page.next_cursor))
    }

    async fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Error> {
        Ok(self.client.state().get(key).await?.and_then(|entry| parse(key, entry.value.get())))
    }

    /// The key has a digest, because names of repositories and branches have characters that keys cannot have.
    fn key(&self, Target { commit, context }: &Target) -> String {
        let reference = commit.reference.as_deref().unwrap_or_default();
        format!("{}.status.{}", self.prefix, digest(&[&commit.repository, &commit.sha, reference, context]))
    }
}

fn parse<T: DeserializeOwned>(key: &str, value: &str) -> Option<T> {
    serde_json::from_str(value).inspect_err(|error| tracing::warn!(key, %error, "ignoring a state key")).ok()
}

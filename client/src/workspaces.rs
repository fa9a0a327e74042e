//! API methods that list workspaces.

use crate::http::Call;
use crate::wire::{WorkspacePage, WorkspacesQuery, paths};
use crate::{Client, Error};

/// API methods that list workspaces. See [`Client::workspaces`].
#[derive(Clone, Debug)]
pub struct Workspaces {
    client: Client,
}

impl Client {
    /// Returns the methods that list workspaces.
    #[must_use]
    pub fn workspaces(&self) -> Workspaces {
        Workspaces { client: self.clone() }
    }
}

impl Workspaces {
    /// Reads one page of the workspaces whose folders are still needed.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, query: &WorkspacesQuery) -> Result<WorkspacePage, Error> {
        self.client.call(Call::get(paths::WORKSPACES).query(query)).await
    }

    /// Returns all workspaces that are still needed on a disk, as one page. Any other folder of that cluster
    /// may be deleted if it existed before the call.
    ///
    /// # Errors
    /// Returns an [`Error`] if a call fails, or if the pages come from different clusters.
    pub async fn on_disk(&self, disk: &str) -> Result<WorkspacePage, Error> {
        let mut query = WorkspacesQuery::default();
        (query.disk, query.limit) = (Some(disk.to_owned()), Some(500));
        let mut all = self.list(&query).await?;
        while let Some(cursor) = all.next_cursor.take() {
            query.cursor = Some(cursor);
            let page = self.list(&query).await?;
            if page.cluster_id != all.cluster_id {
                return Err(Error::Usage("two clusters answered: give the addresses of only one".to_owned()));
            }
            all.items.extend(page.items);
            all.next_cursor = page.next_cursor;
        }
        Ok(all)
    }
}

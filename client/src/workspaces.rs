//! API methods that list workspaces.

use crate::http::Call;
use crate::wire::{Page, WorkspaceView, WorkspacesQuery, paths};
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
    pub async fn list(&self, query: &WorkspacesQuery) -> Result<Page<WorkspaceView>, Error> {
        self.client.call(Call::get(paths::WORKSPACES).query(query)).await
    }

    /// Returns all workspaces that are still needed on a disk. Any other folder that existed before the call
    /// may be deleted.
    ///
    /// # Errors
    /// Returns an [`Error`] if a call fails.
    pub async fn on_disk(&self, disk: &str) -> Result<Vec<WorkspaceView>, Error> {
        let (mut query, mut all) = (WorkspacesQuery::default(), Vec::new());
        (query.disk, query.limit) = (Some(disk.to_owned()), Some(500));
        loop {
            let page = self.list(&query).await?;
            all.extend(page.items);
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                return Ok(all);
            }
        }
    }
}

//! API methods that store, find and download artifacts and caches.

mod checkout;
mod download;
mod failover;
mod hash;
mod upload;

use reqwest::Method;

pub use self::{download::ArtifactDownload, upload::Upload};
use crate::http::Call;
use crate::wire::{
    Artifact, ArtifactRef, ArtifactsQuery, Checkpoint, FileEncoding, FindCache, FindCheckpoint, Page, paths,
};
use crate::{Client, Error};

/// API methods for artifacts and caches. See [`Client::artifacts`]. Dropping a future cancels its transfer.
#[derive(Clone, Debug)]
pub struct Artifacts {
    client: Client,
}

impl Client {
    /// Returns the API methods for artifacts and caches.
    #[must_use]
    pub fn artifacts(&self) -> Artifacts {
        Artifacts { client: self.clone() }
    }
}

impl Artifacts {
    /// Prepares the download of an artifact or cache. The first read starts the transfer.
    #[must_use]
    pub fn download(&self, file: &ArtifactRef) -> ArtifactDownload {
        ArtifactDownload::new(self.client.clone(), file.clone(), None)
    }

    /// Prepares the download of a file's zstd stream. Returns `None` if the file is stored without compression.
    #[must_use]
    pub fn download_compressed(&self, file: &Artifact) -> Option<ArtifactDownload> {
        let stream = ArtifactRef::new(&file.id, file.stored_sha256.as_ref()?, file.stored_bytes?);
        Some(ArtifactDownload::new(self.client.clone(), stream, Some(FileEncoding::Zstd)))
    }

    /// Reads the description of an artifact or cache.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn get(&self, id: &str) -> Result<Artifact, Error> {
        self.client.call(Call::get(paths::fill(paths::ARTIFACT, id))).await
    }

    /// Lists all artifacts of a run, oldest first. The list includes those that a retry has taken over.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, run: &str) -> Result<Vec<Artifact>, Error> {
        self.all(&paths::fill(paths::RUN_ARTIFACTS, run), None).await
    }

    /// Lists all caches, or those of one workflow, oldest first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn caches(&self, workflow: Option<&str>) -> Result<Vec<Artifact>, Error> {
        self.all(paths::CACHES, workflow).await
    }

    /// Finds the cache with this key in the workflow of a running task. Otherwise, tries each restore key as
    /// a prefix and returns the newest match. The `name` of the result is its key.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn find_cache(
        &self,
        task: &str,
        key: &str,
        restore_keys: &[String],
    ) -> Result<Option<Artifact>, Error> {
        let mut wanted = FindCache::default();
        (wanted.key, wanted.restore_keys) = (key.to_owned(), restore_keys.to_vec());
        self.client.call(Call::post(paths::fill(paths::TASK_CACHE_FIND, task), &wanted)?).await
    }

    /// Finds the checkpoint that a running attempt continues from.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails, or if another step is using the session.
    pub async fn find_checkpoint(
        &self,
        task: &str,
        token: u64,
        session: Option<&str>,
    ) -> Result<Checkpoint, Error> {
        let mut wanted = FindCheckpoint::default();
        (wanted.token, wanted.session) = (token, session.map(str::to_owned));
        self.client.call(Call::post(paths::fill(paths::TASK_CHECKPOINT_FIND, task), &wanted)?).await
    }

    /// Deletes the cache with this id.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn delete_cache(&self, id: &str) -> Result<(), Error> {
        self.client.call_unit(Call::mutation(Method::DELETE, paths::fill(paths::CACHE, id))).await
    }

    async fn all(&self, path: &str, workflow: Option<&str>) -> Result<Vec<Artifact>, Error> {
        let (mut query, mut files) = (ArtifactsQuery::default(), Vec::new());
        (query.workflow, query.limit) = (workflow.map(str::to_owned), Some(500));
        loop {
            let page: Page<Artifact> = self.client.call(Call::get(path).query(&query)).await?;
            files.extend(page.items);
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                return Ok(files);
            }
        }
    }
}

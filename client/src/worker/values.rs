//! Lets a handler pass on a value that is too large for a result, as an artifact.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};

use super::{TaskCtx, TaskError, encode};
use crate::wire::{ArtifactRef, Raw, codes};
use crate::{Artifacts, Client, Error, Upload};

/// Stored values by their hashes.
pub(crate) type MemoryValues = Arc<Mutex<HashMap<String, Bytes>>>;

impl TaskCtx {
    /// Stores a value as a JSON artifact of the task's run. Return the reference, and pass it to [`TaskCtx::fetch`].
    ///
    /// # Errors
    /// Returns an error if the value has no JSON form, if the task has no run, or if the upload fails.
    pub async fn store<T: Serialize + ?Sized>(&self, value: &T) -> Result<ArtifactRef, TaskError> {
        self.upload(encode(value)?).await
    }

    /// Reads a value that [`TaskCtx::store`] has stored.
    ///
    /// # Errors
    /// Returns an error if the download fails, or `INVALID_PAYLOAD` if the value is no `T`.
    pub async fn fetch<T: DeserializeOwned>(&self, file: &ArtifactRef) -> Result<T, TaskError> {
        serde_json::from_slice(&self.download(file).await?).map_err(|error| {
            let message = format!("the artifact {} does not have the expected type: {error}", file.id);
            TaskError::permanent(codes::INVALID_PAYLOAD, message)
        })
    }

    async fn upload(&self, json: Raw) -> Result<ArtifactRef, TaskError> {
        let content = Bytes::copy_from_slice(json.get().as_bytes());
        let (sha256, bytes) = (hex::encode(Sha256::digest(&content)), content.len() as u64);
        if let Some(values) = &self.values {
            values.lock().insert(sha256.clone(), content);
            return Ok(ArtifactRef::new(format!("art_{sha256}"), sha256, bytes));
        }
        // An artifact replaces the one that an earlier attempt has stored under its name, although a journal may refer to it.
        let name = format!("value-{}-{}.json", self.token(), &sha256[..32]);
        let upload = Upload::artifact(self.task_id(), self.token(), &name).at_least(bytes);
        let open = || futures::stream::iter([Ok(content.clone())]);
        Ok(artifacts(self.client())?.upload(&upload, open).await.map_err(failed)?.reference())
    }

    async fn download(&self, file: &ArtifactRef) -> Result<Vec<u8>, TaskError> {
        if let Some(content) = self.values.as_ref().and_then(|all| all.lock().get(&file.sha256).cloned()) {
            return Ok(content.to_vec());
        }
        let mut content = Vec::new();
        // The attempt may read the artifacts of its run. The worker may read only those that its steps declare.
        artifacts(self.task_client().as_ref())?
            .download(file)
            .write_to(&mut content)
            .await
            .map_err(failed)?;
        Ok(content)
    }
}

fn artifacts(client: Option<&Client>) -> Result<Artifacts, TaskError> {
    client.map(Client::artifacts).ok_or_else(|| failed(Error::Usage("the task has no cluster".to_owned())))
}

fn failed(error: Error) -> TaskError {
    let message = format!("the transfer of a value failed: {error}");
    TaskError { retryable: error.is_retryable(), ..TaskError::new(error.code(), message) }
}

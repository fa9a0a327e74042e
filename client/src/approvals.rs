//! API methods that manage approvals.

use crate::http::Call;
use crate::wire::{ApprovalView, Decide, Decided, Page, PageQuery, paths};
use crate::{Client, Error};

/// API methods that manage approvals. See [`Client::approvals`].
#[derive(Clone, Debug)]
pub struct Approvals {
    client: Client,
}

impl Approvals {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Lists the pending approvals. The approvals of the oldest run come first.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list(&self, query: &PageQuery) -> Result<Page<ApprovalView>, Error> {
        self.client.call(Call::get(paths::APPROVALS).query(query)).await
    }

    /// Lists the pending approvals of one workflow. A token that is limited to workflows needs this filter.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list_of(&self, workflow: &str, query: &PageQuery) -> Result<Page<ApprovalView>, Error> {
        let mut query = serde_json::json!(query);
        query["workflow"] = workflow.into();
        self.client.call(Call::get(paths::APPROVALS).query(&query)).await
    }

    /// Grants an approval. The `words` argument can contain the user's name, a comment and the answers to the
    /// approval's form.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn approve(&self, id: &str, words: &Decide) -> Result<Decided, Error> {
        self.client.call(Call::post(paths::fill(paths::APPROVAL_APPROVE, id), words)?).await
    }

    /// Rejects an approval. The `words` argument can contain the user's name and a comment.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn reject(&self, id: &str, words: &Decide) -> Result<Decided, Error> {
        self.client.call(Call::post(paths::fill(paths::APPROVAL_REJECT, id), words)?).await
    }
}

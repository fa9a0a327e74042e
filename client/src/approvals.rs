//! API methods that manage approvals.

use crate::http::Call;
use crate::wire::{
    ApprovalQuery, ApprovalView, Decide, Decided, LinkedApproval, Page, PageQuery, Verdict, paths,
};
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

    /// Like [`Approvals::list`], with the digest and link of each approval.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails.
    pub async fn list_linked(
        &self,
        workflow: Option<&str>,
        query: &PageQuery,
    ) -> Result<Page<LinkedApproval>, Error> {
        let mut query = serde_json::json!(query);
        if let Some(workflow) = workflow {
            query["workflow"] = workflow.into();
        }
        self.client.call(Call::get(paths::APPROVALS).query(&query)).await
    }

    /// Reads a pending approval with its digest.
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The code is `NOT_FOUND` once the approval is decided.
    pub async fn get(&self, id: &str) -> Result<LinkedApproval, Error> {
        self.client.call(Call::get(paths::fill(paths::APPROVAL, id))).await
    }

    /// Like [`Approvals::get`], with the statuses and reviews of a change.
    ///
    /// # Errors
    /// Returns the same errors as [`Approvals::get`]. An outage of the git host is none.
    pub async fn get_with_readiness(&self, id: &str) -> Result<LinkedApproval, Error> {
        let mut query = ApprovalQuery::default();
        query.readiness = true;
        self.client.call(Call::get(paths::fill(paths::APPROVAL, id)).query(&query)).await
    }

    /// Grants or rejects the request that a user saw. See [`Decide::with_digest`].
    ///
    /// # Errors
    /// Returns an [`Error`] if the call fails. The code is `DIGEST_MISMATCH` if the request has another digest.
    pub async fn decide(&self, id: &str, approved: bool, verdict: &Verdict) -> Result<Decided, Error> {
        let path = if approved { paths::APPROVAL_APPROVE } else { paths::APPROVAL_REJECT };
        self.client.call(Call::post(paths::fill(path, id), verdict)?).await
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

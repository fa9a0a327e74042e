//! Creates and changes the issues, comments, labels and hooks of a team.

use orc_client::wire::Timestamp;
use orc_internal::git_host::{HostError, NewIssue, Stage};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Nodes, Team, markers, ordinal, reads::Found};
use crate::linear::issues::derive_id;

#[derive(Deserialize)]
struct Id {
    id: String,
}

#[derive(Deserialize)]
struct About {
    id: String,
    states: Nodes<State>,
}

#[derive(Deserialize)]
struct State {
    id: String,
    name: String,
    r#type: String,
    position: f64,
}

impl About {
    /// Linear has no type for a review, so that state is found by its name.
    fn state_of(&self, stage: Stage) -> Option<&State> {
        let is_review = |state: &State| state.name.to_lowercase().contains("review");
        let fits = |state: &&State| match stage {
            Stage::Started => state.r#type == "started",
            Stage::InReview => state.r#type == "started" && is_review(state),
            Stage::Done => state.r#type == "completed",
            Stage::Dropped => state.r#type == "canceled",
        };
        self.states.nodes.iter().filter(fits).min_by(|one, other| one.position.total_cmp(&other.position))
    }
}

impl Team<'_> {
    async fn about(&self) -> Result<About, HostError> {
        let query = "query Team($key: String) {
            result: teams(filter: { key: { eq: $key } }, first: 1) { nodes { id states(first: 100) { nodes { id name type position } } } }
        }";
        let mut found: Nodes<About> = self.call_rarely(query, json!({"key": self.key})).await?;
        found.nodes.pop().ok_or_else(|| {
            HostError::Permission(format!("Linear has no team {} that the key can see: check both", self.key))
        })
    }

    pub(crate) async fn check(&self) -> Result<(String, Option<String>), HostError> {
        self.connection.kept.lock().clear();
        let own: Value = self.call("query Account { result: viewer { displayName } }", json!({})).await?;
        let review = self.about().await?.state_of(Stage::InReview).map(|state| state.name.clone());
        // Linear checks the key's scope before it looks for the issue.
        match self.update(&derive_id(&["probe"]).to_string(), json!({})).await {
            Err(HostError::Invalid(cause)) => {
                return Err(HostError::Permission(format!(
                    "the key may not write issues ({cause}): create one with write access"
                )));
            }
            Ok(()) | Err(HostError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
        Ok((own["displayName"].as_str().unwrap_or_default().to_owned(), review))
    }

    async fn existing(&self, number: u64) -> Result<Found, HostError> {
        self.find(number)
            .await?
            .ok_or_else(|| HostError::NotFound(format!("Linear has no {}", self.name(number))))
    }

    async fn update(&self, id: &str, input: Value) -> Result<(), HostError> {
        let query = "mutation Update($id: String!, $input: IssueUpdateInput!) { result: issueUpdate(id: $id, input: $input) { success } }";
        Ok(self.send(query, json!({"id": id, "input": input})).await.map(drop)?)
    }

    /// Linear accepts each id once, and does not document its error for a repetition.
    pub(crate) async fn create_issue(&self, issue: NewIssue<'_>) -> Result<u64, HostError> {
        let parent = self.existing(issue.parent).await?.id;
        let id = derive_id(&["task", &parent, issue.key]);
        let input = json!({
            "id": id, "teamId": self.about().await?.id, "parentId": parent, "title": issue.title,
            "description": markers::to_links(issue.body),
        });
        let query = "mutation Create($input: IssueCreateInput!) { result: issueCreate(input: $input) { success issue { identifier } } }";
        let created = match self.call::<Value>(query, json!({"input": input})).await {
            Err(refusal @ HostError::Invalid(_)) => {
                let query = "query Created($id: String!) { result: issue(id: $id) { identifier } }";
                match self.call::<Value>(query, json!({"id": id})).await {
                    Err(HostError::NotFound(_)) => return Err(refusal),
                    found => found?,
                }
            }
            created => created?["issue"].take(),
        };
        let number = created["identifier"].as_str().and_then(|name| name.rsplit('-').next()?.parse().ok());
        number.ok_or_else(|| HostError::Invalid("Linear gave the issue no number".to_owned()))
    }

    pub(crate) async fn edit_issue(&self, number: u64, title: &str, body: &str) -> Result<(), HostError> {
        self.update(&self.name(number), json!({"title": title, "description": markers::to_links(body)})).await
    }

    pub(crate) async fn set_blocker(
        &self,
        number: u64,
        blocker: u64,
        is_set: bool,
    ) -> Result<bool, HostError> {
        let relations = self.relations(number).await?;
        match (relations.iter().find(|relation| relation.issue.identifier == self.name(blocker)), is_set) {
            (None, true) => {
                let query = "mutation Link($input: IssueRelationCreateInput!) { result: issueRelationCreate(input: $input) { success } }";
                let input = json!({"issueId": self.name(blocker), "relatedIssueId": self.name(number), "type": "blocks"});
                match self.call::<Value>(query, json!({"input": input})).await {
                    Err(HostError::Invalid(_) | HostError::NotFound(_)) => return Ok(false),
                    linked => linked?,
                };
            }
            (Some(relation), false) => {
                let query =
                    "mutation Unlink($id: String!) { result: issueRelationDelete(id: $id) { success } }";
                self.send(query, json!({"id": relation.id})).await?;
            }
            (None, false) | (Some(_), true) => {}
        }
        Ok(true)
    }

    /// A label belongs to the team or to the whole workspace.
    async fn label(&self, name: &str) -> Result<Option<String>, HostError> {
        let query = "query Label($filter: IssueLabelFilter) { result: issueLabels(filter: $filter, first: 1) { nodes { id } } }";
        let homes = json!([{"team": {"null": true}}, {"team": {"key": {"eq": self.key}}}]);
        let mut found: Nodes<Id> =
            self.call(query, json!({"filter": {"name": {"eqIgnoreCase": name}, "or": homes}})).await?;
        Ok(found.nodes.pop().map(|label| label.id))
    }

    pub(crate) async fn has_label(&self, name: &str) -> Result<bool, HostError> {
        Ok(self.label(name).await?.is_some())
    }

    pub(crate) async fn create_label(&self, name: &str) -> Result<(), HostError> {
        let query = "mutation CreateLabel($input: IssueLabelCreateInput!) { result: issueLabelCreate(input: $input) { success } }";
        Ok(self
            .send(query, json!({"input": {"name": name, "teamId": self.about().await?.id}}))
            .await
            .map(drop)?)
    }

    pub(crate) async fn add_label(&self, number: u64, name: &str) -> Result<(), HostError> {
        let missing = || HostError::NotFound(format!("the team {} has no label `{name}`", self.key));
        let id = self.label(name).await?.ok_or_else(missing)?;
        self.update(&self.name(number), json!({"addedLabelIds": [id]})).await
    }

    /// A cancelled issue keeps its state.
    pub(crate) async fn show_stage(
        &self,
        number: u64,
        stage: Stage,
        pulls: &[(u64, String)],
    ) -> Result<(), HostError> {
        let query = "mutation Attach($input: AttachmentCreateInput!) { result: attachmentCreate(input: $input) { success } }";
        for (pull, url) in pulls {
            let input =
                json!({"issueId": self.name(number), "url": url, "title": format!("Pull request #{pull}")});
            self.send(query, json!({"input": input})).await?;
        }
        let (about, found) = (self.about().await?, self.existing(number).await?);
        match about.state_of(stage).filter(|_| found.is_open()) {
            Some(state) => self.update(&found.id, json!({"stateId": state.id})).await,
            None => Ok(()),
        }
    }

    pub(crate) async fn add_comment(&self, number: u64, body: &str) -> Result<u64, HostError> {
        let query = "mutation Comment($input: CommentCreateInput!) { result: commentCreate(input: $input) { success comment { id createdAt } } }";
        let input = json!({"issueId": self.name(number), "body": markers::to_links(body)});
        let mut added: Value = self.call(query, json!({"input": input})).await?;
        let at: Timestamp = super::parse(added["comment"]["createdAt"].take())?;
        Ok(ordinal(added["comment"]["id"].as_str().unwrap_or_default(), at))
    }

    pub(crate) async fn edit_comment(&self, number: u64, id: u64, body: &str) -> Result<(), HostError> {
        let found = self
            .remarks(number)
            .await?
            .into_iter()
            .find(|remark| ordinal(&remark.id, remark.created_at) == id);
        let found = found
            .ok_or_else(|| HostError::NotFound(format!("a comment of {} is deleted", self.name(number))))?;
        let query = "mutation Edit($id: String!, $input: CommentUpdateInput!) { result: commentUpdate(id: $id, input: $input) { success } }";
        Ok(self
            .send(query, json!({"id": found.id, "input": {"body": markers::to_links(body)}}))
            .await
            .map(drop)?)
    }

    /// Only the key of an administrator may manage hooks.
    pub(crate) async fn set_hook(
        &self,
        url: &str,
        secret: Option<&str>,
    ) -> Result<Option<String>, HostError> {
        let query = "query Hooks($after: String) {
            result: webhooks(first: 50, after: $after) { nodes { id url } pageInfo { hasNextPage endCursor } }
        }";
        for hook in self.list::<Value>(query, json!({}), "").await?.iter().filter(|hook| hook["url"] == url) {
            let query = "mutation RemoveHook($id: String!) { result: webhookDelete(id: $id) { success } }";
            self.send(query, json!({"id": hook["id"]})).await?;
        }
        let Some(secret) = secret else { return Ok(None) };
        let query = "mutation AddHook($input: WebhookCreateInput!) { result: webhookCreate(input: $input) { success webhook { id } } }";
        let input = json!({
            "url": url, "secret": secret, "label": "orc", "teamId": self.about().await?.id, "resourceTypes": ["Issue", "Comment"],
        });
        let added =
            self.call::<Value>(query, json!({"input": input})).await.map_err(|error| match error {
                HostError::Invalid(cause) => HostError::Invalid(cause.replace(secret, "***")),
                error => error,
            })?;
        Ok(added["webhook"]["id"].as_str().map(str::to_owned))
    }
}

//! Reads the issues of a team, with their labels, history, comments and blockers.

use std::collections::{BTreeMap, BTreeSet};

use orc_client::wire::Timestamp;
use orc_internal::git_host::{BlockingIssue, Comment, HostError, Issue, Labeling, Picture};
use serde::Deserialize;
use serde_json::json;

use super::{Nodes, Team, markers, ordinal};
use crate::git_hosts::repositories::fetch_picture;

const ISSUE: &str = "fragment issue on Issue {
    id identifier title description url priority labelIds createdAt updatedAt archivedAt trashed
    state { type } creator { displayName } comments(first: 1) { nodes { createdAt } }
}";
const BODY_BYTES_MAX: usize = 64 << 10;
const COMMENTS_MAX: usize = 1_000;
const LABELS_PER_QUERY: usize = 250;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Found {
    pub(super) id: String,
    identifier: String,
    title: String,
    description: Option<String>,
    url: String,
    /// From 1 for urgent to 4 for low, or 0.
    priority: f64,
    label_ids: Vec<String>,
    created_at: Timestamp,
    updated_at: Timestamp,
    archived_at: Option<String>,
    trashed: Option<bool>,
    state: State,
    creator: Option<User>,
    /// Has the newest one.
    comments: Nodes<Created>,
}

#[derive(Deserialize)]
struct State {
    r#type: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct User {
    display_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Created {
    created_at: Timestamp,
}

/// The changes that one account has made within a short time.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    id: String,
    created_at: Timestamp,
    updated_at: Timestamp,
    actor: Option<User>,
    added_label_ids: Option<Vec<String>>,
    to_state: Option<State>,
    to_title: Option<String>,
    updated_description: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Remark {
    pub(super) id: String,
    pub(super) created_at: Timestamp,
    body: String,
    user: Option<User>,
}

#[derive(Deserialize)]
pub(super) struct Relation {
    pub(super) id: String,
    r#type: String,
    pub(super) issue: Blocking,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Blocking {
    pub(super) identifier: String,
    archived_at: Option<String>,
    state: State,
}

#[derive(Deserialize)]
struct Label {
    id: String,
    name: String,
}

impl State {
    fn is_final(&self) -> bool {
        matches!(&*self.r#type, "completed" | "canceled" | "duplicate")
    }
}

impl Found {
    pub(super) fn is_open(&self) -> bool {
        self.archived_at.is_none() && self.trashed != Some(true) && !self.state.is_final()
    }
}

impl Team<'_> {
    /// `None` also for an issue that has moved to another team, which Linear still finds by its old name.
    pub(super) async fn find(&self, number: u64) -> Result<Option<Found>, HostError> {
        let query = format!("query Issue($id: String!) {{ result: issue(id: $id) {{ ...issue }} }}\n{ISSUE}");
        match self.call::<Found>(&query, json!({"id": self.name(number)})).await {
            Err(HostError::NotFound(_)) => Ok(None),
            found => Ok(Some(found?).filter(|found| found.identifier == self.name(number))),
        }
    }

    pub(crate) async fn issue(&self, number: u64) -> Result<Option<Issue>, HostError> {
        Ok(self.translate(Vec::from_iter(self.find(number).await?)).await?.pop())
    }

    pub(crate) async fn changed_issues(&self, since: Timestamp) -> Result<Vec<Issue>, HostError> {
        let query = format!(
            "query Changed($filter: IssueFilter, $after: String) {{
                result: issues(filter: $filter, first: 50, after: $after, includeArchived: true) {{
                    nodes {{ ...issue }} pageInfo {{ hasNextPage endCursor }}
                }}
            }}\n{ISSUE}"
        );
        // Linear does not promise that a comment dates its issue.
        let since = json!({"gte": since.to_string()});
        let changes = json!([{"updatedAt": since}, {"comments": {"some": {"createdAt": since}}}]);
        let filter = json!({"team": {"key": {"eq": self.key}}, "or": changes});
        self.translate(self.list(&query, json!({"filter": filter}), "").await?).await
    }

    async fn translate(&self, all: Vec<Found>) -> Result<Vec<Issue>, HostError> {
        let names = self.label_names(all.iter().flat_map(|found| &found.label_ids).collect()).await?;
        let translate = |found: Found| {
            let mut body = markers::from_links(found.description.as_deref().unwrap_or_default());
            body.truncate(body.floor_char_boundary(BODY_BYTES_MAX));
            let commented_at = found.comments.nodes.first().map(|comment| comment.created_at);
            Some(Issue {
                number: self.number_in(&found.identifier)?,
                open: found.is_open(),
                labels: found.label_ids.iter().filter_map(|id| names.get(id).cloned()).collect(),
                changed_at: found.updated_at.max(commented_at.unwrap_or_default()),
                priority: [(1.0, 5), (2.0, 3), (3.0, 2), (4.0, 1)]
                    .into_iter()
                    .find(|(own, _)| (own - found.priority).abs() < 0.5)
                    .map(|(_, level)| level),
                author: name_of(found.creator),
                title: found.title,
                url: found.url,
                body,
                ignores_label_case: true,
                ..Issue::default()
            })
        };
        Ok(all.into_iter().filter_map(translate).collect())
    }

    /// A list of labels in each issue would use up the key's budget of complexity.
    async fn label_names(&self, ids: BTreeSet<&String>) -> Result<BTreeMap<String, String>, HostError> {
        let query = "query Names($ids: [ID!], $count: Int) {
            result: issueLabels(filter: { id: { in: $ids } }, first: $count, includeArchived: true) { nodes { id name } }
        }";
        let mut names = BTreeMap::new();
        for ids in Vec::from_iter(ids).chunks(LABELS_PER_QUERY) {
            let found: Nodes<Label> =
                self.call_rarely(query, json!({"ids": ids, "count": ids.len()})).await?;
            names.extend(found.nodes.into_iter().map(|label| (label.id, label.name)));
        }
        Ok(names)
    }

    fn number_in(&self, identifier: &str) -> Option<u64> {
        identifier.strip_prefix(self.key)?.strip_prefix('-')?.parse().ok()
    }

    /// Oldest first.
    async fn history(&self, number: u64) -> Result<Vec<Entry>, HostError> {
        let query = "query History($id: String!, $after: String) {
            result: issue(id: $id) { history(first: 50, after: $after) {
                nodes { id createdAt updatedAt actor { displayName } addedLabelIds toState { type } toTitle updatedDescription }
                pageInfo { hasNextPage endCursor }
            } }
        }";
        let mut all: Vec<Entry> = self.list(query, json!({"id": self.name(number)}), "/history").await?;
        all.sort_by_key(|entry| entry.created_at);
        Ok(all)
    }

    pub(crate) async fn labelings(&self, number: u64) -> Result<Vec<Labeling>, HostError> {
        let Some(found) = self.find(number).await? else { return Ok(Vec::new()) };
        let (history, names) =
            (self.history(number).await?, self.label_names(found.label_ids.iter().collect()).await?);
        let labeling = |label: &String, event: &str, sender: &Option<User>, at: Timestamp| {
            let sender = sender.as_ref().map(|user| user.display_name.clone()).unwrap_or_default();
            Some(Labeling {
                id: ordinal(&format!("{event} {label}"), at),
                label: names.get(label)?.clone(),
                sender,
                at,
            })
        };
        let is_recorded = |label: &String| {
            history.iter().flat_map(|entry| entry.added_label_ids.iter().flatten()).any(|id| id == label)
        };
        let first = found.label_ids.iter().filter(|label| !is_recorded(label));
        let mut all: Vec<Labeling> =
            first.filter_map(|label| labeling(label, &found.id, &found.creator, found.created_at)).collect();
        for entry in &history {
            if entry.to_state.as_ref().is_some_and(State::is_final) {
                all.clear();
            }
            let added = entry.added_label_ids.iter().flatten();
            all.extend(added.filter_map(|label| labeling(label, &entry.id, &entry.actor, entry.created_at)));
        }
        Ok(all)
    }

    /// The edits of members do not count.
    pub(crate) async fn is_edited(&self, issue: &Issue, since: Timestamp) -> Result<bool, HostError> {
        for entry in self.history(issue.number).await? {
            let has_text = entry.to_title.is_some() || entry.updated_description == Some(true);
            if has_text && entry.updated_at >= since && !self.is_member(&name_of(entry.actor)).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) async fn is_member(&self, name: &str) -> Result<bool, HostError> {
        #[derive(Deserialize)]
        struct Account {
            active: bool,
            guest: bool,
            app: bool,
        }
        let query = "query Member($name: String) {
            result: users(filter: { displayName: { eq: $name } }, first: 2) { nodes { active guest app } }
        }";
        if name.is_empty() {
            return Ok(false);
        }
        let found: Nodes<Account> = self.call_rarely(query, json!({"name": name})).await?;
        Ok(matches!(found.nodes.as_slice(), [Account { active: true, guest: false, app: false }]))
    }

    pub(super) async fn remarks(&self, number: u64) -> Result<Vec<Remark>, HostError> {
        let query = "query Comments($id: String!, $after: String) {
            result: issue(id: $id) { comments(first: 100, after: $after) {
                nodes { id createdAt body user { displayName } } pageInfo { hasNextPage endCursor }
            } }
        }";
        self.list(query, json!({"id": self.name(number)}), "/comments").await
    }

    pub(crate) async fn comments(&self, number: u64, part: &str) -> Result<Vec<Comment>, HostError> {
        let translate = |Remark { id, created_at: at, body, user }| {
            let mut body = markers::from_links(&body);
            body.truncate(body.floor_char_boundary(BODY_BYTES_MAX));
            Comment { id: ordinal(&id, at), author: name_of(user), body, at }
        };
        let all = self.remarks(number).await?.into_iter().map(translate);
        let mut kept: Vec<Comment> = all.filter(|comment| comment.body.contains(part)).collect();
        kept.sort_by_key(|comment| comment.id);
        Ok(kept.split_off(kept.len().saturating_sub(COMMENTS_MAX)))
    }

    /// The links from the issue's blockers.
    pub(super) async fn relations(&self, number: u64) -> Result<Vec<Relation>, HostError> {
        let query = "query Blockers($id: String!, $after: String) {
            result: issue(id: $id) { inverseRelations(first: 50, after: $after) {
                nodes { id type issue { identifier archivedAt state { type } } } pageInfo { hasNextPage endCursor }
            } }
        }";
        let all: Vec<Relation> =
            self.list(query, json!({"id": self.name(number)}), "/inverseRelations").await?;
        Ok(all.into_iter().filter(|relation| relation.r#type == "blocks").collect())
    }

    pub(crate) async fn blockers(&self, number: u64) -> Result<Vec<BlockingIssue>, HostError> {
        let translate = |Relation { issue, .. }| BlockingIssue {
            number: self.number_in(&issue.identifier),
            is_open: issue.archived_at.is_none() && !issue.state.is_final(),
            name: issue.identifier,
            is_pull_request: false,
        };
        Ok(self.relations(number).await?.into_iter().map(translate).collect())
    }

    pub(crate) async fn pictures(&self, text: &str) -> Result<Vec<Picture>, HostError> {
        let (api, mut all) = (&self.connection.api, Vec::new());
        for address in Picture::addresses(text, |address| api.upload(address).is_some()) {
            all.push(Picture {
                address: address.to_owned(),
                content: fetch_picture(api.http(), api.upload(address)).await?,
            });
        }
        Ok(all)
    }
}

/// An integration has no user.
fn name_of(user: Option<User>) -> String {
    user.map(|user| user.display_name).unwrap_or_default()
}

//! Commit statuses on GitLab, where a status is a job of a pipeline.
//!
//! Without a pipeline's id, GitLab takes or creates a pipeline of the branch, and lets it decide the merge request.
//! A status therefore joins the merge request's own pipeline, and ends in the pipeline where it began.

use orc_internal::commit_status::{Phase, Pipeline, Shown, Status, one_line};
use reqwest::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    account::Account,
    commit::Commit,
    host::{Failure, items},
    selection::Target,
};

/// The limit of a description and of a link, in characters.
const LENGTH_MAX: usize = 255;
pub(super) const REQUEST_REFS: &str = "refs/merge-requests/";

fn pipeline_of_job(job: &Value) -> Option<Pipeline> {
    Some(Pipeline { id: job["pipeline_id"].as_u64(), ..Pipeline::deserialize(job).ok()? })
}

pub(super) async fn show(
    account: &Account,
    target: &Target,
    status: &Status,
    shown: Option<Shown>,
) -> Result<Shown, Failure> {
    let wanted = Shown::new(status, "");
    let open = match shown {
        Some(shown) if shown.digest == wanted.digest || !can_follow(shown.phase, status.phase) => {
            return Ok(shown);
        }
        shown => shown.filter(|shown| !shown.phase.is_final()).and_then(|shown| shown.pipeline),
    };
    match write(account, target, status, open).await {
        Ok(pipeline) => Ok(Shown { pipeline, ..wanted }),
        // The status is open already, but the sender missed that because of a restart or a lost response.
        Err(Failure::Refused(message))
            if !status.phase.is_final() && message.starts_with("Cannot transition status") =>
        {
            Ok(wanted)
        }
        // GitLab also answers 404 for an unknown commit, and for a commit that is on no branch.
        Err(Failure::Denied { status: StatusCode::NOT_FOUND, message })
            if message.to_lowercase().contains("commit not found") =>
        {
            Err(Failure::Refused(message))
        }
        Err(failure) => Err(failure),
    }
}

async fn write(
    account: &Account,
    target: &Target,
    status: &Status,
    open: Option<Pipeline>,
) -> Result<Option<Pipeline>, Failure> {
    let pipeline = match open {
        Some(pipeline) => pipeline,
        None => choose(account, target, &status.run_id).await?,
    };
    let later = if status.phase.is_final() {
        later_pipeline(account, &target.commit, &pipeline).await?
    } else {
        None
    };
    let written = post(account, target, status, &pipeline).await?;
    match later {
        Some(later) => post(account, target, status, &later).await,
        None => Ok(written),
    }
}

/// Finds GitLab's own pipeline if it appeared after the first status had created one. The pipeline that gets the
/// last status decides the merge request, and must be the one with GitLab's jobs.
async fn later_pipeline(
    account: &Account,
    commit: &Commit,
    first: &Pipeline,
) -> Result<Option<Pipeline>, Failure> {
    let Some(id) = first.id else { return Ok(None) };
    let all = read(account, commit, &["pipelines"], &[("sha", &first.sha)]).await?;
    let (external, own): (Vec<_>, Vec<_>) = items(&all).iter().partition(|each| each["source"] == "external");
    let is_of_ref = |each: &&Value| {
        each["ref"]
            .as_str()
            .is_some_and(|name| Some(name) == first.reference.as_deref() || name.starts_with(REQUEST_REFS))
    };
    let newest = own.into_iter().find(is_of_ref).filter(|_| external.iter().any(|each| each["id"] == id));
    Ok(newest.and_then(|newest| Pipeline::deserialize(newest).ok()))
}

async fn post(
    account: &Account,
    target: &Target,
    status: &Status,
    pipeline: &Pipeline,
) -> Result<Option<Pipeline>, Failure> {
    let description = one_line(&status.description, LENGTH_MAX);
    let mut body = json!({"state": state(status.phase), "name": target.context, "description": description});
    if let Some(id) = pipeline.id {
        body["pipeline_id"] = json!(id);
    }
    if let Some(reference) = &pipeline.reference {
        body["ref"] = json!(reference);
    }
    if let Some(url) = status.url().filter(|url| url.len() <= LENGTH_MAX) {
        body["target_url"] = json!(url);
    }
    let url = account.url(&target.commit.repository, &["statuses", &pipeline.sha], &[]);
    Ok(pipeline_of_job(&account.post(url, &body).await?))
}

/// Prefers the pipeline of an open job, which would otherwise stay open.
async fn choose(account: &Account, target: &Target, run_id: &str) -> Result<Pipeline, Failure> {
    let commit = &target.commit;
    let request = merge_request(account, commit).await?;
    // The name of a fork's branch means another branch in this project.
    let branch =
        request["source_branch"].as_str().filter(|_| is_own(&request)).or(commit.reference.as_deref());
    let of_branch = Pipeline { id: None, sha: commit.sha.clone(), reference: branch.map(str::to_owned) };
    let pipeline = pipeline_of_request(account, commit, &request).await?.unwrap_or(of_branch);

    let query = [("name", target.context.as_str()), ("per_page", "100")];
    let url = account.url(&commit.repository, &["repository", "commits", &commit.sha, "statuses"], &query);
    let jobs = account.get(url).await?;
    let open = items(&jobs).iter().find(|job| {
        let is_of_run = job["target_url"].as_str().is_some_and(|url| url.contains(run_id));
        let is_of_ref = [branch, pipeline.reference.as_deref()].contains(&job["ref"].as_str());
        (job["status"] == "pending" || job["status"] == "running") && (is_of_run || is_of_ref)
    });
    Ok(open.and_then(pipeline_of_job).unwrap_or(pipeline))
}

/// The commit that has the statuses of a merge request with a pipeline for merged results.
pub(super) async fn merged_sha(account: &Account, commit: &Commit) -> Result<Option<String>, Failure> {
    let pipeline = pipeline_of_request(account, commit, &merge_request(account, commit).await?).await?;
    Ok(pipeline.map(|pipeline| pipeline.sha).filter(|sha| *sha != commit.sha))
}

/// The merge request that the ref names, or the open one of the branch. Null if there is none.
async fn merge_request(account: &Account, commit: &Commit) -> Result<Value, Failure> {
    let Some(reference) = commit.reference.as_deref() else { return Ok(Value::Null) };
    let number = match reference.strip_prefix(REQUEST_REFS) {
        Some(rest) => rest.trim_end_matches("/head").parse().ok(),
        None => {
            let query = [("state", "opened"), ("source_branch", reference)];
            let open = read(account, commit, &["merge_requests"], &query).await?;
            items(&open).iter().find(|request| is_own(request)).and_then(|request| request["iid"].as_u64())
        }
    };
    let Some(number) = number else { return Ok(Value::Null) };
    read(account, commit, &["merge_requests", &u64::to_string(&number)], &[]).await
}

fn is_own(request: &Value) -> bool {
    request["source_project_id"].is_u64() && request["source_project_id"] == request["target_project_id"]
}

async fn pipeline_of_request(
    account: &Account,
    commit: &Commit,
    request: &Value,
) -> Result<Option<Pipeline>, Failure> {
    let head = &request["head_pipeline"];
    if let Ok(pipeline) = Pipeline::deserialize(head)
        && head["project_id"] == request["target_project_id"]
    {
        if pipeline.sha == commit.sha {
            return Ok(Some(pipeline));
        }
        // A pipeline for merged results has a commit of its own, whose second parent is the head.
        if head["ref"] == format!("{REQUEST_REFS}{}/merge", request["iid"]) {
            let merge = read(account, commit, &["repository", "commits", &pipeline.sha], &[]).await?;
            return Ok((merge["parent_ids"][1] == commit.sha).then_some(pipeline));
        }
    }
    if !request.is_null() {
        return Ok(None);
    }
    // A fork has the pipelines of its merge requests, but the requests belong to another project.
    let query = [("sha", commit.sha.as_str()), ("source", "merge_request_event")];
    let pipelines = read(account, commit, &["pipelines"], &query).await?;
    let Ok(newest) = Pipeline::deserialize(&pipelines[0]) else { return Ok(None) };
    Ok(read(account, commit, &[], &[]).await?["forked_from_project"].is_object().then_some(newest))
}

/// Returns null where the project has turned a feature off.
async fn read(
    account: &Account,
    commit: &Commit,
    path: &[&str],
    query: &[(&str, &str)],
) -> Result<Value, Failure> {
    match account.get(account.url(&commit.repository, path, query)).await {
        Err(Failure::Denied { status: StatusCode::FORBIDDEN | StatusCode::NOT_FOUND, .. }) => Ok(Value::Null),
        answer => answer,
    }
}

fn state(phase: Phase) -> &'static str {
    match phase {
        Phase::Queued | Phase::AwaitingApproval => "pending",
        Phase::Running => "running",
        Phase::Completed | Phase::Gated => "success",
        Phase::Failed | Phase::TimedOut | Phase::Deleted => "failed",
        Phase::Cancelled => "canceled",
    }
}

/// GitLab only moves an open status forward, and refuses even a new description for it. After a final status,
/// any state starts a new one.
fn can_follow(shown: Phase, wanted: Phase) -> bool {
    shown.is_final() || wanted.is_final() || (state(shown), state(wanted)) == ("pending", "running")
}

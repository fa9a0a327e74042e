//! GitLab's merge trains.

use orc_internal::git_host::{QueueRequest, QueueState, QueueTests};
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use super::{
    answers::{Malformed, read},
    first_line,
    gitlab::REQUESTS,
    rest::Repository,
};
use crate::git_hosts::host::Failure;

const TRAINS: &str = "merge_trains";

/// The place of a merge request in a train.
#[derive(Deserialize)]
struct Car {
    merge_request: Request,
    target_branch: String,
}

#[derive(Deserialize)]
struct Request {
    iid: u64,
}

pub(super) async fn ask(
    repository: &Repository<'_>,
    number: u64,
    request: QueueRequest<'_>,
) -> Result<QueueState, Failure> {
    // The free edition has neither field.
    let project = repository.get(&[], &[]).await?;
    if project["merge_trains_enabled"] != true || project["merge_pipelines_enabled"] != true {
        return Ok(QueueState::Absent);
    }
    let (before, iid) = (place(repository, number).await?, number.to_string());
    let answer = match request {
        QueueRequest::Enter(head) if before == QueueState::Outside => {
            let url = repository.url(&[TRAINS, REQUESTS, &iid], &[]);
            repository.account.post(url, &json!({"sha": head})).await
        }
        QueueRequest::Leave if before == QueueState::Inside => {
            let url = repository.url(&[REQUESTS, &iid, "cancel_merge_when_pipeline_succeeds"], &[]);
            repository.account.call(Method::POST, url).await
        }
        _ => return Ok(before),
    };
    let message = match answer {
        Ok(_) => "the train has not changed".to_owned(),
        Err(Failure::Refused(message) | Failure::Denied { message, .. }) => message,
        Err(Failure::Outage(message)) if message.starts_with("409") => message,
        Err(failure) => return Err(failure),
    };
    // The status of the answer does not prove the change.
    let after = place(repository, number).await?;
    if after != before {
        return Ok(after);
    }
    let message = first_line(&message.replace(&repository.remote.token, "***"));
    Ok(QueueState::Refused(format!("GitLab answered `{message}`")))
}

pub(super) async fn tests(repository: &Repository<'_>, branch: &str) -> Result<QueueTests, Failure> {
    let first = cars(repository).await?.into_iter().find(|car| car.target_branch == branch);
    Ok(QueueTests::Pipeline { first: first.map(|car| car.merge_request.iid) })
}

async fn place(repository: &Repository<'_>, number: u64) -> Result<QueueState, Failure> {
    let is_inside = cars(repository).await?.iter().any(|car| car.merge_request.iid == number);
    Ok(if is_inside { QueueState::Inside } else { QueueState::Outside })
}

/// The unmerged cars of all branches, oldest first.
async fn cars(repository: &Repository<'_>) -> Result<Vec<Car>, Failure> {
    let url = repository.url(&[TRAINS], &[("scope", "active"), ("sort", "asc")]);
    let listed = repository.list(url, read::<Car>).await?;
    Ok(listed.into_iter().collect::<Result<Vec<Car>, Malformed>>()?)
}

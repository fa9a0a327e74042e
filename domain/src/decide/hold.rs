//! Holds a queued run until a person approves it: that of a fork's commit, of a deployment, or of repeated work.
//! One of its steps carries the request, which is listed and answered like any approval. See decision 067.

use alloc::{format, string::String, vec, vec::Vec};
use core::time::Duration;

use crate::{
    Conclusion, Environment, Event, Failure, GitOrigin, Json, Rejection, Run, State,
    decide::{Decided, handler::end_event, signal::Verdict},
};

const DAYS_MAX: u64 = 30;
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(DAYS_MAX * 24 * 3_600);

pub(super) fn request_of_commit(git: &GitOrigin) -> Json {
    if git.may_repeat_work {
        let prompt = format!(
            "Run {} for commit {:.12} ({}) of {}? The cluster was restored, and may have done this work before.",
            git.path,
            git.sha,
            git.event.name(),
            git.repo
        );
        return request(git, &prompt, &format!(r#""file":{}"#, quoted(&git.path)));
    }
    let number = git.pr.unwrap_or_default();
    let prompt = format!("Run commit {} of pull request #{number}, from a fork of {}?", git.sha, git.repo);
    request(git, &prompt, &format!(r#""pr":{number}"#))
}

pub(super) fn request_of_deployment(git: &GitOrigin, row: &Environment, item: Option<&Json>) -> Json {
    let (environment, approvers) = (&row.name, &row.protection.approvers);
    let warning =
        if row.is_held { " The cluster was restored, so the target may have a newer commit." } else { "" };
    let from = git.tag.as_deref().or(git.branch.as_deref()).unwrap_or_default();
    let item = item.map_or_else(String::new, |item| format!(" {:.200} from", item.as_str()));
    let prompt =
        format!("Deploy{item} commit {:.12} ({from}) of {} to {environment}?{warning}", git.sha, git.repo);
    let approvers = approvers.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(",");
    request(git, &prompt, &format!(r#""environment":{},"approvers":[{approvers}]"#, quoted(environment)))
}

fn request(git: &GitOrigin, prompt: &str, fields: &str) -> Json {
    let [prompt, repo, sha] = [prompt, &*git.repo, &*git.sha].map(quoted);
    Json::from(format!(r#"{{"prompt":{prompt},"repo":{repo},"sha":{sha},{fields}}}"#))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace(char::is_control, " "))
}

/// Releases or fails a held run. One answer counts for all files of a fork's commit.
pub(super) fn decide(state: &State, run: &Run, git: &GitOrigin, verdict: &Verdict<'_>) -> Decided {
    let runs = match run.wanted_environment() {
        Some(name) => {
            let approvers = state.environment_for(git, name).map(|row| &row.protection.approvers);
            if !approvers.is_some_and(|names| verdict.is_allowed_by(state, names)) {
                return Err(Rejection::NotAnApprover { by: verdict.by.clone() });
            }
            vec![run]
        }
        None if git.may_repeat_work => vec![run],
        None => state
            .held_runs(git.repo_id)
            .filter(|(other, of)| other.parent.is_none() && of.pr == git.pr && of.sha == git.sha)
            .map(|(other, _)| other)
            .collect(),
    };
    let mut events = Vec::new();
    for run in runs {
        events.extend(run.held_step().map(|step| verdict.event(run.id, step)));
        events.extend((!verdict.approved).then(|| failed(run, verdict.rejection())));
    }
    Ok(events)
}

pub(super) fn expired(run: &Run) -> Event {
    let message = format!("the request got no answer within {DAYS_MAX} days: `orc runs retry` asks again");
    failed(run, Failure::new("APPROVAL_TIMEOUT", message))
}

/// Ends a queued run, which executes no cleanup.
pub(super) fn failed(run: &Run, failure: Failure) -> Event {
    end_event(run, Conclusion::Failure, Json::null(), Some(failure))
}

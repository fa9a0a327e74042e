//! The simulated worker of landings. It runs the agent and the tests, and builds the commits that a node orders.

use std::{rc::Rc, time::Duration};

use fastrand::Rng;
use hyper::Method;
use orc_api::repo_actions::{HOST_UNAVAILABLE, LAND, MERGE_REFUSED, PLAN};
use orc_internal::commit_order::CommitOrder;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    Ending, Work,
    people::{QUESTION, REQUEST},
    project::{DRAFTS, SHARED, SOLUTIONS, passes, repairs},
};
use crate::{
    http::ApiRequest,
    repositories::{
        World,
        git::{Commits, Id, of_sha, sha},
    },
    session::failure,
    system::elapsed,
};

/// A node ends a call after 80 s.
const CALL_TIMEOUT: Duration = Duration::from_secs(90);
/// After this many calls, an attempt waits without its slot.
const CALLS_MAX: usize = 8;
const PAUSE_MS: u64 = 1_000;

/// One round of the agent.
struct Round {
    issue: u64,
    index: usize,
    /// The commit of the run.
    start: Id,
    onto: Vec<Id>,
    /// Whether the first of `onto` replaces the files of the folder.
    is_reset: bool,
    /// Whether all requests in the prompt are questions.
    is_question: bool,
}

pub async fn execute(world: Rc<World>, order: Value, mut rng: Rng) -> Value {
    if order["action"] == LAND || order["action"] == PLAN {
        return land(&world, &order, rng).await;
    }
    let (history, commit) = commit_in(&order["payload"]["env"]["ORC_GIT_SHA"]);
    sleep(Duration::from_millis(rng.u64(100..6_000))).await;
    if order["action"] == "agent" {
        return answer(&world, history, commit, &order["payload"]);
    }
    world.with_work(history, |repository, work| {
        if !passes(&repository.commits.0[commit].files) {
            return failure("EXIT_STATUS", false);
        }
        work.passed.push((commit, elapsed()));
        json!({"type": "complete", "output": {"exitCode": 0}})
    })
}

/// Returns the history and the commit. Of `OLD...NEW`, that is the new one.
pub fn commit_in(value: &Value) -> (usize, Id) {
    value.as_str().and_then(|text| of_sha(text.rsplit("...").next()?)).expect("the value names a commit")
}

pub fn commits_in(list: &Value) -> Vec<Id> {
    list.as_array().into_iter().flatten().map(|value| commit_in(value).1).collect()
}

fn answer(world: &World, history: usize, start: Id, payload: &Value) -> Value {
    let prompt = payload["prompt"].as_str().expect("an agent has a prompt");
    let mut numbers = prompt.split_whitespace().map_while(|word| word.parse::<u64>().ok());
    let (issue, index) = numbers.next().zip(numbers.next()).expect("a prompt names its issue and its round");
    let (onto, question_count) = (&payload["change"]["onto"], prompt.matches(QUESTION).count());
    let round = Round {
        issue,
        index: index as usize,
        start,
        onto: commits_in(onto),
        is_reset: onto[0].as_str().is_some_and(|first| first.contains("...")),
        is_question: question_count > 0 && question_count == prompt.matches(REQUEST).count(),
    };
    tracing::info!(history, prompt, "an agent answers");
    let folder = world.with_work(history, |repository, work| {
        work.prompts.push((issue, prompt.to_owned()));
        round.edit(&mut repository.commits, work)
    });
    let parents = onto.as_array().cloned().unwrap_or_default();
    let base = sha(history, round.onto.last().copied().unwrap_or(start));
    let files = [json!({"path": format!("{SOLUTIONS}{issue}")})];
    let change = json!({"base": base, "tree": sha(history, folder), "files": files, "parents": parents});
    json!({"type": "complete", "output": {"text": round.text(), "change": change}})
}

impl Round {
    fn text(&self) -> String {
        format!("Round {} is done.", self.index)
    }

    /// Returns the folder after the round. In a conflict with a commit of `onto`, the agent keeps its own side.
    fn edit(&self, commits: &mut Commits, work: &mut Work) -> Id {
        let Round { issue, index, start, .. } = *self;
        if let Some(folder) = work.folders.get(&(issue, index)) {
            return *folder;
        }
        let mut folder = match index {
            0 => start,
            _ if self.is_reset => self.onto[0],
            _ => work.folders[&(issue, index - 1)],
        };
        work.reset_count += usize::from(self.is_reset);
        for &theirs in &self.onto {
            let base = commits.merge_base(folder, theirs);
            let (own, mut brought) = (commits.diff(base, folder), commits.diff(base, theirs));
            brought.retain(|path, _| !own.contains_key(path));
            folder = commits.add(vec![folder, theirs], &brought, "Folder");
        }
        let mut edits =
            if index == 0 { work.tasks[&issue].edits(issue) } else { repairs(&commits.0[folder].files) };
        if self.is_question
            && edits.iter().all(|(path, text)| commits.0[folder].files.get(path) == text.as_ref())
        {
            work.replies.push((issue, self.text()));
        } else {
            for path in [format!("{SOLUTIONS}{issue}"), format!("{DRAFTS}{issue}-{index}")] {
                edits.insert(path, Some(format!("round {index}")));
            }
        }
        folder = commits.add(vec![folder], &edits, "Folder");
        work.folders.insert((issue, index), folder);
        folder
    }
}

/// Like `orc worker`, it repeats a call without an answer, and delivers each ordered commit with its next call.
async fn land(world: &World, task: &Value, mut rng: Rng) -> Value {
    // The pull request of a person has no change.
    let tree = task["payload"]["change"]["tree"].as_str().and_then(of_sha);
    let path = format!("/tasks/{}/repository", task["taskId"].as_str().unwrap_or_default());
    let (access_token, mut body) = (world.worker_token.borrow().clone(), json!({}));
    for _ in 0..CALLS_MAX {
        body["token"] = task["token"].clone();
        let request = ApiRequest::new(Method::POST, &path).token(access_token.as_deref()).json(body.clone());
        let reply = world.harness.ask(request.timeout(CALL_TIMEOUT), &mut rng).await;
        let is_answered = reply.as_ref().is_some_and(|reply| reply.status.is_success());
        let result = reply.map(|reply| reply.body).unwrap_or_default();
        tracing::info!(path, ?tree, %result, "a node answers a landing");
        if let Some((history, tree)) = tree {
            world.with_work(history, |_, work| work.note(tree, &result));
        }
        let (output, error) = (&result["output"], &result["error"]);
        let code = if is_answered { error["code"].as_str() } else { Some(HOST_UNAVAILABLE) };
        match (code, output.get(CommitOrder::OUTPUT)) {
            (Some(HOST_UNAVAILABLE), _) => {}
            (Some(MERGE_REFUSED), _) if error["retryable"] == true => break,
            (Some(code), _) => return failure(code, false),
            (None, None) => return json!({"type": "complete", "output": output}),
            (None, Some(order)) => {
                let (history, _) = commit_in(&order["parents"][0]);
                let built = world.with_work(history, |repository, work| {
                    build(&mut repository.commits, work, order, tree.map(|(_, id)| id))
                });
                body = match built {
                    Some(id) => json!({"parents": order["parents"], "commit": sha(history, id), "pack": ""}),
                    None => json!({"parents": order["parents"], "conflicts": [SHARED]}),
                };
            }
        }
        sleep(Duration::from_millis(rng.u64(..PAUSE_MS))).await;
    }
    let mut waiting = failure(MERGE_REFUSED, true);
    waiting["retryAfter"] = json!(PAUSE_MS);
    waiting["wait"] = json!(orc_api::WaitFor::Wake);
    waiting
}

impl Work {
    /// Records a node's answer to the landing of an agent's tree.
    fn note(&mut self, tree: Id, result: &Value) {
        let found = self.folders.iter().find(|(_, folder)| **folder == tree);
        let (&(issue, _), _) = found.expect("an agent has made the tree");
        self.answers.insert(issue, result.to_string());
        if result["error"]["code"] == "MERGED_UNAPPROVED" {
            let is_vetoed = result["error"]["message"].to_string().contains("has requested changes");
            self.endings.insert(issue, if is_vetoed { Ending::Vetoed } else { Ending::Overtaken });
        } else if result["output"]["done"] == true {
            let is_merged = result["output"]["merged"] == true;
            self.endings.insert(issue, if is_merged { Ending::Merged } else { Ending::Unmerged });
        }
    }
}

/// Equal orders give the same commit. Returns `None` for a conflict.
fn build(commits: &mut Commits, work: &mut Work, order: &Value, tree: Option<Id>) -> Option<Id> {
    let (key, parents) = ((order.to_string(), tree), commits_in(&order["parents"]));
    if let Some(id) = work.built.get(&key) {
        return Some(*id);
    }
    let is_merge = order["isMerge"] == true;
    if let (Some(tree), Some((_, head))) = (tree, order["existing"].as_str().and_then(of_sha))
        && commits.is_merge_of(tree, head, parents[0])
    {
        work.kept.insert(tree);
        return Some(head);
    }
    let changes = match tree.filter(|_| !is_merge) {
        Some(tree) => Some(commits.diff(parents[0], tree)),
        None => commits.merge(parents[0], parents[1]),
    };
    work.text_conflict_count += usize::from(changes.is_none());
    let has_green_parents = parents.iter().all(|parent| passes(&commits.0[*parent].files));
    let id = commits.add(parents, &changes?, order["message"].as_str().unwrap_or_default());
    work.semantic_conflict_count +=
        usize::from(is_merge && has_green_parents && !passes(&commits.0[id].files));
    commits.0[id].is_unsent = true;
    work.built.insert(key, id);
    Some(id)
}

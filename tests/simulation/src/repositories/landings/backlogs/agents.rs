//! The simulated planner, and an agent whose changes never conflict. The worker of landings does the rest.

use std::{rc::Rc, time::Duration};

use fastrand::Rng;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    super::{
        project::SOLUTIONS,
        worker::{self, commit_in, commits_in},
    },
    Start,
};
use crate::{
    repositories::{
        World,
        git::{Changes, sha},
    },
    system::elapsed,
};

/// The ids of the planned tasks, with those that they come after: a diamond, and one more.
pub const TASKS: [(&str, &[&str]); 5] =
    [("a", &[]), ("b", &["a"]), ("c", &["a"]), ("d", &["b", "c"]), ("e", &["d"])];

pub async fn execute(world: Rc<World>, order: Value, mut rng: Rng) -> Value {
    if order["action"] != "agent" {
        return worker::execute(world, order, rng).await;
    }
    let payload = &order["payload"];
    let (history, commit) = commit_in(&payload["env"]["ORC_GIT_SHA"]);
    let prompt = payload["prompt"].as_str().expect("an agent has a prompt");
    let numbers: Vec<u64> = prompt.split_whitespace().map_while(|word| word.parse().ok()).collect();
    if let [issue, 0, ..] = numbers[..] {
        let start = Start { issue, at: elapsed(), commit, prompt: prompt.to_owned() };
        tracing::info!(history, issue, commit, prompt, "an agent starts");
        world.with_work(history, |_, work| work.starts.push(start));
    }
    sleep(Duration::from_millis(rng.u64(100..6_000))).await;
    let Some(&issue) = numbers.first() else {
        let tasks =
            TASKS.map(|(id, after)| json!({"id": id, "title": id, "body": "Resolve it.", "after": after}));
        return json!({"type": "complete", "output": {"text": "", "tasks": tasks}});
    };
    let (onto, path) = (&payload["change"]["onto"], format!("{SOLUTIONS}{issue}"));
    let base = commits_in(onto).last().copied().unwrap_or(commit);
    let folder = world.with_work(history, |repository, work| {
        let edits = Changes::from([(path.clone(), Some("solved".to_owned()))]);
        let folder = repository.commits.add(vec![base], &edits, "Folder");
        work.folders.insert((issue, folder), folder);
        folder
    });
    let parents = onto.as_array().cloned().unwrap_or_default();
    let change = json!({"base": sha(history, base), "tree": sha(history, folder), "files": [{"path": path}], "parents": parents});
    json!({"type": "complete", "output": {"text": "Done.", "change": change}})
}

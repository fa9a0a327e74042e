//! The built-in actions of a worker: `echo`, `sleep`, `run`, `http`, `repo.*` and `agent`. In addition,
//! [`exec_handler`] turns any program into an action. All actions are task handlers for the worker runtime of
//! `orc_client`.

mod agent;
mod change;
mod checkout;
mod checkpoint;
mod cluster_outage;
mod container;
mod credentials;
mod cut;
mod exec;
mod exports;
mod faults;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod http;
mod isolation;
mod job;
mod json;
#[doc(hidden)]
pub mod machine_network;
mod masks;
mod output;
mod place;
mod pod;
mod process;
mod proxy;
mod redaction;
mod repo;
mod reports;
mod reserve;
mod run;
mod sandbox;
mod services;
mod setup;
mod shell;
mod simple;
mod stable_folder;
mod store_outage;
mod summary;
mod toolchains;
mod workdir;
mod workspaces;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use orc_api::abilities::{self, Ability};
use orc_client::{TaskError, TaskHandler, Worker};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

pub use agent::{Agents, InvalidAgentApiUrl, agent_handler};
pub use container::{ContainerEngine, NoContainerEngine};
pub use exec::{exec_handler, exec_handler_in};
pub use files::{UnpackError, remove_tree, unpack_artifact};
pub use isolation::Isolation;
pub use pod::{Pod, pod_labels};
pub use process::{exit_if_terminated_with_children, signal_mask_has, supervise_if_first_process};
pub use proxy::{InvalidNetwork, Network};
pub use sandbox::{NoSandbox, Sandbox};
pub use workdir::Workdir;
pub use workspaces::{Workspace, Workspaces};

/// The names of the built-in actions.
pub const BUILTIN: [&str; 6] = ["agent", "echo", "http", "repo", "run", "sleep"];

/// The cluster's limit for the size of a result.
const RESULT_BYTES_MAX: usize = 256 * 1024;

/// Returns 16 random hexadecimal digits.
fn random_name() -> String {
    format!("{:016x}", RandomState::new().hash_one(()))
}

/// Deserializes a map of strings. Numbers and booleans are converted to strings, because a workflow
/// expression can produce such values.
fn texts<'de, D: Deserializer<'de>>(values: D) -> Result<BTreeMap<String, String>, D::Error> {
    let values = BTreeMap::<String, Value>::deserialize(values)?;
    Ok(values.into_iter().map(|(name, value)| (name, text(value))).collect())
}

fn text(value: Value) -> String {
    match value {
        Value::String(text) => text,
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

/// The error for an action name that is not in [`BUILTIN`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no built-in action {name}, only {}", BUILTIN.join(", "))]
pub struct UnknownExecutor {
    pub name: String,
}

/// Registers the built-in actions listed in `allow` on a worker. The `agent` action is registered with
/// `claude-code` as its only provider.
///
/// ```no_run
/// # async fn example(orc: orc_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let worker = orc_client::Worker::new(orc).slots(4);
/// orc_executors::builtin(worker, &["echo", "sleep"])?.run_until_signal().await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`UnknownExecutor`] for a name that is not in [`BUILTIN`].
pub fn builtin(worker: Worker, allow: &[&str]) -> Result<Worker, UnknownExecutor> {
    builtin_in(worker, allow, &Workdir::default())
}

/// Like [`builtin`], but scripts and agents run in `workdir`.
///
/// # Errors
/// [`UnknownExecutor`] for a name that is not in [`BUILTIN`].
pub fn builtin_in(worker: Worker, allow: &[&str], workdir: &Workdir) -> Result<Worker, UnknownExecutor> {
    process::remove_abandoned();
    workdir.remove_unused();
    let worker = worker.labels(workdir.workspaces.iter().flat_map(Workspaces::labels));
    let worker = workdir.workspaces.iter().fold(worker, |worker, workspaces| {
        worker
            .labels(workspaces::ABILITIES.map(Ability::pair::<&str>))
            .labels([(abilities::PATHS_LABEL, workspaces.paths_id())])
            .unfit_while(workspaces.space().fault.subscribe())
    });
    let worker = worker.labels(workdir.isolation.labels()).labels(equipment(allow, workdir));
    let worker = worker.labels(workdir.pod.iter().flat_map(|_| pod::ABILITIES.map(Ability::pair::<&str>)));
    let worker = if allow.contains(&"agent") { answer_key_tests(worker, workdir) } else { worker };
    allow.iter().try_fold(worker, |worker, &name| {
        let handler: Arc<dyn TaskHandler> = match name {
            "agent" => agent_handler(Agents::default().working_in(workdir.clone())),
            "echo" => Arc::new(simple::Echo),
            "sleep" => return Ok(worker.task_fn("sleep", simple::sleep)),
            "run" => faults::guarded(workdir, run::Scripts { workdir: workdir.clone() }),
            "http" => return Ok(worker.task_fn("http", http::http)),
            "repo" => return Ok(repo::register(worker)),
            other => return Err(UnknownExecutor { name: other.to_owned() }),
        };
        Ok(worker.handler(name, handler))
    })
}

/// The labels from which `orc repo check` learns whether the worker has git and the key of a model.
fn equipment(allow: &[&str], workdir: &Workdir) -> Vec<(&'static str, String)> {
    let mut labels = Vec::new();
    if allow.iter().any(|name| ["agent", "repo"].contains(name)) {
        labels.push((abilities::GIT_LABEL, faults::GIT_VERSION.as_deref().unwrap_or("none").to_owned()));
    }
    if allow.contains(&"agent") {
        let apis = proxy::apis_with_key(&workdir.isolation.network);
        labels.push((
            abilities::MODELS_LABEL,
            if apis.is_empty() { "none".to_owned() } else { apis.join(",") },
        ));
    }
    labels
}

/// The worker calls the provider only when `orc repo check` sends this message.
fn answer_key_tests(worker: Worker, workdir: &Workdir) -> Worker {
    let network = workdir.isolation.network.clone();
    worker.on_message(abilities::KEY_MESSAGE, move |_: Value| {
        let network = network.clone();
        async move { Ok::<_, TaskError>(proxy::try_key(&network).await) }
    })
}

/// The error for a result larger than [`RESULT_BYTES_MAX`].
fn too_large() -> TaskError {
    TaskError::permanent("RESULT_TOO_LARGE", format!("the output is larger than {RESULT_BYTES_MAX} bytes"))
}

#[cfg(test)]
mod tests {
    use orc_client::wire::session::TaskOrder;
    use orc_client::worker::StopHandle;
    use orc_client::{Client, TaskCtx};

    use super::*;

    /// Creates an attempt context for tests. The context is not connected to a cluster.
    pub(crate) fn context() -> (TaskCtx, StopHandle) {
        let order =
            r#"{"taskId":"task_1","token":17,"attempt":2,"attemptsMax":3,"action":"a","runId":"run_1"}"#;
        let order: TaskOrder = serde_json::from_str(order).expect("an order");
        TaskCtx::detached(order)
    }

    #[test]
    fn allowing_an_unknown_action_is_an_error() {
        let worker = || Worker::new(Client::builder().nodes(["127.0.0.1:1"]).build().expect("an address"));
        assert!(builtin(worker(), &BUILTIN).is_ok());
        let unknown = builtin(worker(), &["echo", "rm"]).err().expect("refused");
        assert_eq!(
            unknown.to_string(),
            "there is no built-in action rm, only agent, echo, http, repo, run, sleep"
        );
    }
}

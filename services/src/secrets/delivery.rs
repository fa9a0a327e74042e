//! Fills secrets into the payload of a task, just before the task leaves the node.

use std::sync::LazyLock;

use orc_api::{ID_TOKEN_SECRET, codes, setup::TaskSecrets};
use orc_domain::{Failure, Json, Run, Task};
use orc_workflow::expression::fill_secrets;

use super::SecretStore;
use crate::identity::token::issue;

impl SecretStore {
    /// Returns the payload with the secrets of `run`, and these secrets. `None` if the step uses none.
    pub async fn fill(
        &self,
        task: &Task,
        run: &Run,
        config: &Json,
        payload: &Json,
    ) -> Result<Option<(Json, TaskSecrets)>, Failure> {
        let known = LazyLock::new(|| self.current());
        let fill_with = |token: Option<&str>| {
            let mut used = TaskSecrets::default();
            let filled = fill_secrets(config, payload, |name| {
                let stored = known.of_run(&self.cluster, run, name).ok();
                stored.or(token.filter(|_| name == ID_TOKEN_SECRET)).inspect(|value| used.insert(name, value))
            });
            filled.map(|filled| filled.zip(Some(used)))
        };
        let filled = match fill_with(None) {
            Err(name) if name == ID_TOKEN_SECRET && run.origin.git.is_some() => {
                // The box keeps the future of every delivery small.
                let token = Box::pin(issue(&self.cluster, run.id, task)).await;
                fill_with(Some(&token.map_err(|why| self.missing(&name, &why.to_string()))?))
            }
            filled => filled,
        };
        filled.map_err(|name| {
            self.missing(&name, &known.of_run(&self.cluster, run, &name).err().unwrap_or_default())
        })
    }

    fn missing(&self, name: &str, hint: &str) -> Failure {
        let message = format!("{} has no secret {name}: {hint}", self.cluster.node());
        tracing::warn!("{message}");
        Failure::new(codes::SECRET_MISSING, message)
    }
}

//! A worker's means of isolating steps. A step that asks for others is refused, and never runs without them.

use orc_api::abilities;
use orc_client::TaskError;

use crate::sandbox::NO_SANDBOX;
use crate::setup::StepSetup;
use crate::{ContainerEngine, Network, Sandbox};

/// Where a worker may run scripts and agents. By default, they run only directly on its machine.
#[derive(Clone, Debug, Default)]
pub struct Isolation {
    pub engine: Option<ContainerEngine>,
    pub sandbox: Option<Sandbox>,
    /// The settings of the proxy that is the exit of a sandbox.
    pub network: Network,
    /// Whether scripts need a container or a sandbox.
    pub is_required_of_scripts: bool,
    /// Whether agents need one too.
    pub is_required_of_all: bool,
}

impl Isolation {
    pub(crate) fn labels(&self) -> impl Iterator<Item = (String, String)> + use<> {
        let labels = [
            (self.engine.is_some(), abilities::CONTAINER.pair()),
            (self.engine.is_some(), abilities::CONTAINER_SANDBOX.pair()),
            (self.engine.as_ref().is_some_and(|engine| engine.allows_gpus), abilities::GPU.pair()),
            (self.engine.is_some(), abilities::SERVICE_CONTAINERS.pair()),
            (self.sandbox.is_some(), abilities::SANDBOX.pair()),
            (self.is_required_of_scripts || self.is_required_of_all, (abilities::HOST.label, "false")),
            (self.is_required_of_all, (abilities::HOST_AGENTS.label, "false")),
        ];
        labels
            .into_iter()
            .filter(|label| label.0)
            .map(|(_, (name, value))| (name.to_owned(), value.to_owned()))
    }

    /// Labels can be set by hand, so the worker checks again that it may run the step.
    pub(crate) fn check(&self, setup: &StepSetup) -> Result<(), TaskError> {
        match (&setup.container, &setup.sandbox) {
            (Some(_), _) => self.engine().map(drop),
            (None, Some(_)) => self.sandbox().map(drop),
            (None, None) if setup.must_be_isolated => Err(TaskError::permanent(
                "HOST_NOT_ALLOWED",
                "this worker runs no such step directly on its machine: give the step an `image` or a `sandbox`",
            )),
            (None, None) => Ok(()),
        }
    }

    pub(crate) fn engine(&self) -> Result<&ContainerEngine, TaskError> {
        let message = "the step has an `image`, but this worker was started without `--allow container`";
        self.engine.as_ref().ok_or_else(|| TaskError::permanent("NO_CONTAINER_ENGINE", message))
    }

    pub(crate) fn sandbox(&self) -> Result<&Sandbox, TaskError> {
        let message = "the step has a `sandbox`, but this worker cannot start one: `orc worker --require-sandbox` \
                       shows the reason";
        self.sandbox.as_ref().ok_or_else(|| TaskError::permanent(NO_SANDBOX, message))
    }
}

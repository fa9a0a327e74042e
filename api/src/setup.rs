//! The parts of the worker protocol that serve pipelines: the setup of a task, workspaces and variables.
//! These types extend the messages in [`crate::session`] with optional fields.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    Raw,
    session::{ComponentMessage, NodeMessage},
};

/// The `setup` field of a task. It tells the worker how to prepare the attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Setup {
    /// The folder that the task shares with other tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workspace: Option<WorkspaceOrder>,
    /// The run around the block that contains the task. Absent if the task is not in a block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outer_run_id: Option<String>,
    /// The earlier run, if the task belongs to a retry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_of: Option<String>,
    /// The step's `artifacts`, `files`, `cache`, `container` and `services`.
    #[serde(flatten)]
    pub step: Map<String, Value>,
}

/// The workspace of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WorkspaceOrder {
    /// The id of the workspace, which is a valid folder name.
    pub id: String,
    /// Whether the worker may create the folder. Otherwise, a missing folder means that the files are lost.
    #[serde(default)]
    pub create: bool,
    /// The cluster that owns the folder.
    #[serde(default, rename = "clusterId")]
    pub cluster_id: String,
}

impl WorkspaceOrder {
    /// Creates the order from its parts.
    pub fn new(id: impl Into<String>, create: bool) -> Self {
        Self { id: id.into(), create, cluster_id: String::new() }
    }
}

/// A message from a node, together with the setup if the message is a task.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct WithSetup<M> {
    /// The other fields of the message.
    #[serde(flatten)]
    pub message: M,
    /// Absent if the task needs no preparation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<Box<Setup>>,
}

impl<M> WithSetup<M> {
    /// Adds a setup to a message.
    pub fn new(message: M, setup: Option<Box<Setup>>) -> Self {
        Self { message, setup }
    }
}

impl<M> From<M> for WithSetup<M> {
    fn from(message: M) -> Self {
        Self::new(message, None)
    }
}

impl WithSetup<NodeMessage> {
    /// Reads one line of a frame.
    ///
    /// # Errors
    /// Returns an error if the line is not a valid message.
    pub fn from_line(line: &str) -> Result<Self, serde_json::Error> {
        #[derive(Deserialize)]
        struct Field {
            setup: Option<Box<Setup>>,
        }
        let message = NodeMessage::from_line(line)?;
        // Most tasks have no setup. The text search saves them a second pass of the parser.
        if !matches!(message, NodeMessage::Task(_)) || !line.contains("\"setup\"") {
            return Ok(message.into());
        }
        Ok(Self::new(message, serde_json::from_str::<Field>(line)?.setup))
    }
}

/// A message from a component, together with the variables that a completed attempt sets.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct WithVars<M> {
    /// The other fields of the message.
    #[serde(flatten)]
    pub message: M,
    /// A JSON object with the new values of the run's variables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vars: Option<Raw>,
}

impl<M> WithVars<M> {
    /// Adds variables to a message.
    pub fn new(message: M, vars: Option<Raw>) -> Self {
        Self { message, vars }
    }
}

impl WithVars<ComponentMessage> {
    /// Reads one line of a frame.
    ///
    /// # Errors
    /// Returns an error if the line is not a valid message.
    pub fn from_line(line: &str) -> Result<Self, serde_json::Error> {
        #[derive(Deserialize)]
        struct Field {
            vars: Option<Raw>,
        }
        let message = ComponentMessage::from_line(line)?;
        if !matches!(message, ComponentMessage::Complete(_)) || !line.contains("\"vars\"") {
            return Ok(Self::new(message, None));
        }
        Ok(Self::new(message, serde_json::from_str::<Field>(line)?.vars))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::encode_frame;

    #[test]
    fn older_readers_ignore_the_setup_and_the_variables() {
        let task = r#"{"type":"task","taskId":"t","token":1,"attempt":1,"attemptsMax":3,"action":"a","name":"n","payload":{"setup" : 1}"#;
        for end in ["}", r#","setup":{"workspace":{"id":"w","create":true,"clusterId":"c"},"files":[]}}"#] {
            let line = format!("{task}{end}");
            assert_eq!(encode_frame([&WithSetup::from_line(&line).unwrap()]), line);
            assert_eq!(encode_frame([&NodeMessage::from_line(&line).unwrap()]), format!("{task}}}"));
        }
        let line = r#"{"type":"complete","taskId":"t","token":1,"output":{"vars":2},"vars":{"a":1}}"#;
        assert_eq!(encode_frame([&WithVars::from_line(line).unwrap()]), line);
        assert!(ComponentMessage::from_line(line).is_ok());
    }
}

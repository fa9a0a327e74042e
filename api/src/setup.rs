//! Extends the messages in [`crate::session`] with optional fields: the setup, the trace, the secrets and
//! the credential of a task, workspaces and variables.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    Ending, Problem, Raw,
    session::{ComponentMessage, NodeMessage, Parser, PlainJson},
    trace::TraceContext,
};

/// The `setup` field of a task. It tells the worker how to prepare the attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    /// Letters and digits that are the same in each run. If the path of a new folder is made from them, caches
    /// that contain absolute paths stay usable. Absent if the folder exists or has no such cache.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_name: Option<String>,
    /// When the top-level run, or the first run that it repeats, was requested. Restored caches should get
    /// earlier modification times. Absent if the step has no cache.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_at: Option<crate::Timestamp>,
    /// The step's `artifacts`, `files`, `cache`, `container` and `services`.
    #[serde(flatten)]
    pub step: Map<String, Value>,
}

/// The workspace of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    /// Whether the worker should rebuild a missing folder from the task's checkpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checkpoint: bool,
    /// Whether the cluster repeats scripts after a loss, so that they need not update the checkpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recorded: bool,
    /// Whether the job can start again if this attempt's result is in doubt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeatable: bool,
    /// A line for the log, if the job has started again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
    /// For a script with effects: whether to `store` its files as the checkpoint `orc.effects`, or `restore` them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effects: Option<String>,
    /// Whether the job has seals: its checkpoints also hold its homes, and return at their old path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sealed: bool,
    /// Whether the attempt only stores a seal, and ignores its action and payload.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub seal: bool,
    /// Whether the file of a job with seals has an agent. Its checkpoints omit the commit only if the nodes keep it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub agents: bool,
}

impl WorkspaceOrder {
    /// Creates the order from its parts.
    pub fn new(id: impl Into<String>, create: bool) -> Self {
        Self {
            id: id.into(),
            create,
            cluster_id: String::new(),
            checkpoint: false,
            recorded: false,
            repeatable: false,
            notice: None,
            effects: None,
            sealed: false,
            seal: false,
            agents: false,
        }
    }
}

/// How long an attempt may go on after a `cancel` or its deadline. The cluster waits for the sum of both times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Grace {
    /// The milliseconds in which the work may stop by itself.
    pub stop: u64,
    /// The further milliseconds in which the worker must store artifacts and send its result.
    pub report: u64,
}

impl Grace {
    /// Creates the grace from its parts.
    #[must_use]
    pub fn new(stop: Duration, report: Duration) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self { stop: millis(stop), report: millis(report) }
    }
}

/// The credential with which an attempt calls the API. Its `Debug` form hides it.
#[derive(Clone)]
pub struct TaskCredential(Arc<str>);

impl TaskCredential {
    /// Wraps the text of a credential.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(text.into())
    }

    /// The secret text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Nodes write the credential last and without escapes, so it needs no second pass of the parser.
    fn at_end_of(line: &str) -> Option<Self> {
        let (before, text) = line.trim_end().strip_suffix("\"}")?.rsplit_once('"')?;
        before.ends_with(r#","credential":"#).then(|| Self::new(text))
    }
}

impl Serialize for TaskCredential {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl fmt::Debug for TaskCredential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("***")
    }
}

/// The secrets in the payload and the setup of a task, by name.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TaskSecrets(BTreeMap<String, String>);

impl TaskSecrets {
    /// Adds a secret.
    pub fn insert(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    /// Adds a value that another step of the run has hidden with `::add-mask::`.
    pub fn insert_mask(&mut self, value: &str) {
        self.insert(&format!("add-mask:{}", self.0.len()), value);
    }

    /// Whether a name stands for a value of [`TaskSecrets::insert_mask`].
    #[must_use]
    pub fn is_mask(name: &str) -> bool {
        name.starts_with("add-mask:")
    }

    /// The names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl fmt::Debug for TaskSecrets {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.0.keys()).finish()
    }
}

/// A message from a node, together with the optional fields of a task or a `bye`.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
#[cfg_attr(test, schemars(rename = "Assignment", description = "An attempt to start."))]
pub struct WithSetup<M> {
    /// The other fields of the message.
    #[serde(flatten)]
    pub message: M,
    /// Absent if the task needs no preparation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<Box<Setup>>,
    /// The explanation of a `bye`, if the component's `hello` is invalid or its token does not allow it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub problem: Option<Box<Problem>>,
    /// The parent for the attempt's own spans. Absent if the task is not part of a trace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceContext>,
    /// The values that a worker should hide before it cuts a text. Absent if the task uses no secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets: Option<TaskSecrets>,
    /// Present for scripts, agents and steps with `cancelGrace`. It replaces the worker's own setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace: Option<Grace>,
    /// An order that arrives after this cluster time has lost much of its time limit. The worker should connect
    /// again without starting it, and then gets it with a new deadline. Only WebSocket sessions have this field.
    #[serde(rename = "beginBefore", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(skip))]
    pub begin_before: Option<u64>,
    /// The number of the last entry in the task's journal. Absent if the journal is empty.
    #[serde(rename = "journalLength", skip_serializing_if = "Option::is_none")]
    pub journal_length: Option<u32>,
    /// The credential of a task, unless access is open.
    // This must stay the last field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credential: Option<TaskCredential>,
}

impl<M> WithSetup<M> {
    /// Adds a setup to a message.
    pub fn new(message: M, setup: Option<Box<Setup>>) -> Self {
        Self {
            message,
            setup,
            problem: None,
            trace: None,
            secrets: None,
            grace: None,
            begin_before: None,
            journal_length: None,
            credential: None,
        }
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
            problem: Option<Box<Problem>>,
            trace: Option<TraceContext>,
            secrets: Option<TaskSecrets>,
            grace: Option<Grace>,
            #[serde(rename = "beginBefore")]
            begin_before: Option<u64>,
            #[serde(rename = "journalLength")]
            journal_length: Option<u32>,
        }
        let mut read = Self::from(NodeMessage::from_line(line)?);
        if matches!(read.message, NodeMessage::Task(_)) {
            read.credential = TaskCredential::at_end_of(line);
            Field {
                setup: read.setup,
                trace: read.trace,
                secrets: read.secrets,
                grace: read.grace,
                begin_before: read.begin_before,
                journal_length: read.journal_length,
                ..
            } = serde_json::from_str(line)?;
        } else if matches!(read.message, NodeMessage::Bye(_)) {
            read.problem = serde_json::from_str::<Field>(line)?.problem;
        }
        Ok(read)
    }
}

/// A message from a component, together with the optional fields of a result.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct WithVars<M> {
    /// The other fields of the message.
    #[serde(flatten)]
    pub message: M,
    /// A JSON object with the new values of the run's variables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vars: Option<Raw>,
    /// How the attempt has ended.
    // This must stay the last field.
    #[serde(flatten)]
    pub ending: Ending,
}

impl<M> WithVars<M> {
    /// Adds variables to a message.
    pub fn new(message: M, vars: Option<Raw>) -> Self {
        Self { message, vars, ending: Ending::default() }
    }
}

impl WithVars<ComponentMessage> {
    /// Reads one line of a frame.
    ///
    /// # Errors
    /// Returns an error if the line is not a valid message.
    pub fn from_line(line: &str) -> Result<Self, serde_json::Error> {
        Self::parse::<PlainJson>(line)
    }

    #[doc(hidden)]
    pub fn parse<P: Parser>(line: &str) -> Result<Self, serde_json::Error> {
        #[derive(Deserialize)]
        struct Field {
            vars: Option<Raw>,
        }
        let mut read = Self::new(ComponentMessage::parse::<P>(line)?, None);
        let is_complete = matches!(read.message, ComponentMessage::Complete(_));
        if is_complete && line.contains("\"vars\"") {
            read.vars = serde_json::from_str::<Field>(line)?.vars;
        }
        // The libraries end the usual result in this way, which saves it a second pass of the parser.
        if is_complete && line.ends_with(r#","inTime":true}"#) {
            read.ending.in_time = Some(true);
        } else if matches!(read.message, ComponentMessage::Fail(_))
            || ((is_complete || matches!(read.message, ComponentMessage::Heartbeat(_)))
                && line.contains("\"inTime\""))
        {
            read.ending = serde_json::from_str(line)?;
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::encode_frame;

    #[test]
    fn a_payload_or_name_cannot_pose_as_the_credential() {
        for end in [r#""payload":{"a":1,"credential":"x"}"#, r#""name":",\"credential\":\"x""#] {
            let line = format!(r#"{{"type":"task","taskId":"t","token":1,"action":"a",{end}}}"#);
            assert!(WithSetup::from_line(&line).unwrap().credential.is_none(), "{line}");
        }
    }

    #[test]
    fn older_readers_ignore_the_setup_and_the_variables() {
        let task = r#"{"type":"task","taskId":"t","token":1,"attempt":1,"attemptsMax":3,"action":"a","name":"n","payload":{"setup" : 1}"#;
        for end in [
            "}",
            r#","secrets":{"KEY":"value"}}"#,
            r#","grace":{"stop":8000,"report":2000}}"#,
            r#","setup":{},"credential":"orck_1"}"#,
            r#","trace":{"traceparent":"00-0af7651916cd43dd8448eb211c80319c-00ad6b7169203331-01"}}"#,
            r#","setup":{"workspace":{"id":"w","create":true,"clusterId":"c"},"files":[]}}"#,
        ] {
            let line = format!("{task}{end}");
            assert_eq!(encode_frame([&WithSetup::from_line(&line).unwrap()]), line);
            assert_eq!(encode_frame([&NodeMessage::from_line(&line).unwrap()]), format!("{task}}}"));
        }
        let line = r#"{"type":"complete","taskId":"t","token":1,"output":{"vars":2},"vars":{"a":1}}"#;
        assert_eq!(encode_frame([&WithVars::from_line(line).unwrap()]), line);
        assert!(ComponentMessage::from_line(line).is_ok());
    }

    #[test]
    fn an_output_cannot_pose_as_the_ending() {
        for (end, in_time) in [
            (r#""output":1,"inTime":true}"#, Some(true)),
            (r#""inTime": false, "output":1}"#, Some(false)),
            (r#""output":{"a":1,"inTime":true}}"#, None),
            (r#""output":1,"x\",\"inTime":true}"#, None),
        ] {
            let line = format!(r#"{{"type":"complete","taskId":"t","token":1,{end}"#);
            assert_eq!(WithVars::from_line(&line).unwrap().ending.in_time, in_time, "{line}");
        }
        let line = r#"{"type":"fail","taskId":"t","token":1,"error":{"code":"A","message":"b"},"wait":"time","inTime":true}"#;
        assert_eq!(encode_frame([&WithVars::from_line(line).unwrap()]), line);
    }
}

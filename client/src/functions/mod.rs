//! Durable functions: workflows that are written as ordinary code. The cluster records the result of each step. After
//! an interruption, the function starts again from its first line, and recorded steps return without running.
//!
//! ```no_run
//! # async fn example(orc: orc_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//! use orc_client::{Flow, Function, TaskError, Worker};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct User { name: String }
//! async fn welcome(user: &User) -> Result<(), TaskError> { Ok(()) }
//! async fn charge(user: &User) -> Result<u32, TaskError> { Ok(20) }
//!
//! let trial = Function::new("trial", async |flow: &mut Flow, user: User| {
//!     flow.step("welcome", &user, welcome).await?;
//!     flow.sleep("trial", Duration::from_hours(14 * 24)).await?;
//!     flow.step("charge", &user, charge).effects().await
//! });
//! let worker = Worker::new(orc.clone()).function(&trial).start();
//! trial.start(&orc, &User { name: "Ada".into() }).send().await?;
//! # Ok(())
//! # }
//! ```
//!
//! `&mut Flow` refuses two calls that overlap, because their keys would depend on timing. Use [`Flow::all`],
//! [`Flow::map`] or [`Flow::race`], whose branches have a `Flow` each.
//!
//! ```compile_fail,E0499
//! async fn both(flow: &mut orc_client::Flow) {
//!     let _ = tokio::join!(flow.signal::<u32>("a"), flow.signal::<u32>("b"));
//! }
//! ```

mod check;
mod cluster;
mod engine;
mod flow;
mod fork;
mod keys;
mod replay;
mod retry;
mod spend;
mod step;
pub mod testing;
#[cfg(test)]
mod tests;
mod unreached;

use std::marker::PhantomData;
use std::sync::Arc;

use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

pub use check::Divergence;
pub(crate) use cluster::FunctionHandler;
pub use flow::Flow;
pub use fork::{All, BranchFn, Race};
pub use step::Step;

use crate::wire::Raw;
use crate::worker::{decode, encode};
use crate::{Client, Start, TaskError, Workflow};

/// The code of an error in the use of [`Flow`], such as a key that is used twice.
pub const FLOW_MISUSED: &str = "FLOW_MISUSED";
/// The code of a step whose result does not fit into an entry.
const RESULT_TOO_LARGE: &str = "RESULT_TOO_LARGE";

/// Begins one execution of a function. It fails if the input does not have the function's type.
type Body =
    Arc<dyn Fn(Flow, &Raw) -> Result<BoxFuture<'static, Result<Raw, TaskError>>, TaskError> + Send + Sync>;

/// Says that the future of an async function of a [`Flow`] and an input is `Send`, which `AsyncFnOnce` cannot.
pub trait FlowFn<'f, In, Out> {
    /// The future that the function returns.
    type Work: Future<Output = Result<Out, TaskError>> + Send;

    /// Calls the function.
    fn begin(self, flow: &'f mut Flow, input: In) -> Self::Work;
}

impl<'f, F, In, Out, Work> FlowFn<'f, In, Out> for F
where
    F: FnOnce(&'f mut Flow, In) -> Work,
    Work: Future<Output = Result<Out, TaskError>> + Send,
{
    type Work = Work;

    fn begin(self, flow: &'f mut Flow, input: In) -> Work {
        self(flow, input)
    }
}

/// A durable function with the definition of its workflow. [`Worker::function`](crate::Worker::function) offers it.
#[must_use]
pub struct Function<In, Out> {
    untyped: Untyped,
    types: PhantomData<fn(In) -> Out>,
}

#[derive(Clone)]
pub(crate) struct Untyped {
    pub(crate) name: String,
    body: Body,
    calls: Map<String, Value>,
    step_fields: Map<String, Value>,
    workflow_fields: Map<String, Value>,
}

impl<In, Out> Function<In, Out> {
    /// Creates a function. `name` is its action and the name of its workflow. Its input is the object of the run's
    /// inputs, or `()` if there are none. Each execution calls a clone of `body`.
    pub fn new<F>(name: impl Into<String>, body: F) -> Self
    where
        F: AsyncFnOnce(&mut Flow, In) -> Result<Out, TaskError> + for<'f> FlowFn<'f, In, Out>,
        F: Clone + Send + Sync + 'static,
        In: DeserializeOwned + Send + 'static,
        Out: Serialize + 'static,
    {
        let body: Body = Arc::new(move |mut flow, input| {
            let (body, input) =
                (body.clone(), decode_input(input).map_err(|error| flow.ctx().pass_on(error))?);
            Ok(Box::pin(async move {
                let output = body.begin(&mut flow, input).await;
                flow.check_last_call();
                encode(&output?)
            }))
        });
        let [calls, step_fields, workflow_fields] = Default::default();
        let untyped = Untyped { name: name.into(), body, calls, step_fields, workflow_fields };
        Self { untyped, types: PhantomData }
    }

    /// Declares a step of a workflow file for [`Flow::call`]. Its expressions read the call's input as `call`.
    pub fn call(mut self, name: &str, step: Value) -> Self {
        self.untyped.calls.insert(name.to_owned(), step);
        self
    }

    /// Sets a field of the function's step, such as `timeout`, `retry`, `labels` or `cancelGrace` (default 30 s).
    pub fn step_field(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.untyped.step_fields.insert(name.to_owned(), value.into());
        self
    }

    /// Sets a field of the function's workflow, such as `budget`, `concurrency` or `triggers`.
    pub fn workflow_field(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.untyped.workflow_fields.insert(name.to_owned(), value.into());
        self
    }

    /// The function's workflow of one step, for [`Workflows::apply`](crate::Workflows::apply).
    #[must_use]
    pub fn definition(&self) -> Value {
        self.untyped.definition()
    }

    /// Prepares a run of the function's [definition](Self::definition).
    pub fn start(&self, client: &Client, input: &In) -> Start
    where
        In: Serialize,
    {
        client.runs().start(Workflow::definition(self.definition())).inputs(input)
    }

    pub(crate) fn untyped(&self) -> &Untyped {
        &self.untyped
    }
}

impl<In, Out> Clone for Function<In, Out> {
    fn clone(&self) -> Self {
        Self { untyped: self.untyped.clone(), types: PhantomData }
    }
}

impl<In, Out> std::fmt::Debug for Function<In, Out> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Function").field(&self.untyped.name).finish()
    }
}

impl Untyped {
    fn definition(&self) -> Value {
        let mut step =
            json!({ "id": "main", "action": self.name, "with": "${{ inputs }}", "cancelGrace": "30s" });
        if !self.calls.is_empty() {
            step["calls"] = self.calls.clone().into();
        }
        for (name, value) in &self.step_fields {
            step[name] = value.clone();
        }
        let mut workflow = json!({ "name": self.name, "steps": [step] });
        for (name, value) in &self.workflow_fields {
            workflow[name] = value.clone();
        }
        workflow
    }
}

/// A run without inputs has `{}`, which Serde does not accept for `()`.
fn decode_input<In: DeserializeOwned>(input: &Raw) -> Result<In, TaskError> {
    decode(input).or_else(|error| match input.get() {
        "{}" => serde_json::from_str("null").map_err(|_| error),
        _ => Err(error),
    })
}

fn misused(message: String) -> TaskError {
    TaskError::permanent(FLOW_MISUSED, message)
}

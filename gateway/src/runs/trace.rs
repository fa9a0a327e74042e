//! Finds the trace of a run. A run stores only its caller's trace context, in labels. Child runs share the
//! trace of their root.

use orc_api::{
    headers,
    session::TaskOrder,
    trace::{Span, TRACEPARENT_LABEL, TRACESTATE_LABEL, TraceContext},
};
use orc_domain::{Labels, Run};

use crate::{
    Gateway,
    http::{call::Call, problem::Refusal},
};

/// Stores the trace context of a call in the labels of a new run. As W3C requires, an invalid context is ignored.
pub fn continue_trace(call: &Call, labels: &mut Labels) {
    let values = |name| call.headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    let mut parents = values(headers::TRACEPARENT);
    let (Some(parent), None) = (parents.next(), parents.next()) else { return };
    let state = values(headers::TRACESTATE).collect::<Vec<_>>().join(",");
    let Some(context) = TraceContext::parse(parent, Some(&state)) else { return };
    leave_trace(labels);
    labels.insert(TRACEPARENT_LABEL.into(), context.traceparent.to_string().into());
    labels.extend(context.tracestate.map(|state| (TRACESTATE_LABEL.into(), state.into())));
}

/// Removes the trace context from labels that were copied from another run.
fn leave_trace(labels: &mut Labels) {
    labels.remove(TRACEPARENT_LABEL);
    labels.remove(TRACESTATE_LABEL);
}

impl Gateway {
    /// The trace context that an attempt receives. A node that exports no traces passes on the caller's context
    /// unchanged, because the attempt's span would be missing from the trace.
    pub fn trace_of_attempt(&self, run: &Run, order: &TaskOrder) -> Option<TraceContext> {
        if let Some(parent) = &run.parent {
            return self.trace_of_attempt(&*self.cluster.run(&parent.run)?, order);
        }
        if !self.exports_traces {
            return context_of_caller(run);
        }
        let span = Span::Attempt(order.run_id.as_deref()?, order.step_id.as_deref()?, order.token);
        Some(trace_of_root(run).at(span))
    }

    /// The span of a run. Returns `None` if the node exports no traces, or if an ancestor has been deleted.
    pub async fn trace_of_run(&self, run: &Run) -> Result<Option<TraceContext>, Refusal> {
        if !self.exports_traces {
            return Ok(None);
        }
        let mut ancestor = None;
        while let Some(parent) = ancestor.as_deref().unwrap_or(run).parent.as_ref().map(|parent| parent.run) {
            let Some(parent) = self.cluster.find_run(parent).await? else { return Ok(None) };
            ancestor = Some(parent);
        }
        Ok(Some(trace_of_root(ancestor.as_deref().unwrap_or(run)).at(Span::Run(&run.id.to_string()))))
    }
}

/// Without a caller's trace, the id of the trace is the id of the run.
fn trace_of_root(root: &Run) -> TraceContext {
    context_of_caller(root).unwrap_or_else(|| TraceContext::sampled(root.id.0.as_u128()))
}

/// The labels are parsed again, because a caller can also set them directly.
fn context_of_caller(root: &Run) -> Option<TraceContext> {
    let label = |name| root.labels.get(name).map(|value| &**value);
    TraceContext::parse(label(TRACEPARENT_LABEL)?, label(TRACESTATE_LABEL))
}

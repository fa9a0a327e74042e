//! The operations that describe a node: status, probes, metrics and the manual.

use super::Area;
use crate::{
    openapi::{Object, operation::*},
    paths::*,
    *,
};

pub fn system() -> Area {
    let operations = vec![
        get(STATUS, "getStatus", "Get the status")
            .reads()
            .ok::<StatusWithAccess>("The health of this node and the counts of the cluster."),
        get(ACTIVITY, "getActivity", "Get the throughput")
            .about("Every node counts the work of the whole cluster in memory, from its own start.")
            .query::<ActivityQuery>()
            .example_query("window=24h")
            .ok::<Activity>("Ended runs and started attempts over time."),
        get(INFO, "getInfo", "Get the version").ok::<NodeInfo>("The program, the node and its cluster."),
        get(HEALTHZ, "checkLiveness", "Check that the node is alive")
            .text("text/plain", "The process is alive."),
        get(READYZ, "checkReadiness", "Check that the node is ready")
            .about(
                "A node that is not ready answers 503. With access on, only a caller with a token sees why.",
            )
            .text("text/plain", "The node can call the leader, and is up to date."),
        get(METRICS, "getMetrics", "Get the metrics")
            .text("text/plain", "The [metrics](/docs/reference/metrics) of this node, for Prometheus.")
            .fails(&[404]),
        get(CALLS, "openCallChannel", "Open a call channel")
            .websocket("The connection is now a [call channel](/docs/reference/http-api#call-channels)."),
        get(OPENAPI, "getOpenApi", "Get the OpenAPI document").ok::<Object>("This API in OpenAPI 3.1."),
        get(DOCS, "getManual", "Get the manual")
            .query::<ManualQuery>()
            .text("text/html", "The table of contents, or the results of the search."),
        get(DOCS_PAGE, "getManualPage", "Get a page of the manual")
            .text("text/html", "The page.")
            .empty(302, "The page has moved."),
        get(DOCS_PROBLEM, "explainProblem", "Look up an error code")
            .about("The `type` of each error is such a path.")
            .option("--include")
            .empty(302, "A redirect to the code's row in the manual."),
    ];
    Area {
        name: "system",
        title: "System",
        description: "These calls describe the node that answers. [Monitoring](/docs/operations/monitoring) shows \
                      how to use them.",
        operations,
    }
}

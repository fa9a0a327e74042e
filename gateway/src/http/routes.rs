//! The route table of the HTTP API: each path with its methods and handlers. The 404 and 405 responses are
//! derived from this table.

use std::{future::Future, pin::Pin, sync::Arc};

use orc_api::paths;
use warp::http::Method;

use crate::{
    Gateway, artifacts,
    cluster::{self, backup, config, nodes, system},
    components::{self, attempts, durable, messages, poll, session},
    events,
    http::{call::Call, channel as calls, reply::Answered},
    logs::{self, store as logs_take, stream as logs_stream},
    manual,
    runs::{self, approvals, batches, explain, family, repeat as repeats, start as runs_start, steps},
    state::{self, history as state_kept, snapshots, watch, write as state_write},
    tasks::{self, backlog as tasks_backlog, create as tasks_create, dead_letters as tasks_dead},
    workflows::{self, hooks, schedules, validate, versions as workflow_versions},
};

pub type Handler = fn(Arc<Gateway>, Call) -> Pin<Box<dyn Future<Output = Answered> + Send>>;

/// The handler for one HTTP method on a path.
pub struct Endpoint {
    method: Method,
    pub handler: Handler,
    /// Whether the call adds data. A node whose disk or memory is nearly full refuses such calls.
    pub adds_data: bool,
}

pub struct Route {
    /// The path with placeholders; also the route's label in metrics.
    pub template: &'static str,
    endpoints: &'static [Endpoint],
}

/// `GET` the steps of a run.
pub const RUN_STEPS: &str = "/api/v1/runs/{id}/steps";
/// `GET` one version of a state key.
pub const STATE_VERSION: &str = "/api/v1/state/keys/{key}/versions/{version}";
/// `GET` the name, version and cluster of this node.
pub const INFO: &str = "/api/v1/info";

/// `GET` the manual.
const DOCS: &str = "/docs/";
/// `GET` a page of the manual.
const DOCS_PAGE: &str = "/docs/{*page}";
/// `GET` the explanation of an error. The error's `type` field contains this path.
const DOCS_PROBLEM: &str = "/docs/problems/{code}";

macro_rules! routes {
    (@is adds) => { true };
    (@is) => { false };
    ($($path:expr => $($method:ident $(@$adds:ident)? $($handler:ident)::+),+;)+) => {
        &[$(Route {
            template: $path,
            endpoints: &[$(Endpoint {
                method: Method::$method,
                handler: |gateway, call| Box::pin($($handler)::+(gateway, call)),
                adds_data: routes!(@is $($adds)?),
            }),+],
        }),+]
    };
}

pub static ROUTES: &[Route] = routes! {
    paths::CALLS => GET calls::connect;
    paths::RUNS => GET runs::list, POST @adds runs_start::start;
    paths::RUN => GET runs::get, DELETE runs::delete;
    paths::RUN_WAIT => GET runs::wait;
    RUN_STEPS => GET runs::steps;
    paths::RUN_CANCEL => POST runs::cancel;
    paths::RUN_PAUSE => POST runs::pause;
    paths::RUN_RESUME => POST runs::resume;
    paths::BATCHES => GET batches::list, POST batches::start;
    paths::BATCH => GET batches::get;
    paths::BATCH_CANCEL => POST batches::cancel;
    paths::RUN_TERMINATE => POST runs::terminate;
    paths::RUN_SIGNAL => POST runs::signal;
    paths::RUN_RETRY => POST @adds repeats::retry;
    paths::RUN_RERUN => POST @adds repeats::rerun;
    paths::RUN_PLAY => POST @adds runs::manual::play;
    paths::RUN_VARS => POST runs::manual::set_vars;
    paths::RUN_CHILDREN => GET family::children;
    paths::RUN_GRAPH => GET family::graph;
    paths::RUN_STEP => GET steps::get;
    paths::RUN_ITEMS => GET steps::items;
    paths::APPROVALS => GET approvals::list;
    paths::APPROVAL_APPROVE => POST approvals::approve;
    paths::APPROVAL_REJECT => POST approvals::reject;
    paths::RUN_LOGS => GET logs::of_run;
    paths::RUN_LOGS_STREAM => GET logs_stream::of_run;
    paths::RUN_EXPLAIN => GET explain::run;
    paths::TASKS => GET tasks::list, POST @adds tasks_create::create;
    paths::TASK => GET tasks::get, PATCH tasks_backlog::change;
    paths::TASK_WAIT => GET tasks::wait;
    paths::TASK_CANCEL => POST tasks::cancel;
    paths::TASK_RETRY => POST @adds tasks_dead::retry;
    paths::TASK_EXPLAIN => GET explain::task;
    paths::TASKS_BACKLOG => GET tasks_backlog::list;
    paths::TASKS_DEAD => GET tasks_dead::list;
    paths::TASKS_DEAD_REQUEUE => POST @adds tasks_dead::requeue;
    paths::TASKS_DEAD_DROP => POST tasks_dead::drop_dead;
    paths::ACTION_PAUSE => POST tasks_backlog::pause;
    paths::ACTION_RESUME => POST tasks_backlog::resume;
    paths::ACTION_LIMIT => PUT tasks::limits::set, DELETE tasks::limits::remove;
    paths::ACTION_LIMITS => GET tasks::limits::list;
    paths::WORKSPACES => GET tasks::workspaces::list;
    paths::TASK_COMPLETE => POST attempts::complete;
    paths::TASK_FAIL => POST attempts::fail;
    paths::TASK_HEARTBEAT => POST attempts::heartbeat;
    paths::TASK_LOGS => GET logs::of_task, POST logs_take::post;
    paths::TASK_LOGS_STREAM => GET logs_stream::of_task;
    paths::COMPONENTS => GET components::list;
    paths::COMPONENT => GET components::get, PUT components::register, DELETE components::deregister;
    paths::COMPONENT_CONNECT => GET session::connect;
    paths::COMPONENT_POLL => POST poll::poll;
    paths::COMPONENT_HEARTBEAT => POST poll::heartbeat;
    paths::COMPONENT_DRAIN => POST components::drain;
    paths::COMPONENT_MESSAGES => GET durable::queue, POST messages::send;
    paths::COMPONENTS_BROADCAST => POST messages::broadcast;
    paths::MESSAGE_REPLY => POST messages::reply;
    paths::MESSAGE => GET durable::get;
    paths::MESSAGE_ACK => POST durable::acknowledge;
    paths::MESSAGE_NACK => POST durable::give_back;
    paths::MESSAGES_DEAD => GET durable::list_dead;
    paths::MESSAGES_DEAD_REQUEUE => POST durable::requeue;
    paths::MESSAGES_DEAD_DROP => POST durable::drop_dead;
    paths::STATE_KEYS => GET state::list;
    paths::STATE_TXN => POST @adds state_kept::transact;
    paths::STATE_EXPORT => GET state_kept::export;
    paths::STATE_RESTORE => POST @adds state_kept::restore;
    paths::STATE_DIFF => GET state_kept::diff;
    paths::SNAPSHOTS => GET snapshots::list, POST @adds snapshots::create;
    paths::SNAPSHOT => GET snapshots::get, DELETE snapshots::delete;
    paths::SNAPSHOT_KEYS => GET snapshots::keys;
    paths::SNAPSHOT_DIFF => GET snapshots::diff;
    paths::SNAPSHOT_RESTORE => POST @adds snapshots::restore;
    paths::STATE_KEY => GET state::get, PUT @adds state_write::set, DELETE state_write::delete;
    paths::STATE_VERSIONS => GET state::versions;
    STATE_VERSION => GET state::version;
    paths::STATE_WATCH => GET watch::watch;
    paths::EVENTS => GET events::list, POST @adds events::post;
    paths::EVENT => GET events::get;
    paths::RUN_EVENTS => GET events::of_run;
    paths::EVENTS_STREAM => GET events::stream;
    paths::CLUSTER => GET cluster::status;
    paths::CLUSTER_NODES => GET nodes::list, POST nodes::add;
    paths::CLUSTER_NODE => GET nodes::get, DELETE nodes::remove;
    paths::CLUSTER_PROMOTE => POST nodes::promote;
    paths::CLUSTER_CONFIG => GET config::get, PUT config::put;
    paths::CLUSTER_TRANSFER => POST nodes::transfer;
    paths::CLUSTER_SNAPSHOT => POST cluster::snapshot;
    paths::CLUSTER_UPGRADE => POST cluster::upgrade;
    paths::CLUSTER_BACKUP => GET backup::backup;
    paths::WORKFLOWS_VALIDATE => POST validate::validate;
    paths::WORKFLOWS => GET workflows::list, POST @adds workflows::apply;
    paths::WORKFLOW => GET workflows::get, PUT @adds workflows::put, DELETE workflows::delete;
    paths::WORKFLOW_VERSIONS => GET workflow_versions::list;
    paths::WORKFLOW_VERSION => GET workflow_versions::get;
    paths::WORKFLOW_DIFF => GET workflow_versions::diff;
    paths::WORKFLOW_GRAPH => GET workflow_versions::graph;
    paths::WORKFLOW_PAUSE => POST workflows::pause;
    paths::WORKFLOW_RESUME => POST workflows::resume;
    paths::WORKFLOW_SCHEMA => GET workflow_versions::schema;
    paths::SCHEDULES => GET schedules::list, POST @adds schedules::create;
    paths::SCHEDULE => GET schedules::get, PUT @adds schedules::put, DELETE schedules::delete;
    paths::SCHEDULE_PAUSE => POST schedules::pause;
    paths::SCHEDULE_RESUME => POST schedules::resume;
    paths::SCHEDULE_TRIGGER => POST @adds schedules::trigger;
    paths::SCHEDULE_NEXT => GET schedules::next;
    paths::RUN_ARTIFACTS => GET artifacts::lists::of_run;
    paths::TASK_ARTIFACTS => POST artifacts::upload::artifact;
    paths::TASK_CACHES => POST artifacts::upload::cache;
    paths::TASK_CACHE_FIND => POST artifacts::lists::find_cache;
    paths::ARTIFACT => GET artifacts::download::get;
    paths::ARTIFACT_CONTENT => GET artifacts::download::content;
    paths::CACHES => GET artifacts::lists::caches;
    paths::CACHE => DELETE artifacts::lists::delete_cache;
    paths::HOOK => POST hooks::receive;
    paths::STATUS => GET system::status;
    INFO => GET system::info;
    paths::HEALTHZ => GET system::healthz;
    paths::READYZ => GET system::readyz;
    paths::METRICS => GET system::metrics;
    DOCS => GET manual::contents;
    DOCS_PROBLEM => GET manual::problem;
    DOCS_PAGE => GET manual::page;
};

/// The result of looking up a path and a method.
pub enum Found {
    Handler {
        route: &'static Route,
        endpoint: &'static Endpoint,
        /// Placeholders with their values, still percent-encoded.
        params: Vec<(String, String)>,
    },
    /// The path exists, but it does not support this method.
    WrongMethod {
        route: &'static Route,
        /// The allowed methods, as in the `Allow` header.
        allow: String,
    },
    /// The path does not exist.
    Nothing,
}

impl Found {
    /// The template of the route that matches the path, regardless of the method.
    pub fn template(&self) -> Option<&'static str> {
        match self {
            Found::Handler { route, .. } | Found::WrongMethod { route, .. } => Some(route.template),
            Found::Nothing => None,
        }
    }
}

/// Finds routes by path.
pub struct Router {
    all: matchit::Router<&'static Route>,
    /// A fallback router with only the routes that have placeholders. It is used if the best-matching route
    /// does not support the request's method. For example, `GET /workflows/validate` must find a workflow
    /// named `validate`, although `POST /workflows/validate` is a route of its own.
    named: matchit::Router<&'static Route>,
}

impl Router {
    /// A router for [`ROUTES`].
    pub fn new() -> Self {
        let (mut all, mut named) = (matchit::Router::new(), matchit::Router::new());
        let none_excluded = "no two templates of the table exclude each other";
        for route in ROUTES {
            all.insert(route.template, route).expect(none_excluded);
            if route.template.contains('{') {
                named.insert(route.template, route).expect(none_excluded);
            }
        }
        Router { all, named }
    }

    /// Looks up a percent-encoded path. `HEAD` uses the handler of `GET`.
    pub fn find(&self, method: &Method, path: &str) -> Found {
        let wanted = if *method == Method::HEAD { &Method::GET } else { method };
        let mut wrong = Found::Nothing;
        for found in [&self.all, &self.named].into_iter().filter_map(|router| router.at(path).ok()) {
            let route = *found.value;
            if let Some(endpoint) = route.endpoints.iter().find(|endpoint| endpoint.method == wanted) {
                let params = found.params.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
                return Found::Handler { route, endpoint, params: params.collect() };
            }
            if matches!(wrong, Found::Nothing) {
                let names: Vec<&str> =
                    route.endpoints.iter().map(|endpoint| endpoint.method.as_str()).collect();
                wrong = Found::WrongMethod { route, allow: names.join(", ") };
            }
        }
        wrong
    }
}

impl Default for Router {
    fn default() -> Self {
        Router::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(method: Method, path: &str, expected: Result<&str, &str>) {
        match (Router::new().find(&method, path), expected) {
            (Found::Handler { route, .. }, Ok(template)) => assert_eq!(route.template, template),
            (Found::WrongMethod { allow, .. }, Err(methods)) => assert_eq!(allow, methods),
            (Found::Nothing, Err("")) => {}
            (_, expected) => panic!("{method} {path} is not {expected:?}"),
        }
    }

    #[test]
    fn paths_lead_to_their_route_and_nowhere_else() {
        check(Method::GET, "/api/v1/runs/run_1/wait", Ok(paths::RUN_WAIT));
        check(Method::POST, "/api/v1/components/broadcast", Ok(paths::COMPONENTS_BROADCAST));
        check(Method::POST, "/api/v1/tasks/dead/requeue", Ok(paths::TASKS_DEAD_REQUEUE));
        check(Method::GET, "/api/v1/tasks/dead", Ok(paths::TASKS_DEAD));
        check(Method::POST, "/api/v1/tasks/dead", Err("GET"));
        check(Method::POST, "/api/v1/tasks/task_1/retry", Ok(paths::TASK_RETRY));
        check(Method::GET, "/api/v1/state/keys/a%2Fb", Ok(paths::STATE_KEY));
        check(Method::HEAD, "/healthz", Ok(paths::HEALTHZ));
        check(Method::DELETE, "/api/v1/runs", Err("GET, POST"));
        check(Method::GET, "/api/v1/runs/", Err(""));
        check(Method::GET, "/api/v1//runs", Err(""));
        check(Method::GET, "/API/v1/runs", Err(""));
        check(Method::GET, "/api/v1/workflows/a/versions/1/diff/2", Ok(paths::WORKFLOW_DIFF));
        check(Method::POST, "/api/v1/workflows/validate", Ok(paths::WORKFLOWS_VALIDATE));
        check(Method::DELETE, "/api/v1/workflows/validate", Ok(paths::WORKFLOW));
        check(Method::GET, "/", Err(""));
    }
}

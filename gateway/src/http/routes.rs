//! The route table of the HTTP API: each path with its methods and handlers. The 404 and 405 responses are
//! derived from this table.

use std::{future::Future, pin::Pin, sync::Arc};

use orc_api::paths;
use warp::http::Method;

use crate::{
    Gateway,
    access::{Need, Scope, session as browser},
    access::{identity, invitations, mode, rotation, tokens},
    artifacts, budgets,
    cluster::{self, backup, config, nodes, system},
    components::{self, attempts, durable, messages, poll, session},
    dashboard, events,
    http::{call::Call, channel as calls, reply::Answered},
    logs::{self, store as logs_take, stream as logs_stream},
    manual,
    runs::{self, approvals, batches, explain, family, repeat as repeats, start as runs_start, steps},
    secrets::handlers as secrets,
    state::{self, history as state_kept, snapshots, watch, write as state_write},
    tasks::{self, backlog as tasks_backlog, create as tasks_create, dead_letters as tasks_dead},
    workflows::{self, hooks, schedules, validate, versions as workflow_versions},
};

pub type Handler = fn(Arc<Gateway>, Call) -> Pin<Box<dyn Future<Output = Answered> + Send>>;

/// The handler for one HTTP method on a path.
pub struct Endpoint {
    pub method: Method,
    /// The caller's roles must cover one of these needs.
    pub needs: &'static [Need],
    pub scope: Scope,
    pub handler: Handler,
    /// Whether the call adds data. A node whose disk or memory is nearly full refuses such calls.
    pub adds_data: bool,
}

pub struct Route {
    /// The path with placeholders; also the route's label in metrics.
    pub template: &'static str,
    pub endpoints: &'static [Endpoint],
}

macro_rules! routes {
    (@is adds) => { true };
    (@is) => { false };
    (@scope $scope:ident) => { Scope::$scope };
    (@scope) => { Scope::Cluster };
    ($($path:expr => $(
        $method:ident [$($need:ident)|+ $(, $scope:ident)?] $(@$adds:ident)? $($handler:ident)::+
    ),+;)+) => {
        &[$(Route {
            template: $path,
            endpoints: &[$(Endpoint {
                method: Method::$method,
                handler: |gateway, call| Box::pin($($handler)::+(gateway, call)),
                needs: &[$(Need::$need),+],
                scope: routes!(@scope $($scope)?),
                adds_data: routes!(@is $($adds)?),
            }),+],
        }),+]
    };
}

pub static ROUTES: &[Route] = routes! {
    paths::CALLS => GET [Any] calls::connect;
    paths::RUNS => GET [Read, RunList] runs::list, POST [Write, Start] @adds runs_start::start;
    paths::RUN => GET [Read, Run] runs::get, DELETE [Operate] runs::delete;
    paths::RUN_WAIT => GET [Read, Run] runs::wait;
    paths::WAIT => POST [Read, Awaited] runs::wait_any::wait;
    paths::RUN_STEPS => GET [Read, Run] runs::steps;
    paths::RUN_CANCEL => POST [Write, Run] runs::cancel;
    paths::RUN_PAUSE => POST [Write, Run] runs::pause;
    paths::RUN_RESUME => POST [Write, Run] runs::resume;
    paths::BATCHES => GET [Read] batches::list, POST [Operate] batches::start;
    paths::BATCH => GET [Read] batches::get;
    paths::BATCH_CANCEL => POST [Operate] batches::cancel;
    paths::RUN_TERMINATE => POST [Write, Run] runs::terminate;
    paths::RUN_SIGNAL => POST [Write, Signal] runs::signal;
    paths::RUN_RETRY => POST [Write, Run] @adds repeats::retry;
    paths::RUN_RERUN => POST [Write, Rerun] @adds repeats::rerun;
    paths::RUN_PLAY => POST [Write, Run] @adds runs::manual::play;
    paths::RUN_VARS => POST [Write, Run] runs::manual::set_vars;
    paths::RUN_CHILDREN => GET [Read, Run] family::children;
    paths::RUN_GRAPH => GET [Read, Run] family::graph;
    paths::RUN_DEFINITION => GET [Read, Run] runs::definition;
    paths::RUN_STEP => GET [Read, Run] steps::get;
    paths::RUN_ITEMS => GET [Read, Run] steps::items;
    paths::APPROVALS => GET [Read, ApprovalList] approvals::list;
    paths::APPROVAL_APPROVE => POST [Approve, Approval] approvals::approve;
    paths::APPROVAL_REJECT => POST [Approve, Approval] approvals::reject;
    paths::RUN_LOGS => GET [Read, Run] logs::of_run;
    paths::RUN_LOGS_STREAM => GET [Read, Run] logs_stream::of_run;
    paths::RUN_EXPLAIN => GET [Read, Run] explain::run;
    paths::TASKS => GET [Read] tasks::list, POST [Write] @adds tasks_create::create;
    paths::TASK => GET [Read] tasks::get, PATCH [Write] tasks_backlog::change;
    paths::TASK_WAIT => GET [Read] tasks::wait;
    paths::TASK_CANCEL => POST [Write] tasks::cancel;
    paths::TASK_RETRY => POST [Write] @adds tasks_dead::retry;
    paths::TASK_EXPLAIN => GET [Read] explain::task;
    paths::TASKS_BACKLOG => GET [Read] tasks_backlog::list;
    paths::TASKS_DEAD => GET [Read] tasks_dead::list;
    paths::TASKS_DEAD_REQUEUE => POST [Operate] @adds tasks_dead::requeue;
    paths::TASKS_DEAD_DROP => POST [Operate] tasks_dead::drop_dead;
    paths::ACTION_PAUSE => POST [Operate] tasks_backlog::pause;
    paths::ACTION_RESUME => POST [Operate] tasks_backlog::resume;
    paths::ACTION_LIMIT => PUT [Operate] tasks::limits::set, DELETE [Operate] tasks::limits::remove;
    paths::ACTION_LIMITS => GET [Read] tasks::limits::list;
    paths::WORKSPACES => GET [Read | Work] tasks::workspaces::list;
    paths::TASK_COMPLETE => POST [Work] attempts::complete;
    paths::TASK_FAIL => POST [Work] attempts::fail;
    paths::TASK_HEARTBEAT => POST [Work, Attempt] attempts::heartbeat;
    paths::TASK_SPENDING => POST [Work] budgets::report;
    paths::TASK_LOGS => GET [Read] logs::of_task, POST [Work, Attempt] logs_take::post;
    paths::TASK_LOGS_STREAM => GET [Read] logs_stream::of_task;
    paths::COMPONENTS => GET [Read] components::list;
    paths::COMPONENT =>
        GET [Read] components::get,
        PUT [Work] components::register,
        DELETE [Operate | Work] components::deregister;
    paths::COMPONENT_CONNECT => GET [Work] session::connect;
    paths::COMPONENT_POLL => POST [Work] poll::poll;
    paths::COMPONENT_HEARTBEAT => POST [Work] poll::heartbeat;
    paths::COMPONENT_DRAIN => POST [Operate | Work] components::drain;
    paths::COMPONENT_MESSAGES => GET [Read] durable::queue, POST [Write] messages::send;
    paths::COMPONENTS_BROADCAST => POST [Write] messages::broadcast;
    paths::MESSAGE_REPLY => POST [Work] messages::reply;
    paths::MESSAGE => GET [Read] durable::get;
    paths::MESSAGE_ACK => POST [Work] durable::acknowledge;
    paths::MESSAGE_NACK => POST [Work] durable::give_back;
    paths::MESSAGES_DEAD => GET [Read] durable::list_dead;
    paths::MESSAGES_DEAD_REQUEUE => POST [Operate] durable::requeue;
    paths::MESSAGES_DEAD_DROP => POST [Operate] durable::drop_dead;
    paths::STATE_KEYS => GET [Read, KeyList] state::list;
    paths::STATE_TXN => POST [Write, Transaction] @adds state_kept::transact;
    paths::STATE_EXPORT => GET [Read] state_kept::export;
    paths::STATE_RESTORE => POST [Write, Key] @adds state_kept::restore;
    paths::STATE_DIFF => GET [Read, Key] state_kept::diff;
    paths::SNAPSHOTS => GET [Read] snapshots::list, POST [Operate] @adds snapshots::create;
    paths::SNAPSHOT => GET [Read] snapshots::get, DELETE [Operate] snapshots::delete;
    paths::SNAPSHOT_KEYS => GET [Read] snapshots::keys;
    paths::SNAPSHOT_DIFF => GET [Read] snapshots::diff;
    paths::SNAPSHOT_RESTORE => POST [Operate] @adds snapshots::restore;
    paths::STATE_KEY =>
        GET [Read, Key] state::get,
        PUT [Write, Key] @adds state_write::set,
        DELETE [Write, Key] state_write::delete;
    paths::STATE_VERSIONS => GET [Read, Key] state::versions;
    paths::STATE_VERSION => GET [Read, Key] state::version;
    paths::STATE_WATCH => GET [Read, Watch] watch::watch;
    paths::EVENTS => GET [Read, EventList] events::list, POST [Write, Event] @adds events::post;
    paths::EVENT => GET [Read] events::get;
    paths::RUN_EVENTS => GET [Read, RunEvents] events::of_run;
    paths::EVENTS_STREAM => GET [Read, EventList] events::stream;
    paths::CLUSTER => GET [Read] cluster::status;
    paths::CLUSTER_ARTIFACTS => GET [Read] artifacts::census::get;
    paths::CLUSTER_NODES => GET [Read] nodes::list, POST [Operate] nodes::add;
    paths::CLUSTER_NODE => GET [Read] nodes::get, DELETE [Operate] nodes::remove;
    paths::CLUSTER_PROMOTE => POST [Operate] nodes::promote;
    paths::CLUSTER_CONFIG => GET [Read] config::get, PUT [Operate] config::put;
    paths::CLUSTER_TRANSFER => POST [Operate] nodes::transfer;
    paths::CLUSTER_SNAPSHOT => POST [Operate] cluster::snapshot;
    paths::CLUSTER_UPGRADE => POST [Operate] cluster::upgrade;
    paths::CLUSTER_BACKUP => GET [Operate] backup::backup;
    paths::WORKFLOWS_VALIDATE => POST [Read] validate::validate;
    paths::WORKFLOWS => GET [Read] workflows::list, POST [Write] @adds workflows::apply;
    paths::WORKFLOW =>
        GET [Read, Workflow] workflows::get,
        PUT [Write] @adds workflows::put,
        DELETE [Write] workflows::delete;
    paths::WORKFLOW_VERSIONS => GET [Read, Workflow] workflow_versions::list;
    paths::WORKFLOW_VERSION => GET [Read, Workflow] workflow_versions::get;
    paths::WORKFLOW_DIFF => GET [Read, Workflow] workflow_versions::diff;
    paths::WORKFLOW_GRAPH => GET [Read, Workflow] workflow_versions::graph;
    paths::WORKFLOW_PAUSE => POST [Write, Workflow] workflows::pause;
    paths::WORKFLOW_RESUME => POST [Write, Workflow] workflows::resume;
    paths::WORKFLOW_SCHEMA => GET [Any] workflow_versions::schema;
    paths::SCHEDULES => GET [Read] schedules::list, POST [Write] @adds schedules::create;
    paths::SCHEDULE =>
        GET [Read, Schedule] schedules::get,
        PUT [Write] @adds schedules::put,
        DELETE [Write] schedules::delete;
    paths::SCHEDULE_PAUSE => POST [Write, Schedule] schedules::pause;
    paths::SCHEDULE_RESUME => POST [Write, Schedule] schedules::resume;
    paths::SCHEDULE_TRIGGER => POST [Write, Schedule] @adds schedules::trigger;
    paths::SCHEDULE_NEXT => GET [Read, Schedule] schedules::next;
    paths::SECRETS => GET [Read] secrets::list;
    paths::SECRET => PUT [Operate] secrets::put, DELETE [Operate] secrets::delete;
    paths::RUN_ARTIFACTS => GET [Read, Run] artifacts::lists::of_run;
    paths::TASK_ARTIFACTS => POST [Work] artifacts::upload::artifact;
    paths::TASK_CACHES => POST [Work] artifacts::upload::cache;
    paths::TASK_CACHE_FIND => POST [Work] artifacts::lists::find_cache;
    paths::ARTIFACT => GET [Read | Work, Artifact] artifacts::download::get;
    paths::ARTIFACT_CONTENT => GET [Read | Work, Artifact] artifacts::download::content;
    paths::CACHES => GET [Read] artifacts::lists::caches;
    paths::CACHE => DELETE [Operate] artifacts::lists::delete_cache;
    paths::ACCESS_LOG => GET [Admin] events::audit::list;
    paths::ACCESS_LOG_STREAM => GET [Admin] events::audit::stream;
    paths::ACCESS => GET [Admin] mode::get, PUT [Admin] mode::put;
    paths::ACCESS_TOKENS => GET [Admin] tokens::list, POST [Admin] tokens::create;
    paths::ACCESS_TOKEN => GET [Admin] tokens::get, DELETE [Admin] tokens::revoke;
    paths::ACCESS_INVITES => POST [Admin] invitations::create;
    paths::ACCESS_KEY_ROTATE => POST [Admin] rotation::rotate;
    paths::ACCESS_ME => GET [Identified] identity::me;
    paths::ACCESS_CA => GET [Open] identity::authority;
    paths::ACCESS_SESSION => POST [Identified] browser::sign_in, DELETE [Identified] browser::sign_out;
    paths::HOOK => POST [Open] hooks::receive;
    paths::STATUS => GET [Read] system::status;
    paths::ACTIVITY => GET [Read] system::activity;
    paths::INFO => GET [Any] system::info;
    paths::HEALTHZ => GET [Open] system::healthz;
    paths::READYZ => GET [Open] system::readyz;
    paths::METRICS => GET [Metrics] system::metrics;
    paths::OPENAPI => GET [Open] manual::openapi::document;
    paths::DOCS => GET [Open] manual::contents;
    paths::DOCS_PROBLEM => GET [Open] manual::problem;
    paths::DOCS_PAGE => GET [Open] manual::page;
};

/// The routes of the dashboard. They are not part of the API, and change with the dashboard.
static DASHBOARD: &[Route] = routes! {
    "/ui" => GET [Open] dashboard::add_slash;
    "/ui/" => GET [Open] dashboard::get;
    "/ui/{*path}" => GET [Open] dashboard::get;
};

/// The method and the path template of every endpoint of the API.
pub fn endpoints() -> impl Iterator<Item = (&'static str, &'static str)> {
    ROUTES
        .iter()
        .flat_map(|route| route.endpoints.iter().map(|endpoint| (endpoint.method.as_str(), route.template)))
}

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
    /// A router for the API and the dashboard.
    pub fn new() -> Self {
        let (mut all, mut named) = (matchit::Router::new(), matchit::Router::new());
        let none_excluded = "no two templates of the table exclude each other";
        for route in ROUTES.iter().chain(DASHBOARD) {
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

//! Binds a handler to each endpoint of the table in `orc_api::paths`, and finds the endpoint of a request.

use std::{future::Future, pin::Pin, sync::Arc};

use orc_api::{
    paths::{self, ENDPOINTS},
    routes::{Endpoint, Need, Scope},
};
use warp::http::Method;

use crate::{
    Gateway,
    access::{grants, identity, invitations, mode, rotation, session as browser, sign_in, tokens},
    artifacts, budgets,
    cluster::{self, backup, config, nodes, system},
    components::{self, attempts, durable, messages, poll, session},
    dashboard, events,
    http::{call::Call, channel as calls, reply::Answered},
    issuer,
    logs::{self, store as logs_take, stream as logs_stream},
    manual, repos,
    runs::{self, approvals, batches, explain, family, repeat as repeats, start as runs_start, steps},
    secrets,
    state::{self, history as state_kept, snapshots, watch, write as state_write},
    tasks::{self, backlog as tasks_backlog, create as tasks_create, dead_letters as tasks_dead},
    workflows::{self, hooks, schedules, validate, versions as workflow_versions},
};

pub type Handler = fn(Arc<Gateway>, Call) -> Pin<Box<dyn Future<Output = Answered> + Send>>;

macro_rules! handlers {
    ($($path:ident => $($method:ident $($handler:ident)::+),+;)+) => {
        &[$($((
            (stringify!($method), paths::$path),
            |gateway, call| Box::pin($($handler)::+(gateway, call)),
        )),+),+]
    };
}

static HANDLERS: &[((&str, &str), Handler)] = handlers! {
    CALLS => GET calls::connect;
    RUNS => GET runs::list, POST runs_start::start;
    RUN => GET runs::get, DELETE runs::delete;
    RUN_WAIT => GET runs::wait;
    WAIT => POST runs::wait_any::wait;
    RUN_STEPS => GET runs::steps;
    RUN_CANCEL => POST runs::cancel;
    RUN_PAUSE => POST runs::pause;
    RUN_RESUME => POST runs::resume;
    BATCHES => GET batches::list, POST batches::start;
    BATCH => GET batches::get;
    BATCH_CANCEL => POST batches::cancel;
    RUN_TERMINATE => POST runs::terminate;
    RUN_SIGNAL => POST runs::signal;
    SIGNAL => POST runs::start::signal_or_start;
    RUN_RELEASE => POST runs::release;
    RUN_RETRY => POST repeats::retry;
    RUN_RERUN => POST repeats::rerun;
    RUN_PLAY => POST runs::manual::play;
    RUN_VARS => POST runs::manual::set_vars;
    RUN_CHILDREN => GET family::children;
    RUN_GRAPH => GET family::graph;
    RUN_DEFINITION => GET runs::definition;
    RUN_STEP => GET steps::get;
    RUN_ITEMS => GET steps::items;
    APPROVALS => GET approvals::list;
    APPROVAL => GET approvals::get;
    APPROVAL_APPROVE => POST approvals::approve;
    APPROVAL_REJECT => POST approvals::reject;
    RUN_LOGS => GET logs::of_run;
    RUN_LOGS_STREAM => GET logs_stream::of_run;
    RUN_EXPLAIN => GET explain::run;
    TASKS => GET tasks::list, POST tasks_create::create;
    TASK => GET tasks::get, PATCH tasks_backlog::change;
    TASK_WAIT => GET tasks::wait;
    TASK_CANCEL => POST tasks::cancel;
    TASK_RETRY => POST tasks_dead::retry;
    TASK_EXPLAIN => GET explain::task;
    TASKS_BACKLOG => GET tasks_backlog::list;
    TASKS_BACKLOG_LABELS => GET tasks_backlog::by_labels;
    TASKS_DEAD => GET tasks_dead::list;
    TASKS_DEAD_REQUEUE => POST tasks_dead::requeue;
    TASKS_DEAD_DROP => POST tasks_dead::drop_dead;
    ACTION_PAUSE => POST tasks_backlog::pause;
    ACTION_RESUME => POST tasks_backlog::resume;
    ACTION_LIMIT => PUT tasks::limits::set, DELETE tasks::limits::remove;
    ACTION_LIMITS => GET tasks::limits::list;
    WORKSPACES => GET tasks::workspaces::list;
    TASK_COMPLETE => POST attempts::complete;
    TASK_FAIL => POST attempts::fail;
    TASK_QUESTIONS => POST tasks::questions::ask;
    TASK_JOURNAL => GET tasks::journal::get, POST tasks::journal::sync;
    TASK_HEARTBEAT => POST attempts::heartbeat;
    TASK_AWAITS => POST tasks::awaits::report;
    TASK_CHECKOUT => POST components::checkout::read;
    TASK_REPOSITORY => POST components::checkout::act;
    TASK_SPENDING => GET budgets::cost, POST budgets::report;
    BUDGETS => GET budgets::list;
    BUDGETS_RAISE => POST budgets::raise;
    TASK_LOGS => GET logs::of_task, POST logs_take::post;
    TASK_LOGS_STREAM => GET logs_stream::of_task;
    COMPONENTS => GET components::list;
    COMPONENT => GET components::get, PUT components::register, DELETE components::deregister;
    COMPONENT_CONNECT => GET session::connect;
    COMPONENT_POLL => POST poll::poll;
    COMPONENT_HEARTBEAT => POST poll::heartbeat;
    COMPONENT_DRAIN => POST components::drain;
    COMPONENT_CLAIMS => POST components::claims::report;
    COMPONENT_CLAIM => GET components::claims::get;
    COMPONENT_MESSAGES => GET durable::queue, POST messages::send;
    COMPONENTS_BROADCAST => POST messages::broadcast;
    MESSAGE_REPLY => POST messages::reply;
    MESSAGE => GET durable::get;
    MESSAGE_ACK => POST durable::acknowledge;
    MESSAGE_NACK => POST durable::give_back;
    MESSAGES_DEAD => GET durable::list_dead;
    MESSAGES_DEAD_REQUEUE => POST durable::requeue;
    MESSAGES_DEAD_DROP => POST durable::drop_dead;
    STATE_KEYS => GET state::list;
    STATE_TXN => POST state_kept::transact;
    STATE_EXPORT => GET state_kept::export;
    STATE_RESTORE => POST state_kept::restore;
    STATE_DIFF => GET state_kept::diff;
    SNAPSHOTS => GET snapshots::list, POST snapshots::create;
    SNAPSHOT => GET snapshots::get, DELETE snapshots::delete;
    SNAPSHOT_KEYS => GET snapshots::keys;
    SNAPSHOT_DIFF => GET snapshots::diff;
    SNAPSHOT_RESTORE => POST snapshots::restore;
    STATE_KEY => GET state::get, PUT state_write::set, DELETE state_write::delete;
    STATE_VERSIONS => GET state::versions;
    STATE_VERSION => GET state::version;
    STATE_WATCH => GET watch::watch;
    EVENTS => GET events::list, POST events::post;
    EVENT => GET events::get;
    RUN_EVENTS => GET events::of_run;
    EVENTS_STREAM => GET events::stream;
    CLUSTER => GET cluster::status;
    CLUSTER_ARTIFACTS => GET artifacts::census::get;
    CLUSTER_NODES => GET nodes::list, POST nodes::add;
    CLUSTER_NODE => GET nodes::get, DELETE nodes::remove;
    CLUSTER_PROMOTE => POST nodes::promote;
    CLUSTER_CONFIG => GET config::get, PUT config::put;
    CLUSTER_TRANSFER => POST nodes::transfer;
    CLUSTER_SNAPSHOT => POST cluster::snapshot;
    CLUSTER_TIME => GET cluster::time::get, PUT cluster::time::advance;
    CLUSTER_UPGRADE => POST cluster::upgrade;
    CLUSTER_BACKUP => GET backup::backup;
    CLUSTER_BACKUP_FILE => GET backup::file;
    WORKFLOWS_VALIDATE => POST validate::validate;
    WORKFLOWS => GET workflows::list, POST workflows::apply;
    WORKFLOW => GET workflows::get, PUT workflows::put, DELETE workflows::delete;
    WORKFLOW_VERSIONS => GET workflow_versions::list;
    WORKFLOW_VERSION => GET workflow_versions::get;
    WORKFLOW_DIFF => GET workflow_versions::diff;
    WORKFLOW_GRAPH => GET workflow_versions::graph;
    WORKFLOW_PAUSE => POST workflows::pause;
    WORKFLOW_RESUME => POST workflows::resume;
    WORKFLOW_RETIRE => POST workflow_versions::retire;
    WORKFLOW_SCHEMA => GET workflow_versions::schema;
    SCHEDULES => GET schedules::list, POST schedules::create;
    SCHEDULE => GET schedules::get, PUT schedules::put, DELETE schedules::delete;
    SCHEDULE_PAUSE => POST schedules::pause;
    SCHEDULE_RESUME => POST schedules::resume;
    SCHEDULE_TRIGGER => POST schedules::trigger;
    SCHEDULE_NEXT => GET schedules::next;
    HOOKS => GET hooks::history::list;
    HOOK_DELIVERIES => GET hooks::history::deliveries;
    REPOS => GET repos::list, POST repos::connection::add;
    REPO => GET repos::get, PATCH repos::settings::change, DELETE repos::connection::remove;
    REPO_REPAIR => POST repos::connection::repair;
    REPO_CHECK => POST repos::check;
    REPO_RUNS => POST repos::run;
    REPO_DELIVERIES => GET repos::deliveries;
    REPO_FILES => GET repos::files;
    REPO_VERDICTS => GET repos::verdicts;
    REPO_BADGE => GET repos::badge;
    REPO_ENVIRONMENTS => GET repos::environments::list;
    REPO_ENVIRONMENT => PUT repos::environments::set, DELETE repos::environments::remove;
    AGENT_WORK => GET repos::agent_work::list;
    AGENT_FIGURES => GET repos::agent_work::figures;
    SECRETS => GET secrets::list;
    SECRET => PUT secrets::put, DELETE secrets::delete;
    ISSUER => GET issuer::get, PUT issuer::enable, DELETE issuer::disable;
    ISSUER_ROTATE => POST issuer::rotate;
    ISSUER_DISCOVERY => GET issuer::discovery;
    ISSUER_KEYS => GET issuer::keys;
    RUN_ARTIFACTS => GET artifacts::lists::of_run;
    TASK_ARTIFACTS => POST artifacts::upload::artifact;
    TASK_CACHES => POST artifacts::upload::cache;
    TASK_CACHE_FIND => POST artifacts::lists::find_cache;
    TASK_CHECKPOINTS => POST artifacts::upload::checkpoint;
    TASK_CHECKPOINT_FIND => POST artifacts::checkpoints::find;
    ARTIFACT => GET artifacts::download::get;
    ARTIFACT_CONTENT => GET artifacts::download::content;
    CACHES => GET artifacts::lists::caches;
    CACHE => DELETE artifacts::lists::delete_cache;
    ACCESS_LOG => GET events::audit::list;
    ACCESS_LOG_STREAM => GET events::audit::stream;
    ACCESS => GET mode::get, PUT mode::put;
    ACCESS_TOKENS => GET tokens::list, POST tokens::create;
    ACCESS_TOKEN => GET tokens::get, DELETE tokens::revoke;
    ACCESS_INVITES => POST invitations::create;
    ACCESS_KEY_ROTATE => POST rotation::rotate;
    ACCESS_ME => GET identity::me;
    ACCESS_CA => GET identity::authority;
    ACCESS_SESSION => POST browser::sign_in, DELETE browser::sign_out;
    ACCESS_SIGN_IN => GET sign_in::get, PUT sign_in::put, DELETE sign_in::delete;
    ACCESS_SIGN_IN_START => POST sign_in::start;
    ACCESS_SIGN_IN_FINISH => POST sign_in::finish;
    ACCESS_SIGN_IN_CODES => POST sign_in::create_code;
    ACCESS_SIGN_IN_TOKENS => POST sign_in::redeem_code;
    ACCESS_GRANTS => GET grants::list;
    ACCESS_GRANT => POST grants::add, DELETE grants::revoke;
    ACCESS_USER => DELETE grants::release;
    HOOK => POST hooks::receive;
    STATUS => GET system::status;
    ACTIVITY => GET system::activity;
    INFO => GET system::info;
    HEALTHZ => GET system::healthz;
    READYZ => GET system::readyz;
    METRICS => GET system::metrics;
    OPENAPI => GET manual::openapi::document;
    DOCS => GET manual::contents;
    DOCS_PROBLEM => GET manual::problem;
    DOCS_PAGE => GET manual::page;
};

/// The routes of the dashboard. They are not part of the API, and change with the dashboard.
static DASHBOARD: [(Endpoint, Handler); 3] = [
    (page("/ui"), |gateway, call| Box::pin(dashboard::add_slash(gateway, call))),
    (page("/ui/"), |gateway, call| Box::pin(dashboard::get(gateway, call))),
    (page("/ui/{*path}"), |gateway, call| Box::pin(dashboard::get(gateway, call))),
];

const fn page(path: &'static str) -> Endpoint {
    let needs = &[Need::Open];
    Endpoint { method: "GET", path, needs, scope: Scope::Cluster, adds_data: false, command: None }
}

/// The endpoints of one path, with their handlers.
type Route = Vec<(&'static Endpoint, Handler)>;

fn bind(endpoint: &'static Endpoint) -> (&'static Endpoint, Handler) {
    let found = HANDLERS.iter().find(|(key, _)| *key == (endpoint.method, endpoint.path));
    (endpoint, found.unwrap_or_else(|| panic!("{endpoint:?} has no handler")).1)
}

/// The result of looking up a path and a method.
pub enum Found {
    Handler {
        endpoint: &'static Endpoint,
        handler: Handler,
        /// Placeholders with their values, still percent-encoded.
        params: Vec<(String, String)>,
    },
    /// The path exists, but it does not support this method.
    WrongMethod {
        template: &'static str,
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
            Found::Handler { endpoint, .. } => Some(endpoint.path),
            Found::WrongMethod { template, .. } => Some(template),
            Found::Nothing => None,
        }
    }
}

/// Finds routes by path.
pub struct Router {
    all: matchit::Router<Route>,
    /// A fallback router with only the routes that have placeholders. It is used if the best-matching route
    /// does not support the request's method. For example, `GET /workflows/validate` must find a workflow
    /// named `validate`, although `POST /workflows/validate` is a route of its own.
    named: matchit::Router<Route>,
}

impl Router {
    /// A router for the API and the dashboard.
    pub fn new() -> Self {
        let (mut all, mut named) = (matchit::Router::new(), matchit::Router::new());
        let none_excluded = "no two templates of the table exclude each other";
        let pages = DASHBOARD.iter().map(|(endpoint, handler)| (endpoint, *handler));
        let bound: Vec<_> = ENDPOINTS.iter().map(bind).chain(pages).collect();
        for route in bound.chunk_by(|one, next| one.0.path == next.0.path) {
            let template = route[0].0.path;
            all.insert(template, route.to_vec()).expect(none_excluded);
            if template.contains('{') {
                named.insert(template, route.to_vec()).expect(none_excluded);
            }
        }
        Router { all, named }
    }

    /// Looks up a percent-encoded path. `HEAD` uses the handler of `GET`.
    pub fn find(&self, method: &Method, path: &str) -> Found {
        let wanted = if *method == Method::HEAD { "GET" } else { method.as_str() };
        let mut wrong = Found::Nothing;
        for found in [&self.all, &self.named].into_iter().filter_map(|router| router.at(path).ok()) {
            let route = found.value;
            if let Some(&(endpoint, handler)) = route.iter().find(|(endpoint, _)| endpoint.method == wanted) {
                let params = found.params.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
                return Found::Handler { endpoint, handler, params: params.collect() };
            }
            if matches!(wrong, Found::Nothing) {
                let names: Vec<&str> = route.iter().map(|(endpoint, _)| endpoint.method).collect();
                wrong = Found::WrongMethod { template: route[0].0.path, allow: names.join(", ") };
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
    use std::collections::BTreeSet;

    use super::*;

    fn check(method: Method, path: &str, expected: Result<&str, &str>) {
        match (Router::new().find(&method, path), expected) {
            (Found::Handler { endpoint, .. }, Ok(template)) => assert_eq!(endpoint.path, template),
            (Found::WrongMethod { allow, .. }, Err(methods)) => assert_eq!(allow, methods),
            (Found::Nothing, Err("")) => {}
            (_, expected) => panic!("{method} {path} is not {expected:?}"),
        }
    }

    #[test]
    fn every_endpoint_has_exactly_one_handler() {
        let mut bound: Vec<_> = HANDLERS.iter().map(|(key, _)| *key).collect();
        bound.sort_unstable();
        let declared = BTreeSet::from_iter(ENDPOINTS.iter().map(|one| (one.method, one.path)));
        assert_eq!(bound, Vec::from_iter(declared));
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

//! Checks a call against the limits of a token or the permissions of a task, before its handler runs. Bodies
//! and queries are parsed as the handler parses them. A missing run or schedule gets the same answer as one
//! beyond the limit, so a refusal does not reveal what exists.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use orc_api::{
    EventsQuery, KeysQuery, PostEvent, RerunRun, RunCauseQuery, RunsQuery, StartRun, StateTransaction,
    WatchQuery, codes,
};
use orc_domain::{ArtifactId, Run, RunId, State, Text};
use warp::http::Method;

use crate::{
    Gateway,
    access::{
        Caller, Need, Principal, Scope,
        patterns::{any_covers, of_prefix},
        refusals::Reason,
    },
    http::{call::Call, paging, problem::Refusal},
    render::runs::approval_view::ApprovalId,
    runs::wait_any,
};

/// The patterns that a limited caller may reach. An empty list allows nothing.
#[derive(Default)]
struct Reach<'a> {
    /// Workflows that the caller may start and read, with their runs.
    started: &'a [Text],
    /// Workflows whose runs, schedules and approvals the caller may change.
    controlled: &'a [Text],
    keys: &'a [Text],
    events: &'a [Text],
}

impl<'a> Reach<'a> {
    fn of(caller: &'a Caller) -> Reach<'a> {
        match &caller.principal {
            Principal::Token(token) => {
                let limits = &token.limits;
                Reach {
                    started: &limits.workflows,
                    controlled: &limits.workflows,
                    keys: &limits.keys,
                    events: &[],
                }
            }
            Principal::Task(grant) => {
                Reach { started: &grant.start, controlled: &[], keys: &grant.state, events: &grant.events }
            }
            Principal::Anonymous | Principal::Claim(..) | Principal::Local | Principal::KeyHolder { .. } => {
                Reach::default()
            }
        }
    }

    /// Whether any call with this scope could be allowed. If not, the request need not be parsed.
    fn includes(&self, scope: Scope, is_task: bool) -> bool {
        match scope {
            Scope::Cluster => true,
            Scope::Run
            | Scope::Signal
            | Scope::RunEvents
            | Scope::EventList
            | Scope::Artifact
            | Scope::Awaited => is_task || !self.started.is_empty(),
            Scope::Start | Scope::Workflow | Scope::RunList => !self.started.is_empty(),
            Scope::Rerun | Scope::Schedule | Scope::Approval | Scope::ApprovalList => {
                !self.controlled.is_empty()
            }
            Scope::Key | Scope::KeyList | Scope::Watch | Scope::Transaction => !self.keys.is_empty(),
            Scope::Event => !self.events.is_empty(),
            Scope::Attempt => is_task,
            Scope::Repository | Scope::RepositoryItems | Scope::Secret | Scope::Cache => false,
        }
    }
}

/// The run in the path, or the run of the task in it.
fn named_run(call: &Call) -> Option<RunId> {
    call.run_id().ok().or_else(|| Some(call.task_id().ok()?.step()?.0))
}

/// Whether the caller's limits, if it has any, leave it some use of its route.
pub(super) fn reaches_scope(caller: &Caller) -> bool {
    let scope = caller.endpoint.scope;
    if caller.is_limited_to_repositories() {
        return scope == Scope::Cluster || scope.concerns_repositories();
    }
    !caller.is_limited() || Reach::of(caller).includes(scope, caller.task().is_some())
}

impl Gateway {
    /// Checks a call of a caller for which [`Caller::is_limited`] holds.
    pub(crate) async fn check_limits(&self, call: &Call) -> Result<(), Refusal> {
        if call.caller.is_visitor {
            return self.check_visitor(call).await;
        }
        self.judge(call, self.check_scope(call).await)?;
        self.judge(call, self.check_references(call).await)
    }

    /// Checks a run that a handler reads in place of the run that the call names.
    pub(crate) async fn check_readable(&self, call: &Call, run: RunId) -> Result<(), Refusal> {
        if !call.caller.is_limited() {
            return Ok(());
        }
        self.judge(call, self.check_run(call, Some(run), Reach::of(&call.caller).started).await)
    }

    /// Applies the access mode to the result of a check.
    fn judge(&self, call: &Call, checked: Result<(), Refusal>) -> Result<(), Refusal> {
        let Err(refusal) = checked else { return Ok(()) };
        // A check that could not be completed is no refusal for the audit, but the call must not go on either.
        let is_undecided = refusal.code() != codes::FORBIDDEN && self.enforces();
        if is_undecided || self.refuses(&call.caller, &Reason::Limit) { Err(refusal) } else { Ok(()) }
    }

    async fn check_scope(&self, call: &Call) -> Result<(), Refusal> {
        let (caller, reach) = (&call.caller, Reach::of(&call.caller));
        if !reaches_scope(caller) {
            return Err(Reason::Limit.refusal(caller));
        }
        let workflows = if caller.endpoint.method == Method::GET { reach.started } else { reach.controlled };
        let within = |limits, name: &str, action| require(call, any_covers(limits, name), action);
        match caller.endpoint.scope {
            // The check of the route's need has decided.
            Scope::Cluster => Ok(()),
            Scope::Repository | Scope::RepositoryItems | Scope::Secret | Scope::Cache => {
                self.check_repository(call).await
            }
            Scope::RunList | Scope::ApprovalList | Scope::Schedule | Scope::Artifact
                if caller.is_limited_to_repositories() =>
            {
                self.check_repository(call).await
            }
            Scope::Awaited => self.check_awaited(call, reach.started).await,
            Scope::Run | Scope::Signal => self.check_run(call, named_run(call), workflows).await,
            Scope::Rerun => {
                self.check_run(call, call.run_id().ok(), workflows).await?;
                check_rerun(call)
            }
            Scope::RunEvents => {
                check_event_filters(call, &call.query()?)?;
                self.check_run(call, call.run_id().ok(), workflows).await
            }
            Scope::EventList => {
                let query: EventsQuery = call.query()?;
                require(call, query.run.is_some(), "read events without the filter `run`")?;
                check_event_filters(call, &query)?;
                self.check_run(call, query.run.and_then(|run| run.parse().ok()), workflows).await
            }
            Scope::RunList => {
                let (query, _) = call.queries::<RunsQuery, RunCauseQuery>()?;
                check_list(call, &paging::words(query.workflow.as_deref()), workflows)
            }
            Scope::ApprovalList => check_approval_list(call, workflows),
            // A signal changes a run that another caller may have started.
            Scope::Start if caller.endpoint.path == orc_api::paths::SIGNAL => {
                check_start(call, &call.json::<orc_api::SignalOrStart>()?.run, workflows)
            }
            Scope::Start => check_start(call, &call.json()?, reach.started),
            Scope::Workflow => within(workflows, &call.param("name")?, "use this workflow in this way"),
            Scope::Schedule => self.check_schedule(call, workflows).await,
            Scope::Approval => {
                let run = call.param("id")?.parse().ok().map(|ApprovalId(run, ..)| run);
                self.check_run(call, run, workflows).await
            }
            Scope::Artifact => self.check_artifact(call, workflows).await,
            Scope::Key => within(reach.keys, &call.param("key")?, "use this key"),
            Scope::KeyList => {
                let keys = of_prefix(&call.query::<KeysQuery>()?.prefix.unwrap_or_default());
                within(
                    reach.keys,
                    &keys,
                    "list keys without a `prefix` that keeps all of them within its limit",
                )
            }
            Scope::Watch => within(reach.keys, &call.query::<WatchQuery>()?.pattern, "watch this pattern"),
            Scope::Transaction => check_transaction(call, reach.keys),
            Scope::Event => within(reach.events, &call.json::<PostEvent>()?.kind, "post events of this type"),
            Scope::Attempt => {
                let is_own =
                    caller.task().is_some_and(|grant| call.task_id().is_ok_and(|id| id == grant.task));
                require(call, is_own, "report for another task")
            }
        }
    }

    async fn check_run(&self, call: &Call, id: Option<RunId>, workflows: &[Text]) -> Result<(), Refusal> {
        let endpoint = call.caller.endpoint;
        let reads = endpoint.method == Method::GET || endpoint.scope == Scope::Awaited;
        let is_within = self.reaches_run(call, id, workflows, reads).await?;
        require(call, is_within, if reads { "read this run" } else { "change this run" })
    }

    async fn reaches_run(
        &self,
        call: &Call,
        id: Option<RunId>,
        workflows: &[Text],
        reads: bool,
    ) -> Result<bool, Refusal> {
        let endpoint = call.caller.endpoint;
        let mut next = self.limited_run(call, id).await?;
        if call.caller.is_limited_to_repositories() {
            let Some(run) = next else { return Ok(false) };
            return self.reaches_repository_run(call, &run, reads).await;
        }
        while let Some(run) = next {
            if let Some(grant) = call.caller.task() {
                let signals_own = endpoint.scope == Scope::Signal && grant.runs.contains(&run.id);
                if signals_own || (reads && self.task_may_read(grant, run.id).await?) {
                    return Ok(true);
                }
            }
            // A file can claim any name, so only the id of a stored workflow counts.
            if run.origin.workflow.as_ref().is_some_and(|stored| any_covers(workflows, stored.name.as_str()))
            {
                return Ok(true);
            }
            // The steps and logs of a run show its child runs, so these may be read, too. Their approvals
            // count as its own.
            let includes_children = reads || endpoint.scope == Scope::Approval;
            next = self
                .limited_run(call, run.parent.as_ref().filter(|_| includes_children).map(|parent| parent.run))
                .await?;
        }
        Ok(false)
    }

    /// A step receives every artifact that its values name, so a caller may pass only those that it can read.
    async fn check_references(&self, call: &Call) -> Result<(), Refusal> {
        use Scope::{Approval, Event, Key, Rerun, Signal, Start, Transaction};
        if !matches!(
            call.caller.endpoint.scope,
            Start | Rerun | Scope::Run | Signal | Approval | Key | Transaction | Event | Scope::Repository
        ) {
            return Ok(());
        }
        // The handler refuses a body that is no text.
        let mut ids = artifact_ids(orc_workflow::text::decode(&call.body).unwrap_or_default().as_bytes());
        if let Some(task) = call.caller.task().and_then(|grant| self.cluster.task(&grant.task)) {
            ids.retain(|id| !task.names(&id.to_string()));
        }
        if ids.is_empty() {
            return Ok(());
        }
        self.cluster.read_barrier().await?;
        let owners = move |state: &State| -> BTreeMap<RunId, ArtifactId> {
            ids.into_iter().filter_map(|id| Some((state.artifacts.get(&id)?.run, id))).collect()
        };
        for (run, id) in self.cluster.inspect(owners).await? {
            let may_read = self.reaches_run(call, Some(run), Reach::of(&call.caller).started, true).await?;
            require(call, may_read, &format!("pass on the artifact {id}, which it cannot read"))?;
        }
        Ok(())
    }

    async fn check_awaited(&self, call: &Call, workflows: &[Text]) -> Result<(), Refusal> {
        for id in wait_any::ids(call)? {
            self.check_run(call, id.parse().ok(), workflows).await?;
        }
        Ok(())
    }

    async fn check_schedule(&self, call: &Call, workflows: &[Text]) -> Result<(), Refusal> {
        self.await_consistency(call).await?;
        let schedule = call.schedule_id().ok().and_then(|id| self.cluster.schedule(&id));
        let is_within = schedule.is_some_and(|row| any_covers(workflows, row.spec.workflow.as_str()));
        require(call, is_within, "use this schedule")
    }

    /// A run never changes its workflow, so this node catches up only if it lacks the run.
    async fn limited_run(&self, call: &Call, id: Option<RunId>) -> Result<Option<Arc<Run>>, Refusal> {
        let Some(id) = id else { return Ok(None) };
        if let Some(run) = self.cluster.find_run(id).await? {
            return Ok(Some(run));
        }
        self.await_consistency(call).await?;
        Ok(self.cluster.find_run(id).await?)
    }

    async fn check_artifact(&self, call: &Call, workflows: &[Text]) -> Result<(), Refusal> {
        let Ok(id) = call.param("id")?.parse() else { return self.check_run(call, None, workflows).await };
        self.await_consistency(call).await?;
        let file = self.cluster.artifact(id).await?;
        // A retry keeps the artifacts and the journals of its earlier runs, even if these runs are deleted.
        if let (Some(file), Some(grant)) = (&file, call.caller.task()) {
            let has_stored = self.cluster.look_at_journal(grant.task, |journal| {
                journal.spans.iter().any(|span| span.task == file.upload.task)
            });
            if has_stored == Some(true) || self.task_may_read(grant, file.run).await? {
                return Ok(());
            }
        }
        self.check_run(call, file.map(|file| file.run), workflows).await
    }
}

/// Finds ids in JSON text. Escapes are resolved at any depth, because a string can hold JSON again.
fn artifact_ids(json: &[u8]) -> BTreeSet<ArtifactId> {
    const ID_BYTES: usize = 36;
    let mut plain = Vec::new();
    for &byte in json {
        plain.push(byte);
        while let [.., b'\\', b'u', b'0', b'0', high, low] = plain[..]
            && let Ok(decoded) = hex::decode([high, low])
        {
            plain.truncate(plain.len() - 6);
            while plain.pop_if(|last| *last == b'\\').is_some() {}
            plain.extend(decoded);
        }
    }
    let found = plain.windows(ID_BYTES).filter(|text| text.starts_with(b"art_"));
    found.filter_map(|text| std::str::from_utf8(text).ok()?.parse::<ArtifactId>().ok()).collect()
}

fn check_start(call: &Call, body: &StartRun, workflows: &[Text]) -> Result<(), Refusal> {
    let Some(name) = body.workflow.as_ref().filter(|_| body.definition.is_none()) else {
        return Err(beyond(&call.caller, "start a workflow from a file, only a stored one by its name"));
    };
    require(call, any_covers(workflows, name), "start this workflow")?;
    let overrides = [
        ("`version`", body.version.is_some()),
        ("`concurrencyKey`", body.concurrency_key.is_some()),
        ("`priority`", body.priority.is_some()),
        ("`trigger`", body.trigger.is_some()),
        ("labels that begin with `orc.`", body.labels.keys().any(|label| label.starts_with("orc."))),
    ];
    let is_starter = call.caller.has(Need::Start) && !call.caller.has(Need::Write);
    let Some((field, _)) = overrides.iter().find(|(_, is_set)| is_starter && *is_set) else { return Ok(()) };
    let refusal = Refusal::new(codes::FORBIDDEN, format!("the role `starter` may not set {field}"));
    Err(refusal.hint("leave that out, or use a token with the role `developer`"))
}

/// `stepInput` replaces a script. New inputs for later steps would skip the tests and approvals before them.
fn check_rerun(call: &Call) -> Result<(), Refusal> {
    let body: RerunRun = call.json_or_default()?;
    require(call, body.step_input.is_none(), "change a step with `stepInput`")?;
    require(call, body.inputs.is_none() || body.from_step.is_none(), "combine `inputs` with `fromStep`")
}

/// Each of these filters also selects events that do not belong to the run.
fn check_event_filters(call: &Call, query: &EventsQuery) -> Result<(), Refusal> {
    let is_plain = query.types.is_none() && query.key.is_none() && query.component.is_none();
    require(call, is_plain, "select events by `types`, `key` or `component`")
}

fn check_transaction(call: &Call, keys: &[Text]) -> Result<(), Refusal> {
    let body: StateTransaction = call.json()?;
    let is_within = body.compare.iter().all(|condition| any_covers(keys, &condition.key))
        && body.ops.iter().all(|op| any_covers(keys, &op.key));
    require(call, is_within, "use one of this transaction's keys")
}

fn check_approval_list(call: &Call, workflows: &[Text]) -> Result<(), Refusal> {
    let pairs = call.query::<Vec<(String, String)>>()?.into_iter();
    let names: Vec<String> = pairs
        .filter(|(name, _)| name == "workflow")
        .flat_map(|(_, value)| paging::words(Some(&value)))
        .collect();
    check_list(call, &names, workflows)
}

fn check_list(call: &Call, names: &[String], workflows: &[Text]) -> Result<(), Refusal> {
    let is_within = !names.is_empty() && names.iter().all(|name| any_covers(workflows, name));
    require(call, is_within, "read this list without a filter within its limit (?workflow=NAME)")
}

pub(super) fn require(call: &Call, is_allowed: bool, action: &str) -> Result<(), Refusal> {
    if is_allowed { Ok(()) } else { Err(beyond(&call.caller, action)) }
}

/// The refusal of an action beyond the caller's limits.
pub fn beyond(caller: &Caller, action: &str) -> Refusal {
    let Some(token) = caller.token() else {
        return Refusal::new(codes::FORBIDDEN, format!("this task may not {action}"))
            .hint("a task reads and signals its own run; `permissions` in the workflow allows more");
    };
    let refusal = Refusal::new(codes::FORBIDDEN, format!("the token of {} may not {action}", token.name));
    if token.sign_in.is_some() {
        return refusal.hint(format!(
            "your roles apply only within repositories, which `orc whoami` lists. For this call, an admin can grant a role \
             for the whole cluster with `orc access grant {} --role ROLE`. After you join a repository, sign in again",
            token.name
        ));
    }
    let (own, repositories) = (&token.limits, token.repository_patterns());
    let limits = [("workflows", &own.workflows), ("keys", &own.keys), ("repositories", &repositories)];
    let limits = limits.iter().filter(|(_, patterns)| !patterns.is_empty());
    let limits: Vec<String> =
        limits.map(|(kind, patterns)| format!("the {kind} `{}`", patterns.join("`, `"))).collect();
    let limits = limits.join(" and ");
    refusal.hint(format!("it is limited to {limits}; an admin can create a token with other limits"))
}

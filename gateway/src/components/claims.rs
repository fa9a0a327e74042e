//! `POST /components/{id}/claims` and `GET /components/{id}/claim`: the claims of pools.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use orc_api::pools::{self, Claims, ReportClaims};
use orc_domain::{
    ClaimReport, ClaimState, Command, Component, ComponentId, ContainerFault, RuleChange, State, Text,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::unknown;
use crate::{
    Gateway,
    access::Need,
    http::{
        call::Call,
        problem::Refusal,
        reply::{Answered, Reply},
    },
};

const WAIT_MAX: Duration = Duration::from_secs(30);
/// A waiting call looks at its claims at most this often, however many events there are.
const LOOK_PAUSE: Duration = Duration::from_millis(50);
const MESSAGE_BYTES_MAX: usize = 1_000;
const FAULTS_MAX: usize = 64;

type Reports = BTreeMap<ComponentId, ClaimReport>;

/// The claims of a pool at one moment.
struct Look {
    seq: u64,
    workers: Vec<Arc<Component>>,
    /// The reports to propose. `None` if the rules would change nothing.
    due: Option<Reports>,
}

/// `POST /components/{id}/claims`. The read is never stale, because a pool ends the workers that the answer omits.
pub async fn report(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (pool, body) = (call.component_id()?, call.json_or_default::<ReportClaims>()?);
    let deadline = Instant::now() + body.wait.map_or(Duration::ZERO, Duration::from).min(WAIT_MAX);
    gateway.cluster.read_barrier().await?;
    if !gateway.cluster.rules().has(RuleChange::PoolsClaimJobs) {
        // The rules reject the command, and say how to raise them.
        let command = Command::ReportClaims { pool: pool.clone(), reports: Reports::new() };
        gateway.propose_as(&call.caller, None, command).await?.result?;
    }
    gateway.cluster.component(&pool).ok_or_else(|| unknown(&pool))?;
    gateway.check_owner(&call.caller, &pool)?;
    let reports = Arc::new(read_reports(gateway.without_secrets(body).await?)?);
    let _prompt = gateway.cluster.apply_promptly();
    let workers = loop {
        let Look { seq, workers, due } = gateway.look(&pool, &reports).await?;
        let is_in_time = Instant::now() < deadline;
        if let Some(reports) = due {
            let command = Command::ReportClaims { pool: pool.clone(), reports };
            let outcome = gateway.propose_as(&call.caller, None, command).await?;
            outcome.result?;
            gateway.cluster.wait_applied(outcome.rev).await?;
            if is_in_time {
                continue;
            }
            break gateway.look(&pool, &Arc::default()).await?.workers;
        }
        if !is_in_time || !workers.iter().map(|worker| &worker.id).eq(reports.keys()) {
            break workers;
        }
        let change = async { tokio::join!(gateway.cluster.await_event_after(seq), sleep(LOOK_PAUSE)) };
        tokio::select! {
            _ = timeout_at(deadline, change) => {}
            () = gateway.draining() => break workers,
        }
    };
    let mut claims = Claims::default();
    for worker in workers {
        let mut claim = view(&worker);
        if !claim.has_worker && !reports.contains_key(&worker.id) {
            claim.job = Box::pin(gateway.claimed_job(&worker)).await?;
        }
        claims.items.push(claim);
    }
    Ok(Reply::json(&claims))
}

/// `GET /components/{id}/claim`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    let id = call.component_id()?;
    gateway.await_consistency(&call).await?;
    if !call.caller.has(Need::Read) {
        gateway.check_owner(&call.caller, &id)?;
    }
    let worker = gateway.cluster.component(&id).filter(|worker| worker.claim.is_some());
    Ok(Reply::json(&view(&*worker.ok_or_else(|| Refusal::not_found(format!("{id} is no live claim")))?)))
}

impl Gateway {
    /// A report can quote the output of a container. It gets the same treatment as the log of the claim's task.
    async fn without_secrets(&self, mut body: ReportClaims) -> Result<ReportClaims, Refusal> {
        let may_quote = |report: &pools::ClaimReport| {
            report.state != pools::ClaimState::Live || !report.faults.is_empty()
        };
        for (id, report) in body.reports.iter_mut().filter(|(_, report)| may_quote(report)) {
            let Some(worker) = id.parse().ok().and_then(|id| self.cluster.component(&id)) else { continue };
            let task = self.cluster.inspect(move |state: &State| {
                let running = state.running().get(&worker.id).and_then(|tasks| tasks.first().copied());
                running.or_else(|| state.claimed_tasks(&worker).next().map(|task| task.id))
            });
            let redaction = self.secrets.redaction(task.await?);
            report.message = redaction.text(std::mem::take(&mut report.message));
            for fault in report.faults.values_mut() {
                fault.message = redaction.text(std::mem::take(&mut fault.message));
            }
        }
        Ok(body)
    }

    async fn look(&self, pool: &ComponentId, reports: &Arc<Reports>) -> Result<Look, Refusal> {
        let (pool, reports) = (pool.clone(), reports.clone());
        let look = move |state: &State| {
            let all = || state.claims_of(&pool).map(|(worker, _)| worker);
            let reported = all().filter_map(|worker| Some((worker, reports.get(&worker.id)?)));
            let due = reported.filter(|(worker, report)| state.is_claim_report_due(worker, report));
            let due: Reports = due.map(|(worker, report)| (worker.id.clone(), report.clone())).collect();
            let has_change = !due.is_empty() || all().any(|worker| state.is_claim_needless(worker));
            let workers = all().filter_map(|worker| state.components.share(&worker.id)).collect();
            Look { seq: state.meta.seq, workers, due: has_change.then_some(due) }
        };
        Ok(self.cluster.inspect(look).await?)
    }
}

fn read_reports(body: ReportClaims) -> Result<Reports, Refusal> {
    let cut = |text: &str| Text::from(&text[..text.floor_char_boundary(MESSAGE_BYTES_MAX)]);
    let read = |(id, report): (String, pools::ClaimReport)| {
        let invalid = |detail: &str| Refusal::invalid("/reports", detail);
        let state = match report.state {
            pools::ClaimState::Live => ClaimState::Live,
            pools::ClaimState::Ended => ClaimState::Ended,
            pools::ClaimState::Vanished => ClaimState::Vanished,
            pools::ClaimState::Refused => ClaimState::Refused,
            _ => {
                return Err(invalid("a `state` is `live`, `ended`, `vanished` or `refused`"));
            }
        };
        // A refusal would also stop the reports about all other claims.
        let faults = report.faults.iter().take(FAULTS_MAX).map(|(name, fault)| {
            let (kind, message) = (cut(fault.kind.as_str()), cut(&fault.message));
            (cut(name), ContainerFault { kind, message, exits: fault.exits })
        });
        let id = id.parse().map_err(|_| invalid("each key is the id of a claim"))?;
        Ok((id, ClaimReport { state, message: cut(&report.message), faults: faults.collect() }))
    };
    body.reports.into_iter().map(read).collect()
}

fn view(worker: &Component) -> pools::Claim {
    let (mut view, claim) = (pools::Claim::default(), worker.claim.as_deref());
    (view.id, view.has_worker) = (worker.id.to_string(), claim.is_some_and(|claim| claim.has_worker));
    view.report = claim.and_then(|claim| claim.report.as_ref()).map(|report| {
        // Any other report has ended its claim.
        let is_live = report.state == ClaimState::Live;
        let state = if is_live { pools::ClaimState::Live } else { pools::ClaimState::Vanished };
        let mut shown = pools::ClaimReport::new(state, &*report.message);
        shown.faults.extend(report.faults.iter().map(|(name, fault)| {
            (
                name.to_string(),
                pools::ContainerFault::new((&*fault.kind).into(), &*fault.message, fault.exits),
            )
        }));
        shown
    });
    view
}

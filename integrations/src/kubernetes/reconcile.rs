//! Keeps the pods of a pool equal to its claims.
//!
//! Each round lists the pods, reports them to the cluster, and gets all claims as the answer. It then creates a Secret
//! and a pod for each claim that needs them, and deletes the objects whose claim has ended.
//!
//! | a claim has | the report is |
//! |---|---|
//! | a pod | the [status](super::status) of that pod |
//! | no pod, but it had one or a worker | `vanished`, unless that pod was seen to end |
//! | a pod that Kubernetes has not accepted | `live` with the cause, or `refused` if that cause is final |
//! | none of these | absent, so the answer describes its job |
//!
//! The memory of a bridge only saves calls. Objects are named after their claim, so a repeated creation is harmless, and
//! the cluster admits one worker for a claim. While Kubernetes does not answer, no claim is reported as ended. While the
//! cluster does not answer, nothing is deleted.
//!
//! The Secret owns its pod. So `kubectl drain` evicts the pod, and no controller starts a second one.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    convert::Infallible,
    time::{Duration, Instant},
};

use futures::future::join_all;
use orc_client::{
    Client,
    wire::{
        RegisterComponent, codes,
        pools::{Claim, ClaimReport, ClaimState, ClaimedJob, ReportClaims},
    },
};
use orc_internal::outside::{Backoff, times};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    api::{Api, Failure, Kind},
    pod::{self, PodSettings},
    status::{History, end_if_outdated},
};
use crate::Error;

/// How long a round waits for a change of the claims, with some and without any.
const WAIT_WITH_CLAIMS: Duration = Duration::from_secs(1);
const WAIT_IDLE: Duration = Duration::from_secs(20);
/// The API server has no index of events. The cluster waits a minute for the worker of a workspace.
const EVICTIONS_INTERVAL: Duration = Duration::from_secs(10);
const CALLS_AT_ONCE: usize = 8;
/// Half of the default of `limits.body`. A longer request could fail, with the reports about all claims.
const REPORTS_BYTES_MAX: usize = 512 << 10;
const SHORT_MESSAGE_BYTES: usize = 200;

type Pods = BTreeMap<String, Value>;

pub(super) struct Pool<'a> {
    client: &'a Client,
    name: &'a str,
    api: &'a Api,
    settings: PodSettings,
    /// The cluster's last answer.
    claims: Vec<Claim>,
    /// The claims that have had a pod.
    started: BTreeMap<String, History>,
    /// The claims whose pod Kubernetes has not accepted, in the order of their next tries.
    unstarted: VecDeque<Start>,
    /// Whether a Secret may have outlived its claim.
    may_have_leftovers: bool,
    evictions_read_at: Instant,
}

struct Start {
    claim: String,
    job: ClaimedJob,
    secret_uid: Option<Value>,
    failure: Option<Failure>,
}

impl<'a> Pool<'a> {
    pub(super) fn new(client: &'a Client, name: &'a str, api: &'a Api, settings: PodSettings) -> Self {
        let (claims, started, unstarted) = Default::default();
        let evictions_read_at = Instant::now();
        Pool {
            client,
            name,
            api,
            settings,
            claims,
            started,
            unstarted,
            may_have_leftovers: true,
            evictions_read_at,
        }
    }

    /// Returns once the cluster knows the pool, and has answered with its claims.
    pub(super) async fn register(&mut self, registration: &RegisterComponent) -> Result<(), Error> {
        let (components, mut backoff) = (self.client.components(), Backoff::up_to(times().pause_max));
        loop {
            let claims = async {
                components.register(self.name, registration).await?;
                components.claims(self.name, &ReportClaims::default()).await
            };
            match claims.await {
                Ok(claims) => break self.claims = claims.items,
                Err(error)
                    if [codes::UNAUTHENTICATED, codes::FORBIDDEN, codes::VALIDATION_FAILED]
                        .contains(&error.code()) =>
                {
                    return Err(error.into());
                }
                Err(error) => tracing::warn!(%error, "the pool waits for a cluster that knows pools"),
            }
            sleep(backoff.next_pause()).await;
        }
        Ok(())
    }

    pub(super) async fn keep_reconciling(&mut self) -> Infallible {
        let mut backoff = Backoff::up_to(times().pause_max);
        loop {
            match self.round().await {
                Ok(()) => backoff.reset(),
                Err(error) => {
                    tracing::warn!(%error, "the pool cannot read its claims");
                    sleep(backoff.next_pause()).await;
                }
            }
        }
    }

    async fn round(&mut self) -> Result<(), orc_client::Error> {
        let pods = self.api.list(Kind::Pod).await.map(by_name);
        let (mut request, revision) = (ReportClaims::default(), self.settings.revision());
        for claim in &self.claims {
            let report = match pods.as_ref().ok().and_then(|pods| pods.get(&claim.id)) {
                Some(pod) => {
                    self.settings.note_injected_variables(pod);
                    let history = self.started.entry(claim.id.clone()).or_default();
                    let mut report = history.report(pod, claim.has_worker, Instant::now());
                    end_if_outdated(&mut report, pod, claim.has_worker, &revision);
                    Some(report)
                }
                None => self.report_without_pod(claim, pods.as_ref().err()),
            };
            request.reports.extend(report.map(|report| (claim.id.clone(), report)));
        }
        shorten(&mut request.reports);
        let has_leftovers = self.may_have_leftovers || !pods.as_ref().is_ok_and(Pods::is_empty);
        request.wait =
            Some(if self.claims.is_empty() && !has_leftovers { WAIT_IDLE } else { WAIT_WITH_CLAIMS }.into());
        let claims = self.client.components().claims(self.name, &request).await?.items;

        let live = BTreeSet::from_iter(claims.iter().map(|claim| claim.id.clone()));
        self.may_have_leftovers |= self.claims.iter().any(|claim| !live.contains(&claim.id));
        self.claims = claims;
        for claim in pods.iter().flat_map(Pods::keys) {
            self.started.entry(claim.clone()).or_default();
        }
        self.started.retain(|claim, _| live.contains(claim));
        self.unstarted
            .retain(|start| live.contains(&start.claim) && !self.started.contains_key(&start.claim));
        self.start_pods(pods.as_ref().err()).await;
        if let Ok(pods) = &pods {
            self.may_have_leftovers = self.delete_leftovers(pods, &live).await.is_err();
            self.note_evictions().await;
        }
        Ok(())
    }

    /// The status of a pod names a kubelet's eviction only when all containers have ended, which may be long after the worker.
    async fn note_evictions(&mut self) {
        let has_workers = self.claims.iter().any(|claim| claim.has_worker);
        if !has_workers || self.evictions_read_at.elapsed() < EVICTIONS_INTERVAL {
            return;
        }
        self.evictions_read_at = Instant::now();
        for event in self.api.evictions().await {
            let pod = event["involvedObject"]["name"].as_str().unwrap_or_default();
            if let Some(history) = self.started.get_mut(pod) {
                history.note_eviction(&event);
            }
        }
    }

    fn report_without_pod(&self, claim: &Claim, outage: Option<&Failure>) -> Option<ClaimReport> {
        let history = self.started.get(&claim.id);
        let has_started = claim.has_worker || history.is_some();
        let failure = self
            .unstarted
            .iter()
            .find(|start| start.claim == claim.id)
            .and_then(|start| start.failure.as_ref());
        Some(match (outage, failure) {
            (None, _) if has_started => history.unwrap_or(&History::default()).report_missing(),
            (_, Some(refusal @ Failure::Refused(_))) => {
                ClaimReport::new(ClaimState::Refused, refusal.to_string())
            }
            (_, Some(failure)) => ClaimReport::new(ClaimState::Live, failure.to_string()),
            (Some(outage), None) if has_started => {
                let mut report = ClaimReport::new(ClaimState::Live, outage.to_string());
                report.faults = claim.report.as_ref().map(|last| last.faults.clone()).unwrap_or_default();
                report
            }
            (_, None) => return None,
        })
    }

    /// Each new claim gets one try. The others are tried until one fails, so that a full quota costs one call a round.
    async fn start_pods(&mut self, outage: Option<&Failure>) {
        while outage.is_none()
            && let Some(mut start) = self.unstarted.pop_front()
        {
            self.try_start(&mut start).await;
            let has_failed = start.failure.is_some();
            self.note(start);
            if has_failed {
                break;
            }
        }
        let jobs = self.claims.iter_mut().filter_map(|claim| Some((claim.id.clone(), claim.job.take()?)));
        let jobs = jobs.filter(|(claim, _)| !self.started.contains_key(claim));
        let mut new = Vec::from_iter(jobs.map(|(claim, job)| Start {
            claim,
            job,
            secret_uid: None,
            failure: outage.cloned(),
        }));
        for starts in new.chunks_mut(CALLS_AT_ONCE).filter(|_| outage.is_none()) {
            join_all(starts.iter_mut().map(|start| self.try_start(start))).await;
        }
        new.into_iter().for_each(|start| self.note(start));
    }

    fn note(&mut self, start: Start) {
        match start.failure {
            Some(_) => self.unstarted.push_back(start),
            None => _ = self.started.entry(start.claim).or_default(),
        }
    }

    async fn try_start(&self, start: &mut Start) {
        start.failure = self.create(start).await.err().filter(|failure| *failure != Failure::Exists);
    }

    async fn create(&self, start: &mut Start) -> Result<(), Failure> {
        let claim = start.claim.as_str();
        let pod::Parts { mut pod, secret } =
            pod::build(claim, &start.job, &self.settings).map_err(Failure::Refused)?;
        if start.secret_uid.is_none() {
            let secret = json!({ "immutable": true, "stringData": secret });
            let stored = match self.api.create(Kind::Secret, claim, secret).await {
                Err(Failure::Exists) => by_name(self.api.list(Kind::Secret).await?).remove(claim),
                created => Some(created?),
            };
            let mut stored =
                stored.ok_or_else(|| Failure::Unusable(format!("the Secret {claim} is not the pool's")))?;
            start.secret_uid = Some(stored["metadata"]["uid"].take());
        }
        let owner = json!({ "apiVersion": "v1", "kind": "Secret", "name": claim, "uid": start.secret_uid, "controller": true });
        pod["metadata"]["ownerReferences"] = json!([owner]);
        self.api.create(Kind::Pod, claim, pod).await.map(drop)
    }

    async fn delete_leftovers(&self, pods: &Pods, live: &BTreeSet<String>) -> Result<(), Failure> {
        let of_pods = self.delete(Kind::Pod, pods, live).await;
        if self.may_have_leftovers {
            self.delete(Kind::Secret, &by_name(self.api.list(Kind::Secret).await?), live).await?;
        }
        of_pods
    }

    /// An object that cannot be deleted does not keep the others.
    async fn delete(&self, kind: Kind, objects: &Pods, live: &BTreeSet<String>) -> Result<(), Failure> {
        let is_left = |(name, object): &(&String, &Value)| {
            !live.contains(*name) && object["metadata"]["deletionTimestamp"].is_null()
        };
        let mut result = Ok(());
        for left in Vec::from_iter(objects.iter().filter(is_left)).chunks(CALLS_AT_ONCE) {
            let deleted = join_all(left.iter().map(|(name, _)| self.api.delete(kind, name))).await;
            result = deleted.into_iter().fold(result, Result::and);
        }
        result
    }
}

/// If the reports are too long together, each one keeps only its share: first the details go, and then faults.
fn shorten(reports: &mut BTreeMap<String, ClaimReport>) {
    let length = |report: &ClaimReport| serde_json::to_vec(report).expect("a report serializes").len();
    if reports.values().map(length).sum::<usize>() <= REPORTS_BYTES_MAX {
        return;
    }
    let share = REPORTS_BYTES_MAX / reports.len();
    for report in reports.values_mut().filter(|report| length(report) > share) {
        report.message.truncate(report.message.floor_char_boundary(SHORT_MESSAGE_BYTES));
        // The cluster could not hide a part of a secret in a service's output.
        report
            .faults
            .values_mut()
            .for_each(|fault| "see the status of the pod".clone_into(&mut fault.message));
        while length(report) > share && report.faults.pop_last().is_some() {}
    }
}

fn by_name(objects: Vec<Value>) -> Pods {
    objects
        .into_iter()
        .filter_map(|object| Some((object["metadata"]["name"].as_str()?.to_owned(), object)))
        .collect()
}

#[cfg(test)]
mod tests {
    use orc_client::wire::pools::{ContainerFault, FaultKind};

    use super::*;

    #[test]
    fn long_reports_do_not_stop_the_pool() {
        let mut long = ClaimReport::new(ClaimState::Live, "é".repeat(5_000));
        let fault = ContainerFault::new(FaultKind::Exited, "x".repeat(900), 1);
        long.faults.extend((0..64).map(|number| (format!("service-{number}"), fault.clone())));
        let mut short = ClaimReport::new(ClaimState::Live, "");
        short.faults.insert("service-1".to_owned(), fault);
        let mut reports = BTreeMap::from_iter((0..200).map(|number| (format!("job-{number}"), long.clone())));
        reports.insert("short".to_owned(), short.clone());
        shorten(&mut reports);
        assert!(serde_json::to_vec(&reports).unwrap().len() <= REPORTS_BYTES_MAX + 10_000);
        assert!(reports["short"] == short && !reports["job-0"].faults.is_empty());
    }
}

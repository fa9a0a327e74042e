//! Decides whether this node must stay out of the cluster (`docs/internals/decisions/025`). Each reason needs
//! an answer that proves it. Silence never excludes a node.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    ReplicaOptions,
    core::Core,
    survey::{self, Reports, SURVEY_TIMEOUT, Standing},
};
use crate::{
    error::{EXIT_DATA, EXIT_REFUSED, REJOIN},
    store::files,
    transport::{
        CallError, Refusal, ask_once,
        message::{Request, Response},
    },
};

/// Marks a folder that was set back. The proof is only in the memory of other nodes, which may restart.
const MARKER: &str = "SET-BACK";
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a node has no leader before it logs the likely cause.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
const EXPLAIN_EVERY: Duration = Duration::from_secs(60);

/// Why a node must not take part in its cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    #[error(
        "node-{node} was removed from the cluster, and node ids are never reused: to use this machine again, start it \
         with an empty data folder and `--node-id NEW --join HOST:PORT`"
    )]
    Removed { node: u64 },
    #[error(
        "node-{node} already runs at {address}, on another copy of this data folder: to add a node, start it with an \
         empty data folder and `--node-id NEW --join HOST:PORT`"
    )]
    Duplicate { node: u64, address: String },
    #[error(
        "the data folder {path} lacks votes or writes that this node has acknowledged, so it is an older copy or its \
         disk has lost data (the file {MARKER} in it records this); {REJOIN}"
    )]
    SetBack { path: PathBuf },
    #[error(
        "the data folder {path} belongs to another cluster than the node at {address}: to join that cluster, choose \
         an empty --data-dir; to keep this data, correct or omit --join"
    )]
    OtherCluster { path: PathBuf, address: String },
}

impl Exclusion {
    pub fn exit_code(&self) -> i32 {
        match self {
            Exclusion::Removed { .. } | Exclusion::Duplicate { .. } => EXIT_REFUSED,
            Exclusion::SetBack { .. } | Exclusion::OtherCluster { .. } => EXIT_DATA,
        }
    }
}

/// Fails if an earlier process found that the data folder was set back.
pub(super) fn check_marker(data: &Path) -> Result<(), Exclusion> {
    if data.join(MARKER).exists() { Err(Exclusion::SetBack { path: data.to_owned() }) } else { Ok(()) }
}

pub(super) struct Checks {
    core: Arc<Core>,
    data: PathBuf,
    joins: Vec<String>,
    reports: Reports,
}

impl Checks {
    pub(super) fn new(core: Arc<Core>, options: &ReplicaOptions) -> Checks {
        let (data, joins) = (options.data_dir.clone(), options.mode.joins().to_vec());
        Checks { core, data, joins, reports: Reports::new() }
    }

    /// Runs before this node votes or accepts log entries.
    pub(super) async fn at_start(&mut self) -> Result<(), Exclusion> {
        let (foreign, reports) = tokio::join!(self.foreign_join(), self.check_standing());
        self.reports = reports?;
        foreign.map_or(Ok(()), |address| self.check_foreign(address))
    }

    /// Repeats the checks whenever this node has reason to. A healthy cluster sends no surveys.
    pub(super) async fn repeat(mut self) -> Exclusion {
        let core = self.core.clone();
        let mut explain_at = Instant::now() + EXPLAIN_AFTER;
        loop {
            sleep(CHECK_EVERY).await;
            // A node that founded a cluster by mistake may start before the nodes that it should join.
            if self.is_alone()
                && core.started.elapsed() < core.timings.join_timeout
                && let Some(address) = self.foreign_join().await
                && let Err(exclusion) = self.check_foreign(address)
            {
                return exclusion;
            }
            let has_leader = core.leadership.borrow().leader.is_some();
            if has_leader {
                explain_at = Instant::now() + EXPLAIN_AFTER;
            } else if Instant::now() >= explain_at {
                explain_at = Instant::now() + EXPLAIN_EVERY;
                self.explain_missing_leader();
            }
            let is_behind =
                core.lacked_entry.swap(false, Ordering::Relaxed) || !core.caught_up.load(Ordering::Relaxed);
            if !has_leader || is_behind || core.peers.has_redirects() {
                match self.check_standing().await {
                    Ok(reports) => self.reports = reports,
                    Err(exclusion) => return exclusion,
                }
            }
        }
    }

    async fn check_standing(&self) -> Result<Reports, Exclusion> {
        let (core, node) = (&*self.core, self.core.node.0);
        let reports = survey::run(core, &self.joins, &self.reports).await;
        let own = Standing::of(core, node, core.me.incarnation).await;
        let standings: Vec<&Standing> = reports.values().map(|report| &report.caller).chain([&own]).collect();
        if standings.iter().any(|standing| standing.is_removed) {
            return Err(Exclusion::Removed { node });
        }
        if let Some((_, address)) = standings.iter().filter_map(|standing| standing.recorded.as_ref()).max()
            && !(self.is_alone() && reports.is_empty())
            && self.has_duplicate_at(address).await
        {
            return Err(Exclusion::Duplicate { node, address: address.clone() });
        }
        if standings.iter().any(|standing| !standing.promise.is_kept_by(&core.log)) {
            return Err(self.mark_set_back().await);
        }
        Ok(reports)
    }

    /// Of two processes with one identity, the one at the recorded address keeps it. However, a process that
    /// is still starting never displaces one that runs.
    async fn has_duplicate_at(&self, address: &str) -> bool {
        let core = &self.core;
        let reports = survey::ask_all(core, BTreeSet::from([address.to_owned()])).await;
        reports.values().any(|other| {
            other.incarnation == core.me.incarnation
                && other.process != core.process
                && (other.participates || !core.participates())
        })
    }

    async fn mark_set_back(&self) -> Exclusion {
        let exclusion = Exclusion::SetBack { path: self.data.clone() };
        let (path, text) = (self.data.join(MARKER), format!("{exclusion}\n"));
        if let Ok(Err(error)) = orc_runtime::blocking(move || files::replace(&path, text.as_bytes())).await {
            tracing::error!(%error, "the file {MARKER} cannot be written: do not start this node again");
        }
        exclusion
    }

    /// Returns a join address that leads to another cluster, unless one of them leads to this cluster.
    async fn foreign_join(&self) -> Option<String> {
        let local = self.core.peers.local();
        let mut calls = JoinSet::new();
        for address in self.joins.iter().cloned() {
            calls.spawn(async move {
                (ask_once(&address, local, &Request::Status, SURVEY_TIMEOUT).await, address)
            });
        }
        let mut foreign = None;
        while let Some(Ok((answer, address))) = calls.join_next().await {
            match answer {
                Ok(Response::Status(status)) if status.id != local.node => return None,
                Err(CallError::Refused { refusal: Refusal::ForeignCluster, .. }) => foreign = Some(address),
                Ok(_) | Err(_) => {}
            }
        }
        foreign
    }

    /// Only a node without other members stops. Otherwise the fault may be at the other address: the node
    /// there may have lost its disk and founded a new cluster.
    fn check_foreign(&self, address: String) -> Result<(), Exclusion> {
        if !self.is_alone() {
            tracing::warn!(%address, "--join names a node of another cluster; this node stays in the cluster of its data");
            return Ok(());
        }
        Err(Exclusion::OtherCluster { path: self.data.clone(), address })
    }

    fn is_alone(&self) -> bool {
        self.core.members.others(self.core.node.0).is_empty()
    }

    fn explain_missing_leader(&self) {
        let core = &self.core;
        let answers = |node: u64| {
            core.members.answered_recently(node) || self.reports.values().any(|report| report.node == node)
        };
        let silent = core.members.others(core.node.0).into_iter().filter(|(node, _)| !answers(*node));
        let silent: Vec<String> = silent.map(|(node, member)| format!("node-{node} at {member}")).collect();
        if silent.is_empty() {
            tracing::warn!(
                address = %core.me.peer_addr,
                "no leader reaches this node at its address: check --advertise and the firewall"
            );
        } else {
            tracing::warn!(
                silent = %silent.join(", "),
                "no leader is known, and members do not answer: start them; if their addresses have changed, \
                 restart this node with --join and a new address"
            );
        }
    }
}

//! Admits or refuses a call by its connection, its credential and the need of its route. While access is not
//! on, the same checks run, but only the routes under `/access` refuse a call.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use orc_api::{codes, paths};
use orc_domain::{AccessMode, Command, Rules};
use orc_services::access::covers;
use parking_lot::Mutex;
use tokio::time::timeout;
use warp::http::HeaderMap;

use crate::{
    Gateway, Phase,
    access::{
        Caller, Need, Principal, Scope,
        authenticate::{has_bearer, presented},
        limits,
        refusals::Reason,
    },
    http::problem::Refusal,
};

const FOUNDING_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's own part of access control. The rest is in the replicated state.
#[derive(Default)]
pub struct Authorizer {
    /// The hash of the local key.
    pub(super) local_key: Mutex<Option<[u8; 32]>>,
    is_mode_unknown: AtomicBool,
}

impl Gateway {
    /// Whether access is on.
    pub fn enforces(&self) -> bool {
        self.cluster.access_mode() == AccessMode::On
    }

    /// Says whether the state of a starting node shows the cluster's access mode. A ready node knows it.
    pub fn set_mode_known(&self, is_known: bool) {
        self.authorizer.is_mode_unknown.store(!is_known, Ordering::SeqCst);
    }

    /// Identifies the caller and checks its roles, before the body is read. A call without a credential uses
    /// the credential of its `channel`.
    pub(crate) async fn admit(
        &self,
        caller: &mut Caller,
        headers: &HeaderMap,
        channel: Option<&Caller>,
    ) -> Result<(), Refusal> {
        // A hook is authenticated by its signature, and its run has no user.
        if caller.endpoint.path == paths::HOOK {
            return self.check_transport(caller);
        }
        if self.holds_early_calls && self.phase() == Phase::Starting && !caller.is_on_open_route() {
            Box::pin(self.await_founding()).await?;
        }
        // A cookie does not count here, because it can be left over from another cluster on the same host.
        caller.may_be_anonymous =
            caller.endpoint.path == paths::ACCESS_ME && channel.is_none() && !has_bearer(headers);
        // The order matters: a mode that is read first could predate the moment at which it became known.
        let is_mode_known = self.is_mode_known();
        let is_required = self.is_checked(caller);
        let found = match (presented(headers, caller.remote), channel) {
            (Ok(Some(text)), _) => self.authenticate(caller, text, is_required).await?,
            (Ok(None), Some(channel)) => {
                self.revalidate(&channel.principal).map(|()| channel.principal.clone())
            }
            (Ok(None), None) => Err(Reason::Missing),
            (Err(reason), _) => Err(reason),
        };
        let identified = found.map(|principal| caller.principal = principal);
        if let Some(token) = caller.token() {
            self.access.token_use.record(token);
        }
        if caller.is_on_open_route() {
            return Ok(());
        }
        if is_required {
            // The cookie of an ended session must not hide a public run.
            caller.is_visitor = identified.is_err()
                && !has_bearer(headers)
                && channel.is_none()
                && caller.endpoint.serves_public_runs()
                && self.cluster.has_public_runs();
            self.check_isolation(caller)?;
            if caller.is_visitor {
                return self.check_transport(caller);
            }
        } else if !is_mode_known && !caller.is_local() {
            return Err(mode_unknown());
        } else if identified.is_ok() {
            caller.waived = Some(Arc::default());
        }
        let transport = if caller.remote.is_protected { Ok(()) } else { Err(Reason::PlainText) };
        let transport = if caller.is_always_checked() && !self.enforces() { Ok(()) } else { transport };
        match transport.and(identified).and_then(|()| check_need(caller)) {
            Err(reason) if self.refuses(caller, &reason) => Err(reason.refusal(caller)),
            _ => Ok(()),
        }
    }

    /// An earlier call would run without the new cluster's settings and rules, or be stored on too few nodes.
    async fn await_founding(&self) -> Result<(), Refusal> {
        timeout(FOUNDING_TIMEOUT, self.reached(Phase::Ready)).await.map_err(|_| {
            Refusal::new(codes::NOT_READY, "this node is still founding or joining its cluster")
                .hint("try again; the node's log shows its progress")
                .retry_after(Duration::from_secs(1))
        })
    }

    /// Refuses plain HTTP from another machine while access is on.
    pub(crate) fn check_transport(&self, caller: &Caller) -> Result<(), Refusal> {
        let is_refused = !caller.remote.is_protected && self.refuses(caller, &Reason::PlainText);
        if is_refused { Err(Reason::PlainText.refusal(caller)) } else { Ok(()) }
    }

    /// Metrics stay available, because operators need them most during an outage.
    fn check_isolation(&self, caller: &Caller) -> Result<(), Refusal> {
        if !self.access.isolation.is_isolated()
            || caller.is_local()
            || (caller.is_anonymous() && !caller.is_visitor)
            || caller.endpoint.path == paths::METRICS
        {
            return Ok(());
        }
        let detail =
            "this node has had no leader for a minute, so it cannot tell whether a token was revoked";
        Err(Refusal::new(codes::NO_LEADER, detail)
            .hint("ask another node, or use this node's local key: orc --local DIR")
            .retry_after(Duration::from_secs(1)))
    }

    fn is_mode_known(&self) -> bool {
        if self.authorizer.is_mode_unknown.load(Ordering::SeqCst) {
            return false;
        }
        // A node without a key cannot receive data from a cluster whose access is on.
        self.cluster.access_is_known() || self.cluster.replica().trust().is_none()
    }

    /// Whether this call requires a credential now.
    pub(super) fn is_checked(&self, caller: &Caller) -> bool {
        !caller.is_on_open_route() && (caller.is_always_checked() || self.enforces())
    }

    /// Whether the caller could make some call that has exactly this need.
    pub(super) fn permits(&self, caller: &Caller, need: Need) -> bool {
        paths::ENDPOINTS.iter().filter(|endpoint| endpoint.needs == [need]).any(|endpoint| {
            let mut caller = caller.clone();
            (caller.endpoint, caller.may_be_anonymous) = (endpoint, false);
            // A person with roles for the cluster learns those within repositories separately.
            let is_extra = caller.is_limited_to_repositories() && caller.has(Need::Read);
            !self.is_checked(&caller)
                || (!is_extra && check_need(&caller).is_ok() && limits::reaches_scope(&caller))
        })
    }

    /// Handles a failed check of a handler. Returns the refusal only if access is on.
    pub fn deny(&self, caller: &Caller, refusal: Refusal) -> Result<(), Refusal> {
        // An anonymous call was counted when it was admitted.
        let is_counted = caller.is_anonymous() && !self.enforces();
        if !is_counted && self.refuses(caller, &Reason::Forbidden) { Err(refusal) } else { Ok(()) }
    }

    /// Records a failed check, and returns whether the access mode refuses the call for it.
    pub(super) fn refuses(&self, caller: &Caller, reason: &Reason) -> bool {
        let is_counted = caller.waived.as_ref().is_some_and(|waived| waived.swap(true, Ordering::SeqCst));
        let mode = self.cluster.access_mode();
        let is_refused = mode == AccessMode::On || caller.is_always_checked();
        if is_refused {
            self.count_refused(caller, reason);
        } else if mode == AccessMode::Observe && !is_counted {
            self.count_observed(caller, reason);
        }
        is_refused
    }

    /// Names the caller in a command. The rules then record it in the audit, and reject the command if the
    /// credential has ended.
    pub fn attributed(&self, caller: &Caller, command: Command) -> Command {
        let author = match &caller.principal {
            Principal::Anonymous => return command,
            Principal::Token(token) => orc_domain::Caller::Token(token.id),
            _ if self.cluster.rules() < Rules::V4 => return command,
            Principal::Task(grant) => orc_domain::Caller::Attempt(grant.task, grant.token),
            Principal::Claim(id, _) => orc_domain::Caller::Claim(*id),
            Principal::Local | Principal::KeyHolder { .. } => orc_domain::Caller::Local(self.cluster.node()),
        };
        // Only the audit needs the request id.
        let is_audited = !command.describe().is_frequent
            || !command.changed_names().is_empty()
            || self.cluster.access().settings.audit_all;
        command.by(author, is_audited.then(|| caller.request_id().clone()))
    }
}

fn check_need(caller: &Caller) -> Result<(), Reason> {
    let needs = caller.endpoint.needs;
    if caller.is_limited()
        && caller.endpoint.scope == Scope::Cluster
        && needs.iter().all(|need| need.requires_role())
    {
        return Err(Reason::Limit);
    }
    // The check of limits finds out whether the role applies to the repository of the call.
    if let Some(token) = caller.token().filter(|_| caller.is_limited_to_repositories())
        && token.roles_anywhere().any(|role| covers(role, needs[0]))
    {
        return Ok(());
    }
    // A task has no roles. Its permissions are checked together with the limits of tokens.
    let is_covered = caller.task().is_some() || needs.iter().any(|need| caller.has(*need));
    if is_covered { Ok(()) } else { Err(Reason::Role) }
}

fn mode_unknown() -> Refusal {
    Refusal::new(codes::NOT_READY, "this node is catching up, and does not know yet whether access is on")
        .hint("try again, ask another node, or use the node's local key: orc --local DIR")
        .retry_after(Duration::from_secs(1))
}

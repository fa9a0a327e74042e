//! Ends calls that outlive their permission: a credential is revoked or expires, a task's attempt ends, or
//! access is switched on.

use std::{io, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use http_body_util::BodyExt;
use orc_api::{headers, paths};
use tokio::time::timeout;
use warp::{
    Reply as _,
    http::{Method, header},
    reply::Response,
};

use crate::{
    Gateway,
    access::{Caller, Principal, refusals::Reason},
    http::{call::Call, problem::Refusal, reply::Answered},
};

/// How often a long call of a task checks that the attempt still runs.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(100);
/// How often an expiry is compared with the cluster's time, which may differ from this node's timers.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);
/// A waiting call sets no timer for an expiry beyond this time. It is answered long before.
const WAIT_HORIZON: Duration = Duration::from_secs(3_600);

/// Whether a handler may take long, because it waits for a run, a task or a reply.
pub fn may_wait(call: &Call) -> bool {
    match call.caller.endpoint.path {
        paths::RUNS => call.method == Method::POST && !call.query.is_empty(),
        paths::RUN_WAIT
        | paths::TASK_WAIT
        | paths::WAIT
        | paths::COMPONENT_POLL
        | paths::COMPONENT_MESSAGES
        | paths::COMPONENTS_BROADCAST => true,
        _ => false,
    }
}

impl Gateway {
    /// Checks that an admitted call is still allowed.
    pub(crate) fn confirm(&self, caller: &Caller) -> Result<(), Refusal> {
        self.standing(caller).map_err(|reason| self.cut_off(caller, &reason))
    }

    /// Like [`Gateway::confirm`] before a proposal. It skips the checks that the rules make themselves.
    pub(crate) fn confirm_proposal(&self, caller: &Caller) -> Result<(), Refusal> {
        if caller.is_anonymous() || caller.is_waived() { self.confirm(caller) } else { Ok(()) }
    }

    fn standing(&self, caller: &Caller) -> Result<(), Reason> {
        if !self.is_checked(caller) || caller.is_visitor {
            return Ok(());
        }
        self.revalidate(&caller.principal)?;
        if caller.is_waived() { Err(Reason::Forbidden) } else { Ok(()) }
    }

    fn cut_off(&self, caller: &Caller, reason: &Reason) -> Refusal {
        self.count_refused(caller, reason);
        reason.refusal(caller)
    }

    /// Completes when the call is no longer allowed. Until then, its token counts as in use.
    pub fn access_ended(self: &Arc<Self>, caller: &Caller) -> impl Future<Output = ()> + Send + use<> {
        let (gateway, caller) = (self.clone(), caller.clone());
        async move {
            let _in_use = caller.token().map(|token| gateway.access.token_use.hold(token));
            gateway.end_of(&caller, Duration::MAX).await;
        }
    }

    /// Runs a handler that waits, and abandons it when the call is no longer allowed.
    pub(crate) async fn while_allowed(
        &self,
        caller: &Caller,
        handler: impl Future<Output = Answered>,
    ) -> Answered {
        tokio::select! {
            biased;
            answered = handler => answered,
            reason = self.end_of(caller, WAIT_HORIZON) => {
                let refusal = self.cut_off(caller, &reason);
                Err(if caller.endpoint.method == Method::GET { refusal } else { refusal.maybe_executed() })
            }
        }
    }

    /// Ends a streamed body when the call is no longer allowed. An event stream ends normally, so that its
    /// client reconnects and learns the reason. Any other body breaks off, so that it never looks complete.
    pub(crate) fn stream_while_allowed(self: &Arc<Self>, caller: &Caller, response: Response) -> Response {
        let (head, body) = response.into_parts();
        let is_events =
            head.headers.get(header::CONTENT_TYPE).is_some_and(|value| value == headers::EVENT_STREAM);
        let pieces = body.into_data_stream().map_err(io::Error::other);
        // The mutex only makes the stream `Sync`.
        let mut pieces = parking_lot::Mutex::new(pieces.take_until(self.access_ended(caller).boxed()));
        let body = stream::poll_fn(move |context| {
            let pieces = pieces.get_mut();
            let next = pieces.poll_next_unpin(context);
            if pieces.take_result().is_some() && !is_events {
                return Some(Err(io::ErrorKind::PermissionDenied.into())).into();
            }
            next
        });
        Response::from_parts(head, warp::reply::stream(body).into_response().into_body())
    }

    async fn end_of(&self, caller: &Caller, horizon: Duration) -> Reason {
        let mut rows = self.cluster.watch_access();
        loop {
            if let Err(reason) = self.standing(caller) {
                return reason;
            }
            let changed = match self.next_check(caller, horizon) {
                Some(delay) => Box::pin(timeout(delay, rows.changed())).await.unwrap_or(Ok(())),
                None => rows.changed().await,
            };
            if changed.is_err() {
                return Reason::Unknown;
            }
        }
    }

    /// The time after which a credential may have ended without a change of the access rows.
    fn next_check(&self, caller: &Caller, horizon: Duration) -> Option<Duration> {
        let delay = match &caller.principal {
            Principal::Anonymous | Principal::Local => None,
            Principal::Task(_) | Principal::Claim(..) => Some(ATTEMPT_INTERVAL),
            Principal::KeyHolder { .. } => Some(EXPIRY_INTERVAL),
            Principal::Token(token) => {
                let left = Duration::from_millis(token.expires_at?.0.saturating_sub(self.cluster.now().0));
                (left <= horizon).then(|| left.min(EXPIRY_INTERVAL))
            }
        };
        delay.filter(|_| self.is_checked(caller))
    }
}

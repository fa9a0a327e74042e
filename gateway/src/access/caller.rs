//! Describes who makes a call, and from where.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use orc_api::routes::Endpoint;
use orc_domain::{AccessRole, AccessToken, Idempotency, LOCAL_NAME, Text, Timestamp};
use orc_runtime::tls::KeyId;
use orc_services::access::covers;

pub use crate::access::task::TaskGrant;
use crate::{
    access::{Need, patterns},
    http::remote::Remote,
};

/// The holder of a valid credential, if there is one.
#[derive(Debug, Clone)]
pub enum Principal {
    Anonymous,
    /// A token or a browser session.
    Token(Arc<AccessToken>),
    Task(Arc<TaskGrant>),
    /// The worker of a claim, with the name that holds the claim's component.
    Claim(orc_domain::ClaimId, Text),
    /// This node's local key, which has the rights of an admin.
    Local,
    /// A program that has the cluster key. It counts as the local key of any node.
    KeyHolder {
        key: KeyId,
        ends_at: Timestamp,
    },
}

/// The caller of one call. It holds no secret, and is cheap to clone.
#[derive(Clone)]
pub struct Caller {
    pub(super) principal: Principal,
    pub(super) remote: Remote,
    pub(super) endpoint: &'static Endpoint,
    request_id: Text,
    /// Set if the call passed a check only because access is not on. Such a call ends when access is switched
    /// on. Anonymous calls end anyway, and need no flag.
    pub(super) waived: Option<Arc<AtomicBool>>,
    /// The call asks for its identity without a token. That is how a page learns whether it must sign in.
    pub(super) may_be_anonymous: bool,
    /// The call has no credential although access is on. It goes on only if its run is public.
    pub(super) is_visitor: bool,
}

impl Caller {
    /// A caller whose credential has not been checked yet.
    pub(crate) fn new(remote: Remote, endpoint: &'static Endpoint, request_id: Text) -> Caller {
        Caller {
            principal: Principal::Anonymous,
            remote,
            endpoint,
            request_id,
            waived: None,
            may_be_anonymous: false,
            is_visitor: false,
        }
    }

    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// The name of the caller's token or claim, or `local`. A task has no name.
    pub fn name(&self) -> Option<&str> {
        match &self.principal {
            Principal::Token(token) => Some(&token.name),
            Principal::Local | Principal::KeyHolder { .. } => Some(LOCAL_NAME),
            Principal::Claim(_, name) => Some(name),
            Principal::Anonymous | Principal::Task(_) => None,
        }
    }

    /// The key under which the rules store the answer to this caller.
    pub(crate) fn own_key(&self, given: Idempotency) -> Idempotency {
        let owner = self.task().map(|_| Idempotency::TASKS).or(self.name());
        owner.map_or(given, |owner| given.owned_by(owner))
    }

    pub fn is_anonymous(&self) -> bool {
        matches!(self.principal, Principal::Anonymous)
    }

    pub fn is_local(&self) -> bool {
        matches!(self.principal, Principal::Local | Principal::KeyHolder { .. })
    }

    pub fn token(&self) -> Option<&AccessToken> {
        if let Principal::Token(token) = &self.principal { Some(token) } else { None }
    }

    pub fn task(&self) -> Option<&TaskGrant> {
        if let Principal::Task(grant) = &self.principal { Some(grant) } else { None }
    }

    pub(crate) fn remote(&self) -> Remote {
        self.remote
    }

    pub fn request_id(&self) -> &Text {
        &self.request_id
    }

    /// Whether the caller's roles cover a need, whatever the access mode. A limited token is never an admin.
    /// Roles within repositories do not count, except that of a worker.
    pub fn has(&self, need: Need) -> bool {
        match &self.principal {
            Principal::Anonymous => need == Need::Open,
            Principal::Token(_) if need == Need::Admin && self.is_limited() => false,
            Principal::Token(token) if token.is_repository_worker() => covers(AccessRole::Worker, need),
            Principal::Token(token) => {
                !need.requires_role() || token.roles.iter().any(|role| covers(*role, need))
            }
            Principal::Task(_) => !need.requires_role(),
            Principal::Claim(..) => !need.requires_role() || covers(AccessRole::Worker, need),
            Principal::Local | Principal::KeyHolder { .. } => true,
        }
    }

    /// A person can also have roles for the cluster. They apply without a limit to the routes that they cover.
    pub fn is_limited_to_repositories(&self) -> bool {
        let covers_route = |role: &AccessRole| self.endpoint.needs.iter().any(|need| covers(*role, *need));
        self.is_visitor
            || self.token().is_some_and(|token| {
                !token.repositories.is_empty()
                    && !token.is_repository_worker()
                    && !token.roles.iter().any(covers_route)
            })
    }

    /// Whether the caller reaches only certain workflows, keys or repositories.
    pub fn is_limited(&self) -> bool {
        match &self.principal {
            _ if self.is_limited_to_repositories() => true,
            // The rules apply the limit of a worker when they assign tasks.
            Principal::Token(token) if token.roles == [AccessRole::Worker] => false,
            Principal::Token(token) => !(token.limits.workflows.is_empty() && token.limits.keys.is_empty()),
            Principal::Task(_) => true,
            Principal::Anonymous | Principal::Claim(..) | Principal::Local | Principal::KeyHolder { .. } => {
                false
            }
        }
    }

    /// Whether the caller's `--actions` limit, if it has one, includes this action.
    pub fn may_offer(&self, action: &str) -> bool {
        let limit = self.token().map(|token| &token.limits.actions);
        limit.is_none_or(|limit| limit.is_empty() || patterns::any_covers(limit, action))
    }

    pub(super) fn is_on_open_route(&self) -> bool {
        self.endpoint.needs == [Need::Open]
    }

    /// Whether the route requires a credential in every access mode.
    pub(super) fn is_always_checked(&self) -> bool {
        matches!(self.endpoint.needs, [Need::Identified | Need::Admin]) && !self.may_be_anonymous
    }

    pub(super) fn is_waived(&self) -> bool {
        self.waived.as_ref().is_some_and(|waived| waived.load(Ordering::SeqCst))
    }
}

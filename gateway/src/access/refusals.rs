//! Explains why a call is refused, and counts such calls for the metrics, the audit and the mode `observe`.

use orc_api::codes;
use orc_domain::{AccessRole, Grantee, Text};
use orc_services::access::{Group, covers};

use crate::{
    Gateway,
    access::{Caller, limits, rejections::SIGN_IN_AGAIN},
    http::problem::Refusal,
};

#[derive(Debug)]
pub enum Reason {
    PlainText,
    Missing,
    Malformed,
    Unknown,
    /// The token with this name has expired.
    Expired(Text),
    Revoked(Text),
    AttemptEnded,
    Role,
    Limit,
    /// A handler or the rules refused the call, for example because a component has another owner.
    Forbidden,
}

impl Reason {
    fn label(&self) -> &'static str {
        match self {
            Reason::PlainText => "tls",
            Reason::Missing => "missing",
            Reason::Malformed => "malformed",
            Reason::Unknown => "unknown",
            Reason::Expired(_) | Reason::AttemptEnded => "expired",
            Reason::Revoked(_) => "revoked",
            Reason::Role => "role",
            Reason::Limit => "limit",
            Reason::Forbidden => "forbidden",
        }
    }

    pub fn refusal(&self, caller: &Caller) -> Refusal {
        const NEW_TOKEN: &str =
            "ask an admin for a new token (`orc token create`), then run `orc login` or set ORC_TOKEN";
        let unauthenticated = |detail: &str| Refusal::new(codes::UNAUTHENTICATED, detail);
        match self {
            Reason::PlainText => Refusal::new(
                codes::TLS_REQUIRED,
                "access is on, so calls from other machines need TLS",
            )
            .hint(
                "use https:// with the same port; if a proxy ends TLS, give the node the setting tls = off",
            ),
            Reason::Missing if caller.is_always_checked() => {
                unauthenticated("this call needs a credential in every access mode, and has none")
                    .hint("run `orc login` or set ORC_TOKEN; on a node's machine, use `orc --local DIR`")
            }
            Reason::Missing => unauthenticated("access is on, and this call has no credential")
                .hint("run `orc login`, set ORC_TOKEN, or send the header `Authorization: Bearer TOKEN`"),
            Reason::Malformed => {
                unauthenticated("the credential is mistyped, of the wrong kind, or sent twice")
                    .hint("send one header `Authorization: Bearer TOKEN`; a token has 53 characters")
            }
            Reason::Unknown => unauthenticated("this node does not know the credential").hint(
                "check the address: a token belongs to one cluster, and a local key to one start of one node",
            ),
            Reason::Expired(name) | Reason::Revoked(name) if name.starts_with(Grantee::USER) => {
                unauthenticated(&format!("the sign-in of {name} has ended")).hint(SIGN_IN_AGAIN)
            }
            Reason::Expired(name) => {
                unauthenticated(&format!("the token of {name} has expired")).hint(NEW_TOKEN)
            }
            Reason::Revoked(name) => {
                unauthenticated(&format!("the token of {name} was revoked")).hint(NEW_TOKEN)
            }
            Reason::AttemptEnded => unauthenticated("the credential belongs to no running task")
                .hint("a task's credential ends with its attempt; a program that runs longer needs a token"),
            Reason::Role => missing_role(caller),
            Reason::Limit => {
                limits::beyond(caller, &format!("call {} {}", caller.endpoint.method, caller.endpoint.path))
            }
            Reason::Forbidden => {
                Refusal::new(codes::FORBIDDEN, "access was switched on, and does not allow this call")
                    .hint("repeat the call to see what it lacks")
            }
        }
    }
}

fn missing_role(caller: &Caller) -> Refusal {
    let is_enough = |role: &AccessRole| caller.endpoint.needs.iter().any(|need| covers(*role, *need));
    let roles: Vec<&str> = AccessRole::ALL.into_iter().filter(is_enough).map(AccessRole::name).collect();
    let (name, method) = (caller.name().unwrap_or_default(), caller.endpoint.method);
    let detail = format!(
        "the token of {name} may not call {method} {}: that needs the role {}",
        caller.endpoint.path,
        roles.join(" or ")
    );
    Refusal::new(codes::FORBIDDEN, detail)
        .hint("`orc whoami` shows your roles; an admin can create a token with others")
}

impl Gateway {
    pub(super) fn count_refused(&self, caller: &Caller, reason: &Reason) {
        self.metrics.access_refused(reason.label());
        self.access.count_refused(group_of(caller, reason));
    }

    /// Counts a command that the rules rejected, if they did so because of its caller.
    pub(crate) fn count_rejected(&self, caller: &Caller, refusal: &Refusal) {
        if [codes::UNAUTHENTICATED, codes::FORBIDDEN].contains(&refusal.code()) && self.is_checked(caller) {
            self.count_refused(
                caller,
                &self.revalidate(&caller.principal).err().unwrap_or(Reason::Forbidden),
            );
        }
    }

    pub(super) fn count_observed(&self, caller: &Caller, reason: &Reason) {
        self.access.count_observed(group_of(caller, reason));
    }
}

fn group_of(caller: &Caller, reason: &Reason) -> Group {
    let name = match (reason, caller.task()) {
        (Reason::Expired(name) | Reason::Revoked(name), _) => Some(name.clone()),
        (_, Some(grant)) => Some(format!("task:{}", grant.task).into()),
        _ => caller.name().map(Text::from),
    };
    let route = Some((caller.endpoint.method, caller.endpoint.path));
    Group { reason: reason.label(), name, address: Some(caller.remote.address), route }
}

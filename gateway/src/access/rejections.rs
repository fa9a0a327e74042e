//! Converts the state machine's rejections about access to HTTP refusals.

use orc_api::codes;
use orc_domain::{AccessRejection, RepositoryRejection, SignInRejection};
use orc_services::sign_in::SignInError;

use crate::http::problem::Refusal;

pub(super) const SIGN_IN_AGAIN: &str = "sign in again, in the dashboard or with `orc login`";

impl From<AccessRejection> for Refusal {
    fn from(rejection: AccessRejection) -> Refusal {
        let (code, hint) = match &rejection {
            AccessRejection::CallerEnded => {
                (codes::UNAUTHENTICATED, "ask an admin for a new token; a task's token ends with its attempt")
            }
            AccessRejection::NotOwner { .. } => {
                (codes::FORBIDDEN, "use another component id, or ask an operator to remove this component")
            }
            AccessRejection::OtherName { .. } => (codes::FORBIDDEN, "leave the name out"),
            AccessRejection::SelfApproval { .. } => (codes::FORBIDDEN, "another approver has to decide"),
            AccessRejection::BoundByApproval(_) => {
                (codes::INVALID_TRANSITION, "start a new run, and set the variable before a step reads it")
            }
            AccessRejection::TokenUnknown(_) => (codes::NOT_FOUND, "`orc token list` shows the ids"),
            AccessRejection::InviteEnded => {
                (codes::UNAUTHENTICATED, "create a new one: `orc cluster invite`")
            }
            AccessRejection::SecretUnknown(_) => (codes::NOT_FOUND, "`orc secret list` shows the names"),
            AccessRejection::SecretChanged(_) => (codes::INVALID_TRANSITION, "try again"),
            AccessRejection::SignIn(rejection) => explain_sign_in(rejection),
        };
        Refusal::new(code, rejection.to_string()).hint(hint)
    }
}

fn explain_sign_in(rejection: &SignInRejection) -> (&'static str, &'static str) {
    match rejection {
        SignInRejection::NoProvider => (codes::NOT_FOUND, "an admin adds one with `orc access sign-in set`"),
        SignInRejection::OtherProvider(_) => {
            (codes::INVALID_TRANSITION, "`orc access sign-in remove` deletes them, and allows a new provider")
        }
        SignInRejection::NameTaken(_) => {
            (codes::SIGN_IN_REFUSED, "an admin can free the name with `orc access release`")
        }
        SignInRejection::NoRights { .. } => {
            (codes::SIGN_IN_REFUSED, "ask for access to a repository, or for `orc access grant`")
        }
        SignInRejection::Stale { .. } => (codes::SIGN_IN_STALE, SIGN_IN_AGAIN),
        SignInRejection::CodeEnded => (codes::SIGN_IN_REFUSED, "run `orc login` again"),
        SignInRejection::GranteeUnknown => (codes::NOT_FOUND, "`orc access grants` shows the names"),
    }
}

impl From<SignInError> for Refusal {
    fn from(error: SignInError) -> Refusal {
        let (code, hint) = match error {
            SignInError::Refused(_) => (codes::SIGN_IN_REFUSED, "begin the sign-in again"),
            SignInError::HiddenGroups(_) => (
                codes::SIGN_IN_REFUSED,
                "an admin can let the provider send only the groups that are assigned to the application, or grant the \
                 user a role with `orc access grant`",
            ),
            SignInError::Provider(_) => (
                codes::SIGN_IN_PROVIDER,
                "try again later, or use a token; an admin corrects the provider with `orc access sign-in set`",
            ),
            SignInError::Rejected(rejection) => return rejection.into(),
            SignInError::Unavailable(unavailable) => return unavailable.into(),
            SignInError::Read(unread) => return unread.into(),
        };
        Refusal::new(code, error.to_string()).hint(hint)
    }
}

impl From<RepositoryRejection> for Refusal {
    fn from(rejection: RepositoryRejection) -> Refusal {
        let (code, hint) = match rejection {
            RepositoryRejection::Unknown(_) => (codes::NOT_FOUND, "`orc repo list` shows the connected ones"),
            RepositoryRejection::EnvironmentUnknown(_) => {
                (codes::NOT_FOUND, "`orc repo env list` shows them")
            }
            RepositoryRejection::ScheduleUnknown(_) => {
                (codes::NOT_FOUND, "`orc schedule list` shows the names")
            }
            RepositoryRejection::Exists(_) => (codes::INVALID_TRANSITION, "use `orc repo set` or `--name`"),
            RepositoryRejection::AtLimit(_) => (codes::LIMIT_EXCEEDED, "wait for its runs, or cancel some"),
            RepositoryRejection::Changed(_) => (codes::INVALID_TRANSITION, "try again"),
            RepositoryRejection::Untrusted(_) => (codes::FORBIDDEN, "`orc repo run` starts a new run"),
        };
        Refusal::new(code, rejection.to_string()).hint(hint)
    }
}

//! Converts the state machine's rejections about access to HTTP refusals.

use orc_api::codes;
use orc_domain::{AccessRejection, RepositoryRejection};

use crate::http::problem::Refusal;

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
        };
        Refusal::new(code, rejection.to_string()).hint(hint)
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
            RepositoryRejection::Exists(_) => (codes::INVALID_TRANSITION, "`orc repo set` changes it"),
            RepositoryRejection::Changed(_) => (codes::INVALID_TRANSITION, "try again"),
            RepositoryRejection::Untrusted(_) => (codes::FORBIDDEN, "`orc repo run` starts a new run"),
        };
        Refusal::new(code, rejection.to_string()).hint(hint)
    }
}

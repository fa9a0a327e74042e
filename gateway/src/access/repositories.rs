//! Finds the object that a call names, for a token that is limited to repositories or a reader of a public run.
//! [`RepositoryRights`] decides.

use orc_api::{RepeatQuery, split_secret_name};
use orc_domain::Run;
use orc_services::access::RepositoryRights;

use crate::{
    Gateway,
    access::{Caller, Need, Principal, Scope, limits::require, refusals::Reason},
    http::{call::Call, problem::Refusal},
};

impl Gateway {
    /// The rights by which a handler must filter its answer, if there are any.
    pub(crate) fn repository_filter(&self, caller: &Caller) -> Option<RepositoryRights> {
        (caller.is_limited_to_repositories() && self.enforces()).then(|| self.repository_rights(caller))
    }

    /// A private or missing run gets the answer of any other call without a credential.
    pub(super) async fn check_visitor(&self, call: &Call) -> Result<(), Refusal> {
        self.await_consistency(call).await?;
        if let Ok(id) = call.run_id()
            && let Some(run) = self.cluster.find_run(id).await?
            && self.repository_rights(&call.caller).is_public(&run)
        {
            return Ok(());
        }
        self.count_refused(&call.caller, &Reason::Missing);
        Err(Reason::Missing.refusal(&call.caller))
    }

    /// Checks a call that names no run.
    pub(super) async fn check_repository(&self, call: &Call) -> Result<(), Refusal> {
        let (scope, need) = (call.caller.endpoint.scope, call.caller.endpoint.needs[0]);
        // The handlers of lists apply `repository_filter`.
        if matches!(scope, Scope::RepositoryItems | Scope::RunList | Scope::ApprovalList) {
            return Ok(());
        }
        self.await_consistency(call).await?;
        let rights = self.repository_rights(&call.caller);
        let is_allowed = match scope {
            Scope::Repository => rights.allows_name(&call.param("repo")?, need),
            Scope::Secret => split_secret_name(&call.param("name")?)
                .and_then(|(repo, ..)| repo)
                .is_some_and(|repo| rights.allows_name(repo, need)),
            Scope::Schedule => rights.allows_schedule(call.param("id")?.into(), need).await?,
            Scope::Artifact | Scope::Cache => match call.param("id")?.parse() {
                Ok(id) => rights.allows_file(id, need).await?,
                Err(_) => false,
            },
            _ => false,
        };
        require(call, is_allowed, "make this call outside its connected repositories")
    }

    pub(super) async fn reaches_repository_run(
        &self,
        call: &Call,
        run: &Run,
        reads: bool,
    ) -> Result<bool, Refusal> {
        let (endpoint, rights) = (call.caller.endpoint, self.repository_rights(&call.caller));
        if !reads {
            let is_allowed = rights.allows_run(run, endpoint.needs[0]);
            // A forced run can put an old commit back into an environment.
            if is_allowed && call.added_query::<RepeatQuery>()?.force {
                require(
                    call,
                    rights.allows_run(run, Need::Operate),
                    "use `force` without the role `operator`",
                )?;
            }
            return Ok(is_allowed);
        }
        if call.caller.has(Need::Read) || rights.reads_run(run.id).await? {
            return Ok(true);
        }
        // Unlike the roles of a token, the setting can change.
        self.await_consistency(call).await?;
        Ok(endpoint.serves_public_runs() && self.repository_rights(&call.caller).is_public(run))
    }

    fn repository_rights(&self, caller: &Caller) -> RepositoryRights {
        let token = if let Principal::Token(token) = caller.principal() { Some(token.clone()) } else { None };
        RepositoryRights::new(&self.cluster, token)
    }
}

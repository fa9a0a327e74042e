//! Keeps a worker to its own components and their attempts. Fencing tokens are easy to guess, so they prove
//! nothing about the caller. The rules check results and acknowledgements themselves.

use orc_api::codes;
use orc_domain::{
    AccessMode, AccessRejection, AccessToken, ActionName, Command, Component, ComponentId, RegisterComponent,
    Rejection, Task, TaskId, Token,
};

use crate::{
    Gateway,
    access::{Caller, Need, Principal},
    http::problem::Refusal,
};

impl Gateway {
    /// The name that must own a component. `None` if access is open, or if the route's need has decided alone.
    pub(crate) fn claimant<'c>(&self, caller: &'c Caller) -> Option<&'c str> {
        caller.name().filter(|_| self.cluster.access_mode() != AccessMode::Open)
    }

    pub(crate) fn check_registration(
        &self,
        caller: &Caller,
        info: &RegisterComponent,
    ) -> Result<(), Refusal> {
        self.check_actions(caller, &info.capabilities)?;
        // With access on, the rules decide. This node's state could be outdated.
        if self.enforces() { Ok(()) } else { self.check_owner(caller, &info.id) }
    }

    fn check_actions(&self, caller: &Caller, actions: &[ActionName]) -> Result<(), Refusal> {
        let Some(token) = caller.token() else { return Ok(()) };
        let Some(action) = actions.iter().find(|action| !caller.may_offer(action)) else { return Ok(()) };
        let detail = format!(
            "the token of {} may not offer the action `{action}`, only `{}`",
            token.name,
            token.limits.actions.join("`, `")
        );
        let hint =
            "offer fewer actions (`orc worker --allow ''` offers no built-in ones), or use another token";
        self.deny(caller, Refusal::new(codes::FORBIDDEN, detail).hint(hint))
    }

    /// Refuses the caller if the component belongs to another name.
    pub(crate) fn check_owner(&self, caller: &Caller, id: &ComponentId) -> Result<(), Refusal> {
        let Some(name) = self.claimant(caller) else { return Ok(()) };
        // Unlike a token, a claim has no right to the components without an owner.
        if matches!(caller.principal(), Principal::Claim(own, _) if own.component() != *id) {
            return self.deny(caller, Rejection::ClaimClosed { component: id.clone() }.into());
        }
        match self.cluster.component(id).and_then(|row| row.holder().cloned()) {
            Some(owner) if *owner != *name => self.deny(
                caller,
                Rejection::from(AccessRejection::NotOwner { component: id.clone(), owner }).into(),
            ),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks a poll. A polling worker registers only once, perhaps before it had a token, so its poll claims a
    /// component without an owner, and applies the limit of its token.
    pub(crate) async fn check_poll(&self, caller: &Caller, row: &Component) -> Result<(), Refusal> {
        self.check_owner(caller, &row.id)?;
        self.check_actions(caller, &row.capabilities)?;
        let limit = caller.token().and_then(AccessToken::worker_limit);
        let repositories = caller.token().and_then(AccessToken::repository_limit);
        let lacks_limit = (limit.is_some() && limit.as_ref() != row.workflow_limit())
            || (repositories.is_some() && repositories != row.repository_limit);
        if lacks_limit || (row.holder().is_none() && self.enforces()) {
            let Component { id, name, kind, version, capabilities, labels, slots, ttl, .. } = row.clone();
            let info = RegisterComponent { id, name, kind, version, capabilities, labels, slots, ttl };
            self.propose_as(caller, None, Command::RegisterComponent(Box::new(info))).await?.result?;
        }
        Ok(())
    }

    /// An operator may drain or deregister any component, and a worker only its own.
    pub(crate) async fn check_removal(&self, caller: &Caller, id: &ComponentId) -> Result<(), Refusal> {
        let Some(name) = self.claimant(caller).filter(|_| !caller.has(Need::Operate)) else { return Ok(()) };
        self.cluster.read_barrier().await?;
        if self.cluster.component(id).is_none_or(|row| row.holder().is_some_and(|owner| **owner == *name)) {
            return Ok(());
        }
        let refusal = Refusal::new(codes::FORBIDDEN, format!("component {id} does not belong to {name}"));
        self.deny(caller, refusal.hint("use the component's token, or one with the role `operator`"))
    }

    /// Checks that the task's running attempt is the caller's.
    pub(crate) fn check_assignee(&self, caller: &Caller, task: &Task) -> Result<(), Refusal> {
        task.assignment.as_ref().map_or(Ok(()), |assignment| self.check_owner(caller, &assignment.component))
    }

    /// Like [`Gateway::check_assignee`], but with access on, the attempt must be running. Without a fencing
    /// token, any attempt counts.
    pub(crate) fn check_attempt(
        &self,
        caller: &Caller,
        id: TaskId,
        token: Option<Token>,
    ) -> Result<(), Refusal> {
        let is_running =
            |task: &Task| token.map_or(task.assignment.is_some(), |token| task.is_current(token));
        match self.cluster.task(&id).filter(|task| is_running(task)) {
            Some(task) => self.check_assignee(caller, &task),
            None if !self.enforces() => Ok(()),
            None => Err(token
                .map_or(Rejection::TaskNotLive { task: id }, |token| Rejection::StaleAttempt {
                    task: id,
                    token,
                })
                .into()),
        }
    }
}

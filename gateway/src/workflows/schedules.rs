//! `/schedules`: create, change, read, pause, trigger and delete schedules, and preview their next runs. The
//! domain decides when runs start.

use std::sync::Arc;

use orc_actors::plan::request::{resolve, schedule_group};
use orc_api::{NextInstants, NextQuery, Reason, RunStarted, SchedulesQuery, SetSchedule, headers, paths};
use orc_domain::{
    Answer, BadId, Command, Expect, Json, RepositoryCommand, RunId, Schedule, ScheduleId, ScheduleSpec,
    TITLE_LABEL, Text, Timestamp, WorkflowName,
};
use orc_workflow::calendar::{Calendar, CalendarError, standard};
use uuid::Uuid;
use warp::http::header;

use crate::{
    Gateway,
    http::{
        access::{Accepted, unexpected},
        call::Call,
        paging,
        problem::Refusal,
        reply::{Answered, Reply},
    },
    render,
    runs::start::created,
    workflows::schedule_view::view,
};
use orc_workflow::definition::triggers::{CATCH_UP, overlap_of};

/// `POST /schedules`
pub async fn create(gateway: Arc<Gateway>, call: Call) -> Answered {
    let body: SetSchedule = call.json()?;
    let id = body.id.clone().ok_or_else(|| Refusal::invalid("/id", "a schedule needs an `id`"))?;
    let id: ScheduleId = id.parse().map_err(|error: BadId| Refusal::invalid("/id", error.to_string()))?;
    gateway.set_schedule(&call, id, &body, Expect::Absent).await
}

/// `PUT /schedules/{id}`
pub async fn put(gateway: Arc<Gateway>, call: Call) -> Answered {
    let (id, expect) = (call.schedule_id()?, call.condition()?);
    let body: SetSchedule = call.json()?;
    if body.id.as_ref().is_some_and(|named| named != id.as_str()) {
        return Err(Refusal::invalid("/id", "the path names another schedule"));
    }
    gateway.set_schedule(&call, id, &body, expect).await
}

/// `GET /schedules`
pub async fn list(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: SchedulesQuery = call.query()?;
    let limit = paging::limit(query.limit)?;
    let after = paging::cursor::<ScheduleId>(query.cursor.as_deref())?;
    gateway.await_consistency(&call).await?;
    let mut rows = gateway.cluster.schedules(query.workflow.as_deref(), after, limit + 1);
    let more = rows.len() > limit;
    rows.truncate(limit);
    let next = rows.last().filter(|_| more).map(|row| row.spec.id.clone());
    Ok(Reply::json(&paging::page(&rows, next, |row: &Arc<Schedule>| view(row))))
}

/// `GET /schedules/{id}`
pub async fn get(gateway: Arc<Gateway>, call: Call) -> Answered {
    gateway.await_consistency(&call).await?;
    if let Some(name) = call.repository_schedule() {
        return Ok(Reply::json(&gateway.repositories.schedule(name).await?));
    }
    let row = gateway.schedule(&call.schedule_id()?)?;
    Ok(Reply::json(&view(&row)).header(header::ETAG, &headers::entity_tag(row.version)))
}

/// `GET /schedules/{id}/next`
pub async fn next(gateway: Arc<Gateway>, call: Call) -> Answered {
    let query: NextQuery = call.query()?;
    let count = query.n.unwrap_or(5);
    if !(1..=100).contains(&count) {
        return Err(Refusal::bad_request(format!("in the query: `n` must be 1 to 100, not {count}")));
    }
    gateway.await_consistency(&call).await?;
    let shown = match call.repository_schedule() {
        Some(name) => gateway.repositories.schedule(name).await?,
        None => view(&*gateway.schedule(&call.schedule_id()?)?),
    };
    let calendar = Calendar::stored(&shown.cron, &shown.timezone).map_err(|error| refuse(&error))?;
    let later = |time: &Timestamp| calendar.after(*time);
    let instants = std::iter::successors(calendar.after(gateway.cluster.now()), later);
    let items = instants.take(count as usize).map(render::time).collect();
    Ok(Reply::json(&NextInstants { items }))
}

/// `POST /schedules/{id}/pause`
pub async fn pause(gateway: Arc<Gateway>, call: Call) -> Answered {
    let _: Reason = call.json_or_default()?;
    if let Some(name) = call.repository_schedule() {
        let command = RepositoryCommand::PauseSchedule { schedule: name.clone() }.into();
        return gateway.change_repository_schedule(&call, name, command).await;
    }
    let schedule = call.schedule_id()?;
    let accepted = gateway.command(&call, Command::PauseSchedule { schedule: schedule.clone() }).await?;
    gateway.schedule_after(&schedule, &accepted).await
}

/// `POST /schedules/{id}/resume`
pub async fn resume(gateway: Arc<Gateway>, call: Call) -> Answered {
    let _: Reason = call.json_or_default()?;
    if let Some(name) = call.repository_schedule() {
        gateway.await_consistency(&call).await?;
        let command = gateway.repositories.plan_resume(name.clone()).await?;
        return gateway.change_repository_schedule(&call, name, command).await;
    }
    let schedule = call.schedule_id()?;
    let accepted = gateway.command(&call, Command::ResumeSchedule { schedule: schedule.clone() }).await?;
    gateway.schedule_after(&schedule, &accepted).await
}

/// `POST /schedules/{id}/trigger`
pub async fn trigger(gateway: Arc<Gateway>, call: Call) -> Answered {
    let schedule = call.schedule_id()?;
    let _: Reason = call.json_or_default()?;
    gateway.await_consistency(&call).await?;
    gateway.has_secrets_of(&call, &schedule).await?;
    let run = RunId(Uuid::now_v7());
    let computed = match gateway.cluster.schedule(&schedule) {
        Some(row) => gateway.catalog.scheduled_labels(&row.spec, gateway.cluster.now(), true).await,
        None => None,
    };
    let command = match computed {
        Some((_, labels)) => match labels.get(TITLE_LABEL).filter(|_| labels.len() == 1).cloned() {
            Some(title) => Command::TriggerTitledSchedule { schedule, run, title },
            None => Command::TriggerLabelledSchedule { schedule, run, labels },
        },
        None => Command::TriggerSchedule { schedule, run },
    };
    let accepted = gateway.command(&call, command).await?;
    let Answer::Run { id, status } = accepted.answer else { return Err(unexpected(&accepted.answer)) };
    let started = RunStarted::of(id.to_string(), render::run_status(status));
    let reply = Reply::json(&gateway.links.started(&started));
    Ok(created(reply, &started).rev(accepted.rev).replayed(accepted.replayed))
}

/// `DELETE /schedules/{id}`
pub async fn delete(gateway: Arc<Gateway>, call: Call) -> Answered {
    let schedule = call.schedule_id()?;
    let accepted = gateway.command(&call, Command::DeleteSchedule { schedule }).await?;
    Ok(Reply::nothing().rev(accepted.rev).replayed(accepted.replayed))
}

fn refuse(error: &CalendarError) -> Refusal {
    let pointer = match error {
        CalendarError::Zone { .. } => "/timezone",
        CalendarError::Pattern { .. } | CalendarError::Never { .. } => "/cron",
    };
    Refusal::invalid(pointer, error.to_string())
}

impl Gateway {
    fn schedule(&self, id: &ScheduleId) -> Result<Arc<Schedule>, Refusal> {
        let row = self.cluster.schedule(id);
        row.ok_or_else(|| orc_domain::Rejection::ScheduleUnknown { schedule: id.clone() }.into())
    }

    /// Refuses to start a run whose secrets are missing. The check does not apply if an earlier call with the
    /// same idempotency key already started the run.
    async fn has_secrets_of(&self, call: &Call, schedule: &ScheduleId) -> Result<(), Refusal> {
        let workflow =
            self.cluster.schedule(schedule).and_then(|row| self.cluster.workflow(&row.spec.workflow));
        let definition = workflow.as_ref().and_then(|workflow| self.cluster.definition(&workflow.definition));
        let Some(definition) = definition else { return Ok(()) };
        match self.secrets.require(&definition, workflow.as_ref().map(|workflow| &workflow.name)).await {
            Err(error) if !self.was_answered(call).await? => Err(error.into()),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    async fn set_schedule(
        &self,
        call: &Call,
        id: ScheduleId,
        body: &SetSchedule,
        expect: Expect,
    ) -> Answered {
        self.await_consistency(call).await?;
        let spec = Box::new(self.spec(id.clone(), body).await?);
        let accepted = self.command(call, Command::SetSchedule { spec, expect }).await?;
        let Answer::Version { version, made } = accepted.answer else {
            return Err(unexpected(&accepted.answer));
        };
        let reply = self.schedule_after(&id, &accepted).await?;
        let created = made && version == 1;
        Ok(if created { reply.created(&paths::fill(paths::SCHEDULE, id.as_str())) } else { reply })
    }

    async fn spec(&self, id: ScheduleId, body: &SetSchedule) -> Result<ScheduleSpec, Refusal> {
        let illegal = |error: BadId| Refusal::invalid("/workflow", error.to_string());
        let workflow: WorkflowName = body.workflow.parse().map_err(illegal)?;
        let timezone = body.timezone.as_deref().unwrap_or("UTC");
        Calendar::new(&body.cron, timezone).map_err(|error| refuse(&error))?;
        let overlap = body.overlap.as_deref().unwrap_or("skip");
        let overlap = overlap_of(overlap).map_err(|message| Refusal::invalid("/overlap", message))?;
        let given = body.inputs.as_ref().map_or("{}", |inputs| inputs.get());
        let stored = self.stored(&workflow, None).await?;
        let inputs =
            orc_workflow::json::parse(given).map_err(|error| Refusal::bad_request(error.to_string()))?;
        let inputs = resolve(&stored.compiled, &inputs)?;
        Ok(ScheduleSpec {
            group: schedule_group(&stored.definition, &id, &inputs)?,
            id,
            workflow,
            of_file: false,
            cron: standard(&body.cron).into(),
            timezone: timezone.into(),
            overlap,
            catch_up: body.catch_up.map_or(CATCH_UP, Into::into),
            jitter: body.jitter.map(Into::into).unwrap_or_default(),
            given: Json::from(given),
            inputs,
        })
    }

    async fn change_repository_schedule(&self, call: &Call, name: Text, command: Command) -> Answered {
        let accepted = self.command(call, command).await?;
        self.cluster.wait_applied(accepted.rev).await?;
        let reply = Reply::json(&self.repositories.schedule(name).await?);
        Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
    }

    async fn schedule_after(&self, id: &ScheduleId, accepted: &Accepted) -> Result<Reply, Refusal> {
        self.cluster.wait_applied(accepted.rev).await?;
        let row = self.schedule(id)?;
        let reply = Reply::json(&view(&row)).header(header::ETAG, &headers::entity_tag(row.version));
        Ok(reply.rev(accepted.rev).replayed(accepted.replayed))
    }
}

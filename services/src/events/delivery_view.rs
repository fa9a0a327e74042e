//! The public form of the events about deliveries.

use orc_domain::{Delivery, DeliveryEvent, DeliverySource};

use super::view::EventContent;
use crate::render::data::Data;

pub(super) fn kind(event: &DeliveryEvent) -> &'static str {
    match event {
        DeliveryEvent::Received { .. } => "delivery.received",
        DeliveryEvent::RunStarted { .. } => "delivery.runStarted",
        DeliveryEvent::Handled { .. } => "delivery.handled",
        DeliveryEvent::BaselineAdded { .. } => "repository.refsRead",
        DeliveryEvent::SchedulesSet { .. } => "repository.schedulesRead",
        DeliveryEvent::StatusClosed { .. } => "repository.statusClosed",
        DeliveryEvent::StatusMarked { .. } => "repository.statusOpened",
        DeliveryEvent::LineageAwaited { .. } => "repository.historyAwaited",
        DeliveryEvent::LineageRenewed { .. } => "repository.historyCompared",
        DeliveryEvent::WorkChanged { .. } => "repository.workChanged",
        DeliveryEvent::QueueLeft { .. } => "repository.queueLeft",
        DeliveryEvent::StatusCheckBegan { .. } => "repository.statusCheckBegan",
        DeliveryEvent::StatusCheckEnded { .. } => "repository.statusCheckEnded",
        DeliveryEvent::SchedulePaused { .. } => "repository.schedulePaused",
        DeliveryEvent::ScheduleResumed { .. } => "repository.scheduleResumed",
    }
}

pub(super) fn describe(event: &DeliveryEvent) -> EventContent {
    let of_repository = |name: &str| EventContent(name.to_owned(), Data::default().text("repo", name));
    match event {
        DeliveryEvent::Received { repo, pending } => with_delivery(of_repository(repo), &pending.delivery),
        DeliveryEvent::RunStarted { repo, delivery, path, run, .. } => of_repository(repo)
            .and(|data| data.text("deliveryId", delivery).text("file", path).text("run", run)),
        DeliveryEvent::Handled { source: DeliverySource::Repository(repo), delivery, .. } => {
            with_delivery(of_repository(repo), delivery)
        }
        DeliveryEvent::Handled { source: DeliverySource::Hook(workflow, hook), delivery, .. } => {
            let data = Data::default().text("workflow", workflow).text("hook", hook);
            with_delivery(EventContent(workflow.to_string(), data), delivery)
        }
        DeliveryEvent::StatusClosed { repo, sha, path, .. } => {
            of_repository(repo).and(|data| data.text("sha", sha).text("file", path))
        }
        DeliveryEvent::StatusMarked { git, .. } => {
            of_repository(&git.repo).and(|data| data.text("sha", &git.sha).text("file", &git.path))
        }
        DeliveryEvent::LineageAwaited { repo, run }
        | DeliveryEvent::LineageRenewed { repo, run, .. }
        | DeliveryEvent::QueueLeft { repo, run } => of_repository(repo).and(|data| data.text("run", run)),
        DeliveryEvent::StatusCheckBegan { repo } | DeliveryEvent::StatusCheckEnded { repo } => {
            of_repository(repo)
        }
        DeliveryEvent::SchedulePaused { repo, schedule }
        | DeliveryEvent::ScheduleResumed { repo, schedule, .. } => of_repository(repo)
            .and(|data| data.text("file", &schedule.path).text("trigger", &schedule.trigger)),
        DeliveryEvent::WorkChanged { key, .. } => of_repository(&key.repo)
            .and(|data| data.text("file", &key.file).with("issue", key.issue().map(|id| id.number))),
        DeliveryEvent::BaselineAdded { repo, heads, .. } => {
            of_repository(repo).and(|data| data.with("count", heads.len()))
        }
        DeliveryEvent::SchedulesSet { repo, schedules, .. } => {
            of_repository(repo).and(|data| data.with("count", schedules.len()))
        }
    }
}

fn with_delivery(content: EventContent, delivery: &Delivery) -> EventContent {
    content.and(|data| {
        data.text("deliveryId", &delivery.id)
            .text("source", delivery.via.name())
            .text("result", delivery.result.name())
            .with("ref", delivery.reference.as_deref())
            .with("sha", delivery.sha.as_deref())
            .with("reason", delivery.reason.as_deref())
    })
}

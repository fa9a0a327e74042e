//! Formats the details of a run as text: its status, its related runs, and its steps.

use orc_client::wire::{ItemView, RunReport, RunView, StepView};
use orc_internal::shown_status::shown_status;

use super::{pipeline, start::result_text};
use crate::{
    Out,
    args::values,
    output::{Column, column, ids_column, spare_column, style, text_column},
};

const STEP_COLUMNS: [Column<StepView>; 7] = [
    column("STATUS", |step, _| style::status(shown_status(step.status.as_str(), step.waiting_for.as_ref()))),
    column("STEP", |step, _| step.id.clone()),
    spare_column("TYPE", |step, _| step.kind.clone()),
    spare_column("ATTEMPTS", |step, _| step.attempts.to_string()),
    column("DURATION", |step, _| values::millis(step.duration_ms)),
    spare_column("WORKER", |step, _| match &step.cached_from {
        Some(run) => format!("cache, {run}"),
        None => values::or_dash(step.component.as_ref()),
    }),
    text_column("RESULT", |step, _| step_result(step)),
];

const ITEM_COLUMNS: [Column<(String, ItemView)>; 5] = [
    column("STATUS", |(_, item), _| style::status(item.status.as_str())),
    column("ITEM", |(step, item), _| format!("{step}[{}]", item.index)),
    text_column("VALUE", |(_, item), _| match &item.key {
        Some(key) => values::cut(key, 40),
        None => values::short_json(Some(&item.value), 40),
    }),
    ids_column("RUN", |(_, item), _| values::or_dash(item.run_id.as_ref())),
    text_column("RESULT", |(_, item), _| match &item.error {
        Some(error) => format!("{}: {}", error.code, error.message.lines().next().unwrap_or_default()),
        None => values::short_json(item.output.as_ref(), 60),
    }),
];

/// The `foreach` items to display, and the total number of items in the run.
#[derive(Debug, Default)]
pub(super) struct Items {
    pub(super) shown: Vec<(String, ItemView)>,
    pub(super) total: u32,
}

pub(super) fn run_text(out: &Out, report: &RunReport, items: &Items) -> String {
    let view = &report.run;
    let first = if view.status.is_terminal() {
        result_text(view, false)
    } else {
        let why = view
            .waiting_for
            .as_ref()
            .map(|waiting| format!(": {}", waiting.detail.as_ref().unwrap_or(&waiting.reason)));
        format!("{}{}", style::status(view.status.as_str()), why.unwrap_or_default())
    };
    let started = values::time(view.started_at.or(Some(view.created_at)), out);
    let mut table = out.table_text(&report.steps().cloned().collect::<Vec<_>>(), &STEP_COLUMNS);
    let details = pipeline::step_lines(report);
    if !details.is_empty() {
        table = format!("{table}\n\n{}", details.join("\n"));
    }
    let mut relations = relations(view);
    relations.extend(report.git.iter().map(|git| format!("\n  {}", crate::repo::text::commit(git))));
    relations.extend(pipeline::run_lines(report).iter().map(|line| format!("\n  {line}")));
    relations.extend(super::highlights::history_lines(report).map(|line| format!("\n  {line}")));
    relations.extend(report.warnings.iter().map(|warning| format!("\n  warning: {warning}")));
    let mut items = items_text(out, items);
    items.extend(report.steps().filter_map(super::highlights::summary).map(|text| format!("\n{text}")));
    format!(
        "{}  {}  started {started}\n{first}{relations}\n\n{table}{items}",
        style::bold(&view.id),
        view.workflow
    )
}

fn items_text(out: &Out, items: &Items) -> String {
    if items.shown.is_empty() {
        return String::new();
    }
    let table = out.table_text(&items.shown, &ITEM_COLUMNS);
    match items.shown.len() {
        shown if shown < items.total as usize => {
            format!(
                "\n\n{table}\n{shown} of {} items: those that run or did not complete come first",
                items.total
            )
        }
        _ => format!("\n\n{table}"),
    }
}

/// Formats how a run relates to other runs, one relation per line.
fn relations(view: &RunView) -> String {
    let parent = view.parent.as_ref().map(|parent| {
        let role = &parent.role;
        let index = role.index.map(|index| format!("[{index}]")).unwrap_or_default();
        let part = role.handler.iter().chain(&role.step).cloned().collect::<Vec<_>>().join(" ");
        format!("part of {} ({part}{index})", parent.run_id)
    });
    let origin = view.origin.as_ref().map(|origin| format!("{} of {}", origin.how, origin.run_id));
    let group = view.group.as_ref().map(|group| format!("concurrency group {group}"));
    let signals = (view.signals > 0).then(|| format!("{} signals not taken yet", view.signals));
    let handlers = view.handlers.iter().map(|one| {
        let step = one.step.as_ref().map(|step| format!(" {step}")).unwrap_or_default();
        format!("{}{step}: {}", one.kind, one.run_id)
    });
    let lines = parent.into_iter().chain(origin).chain(group).chain(signals).chain(handlers);
    lines.map(|line| format!("\n  {line}")).collect()
}

fn step_result(step: &StepView) -> String {
    if let Some(error) = &step.error {
        return format!("{}: {}", error.code, error.message.lines().next().unwrap_or_default());
    }
    if let Some(decision) = step.decision {
        return decision.to_string();
    }
    if let Some(items) = step.items.filter(|_| !step.status.is_terminal()) {
        return values::items(&items);
    }
    let waiting = step
        .waiting_for
        .as_ref()
        .map(|waiting| waiting.detail.clone().unwrap_or_else(|| waiting.reason.clone()));
    waiting.unwrap_or_else(|| values::short_json(step.output.as_ref(), 60))
}

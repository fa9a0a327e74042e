//! Shows the progress of a run on stderr. On a terminal, the lines are updated in place. Otherwise, each
//! change prints a new line.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    io::IsTerminal,
    time::{Duration, Instant},
};

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use orc_client::wire::{LogLine, RunReport, RunView, StepDetails, StepStatus, StepView};
use orc_internal::shown_status::shown_status;
use serde_json::Value;

use super::pipeline;
use crate::{
    args::values::{self, short_json},
    output::{
        note,
        style::{Color, is_utf8, paint, status_style},
        terminal::{printable, visible},
    },
};
use orc_workflow::definition::duration::format_duration;

/// Maximum number of active steps that are shown at the same time.
const LINES_MAX: usize = 16;
const NAME_MIN: usize = 18;
const DETAIL_MAX: usize = 70;

pub(super) struct Progress {
    begun: Instant,
    screen: Option<Screen>,
    /// The last printed status, activity and attempt of each step, with the child run that tells its rounds apart.
    printed: HashMap<String, (StepStatus, bool, u32, Option<String>)>,
    /// The manual steps whose command has been printed.
    offered: HashSet<String>,
    printed_status: Option<String>,
    name_width: usize,
    quiet: bool,
    plain: bool,
}

/// The lines that are updated in place.
struct Screen {
    all: MultiProgress,
    total: ProgressBar,
    steps: HashMap<String, ProgressBar>,
}

impl Progress {
    /// If `quiet` is set, nothing is drawn.
    pub(super) fn new(quiet: bool) -> Progress {
        // `indicatif` bypasses `anstream`, which normally strips unwanted colors. Check here whether colors
        // are allowed.
        let plain = anstream::AutoStream::choice(&std::io::stderr()) == anstream::ColorChoice::Never;
        let screen = (!quiet && std::io::stderr().is_terminal()).then(|| Screen::new(plain));
        Progress {
            begun: Instant::now(),
            screen,
            printed: HashMap::new(),
            offered: HashSet::new(),
            printed_status: None,
            name_width: NAME_MIN,
            quiet,
            plain,
        }
    }

    /// Draws the run. `age` is the time since its state was read.
    pub(super) fn draw(&mut self, report: &RunReport, age: Duration) {
        if self.quiet {
            return;
        }
        let longest = report.steps().map(|step| title(step).chars().count()).max().unwrap_or(0);
        self.name_width = longest.clamp(NAME_MIN, 40);
        let mut steps: Vec<&StepView> = report.steps().collect();
        if report.pipeline.is_some() {
            // A block is listed before its steps, but ends after them.
            let depth = |step: &StepView| step.ended_at.map(|_| Reverse(step.id.matches('.').count()));
            steps.sort_by_key(|step| (step.ended_at.map_or(u64::MAX, |at| at.0), depth(step)));
        }
        if let Some(screen) = &mut self.screen {
            screen.keep_only(&steps);
        }
        for step in steps {
            let details = report.details(&step.id);
            self.draw_step(step, details, age);
            if details.is_some_and(|details| details.playable) && self.offered.insert(step.id.clone()) {
                let line =
                    format!("  {} is manual; {}", step.id, pipeline::play_hint(&report.run.id, &step.id));
                match &mut self.screen {
                    Some(screen) => screen.finish_step(&step.id, &line),
                    None => note(&line),
                }
            }
        }
        self.draw_run(&report.run);
        if report.run.status.is_terminal() {
            self.finish();
            super::highlights::history_lines(report).for_each(|line| note(&line));
            report.steps().filter_map(super::highlights::summary).for_each(|text| note(&text));
        }
    }

    /// Prints log lines as `  test │ text`.
    pub(super) fn print_log(&self, lines: &[LogLine]) {
        let bar = if is_utf8() { '│' } else { '|' };
        let shown = lines.iter().map(|line| {
            let of = line.part.as_ref().or(line.step_id.as_ref()).unwrap_or(&line.node);
            format!("  {} {}", paint(Color::Grey, &format!("{of} {bar}")), crate::logs::message(line))
        });
        if !lines.is_empty() {
            self.print(&shown.collect::<Vec<_>>().join("\n"));
        }
    }

    /// Prints above the lines that are updated in place.
    pub(super) fn print(&self, text: &str) {
        match &self.screen {
            Some(screen) => screen.all.suspend(|| note(text)),
            None => note(text),
        }
    }

    /// Removes the lines that are updated in place. The lines of finished steps remain.
    pub(super) fn finish(&mut self) {
        if let Some(screen) = self.screen.take() {
            screen.steps.values().for_each(ProgressBar::finish_and_clear);
            screen.total.finish_and_clear();
        }
    }

    fn draw_step(&mut self, step: &StepView, details: Option<&StepDetails>, age: Duration) {
        let round = details.and_then(|details| step.child_run_id.clone().or_else(|| details.run_id.clone()));
        let now = (step.status.clone(), is_active(step), step.attempts, round);
        let changed = self.printed.get(&step.id) != Some(&now);
        let line = self.line(step, details, age);
        match (&mut self.screen, step.status.is_terminal(), is_active(step)) {
            (Some(screen), true, _) if changed => screen.finish_step(&step.id, &line),
            (Some(screen), false, true) => screen.update_step(&step.id, &line),
            (Some(_), ..) => {}
            (None, true, _) | (None, _, true) if changed => note(&line),
            (None, ..) => {}
        }
        self.printed.insert(step.id.clone(), now);
    }

    fn draw_run(&mut self, run: &RunView) {
        let done = run.steps.iter().filter(|step| step.status.is_terminal()).count();
        let status = run.status.to_string();
        let waits = run.waiting_for.as_ref().and_then(|waiting| waiting.detail.clone());
        match &self.screen {
            Some(screen) => {
                let shown = if status == "running" { String::new() } else { format!("  {status}") };
                let why = waits.map(|why| format!(": {why}")).unwrap_or_default();
                let elapsed = format_duration(self.begun.elapsed());
                screen.total.set_length(run.steps.len() as u64);
                screen.total.set_position(done as u64);
                screen.total.set_message(printable(&format!("{elapsed}{shown}{why}")));
            }
            None => {
                let is_blocked = matches!(status.as_str(), "queued" | "paused" | "waiting" | "cancelling");
                let printed = self.printed_status.replace(status.clone());
                if is_blocked && printed.as_deref() != Some(&status) {
                    let why = waits.map(|why| format!(": {why}")).unwrap_or_default();
                    note(&format!("{} run is {status}{why}", status_style(&status).glyph()));
                }
            }
        }
    }

    fn line(&self, step: &StepView, details: Option<&StepDetails>, age: Duration) -> String {
        let duration = match step.duration_ms.map(Duration::from_millis) {
            Some(duration) if step.status.is_terminal() => format_duration(duration),
            Some(duration) => format_duration(duration + age),
            None => String::new(),
        };
        let name: String = title(step).chars().take(self.name_width).collect();
        let width = self.name_width;
        let mut parts = details.map(pipeline::results).unwrap_or_default();
        parts.push(detail(step));
        if step.status == StepStatus::Running {
            parts.extend(details.map(|details| cut(&pipeline::settings(details).join(" · "))));
        }
        parts.retain(|part| !part.is_empty());
        let line = format!(
            "{} {name:width$}  {duration:>8}   {}",
            status_style(shown_status(step.status.as_str(), step.waiting_for.as_ref())).glyph(),
            parts.join(" · ")
        );
        let line = visible(line.trim_end());
        if self.plain { anstream::adapter::strip_str(&line).to_string() } else { line }
    }
}

impl Screen {
    fn new(plain: bool) -> Screen {
        let all = MultiProgress::with_draw_target(ProgressDrawTarget::stderr_with_hz(10));
        let total = all.add(ProgressBar::new(0));
        let (chars, bar) = match (is_utf8(), plain) {
            (true, false) => ("━╸━", "{bar:46.green/black.bright}"),
            (true, true) => ("━╸ ", "{bar:46}"),
            (false, _) => ("#>-", "[{bar:46}]"),
        };
        // If the template were invalid, the bar would keep its default style.
        if let Ok(style) = ProgressStyle::with_template(&format!("{bar}  {{pos}}/{{len}}   {{msg}}")) {
            total.set_style(style.progress_chars(chars));
        }
        Screen { all, total, steps: HashMap::new() }
    }

    fn update_step(&mut self, id: &str, line: &str) {
        if self.steps.len() >= LINES_MAX && !self.steps.contains_key(id) {
            return;
        }
        let (all, total) = (&self.all, &self.total);
        let bar = self.steps.entry(id.to_owned()).or_insert_with(|| {
            let bar = all.insert_before(total, ProgressBar::new_spinner());
            if let Ok(style) = ProgressStyle::with_template("{msg}") {
                bar.set_style(style);
            }
            bar
        });
        bar.set_message(printable(line));
        bar.tick();
    }

    /// Removes the lines of steps that are no longer active, for example because their loop began a new round.
    fn keep_only(&mut self, steps: &[&StepView]) {
        self.steps.retain(|id, bar| {
            let stays = steps.iter().any(|step| step.id == *id && step.status != StepStatus::Pending);
            if !stays {
                bar.finish_and_clear();
            }
            stays
        });
    }

    /// Prints a step's final line above the live progress display.
    fn finish_step(&mut self, id: &str, line: &str) {
        if let Some(bar) = self.steps.remove(id) {
            bar.finish_and_clear();
        }
        // If the terminal is gone, the line is lost.
        self.all.println(printable(line)).ok();
    }
}

fn title(step: &StepView) -> &str {
    if step.name.is_empty() || step.id.contains('.') { &step.id } else { &step.name }
}

fn is_active(step: &StepView) -> bool {
    use StepStatus::{Evaluating, Retrying, Running, Waiting};
    let reason = step.waiting_for.as_ref().map(|waiting| waiting.reason.as_str());
    matches!(step.status, Evaluating | Retrying | Running | Waiting)
        || matches!(reason, Some("component" | "labels" | "workspace" | "rateLimit"))
}

/// The text after the name of a step: its result, its worker, or its error.
fn detail(step: &StepView) -> String {
    // If the step is running, its error comes from the previous attempt and is not shown.
    if let Some(error) = step.error.as_ref().filter(|_| step.status != StepStatus::Running) {
        return paint(Color::Red, &cut(&format!("{}: {}", error.code, error.message)));
    }
    if let Some(decision) = step.decision {
        return format!("{} {decision}", if is_utf8() { "→" } else { "->" });
    }
    if step.status.is_terminal() {
        return if step.status == StepStatus::Completed { result(step) } else { step.status.to_string() };
    }
    let mut parts = Vec::new();
    parts.extend(step.component.as_ref().map(|component| format!("worker {component}")));
    parts.extend((step.attempts > 1 && step.kind != "block").then(|| format!("attempt {}", step.attempts)));
    parts.extend(match &step.items {
        Some(items) => Some(values::items(items)),
        None => step.waiting_for.as_ref().and_then(|waiting| waiting.detail.clone()),
    });
    let status = shown_status(step.status.as_str(), step.waiting_for.as_ref());
    parts.extend((step.status != StepStatus::Running).then(|| status.to_owned()));
    cut(&parts.join(" · "))
}

/// Summarizes a step's output by its scalar values, such as `accuracy=0.91 rows=10`.
fn result(step: &StepView) -> String {
    let output = step.output.as_deref().and_then(|raw| serde_json::from_str::<Value>(raw.get()).ok());
    match output {
        Some(Value::Object(map)) => {
            let plain = map.iter().filter(|(_, value)| {
                value.is_number() || value.is_boolean() || value.as_str().is_some_and(|text| !text.is_empty())
            });
            let parts: Vec<String> = plain
                .map(|(name, value)| {
                    format!("{name}={}", value.as_str().map_or_else(|| value.to_string(), str::to_owned))
                })
                .filter(|part| part.chars().count() <= 30 && !part.contains('\n'))
                .take(3)
                .collect();
            cut(&parts.join(" "))
        }
        Some(_) | None => short_json(step.output.as_ref(), 40),
    }
}

fn cut(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let short: String = line.chars().take(DETAIL_MAX).collect();
    if short.len() < text.trim_end().len() { format!("{short}…") } else { short }
}

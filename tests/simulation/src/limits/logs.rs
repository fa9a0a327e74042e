//! Prints numbered lines. A step of the usual size must keep all of them, also beside long steps. A long step must
//! keep its head and its tail, and a notice must count the lines in between.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use hyper::Method;
use orc_api::{LogLine, LogPage, LogStream};
use serde_json::json;
use tokio::time::sleep;

use super::{Attempt, POLL_INTERVAL, Scenario, Work};
use crate::{
    artifacts::random_text,
    harness::{Harness, Phase},
    http::{ApiRequest, Failed, Http},
};

/// One long step reaches its own limit first, and two reach that of their run.
pub const STEP_BYTES: u64 = 256 << 10;
pub const RUN_BYTES: u64 = 448 << 10;
/// A line takes 1,500 bytes after compression.
const LINE_LENGTH: usize = 2_000;
const USUAL_LINES: u64 = 20;
const LONG_LINES: u64 = 300;
/// A log is shortened only after it has exceeded its limit, and its newest lines do not count yet.
const KEPT_LINES_MAX: u64 = STEP_BYTES / 1_500 * 4 / 3;
const HEAD_AND_TAIL_LINES_MIN: u64 = 15;
const BATCH_COUNT: u64 = 10;
const SENDS_MAX: u32 = 30;
const READS_MAX: u32 = 120;

#[derive(Default)]
pub struct Logs {
    /// The output of each task. Only its first attempt prints.
    outputs: RefCell<BTreeMap<String, Rc<Output>>>,
    pub shortened_count: Cell<usize>,
}

#[derive(Debug, Default)]
struct Output {
    node: u64,
    fence: u64,
    /// Such lines reach the artifact store before the first fault.
    is_early: bool,
    acknowledged: Cell<u64>,
    has_lost_power: Cell<bool>,
}

impl Logs {
    /// A node does not sync its log files.
    pub fn note_power_cut(&self, node: u64) {
        for output in self.outputs.borrow().values().filter(|output| output.node == node) {
            output.has_lost_power.set(true);
        }
    }
}

/// A usual step and some long ones. Each node applies the limits by itself, so all steps print to one node.
pub fn steps(node: u64, long_count: usize) -> Vec<Work> {
    let mut steps = vec![Work::Print { node, lines: LONG_LINES }; long_count];
    steps.push(Work::Print { node, lines: USUAL_LINES });
    steps
}

/// Waits for a node that restarts, but stops at a batch whose outcome is unknown.
pub(super) async fn print(attempt: &mut Attempt<'_>, node: u64, lines: u64) {
    let (harness, task, fence) = (attempt.harness, attempt.task, attempt.fence);
    let outputs = &harness.limits.logs.outputs;
    if outputs.borrow().contains_key(task) {
        return;
    }
    let is_early = harness.phase() == Phase::Bootstrap;
    let output = Rc::new(Output { node, fence, is_early, ..Output::default() });
    outputs.borrow_mut().insert(task.to_owned(), output.clone());
    let (path, mut http) = (format!("/tasks/{task}/logs?token={fence}"), Http::default());
    for _ in (0..SENDS_MAX).take_while(|_| output.acknowledged.get() < lines) {
        sleep(Duration::from_millis(attempt.rng.u64(0..if is_early { 20 } else { 700 }))).await;
        let (start, end) = (output.acknowledged.get(), output.acknowledged.get() + lines / BATCH_COUNT);
        let batch = (start..end).map(|number| json!({"text": output.line(number)}));
        let request = ApiRequest::new(Method::POST, &path).token(attempt.access_token).json_lines(batch);
        match http.call(&Harness::http(node), request).await {
            Ok(reply) if reply.status.is_success() => output.acknowledged.set(end),
            Ok(reply) if reply.status.is_server_error() => {}
            Err(Failed::NotSent) => {}
            Ok(_) | Err(Failed::Unknown) => return,
        }
    }
}

pub async fn check_all(harness: &Harness, rng: &mut Rng) -> Result<()> {
    let (logs, members) = (&harness.limits.logs, harness.members());
    // A bundle never prevents a removal, so two removals can take both of its copies.
    let may_lose_bundles = members.iter().any(|node| *node >= harness.nodes as u64 + 2);
    for (task, output) in logs.outputs.take() {
        let lines = read(harness, &task, rng).await?;
        let has_files = members.contains(&output.node) && !output.has_lost_power.get();
        let has_lost_bundle =
            may_lose_bundles && lines.iter().any(|line| line.text.contains("were lost here"));
        let is_complete = has_files || (output.is_early && !has_lost_bundle);
        let dropped =
            output.check(&lines, is_complete).with_context(|| format!("the log of {task}, {output:?}"))?;
        tracing::info!(%task, ?output, lines = lines.len(), dropped, is_complete, "a log was checked");
        logs.shortened_count.set(logs.shortened_count.get() + usize::from(dropped > 0));
    }
    let must_shorten = harness.limits.scenario.get() == Some(Scenario::LongLogs) && !may_lose_bundles;
    ensure!(logs.shortened_count.get() > 0 || !must_shorten, "no log was shortened");
    Ok(())
}

async fn read(harness: &Harness, task: &str, rng: &mut Rng) -> Result<Vec<LogLine>> {
    let (mut lines, mut from) = (Vec::new(), String::new());
    for _ in 0..READS_MAX {
        let path = format!("/tasks/{task}/logs?limit=100{from}");
        let reply = harness.require(ApiRequest::new(Method::GET, &path), rng).await?;
        let page: LogPage = serde_json::from_value(reply.body)?;
        if !page.missing.is_empty() {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        lines.extend(page.items);
        if !page.more {
            return Ok(lines);
        }
        from = format!("&from={}", page.next);
    }
    bail!("the log of {task} cannot be read to its end")
}

impl Output {
    fn line(&self, number: u64) -> String {
        format!("{number} {}", random_text(self.fence * LONG_LINES + number, LINE_LENGTH))
    }

    /// Returns the number of dropped lines. A log that may be incomplete must only have intact, distinct lines.
    fn check(&self, lines: &[LogLine], is_complete: bool) -> Result<u64> {
        let (mut kept, mut next, mut announced) = (Vec::<u64>::new(), 0, 0);
        for line in lines {
            let number = line.text.split(' ').next().and_then(|word| word.parse::<u64>().ok());
            if line.stream == LogStream::System {
                announced += number.unwrap_or(0);
                continue;
            }
            let number =
                number.filter(|number| line.text == self.line(*number)).context("a line is damaged")?;
            ensure!(!kept.contains(&number), "the line {number} is repeated");
            // During the faults, the dropped lines may include notices about broken connections.
            let least = if self.is_early { next + announced } else { next };
            ensure!(
                !is_complete || (least..=next + announced).contains(&number),
                "the line {number} follows {next} lines and a notice about {announced}"
            );
            kept.push(number);
            (next, announced) = (number + 1, 0);
        }
        if !is_complete {
            return Ok(0);
        }
        ensure!(next >= self.acknowledged.get(), "it ends after {next} lines");
        let (count, edge) = (kept.len() as u64, HEAD_AND_TAIL_LINES_MIN.min(next));
        ensure!(count <= KEPT_LINES_MAX, "its {count} lines exceed the limit");
        // The head and the tail of a usual step overlap.
        let lacking = (0..edge).chain(next - edge..next).find(|number| !kept.contains(number));
        ensure!(lacking.is_none(), "its head or tail lacks the line {lacking:?}");
        Ok(next - count)
    }
}

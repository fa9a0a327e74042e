//! Checks durable messages (P18). An acknowledged message must be in the log exactly once. It must be
//! delivered at least once or dead-lettered. Each component must receive its messages in log order, except
//! for redeliveries. Each message has a unique payload, called its mark.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    history::{Call, History, Op, Outcome},
    log::Log,
    receipts::{Delivery, Receipt},
    verdict::{Findings, Harm, Rule},
};

/// An acknowledged message is missing from the log, or appears at a different rev.
pub const LOST_MESSAGE: Rule = Rule::new(1, "lost message").harms(Harm::Lost);
/// A rejected message is in a queue.
pub const REJECTED_MESSAGE: Rule = Rule::new(3, "rejected message appears");
/// The same message is in a queue twice.
pub const DOUBLED_MESSAGE: Rule = Rule::new(4, "two messages of one call").harms(Harm::Duplicated);
/// A message was neither delivered nor dead-lettered.
pub const NEVER_DELIVERED: Rule = Rule::new(18, "message never delivered").harms(Harm::Lost);
/// The first delivery of a message came after the delivery of a newer message.
pub const OUT_OF_ORDER: Rule = Rule::new(18, "messages out of order");
/// A component received a message that, according to the log, was never sent to it.
pub const NEVER_SENT: Rule = Rule::new(18, "message that the log does not have");

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MessageEvent {
    message_id: String,
    #[serde(default)]
    component_id: String,
    #[serde(default)]
    number: u64,
    #[serde(default)]
    payload: Value,
}

struct Message {
    index: usize,
    id: String,
    component: String,
    number: u64,
    acknowledged: bool,
    dead_lettered: bool,
}

/// Checks every message whose payload is a string.
///
/// # Errors
/// Fails if the data of an event cannot be parsed.
pub fn check(
    history: &History,
    receipts: &[Receipt],
    log: &Log,
    everything_ended: bool,
    findings: &mut Findings,
) -> Result<()> {
    let mut marks: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    let mut components = BTreeSet::new();
    for op in &history.ops {
        if let Call::Send { mark, component } = &op.call {
            marks.entry(mark).or_default().push(op);
            components.insert(component.as_str());
        }
    }
    let messages = queues(log)?;
    for (mark, ops) in &marks {
        sent(mark, ops, &messages, log, findings);
    }
    received(receipts, &messages, log, findings);
    let got: BTreeSet<(&str, &str)> = receipts
        .iter()
        .filter_map(|receipt| match &receipt.got {
            Delivery::Message { mark } => Some((receipt.component.as_str(), mark.as_str())),
            Delivery::Attempt { .. } => None,
        })
        .collect();
    for (mark, message) in messages.iter().flat_map(|(mark, all)| all.iter().map(move |one| (mark, one))) {
        let is_due = message.acknowledged || everything_ended && !message.dead_lettered;
        let is_watched = components.contains(message.component.as_str());
        if is_due && is_watched && !got.contains(&(&*message.component, mark)) {
            let what = format!("{mark} to {}", message.component);
            findings.violated(NEVER_DELIVERED, what, vec![log.quote(message.index)]);
        }
    }
    Ok(())
}

/// The messages in the log, indexed by payload.
fn queues(log: &Log) -> Result<BTreeMap<String, Vec<Message>>> {
    let mut messages: BTreeMap<String, Vec<Message>> = BTreeMap::new();
    let mut marks: HashMap<String, String> = HashMap::new();
    for (index, event) in log.events.iter().enumerate() {
        let kind = event.kind.as_str();
        if !matches!(kind, "message.queued" | "message.acknowledged" | "message.deadLettered") {
            continue;
        }
        let parsed: MessageEvent = event.data().with_context(|| log.place(index).to_string())?;
        if let ("message.queued", Value::String(mark)) = (kind, parsed.payload) {
            marks.insert(parsed.message_id.clone(), mark.clone());
            messages.entry(mark).or_default().push(Message {
                index,
                id: parsed.message_id,
                component: parsed.component_id,
                number: parsed.number,
                acknowledged: false,
                dead_lettered: false,
            });
            continue;
        }
        let known = marks.get(&parsed.message_id).and_then(|mark| messages.get_mut(mark));
        for message in known.into_iter().flatten().filter(|message| message.id == parsed.message_id) {
            message.acknowledged |= kind == "message.acknowledged";
            message.dead_lettered |= kind == "message.deadLettered";
        }
    }
    Ok(messages)
}

/// Checks all calls that sent the same message.
fn sent(
    mark: &str,
    ops: &[&Op],
    messages: &BTreeMap<String, Vec<Message>>,
    log: &Log,
    findings: &mut Findings,
) {
    let queued = messages.get(mark).map_or(&[][..], Vec::as_slice);
    let lines = || ops[0].quote().into_iter().chain(queued.iter().map(|one| log.quote(one.index))).collect();
    let answers: Vec<(u64, &str)> = ops
        .iter()
        .filter_map(|op| op.ok().map(|ok| (ok.rev, ok.id.as_deref().unwrap_or_default())))
        .collect();
    let is_there =
        |(rev, id): &(u64, &str)| queued.iter().any(|one| one.id == *id && log.events[one.index].rev == *rev);
    if let Some((rev, id)) = answers.iter().find(|answer| !is_there(answer)) {
        findings.violated(LOST_MESSAGE, format!("{mark} as {id}, acknowledged at rev {rev}"), lines());
    }
    if queued.len() > 1 {
        findings.violated(DOUBLED_MESSAGE, format!("{mark} is there {} times", queued.len()), lines());
    }
    if !queued.is_empty() && ops.iter().all(|op| matches!(op.outcome, Outcome::Rejected { .. })) {
        findings.violated(REJECTED_MESSAGE, mark.to_owned(), lines());
    }
    findings.counts.messages += u64::from(!answers.is_empty());
}

/// Checks that each received message is in the log and arrived in order.
fn received(
    receipts: &[Receipt],
    messages: &BTreeMap<String, Vec<Message>>,
    log: &Log,
    findings: &mut Findings,
) {
    let mut last: HashMap<&str, &Message> = HashMap::new();
    let mut seen: BTreeSet<(&str, &str)> = BTreeSet::new();
    for receipt in receipts {
        let Delivery::Message { mark } = &receipt.got else { continue };
        let component = receipt.component.as_str();
        let of_component = messages.get(mark).into_iter().flatten().find(|one| one.component == component);
        let Some(message) = of_component else {
            findings.violated(NEVER_SENT, format!("{mark} to {component}"), vec![receipt.quote()]);
            continue;
        };
        if !seen.insert((component, mark)) {
            findings.counts.redelivered += 1;
            continue;
        }
        if let Some(before) = last.get(component).filter(|before| before.number > message.number) {
            let what = format!("{component} received {mark} after a later message");
            let lines = vec![log.quote(message.index), log.quote(before.index), receipt.quote()];
            findings.violated(OUT_OF_ORDER, what, lines);
            continue;
        }
        last.insert(component, message);
    }
}

#[cfg(test)]
mod tests;

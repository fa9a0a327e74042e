//! `orc approval get`: prints everything that a decision covers, and the command that makes the decision.

use orc_client::{
    Client,
    wire::{Change, ChangeReadiness, LinkedApproval, questions::Question},
};
use serde_json::Value;

use crate::{
    Failure, Out,
    args::values,
    output::style::{Color, paint},
};

pub(super) async fn show(out: &Out, client: &Client, id: &str) -> Result<(), Failure> {
    let linked = client.approvals().get_with_readiness(id).await?;
    if !out.is_human_readable() {
        return out.item(&linked, id, String::new);
    }
    let request: Value =
        serde_json::from_str(linked.approval.request.get()).map_err(Failure::serialization)?;
    let change: Option<Change> = serde_json::from_value(request["subject"].clone()).ok();
    let mut parts = vec![heading(out, client, &linked).await?, plain(&request["prompt"])];
    let options = request["options"].as_array().into_iter().flatten();
    parts.push(options.map(|option| format!("  - {}", plain(option))).collect::<Vec<_>>().join("\n"));
    for name in ["details", "form", "subject"] {
        parts.extend(request.get(name).map(|value| match change.as_ref().filter(|_| name == "subject") {
            Some(change) => summary(change, value),
            None => format!("{name}:\n{}", plain(value)),
        }));
    }
    parts.extend(linked.readiness.as_ref().map(statuses_and_reviews));
    parts.retain(|part| !part.is_empty());
    out.text(&revealed(&parts.join("\n\n")))?;
    // The digest comes last, so that it is not shown if the diff cannot be read.
    if let Some(change) = &change {
        out.text(&format!("\n{}", colored(&patch(client, change).await?)))?;
    }
    let next = match &linked.digest {
        _ if needs_text(&request) => format!("answer {id} TEXT"),
        Some(digest) => format!("approve {id} --digest {digest}"),
        None => format!("approve {id}"),
    };
    out.text(&format!("\norc approval {next}\norc approval reject {id} --comment TEXT"))
}

pub(super) fn needs_text(request: &Value) -> bool {
    request["kind"] == Question::KIND_DEFAULT && request["form"].is_null()
}

async fn heading(out: &Out, client: &Client, linked: &LinkedApproval) -> Result<String, Failure> {
    let approval = &linked.approval;
    let run =
        super::top_run(client, &approval.run_id).await.map_or_else(|| approval.run_id.clone(), |top| top.id);
    let cost = crate::budget::run_cost(&client.runs().report(&run).await?);
    let mut lines = vec![
        format!("{} · {} · step {}", approval.id, approval.workflow, approval.step),
        field("run", &run),
        field("since", &values::time(approval.since, out)),
    ];
    lines.extend(approval.until.map(|until| field("until", &until.to_string())));
    lines
        .extend((!approval.approvers.is_empty()).then(|| field("approvers", &approval.approvers.join(", "))));
    lines.extend(cost.map(|cost| field("cost", &cost)));
    lines.extend(linked.url.as_deref().map(|url| field("dashboard", url)));
    Ok(lines.join("\n"))
}

/// `subject` is the change with the fields that other steps have added.
fn summary(change: &Change, subject: &Value) -> String {
    let mut lines = Vec::new();
    for (name, value) in subject.as_object().into_iter().flatten() {
        lines.push(match (name.as_str(), value["passed"].as_bool(), value["url"].as_str()) {
            ("files" | "patch" | "ignored", ..) => continue,
            _ if value.is_null() => continue,
            ("check", Some(false), _) if value["unverified"].is_string() => {
                field(name, &format!("NOT VERIFIED: {}", plain(&value["unverified"])))
            }
            ("check", Some(passed), _) => {
                let result = if passed { "passed" } else { "FAILED" };
                field(
                    name,
                    &format!("{result} in run {}: {}", value["runs"], plain(&value["command"]).trim_end()),
                )
            }
            ("pullRequest", _, Some(url)) => field("pull request", url),
            _ => field(name, &plain(value)),
        });
    }
    if subject["check"].is_null() {
        lines.push(field("check", "none"));
    }
    let is_moved = |path: &String| change.files.iter().any(|file| file.from.as_ref() == Some(path));
    let files = Vec::from_iter(change.files.iter().filter(|file| !is_moved(&file.path)));
    lines.push(format!("\n{}:", values::counted(files.len(), "changed file", "changed files")));
    for file in files {
        let size = if file.binary {
            "binary".to_owned()
        } else {
            format!("+{} -{}", file.additions, file.deletions)
        };
        lines.push(match &file.from {
            Some(from) => field("renamed", &format!("{from} to {} ({size})", file.path)),
            None => field(&file.status, &format!("{} ({size})", file.path)),
        });
    }
    if !change.ignored.is_empty() {
        lines.push("\nNot in the change, although the check may have used them:".to_owned());
        lines.extend(change.ignored.iter().map(|path| field("ignored", path)));
    }
    lines.join("\n")
}

fn statuses_and_reviews(readiness: &ChangeReadiness) -> String {
    let mut lines = vec!["Statuses and reviews on the host:".to_owned()];
    lines.extend(readiness.statuses.iter().map(|status| field(&status.state, &status.name)));
    for review in &readiness.reviews {
        let verdict = if review.approved { "has approved" } else { "has REQUESTED CHANGES" };
        let note = if review.is_outdated { " (at another commit)" } else { "" };
        lines.push(field("review", &format!("{} {verdict}{note}", review.author)));
    }
    match &readiness.incomplete {
        Some(reason) => lines.push(field("INCOMPLETE", &format!("{reason}: look at the pull request"))),
        None => {
            lines.extend(readiness.statuses.is_empty().then(|| field("statuses", "none")));
            lines.extend(readiness.reviews.is_empty().then(|| field("reviews", "none")));
        }
    }
    lines.join("\n")
}

/// Further lines of a value are indented, so that they cannot pass for fields.
fn field(name: &str, value: &str) -> String {
    format!("  {name:<13} {}", value.replace('\n', &format!("\n{:16}", "")))
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| format!("{value:#}"), str::to_owned)
}

/// The download verifies the patch against its hash, which the digest covers.
async fn patch(client: &Client, change: &Change) -> Result<String, Failure> {
    let mut archive = Vec::new();
    if change.patch.bytes <= 2 * Change::PATCH_BYTES_MAX {
        client.artifacts().download(&change.patch).write_to(&mut archive).await?;
    }
    let patch = Change::patch_in(&archive).ok_or_else(|| {
        Failure::Conflict(format!(
            "{} is not the patch of a change, so the diff cannot be shown",
            change.patch.id
        ))
    })?;
    Ok(String::from_utf8_lossy(patch).into_owned())
}

fn colored(patch: &str) -> String {
    let color = |line: &str| match line.as_bytes().first() {
        Some(b'+') => paint(Color::Green, line),
        Some(b'-') => paint(Color::Red, line),
        Some(b'@') => paint(Color::Blue, line),
        _ => line.to_owned(),
    };
    revealed(patch).lines().map(color).collect::<Vec<_>>().join("\n")
}

/// Spells out characters that could hide or reorder code. The usual filter would remove whole escape sequences.
fn revealed(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        let is_invisible = matches!(character,
            '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}' | '\u{e0000}'..='\u{e01ef}');
        if is_invisible || (character.is_control() && !matches!(character, '\n' | '\t')) {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_of_the_host_does_not_look_like_a_commit_without_statuses() {
        let mut readiness = ChangeReadiness::default();
        assert!(statuses_and_reviews(&readiness).contains("statuses      none"));
        readiness.incomplete = Some("the host is too slow".to_owned());
        let text = statuses_and_reviews(&readiness);
        assert!(text.contains("INCOMPLETE    the host is too slow") && !text.contains("none"), "{text}");
    }

    #[test]
    fn a_diff_cannot_hide_code_from_its_reader() {
        assert_eq!(revealed("+\té\u{1b}];rm x\u{7}\r\u{202e}\n"), "+\té\\u{1b}];rm x\\u{7}\\r\\u{202e}\n");
    }
}

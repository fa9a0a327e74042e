//! `orc runs transcript`: prints the prompts, answers and tool calls of a run's agents.

use clap::Args;
use orc_client::{
    Client,
    wire::{Artifact, Problem, codes},
};
use orc_internal::transcript::{self, Entry, Event};
use serde::Serialize;

use crate::{
    Failure, Out,
    args::{ids, values},
    output::style::{self, Color},
};

/// Without `--full`, a tool call or its result is cut after this many lines.
const TOOL_LINES_MAX: usize = 12;
/// The width of the column of times.
const INDENT: &str = "          ";

#[derive(Debug, Args)]
pub struct TranscriptArgs {
    /// Run id, a unique prefix of one, or @last
    id: String,
    /// Only this step or the steps inside it: `code`, `review.code` or 'fix[2]'
    #[arg(long)]
    step: Option<String>,
    /// Prints long tool calls and results in full
    #[arg(long)]
    full: bool,
}

/// An entry in the machine-readable formats.
#[derive(Serialize)]
struct Row {
    step: String,
    attempt: u32,
    #[serde(flatten)]
    entry: Entry,
}

pub(super) async fn show(out: &Out, client: &Client, args: TranscriptArgs) -> Result<(), Failure> {
    let run = ids::run(client, &args.id, ids::Access::Read).await?;
    let mut files = client.artifacts().list(&run).await?;
    files.retain(|file| {
        transcript::attempt_of(&file.name).is_some()
            && args.step.as_deref().is_none_or(|step| selects(step, &file.step))
    });
    if files.is_empty() {
        return Err(no_transcript(&run, args.step.as_deref()));
    }
    if out.wants_names() {
        return files.iter().try_for_each(|file| out.line(&file.id));
    }
    let mut rows = Vec::new();
    for file in &files {
        let attempt = transcript::attempt_of(&file.name).unwrap_or_default();
        if out.is_human_readable() {
            let origin = if file.run_id == run { String::new() } else { format!(" of {}", file.run_id) };
            out.line(&style::bold(&format!("{}{origin}, attempt {attempt}", file.step)))?;
        }
        for entry in read_newest(client, &run, file).await? {
            let row = Row { step: file.step.clone(), attempt, entry };
            if out.wants_one_document() {
                rows.push(row);
            } else {
                out.streamed(&row, || text(&row.entry, args.full))?;
            }
        }
    }
    if out.wants_one_document() { out.all(rows, &[], |row| row.step.clone()) } else { Ok(()) }
}

/// Whether `wanted` consists of whole parts of the path.
fn selects(wanted: &str, path: &str) -> bool {
    let path = format!(".{path}.");
    ['.', '['].iter().any(|end| path.contains(&format!(".{wanted}{end}")))
}

fn no_transcript(run: &str, step: Option<&str>) -> Failure {
    let of_step = step.map(|step| format!(" of a step `{step}`")).unwrap_or_default();
    let hint = format!("agents store it while they work; `orc runs logs {run} -f` shows each line at once");
    let problem = Problem::new(codes::NOT_FOUND, format!("{run} has no transcript{of_step}"));
    orc_client::Error::Problem(Box::new(Problem { hint: Some(hint), ..problem })).into()
}

/// A working agent may have replaced the file since it was listed.
async fn read_newest(client: &Client, run: &str, file: &Artifact) -> Result<Vec<Entry>, orc_client::Error> {
    match read(client, file).await {
        Err(error) if error.code() == codes::NOT_FOUND => {
            let files = client.artifacts().list(run).await?;
            let newest = files.iter().rfind(|other| other.name == file.name && other.step == file.step);
            read(client, newest.ok_or(error)?).await
        }
        entries => entries,
    }
}

async fn read(client: &Client, file: &Artifact) -> Result<Vec<Entry>, orc_client::Error> {
    let mut archive: Vec<u8> = Vec::new();
    client.artifacts().download(&file.reference()).write_to(&mut archive).await?;
    Ok(transcript::entries(&archive))
}

/// The agent's own words have a label and all further lines are indented, so they cannot imitate an entry.
fn text(entry: &Entry, is_full: bool) -> String {
    let whole = match &entry.event {
        Event::Text { text } => format!("agent: {}", text.trim_end().replace('\n', "\n    ")),
        event => event.to_string(),
    };
    let is_cut = !is_full && matches!(entry.event, Event::ToolCall { .. } | Event::ToolResult { .. });
    let mut lines: Vec<String> = whole.lines().map(str::to_owned).collect();
    if is_cut && lines.len() > TOOL_LINES_MAX {
        let rest = values::counted(lines.len() - TOOL_LINES_MAX, "more line", "more lines");
        lines.truncate(TOOL_LINES_MAX);
        lines.push(format!("    … {rest} (--full)"));
    }
    let margin = if entry.parent.is_some() { "  | " } else { "" };
    let body = style::paint(color(&entry.event), &lines.join(&format!("\n{INDENT}{margin}")));
    let time = style::paint(Color::Grey, entry.at.to_string().get(11..19).unwrap_or_default());
    format!("{time}  {margin}{body}")
}

fn color(event: &Event) -> Color {
    match event {
        Event::Prompt { .. } | Event::Question { .. } | Event::Answer { .. } => Color::Blue,
        Event::Check { exit_code: 0, .. } => Color::Green,
        Event::Check { .. } | Event::ToolResult { is_error: true, .. } => Color::Red,
        Event::ToolResult { .. } | Event::Usage { .. } => Color::Grey,
        Event::Notice { .. } => Color::Yellow,
        _ => Color::Plain,
    }
}

#[cfg(test)]
mod tests {
    use orc_client::wire::Timestamp;

    use super::*;

    #[test]
    fn a_step_is_selected_by_whole_parts_of_its_path() {
        for wanted in ["fix", "fix[2]", "code", "fix[2].code"] {
            assert!(selects(wanted, "fix[2].code"), "{wanted}");
        }
        for wanted in ["fi", "fix[1]", "ode", ""] {
            assert!(!selects(wanted, "fix[2].code"), "{wanted}");
        }
    }

    #[test]
    fn a_long_result_is_cut_with_a_mark() {
        let result = Event::ToolResult { id: "1".to_owned(), text: "line\n".repeat(20), is_error: false };
        let entry = Entry::new(Timestamp(0), result);
        assert!(text(&entry, false).contains("8 more lines (--full)"));
        assert_eq!(text(&entry, true).lines().count(), 20);
    }
}

//! Shows the latest recorded steps of a run's functions.

use std::collections::HashMap;

use orc_client::{
    Client,
    wire::{
        RunReport, codes,
        journal::{EntryState, JournalEntry, JournalQuery, JournalRef},
    },
};

use crate::{
    Failure, Out,
    args::values,
    output::{Column, column, spare_column, style, text_column},
};

const JOURNALS_MAX: usize = 5;
/// A step has up to two entries.
const ENTRIES_MAX: u32 = 40;

const COLUMNS: [Column<Row>; 5] = [
    column("STATUS", |row, _| style::status(row.status())),
    text_column("RECORDED STEP", |row, _| values::cut(&row.entry.key, 60)),
    spare_column("KIND", |row, _| row.entry.kind.to_string()),
    spare_column("AT", |row, out| values::time(Some(row.entry.at), out)),
    text_column("RESULT", |row, _| row.result()),
];

/// The last entry with one key.
struct Row {
    entry: JournalEntry,
    /// Whether the function still needs the end of this entry's wait, or the result of its step.
    is_open: bool,
}

/// One table for each step that has a journal.
pub(super) async fn tables(out: &Out, client: &Client, report: &RunReport) -> Result<Vec<String>, Failure> {
    let mut tables = Vec::new();
    for (path, journal) in report.journals.iter().take(JOURNALS_MAX) {
        let is_live = report.steps().any(|step| step.id == *path && !step.status.is_terminal());
        let (entries, open) = match latest_entries(client, journal).await {
            Err(error)
                if [codes::JOURNAL_LOST, codes::NOT_FOUND, codes::FORBIDDEN].contains(&error.code()) =>
            {
                tables.push(format!("\nThe journal of `{path}` cannot be read: {error}"));
                continue;
            }
            read => read?,
        };
        let part = match entries.first().filter(|first| first.number > 1) {
            Some(first) => format!(", from entry {} of {}", first.number, journal.length),
            None => String::new(),
        };
        let table = out.table_text(&rows(entries, &open, is_live), &COLUMNS);
        tables.push(format!("\nThe journal of `{path}`{part}:\n{table}"));
    }
    if let Some(more @ 1..) = report.journals.len().checked_sub(JOURNALS_MAX) {
        tables.push(format!("\n{more} more steps have a journal: the run's page shows them"));
    }
    Ok(tables)
}

/// Returns the entries, and the numbers of the open waits.
async fn latest_entries(
    client: &Client,
    journal: &JournalRef,
) -> Result<(Vec<JournalEntry>, Vec<u32>), orc_client::Error> {
    let (mut entries, mut query) = (Vec::new(), JournalQuery::default());
    query.after = Some(journal.length.saturating_sub(ENTRIES_MAX));
    loop {
        let page = client.journal_page(&journal.task_id, &query).await?;
        query.after = page.entries.last().map(|last| last.number).filter(|last| *last < journal.length);
        entries.extend(page.entries);
        if query.after.is_none() {
            return Ok((entries, page.open));
        }
    }
}

/// The last entry of each key, in the order of the keys' first entries.
fn rows(entries: Vec<JournalEntry>, open: &[u32], is_live: bool) -> Vec<Row> {
    let (mut rows, mut places) = (Vec::new(), HashMap::new());
    for entry in entries {
        let is_open = is_live && (entry.state == EntryState::Started || open.contains(&entry.number));
        let place = *places.entry(entry.key.clone()).or_insert(rows.len());
        let row = Row { entry, is_open };
        match rows.get_mut(place) {
            Some(earlier) => *earlier = row,
            None => rows.push(row),
        }
    }
    rows
}

impl Row {
    fn status(&self) -> &str {
        match (&self.entry.state, self.is_open) {
            (EntryState::Started, true) => "running",
            (EntryState::Started, false) => "unknown",
            // The wait has lost a race, or has ended with its function.
            (EntryState::Waiting, false) => "cancelled",
            (EntryState::TimedOut, _) => "timed_out",
            (state, _) => state.as_str(),
        }
    }

    fn result(&self) -> String {
        let entry = &self.entry;
        if let Some(error) = &entry.error {
            return format!("{}: {}", error.code, error.message.lines().next().unwrap_or_default());
        }
        match (entry.run_id.as_ref().or(entry.approval_id.as_ref()), entry.until) {
            (Some(id), _) => id.clone(),
            (None, Some(until)) if self.is_open => format!("until {until}"),
            _ => values::short_json(entry.value.as_ref(), 60),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_shows_the_state_of_its_last_entry() {
        let entry = |(number, (key, state)): (u32, (&str, &str))| {
            let json = serde_json::json!({
                "number": number, "key": key, "kind": "step", "state": state, "at": "2027-01-01T00:00:00Z",
            });
            serde_json::from_str(&json.to_string()).unwrap()
        };
        let journal = [
            ("charge#0", "started"),
            ("lost#0", "waiting"),
            ("charge#0", "completed"),
            ("open#0", "waiting"),
            ("mail#0", "started"),
        ];
        let shown = |is_live| {
            let rows = rows((1..).zip(journal).map(entry).collect(), &[4], is_live);
            Vec::from_iter(rows.iter().map(|row| format!("{} {}", row.entry.key, row.status())))
        };
        assert_eq!(
            shown(true),
            ["charge#0 completed", "lost#0 cancelled", "open#0 waiting", "mail#0 running"]
        );
        assert_eq!(shown(false)[2..], ["open#0 cancelled", "mail#0 unknown"]);
    }
}

//! Formats tables with aligned columns that fit the width of the terminal.

use console::{measure_text_width, pad_str, truncate_str};

use super::{style::is_utf8, terminal::visible};
use crate::Out;

/// Spaces between two columns.
const GAP: usize = 2;
/// The minimum width of a truncated text cell.
const TEXT_MIN: usize = 12;
/// The minimum length of a shortened id, not counting `run_` or `task_`. The first ten characters encode the
/// creation time in milliseconds.
const ID_MIN: usize = 10;

/// A column of a table: its title, its cells, and its behavior on a narrow terminal.
pub(crate) struct Column<T> {
    pub(crate) title: &'static str,
    /// Whether the column is shown only with `-o wide`.
    pub(crate) wide: bool,
    pub(crate) cell: fn(&T, &Out) -> String,
    fit: Fit,
    /// Whether the column is omitted if all its cells are empty.
    optional: bool,
}

/// What happens to a column if the terminal is too narrow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fit {
    /// The column keeps its full width.
    Whole,
    /// Ids are shortened to unique prefixes.
    Id,
    /// The cells are truncated.
    Text,
    /// The column is omitted.
    Spare,
}

/// A column that is always shown in full.
pub(crate) const fn column<T>(title: &'static str, cell: fn(&T, &Out) -> String) -> Column<T> {
    Column { title, wide: false, cell, fit: Fit::Whole, optional: false }
}

/// A column that is shown only with `-o wide`.
pub(crate) const fn wide<T>(title: &'static str, cell: fn(&T, &Out) -> String) -> Column<T> {
    Column { title, wide: true, cell, fit: Fit::Whole, optional: false }
}

/// A column of ids, which may be shortened to unique prefixes.
pub(crate) const fn ids_column<T>(title: &'static str, cell: fn(&T, &Out) -> String) -> Column<T> {
    Column { title, wide: false, cell, fit: Fit::Id, optional: false }
}

/// A text column whose cells may be truncated.
pub(crate) const fn text_column<T>(title: &'static str, cell: fn(&T, &Out) -> String) -> Column<T> {
    Column { title, wide: false, cell, fit: Fit::Text, optional: false }
}

/// A text column that is omitted if all its cells are empty.
pub(crate) const fn optional_column<T>(title: &'static str, cell: fn(&T, &Out) -> String) -> Column<T> {
    Column { title, wide: false, cell, fit: Fit::Text, optional: true }
}

/// A column that is omitted if the terminal is too narrow.
pub(crate) const fn spare_column<T>(title: &'static str, cell: fn(&T, &Out) -> String) -> Column<T> {
    Column { title, wide: false, cell, fit: Fit::Spare, optional: false }
}

/// Formats a table. If `width` is given, the lines are shortened to fit it.
pub(crate) fn lines<T>(
    items: &[T],
    columns: &[&Column<T>],
    out: &Out,
    headers: bool,
    width: Option<usize>,
) -> Vec<String> {
    let part = |column: &&Column<T>| {
        let cells: Vec<String> =
            items.iter().map(|item| visible(&(column.cell)(item, out)).replace(['\n', '\t'], " ")).collect();
        let is_shown = !column.optional || cells.iter().any(|cell| !cell.is_empty());
        is_shown.then(|| RenderedColumn {
            fit: column.fit,
            title: headers.then(|| column.title.to_owned()),
            cells,
        })
    };
    let mut parts: Vec<RenderedColumn> = columns.iter().filter_map(part).collect();
    if let Some(width) = width {
        fit(&mut parts, width);
    }
    let widths: Vec<usize> = parts.iter().map(RenderedColumn::width).collect();
    let line = |cells: Vec<&str>| {
        let padded = cells
            .iter()
            .zip(&widths)
            .map(|(cell, width)| pad_str(cell, *width, console::Alignment::Left, None).into_owned());
        let line = padded.collect::<Vec<_>>().join(&" ".repeat(GAP)).trim_end().to_owned();
        width.map_or_else(|| line.clone(), |width| truncate_str(&line, width, ellipsis()).into_owned())
    };
    let title = headers.then(|| line(parts.iter().filter_map(|part| part.title.as_deref()).collect()));
    let rows = (0..items.len()).map(|row| line(parts.iter().map(|part| part.cells[row].as_str()).collect()));
    title.into_iter().chain(rows).collect()
}

fn ellipsis() -> &'static str {
    if is_utf8() { "…" } else { "~" }
}

struct RenderedColumn {
    fit: Fit,
    title: Option<String>,
    cells: Vec<String>,
}

impl RenderedColumn {
    fn width(&self) -> usize {
        self.title.iter().chain(&self.cells).map(|cell| measure_text_width(cell)).max().unwrap_or(0)
    }
}

/// Shrinks a table to the given width. To keep as much information as possible, this first shortens ids, then
/// truncates text cells, and finally removes columns.
fn fit(parts: &mut Vec<RenderedColumn>, width: usize) {
    let too_much = |parts: &[RenderedColumn]| {
        let all =
            parts.iter().map(RenderedColumn::width).sum::<usize>() + GAP * parts.len().saturating_sub(1);
        all.saturating_sub(width)
    };
    if too_much(parts) == 0 {
        return;
    }
    parts.iter_mut().filter(|part| part.fit == Fit::Id).for_each(|part| shorten(&mut part.cells));
    while too_much(parts) > 0 {
        let excess = too_much(parts);
        let texts = parts.iter_mut().filter(|part| part.fit == Fit::Text && part.width() > TEXT_MIN);
        if let Some(longest) = texts.max_by_key(|part| part.width()) {
            let keep = longest.width().saturating_sub(excess).max(TEXT_MIN);
            longest
                .cells
                .iter_mut()
                .for_each(|cell| *cell = truncate_str(cell, keep, ellipsis()).into_owned());
            // If the column is still too wide, the cause is its title, which is never truncated. Skip the
            // column from now on to avoid an endless loop.
            if longest.width() > keep {
                longest.fit = Fit::Whole;
            }
            continue;
        }
        let Some(spare) = parts.iter().rposition(|part| part.fit == Fit::Spare) else { return };
        parts.remove(spare);
    }
}

/// Shortens ids to unique prefixes of equal length: `run_06EX3V8K2M`.
fn shorten(ids: &mut [String]) {
    let mut sorted: Vec<&str> = ids.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    sorted.dedup();
    let alike = |pair: &[&str]| pair[0].bytes().zip(pair[1].bytes()).take_while(|(a, b)| a == b).count();
    let differs_at = sorted.windows(2).map(alike).max().map_or(0, |alike| alike + 1);
    for id in ids {
        let word = id.find('_').map_or(0, |at| at + 1);
        // If a task belongs to a step, its id ends with the step number. Such an id cannot be shortened,
        // because it would no longer identify the task.
        if !id.contains('-') && id.is_ascii() {
            id.truncate(differs_at.max(word + ID_MIN));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Row = (&'static str, &'static str, &'static str, &'static str);

    const COLUMNS: [Column<Row>; 4] = [
        column("STATUS", |row, _| crate::output::style::status(row.0)),
        ids_column("RUN", |row, _| row.1.to_owned()),
        text_column("WORKFLOW", |row, _| row.2.to_owned()),
        spare_column("TRIGGER", |row, _| row.3.to_owned()),
    ];
    const ROWS: [Row; 3] = [
        ("completed", "run_06EX3V8K2M0000000000000000", "a-workflow-with-a-long-name@12", "cron"),
        ("failed", "run_06EX3V8K2M4000000000000000", "short@1", "webhook"),
        ("waiting", "run_06EX3TQ4ZB0000000000000000", "日本語の名前のワークフロー@3", "cli"),
    ];

    fn table(width: Option<usize>) -> Vec<String> {
        let shown = lines(&ROWS, &COLUMNS.iter().collect::<Vec<_>>(), &Out::plain(), true, width);
        shown.iter().map(|line| anstream::adapter::strip_str(line).to_string()).collect()
    }

    #[test]
    fn columns_align_despite_colors_and_wide_characters() {
        let lines = table(None);
        let places: Vec<usize> = ["TRIGGER", "cron", "webhook", "cli"]
            .iter()
            .zip(&lines)
            .map(|(word, line)| {
                measure_text_width(&line[..line.rfind(word).expect("the line contains the word")])
            })
            .collect();
        assert!(places.iter().all(|place| *place == places[0]), "{lines:#?}");
        assert!(lines[1].contains(ROWS[0].1) && lines[1].contains(ROWS[0].2), "no value is cut");
    }

    #[test]
    fn a_table_fits_the_terminal_and_its_ids_stay_unique() {
        for width in [100, 80, 60, 40, 20] {
            let lines = table(Some(width));
            assert_eq!(lines.len(), 4);
            for line in &lines {
                assert!(measure_text_width(line) <= width, "{width}: {line}");
            }
        }
        let lines = table(Some(60));
        assert!(
            lines[1].contains("run_06EX3V8K2M0  ") && lines[2].contains("run_06EX3V8K2M4  "),
            "{lines:#?}"
        );
        assert!(
            lines[1].contains('…') && lines[0].contains("TRIGGER"),
            "texts shrink before columns are removed: {lines:#?}"
        );
        assert!(!table(Some(48))[0].contains("TRIGGER"));
    }

    #[test]
    fn an_empty_optional_column_is_omitted() {
        let columns = [
            column("A", |row: &&str, _| row.len().to_string()),
            optional_column("B", |row, _| (*row).into()),
        ];
        let columns: Vec<_> = columns.iter().collect();
        assert_eq!(lines(&["", ""], &columns, &Out::plain(), true, None), ["A", "0", "0"]);
        assert_eq!(lines(&["", "x"], &columns, &Out::plain(), true, None), ["A  B", "0", "1  x"]);
    }

    #[test]
    fn ids_of_step_tasks_are_not_shortened() {
        let mut ids =
            ["task_06EX3V8K2M0000000000000000-3", "task_06EX3TQ4ZB0000000000000000"].map(str::to_owned);
        shorten(&mut ids);
        assert_eq!(ids, ["task_06EX3V8K2M0000000000000000-3", "task_06EX3TQ4ZB"]);
    }
}

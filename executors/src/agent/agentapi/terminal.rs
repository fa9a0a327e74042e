//! Reads text that has passed through a terminal. Its lines are padded, wrapped, and rewritten in place.

pub(super) const JSON_BEGIN: &str = "BEGIN-JSON";
pub(super) const JSON_END: &str = "END-JSON";
/// The default width of AgentAPI's terminal.
const COLUMNS: usize = 80;

pub(super) fn without_padding(text: &str) -> String {
    text.trim_end().lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
}

/// Returns the last JSON between the agreed lines, without the line breaks that the terminal added.
pub(super) fn json_in(text: &str) -> Option<String> {
    let (before_end, _) = text.rsplit_once(JSON_END)?;
    let (_, block) = before_end.rsplit_once(JSON_BEGIN)?;
    let mut json = String::new();
    let (mut is_in_string, mut is_escaped, mut has_spaces) = (false, false, false);
    for line in block.lines().map(str::trim_end) {
        if !is_in_string && line.trim_start().starts_with("```") {
            continue;
        }
        for c in line.trim_start().chars() {
            is_in_string ^= c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            has_spaces = is_in_string && (has_spaces || c == ' ');
            json.push(c);
        }
        // The agent was asked to escape spaces, which makes every break meaningless. If it has not done so,
        // a line that ends early was probably wrapped at a space.
        if has_spaces && !is_escaped && line.chars().count() < COLUMNS {
            json.push(' ');
        }
    }
    Some(json)
}

/// Selects the lines of a changing message that are ready for the log, which cannot take a line back.
#[derive(Debug, Default)]
pub(super) struct Transcript {
    previous: Vec<String>,
    logged: Vec<String>,
}

impl Transcript {
    /// Returns the new lines that have not changed since the last call. The last line may still grow.
    pub(super) fn settled(&mut self, text: &str) -> &[String] {
        let lines = lines(text);
        let unchanged = common_lines(&self.previous, &lines).min(lines.len().saturating_sub(1));
        let first = self.logged.len();
        self.logged.extend_from_slice(lines.get(first..unchanged).unwrap_or_default());
        self.previous = lines;
        &self.logged[first..]
    }

    /// Returns the final text from the first line that differs from the log.
    pub(super) fn rest(self, text: &str) -> Vec<String> {
        let mut lines = lines(text);
        lines.split_off(common_lines(&self.logged, &lines))
    }
}

fn lines(text: &str) -> Vec<String> {
    without_padding(text).lines().map(str::to_owned).collect()
}

fn common_lines(left: &[String], right: &[String]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_json_is_joined() {
        let full = format!("\"a {}", "b".repeat(COLUMNS - 3));
        for (block, expected) in [
            ("  {\"a\":   \n  1}  ", "{\"a\":1}"),
            ("```json\n[12\n34]\n```", "[1234]"),
            ("\"one\\u00\n  20t\n  wo\"", "\"one\\u0020two\""),
            ("\"one two\n  three\"", "\"one two three\""),
            ("[\"a b\", \"c\n  d\"]", "[\"a b\", \"cd\"]"),
            ("\"a \\\" b\\\n  n\"", "\"a \\\" b\\n\""),
            (&format!("{full}\n  c\""), &format!("{full}c\"")),
        ] {
            let text = format!("> Write BEGIN-JSON and END-JSON\n● BEGIN-JSON\n{block}\n  END-JSON\nBye");
            assert_eq!(json_in(&text).as_deref(), Some(expected), "{block}");
        }
        assert_eq!(json_in("BEGIN-JSON\n{\"cut\":"), None);
    }

    #[test]
    fn a_line_is_logged_once_it_has_stopped_changing() {
        let mut transcript = Transcript::default();
        assert_eq!(transcript.settled("one  \nworking |"), [""; 0]);
        assert_eq!(transcript.settled("one\nworking /\n"), ["one"]);
        assert_eq!(transcript.settled("one\ntwo\nthr"), [""; 0]);
        assert_eq!(transcript.settled("one\ntwo\nthr"), ["two"]);
        assert_eq!(transcript.settled(""), [""; 0]);
        assert_eq!(transcript.rest("one\ntwo, corrected\nthree"), ["two, corrected", "three"]);
    }
}

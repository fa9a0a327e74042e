//! Makes the output that an error quotes read like the log: without folds, and without the earlier states of
//! progress bars.

use orc_internal::redaction::CUT_MARK;

/// The marks of cuts stay at both ends, because the node hides the pieces of secrets beside them.
pub(super) fn readable(quote: &str) -> String {
    let (start, text) = quote.strip_prefix(CUT_MARK).map_or(("", quote), |text| (CUT_MARK, text));
    let (text, end) = text.strip_suffix(CUT_MARK).map_or((text, ""), |text| (text, CUT_MARK));
    let lines: Vec<String> = text.split('\n').filter_map(shown_line).collect();
    format!("{start}{}{end}", lines.join("\n"))
}

/// Whether the text after a carriage return is more than colours. Git puts those inside the CRLF of a diff.
pub(super) fn replaces_line(mut text: &[u8]) -> bool {
    while let Some(rest) = text.strip_prefix(b"\x1b[") {
        let length = rest.iter().take_while(|byte| matches!(**byte, b'0'..=b';')).count();
        let Some(rest) = rest[length..].strip_prefix(b"m") else { return true };
        text = rest;
    }
    !text.is_empty()
}

/// Returns `None` for the marker of a fold.
fn shown_line(line: &str) -> Option<String> {
    let line = line.rsplit('\r').find(|state| replaces_line(state.as_bytes())).unwrap_or_default();
    match command(line) {
        Some(("group" | "endgroup", ..)) => None,
        Some(("error", properties, message)) => Some(annotation("Error", properties, message)),
        Some(("warning", properties, message)) => Some(annotation("Warning", properties, message)),
        Some(_) | None => Some(line.to_owned()),
    }
}

/// Splits `::NAME PROPERTIES::MESSAGE` or `##[NAME]MESSAGE`.
fn command(line: &str) -> Option<(&str, &str, &str)> {
    let line = line.trim_start();
    if let Some(rest) = line.strip_prefix("##[") {
        return rest.split_once(']').map(|(name, message)| (name, "", message));
    }
    let (head, message) = line.strip_prefix("::")?.split_once("::")?;
    let (name, properties) = head.split_once(' ').unwrap_or((head, ""));
    Some((name, properties, message))
}

fn annotation(kind: &str, properties: &str, message: &str) -> String {
    let property = |name: &str| properties.split(',').find_map(|pair| pair.trim_start().strip_prefix(name));
    let place = match (property("file="), property("line=")) {
        (Some(file), Some(line)) => format!("{file}:{line}"),
        (file, _) => file.unwrap_or_default().to_owned(),
    };
    let parts = [kind, place.as_str(), property("title=").unwrap_or_default(), message];
    let text = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ");
    let escapes = [("%0D", ""), ("%0A", "\n"), ("%2C", ","), ("%3A", ":"), ("%25", "%")];
    escapes.into_iter().fold(text, |text, (escape, plain)| text.replace(escape, plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quote_reads_like_the_log() {
        for (printed, quoted) in [
            ("::group::A\r\n1\r\n\n##[endgroup]\n", "1\n\n"),
            ("10%\r50%\rdone\r\nnext\r", "done\nnext"),
            ("…a\rb\n10%\r50%\r…", "…b\n50%…"),
            (" ::error file=a.py,line=3,title=T::5%25 a::b%0Ac", "Error: a.py:3: T: 5% a::b\nc"),
            ("##[warning]%250A", "Warning: %0A"),
            ("x ::group::A\n::errors::\n::error", "x ::group::A\n::errors::\n::error"),
        ] {
            assert_eq!(readable(printed), quoted, "{printed:?}");
        }
    }
}

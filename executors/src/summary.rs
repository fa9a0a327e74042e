//! Turns the Markdown that a script writes to `$ORC_SUMMARY` into the output `summary`.

use std::io::{self, Read};
use std::path::Path;

use orc_internal::redaction::{CUT_MARK, End};
use serde_json::{Map, Value};

use crate::redaction::Redaction;
use crate::{RESULT_BYTES_MAX, cut, output};

const OUTPUT: &str = "summary";
const BYTES_MAX: usize = 32 * 1024;

/// Why a summary is left out. That never fails its step.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LeftOut {
    #[error("$ORC_SUMMARY cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    #[error("$ORC_SUMMARY is left out, because $ORC_OUTPUT sets `summary` too: rename that output")]
    NameTaken,
    #[error("$ORC_SUMMARY is left out, because the output is too large: put large values into artifacts")]
    NoRoom,
}

pub(crate) fn add(
    file: &Path,
    redaction: &Redaction,
    output: &mut Map<String, Value>,
) -> Result<(), LeftOut> {
    let Some(summary) = read(file, redaction)? else { return Ok(()) };
    if output.contains_key(OUTPUT) {
        return Err(LeftOut::NameTaken);
    }
    output.insert(OUTPUT.to_owned(), summary.into());
    // The other half is for the streams, the test report and the artifacts.
    if serde_json::to_vec(&*output).expect("JSON values serialize").len() > RESULT_BYTES_MAX / 2 {
        output.remove(OUTPUT);
        return Err(LeftOut::NoRoom);
    }
    Ok(())
}

fn read(file: &Path, redaction: &Redaction) -> io::Result<Option<String>> {
    let file = match output::open_plain(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let (limit, mut bytes) = (BYTES_MAX + redaction.redactor().margin_bytes(), Vec::new());
    file.take(limit as u64).read_to_end(&mut bytes)?;
    let (text, is_cut) = (String::from_utf8_lossy(&bytes), bytes.len() == limit);
    let end = if is_cut { End::Cut } else { End::Complete };
    let mut text = redaction.line(text.trim_start_matches('\u{feff}'), end).into_owned();
    if is_cut {
        text.push_str(CUT_MARK);
    }
    Ok((!text.trim().is_empty()).then(|| cut::head(&text, BYTES_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(text: &str, mut output: Map<String, Value>) -> Result<Option<Value>, LeftOut> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let key = [("KEY".to_owned(), "sk-0123456789".to_owned())];
        add(file.path(), &Redaction::with_credentials(&crate::tests::context().0, &key), &mut output)?;
        Ok(output.remove(OUTPUT))
    }

    #[test]
    fn a_summary_is_cut_after_its_secrets_are_hidden() {
        assert_eq!(added("\u{feff} \r\n", Map::new()).unwrap(), None);
        let (start, rest) = ("x".repeat(BYTES_MAX - 5), "y".repeat(BYTES_MAX));
        let summary = added(&format!("{start}sk-0123456789{rest}"), Map::new()).unwrap();
        assert_eq!(summary, Some(Value::from(format!("{start}***yy…"))));
    }

    #[test]
    fn a_summary_displaces_no_output() {
        let output =
            |name: &str, bytes: usize| Map::from_iter([(name.to_owned(), Value::from("x".repeat(bytes)))]);
        assert!(matches!(added("a", output(OUTPUT, 1)), Err(LeftOut::NameTaken)));
        assert!(matches!(added("a", output("large", RESULT_BYTES_MAX / 2)), Err(LeftOut::NoRoom)));
    }
}

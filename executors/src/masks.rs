//! The values that programs hide by printing `::add-mask::VALUE`. All steps of a workspace share them. Steps without
//! a workspace share them with the other such steps of their run on this worker. The node hides those that
//! an output lists in the whole run.

use std::borrow::Cow;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use orc_client::wire::{LOG_LINE_BYTES_MAX, codes};
use orc_client::{TaskCtx, TaskError};
use orc_internal::redaction::{MaskFinder, SECRET_BYTES_MIN, Words};
use serde_json::{Map, Value, json};

use crate::exports;
use crate::workdir::AttemptDir;

pub(crate) const COMMAND: &str = "::add-mask::";
/// The field of an output that lists the masked values in that output and in the step's variables.
pub(crate) const OUTPUT: &str = "orc.masked";
/// The error code of a step whose programs have printed a value that cannot be hidden.
pub(crate) const REFUSED: &str = "MASK_REFUSED";
const COUNT_MAX: usize = 4096;
const BYTES_MAX: usize = 256 * 1024;
/// How many runs keep their values between their steps.
const IDLE_RUNS_MAX: usize = 256;

/// The most recently used list is the last.
static LISTS: Mutex<Vec<(Owner, Masks)>> = Mutex::new(Vec::new());

#[derive(PartialEq)]
enum Owner {
    Workspace(String),
    Run(String),
}

/// Clones share their values.
#[derive(Clone, Default)]
pub(crate) struct Masks {
    values: Arc<Mutex<Vec<String>>>,
    /// The file with the exports of the workspace. Checkpoints carry it to other workers.
    file: Option<PathBuf>,
    /// Why a value cannot be hidden. Any later output may have that value, so this lasts while the list is in use.
    refusal: Arc<OnceLock<String>>,
}

/// Why a value is not hidden everywhere.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotMasked {
    #[error("a value of {COMMAND} cannot be hidden, because its line is too long: hide each of its parts")]
    Long,
    #[error(
        "a value of {COMMAND} cannot be hidden, because a workspace hides at most {COUNT_MAX} values with {BYTES_MAX} \
         bytes: hide fewer values"
    )]
    Full,
    #[error("later steps cannot hide a value of {COMMAND}, because the workspace cannot keep it: {0}")]
    Unsaved(std::io::Error),
}

impl Masks {
    /// The values of an attempt, including those that its workspace has stored.
    pub(crate) fn of(ctx: &TaskCtx, dir: &AttemptDir) -> Self {
        let file = dir.workspace.as_ref().map(|workspace| workspace.private.join(exports::FILE));
        Self::in_memory(ctx).with_file(file)
    }

    /// The list that [`Masks::of`] has filled, and to which parallel steps add.
    pub(crate) fn in_memory(ctx: &TaskCtx) -> Self {
        let workspace = ctx.setup().and_then(|setup| setup.workspace.as_ref());
        let owner = match (workspace, ctx.run_id()) {
            (Some(workspace), _) => Owner::Workspace(workspace.id.clone()),
            (None, Some(run)) => Owner::Run(run.to_owned()),
            // The program and the transcript of a task must share their values.
            (None, None) => Owner::Run(ctx.task_id().to_owned()),
        };
        let (mut lists, mut idle_count) = (LISTS.lock().unwrap_or_else(PoisonError::into_inner), 0);
        let known = lists.iter().position(|(known, _)| *known == owner);
        let mut masks = known.map(|at| lists.remove(at).1).unwrap_or_default();
        if Arc::strong_count(&masks.values) == 1 {
            masks.refusal = Arc::default();
        }
        lists.retain(|(owner, masks)| {
            if Arc::strong_count(&masks.values) > 1 {
                return true;
            }
            let is_needed = matches!(owner, Owner::Run(_)) && !masks.values().is_empty();
            idle_count += usize::from(is_needed);
            is_needed
        });
        if idle_count > IDLE_RUNS_MAX
            && let Some(oldest) = lists.iter().position(|(_, masks)| Arc::strong_count(&masks.values) == 1)
        {
            lists.remove(oldest);
        }
        lists.push((owner, masks.clone()));
        masks
    }

    fn with_file(self, file: Option<PathBuf>) -> Self {
        for value in file.as_deref().map(exports::masks).unwrap_or_default() {
            let mut values = self.values();
            if !values.contains(&value) {
                values.push(value);
            }
        }
        Self { file, ..self }
    }

    /// Hides the text after [`COMMAND`], and stores it for later steps.
    pub(crate) fn add(&self, text: &str) -> Result<(), NotMasked> {
        let added = self.hide(text)?;
        let Some(file) = &self.file else { return Ok(()) };
        exports::add_masks(file, &added).map_err(NotMasked::Unsaved)
    }

    /// Hides the masks in the complete lines of a program's output, but stores none.
    pub(crate) fn hide_in_lines(&self, bytes: &[u8], value_of: fn(&str) -> Option<&str>) {
        let text = text_of(bytes);
        if !text.contains(COMMAND) {
            return;
        }
        let complete = text.split_inclusive(['\n', '\r']).filter(|line| line.ends_with(['\n', '\r']));
        for why in complete.filter_map(value_of).filter_map(|value| self.hide(value).err()) {
            self.refuse(&why);
        }
    }

    /// Like [`Masks::add`], but stores nothing. Returns the forms of the value.
    fn hide(&self, text: &str) -> Result<Vec<String>, NotMasked> {
        // The libraries for GitHub Actions escape line breaks, and `echo` does not.
        let unescaped = text.replace("%0D", "\r").replace("%0A", "\n").replace("%25", "%");
        // A line such as `},` of a value with several lines reveals nothing.
        let is_blank = text.len() < SECRET_BYTES_MIN && !text.contains(char::is_alphanumeric);
        let forms = if is_blank { Vec::new() } else { vec![text.to_owned(), unescaped] };
        let mut values = self.values();
        for form in &forms {
            if values.contains(form) {
                continue;
            }
            if values.len() >= COUNT_MAX
                || values.iter().map(String::len).sum::<usize>() + form.len() > BYTES_MAX
            {
                return Err(NotMasked::Full);
            }
            values.push(form.clone());
        }
        Ok(forms)
    }

    /// Adds [`OUTPUT`] if the output or the JSON text `vars` has a masked value, and returns whether it did.
    /// It lists each value in the form that it has there. Of a value that is written in parts, it lists these parts.
    pub(crate) fn mark(&self, vars: &str, output: &mut Map<String, Value>) -> bool {
        let values = self.values().clone();
        if values.is_empty() {
            return false;
        }
        let written = format!("{}{vars}", json!(output));
        let is_written = |text: &str| {
            let quoted = json!(text).to_string();
            written.contains(&quoted[1..quoted.len() - 1])
        };
        let (mut found, mut others) = (Vec::<String>::new(), Vec::new());
        for value in values {
            if matches!(value.as_str(), "true" | "false" | "null") {
                found.extend(fields_with(&value, vars, output));
                continue;
            }
            if !Words::of([value.as_str()]).is_empty() {
                others.push(value);
                continue;
            }
            // Reading a line parses its JSON, and takes the padding of base64 for the `=` after a name.
            let parsed = match crate::json::parse(&value) {
                Ok(Value::String(text)) => Some(text).filter(|text| is_written(text.as_str())),
                Ok(document @ (Value::Object(_) | Value::Array(_))) => {
                    Some(document.to_string()).filter(|text| written.contains(text.as_str()))
                }
                _ if is_written(value.as_str()) => None,
                _ => Some(value.trim_end_matches('=').to_owned()).filter(|text| is_written(text.as_str())),
            };
            if parsed.is_none() && !is_written(value.as_str()) {
                others.push(value);
                continue;
            }
            for form in is_written(value.as_str()).then_some(value).into_iter().chain(parsed) {
                if form.len() >= SECRET_BYTES_MIN && !found.contains(&form) {
                    found.push(form);
                }
            }
        }
        let finder = MaskFinder::new(&others);
        for form in finder.found_in(&written).into_iter().map(str::to_owned) {
            if !found.contains(&form) {
                found.push(form);
            }
        }
        let is_passed_on = !found.is_empty();
        if is_passed_on {
            output.insert(OUTPUT.to_owned(), found.into());
        }
        is_passed_on
    }

    /// Stops the logs of all programs that share the list, and makes their steps fail.
    pub(crate) fn refuse(&self, why: &NotMasked) {
        self.refusal.get_or_init(|| why.to_string());
    }

    pub(crate) fn refusal(&self) -> Option<&str> {
        self.refusal.get().map(String::as_str)
    }

    /// Fails after a refusal. `error` is the program's own, and keeps its code if the program was stopped.
    pub(crate) fn check(&self, error: Option<&TaskError>) -> Result<(), TaskError> {
        let Some(why) = self.refusal().map(str::to_owned) else { return Ok(()) };
        Err(match error {
            Some(error) if error.code == codes::CANCELLED || error.code == codes::TASK_TIMEOUT => {
                TaskError { message: why, ..error.clone() }
            }
            _ => TaskError::permanent(REFUSED, why),
        })
    }

    /// The list only grows.
    pub(crate) fn values(&self) -> MutexGuard<'_, Vec<String>> {
        self.values.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns an object for each output or variable whose value is `literal`. All data has such values, so readers lose
/// one only where it has the same name.
fn fields_with(literal: &str, vars: &str, output: &Map<String, Value>) -> Vec<String> {
    let (value, vars) =
        (crate::json::parse(literal).unwrap_or_default(), crate::json::parse(vars).unwrap_or_default());
    let fields = output.iter().chain(vars.as_object().into_iter().flatten());
    let equal = fields.filter(|(_, written)| **written == value || **written == literal);
    equal.map(|(name, _)| json!({ name: value }).to_string()).collect()
}

/// Returns the value if the line is the command.
pub(crate) fn value_in(line: &str) -> Option<&str> {
    line.trim_start().strip_prefix(COMMAND).map(str::trim)
}

/// The offset behind the first [`COMMAND`] of a line.
pub(crate) fn command_end(line: &str) -> Option<usize> {
    // This test is several times faster than the search for the position.
    line.contains(COMMAND).then(|| line.find(COMMAND)).flatten().map(|start| start + COMMAND.len())
}

/// Like `String::from_utf8_lossy`, but several times faster for valid text.
pub(crate) fn text_of(output: &[u8]) -> Cow<'_, str> {
    str::from_utf8(output).map_or_else(|_| String::from_utf8_lossy(output), Cow::Borrowed)
}

/// Like [`value_in`], but the command may also follow an output that lacked its line break. Quoted source code is no
/// command.
pub(crate) fn value_at_end(line: &str) -> Option<&str> {
    let end = command_end(line)?;
    value_in(line).or_else(|| {
        let (before, after) = (&line[..end - COMMAND.len()], &line[end..]);
        let is_plain = !after.trim().contains([' ', '"', '\'', '`', '$', '\\']);
        let is_quoted =
            ['"', '\'', '`'].into_iter().any(|quote| before.ends_with(quote) && after.contains(quote));
        let is_source = is_quoted
            || before.ends_with("echo ")
            || after.starts_with(' ')
            || line.len() > LOG_LINE_BYTES_MAX;
        (is_plain || !is_source).then_some(after.trim())
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use orc_client::worker::StopHandle;

    use super::*;

    /// An attempt whose masks reach no other test.
    pub(crate) fn of_new_run() -> (TaskCtx, StopHandle) {
        let run = crate::random_name();
        let order = format!(r#"{{"taskId":"task_1","token":1,"action":"run","runId":"{run}"}}"#);
        TaskCtx::detached(serde_json::from_str(&order).expect("an order"))
    }

    /// Leaves no room for another value. Empty values cost a redactor no time.
    pub(crate) fn fill(ctx: &TaskCtx) {
        Masks::in_memory(ctx).values().resize(COUNT_MAX, String::new());
    }

    #[test]
    fn the_steps_of_a_run_share_their_values_and_other_runs_do_not() {
        let ((ctx, _stop), (other, _stop_other)) = (of_new_run(), of_new_run());
        let running = Masks::in_memory(&ctx);
        Masks::in_memory(&ctx).add("one-value").unwrap();
        assert_eq!(*running.values(), ["one-value"]);
        drop(running);
        assert!(Masks::in_memory(&other).values().is_empty());
        assert_eq!(*Masks::in_memory(&ctx).values(), ["one-value"]);
    }

    #[test]
    fn a_refusal_in_a_service_fails_the_steps_beside_it() {
        let (ctx, _stop) = of_new_run();
        let (step, service) = (Masks::in_memory(&ctx), Masks::in_memory(&ctx));
        service.refuse(&NotMasked::Full);
        assert_eq!(step.check(None).unwrap_err().code, REFUSED);
        drop(step);
        assert!(Masks::in_memory(&ctx).check(None).is_err());
        drop(service);
        assert!(Masks::in_memory(&ctx).check(None).is_ok());
    }

    #[test]
    fn a_later_step_gets_the_values_of_parallel_steps() {
        let folder = tempfile::tempdir().unwrap();
        let step = || Masks::default().with_file(Some(folder.path().join("file")));
        let (first, second) = (step(), step());
        first.add("one-value").unwrap();
        second.add("two%0Alines").unwrap();
        second.add("one-value").unwrap();
        assert_eq!(*step().values(), ["one-value", "two%0Alines", "two\nlines"]);
    }

    #[test]
    fn a_value_is_listed_if_it_is_parsed_encoded_or_written_in_parts() {
        for (value, written, listed) in [
            (r#""t0ken""#, json!("t0ken"), "t0ken"),
            (
                r#"["first-key", "other-key"]"#,
                json!(["first-key", "other-key"]),
                r#"["first-key","other-key"]"#,
            ),
            (r#"{"key": "first-key"}"#, json!({"key": "first-key"}), r#"{"key":"first-key"}"#),
            ("dDBrZW4=", json!({"dDBrZW4": ""}), "dDBrZW4"),
            ("dDBrZW4=", json!("dDBrZW4="), "dDBrZW4="),
            ("t0ken", json!("dDBrZW4="), "t0ken"),
            ("q7z", json!("pin q7z"), "q7z"),
            ("7", json!(7), "7"),
            ("q7z", json!("cTd6Cg=="), "q7z"),
            ("true", json!(true), r#"{"a":true}"#),
            ("null", json!("null"), r#"{"a":null}"#),
            ("a/b c", json!("?k=a%2Fb+c"), "a/b c"),
            (r#"{"user": "root", "pin": 4711}"#, json!(4711), "4711"),
        ] {
            let (masks, mut output) = (Masks::default(), Map::from_iter([("a".to_owned(), written)]));
            masks.add(value).unwrap();
            assert!(masks.mark("", &mut output), "{value}");
            assert_eq!(output[OUTPUT], json!([listed]));
        }
    }

    #[test]
    fn a_value_beyond_the_limits_is_reported() {
        let masks = Masks::default();
        masks.add("},").unwrap();
        assert!(matches!(masks.add(&"x".repeat(BYTES_MAX + 1)), Err(NotMasked::Full)));
        masks.values().extend((1..COUNT_MAX).map(|number| format!("value-{number}")));
        masks.add("value-0").unwrap();
        assert!(matches!(masks.add("another"), Err(NotMasked::Full)));
        masks.add("value-0").unwrap();
    }
}

//! Adapts the orders of a job that has started again. See decision 090.

use orc_api::abilities::RESTORED_FIELD;
use orc_domain::{JobStep, Json, State, Task};
use orc_workflow::definition::SETUP_FIELD;
use serde_json::{Value, json};

/// A shorter text may occur in another value by chance.
const DISTINCT_BYTES_MIN: usize = 8;

/// The first line of the attempt's log.
pub(super) fn notice(task: &Task) -> Option<String> {
    let cause = task.job.as_ref()?.cause.as_ref()?;
    let work = match task.repeated_step() {
        Some(step) if step.has_effects => format!("Restoring the files of step `{}`", step.path),
        Some(step) => format!("Repeating step `{}`", step.path),
        None => return Some(format!("Running this step. The job left an earlier folder, because {cause}")),
    };
    Some(format!("{work}. The job has started again from its commit, because {cause}"))
}

/// What the worker does with the files of a script with effects.
pub(super) fn effects(task: &Task) -> Option<String> {
    let restores = task.repeated_step().and_then(|step| step.effect_files).map(|_| "restore");
    restores.or(task.job.as_ref()?.stores_files.then_some("store")).map(str::to_owned)
}

/// The payload of a repeated step. Its first result stays, so it restores its artifacts instead of storing them.
pub(super) fn payload_of(step: &JobStep) -> Json {
    let mut payload = parsed(&step.payload);
    let Some(mut setup) = payload.get(SETUP_FIELD).and_then(Value::as_object).cloned() else {
        return step.payload.clone();
    };
    setup.remove("reports");
    let stored = step.output.as_ref().and_then(|output| parsed(output)["artifacts"].as_object().cloned());
    setup.insert(
        RESTORED_FIELD.to_owned(),
        stored.filter(|_| setup.contains_key("artifacts")).unwrap_or_default().into(),
    );
    if step.has_effects {
        setup.retain(|field, _| {
            ["artifacts", "checkout", "container", "files", "sandbox", RESTORED_FIELD]
                .contains(&field.as_str())
        });
        payload = json!({ "script": ":", "workdir": payload["workdir"] });
    }
    payload[SETUP_FIELD] = setup.into();
    payload.to_string().into()
}

/// An output that had another value when its step was repeated, such as a path or a time.
#[derive(Debug)]
pub(super) struct ChangedOutput {
    name: String,
    old: String,
    new: String,
}

/// Approved or published values, and those that describe an artifact, stay as they were. Paths always change.
pub(super) fn changed_outputs(state: &State, task: &Task) -> Vec<ChangedOutput> {
    let is_approved = state.has_fixed_values(task);
    let steps = state.job_of(task).into_iter().flat_map(|job| &job.steps).filter(|step| !step.has_effects);
    let outputs = steps.filter_map(|step| step.output.as_ref().zip(step.repeated_output.as_ref()));
    outputs.flat_map(|(old, new)| differences(&parsed(old), &parsed(new), is_approved)).collect()
}

fn differences(old: &Value, new: &Value, is_approved: bool) -> Vec<ChangedOutput> {
    let is_fixed = is_approved || old.get("artifacts").is_some();
    let changed = |(name, value): (&String, &Value)| {
        let (old, new) = (text_of(value)?, text_of(&new[name])?);
        let is_path = old.starts_with('/') && new.starts_with('/');
        (old != new && (is_path || !is_fixed)).then(|| ChangedOutput { name: name.clone(), old, new })
    };
    old.as_object().into_iter().flatten().filter_map(changed).collect()
}

/// Gives a step the values that match the files of its folder. Only fields with an expression change.
pub(super) fn with_outputs(config: &Json, payload: Json, changes: &[ChangedOutput]) -> Json {
    if changes.is_empty() {
        return payload;
    }
    let mut payload = parsed(&payload);
    replace(&parsed(config), &mut payload, changes);
    payload.to_string().into()
}

fn replace(template: &Value, value: &mut Value, changes: &[ChangedOutput]) {
    let inner = |part| if template.is_string() { template } else { part };
    match value {
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(key, field)| replace(inner(&template[key]), field, changes))
        }
        Value::Array(items) => {
            items.iter_mut().enumerate().for_each(|(at, item)| replace(inner(&template[at]), item, changes))
        }
        _ => {
            let Some(template) = template.as_str().filter(|text| reads_results(text)) else { return };
            for ChangedOutput { name, old, new } in changes {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                let (head, tail) = (
                    template.split("${{").next().unwrap_or_default(),
                    template.rsplit("}}").next().unwrap_or_default(),
                );
                let Some(text) = text.strip_prefix(head).and_then(|rest| rest.strip_suffix(tail)) else {
                    return;
                };
                let count = text.matches(old).count();
                let is_named = template.contains(&format!(".{name}")) && count == 1;
                if is_named || (count > 0 && old.len() >= DISTINCT_BYTES_MIN) {
                    let text = format!("{head}{}{tail}", text.replace(old, new));
                    *value = text.parse().ok().filter(|_| value.is_number()).unwrap_or(Value::String(text));
                }
            }
        }
    }
}

/// The facts of the commit never come from a step.
fn reads_results(template: &str) -> bool {
    template
        .split("${{")
        .skip(1)
        .any(|expression| !["trigger.", "git."].iter().any(|root| expression.trim_start().starts_with(root)))
}

fn text_of(value: &Value) -> Option<String> {
    let text = value
        .as_str()
        .map(|text| text.trim().to_owned())
        .or_else(|| value.as_number().map(ToString::to_string));
    text.filter(|text| !text.is_empty())
}

fn parsed(json: &Json) -> Value {
    orc_internal::json_text::parse_stored(json.as_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_steps_get_changed_outputs_but_an_approval_fixes_all_except_paths() {
        let (old, new) = (json!({ "dir": "/old/tree", "id": 17 }), json!({ "dir": "/new/tree", "id": 23 }));
        let config =
            json!(["${{ vars.to }}/a", "v17-${{ steps.a.outputs.id }}", "${{ matrix.java }}", "/old/tree"]);
        for (is_approved, file) in [(false, "v17-23"), (true, "v17-17")] {
            let mut payload = json!(["/old/tree/a", "v17-17", 17, "/old/tree"]);
            replace(&config, &mut payload, &differences(&old, &new, is_approved));
            assert_eq!(payload, json!(["/new/tree/a", file, 17, "/old/tree"]));
        }
    }
}

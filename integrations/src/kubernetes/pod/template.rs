//! Reads the operator's template for the pods of a pool.

use orc_internal::pod as layout;
use serde_json::{Value, json};

use super::{JOB_VOLUME, SHARED_MEMORY_PATH, SHARED_MEMORY_VOLUME, WORKER_CONTAINER};

/// The template's container of this name is merged into the container of each script and service.
pub(super) const STEP_CONTAINER: &str = "step";
const GRACE_SECONDS: u64 = 30;
const GRACE_SECONDS_MAX: u64 = 7 * 86_400;
/// The settings that a template must not switch on, each with the reason.
const REFUSED: [(&str, &str); 3] = [
    ("shareProcessNamespace", "a script could read the worker's token"),
    ("hostPID", "a script could read the tokens of workers"),
    ("hostNetwork", "a script would reach the services of other jobs"),
];
/// With a label that begins like this, a cloud gives the pod an identity.
const IDENTITY_LABELS: [&str; 2] = ["azure.workload.identity/", "aadpodidbinding"];
/// The fields of `worker` and `step` that the bridge needs for itself.
const RESERVED: [&str; 6] = ["command", "args", "lifecycle", "startupProbe", "workingDir", "restartPolicy"];

pub(super) struct Template {
    /// The template without the two containers below.
    pub(super) pod: Value,
    pub(super) worker: Value,
    pub(super) step: Value,
    pub(super) grace_seconds: u64,
}

impl Template {
    pub(super) fn read(given: &Value) -> Result<Self, String> {
        Self::parse(given).map_err(|why| format!("the pool's template {why}"))
    }

    fn parse(given: &Value) -> Result<Self, String> {
        let is_part = |(name, part): (&String, &Value)| {
            ["metadata", "spec"].contains(&name.as_str()) && (part.is_object() || part.is_null())
        };
        if !given.is_null() && !given.as_object().is_some_and(|parts| parts.iter().all(is_part)) {
            return Err("must be an object with the objects `metadata` and `spec`".to_owned());
        }
        let part = |name| Some(given[name].clone()).filter(Value::is_object).unwrap_or_else(|| json!({}));
        let (metadata, mut spec) = (part("metadata"), part("spec"));
        for field in ["labels", "annotations"] {
            if !metadata[field].is_object() && !metadata[field].is_null() {
                return Err(format!("needs an object of names and values in `{field}`"));
            }
        }
        if let Some((name, why)) = REFUSED.iter().find(|(name, _)| spec[name] == true) {
            return Err(format!("sets `{name}`, so {why}: remove it"));
        }
        if spec.get("restartPolicy").is_some_and(|policy| policy != "OnFailure") {
            return Err("sets `restartPolicy`, but the pods need `OnFailure`: remove it".to_owned());
        }
        let grace_seconds =
            spec.get("terminationGracePeriodSeconds").map_or(Some(GRACE_SECONDS), Value::as_u64);
        let grace_seconds = grace_seconds
            .filter(|seconds| (1..=GRACE_SECONDS_MAX).contains(seconds))
            .ok_or(format!("needs a `terminationGracePeriodSeconds` from 1 to {GRACE_SECONDS_MAX}"))?;
        // These lists are extended, so null cannot mean their removal.
        for list in ["containers", "initContainers", "volumes", "hostAliases"] {
            match &spec[list] {
                Value::Null => spec[list] = json!([]),
                Value::Array(items) if items.iter().all(Value::is_object) => {}
                _ => return Err(format!("needs a list of objects in `{list}`")),
            }
        }
        let (worker, step) = (take(&mut spec, WORKER_CONTAINER)?, take(&mut spec, STEP_CONTAINER)?);
        if step.get("image").is_some() {
            return Err("sets the `image` of `step`: use --default-image".to_owned());
        }
        check_mounts(&step)?;
        Ok(Self { pod: json!({ "metadata": metadata, "spec": spec }), worker, step, grace_seconds })
    }

    /// Keeps the operator's credentials, and the pool's identity in a cloud, from the code of a fork.
    pub(super) fn confine(&mut self) {
        let spec = json!({ "automountServiceAccountToken": false, "serviceAccountName": null, "serviceAccount": null });
        merge(&mut self.pod, &json!({ "metadata": { "annotations": null }, "spec": spec }));
        // The other labels stay, because a NetworkPolicy may select the pod by them.
        if let Some(labels) = self.pod.pointer_mut("/metadata/labels").and_then(Value::as_object_mut) {
            labels.retain(|name, _| !IDENTITY_LABELS.iter().any(|start| name.starts_with(start)));
        }
        let context = json!({ "allowPrivilegeEscalation": false, "privileged": false });
        merge(&mut self.step, &json!({ "env": null, "envFrom": null, "securityContext": context }));
    }

    /// The variables of `step` that take their value from the pod or from another object.
    pub(super) fn filled_variables(&self) -> Vec<String> {
        let variables = self.step["env"].as_array().into_iter().flatten();
        let is_filled = |variable: &&Value| variable["value"].as_str().is_none_or(|text| text.contains("$("));
        variables
            .filter(is_filled)
            .filter_map(|variable| variable["name"].as_str())
            .map(str::to_owned)
            .collect()
    }

    pub(super) fn has_volume(&self, name: &Value) -> bool {
        self.pod["spec"]["volumes"].as_array().into_iter().flatten().any(|volume| volume["name"] == *name)
    }
}

/// Removes the container of this name from the template.
fn take(spec: &mut Value, name: &str) -> Result<Value, String> {
    let containers = spec["containers"].as_array_mut().expect("the list was checked");
    let Some(index) = containers.iter().position(|container| container["name"] == name) else {
        return Ok(json!({}));
    };
    let mut container = containers.remove(index);
    if let Some(field) = RESERVED.iter().find(|field| container.get(field).is_some()) {
        return Err(format!("sets `{field}` of the container `{name}`, which the bridge needs: remove it"));
    }
    let fields = container.as_object_mut().expect("the list was checked");
    fields.retain(|field, value| !(value.is_null() && ["env", "volumeMounts"].contains(&field.as_str())));
    Ok(container)
}

/// Kubernetes refuses a container with two mounts at one path, which would fail every job.
fn check_mounts(step: &Value) -> Result<(), String> {
    let folders = layout::SHARED.into_iter().chain([layout::PROGRAMS, layout::SOCKETS, layout::MARKS]);
    let of_job = folders.map(|folder| (folder.target, JOB_VOLUME));
    for (path, volume) in of_job.chain([(SHARED_MEMORY_PATH, SHARED_MEMORY_VOLUME)]) {
        if step["volumeMounts"].as_array().into_iter().flatten().any(|mount| mount["mountPath"] == path) {
            return Err(format!(
                "mounts {path} in `step`, as the bridge does: remove the mount, and name your volume `{volume}`"
            ));
        }
    }
    Ok(())
}

/// Merges objects field by field, and appends to lists. Null removes a field.
pub(super) fn merge(base: &mut Value, changes: &Value) {
    match (base, changes) {
        (Value::Object(fields), Value::Object(changes)) => {
            for (name, change) in changes {
                if change.is_null() {
                    fields.remove(name);
                } else {
                    merge(fields.entry(name).or_insert(Value::Null), change);
                }
            }
        }
        (Value::Array(items), Value::Array(more)) => items.extend_from_slice(more),
        (base, change) => *base = change.clone(),
    }
}

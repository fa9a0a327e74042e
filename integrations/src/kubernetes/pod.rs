//! Describes the pod of a job: its worker, one container for each `image` setting, and one for each service.
//!
//! The operator's template overrides the defaults here, and the job's own settings override the template. Only the
//! worker's container gets the claim's token. [`orc_internal::pod`] has the layout of the shared volume.

mod template;
#[cfg(test)]
mod tests;
mod user;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use orc_client::wire::abilities;
use orc_client::wire::container::{Container, Service};
use orc_client::wire::pools::ClaimedJob;
use orc_internal::pod::{self as layout, Mount, Plan, PlannedService};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use self::template::{STEP_CONTAINER, Template, merge};
use self::user::run_as;

const PREPARE_CONTAINER: &str = "prepare";
pub(super) const WORKER_CONTAINER: &str = "worker";
pub(super) const SCRIPT_PREFIX: &str = "script-";
pub(super) const SERVICE_PREFIX: &str = "service-";
/// Has the [`PodSettings::revision`] with which the pod was made.
pub(super) const REVISION_ANNOTATION: &str = "orc.dev/revision";
/// The cluster keeps the faults of this many containers.
const CONTAINERS_MAX: usize = 64;
/// Without requests, a machine takes any number of these containers, and a quota on requests rejects the pod.
const STEP_REQUESTS: [(&str, &str); 2] = [("cpu", "10m"), ("memory", "32Mi")];
/// A volume of this name in the template replaces the default.
const JOB_VOLUME: &str = "orc-job";
const SHARED_MEMORY_VOLUME: &str = "orc-shm";
const SHARED_MEMORY_PATH: &str = "/dev/shm";
/// The user and the group of the orc image.
const USER: u32 = 10_001;
/// The smallest size of `/dev/shm`. The runtime's 64 MiB are too few for browsers.
const SHARED_MEMORY_BYTES: u64 = 2 << 30;
/// How many steps of the job run at once.
const SLOTS: u32 = 16;
/// Linux limits a variable to 128 KiB.
const PLAN_BYTES_MAX: usize = 120 * 1024;
const INJECTED_VARIABLES_MAX: usize = 256;
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// What all pods of a pool have in common.
#[derive(Clone, Debug, Default)]
pub(super) struct PodSettings {
    pub(super) image: String,
    pub(super) default_image: String,
    /// A `PodTemplateSpec`, or null.
    pub(super) template: Value,
    pub(super) addresses: String,
    /// The text that `ORC_CA` takes.
    pub(super) authority: Option<String>,
    /// The labels of the worker.
    pub(super) labels: Vec<(String, String)>,
    /// The variables for scripts.
    pub(super) env: Vec<(String, String)>,
    /// See [`Self::note_injected_variables`].
    pub(super) injected_variables: BTreeSet<String>,
}

impl PodSettings {
    /// A hash of the settings that can keep a pod from starting. None of them is secret.
    pub(super) fn revision(&self) -> String {
        hex::encode(Sha256::digest(json!([self.image, self.template]).to_string()))
    }

    /// Learns from a listed pod which variables an admission webhook gives to scripts. The plan of a pod is fixed before
    /// its admission, so only later pods can keep them out of the keys of their caches.
    pub(super) fn note_injected_variables(&mut self, pod: &Value) {
        // A pod with an earlier template also has the variables of that one.
        if pod["metadata"]["annotations"][REVISION_ANNOTATION] != self.revision() {
            return;
        }
        let of_template = variable_names(&self.template, STEP_CONTAINER);
        let injected =
            variable_names(pod, SCRIPT_PREFIX).into_iter().filter(|name| !of_template.contains(name));
        for name in injected {
            if self.injected_variables.len() < INJECTED_VARIABLES_MAX {
                self.injected_variables.insert(name.to_owned());
            }
        }
    }
}

/// The variables of the containers whose name begins with `prefix`.
fn variable_names<'a>(pod: &'a Value, prefix: &str) -> Vec<&'a str> {
    let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
    let chosen = containers.filter(|one| one["name"].as_str().is_some_and(|name| name.starts_with(prefix)));
    let variables = chosen.flat_map(|one| one["env"].as_array().into_iter().flatten());
    variables.filter_map(|variable| variable["name"].as_str()).collect()
}

/// The pod reads the Secret that has the claim's id as its name.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) pod: Value,
    pub(super) secret: BTreeMap<String, String>,
}

/// Explains why no pod can be made with these settings.
pub(super) fn check(settings: &PodSettings) -> Result<(), String> {
    check_image(&settings.image).map_err(|why| format!("--image: {why}"))?;
    check_image(&settings.default_image).map_err(|why| format!("--default-image: {why}"))?;
    Template::read(&settings.template).map(drop)
}

/// The error says why the job can never have a pod.
pub(super) fn build(claim: &str, job: &ClaimedJob, settings: &PodSettings) -> Result<Parts, String> {
    let mut template = Template::read(&settings.template)?;
    if job.is_confined {
        template.confine();
    }
    let plan = plan(claim, job, settings, &template)?;
    let mut builder = Builder { claim, job, settings, template: &template, secret: BTreeMap::new() };
    let (init, worker) = builder.worker(&plan)?;
    // The kubelet starts containers in this order.
    let mut containers = vec![worker];
    for (name, container) in &plan.containers {
        containers.push(builder.script(name, container)?);
    }
    let mut awaited = BTreeSet::new();
    for name in start_order(&job.services)? {
        let needs = job.services[name].needs.iter().filter_map(|need| plan.services.get(need));
        let needs = needs.map(|need| need.container.as_str()).filter(|need| awaited.insert(*need));
        containers.extend(builder.gate(&Vec::from_iter(needs))?);
        containers.push(builder.service(name, &plan.services[name])?);
    }
    for (name, setting) in plan.pullers() {
        containers.push(builder.launcher_container(&name, &setting)?);
    }
    let mut pod = json!({
        "metadata": { "annotations": { "kubectl.kubernetes.io/default-container": WORKER_CONTAINER } },
        "spec": {
            // A container that was killed for its memory must be back for a retry or for `finally`.
            "restartPolicy": "OnFailure",
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": template.grace_seconds,
            "securityContext": {
                "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER, "fsGroup": USER,
                "seccompProfile": { "type": "RuntimeDefault" },
            },
            "initContainers": [init],
            "containers": containers,
            "volumes": volumes(&plan, &template),
        },
    });
    let hosts = BTreeSet::from_iter(job.services.keys().filter_map(|name| layout::host_name(name)));
    if !hosts.is_empty() {
        pod["spec"]["hostAliases"] = json!([{ "ip": "127.0.0.1", "hostnames": hosts }]);
    }
    merge(&mut pod, &template.pod);
    user::share(&mut pod["spec"], &plan)?;
    merge(&mut pod, &json!({ "metadata": { "annotations": { REVISION_ANNOTATION: settings.revision() } } }));
    Ok(Parts { pod, secret: builder.secret })
}

fn plan(claim: &str, job: &ClaimedJob, settings: &PodSettings, template: &Template) -> Result<Plan, String> {
    let mut default_container = Container::default();
    default_container.image.clone_from(&settings.default_image);
    let mut containers = BTreeMap::new();
    for container in job.containers.iter().chain(job.has_plain_script.then_some(&default_container)) {
        if !containers.values().any(|known| known == container) {
            containers.insert(format!("{SCRIPT_PREFIX}{}", containers.len() + 1), container.clone());
        }
    }
    let (mut services, mut ports) = (BTreeMap::new(), BTreeMap::new());
    for (index, (name, service)) in job.services.iter().enumerate() {
        if let Some((port, other)) = service.port.and_then(|port| Some((port, ports.insert(port, name)?))) {
            return Err(format!(
                "the services {other} and {name} both have the port {port}, but the containers of a pod share their \
                 ports: let one listen on another port, or put them into two jobs"
            ));
        }
        let container = format!("{SERVICE_PREFIX}{}", index + 1);
        services.insert(name.clone(), PlannedService { container, service: service.clone() });
    }
    let plan = Plan {
        claim: claim.to_owned(),
        default_container,
        containers,
        services,
        omitted_services: job.omitted_services.clone(),
        env: settings.env.clone(),
        filled_variables: template
            .filled_variables()
            .into_iter()
            .chain(settings.injected_variables.clone())
            .collect(),
    };
    let count = plan.containers.len() + plan.services.len() + plan.pullers().count();
    if count > CONTAINERS_MAX {
        return Err(format!(
            "its `image` settings and services need {count} containers, and a pod takes at most {CONTAINERS_MAX}: \
             give some of its steps a `workspace` of their own"
        ));
    }
    Ok(plan)
}

/// Puts each service after those that it needs. The pod may lack a needed one, for which its steps then fail.
///
/// A service may wait for another one without saying so, so the order is that of a worker with Docker.
fn start_order(services: &BTreeMap<String, Service>) -> Result<Vec<&String>, String> {
    let (mut ordered, mut waiting) = (Vec::new(), Vec::from_iter(services.keys()));
    while !waiting.is_empty() {
        let is_free = |name: &String| !services[name].needs.iter().any(|need| waiting.contains(&need));
        let free = (0..waiting.len()).filter(|at| is_free(waiting[*at]));
        let next = free.min_by_key(|at| services[waiting[*at]].needs.len());
        ordered.push(waiting.remove(next.ok_or("the `needs` of the services have a cycle")?));
    }
    Ok(ordered)
}

fn is_needed(services: &BTreeMap<String, Service>, name: &str) -> bool {
    services.values().any(|other| other.needs.iter().any(|need| need == name))
}

fn volumes(plan: &Plan, template: &Template) -> Vec<Value> {
    let of_services = plan.services.values().map(|planned| planned.service.memory);
    let limits = plan.containers.values().map(|container| container.memory).chain(of_services);
    let size = limits.flatten().fold(SHARED_MEMORY_BYTES, u64::max).to_string();
    let mut volumes = vec![
        json!({ "name": JOB_VOLUME, "emptyDir": {} }),
        json!({ "name": SHARED_MEMORY_VOLUME, "emptyDir": { "medium": "Memory", "sizeLimit": size } }),
    ];
    volumes.retain(|volume| !template.has_volume(&volume["name"]));
    volumes
}

struct Builder<'a> {
    claim: &'a str,
    job: &'a ClaimedJob,
    settings: &'a PodSettings,
    template: &'a Template,
    secret: BTreeMap<String, String>,
}

impl Builder<'_> {
    /// Returns the init container, which prepares the volume, and the worker's container.
    fn worker(&mut self, plan: &Plan) -> Result<(Value, Value), String> {
        let plan = serde_json::to_string(plan).expect("a plan serializes");
        if plan.len() > PLAN_BYTES_MAX {
            return Err(format!(
                "the job's images and services have more than {} KiB of settings: shorten the `env` of its services",
                PLAN_BYTES_MAX / 1024
            ));
        }
        let plan = self.secret_variable("plan", layout::PLAN_VARIABLE, plan);
        let mut base = restricted(&self.settings.image, false);
        base["command"] = json!(["orc"]);
        // The image's folder is closed to other users.
        base["workingDir"] = "/".into();
        base["volumeMounts"] = json!([{ "name": JOB_VOLUME, "mountPath": layout::VOLUME }]);
        base["env"] = json!([plan]);
        if self.template.worker.get("resources").is_none() {
            base["resources"] = json!({ "requests": { "cpu": "100m", "memory": "128Mi" } });
        }
        let mut init = base.clone();
        for field in ["image", "imagePullPolicy", "resources", "securityContext"] {
            self.template.worker.get(field).inspect(|value| merge(&mut init, &json!({ field: value })));
        }
        merge(&mut init, &json!({ "name": PREPARE_CONTAINER, "args": ["worker", "--pod=prepare"] }));

        let mut env = vec![
            json!({ "name": "ORC_ADDR", "value": escape(&self.settings.addresses) }),
            json!({ "name": "TMPDIR", "value": format!("{}/{}", layout::VOLUME, layout::WORKER_TEMP) }),
        ];
        if let Some(authority) = &self.settings.authority {
            env.push(self.secret_variable("authority", "ORC_CA", authority.clone()));
        }
        if let Some(credential) = &self.job.credential {
            env.push(self.secret_variable("token", "ORC_TOKEN", credential.as_str().to_owned()));
        }
        // The rest of the grace period is for the last results.
        let drain = format!("--drain-timeout={}ms", self.template.grace_seconds * 1000 * 5 / 6);
        let mut args = vec!["worker".to_owned(), "--pod=run".to_owned(), drain];
        args.extend(
            self.settings.labels.iter().map(|(name, value)| escape(&format!("--label={name}={value}"))),
        );
        env.push(json!({ "name": "ORC_WORKER_SLOTS", "value": SLOTS.to_string() }));
        merge(&mut base, &json!({ "name": WORKER_CONTAINER, "args": args, "env": env }));
        merge(&mut base, &self.template.worker);
        Ok((init, base))
    }

    fn launcher_container(&self, name: &str, setting: &Container) -> Result<Value, String> {
        let mut container = self.step(name, &setting.image, setting.pull, setting.memory, setting.cpus)?;
        merge(&mut container, &json!({ "command": [launcher(), "serve", socket()], "workingDir": "/" }));
        Ok(container)
    }

    fn script(&self, name: &str, setting: &Container) -> Result<Value, String> {
        let mut container = self.launcher_container(name, setting)?;
        let mounts = layout::SHARED.map(|shared| mount(shared, None, false));
        merge(&mut container, &json!({ "volumeMounts": mounts }));
        if let Some(user) = &setting.user {
            merge(&mut container, &json!({ "securityContext": run_as(&text(user), self.job.is_confined)? }));
        }
        if let Some(gpus) = &setting.gpus {
            merge(
                &mut container,
                &json!({ "resources": { "limits": { "nvidia.com/gpu": self.gpus(gpus)? } } }),
            );
        }
        Ok(container)
    }

    fn gpus(&self, gpus: &str) -> Result<String, String> {
        if self.job.is_confined || !self.settings.labels.contains(&abilities::GPU.pair()) {
            return Err("`gpus` needs a pool with the label orc.gpu=true, and is closed to forks".to_owned());
        }
        let count = gpus.parse::<u16>();
        count
            .map(|count| count.to_string())
            .map_err(|_| format!("a pod needs a number for `gpus`, not `{gpus}`"))
    }

    fn service(&mut self, name: &str, planned: &PlannedService) -> Result<Value, String> {
        let PlannedService { container: own_name, service } = planned;
        let of_service = |why: String| format!("the service {name}: {why}");
        let step = self.step(own_name, &service.image, service.pull, service.memory, service.cpus);
        let mut container = step.map_err(of_service)?;
        let mut env = Vec::new();
        for (index, (variable, value)) in service.env.iter().enumerate() {
            let value = check_variable(variable, text(value)).map_err(of_service)?;
            env.push(self.secret_variable(&format!("{own_name}-{index}"), variable, value));
        }
        let limit = service.ready_timeout.map_or(READY_TIMEOUT, Duration::from).as_secs().clamp(1, 86_400);
        let is_needed = is_needed(&self.job.services, name);
        let mut started = vec![launcher(), "mark".to_owned(), layout::MARKS.target.to_owned()];
        if is_needed {
            started.extend([socket(), limit.to_string(), service.port.unwrap_or_default().to_string()]);
        }
        if let Some(ready) = &service.ready {
            let ready = check_variable(layout::READY_VARIABLE, ready.clone()).map_err(of_service)?;
            env.push(self.secret_variable(&format!("{own_name}-ready"), layout::READY_VARIABLE, ready));
            let command = layout::ready_command(layout::MARKS.target);
            // The worker keeps `readyTimeout`, so the kubelet never gives up.
            container["startupProbe"] = json!({
                "exec": { "command": command.each_ref().map(|word| escape(word)) },
                "periodSeconds": 1, "timeoutSeconds": limit, "failureThreshold": i32::MAX,
            });
            // Kubernetes expands no variables in a hook.
            started.extend(command.into_iter().filter(|_| is_needed));
        }
        let own = json!({
            "env": env,
            "volumeMounts": [mount(layout::MARKS, Some(own_name), false)],
            "lifecycle": {
                "postStart": { "exec": { "command": started } },
                // In a pod that is stopping, the scripts still need their services.
                "preStop": { "exec": { "command": [launcher(), "wait", socket()] } },
            },
        });
        merge(&mut container, &own);
        merge(&mut container, &program(service).map_err(of_service)?);
        Ok(container)
    }

    /// An idle container whose hook holds up all later ones until the services in the containers `needs` are ready.
    fn gate(&self, needs: &[&str]) -> Result<Option<Value>, String> {
        let Some(first) = needs.first() else { return Ok(None) };
        // The machine has the worker's image, and the socket of a service ends this container with the worker.
        let mut setting = Container::default();
        self.template.worker["image"].as_str().unwrap_or(&self.settings.image).clone_into(&mut setting.image);
        let mut container = self.launcher_container(first, &setting)?;
        let mut hook = vec![launcher(), "hold".to_owned()];
        hook.extend(needs.iter().map(|need| format!("{}/{need}", layout::MARKS.target)));
        let own = json!({
            "name": format!("gate-{first}"),
            "volumeMounts": [mount(layout::MARKS, None, true)],
            "lifecycle": { "postStart": { "exec": { "command": hook } } },
        });
        merge(&mut container, &own);
        Ok(Some(container))
    }

    /// What the containers of scripts and services have in common.
    fn step(
        &self,
        name: &str,
        image: &str,
        pull: bool,
        memory: Option<u64>,
        cpus: Option<f64>,
    ) -> Result<Value, String> {
        check_image(image)?;
        let mut container = restricted(image, pull);
        // Without it, Linux refuses to start a server whose file has this capability. `restricted` allows it.
        container["securityContext"]["capabilities"]["add"] = json!(["NET_BIND_SERVICE"]);
        container["volumeMounts"] = json!([
            mount(layout::PROGRAMS, None, true),
            mount(layout::SOCKETS, Some(name), true),
            { "name": SHARED_MEMORY_VOLUME, "mountPath": SHARED_MEMORY_PATH },
        ]);
        merge(&mut container, &self.template.step);
        container["name"] = name.into();
        if pull {
            container["imagePullPolicy"] = "Always".into();
        }
        let cpu = cpus.map(|cpus| ("cpu", format!("{:.0}m", (cpus * 1000.0).max(10.0))));
        for (resource, amount) in memory.map(|bytes| ("memory", bytes.to_string())).into_iter().chain(cpu) {
            let amounts = json!({ resource: amount });
            merge(&mut container, &json!({ "resources": { "requests": amounts, "limits": amounts } }));
        }
        for (resource, amount) in STEP_REQUESTS {
            // Kubernetes takes a limit without a request for both.
            if ["requests", "limits"].iter().all(|side| container["resources"][side][resource].is_null()) {
                merge(&mut container, &json!({ "resources": { "requests": { resource: amount } } }));
            }
        }
        Ok(container)
    }

    /// Kubernetes expands nothing in a value from a Secret, and the pod does not show it.
    fn secret_variable(&mut self, key: &str, name: &str, value: String) -> Value {
        self.secret.insert(key.to_owned(), value);
        json!({ "name": name, "valueFrom": { "secretKeyRef": { "name": self.claim, "key": key } } })
    }
}

/// A container that passes the Pod Security level `restricted`.
fn restricted(image: &str, pull: bool) -> Value {
    json!({
        "image": image,
        "imagePullPolicy": if pull { "Always" } else { "IfNotPresent" },
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
    })
}

/// Kubernetes calls the entry point `command`, and the command `args`.
fn program(service: &Service) -> Result<Value, String> {
    let words = |words: &[Value]| Vec::from_iter(words.iter().map(|word| escape(&text(word))));
    match (service.entrypoint.as_deref(), service.command.as_slice()) {
        (Some([]), []) => Err("a pod cannot remove the entry point alone: add a `command`".to_owned()),
        (Some([]), command) => Ok(json!({ "command": words(command) })),
        (Some(entrypoint), command) => Ok(json!({ "command": words(entrypoint), "args": words(command) })),
        (None, command) => Ok(json!({ "args": words(command) })),
    }
}

fn mount(folder: Mount, subfolder: Option<&str>, is_read_only: bool) -> Value {
    let source =
        subfolder.map_or_else(|| folder.source.to_owned(), |name| format!("{}/{name}", folder.source));
    json!({ "name": JOB_VOLUME, "subPath": source, "mountPath": folder.target, "readOnly": is_read_only })
}

fn launcher() -> String {
    format!("{}/{}", layout::PROGRAMS.target, layout::LAUNCHER)
}

fn socket() -> String {
    format!("{}/{}", layout::SOCKETS.target, layout::SOCKET)
}

fn check_image(image: &str) -> Result<(), String> {
    let is_name = image.starts_with(|first: char| first.is_ascii_alphanumeric())
        && image.chars().all(|char| char.is_ascii_alphanumeric() || "-_./:@".contains(char));
    is_name.then_some(()).ok_or_else(|| format!("`{image}` is not the name of an image, such as `rust:1.95`"))
}

fn check_variable(name: &str, value: String) -> Result<String, String> {
    let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name.chars().all(|char| char.is_ascii_alphanumeric() || "_.-".contains(char));
    match (is_name, value.contains('\0')) {
        (false, _) => Err(format!("`{name}` cannot name a variable: use letters, digits and `_`")),
        (true, true) => Err(format!("the variable {name} has a zero byte: encode its value")),
        (true, false) => Ok(value),
    }
}

/// Kubernetes replaces `$(NAME)` in commands, arguments and plain variables, and reads `$$` as `$`.
fn escape(text: &str) -> String {
    text.replace('$', "$$")
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

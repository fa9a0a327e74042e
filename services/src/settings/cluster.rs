//! Converts the cluster configuration to and from JSON, using the setting names of the public API. Used by
//! `GET/PUT /cluster/config` and by configuration files.

use std::time::Duration;

use orc_domain::{ClusterConfig, Switches};
use serde_json::{Map, Value, json};

use orc_workflow::definition::{duration::duration_of_value, suggest::did_you_mean};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergedConfig {
    pub config: ClusterConfig,
    /// Warnings about settings that were accepted but have no effect.
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct SettingError {
    /// Dotted name, such as `workflow.stepTimeout`.
    pub name: String,
    pub reason: String,
}

impl SettingError {
    /// JSON pointer of the setting in the request body.
    pub fn pointer(&self) -> String {
        format!("/{}", self.name.replace('.', "/"))
    }
}

/// The whole configuration as JSON. Durations are in milliseconds.
pub fn cluster_config_to_json(config: &ClusterConfig) -> Value {
    let mut config = config.clone();
    let mut root = Map::new();
    for setting in SETTINGS {
        let value = match &setting.kind {
            Kind::Count(field) => json!(*field(&mut config)),
            Kind::Time(field) => json!(u64::try_from(field(&mut config).as_millis()).unwrap_or(u64::MAX)),
            Kind::Flag(field) => json!(*field(&mut config.switches)),
            Kind::Switch { read, .. } => json!(read(&config)),
            Kind::Fixed { position, .. } => json!(position),
            Kind::Ignored(_) | Kind::IgnoredChoice(..) => continue,
        };
        if setting.group.is_empty() {
            root.insert(setting.name.to_owned(), value);
            continue;
        }
        let group = root.entry(setting.group).or_insert_with(|| json!({}));
        if let Value::Object(group) = group {
            group.insert(setting.name.to_owned(), value);
        }
    }
    Value::Object(root)
}

/// The dotted names of the boolean settings that are turned off.
pub fn switched_off(config: &ClusterConfig) -> Vec<String> {
    let mut config = config.clone();
    let is_off = |setting: &&Setting| match &setting.kind {
        Kind::Flag(field) => !*field(&mut config.switches),
        Kind::Switch { read, .. } => !read(&config),
        Kind::Count(_) | Kind::Time(_) | Kind::Fixed { .. } | Kind::Ignored(_) | Kind::IgnoredChoice(..) => {
            false
        }
    };
    SETTINGS.iter().filter(is_off).map(Setting::path).collect()
}

/// Applies the settings from the JSON object `changes` to `base`. Reports all errors, not only the first.
///
/// Turning a feature off overrides the numeric settings of that feature. For example, `enableVersioning:
/// false` keeps one version regardless of `maxVersions`.
pub fn merge_cluster_config(
    base: &ClusterConfig,
    changes: &Value,
) -> Result<MergedConfig, Vec<SettingError>> {
    let mut errors = Vec::new();
    let given = flatten(changes, &mut errors);
    let mut merged = MergedConfig { config: base.clone(), notes: Vec::new() };
    let switches = |position: bool, config: &mut ClusterConfig| {
        for (setting, value) in &given {
            if let (Kind::Switch { write, .. }, Ok(on)) = (&setting.kind, boolean(value))
                && on == position
            {
                write(config, on);
            }
        }
    };
    switches(true, &mut merged.config);
    for (setting, value) in &given {
        if let Err(reason) = apply(setting, value, &mut merged) {
            errors.push(SettingError { name: setting.path(), reason });
        }
    }
    switches(false, &mut merged.config);
    if errors.is_empty()
        && let Err(error) = merged.config.validate()
    {
        errors.push(SettingError { name: error.name, reason: error.reason });
    }
    if errors.is_empty() { Ok(merged) } else { Err(errors) }
}

/// Pairs each value with its known setting, and reports unknown settings.
fn flatten<'v>(changes: &'v Value, errors: &mut Vec<SettingError>) -> Vec<(&'static Setting, &'v Value)> {
    let Value::Object(root) = changes else {
        errors.push(SettingError {
            name: String::new(),
            reason: "the configuration must be an object".to_owned(),
        });
        return Vec::new();
    };
    let mut given = Vec::new();
    for (name, value) in root {
        match (GROUPS.contains(&name.as_str()), value) {
            (true, Value::Object(group)) => {
                for (inner, value) in group {
                    given.extend(find(name, inner, errors).map(|setting| (setting, value)));
                }
            }
            (true, _) => errors
                .push(SettingError { name: name.clone(), reason: "must be a group of settings".to_owned() }),
            (false, value) => given.extend(find("", name, errors).map(|setting| (setting, value))),
        }
    }
    given
}

fn find(group: &str, name: &str, errors: &mut Vec<SettingError>) -> Option<&'static Setting> {
    let found = SETTINGS.iter().find(|setting| setting.group == group && setting.name == name);
    if found.is_none() {
        let dotted = if group.is_empty() { name.to_owned() } else { format!("{group}.{name}") };
        let elsewhere = SETTINGS.iter().find(|setting| setting.name == name);
        let meant = match elsewhere {
            Some(setting) => format!(", did you mean `{}`?", setting.path()),
            None => {
                let known =
                    SETTINGS.iter().filter(|setting| setting.group == group).map(|setting| setting.name);
                did_you_mean(name, known.chain(GROUPS))
            }
        };
        errors.push(SettingError { name: dotted, reason: format!("unknown setting{meant}") });
    }
    found
}

fn apply(setting: &Setting, value: &Value, merged: &mut MergedConfig) -> Result<(), String> {
    match &setting.kind {
        Kind::Count(field) => {
            let count = orc_workflow::expression::whole_number_of(value).and_then(|count| count.as_u64());
            let count = count.and_then(|count| u32::try_from(count).ok());
            *field(&mut merged.config) =
                count.ok_or_else(|| format!("must be a whole number, not {value}"))?;
        }
        Kind::Time(field) => *field(&mut merged.config) = duration_of_value(value)?,
        Kind::Switch { .. } => {
            boolean(value)?;
        }
        Kind::Flag(field) => *field(&mut merged.config.switches) = boolean(value)?,
        Kind::Fixed { position, why } => match value.as_bool() {
            Some(given) if given == *position => {}
            Some(_) => return Err((*why).to_owned()),
            None => return Err(format!("must be true or false, not {value}")),
        },
        Kind::Ignored(note) => merged.notes.push(format!("{} has no effect: {note}", setting.path())),
        Kind::IgnoredChoice(words, note) => match value.as_str().filter(|word| words.contains(word)) {
            Some(_) => merged.notes.push(format!("{} has no effect: {note}", setting.path())),
            None => return Err(format!("must be one of {}, not {value}", words.join(", "))),
        },
    }
    Ok(())
}

/// Parses a boolean. Strings are accepted too, because configuration files and flags may give a boolean as
/// text.
fn boolean(value: &Value) -> Result<bool, String> {
    let word = || value.as_str()?.parse().ok();
    value.as_bool().or_else(word).ok_or_else(|| format!("must be true or false, not {value}"))
}

pub struct Setting {
    /// The group that contains the setting, such as `workflow`. Empty for a top-level setting.
    pub group: &'static str,
    pub name: &'static str,
    pub kind: Kind,
}

/// The type of a setting, with access to the field that stores it.
pub enum Kind {
    Count(fn(&mut ClusterConfig) -> &mut u32),
    Time(fn(&mut ClusterConfig) -> &mut Duration),
    Flag(fn(&mut Switches) -> &mut bool),
    /// A boolean that is derived from other settings.
    Switch {
        read: fn(&ClusterConfig) -> bool,
        write: fn(&mut ClusterConfig, bool),
    },
    /// A switch that cannot be changed. Its only valid value is `position`.
    Fixed {
        position: bool,
        why: &'static str,
    },
    /// A setting that is accepted but has no effect. The text explains why.
    Ignored(&'static str),
    /// A setting that must be one of the listed words but has no effect. The text explains why.
    IgnoredChoice(&'static [&'static str], &'static str),
}

const fn setting(group: &'static str, name: &'static str, kind: Kind) -> Setting {
    Setting { group, name, kind }
}

const PERSISTENCE: &str = "every acknowledged write is on the disks of a majority; a node that keeps nothing is `orc server --preset testing` without --data-dir";

/// Maps the public name of each cluster setting to its field in [`ClusterConfig`].
pub static SETTINGS: &[Setting] = &[
    setting("", "maxConcurrentWorkflows", Kind::Count(|config| &mut config.runs_active_max)),
    setting("", "maxConcurrentTasks", Kind::Count(|config| &mut config.tasks_running_max)),
    setting("", "maxLiveRuns", Kind::Count(|config| &mut config.runs_live_max)),
    setting("", "maxLiveTasks", Kind::Count(|config| &mut config.tasks_live_max)),
    setting("", "healthCheckInterval", Kind::Time(|config| &mut config.health_interval)),
    setting("", "enableMonitoring", Kind::Flag(|switches| &mut switches.monitoring)),
    setting("", "enableErrorRecovery", Kind::Flag(|switches| &mut switches.recovery)),
    setting("", "retryAttempts", Kind::Count(|config| &mut config.task_retry.limit)),
    setting("", "retryDelay", Kind::Time(|config| &mut config.task_retry.delay)),
    setting("", "componentTimeout", Kind::Time(|config| &mut config.component_timeout)),
    setting("workflow", "stepTimeout", Kind::Time(|config| &mut config.step_timeout)),
    setting("workflow", "workflowTimeout", Kind::Time(|config| &mut config.run_timeout)),
    setting("workflow", "enableParallelExecution", Kind::Flag(|switches| &mut switches.parallel_steps)),
    setting("workflow", "enableRetry", Kind::Flag(|switches| &mut switches.step_retries)),
    setting("workflow", "maxRetryAttempts", Kind::Count(|config| &mut config.step_retry.limit)),
    setting("workflow", "retryDelay", Kind::Time(|config| &mut config.step_retry.delay)),
    setting("workflow", "retention", Kind::Time(|config| &mut config.runs_kept_for)),
    setting("workflow", "maxEndedRuns", Kind::Count(|config| &mut config.runs_kept_max)),
    setting("components", "messageTimeout", Kind::Time(|config| &mut config.message_timeout)),
    setting("components", "heartbeatInterval", Kind::Time(|config| &mut config.heartbeat_interval)),
    setting("components", "enableHeartbeat", Kind::Flag(|switches| &mut switches.heartbeats)),
    setting("components", "enableMessageQueue", Kind::Flag(|switches| &mut switches.message_queues)),
    setting("components", "maxQueueSize", Kind::Count(|config| &mut config.messages_waiting_max)),
    setting("components", "maxDeliveries", Kind::Count(|config| &mut config.deliveries_max)),
    setting("components", "redeliveryDelay", Kind::Time(|config| &mut config.redelivery_delay)),
    setting("components", "maxDeadLetters", Kind::Count(|config| &mut config.messages_dead_max)),
    setting("components", "disconnectGrace", Kind::Time(|config| &mut config.disconnect_grace)),
    setting("tasks", "taskTimeout", Kind::Time(|config| &mut config.task_timeout)),
    setting("tasks", "cancelGrace", Kind::Time(|config| &mut config.cancel_grace)),
    setting("tasks", "priorityHeadStart", Kind::Time(|config| &mut config.head_start)),
    setting("tasks", "retention", Kind::Time(|config| &mut config.tasks_kept_for)),
    setting("tasks", "maxEndedTasks", Kind::Count(|config| &mut config.tasks_kept_max)),
    setting("tasks", "schedulingInterval", Kind::Ignored("tasks are assigned at once, there is no interval")),
    setting(
        "tasks",
        "enablePriorityScheduling",
        Kind::Switch { read: has_priorities, write: set_priorities },
    ),
    setting("tasks", "enableDependencyResolution", Kind::Flag(|switches| &mut switches.dependencies)),
    setting("tasks", "deadlockDetectionInterval", Kind::Time(|config| &mut config.deadlock_interval)),
    setting("tasks", "maxDeadLetters", Kind::Count(|config| &mut config.tasks_dead_max)),
    setting("state", "enablePersistence", Kind::Fixed { position: true, why: PERSISTENCE }),
    setting("state", "enableVersioning", Kind::Switch { read: keeps_versions, write: set_versioning }),
    setting("state", "enableBackup", Kind::Flag(|switches| &mut switches.backups)),
    setting("state", "persistenceInterval", Kind::Ignored("every acknowledged write is on disk already")),
    setting("state", "maxVersions", Kind::Count(|config| &mut config.versions_max)),
    setting("state", "maxDeletedKeys", Kind::Count(|config| &mut config.keys_deleted_max)),
    setting("state", "backupInterval", Kind::Time(|config| &mut config.backup_interval)),
    setting("state", "backupsKept", Kind::Count(|config| &mut config.backups_kept)),
    setting("state", "maxSnapshots", Kind::Count(|config| &mut config.snapshots_max)),
    setting("state", "snapshotInterval", Kind::Time(|config| &mut config.snapshot_interval)),
    setting("state", "snapshotsKept", Kind::Count(|config| &mut config.snapshots_kept)),
    setting(
        "state",
        "storageType",
        Kind::IgnoredChoice(
            &["rocksdb", "database"],
            "each node stores its data in RocksDB; for a copy in a database, set postgres.url on every node",
        ),
    ),
];

impl Setting {
    /// The dotted name, such as `workflow.stepTimeout`.
    pub fn path(&self) -> String {
        if self.group.is_empty() { self.name.to_owned() } else { format!("{}.{}", self.group, self.name) }
    }
}

pub const GROUPS: [&str; 4] = ["workflow", "components", "tasks", "state"];

fn has_priorities(config: &ClusterConfig) -> bool {
    !config.head_start.is_zero()
}

fn set_priorities(config: &mut ClusterConfig, on: bool) {
    match (on, config.head_start.is_zero()) {
        (false, _) => config.head_start = Duration::ZERO,
        (true, true) => config.head_start = ClusterConfig::default().head_start,
        (true, false) => {}
    }
}

fn keeps_versions(config: &ClusterConfig) -> bool {
    config.versions_max > 1
}

fn set_versioning(config: &mut ClusterConfig, on: bool) {
    match (on, config.versions_max) {
        (false, _) => config.versions_max = 1,
        (true, 0 | 1) => config.versions_max = ClusterConfig::default().versions_max,
        (true, _) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merge(changes: Value) -> Result<MergedConfig, Vec<String>> {
        let merged = merge_cluster_config(&ClusterConfig::default(), &changes);
        merged.map_err(|errors| errors.iter().map(SettingError::to_string).collect())
    }

    #[test]
    fn the_printed_configuration_can_be_applied_again() {
        let mut config =
            ClusterConfig { runs_active_max: 7, head_start: Duration::ZERO, ..ClusterConfig::default() };
        config.step_retry.limit = 1;
        config.switches.message_queues = false;
        let shown = cluster_config_to_json(&config);
        assert_eq!(shown["maxConcurrentWorkflows"], 7);
        assert_eq!(shown["workflow"]["stepTimeout"], 300_000);
        assert_eq!(
            (&shown["tasks"]["enablePriorityScheduling"], &shown["enableErrorRecovery"]),
            (&json!(false), &json!(true))
        );
        let again = merge_cluster_config(&ClusterConfig::default(), &shown)
            .expect("the answer is a valid configuration");
        assert_eq!((again.config.runs_active_max, again.config.head_start), (7, Duration::ZERO));
        assert_eq!(again.config, config);
    }

    #[test]
    fn a_configuration_with_every_public_setting_is_accepted() {
        let merged = merge(json!({
            "maxConcurrentWorkflows": 10, "maxConcurrentTasks": 50, "enableMonitoring": true, "enableErrorRecovery": true,
            "retryAttempts": 3, "retryDelay": 1000, "componentTimeout": 60000,
            "workflow": {"stepTimeout": 300000, "workflowTimeout": 3600000, "enableParallelExecution": true,
                         "enableRetry": true, "maxRetryAttempts": 3, "retryDelay": 5000},
            "components": {"messageTimeout": 30000, "heartbeatInterval": 15000, "enableHeartbeat": true,
                           "enableMessageQueue": true, "maxQueueSize": 1000},
            "tasks": {"taskTimeout": 300000, "schedulingInterval": 1000, "enablePriorityScheduling": true,
                      "enableDependencyResolution": true, "deadlockDetectionInterval": 30000},
            "state": {"enablePersistence": true, "enableVersioning": true, "enableBackup": false, "persistenceInterval": 30000,
                      "maxVersions": 10, "backupInterval": 300000, "storageType": "database"},
            "healthCheckInterval": 30000
        }))
        .expect("every setting is valid");
        assert_eq!(merged.config, ClusterConfig::default(), "these values are the defaults");
        assert_eq!(merged.notes.len(), 3, "{:?}", merged.notes);
    }

    #[test]
    fn each_setting_changes_the_configuration_or_says_once_why_not() {
        let default = ClusterConfig::default();
        let shown = cluster_config_to_json(&default);
        let mut unchanged = Vec::new();
        for setting in SETTINGS {
            let Setting { group, name, kind } = setting;
            let known = if group.is_empty() { &shown[*name] } else { &shown[*group][*name] };
            let other = match (kind, known.as_bool()) {
                (Kind::IgnoredChoice(words, _), _) => json!(words[0]),
                (_, Some(position)) => json!(!position),
                (_, None) => {
                    json!(known.as_u64().filter(|number| *number > 0).map_or(1000, |number| number + 1))
                }
            };
            let mut changes = json!({});
            let place = if group.is_empty() { &mut changes } else { &mut changes[*group] };
            place[*name] = other;
            let (config, reasons) = match merge(changes) {
                Ok(merged) => (merged.config, merged.notes),
                Err(errors) => (default.clone(), errors),
            };
            assert_eq!(reasons.len(), usize::from(config == default), "{}: {reasons:?}", setting.path());
            unchanged.extend((config == default).then(|| setting.path()));
        }
        let expected = [
            "tasks.schedulingInterval",
            "state.enablePersistence",
            "state.persistenceInterval",
            "state.storageType",
        ];
        assert_eq!(unchanged, expected);
    }

    #[test]
    fn a_switch_that_is_off_overrides_related_numbers() {
        let off = merge(json!({"enableErrorRecovery": false, "state": {"enableVersioning": false}}));
        let names =
            off.map(|merged| switched_off(&merged.config)).expect("these features can be switched off");
        assert_eq!(names, ["enableErrorRecovery", "state.enableVersioning", "state.enableBackup"]);
        let switches = |changes| merge(changes).map(|merged| merged.config.switches);
        let on = ClusterConfig::default().switches;
        let off = json!({"enableErrorRecovery": false, "retryAttempts": 5});
        assert_eq!(switches(off), Ok(Switches { recovery: false, ..on }));
        let off = json!({"workflow": {"enableRetry": "false"}});
        assert_eq!(switches(off), Ok(Switches { step_retries: false, ..on }));
        let versions =
            merge(json!({"state": {"enableVersioning": false}})).map(|merged| merged.config.versions_max);
        assert_eq!(versions, Ok(1));
    }

    #[test]
    fn all_errors_are_reported_together() {
        let errors = merge(json!({
            "maxConcurentTasks": 1, "stepTimeout": 5, "maxConcurrentWorkflows": "many", "enableMonitoring": 3,
            "workflow": {"stepTimeout": "soon"}, "state": {"enablePersistence": false, "storageType": "paper"}
        }));
        let errors = errors.expect_err("every setting is invalid");
        let has = |part: &str| {
            assert!(errors.iter().any(|error| error.contains(part)), "{part} is not in {errors:#?}")
        };
        has("maxConcurentTasks: unknown setting, did you mean `maxConcurrentTasks`?");
        has("stepTimeout: unknown setting, did you mean `workflow.stepTimeout`?");
        has("maxConcurrentWorkflows: must be a whole number");
        has("enableMonitoring: must be true or false, not 3");
        has("workflow.stepTimeout: `soon` is not a duration");
        has("state.enablePersistence: every acknowledged write is on the disks");
        has("state.storageType: must be one of rocksdb, database");
        assert_eq!(errors.len(), 7);
        assert!(
            merge(json!({"maxConcurrentTasks": 0})).expect_err("a limit of 0 is rejected")[0]
                .contains("between 1")
        );
    }
}

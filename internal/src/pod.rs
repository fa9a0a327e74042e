//! What the bridge that describes a job's pod and the worker in that pod agree on.
//!
//! The pod has one volume for its job. Only the worker mounts all of it, at [`VOLUME`]. Every other container mounts
//! single folders of it, so no script can reach the worker's files, or replace a folder on which the worker relies.

use std::collections::BTreeMap;

use orc_api::container::{Container, Service};
use serde::{Deserialize, Serialize};

/// The variable from which `orc worker --pod` reads its [`Plan`].
pub const PLAN_VARIABLE: &str = "ORC_POD_PLAN";
/// The path at which the worker sees the job's volume.
pub const VOLUME: &str = "/run/orc/pod";
/// The worker's temporary folder in the volume.
pub const WORKER_TEMP: &str = "tmp";

/// A folder of the job's volume.
#[derive(Clone, Copy, Debug)]
pub struct Mount {
    /// The path in the volume.
    pub source: &'static str,
    /// The path in a script's or service's container.
    pub target: &'static str,
}

pub const WORKSPACE: Mount = Mount { source: "job/work", target: "/workspace" };
pub const HOME: Mount = Mount { source: "confined/home", target: "/home/orc" };
pub const TEMP: Mount = Mount { source: "confined/tmp", target: "/tmp" };
/// Has a folder for each running script, with the files that its variables name.
pub const ATTEMPTS: Mount = Mount { source: "attempts", target: "/run/orc/attempts" };
/// The folders to which all scripts can write.
pub const SHARED: [Mount; 4] = [WORKSPACE, HOME, TEMP, ATTEMPTS];
/// Has the [`LAUNCHER`], and is mounted read-only.
pub const PROGRAMS: Mount = Mount { source: "bin", target: "/run/orc/bin" };
/// Each container mounts only the subfolder of its own name, read-only. The [`SOCKET`] is in there.
pub const SOCKETS: Mount = Mount { source: "sockets", target: "/run/orc/socket" };
/// Each service's container mounts only the subfolder of its own name, and leaves its marks there. A gate, which
/// runs only the launcher, mounts the whole folder read-only.
pub const MARKS: Mount = Mount { source: "marks", target: "/run/orc/marks" };

pub const LAUNCHER: &str = "launcher";
pub const SOCKET: &str = "worker";
/// The launcher adds a byte to this mark at each start of a service's container.
pub const STARTS_MARK: &str = "starts";
/// The exit code of the latest `ready`. The launcher removes this mark and the next at each start.
pub const CODE_MARK: &str = "code";
/// What the latest `ready` has printed.
pub const OUTPUT_MARK: &str = "output";
/// The variable in a service's container that holds its `ready`, which may contain a secret.
pub const READY_VARIABLE: &str = "ORC_READY";

/// With the name of a container that has `pull: always`, this is the name of its puller. See [`Plan::pullers`].
pub const PULLER_PREFIX: &str = "puller-";

/// The contents of a pod. It holds secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    pub claim: String,
    /// The setting that stands in for scripts without an `image`.
    pub default_container: Container,
    /// The containers for scripts, by their names in the pod.
    pub containers: BTreeMap<String, Container>,
    /// The services, by their names in the workflow.
    pub services: BTreeMap<String, PlannedService>,
    /// The reason for each service that the pod lacks.
    pub omitted_services: BTreeMap<String, String>,
    /// The operator's variables for scripts.
    pub env: Vec<(String, String)>,
    /// The variables that Kubernetes or a webhook fills in, such as the pod's name. They describe no image.
    pub filled_variables: Vec<String>,
}

impl Plan {
    /// The names and settings of the containers that run nothing, and only pull the image of another container.
    ///
    /// The kubelet pulls only when it starts a container. The restart of a puller shows whether a tag has moved, and
    /// disturbs no program.
    pub fn pullers(&self) -> impl Iterator<Item = (String, Container)> {
        let of_scripts = self.containers.iter().map(|(name, setting)| (name, &setting.image, setting.pull));
        let of_services =
            self.services.values().map(|one| (&one.container, &one.service.image, one.service.pull));
        of_scripts.chain(of_services).filter(|(_, _, pull)| *pull).map(|(name, image, pull)| {
            let mut setting = Container::default();
            (setting.image, setting.pull) = (image.clone(), pull);
            (format!("{PULLER_PREFIX}{name}"), setting)
        })
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlannedService {
    /// The name of its container in the pod.
    pub container: String,
    pub service: Service,
}

/// The command that runs a service's `ready` in its container, and leaves the marks in `folder`.
#[must_use]
pub fn ready_command(folder: &str) -> [String; 3] {
    let script = format!(
        "exec </dev/null >{folder}/{OUTPUT_MARK} 2>&1; (set -e; eval \"${READY_VARIABLE}\"); code=$?; \
         echo $code >{folder}/{CODE_MARK}; exit $code"
    );
    ["/bin/sh".to_owned(), "-c".to_owned(), script]
}

/// The host name of a service, if Kubernetes accepts its name as one.
#[must_use]
pub fn host_name(service: &str) -> Option<String> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    (service.len() <= 253 && service.split('.').all(is_label)).then(|| service.to_ascii_lowercase())
}

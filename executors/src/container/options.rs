//! Checks the text of a step, and turns it into arguments and input for the engine's client. The text never
//! becomes an option of its own, and never names an environment variable of the client.

use std::collections::BTreeMap;
use std::path::Path;

use orc_client::TaskError;

use super::Job;
use super::services::Services;

const PROXY_VARIABLES: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "ALL_PROXY", "NO_PROXY"];
const SERVICES_MAX: usize = 16;
/// The size of `/dev/shm` without a memory limit. The engines' 64 MiB are too few for browsers.
const SHARED_MEMORY_BYTES: u64 = 2 << 30;
/// The engines refuse lines of 64 KiB or more in a file of variables.
const LINE_BYTES_MAX: usize = 60 * 1024;
/// With these prefixes, podman would read an image from the worker's files.
const LOCAL_TRANSPORTS: [&str; 9] = [
    "containers-storage",
    "dir",
    "docker-archive",
    "docker-daemon",
    "oci",
    "oci-archive",
    "ostree",
    "sif",
    "tarball",
];

pub(super) fn invalid(message: String) -> TaskError {
    TaskError::permanent("INVALID_CONTAINER", message)
}

/// Checks the names in a job. They may come from expressions, so the workflow's validation cannot do this.
pub(super) fn check(job: &Job<'_>) -> Result<(), TaskError> {
    if job.container.gpus.as_ref().is_some_and(|gpus| !job.engine.allows_gpus || !is_word(gpus, "")) {
        return Err(invalid(
            "`gpus` is `all` or a number, and needs a worker with --container-gpus".to_owned(),
        ));
    }
    check_names(job.services, Some(&job.container.image))
}

pub(super) fn check_names(services: &Services, of_script: Option<&String>) -> Result<(), TaskError> {
    let mut images = services.values().map(|service| &service.image).chain(of_script);
    if let Some(image) = images.find(|image| !is_image(image)) {
        return Err(invalid(format!("`{image}` is not the name of an image, such as `rust:1.95`")));
    }
    if let Some(name) = services.keys().find(|name| !is_word(name, "-_.")) {
        return Err(invalid(format!("the name of a service is a host name, such as `db`, not `{name}`")));
    }
    if services.len() > SERVICES_MAX {
        return Err(invalid(format!("a step may have {SERVICES_MAX} services, not {}", services.len())));
    }
    Ok(())
}

fn is_image(text: &str) -> bool {
    is_word(text, "-_./:@")
        && !text.split_once(':').is_some_and(|(prefix, _)| LOCAL_TRANSPORTS.contains(&prefix))
}

/// Makes podman look for a name without a registry in Docker's default registry. With this prefix, podman
/// refuses a tag beside a digest.
pub(super) fn podman_source(image: &str) -> String {
    let Some((name, digest)) = image.split_once('@') else { return format!("docker://{image}") };
    format!("docker://{}@{digest}", name.split_once(':').map_or(name, |(name, _)| name))
}

fn is_word(text: &str, signs: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|char| char.is_ascii_alphanumeric() || signs.contains(char))
}

fn is_variable(name: &str, signs: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name.chars().all(|char| char.is_ascii_alphanumeric() || signs.contains(char))
}

/// The options that limit memory, including swap, as well as `/dev/shm` and processors.
pub(super) fn limits(memory: Option<u64>, cpus: Option<f64>) -> Vec<String> {
    let mut options = vec![format!("--shm-size={}", memory.unwrap_or(SHARED_MEMORY_BYTES))];
    if let Some(bytes) = memory {
        options.extend([format!("--memory={bytes}"), format!("--memory-swap={bytes}")]);
    }
    if let Some(cpus) = cpus {
        // Docker refuses a limit above the number of processors.
        let present = std::thread::available_parallelism().map_or(cpus, |count| count.get() as f64);
        options.push(format!("--cpus={:.2}", cpus.min(present).max(0.01)));
    }
    options
}

/// Restricts a container of a fork. Root keeps the capabilities that package managers and databases need.
pub(super) fn confine(options: &mut Vec<String>, env: &mut BTreeMap<String, String>) {
    options.extend(
        ["--security-opt=no-new-privileges", "--pids-limit=4096", "--cap-drop=ALL"].map(String::from),
    );
    let kept = ["CHOWN", "DAC_OVERRIDE", "FOWNER", "KILL", "NET_BIND_SERVICE", "SETGID", "SETUID"];
    options.extend(kept.map(|capability| format!("--cap-add={capability}")));
    // The engine would fill these from the settings of the worker's user, which may contain passwords.
    for names in PROXY_VARIABLES.map(|name| [name.to_owned(), name.to_lowercase()]) {
        let own = names.iter().find_map(|name| env.get(name)).cloned().unwrap_or_default();
        env.extend(names.map(|name| (name, own.clone())));
    }
}

/// The option that mounts a folder. Its value is a line of CSV.
pub(super) fn mount(source: &Path, target: &Path) -> String {
    let [source, target] = [source, target].map(|path| path.to_string_lossy().replace('"', "\"\""));
    format!("--mount=type=bind,\"source={source}\",\"target={target}\"")
}

/// Refuses the variables that no engine could pass on.
pub(crate) fn check_variables(variables: &BTreeMap<String, String>) -> Result<(), TaskError> {
    Environment::new(variables.clone(), |_, _| false).map(drop)
}

/// The variables of a container. Their values may be secret, so they stay out of the client's arguments.
#[derive(Default)]
pub(super) struct Environment {
    /// Lines of `NAME=value` for the client's standard input.
    pub(super) file: String,
    /// The variables that go through podman's store of secrets.
    pub(super) secrets: Vec<(String, String)>,
    /// The variables that do not fit on a line. Each travels in the client's environment under a neutral
    /// name, and a shell in the container renames it.
    carried: Vec<(String, String)>,
}

impl Environment {
    pub(super) fn new(
        variables: BTreeMap<String, String>,
        is_secret: impl Fn(&str, &str) -> bool,
    ) -> Result<Self, TaskError> {
        let mut environment = Self::default();
        for (name, value) in variables {
            let fits = !value.contains(['\n', '\r']) && name.len() + value.len() < LINE_BYTES_MAX;
            if !is_variable(&name, if fits { "_.-" } else { "_" }) {
                return Err(invalid(format!("`{name}` cannot name a variable: use letters, digits and `_`")));
            }
            if value.contains('\0') || name.len() + value.len() + 16 > crate::process::VARIABLE_BYTES_MAX {
                return Err(invalid(format!(
                    "the variable {name} has a zero byte or is longer than 128 KiB: give such values to a \
                     `run` step by `with`, its script reads them in the file $ORC_INPUT"
                )));
            }
            // Podman refuses an empty secret.
            if !value.is_empty() && is_secret(&name, &value) {
                environment.secrets.push((name, value));
            } else if fits {
                environment.file += &format!("{name}={value}\n");
            } else {
                environment.carried.push((name, value));
            }
        }
        Ok(environment)
    }

    /// Docker prefers its own proxies to those in the file, but not to these options. No option shows a password.
    pub(super) fn override_proxies(&mut self, variables: &BTreeMap<String, String>) -> Vec<String> {
        let mut options = Vec::new();
        for (name, value) in
            variables.iter().filter(|(name, _)| PROXY_VARIABLES.contains(&&*name.to_uppercase()))
        {
            let has_password = value.contains('@');
            self.carried.extend(has_password.then(|| (name.clone(), value.clone())));
            options.push(format!("--env={name}={}", if has_password { "" } else { value }));
        }
        options
    }

    /// The variables to add to the client's environment.
    pub(super) fn carriers(&self) -> impl Iterator<Item = (String, &str)> {
        self.carried
            .iter()
            .enumerate()
            .map(|(index, (_, value))| (format!("ORC_VALUE_{index}"), value.as_str()))
    }

    /// Puts the shell that renames the carried variables in front of a command, if there are any.
    pub(super) fn wrap(&self, argv: Vec<String>) -> Vec<String> {
        if self.carried.is_empty() {
            return argv;
        }
        let mut script = String::new();
        for ((name, _), (carrier, _)) in self.carried.iter().zip(self.carriers()) {
            script += &format!("export {name}=\"${carrier}\"; unset {carrier}; ");
        }
        script += "exec \"$@\"";
        ["/bin/sh", "-c", &script, "sh"].map(str::to_owned).into_iter().chain(argv).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_and_local_paths_are_not_images() {
        for image in ["rust", "docker:27", "registry.test:5000/a/b_c:1.2-slim", "node@sha256:0f"] {
            assert!(is_image(image), "{image}");
        }
        for text in ["", "--help", "rust --help", "/image", "dir:/image", "oci-archive:image.tar"] {
            assert!(!is_image(text), "{text}");
        }
    }

    #[test]
    fn podman_pulls_a_short_name_as_docker_does() {
        assert_eq!(podman_source("postgres:15"), "docker://postgres:15");
        assert_eq!(podman_source("team/node:20@sha256:0f"), "docker://team/node@sha256:0f");
    }

    #[test]
    fn no_option_shows_the_password_of_a_proxy() {
        let (mut environment, proxy) =
            (Environment::default(), ("ftp_proxy".to_owned(), "http://ann:hidden@proxy".to_owned()));
        let options = environment.override_proxies(&[proxy.clone()].into());
        assert!(environment.carried.contains(&proxy));
        assert!(!options.concat().contains("hidden"), "{options:?}");
    }

    #[test]
    fn invalid_variables_are_rejected() {
        for (name, value) in [("", "x"), ("A\nB", "x"), ("#A", "x"), ("A*", ""), ("a.b", "x\ny"), ("A", "\0")]
        {
            assert!(Environment::new([(name.into(), value.into())].into(), |_, _| true).is_err(), "{name}");
        }
    }
}

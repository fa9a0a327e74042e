//! Calls the engine's client for one attempt. Everything that is created here carries the attempt's label or name,
//! by which the cleanup finds it.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::Duration;

use orc_client::wire::setup::TaskSecrets;
use orc_client::{TaskCtx, TaskError};
use orc_internal::json_text;
use serde_json::Value;
use tokio::process::Command;
use tokio::time::timeout;

use super::cleanup::Cleanup;
use super::modes::SavedModes;
use super::options::{Environment, confine, podman_source};
use super::script::no_folder;
use super::{CONTAINER_FAILED, ContainerEngine};
use crate::masks::Masks;
use crate::process::{self, Finished, Folder};

const CALL_WITHIN: Duration = Duration::from_secs(300);
const PULL_WITHIN: Duration = Duration::from_secs(3600);
/// How much of a program's output an error message quotes.
pub(super) const QUOTE_BYTES: usize = 1024;

pub(super) struct Attempt<'a> {
    pub(super) ctx: &'a TaskCtx,
    pub(super) folder: &'a Folder,
    pub(super) engine: &'a ContainerEngine,
    pub(super) cleanup: Cleanup,
    is_confined: bool,
    secret_count: usize,
    /// The modes in each folder that another user got access to, with the container that gives the folder back.
    pub(super) modes: Vec<(SavedModes, String)>,
}

/// A container to create.
pub(super) struct NewContainer<'a> {
    pub(super) name: &'a str,
    pub(super) image: &'a str,
    /// Each option is one word, `--name=value`, so that a value cannot become an option.
    pub(super) options: Vec<String>,
    pub(super) env: BTreeMap<String, String>,
    /// The program and its arguments. They replace the image's entry point and command.
    pub(super) argv: Vec<String>,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(
        engine: &'a ContainerEngine,
        ctx: &'a TaskCtx,
        folder: &'a Folder,
        is_confined: bool,
    ) -> Result<Self, TaskError> {
        let cleanup = Cleanup::start(engine, &folder.name(), Some(folder.path())).map_err(|error| {
            TaskError::new(
                CONTAINER_FAILED,
                format!("the worker needs /bin/sh to remove containers: {error}"),
            )
        })?;
        Ok(Self { cleanup, is_confined, ..Self::observer(engine, ctx, folder) })
    }

    /// Inspects the containers that were created with `folder`, and never removes them.
    pub(super) fn observer(engine: &'a ContainerEngine, ctx: &'a TaskCtx, folder: &'a Folder) -> Self {
        Self {
            ctx,
            folder,
            engine,
            cleanup: Cleanup::default(),
            is_confined: true,
            secret_count: 0,
            modes: Vec::new(),
        }
    }

    /// The engine's name for a container or network of this attempt.
    pub(super) fn name(&self, part: &str) -> String {
        format!("{}_{part}", self.folder.name())
    }

    /// Returns the `Config` of an image. The image is pulled if the engine lacks it.
    pub(super) async fn image(&self, image: &str, always_pulls: bool) -> Result<Value, TaskError> {
        let inspect = ["image", "inspect", "--format={{json .Config}}", "--", image];
        if !always_pulls && let Ok(found) = self.inspect(&inspect).await {
            return Ok(found);
        }
        self.ctx.log(format!("pulling the image {image}"));
        let mut pulled = self.pull(image).await?;
        // A search list may lead to private images, so only a podman without one gets Docker's default.
        if self.engine.is_podman && pulled.stderr.text().contains("did not resolve to an alias") {
            pulled = self.pull(&podman_source(image)).await?;
        }
        if pulled.exit_code() != 0 {
            let probe = self.call(&["version"], "").await?;
            if probe.exit_code() != 0 {
                let cause = probe.stderr.quote(QUOTE_BYTES);
                let message = format!("the worker's container engine does not answer: {}", cause.trim());
                return Err(crate::faults::of_machine(
                    self.ctx,
                    TaskError::new("IMAGE_UNAVAILABLE", message),
                ));
            }
            let message = format!(
                "the image {image} could not be pulled: {}. Check its name, and whether the worker's user is \
                 logged in to its registry",
                pulled.stderr.quote(QUOTE_BYTES).trim()
            );
            return Err(TaskError::new("IMAGE_UNAVAILABLE", message));
        }
        self.inspect(&inspect).await
    }

    async fn pull(&self, source: &str) -> Result<Finished, TaskError> {
        self.call_within(&["pull", "--quiet", "--", source], b"", PULL_WITHIN).await
    }

    pub(super) async fn create_network(&mut self) -> Result<(), TaskError> {
        let mut command = self.command(&["network", "create"]);
        command.args(self.labels()).arg(self.name("network"));
        self.change(command, "", "create a network for the containers").await
    }

    pub(super) async fn create(&mut self, mut container: NewContainer<'_>) -> Result<(), TaskError> {
        if self.is_confined {
            confine(&mut container.options, &mut container.env);
        }
        let mut environment = Environment::new(container.env.clone(), |name, value| {
            self.engine.is_podman && self.may_be_secret(name, value)
        })?;
        if self.is_confined && !self.engine.is_podman {
            container.options.extend(environment.override_proxies(&container.env));
        }
        for (name, value) in &environment.secrets {
            let secret = Box::pin(self.create_secret(value)).await?;
            container.options.push(format!("--secret={secret},type=env,target={name}"));
        }
        let argv = environment.wrap(container.argv);
        let mut command = self.command(&["create", "--pull=never", "--env-file=/dev/stdin"]);
        command.arg(format!("--name={}", container.name)).args(self.labels()).args(container.options);
        // By default, podman copies the worker's proxy variables, which may contain passwords.
        command.args(self.engine.is_podman.then_some("--http-proxy=false"));
        for (carrier, value) in environment.carriers() {
            command.arg(format!("--env={carrier}")).env(carrier, value);
        }
        command.args(argv.first().map(|program| format!("--entrypoint={program}")));
        command.args(["--", container.image]).args(argv.iter().skip(1));
        self.change(command, &environment.file, &format!("create a container of {}", container.image)).await
    }

    /// An earlier step can export a secret that this attempt does not know, but not under a name with `ORC_`.
    fn may_be_secret(&self, name: &str, value: &str) -> bool {
        !name.starts_with("ORC_") || name == "ORC_TOKEN" || self.has_secret(value)
    }

    pub(super) fn has_secret(&self, text: &str) -> bool {
        let masks = Masks::in_memory(self.ctx).values().clone();
        let secrets = self.ctx.secrets().into_iter().flat_map(TaskSecrets::iter).map(|(_, secret)| secret);
        secrets.chain(masks.iter().map(String::as_str)).any(|secret| text.contains(secret))
    }

    /// Podman's database keeps traces of a removed container's variables, but its store of secrets does not.
    async fn create_secret(&mut self, value: &str) -> Result<String, TaskError> {
        self.secret_count += 1;
        let name = self.name(&format!("{}{}", self.secret_count, self.engine.secret_suffix()));
        let command = self.command(&["secret", "create", &name, "-"]);
        self.change(command, value, "store a variable of a container").await?;
        Ok(name)
    }

    pub(super) async fn start(&mut self, name: &str, what: &str) -> Result<(), TaskError> {
        self.change(self.command(&["start", name]), "", &format!("start {what}")).await
    }

    /// Podman's first container on a network starts daemons that all networks share. If they descended from the
    /// client that runs a script, they would be killed at its end.
    pub(super) async fn initialize(&mut self, name: &str) -> Result<(), TaskError> {
        self.change(self.command(&["init", name]), "", "prepare the script's container").await
    }

    /// Reads a file in a container's `/etc`. A missing file is empty. A link or a large file gives `None`.
    pub(super) async fn read_etc(&self, container: &str, file: &str) -> Option<String> {
        let copied = self.call(&["cp", &format!("{container}:/etc/{file}"), "-"], "").await.ok()?;
        if copied.exit_code() != 0 {
            let error = copied.stderr.text().to_lowercase();
            return ["could not find", "no such"].iter().any(|words| error.contains(words)).then(String::new);
        }
        let (bytes, mut text) = (copied.stdout.bytes()?, String::new());
        let mut archive = tar::Archive::new(bytes.as_slice());
        let mut entry = archive.entries().ok()?.next()?.ok()?;
        (entry.header().entry_type().is_file() && entry.read_to_string(&mut text).is_ok()).then_some(text)
    }

    /// Writes files to a container's `/etc`. Most scripts work without them, so a failure is only a warning.
    pub(super) async fn write_etc(&self, container: &str, files: &[(&str, String)]) {
        if let Err(error) = self.write_files(&format!("{container}:/etc"), files, 0o644).await {
            self.ctx.log(format!("Warning: /etc was not prepared for the script's user: {}", error.message));
        }
    }

    /// `target` has the form `CONTAINER:FOLDER`.
    pub(super) async fn write_files(
        &self,
        target: &str,
        files: &[(&str, impl AsRef<[u8]>)],
        mode: u32,
    ) -> Result<(), TaskError> {
        // Podman would leave a temporary file behind for each archive on its input.
        if self.engine.is_podman {
            let folder = Folder::new()?;
            for (name, content) in files {
                let path = folder.path().join(name);
                fs::write(&path, content).map_err(no_folder)?;
                fs::set_permissions(&path, Permissions::from_mode(mode)).map_err(no_folder)?;
                Box::pin(self.copy(&path.to_string_lossy(), b"", target)).await?;
            }
            return Ok(());
        }
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_mode(mode);
            header.set_size(content.as_ref().len() as u64);
            archive.append_data(&mut header, name, content.as_ref()).expect("the names are plain");
        }
        let archive = archive.into_inner().expect("writing to memory succeeds");
        Box::pin(self.copy("-", &archive, target)).await
    }

    async fn copy(&self, source: &str, input: &[u8], target: &str) -> Result<(), TaskError> {
        let copied = self.call_within(&["cp", source, target], input, CALL_WITHIN).await?;
        if copied.exit_code() != 0 {
            return Err(self.failed("copy a file into the container", &copied.quote(QUOTE_BYTES)));
        }
        Ok(())
    }

    /// The `State` object of a container.
    pub(super) async fn state(&self, name: &str) -> Result<Value, TaskError> {
        self.inspect(&["container", "inspect", "--format={{json .State}}", name]).await
    }

    /// Removes everything. A failure fails the attempt, because a remaining container can still change files.
    pub(super) async fn remove(self, earlier: Option<&TaskError>) -> Result<(), TaskError> {
        if self.cleanup.run().await {
            for (modes, _) in self.modes {
                modes.restore().await;
            }
            return Ok(());
        }
        let message = format!(
            "{} did not remove the containers {}. Check the engine. The worker tries again at its next start",
            self.engine.program,
            self.folder.name() + "_*"
        );
        Err(crate::faults::of_cleanup(self.ctx, earlier, TaskError::new(CONTAINER_FAILED, message)))
    }

    pub(super) async fn inspect(&self, arguments: &[&str]) -> Result<Value, TaskError> {
        let finished = self.call(arguments, "").await?;
        // The author of an image chooses the names of its labels.
        json_text::parse(finished.stdout.untrimmed(usize::MAX).as_bytes())
            .map_err(|_| self.failed("inspect an image or container", &finished.stderr.quote(QUOTE_BYTES)))
    }

    /// Makes a call that may be interrupted at any time.
    pub(super) async fn call(&self, arguments: &[&str], input: &str) -> Result<Finished, TaskError> {
        self.call_within(arguments, input.as_bytes(), CALL_WITHIN).await
    }

    async fn call_within(
        &self,
        arguments: &[&str],
        input: &[u8],
        limit: Duration,
    ) -> Result<Finished, TaskError> {
        let call = async {
            let mut child = self.command(arguments).kill_on_drop(true).spawn()?;
            timeout(limit, process::capture(&mut child, input, self.ctx)).await?
        };
        call.await.map_err(|error| self.failed(&format!("run `{}`", arguments[0]), &error.to_string()))
    }

    /// Makes a call that creates or starts something. The client continues if the future is dropped. Killing
    /// it would not stop the engine, and the cleanup could no longer tell when the engine has finished.
    async fn change(&mut self, mut command: Command, input: &str, goal: &str) -> Result<(), TaskError> {
        let call = async {
            let mut child = command.spawn()?;
            self.cleanup.set_client(child.id()).await;
            let finished =
                timeout(CALL_WITHIN, process::capture(&mut child, input.as_bytes(), self.ctx)).await;
            child.start_kill().ok();
            self.cleanup.set_client(None).await;
            finished?
        };
        match call.await {
            Ok(finished) if finished.exit_code() == 0 => {
                // The engine warns here, for example, that it cannot enforce a limit.
                finished.stderr.text().lines().for_each(|line| self.ctx.log(line));
                Ok(())
            }
            Ok(finished) => Err(self.failed(goal, &finished.stderr.quote(QUOTE_BYTES))),
            Err(error) => Err(self.failed(goal, &error.to_string())),
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.engine.program);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.process_group(0);
        command
    }

    fn labels(&self) -> [String; 3] {
        [
            format!("--label={}", self.engine.scope),
            format!("--label=orc.attempt={}", self.folder.name()),
            format!("--label=orc.task={}", self.ctx.task_id()),
        ]
    }

    pub(super) fn failed(&self, goal: &str, reason: &str) -> TaskError {
        TaskError::new(
            CONTAINER_FAILED,
            format!("{} could not {goal}: {}", self.engine.program, reason.trim()),
        )
    }
}

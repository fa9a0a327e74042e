//! Stands in for a kubelet and a bridge. Each container is a set of namespaces with a static shell and no C library.

use std::path::PathBuf;
use std::process::Stdio;

use orc_client::TaskHandler;
use orc_internal::pod::{self as layout, Mount, PlannedService};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

use super::*;

pub(super) const SCRIPTS: &str = "script-1";
pub(super) const SERVICE: &str = "service-1";
const WAIT_MAX: Duration = Duration::from_secs(60);

pub(super) struct Kubelet {
    pub(super) pod: Pod,
    pub(super) workdir: Workdir,
    pub(super) volume: tempfile::TempDir,
    /// The faults of the next report. With null, the cluster answers with an error.
    faults: Arc<Mutex<Value>>,
}

impl Kubelet {
    /// The pod has the default image, and the service `db` unless `service` is null. No container runs yet.
    pub(super) async fn new(service: Value) -> Self {
        Self::with_image(json!({ "image": "busybox" }), service).await
    }

    pub(super) async fn with_image(image: Value, service: Value) -> Self {
        let default_container: Container = serde_json::from_value(image).unwrap();
        let mut plan = Plan { claim: "claim-1".to_owned(), ..Plan::default() };
        plan.containers.insert(SCRIPTS.to_owned(), default_container.clone());
        plan.default_container = default_container;
        plan.env.push(("OF_POOL".to_owned(), "pool".to_owned()));
        plan.filled_variables.push("POD_IP".to_owned());
        plan.omitted_services.insert("late".to_owned(), "it reads steps.build".to_owned());
        if let Ok(service) = serde_json::from_value::<orc_client::wire::container::Service>(service) {
            for need in &service.needs {
                let (container, service) =
                    (need.clone(), serde_json::from_value(json!({ "image": need })).unwrap());
                plan.services.insert(need.clone(), PlannedService { container, service });
            }
            plan.services.insert("db".to_owned(), PlannedService { container: SERVICE.to_owned(), service });
        }
        let (volume, faults) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(Value::Null)));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(serve_reports(listener, Arc::clone(&faults)));
        let client = Client::builder().nodes([address]).without_token().build().unwrap();
        Pod::prepare(volume.path(), &plan).unwrap();
        let (pod, workdir) = Pod::open(volume.path(), plan, client).await.unwrap();
        Self { pod, workdir: workdir.with_min_free(0), volume, faults }
    }

    pub(super) fn report(&self, container: &str, kind: &str, exits: u32) {
        *self.faults.lock().unwrap() =
            json!({ container: { "kind": kind, "message": "details", "exits": exits } });
    }

    pub(super) fn path(&self, folder: Mount, name: &str) -> PathBuf {
        self.pod.volume().path(folder).join(name)
    }

    /// Starts the container of scripts. Dropping the result kills it.
    pub(super) fn start(&self) -> Child {
        self.start_with("1")
    }

    pub(super) fn start_with(&self, version: &str) -> Child {
        self.start_launcher(SCRIPTS, version)
    }

    /// Starts a puller, and starts it again when the worker has ended it.
    pub(super) async fn restart_puller(&self, name: &str) -> Child {
        assert!(!within(self.start_launcher(name, "1").wait()).await.unwrap().success());
        self.start_launcher(name, "2")
    }

    pub(super) fn start_launcher(&self, name: &str, version: &str) -> Child {
        let mut command = self.container();
        for shared in layout::SHARED {
            command.arg("--bind").arg(self.path(shared, "")).arg(shared.target);
        }
        command.arg("--ro-bind").arg(self.path(layout::SOCKETS, name)).arg(layout::SOCKETS.target);
        command.args(["--setenv", "VERSION", version, "--setenv", "HOSTNAME", &crate::random_name()]);
        command.args(["--setenv", "POD_IP", &crate::random_name()]);
        command.args(["--unshare-net", "/run/orc/bin/launcher", "serve", "/run/orc/socket/worker"]);
        command.spawn().expect("bubblewrap is installed")
    }

    /// Runs a hook or a probe in the service's container.
    pub(super) async fn in_service(&self, argv: &[&str], ready: &str) -> bool {
        within(self.begin_in_service(argv, ready).wait()).await.unwrap().success()
    }

    pub(super) fn begin_in_service(&self, argv: &[&str], ready: &str) -> Child {
        let mut command = self.container();
        command.arg("--ro-bind").arg(self.path(layout::SOCKETS, SERVICE)).arg(layout::SOCKETS.target);
        command.arg("--bind").arg(self.path(layout::MARKS, SERVICE)).arg(layout::MARKS.target);
        command.args(["--setenv", layout::READY_VARIABLE, ready]).args(argv);
        command.spawn().expect("bubblewrap is installed")
    }

    pub(super) async fn start_service(&self) {
        assert!(self.in_service(&["/run/orc/bin/launcher", "mark", layout::MARKS.target], "").await);
    }

    pub(super) async fn probe(&self, ready: &str) -> bool {
        self.in_service(&layout::ready_command(layout::MARKS.target).each_ref().map(String::as_str), ready)
            .await
    }

    fn container(&self) -> Command {
        let mut command = Command::new("bwrap");
        command.args([
            "--unshare-pid",
            "--as-pid-1",
            "--die-with-parent",
            "--proc",
            "/proc",
            "--dev",
            "/dev",
        ]);
        command.args(["--clearenv", "--setenv", "PATH", "/bin", "--ro-bind", "/bin/busybox", "/bin/busybox"]);
        for tool in ["sh", "cat", "ln", "rm", "sleep", "setsid", "head", "ps", "mkfifo", "touch"] {
            command.args(["--symlink", "busybox", &format!("/bin/{tool}")]);
        }
        command.arg("--ro-bind").arg(self.path(layout::PROGRAMS, "")).arg(layout::PROGRAMS.target);
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// Begins an attempt of `run`, as the worker does.
    pub(super) fn begin(&self, ctx: &TaskCtx, payload: Value) -> JoinHandle<Result<Value, TaskError>> {
        let handler =
            crate::faults::guarded(&self.workdir, crate::run::Scripts { workdir: self.workdir.clone() });
        let attempt = TaskHandler::run(&*handler, ctx.clone(), orc_api::raw(&payload).unwrap());
        tokio::spawn(async { attempt.await.map(|output| serde_json::from_str(output.get()).unwrap()) })
    }

    pub(super) async fn run(&self, payload: Value) -> Result<Value, TaskError> {
        let (ctx, _stop) = context();
        within(self.begin(&ctx, payload)).await.unwrap()
    }
}

pub(super) fn can_start_containers() -> bool {
    let mut trial = std::process::Command::new("bwrap");
    trial.args(["--unshare-pid", "--unshare-net", "--proc", "/proc"]);
    trial.args(["--ro-bind", "/bin/busybox", "/bin/busybox", "/bin/busybox", "true"]);
    let works = trial.output().is_ok_and(|output| output.status.success());
    needs::met(works, "bubblewrap, user namespaces and a static /bin/busybox")
}

/// Signals the first process of a container.
pub(super) fn signal(container: &Child, signal: Signal) {
    let id = container.id().unwrap();
    let first = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap();
    kill_process(Pid::from_raw(first.trim().parse().unwrap()).unwrap(), signal).unwrap();
}

pub(super) async fn within<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_MAX, work).await.expect("the wait has a limit")
}

pub(super) async fn logged(ctx: &TaskCtx, text: &str) {
    within(async {
        while !ctx.logged().iter().any(|line| line.text.contains(text)) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

async fn serve_reports(listener: TcpListener, faults: Arc<Mutex<Value>>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n")
            && stream.read_buf(&mut request).await.is_ok_and(|count| count > 0)
        {}
        let faults = faults.lock().unwrap().clone();
        let status = if faults.is_null() { "404 Not Found" } else { "200 OK" };
        let body = json!({ "id": "claim-1", "report": { "state": "live", "faults": faults } });
        let answer =
            format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-type: application/json\r\n\r\n{body}");
        stream.write_all(answer.as_bytes()).await.ok();
    }
}

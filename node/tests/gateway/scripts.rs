//! Tests the built-in actions with a real worker: outputs, logs, processes and the environment of the worker.

use std::{fs, path::Path, process::Stdio};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
};

use crate::{
    driver::{ended, start_run},
    examples::Fixture,
    node::until,
};

async fn fixture() -> Fixture {
    let mut fixture = Fixture::new().await;
    fixture.worker("scripts", &["--allow", "run", "--slots", "2"]).await;
    fixture
}

/// Runs a workflow until it ends. Returns the run's id and the run itself.
async fn run(fixture: &Fixture, definition: &Value) -> (String, Value) {
    let run = start_run(&fixture.client, definition).await;
    let view = ended(&fixture.client, &run).await;
    (run, view)
}

#[tokio::test]
async fn a_script_stops_at_the_first_failure_and_its_outputs_can_be_used_to_clean_up() {
    let fixture = fixture().await;
    let rent = "echo server=s1 >> $ORC_OUTPUT\necho renting\nfalse\necho went on >&2";
    let definition = json!({
        "name": "rent",
        "steps": [{"id": "rent", "run": rent, "retry": 1}],
        "finally": [{
            "id": "give_back",
            "env": {"SERVER": "${{ steps.rent.outputs.server }}", "CODE": "${{ steps.rent.outputs.exitCode }}"},
            "run": "echo \"gave back $SERVER after $CODE\"",
        }],
    });
    let (run, view) = run(&fixture, &definition).await;
    assert_eq!(view["status"], "failed");
    let left = json!({"server": "s1", "exitCode": 1, "stdout": "renting\n", "stderr": ""});
    assert_eq!(view["steps"][0]["output"], left, "{view}");
    let logs = fixture.client.read(&format!("/runs/{run}/logs")).await.text;
    assert!(logs.contains("gave back s1 after 1") && !logs.contains("went on"), "{logs}");
}

#[tokio::test]
async fn every_line_of_a_fast_script_is_in_the_log() {
    let fixture = fixture().await;
    let definition = json!({"name": "talk", "steps": [{"id": "talk", "run": "seq 60000"}]});
    let (run, view) = run(&fixture, &definition).await;
    assert_eq!(view["status"], "completed", "{view}");
    let (mut lines, mut from) = (Vec::new(), String::new());
    loop {
        let page = fixture.client.read(&format!("/runs/{run}/logs?limit=5000{from}")).await.ok(200);
        let items = page["items"].as_array().expect("lines");
        lines.extend(items.iter().map(|line| line["text"].as_str().expect("a text").to_owned()));
        if page["more"] == json!(false) {
            break;
        }
        from = format!("&from={}", page["next"].as_str().expect("a cursor"));
    }
    let expected: Vec<String> = (1..=60_000).map(|number: u32| number.to_string()).collect();
    assert!(lines == expected, "{} lines, the first {:?}", lines.len(), lines.first());
}

#[tokio::test]
async fn a_secret_is_hidden_however_a_script_prints_it() {
    let fixture = fixture().await;
    let script = "import base64, json, os, urllib.parse\n\
        password = os.environ['PASSWORD']\n\
        print('plain', password, json.dumps({'password': password}), urllib.parse.quote(password))\n\
        print(base64.b64encode(('user:' + password).encode()).decode())\n\
        json.dump({password: [password + '!']}, open(os.environ['ORC_OUTPUT'], 'w'))\n\
        raise ValueError(password)";
    let definition = json!({
        "name": "leak",
        "secrets": ["DB_PASSWORD"],
        "steps": [{
            "id": "leak", "shell": "python3", "run": script, "retry": 1,
            "env": {"PASSWORD": "${{ secrets.DB_PASSWORD }}"},
        }],
    });
    let (run, view) = run(&fixture, &definition).await;
    let logs = fixture.client.read(&format!("/runs/{run}/logs")).await.text;
    assert_eq!(view["steps"][0]["output"]["***"], json!(["***!"]), "{view}");
    assert!(logs.contains(r#"plain *** {\"password\": \"***\"} ***"#), "{logs}");
    assert!(logs.contains("dXNlcjp***"), "the base64 form is redacted, too: {logs}");
    for text in [&logs, &view.to_string()] {
        assert!(!text.contains("apple7"), "{text}");
    }
}

#[tokio::test]
async fn a_script_can_call_orc() {
    let fixture = fixture().await;
    let binary = env!("CARGO_BIN_EXE_orc");
    let script = format!("{binary} --addr {} state set last.release v7", fixture.client.base);
    let definition = json!({"name": "note", "steps": [{"id": "note", "run": script, "retry": 1}]});
    let (_, view) = run(&fixture, &definition).await;
    assert_eq!(view["status"], "completed", "{view}");
    assert_eq!(fixture.client.read("/state/keys/last.release").await.ok(200)["value"], "v7");
}

/// Builds the command that starts a worker through the program `launcher`, in a new process group.
fn worker(fixture: &Fixture, launcher: &[&str]) -> Command {
    let mut command = Command::new(launcher[0]);
    command.args(&launcher[1..]).arg(env!("CARGO_BIN_EXE_orc"));
    command.args(["worker", "--quiet", "--allow", "run,http", "--addr", &fixture.client.base]);
    command.env("XDG_STATE_HOME", fixture.path("state"));
    command.stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    command
}

fn pid(id: Option<u32>) -> Pid {
    id.and_then(|id| Pid::from_raw(id.cast_signed())).expect("a process id")
}

#[tokio::test]
async fn a_killed_worker_leaves_no_process_and_no_folder() {
    let (fixture, folder) = (Fixture::new().await, tempfile::tempdir().expect("a folder"));
    let worker = worker(&fixture, &["env"]).env("TMPDIR", folder.path()).spawn().expect("starts");
    // Each child can be found in only one way: by its group, by its environment, or by its parent.
    let script = r#"child="echo \$\$ >> $TMPDIR/pids; exec sleep 120"
        (env -i sh -c "$child" &)
        (setsid sh -c "$child" &)
        setsid env -i sh -c "$child" &
        echo started
        exec sh -c "$child""#;
    let run = start_run(&fixture.client, &json!({"name": "stay", "steps": [{"run": script}]})).await;
    let pids = until(|| async {
        let logs = fixture.client.read(&format!("/runs/{run}/logs")).await.text;
        let pids = fs::read_to_string(folder.path().join("pids")).ok()?;
        (logs.contains("started") && pids.lines().count() == 4).then_some(pids)
    })
    .await;
    kill_process_group(pid(worker.id()), Signal::KILL).expect("the worker runs");
    let is_alive =
        |pid| fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    until(|| async { (!pids.lines().any(is_alive)).then_some(()) }).await;
    until(|| async { (fs::read_dir(folder.path()).ok()?.count() == 1).then_some(()) }).await;
}

#[tokio::test]
async fn a_worker_as_pid_1_leaves_no_zombies() {
    let unshare = ["unshare", "--map-root-user", "--pid", "--kill-child", "--mount-proc"];
    let probe = Command::new(unshare[0]).args(&unshare[1..]).arg("true").status().await;
    if !crate::needs::met(probe.is_ok_and(|status| status.success()), "PID namespaces") {
        return;
    }
    let fixture = Fixture::new().await;
    let mut launcher = worker(&fixture, &unshare).spawn().expect("starts");
    let script = "orphan=$(sleep 0.1 & echo $!); while [ -e /proc/$orphan ]; do sleep 0.02; done";
    let (_, view) = run(&fixture, &json!({"name": "orphan", "steps": [{"run": script}]})).await;
    assert_eq!(view["status"], "completed", "{view}");
    let parent = format!("PPid:\t{}\n", launcher.id().expect("it runs"));
    let first = fs::read_dir("/proc").expect("processes").flatten().find_map(|entry| {
        fs::read_to_string(entry.path().join("status")).ok().filter(|status| status.contains(&parent))?;
        entry.file_name().to_str()?.parse().ok()
    });
    kill_process(pid(first), Signal::TERM).expect("the worker runs");
    assert!(launcher.wait().await.expect("it ends").success());
}

/// A web server that echoes the target of each request. It prints its HTTP and HTTPS ports.
const WEB_SERVER: &str = "
import http.server, ssl, threading
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header('content-length', len(self.path))
        self.end_headers()
        self.wfile.write(self.path.encode())
plain, secure = (http.server.HTTPServer(('127.0.0.1', 0), Handler) for _ in range(2))
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain('cert.pem', 'key.pem')
secure.socket = context.wrap_socket(secure.socket, server_side=True)
print(plain.server_port, secure.server_port, flush=True)
threading.Thread(target=plain.serve_forever).start()
secure.serve_forever()";

async fn make_certificate(folder: &Path) {
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem \
        -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    let made = Command::new("openssl").args(arguments.split(' ')).current_dir(folder).output().await;
    assert!(made.expect("openssl is installed").status.success());
}

#[tokio::test]
async fn http_steps_use_the_workers_certificates_and_proxy() {
    let (fixture, folder) = (Fixture::new().await, tempfile::tempdir().expect("a folder"));
    make_certificate(folder.path()).await;
    let mut server = Command::new("python3");
    server.args(["-c", WEB_SERVER]).current_dir(&folder).stdout(Stdio::piped()).kill_on_drop(true);
    let mut server = server.spawn().expect("Python is installed");
    let mut ports = String::new();
    BufReader::new(server.stdout.as_mut().expect("a pipe")).read_line(&mut ports).await.expect("a line");
    let (plain, secure) = ports.trim().split_once(' ').expect("two ports");
    let proxy = format!("HTTP_PROXY=http://127.0.0.1:{plain}");
    let _workers =
        [("trusting", "ORC_CA=cert.pem"), ("bare", "ORC_PROXY_PLAIN_HTTP=1")].map(|(kind, variable)| {
            let mut command =
                worker(&fixture, &["env", "-i", "SSL_CERT_FILE=none", "SSL_CERT_DIR=none", &proxy, variable]);
            command.args(["--label", &format!("kind={kind}")]).current_dir(&folder).spawn().expect("starts")
        });
    // A request through a proxy has the full URL as its target. `0.0.0.0` can be proxied, because it does not
    // count as loopback.
    let proxied = format!("http://0.0.0.0:{plain}/a");
    for (kind, url, expected) in [
        ("trusting", format!("https://127.0.0.1:{secure}/a"), "/a"),
        ("trusting", format!("https://localhost:{secure}/a"), "CERTIFICATE_REJECTED"),
        ("bare", format!("https://127.0.0.1:{secure}/a"), "CERTIFICATE_REJECTED"),
        ("bare", format!("http://127.0.0.1:{plain}/a"), "/a"),
        ("trusting", proxied.clone(), "/a"),
        ("bare", proxied.clone(), &proxied),
    ] {
        let definition = json!({"name": "call", "steps": [{"http": url, "labels": {"kind": kind}}]});
        let step = &run(&fixture, &definition).await.1["steps"][0];
        let outcome = step["output"]["body"].as_str().or(step["error"]["code"].as_str());
        assert_eq!(outcome, Some(expected), "{kind} {url}: {step}");
    }
}

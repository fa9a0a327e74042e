//! HTTP and HTTPS on one port, and the renewal of an operator's own certificate.

use std::{cell::Cell, fs, io::Write, process::Command, time::Duration};

use orc_runtime::tls::ClusterKey;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};

use super::{
    authority::{Authority, serve_files},
    support::{Secured, http_client, refused_start},
};
use crate::node::{self, Answer, Node, NodeClient, WAIT_TIMEOUT, until};

async fn is_served(url: &str, ca: &str) -> bool {
    let client = http_client(url.to_owned(), Some(ca), None);
    client.request(reqwest::Method::GET, "/healthz").send().await.is_ok_and(|answer| answer.status() == 200)
}

async fn wait_for_check(node: &NodeClient, status: &str, message: &str) {
    until(|| async {
        let report = node.read("/status").await.ok(200);
        let check = report["health"]["checks"].as_array()?.iter().find(|check| check["name"] == "tls")?;
        (check["status"] == status && check["message"].as_str()?.contains(message)).then_some(())
    })
    .await;
}

async fn certificate_end(node: &NodeClient) -> u64 {
    let metrics = Answer::of(node.get("/metrics").await).await.text;
    let value = metrics.lines().find_map(|line| line.strip_prefix("orc_tls_ends_seconds{source=\"file\"} "));
    value.expect("the metric").parse().expect("a number")
}

#[tokio::test]
async fn slowly_written_and_invalid_files_fail_no_call() {
    let (folder, old, new) =
        (tempfile::tempdir().expect("a folder"), Authority::new("old"), Authority::new("new"));
    let stem = folder.path().join("node");
    old.issue("127.0.0.1", [-1, 10]).write(&stem);
    let mut command = node::server(1, Some(&stem));
    serve_files(command.args(["--bootstrap", "--set=cluster.healthCheckInterval=1s"]), &stem);
    let node = node::start(command).await;
    let (api, url, is_done) = (node.client(), format!("https://{}", node.address), Cell::new(false));
    let load = async {
        while !is_done.get() {
            assert!(is_served(&url, &format!("{}{}", old.root, new.root)).await, "a new connection failed");
            sleep(Duration::from_millis(5)).await;
        }
    };
    let renewal = async {
        let first_end = certificate_end(&api).await;
        new.issue("127.0.0.1", [1, 30]).write(&stem);
        wait_for_check(&api, "unhealthy", "not valid yet").await;
        let next = new.issue("127.0.0.1", [-1, 30]);
        fs::write(stem.with_extension("key"), &next.key).expect("a file");
        let mut file = fs::File::create(stem.with_extension("crt")).expect("a file");
        for line in next.chain.lines() {
            writeln!(file, "{line}").expect("a line");
            sleep(Duration::from_millis(100)).await;
        }
        wait_for_check(&api, "ok", "719 more hours").await;
        assert!(is_served(&url, &new.root).await && certificate_end(&api).await > first_end);
        is_done.set(true);
    };
    tokio::join!(load, renewal);
}

#[tokio::test]
async fn own_certificates_from_windows_are_served_and_no_other_authority_is_exported() {
    let (folder, authority) = (tempfile::tempdir().expect("a folder"), Authority::new("own"));
    let stem = folder.path().join("node");
    let issued = authority.issue("127.0.0.1", [-1, 1]);
    for (extension, pem) in [("crt", &issued.chain), ("key", &issued.key)] {
        let saved = format!("\u{feff}{}", pem.replace('\n', "\r\n"));
        fs::write(stem.with_extension(extension), saved).expect("a file");
    }
    let mut command = node::server(1, Some(&stem));
    serve_files(command.args(["--bootstrap", "--access", "on"]), &stem);
    let node = node::start(command).await;
    assert!(is_served(&format!("https://{}", node.address), &authority.root).await);

    let mut create = tokio::process::Command::new(env!("CARGO_BIN_EXE_orc"));
    create.arg("--local").arg(&stem).args(["token", "create", "ann", "--role", "viewer", "--export"]);
    let exports = String::from_utf8(create.output().await.expect("the binary starts").stdout).expect("UTF-8");
    assert!(exports.contains("ORC_TOKEN=") && !exports.contains("ORC_CA"));
}

#[tokio::test]
async fn a_node_does_not_start_with_unusable_certificate_files() {
    let (folder, authority) = (tempfile::tempdir().expect("a folder"), Authority::new("own"));
    let stem = folder.path().join("node");
    let start = || {
        let mut command = node::server(1, Some(&stem));
        serve_files(command.arg("--bootstrap"), &stem);
        refused_start(command)
    };
    let (code, error) = start().await;
    assert!(code == Some(78) && error.contains("node.crt"), "{code:?} {error}");
    authority.issue("127.0.0.1", [-1, 1]).write(&stem);
    fs::write(stem.with_extension("key"), authority.issue("127.0.0.1", [-1, 1]).key).expect("a file");
    let (code, error) = start().await;
    assert!(code == Some(78) && error.contains("belongs to another certificate"), "{code:?} {error}");
}

#[tokio::test]
async fn a_joining_node_answers_probes_with_and_without_tls() {
    let (folder, key) = (tempfile::tempdir().expect("a folder"), ClusterKey::generate());
    key.create(&folder.path().join("cluster.pem")).expect("a file");
    let silent_member = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = format!("127.0.0.1:{}", crate::ports::free_ports(1).expect("a free port")[0]);
    let mut command = node::server_at(&address, 2, Some(folder.path()));
    command.arg("--join").arg(silent_member.local_addr().expect("an address").to_string());
    let node = Node { address, child: command.spawn().expect("the binary starts"), _stdin: None };
    for url in ["https", "http"].map(|scheme| format!("{scheme}://{}", node.address)) {
        until(|| async { is_served(&url, key.authority_pem()).await.then_some(()) }).await;
        assert_eq!(http_client(url, Some(key.authority_pem()), None).read("/runs").await.status, 503);
    }
}

#[tokio::test]
async fn a_stalled_handshake_is_closed_after_the_header_timeout() {
    let cluster = Secured::start_with(1, |command| {
        command.arg("--set=limits.header-timeout=2s");
    })
    .await;
    let stall = async |sent: &[u8]| {
        let mut stream = TcpStream::connect(&cluster.nodes[0].address).await.expect("the node listens");
        stream.write_all(sent).await.expect("the node reads");
        let read =
            timeout(WAIT_TIMEOUT, stream.read(&mut [0])).await.expect("the node closes the connection");
        assert_eq!(read.unwrap_or(0), 0);
    };
    tokio::join!(stall(b""), stall(b"\x16\x03"));
}

/// Runs in a private network namespace, where a second address stands for another machine.
const OTHER_MACHINE: &str = r#"
ip link set lo up && ip address add 10.0.0.1 dev lo && ip address add 10.0.0.2 dev lo
"$0" server --node-id 1 --data-dir . --listen 10.0.0.1:7420 --bootstrap --access on --set disk.low-percent=0 \
  --set disk.full-percent=0 --set disk.low-bytes=0 --set tls.names=orc.test >&2 &
trap "kill $!; wait" EXIT
for _ in $(seq 300); do "$0" --local . healthcheck && break; sleep 0.1; done
eval "$("$0" --local . token create ann --role viewer --export)"
echo "$ORC_CA" >ca.pem
echo "authorization: Bearer $ORC_TOKEN" >header
call() {
  curl -s --noproxy '*' --cacert ca.pem -H @header --resolve orc.test:7420:10.0.0.1 -o /dev/null \
    -w '%{http_code} ' --interface "$@" || true
}
call 10.0.0.1 http://10.0.0.1:7420/api/v1/runs
call 10.0.0.2 http://10.0.0.1:7420/api/v1/runs -H 'x-forwarded-for: 127.0.0.1'
call 10.0.0.2 http://10.0.0.1:7420/readyz
call 10.0.0.2 https://10.0.0.1:7420/api/v1/runs
call 10.0.0.2 https://orc.test:7420/api/v1/runs
"#;

#[test]
fn other_machines_need_tls_unless_a_proxy_terminates_it() {
    let probe = Command::new("unshare").args(["-rn", "ip", "link"]).output();
    if !crate::needs::met(probe.is_ok_and(|output| output.status.success()), "`ip` and network namespaces") {
        return;
    }
    for (tls, expected) in [("on", "200 403 200 200 200 "), ("off", "200 200 200 000 000 ")] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut command = Command::new("unshare");
        command.args(["-rn", "sh", "-ec", OTHER_MACHINE, env!("CARGO_BIN_EXE_orc")]).env("ORC_TLS", tls);
        let output = command.current_dir(&folder).output().expect("the script runs");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            expected,
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

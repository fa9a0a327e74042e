//! Real clients connect to nodes with good and bad certificates. Each client must refuse a bad certificate
//! for the right reason.

use std::{fs, path::PathBuf, process::Stdio};

use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
    time::timeout,
};

use super::{
    authority::{Authority, serve_files},
    support::Secured,
};
use crate::{
    chromium::{self, Chromium},
    needs,
    node::{self, Node, NodeClient, WAIT_TIMEOUT, until},
};

const CASES: [&str; 8] =
    ["cluster", "rotated", "own", "expired", "early", "foreign", "wrong-name", "missing"];
const PYTHON: &str = "import ssl, sys, urllib.request
context = ssl.create_default_context(cafile=sys.argv[1])
context.verify_flags |= ssl.VERIFY_X509_STRICT
print(urllib.request.urlopen(sys.argv[2], context=context).read())";
const NODE: &str = "fetch(process.argv[1]).then(answer => answer.text()).then(console.log)";

/// One node for each of [`CASES`]. The first two issue their own certificates.
struct Servers {
    others: Vec<Node>,
    cluster: Secured,
    /// An open cluster whose key has been rotated twice. Clients trust only its first authority.
    rotated: Secured,
    /// The certificate of the operator's authority.
    root: String,
}

impl Servers {
    async fn start() -> Servers {
        let (cluster, own) = (Secured::start(1).await, Authority::new("own"));
        let rotated = Secured::start(1).await;
        let access = rotated.client(&rotated.admin_token).access();
        for _ in 0..2 {
            access.rotate_key().await.expect("a new key");
        }
        access.set_mode(orc_api::AccessMode::Open).await.expect("access is open");
        let certificates = [
            Some(own.issue("127.0.0.1", [-1, 30])),
            Some(own.issue("127.0.0.1", [-30, -1])),
            Some(own.issue("127.0.0.1", [1, 30])),
            Some(Authority::new("foreign").issue("127.0.0.1", [-1, 30])),
            Some(own.issue("other.test", [-1, 30])),
            None,
        ];
        let mut others = Vec::new();
        for (case, certificate) in CASES[2..].iter().zip(certificates) {
            let stem = cluster.folder.path().join(case);
            let mut command = node::server(1, Some(&stem));
            command.arg("--bootstrap");
            if let Some(certificate) = certificate {
                certificate.write(&stem);
                serve_files(&mut command, &stem);
            }
            others.push(node::start(command).await);
        }
        Servers { others, cluster, rotated, root: own.root }
    }

    fn addresses(&self) -> impl Iterator<Item = &str> {
        self.cluster
            .nodes
            .iter()
            .chain(&self.rotated.nodes)
            .chain(&self.others)
            .map(|node| node.address.as_str())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.folder.path().join(name)
    }

    fn save(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), text).expect("a file");
        self.path(name).display().to_string()
    }

    fn ca_file(&self) -> String {
        self.save("ca.pem", &format!("{}{}{}", self.cluster.ca, self.rotated.ca, self.root))
    }
}

/// Returns the error output if the program fails.
async fn failure(command: &mut Command) -> Option<String> {
    let running = command.env("no_proxy", "*").stdin(Stdio::null()).kill_on_drop(true).output();
    let output = timeout(WAIT_TIMEOUT, running).await.expect("the program ends").expect("the program starts");
    (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// The first three cases must succeed, and each other one must fail with its reason.
#[track_caller]
fn check(client: &str, failures: &[Option<String>], reasons: [&str; 5]) {
    assert_eq!(failures[..3], [None, None, None], "{client}");
    for (index, reason) in (3..).zip(reasons) {
        let (case, failure) = (CASES[index], &failures[index]);
        assert!(failure.as_ref().is_some_and(|text| text.contains(reason)), "{client}, {case}: {failure:?}");
    }
}

#[tokio::test]
async fn curl_openssl_python_and_node_accept_only_good_certificates() {
    let servers = Servers::start().await;
    let ca = servers.ca_file();
    for (program, wrong_name) in
        [("curl", "no alternative"), ("openssl", "mismatch"), ("python3", "mismatch"), ("node", "ALTNAME")]
    {
        if !needs::program(program) {
            continue;
        }
        let mut failures = Vec::new();
        for address in servers.addresses() {
            let (mut command, url) = (Command::new(program), format!("https://{address}/healthz"));
            match program {
                "curl" => command.args(["-fsS", "--cacert", &ca, &url]),
                "openssl" => command
                    .args(["s_client", "-verify_return_error", "-x509_strict", "-verify_ip", "127.0.0.1"])
                    .args(["-CAfile", &ca, "-connect", address]),
                "python3" => command.args(["-c", PYTHON, &ca, &url]),
                _ => command.env("NODE_EXTRA_CA_CERTS", &ca).args(["-e", NODE, &url]),
            };
            failures.push(failure(&mut command).await);
        }
        check(program, &failures, ["has expired", "not yet valid", "local issuer", wrong_name, "SSL"]);
    }
}

#[tokio::test]
async fn the_oldest_accepted_version_is_tls_1_2() {
    let cluster = Secured::start(1).await;
    for (version, is_refused) in [("-tls1_1", Some(true)), ("-tls1_2", None), ("-tls1_3", None)] {
        let mut command = Command::new("openssl");
        command.args([
            "s_client",
            version,
            "-cipher",
            "DEFAULT@SECLEVEL=0",
            "-connect",
            &cluster.nodes[0].address,
        ]);
        let failure = failure(&mut command).await;
        // An alert shows that the node refused the version, and not the client itself.
        assert_eq!(failure.as_ref().map(|text| text.contains("SSL alert number")), is_refused, "{failure:?}");
    }
}

#[tokio::test]
async fn chromium_accepts_only_good_certificates() {
    let Some(program) = chromium::find().filter(|_| needs::program("certutil")) else { return };
    let servers = Servers::start().await;
    let store = servers.path("home/.pki/nssdb");
    fs::create_dir_all(&store).expect("a folder");
    for (name, pem) in
        [("cluster.ca", &servers.cluster.ca), ("rotated.ca", &servers.rotated.ca), ("own.ca", &servers.root)]
    {
        let mut command = Command::new("certutil");
        command.args(["-A", "-t", "C,,", "-n", name, "-i", &servers.save(name, pem), "-d"]).arg(&store);
        assert_eq!(failure(&mut command).await, None);
    }
    let mut command = std::process::Command::new(program);
    command.env("HOME", servers.path("home"));
    let (mut browser, mut failures) = (Chromium::start_with(command).await, Vec::new());
    for address in servers.addresses() {
        failures.push(browser.try_open(&format!("https://{address}/healthz")).await.err());
    }
    check(
        "Chromium",
        &failures,
        ["DATE_INVALID", "DATE_INVALID", "AUTHORITY_INVALID", "NAME_INVALID", "SSL_PROTOCOL"],
    );
}

#[tokio::test]
async fn prometheus_scrapes_with_a_token_and_accepts_only_good_certificates() {
    if !needs::program("prometheus") {
        return;
    }
    let servers = Servers::start().await;
    let token = servers.cluster.token("prometheus", &["metrics"]).await;
    let config = json!({ "scrape_configs": [{
        "job_name": "orc",
        "scheme": "https",
        "scrape_interval": "2s",
        "authorization": { "credentials_file": servers.save("token", &token) },
        "tls_config": { "ca_file": servers.ca_file() },
        "static_configs": [{ "targets": servers.addresses().collect::<Vec<_>>() }],
    }] });
    let mut command = Command::new("prometheus");
    command.args([
        "--web.listen-address=127.0.0.1:0",
        "--config.file",
        &servers.save("config", &config.to_string()),
    ]);
    command.arg("--storage.tsdb.path").arg(servers.path("series"));
    let mut process = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("Prometheus starts");
    let mut log = BufReader::new(process.stderr.take().expect("stderr is piped")).lines();
    let api = loop {
        let line = timeout(WAIT_TIMEOUT, log.next_line())
            .await
            .expect("a line in time")
            .expect("text")
            .expect("Prometheus runs");
        if let Some((_, address)) = line.split_once("address=").filter(|_| line.contains("Listening on")) {
            break NodeClient::at(address).anonymous();
        }
    };
    let failures: Vec<_> = until(|| async {
        let targets = Some(api.read("/targets").await).filter(|answer| answer.status == 200)?.json();
        let outcome = |address| {
            let target = targets["data"]["activeTargets"]
                .as_array()?
                .iter()
                .find(|target| target["labels"]["instance"] == address)?;
            let error = target["lastError"].as_str()?;
            (target["health"] != "unknown" && !error.contains("deadline"))
                .then(|| (target["health"] != "up").then(|| error.to_owned()))
        };
        servers.addresses().map(outcome).collect()
    })
    .await;
    check(
        "Prometheus",
        &failures,
        ["is after", "is before", "unknown authority", "IP SANs", "HTTP response"],
    );
}

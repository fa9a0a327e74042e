//! The store for artifacts and caches on real nodes: copies, repair, limits, cleanup, S3 and the commands.

mod blobs;
mod logs;
mod removal;

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, stream};
use orc_client::{Client, Error, Upload, wire::Artifact};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    driver::{PollingWorker, ended, start_run},
    node::{Answer, Node, NodeClient, coverage, server, start, until},
};

/// A cluster with one running attempt.
struct Fixture {
    nodes: Vec<Node>,
    folder: TempDir,
    client: Client,
    run: String,
    task: Value,
}

/// Starts a node. It has explicit keys, so it never looks for other AWS credentials.
async fn node(folder: &Path, id: u64, arguments: &[&str]) -> Node {
    let mut command = server(id, Some(&folder.join(id.to_string())));
    command
        .env_clear()
        .envs(coverage())
        .env("AWS_ACCESS_KEY_ID", "key")
        .env("AWS_SECRET_ACCESS_KEY", "secret");
    for argument in arguments {
        match argument.strip_prefix("AWS_TIMEOUT=") {
            Some(limit) => command.env("AWS_TIMEOUT", limit),
            None => command.arg(argument),
        };
    }
    start(command).await
}

impl Fixture {
    /// The client prefers the last node, and the worker is connected to the first.
    async fn new(count: u64, settings: &[&str]) -> Fixture {
        let folder = tempfile::tempdir().expect("a folder");
        let mut nodes = vec![node(folder.path(), 1, &[settings, &["--bootstrap"]].concat()).await];
        let api = nodes[0].client();
        let cluster = api.read("/cluster").await.ok(200);
        let peer = cluster["nodes"][0]["peerAddr"].as_str().unwrap_or_else(|| panic!("{cluster}"));
        for id in 2..=count {
            nodes.push(node(folder.path(), id, &[settings, &["--join", peer]].concat()).await);
        }
        until(|| async {
            let voters = api.read("/cluster").await.ok(200)["nodes"]
                .as_array()?
                .iter()
                .filter(|node| node["role"] == "leader" || node["role"] == "follower")
                .count();
            (voters == nodes.len()).then_some(())
        })
        .await;
        let client =
            Client::builder().nodes(nodes.iter().rev().map(|node| &node.address)).build().expect("a client");
        let run =
            start_run(&api, &json!({ "name": "make", "steps": [{ "id": "build", "action": "build" }] }))
                .await;
        let task = PollingWorker::new(&api, "builder", &["build"]).await.take().await;
        // The attempt is lost if its worker stops polling.
        let poll =
            api.request(Method::POST, "/api/v1/components/builder/poll").json(&json!({ "wait": 1000 }));
        tokio::spawn(async move { while poll.try_clone().expect("a plain body").send().await.is_ok() {} });
        Fixture { nodes, folder, client, run, task }
    }

    fn api(&self) -> NodeClient {
        self.nodes[0].client()
    }

    fn task_id(&self) -> &str {
        self.task["taskId"].as_str().expect("an id")
    }

    fn upload(&self, kind: fn(&str, u64, &str) -> Upload, name: &str) -> Upload {
        kind(self.task_id(), self.task["token"].as_u64().expect("a token"), name)
    }

    async fn send(&self, upload: &Upload, content: &Bytes) -> Result<Artifact, Error> {
        self.client.artifacts().upload(upload, || stream::iter([Ok(content.clone())])).await
    }

    async fn put(&self, name: &str, content: &Bytes) -> Artifact {
        self.send(&self.upload(Upload::artifact, name), content).await.expect("the upload succeeds")
    }

    async fn get(&self, file: &Artifact) -> Result<Vec<u8>, Error> {
        let mut content = Vec::new();
        self.client.artifacts().download(&file.reference()).write_to(&mut content).await?;
        Ok(content)
    }

    async fn range(&self, file: &Artifact, range: &str) -> (u16, Bytes) {
        let request = self.api().request(Method::GET, &format!("/api/v1/artifacts/{}/content", file.id));
        let answer = request.header("range", range).send().await.expect("an answer");
        (answer.status().as_u16(), answer.bytes().await.expect("a body"))
    }

    fn files(&self, node: u64) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.folder.path().join(format!("{node}/artifacts")));
        entries.into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    }

    fn copy(&self, node: u64, file: &Artifact) -> PathBuf {
        self.folder.path().join(format!("{node}/artifacts/{}", file.id))
    }

    async fn until_files(&self, node: u64, count: usize) {
        until(|| async { (self.files(node).len() == count).then_some(()) }).await;
    }

    async fn until_on(&self, file: &Artifact, expected: &[u64]) {
        until(|| async {
            let mut nodes = self.client.artifacts().get(&file.id).await.expect("it exists").nodes?;
            nodes.sort_unstable();
            (nodes == expected).then_some(())
        })
        .await;
    }

    async fn delete_run(&self) {
        let api = self.api();
        api.post(&format!("/runs/{}/terminate", self.run), "{}").await;
        ended(&api, &self.run).await;
        assert!(api.call(Method::DELETE, &format!("/runs/{}", self.run), "").await.status < 300);
    }

    async fn try_orc(&self, arguments: &[&str]) -> Output {
        let addresses: Vec<String> = self.nodes.iter().map(|node| node.client().base).collect();
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_orc"));
        command.current_dir(self.folder.path()).args(["--addr", &addresses.join(",")]).args(arguments);
        command.kill_on_drop(true).output().await.expect("the binary starts")
    }

    async fn orc(&self, arguments: &[&str]) -> String {
        let output = self.try_orc(arguments).await;
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

fn random(length: usize) -> Bytes {
    let mut content = vec![0; length];
    fastrand::Rng::with_seed(length as u64).fill(&mut content);
    content.into()
}

fn damage(path: &Path, offset: u64) {
    let file = fs::File::options().write(true).open(path).expect("the copy exists");
    file.write_all_at(b"damage", offset).expect("the copy is writable");
}

#[tokio::test]
async fn transfers_and_copies_survive_a_killed_node() {
    let mut fixture = Fixture::new(3, &["--set=artifacts.repair-after=3s"]).await;
    let (large, small) = (random(9_000_001), random(1 << 20));
    let file = fixture.put("dist", &large).await;
    assert_eq!((1..=3).map(|node| fixture.files(node).len()).sum::<usize>(), 2);
    let store = fixture.client.artifacts();
    let mut download = store.download(&file.reference());
    let mut received = download.next_piece().await.unwrap().unwrap().to_vec();

    // The first attempt of this upload never ends its body.
    let (upload, mut stalls, victim) = (fixture.upload(Upload::artifact, "docs"), 1, fixture.nodes.pop());
    let open =
        || stream::iter([Ok(small.clone())]).chain(stream::pending().take(std::mem::take(&mut stalls)));
    let (second, ()) = tokio::join!(store.upload(&upload, open), async {
        fixture.until_files(3, 2).await;
        drop(victim);
    });
    assert!(fixture.get(&second.unwrap()).await.unwrap() == small);
    download.write_to(&mut received).await.unwrap();
    assert!(received == large);

    fixture.until_on(&file, &[1, 2]).await;
    fixture.delete_run().await;
    fixture.until_files(1, 0).await;
    fixture.until_files(2, 0).await;
    assert_eq!(fixture.get(&file).await.unwrap_err().code(), "NOT_FOUND");
}

#[tokio::test]
async fn a_damaged_copy_is_bypassed_and_repaired() {
    let (fixture, content) = (Fixture::new(3, &[]).await, random(1_000_000));
    let file = fixture.put("dist", &content).await;
    let copies: Vec<PathBuf> = file.nodes.iter().flatten().flat_map(|node| fixture.files(*node)).collect();
    let intact = fs::read(&copies[0]).unwrap();
    damage(&copies[0], 600_000);
    for node in &fixture.nodes {
        let answer = node.client().get(&format!("/api/v1/artifacts/{}/content", file.id)).await;
        assert!(answer.bytes().await.unwrap() == content);
    }
    until(|| async { (fs::read(&copies[0]).ok()? == intact).then_some(()) }).await;

    copies.iter().for_each(|copy| damage(copy, 600_000));
    assert_eq!(fixture.get(&file).await.unwrap_err().code(), "ARTIFACT_LOST");
    assert_eq!(fixture.client.artifacts().get(&file.id).await.unwrap().nodes, Some(Vec::new()));
    let kept = || copies.iter().filter(|copy| copy.with_extension("damaged").exists()).count();
    until(|| async { (kept() == 2).then_some(()) }).await;
    fixture.delete_run().await;
    until(|| async { (kept() == 0).then_some(()) }).await;
}

#[tokio::test]
async fn damaged_copies_are_repaired_without_a_download() {
    let fixture = Fixture::new(2, &["--set=artifacts.verify-interval=1s"]).await;
    let mut files = Vec::new();
    for number in 0..4 {
        files.push(
            fixture.put(&format!("file-{number}"), &random(300_004).slice(number..300_000 + number)).await,
        );
    }
    let copy = |place: usize| fixture.copy(1, &files[place]);
    let read = || [0, 1, 2, 3].map(|place| fs::read(copy(place)).unwrap_or_default());
    let intact = read();
    damage(&copy(0), 290_000);
    fs::write(copy(1), &intact[1][..1_000]).unwrap();
    fs::remove_file(copy(2)).unwrap();
    // The blocks of another file have valid checksums.
    fs::write(copy(3), &intact[0]).unwrap();
    until(|| async { (read() == intact).then_some(()) }).await;
}

#[tokio::test]
async fn a_returning_node_keeps_the_only_intact_copy() {
    let (mut fixture, content) = (Fixture::new(3, &[]).await, random(1_000));
    let file = fixture.put("dist", &content).await;
    let holders = file.nodes.clone().unwrap();
    let spare = (1..=3).find(|node| !holders.contains(node)).unwrap();
    drop(fixture.nodes.remove(spare as usize - 1));
    fs::create_dir_all(fixture.copy(spare, &file).parent().unwrap()).unwrap();
    fs::copy(fixture.copy(holders[0], &file), fixture.copy(spare, &file)).unwrap();
    holders.iter().for_each(|holder| damage(&fixture.copy(*holder, &file), 10));
    fixture.nodes.push(node(fixture.folder.path(), spare, &[]).await);
    let store = fixture.client.artifacts();
    until(|| async { store.get(&file.id).await.unwrap().nodes?.contains(&spare).then_some(()) }).await;
    assert!(fixture.get(&file).await.unwrap() == content);
}

#[tokio::test]
async fn uploads_beyond_a_limit_are_refused_and_leave_nothing() {
    let limits =
        ["file=1MiB", "run=1536KiB", "node=1800KiB"].map(|text| format!("--set=artifacts.bytes-per-{text}"));
    let fixture = Fixture::new(1, &limits.each_ref().map(String::as_str)).await;
    let (content, upload) = (random(1 << 20), fixture.upload(Upload::artifact, "more"));
    let (store, announced) = (fixture.client.artifacts(), upload.clone().at_least(2 << 20));
    let early = store.upload(&announced, stream::pending).await;
    // Like a file, this source sometimes waits. Otherwise the client might only write, and never read the refusal.
    let slowly = |part| async {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        Ok(part)
    };
    let endless = store.upload(&upload, || stream::repeat(content.clone()).then(slowly)).await;
    fixture.put("dist", &content).await;
    let run = fixture.send(&upload, &content).await;
    let node = fixture.send(&fixture.upload(Upload::cache, "deps"), &content).await;
    for (result, limit) in [(early, "per-file"), (endless, "per-file"), (run, "per-run"), (node, "per-node")]
    {
        assert!(format!("{result:?}").contains(limit), "{result:?}");
    }
    let stale = fixture.send(&Upload::artifact(fixture.task_id(), 999, "late"), &content).await;
    assert_eq!(stale.unwrap_err().code(), "STALE_ATTEMPT");
    let broken = || stream::iter([Ok(random(300_000)), Err(std::io::Error::other("unreadable"))]);
    assert_eq!(store.upload(&upload, broken).await.unwrap_err().code(), "USAGE");
    let path =
        format!("/tasks/{}/artifacts?token={}&name=x&sha256=00", fixture.task_id(), fixture.task["token"]);
    fixture.api().post(&path, "content").await.problem(422, "VALIDATION_FAILED");
    fixture.until_files(1, 1).await;
    assert_eq!(store.list(&fixture.run).await.unwrap().len(), 1);
}

#[tokio::test]
async fn old_rules_refuse_uploads() {
    let fixture = Fixture::new(1, &["--set=rules=2"]).await;
    let refused = fixture.send(&fixture.upload(Upload::artifact, "dist"), &random(1)).await;
    assert!(format!("{refused:?}").contains("orc cluster upgrade"), "{refused:?}");
}

/// Checks whole, partial and empty downloads.
async fn check_downloads(fixture: &Fixture, content: &Bytes) -> Artifact {
    let (file, length) = (fixture.put("dist", content).await, content.len());
    assert!(fixture.get(&file).await.expect("the download succeeds") == *content);
    assert!(fixture.range(&file, "bytes=262140-262150").await == (206, content.slice(262_140..=262_150)));
    assert!(fixture.range(&file, "bytes=-5").await == (206, content.slice(length - 5..)));
    assert_eq!(fixture.range(&file, &format!("bytes={length}-")).await.0, 416);
    assert_eq!(fixture.range(&fixture.put("empty", &Bytes::new()).await, "other").await, (200, Bytes::new()));
    file
}

#[tokio::test]
async fn a_restored_cluster_adopts_copied_files() {
    let (mut fixture, content) = (Fixture::new(1, &[]).await, random(600_000));
    let mut file = check_downloads(&fixture, &content).await;
    let equal = fixture.put("equal", &content).await;
    fixture.orc(&["cluster", "backup", "backup"]).await;
    fixture.put("after-the-backup", &random(10)).await;
    fixture.orc(&["cluster", "restore", "backup", "--data-dir", "7", "--node-id", "7"]).await;
    fixture.nodes.clear();
    let folder = fixture.folder.path();
    fs::rename(folder.join("1/artifacts"), folder.join("7/artifacts")).unwrap();
    fixture.nodes.push(node(folder, 7, &[]).await);
    fixture.client = Client::builder().nodes([&fixture.nodes[0].address]).build().unwrap();
    fixture.until_on(&file, &[7]).await;
    fixture.until_files(7, 2).await;
    assert!(fixture.get(&file).await.unwrap() == content);
    assert!(fixture.get(&equal).await.unwrap() == content);
    file.sha256 = "0".repeat(64);
    assert_eq!(fixture.get(&file).await.unwrap_err().code(), "ARTIFACT_LOST");
}

#[tokio::test]
async fn backup_restore_and_doctor_report_the_missing_artifacts() {
    let mut fixture = Fixture::new(1, &[]).await;
    let file = fixture.put("dist", &random(10)).await;
    fixture.send(&fixture.upload(Upload::cache, "deps"), &random(10)).await.unwrap();
    for command in [&["cluster", "backup", "file"][..], &["cluster", "restore", "file", "--data-dir=new/1"]] {
        let hints = String::from_utf8(fixture.try_orc(command).await.stderr).unwrap();
        assert!(hints.contains("the backup lacks the content of 2 artifacts and caches"), "{hints}");
    }
    fixture.nodes = vec![node(&fixture.folder.path().join("new"), 1, &[]).await];
    let (api, path) = (fixture.api(), format!("/artifacts/{}", file.id));
    assert_eq!(api.read("/cluster/artifacts").await.ok(200), json!({ "files": 2, "degraded": 0, "lost": 1 }));
    api.read(&format!("{path}/content")).await.problem(410, "ARTIFACT_LOST");
    assert_eq!(api.read(&path).await.ok(200)["nodes"], json!([]), "a retry of the run would repeat the step");
    let diagnosis = String::from_utf8(fixture.try_orc(&["doctor"]).await.stdout).unwrap();
    assert!(diagnosis.contains("1 artifact is lost"), "{diagnosis}");
    assert!(fixture.orc(&["cluster", "status"]).await.contains("2 in all, 0 with a missing copy, 1 lost"));
}

#[tokio::test]
async fn commands_download_artifacts_and_delete_caches() {
    let fixture = Fixture::new(1, &["--set=artifacts.cache-bytes=2KiB"]).await;
    let (folder, store) = (fixture.folder.path(), fixture.client.artifacts());
    fs::write(folder.join("app"), "the program").unwrap();
    assert!(
        Command::new("tar").current_dir(folder).args(["cf", "app.tar", "app"]).status().unwrap().success()
    );
    store.upload_file(&fixture.upload(Upload::artifact, "dist"), &folder.join("app.tar")).await.unwrap();
    let run = fixture.run.as_str();
    assert!(fixture.orc(&["runs", "artifacts", run, "--download", "all"]).await.contains("build.dist"));
    fixture.orc(&["runs", "artifacts", run, "build.dist", "--download", "one"]).await;
    for path in ["all/build.dist/app", "one/app"] {
        assert_eq!(fs::read_to_string(folder.join(path)).unwrap(), "the program");
    }
    assert!(fixture.orc(&["runs", "artifacts", run, "dist", "--tar"]).await.contains("the program"));

    for (key, length) in [("deps/1", 998), ("deps/3", 999), ("deps/2 & more", 1_000)] {
        fixture.send(&fixture.upload(Upload::cache, key), &random(length)).await.unwrap();
    }
    let nearest = store.find_cache(fixture.task_id(), "deps/1", &["deps/".to_owned()]).await.unwrap();
    assert_eq!(nearest.unwrap().name, "deps/2 & more");
    let first = fixture.api().read("/caches?limit=1").await.ok(200);
    let next = format!("/caches?cursor={}", first["nextCursor"].as_str().unwrap());
    assert_eq!(fixture.api().read(&next).await.ok(200)["items"][0]["name"], "deps/2 & more");
    fixture.orc(&["cache", "delete", "make", "deps/3", "--yes"]).await;
    assert_eq!(fixture.orc(&["cache", "list", "-q"]).await.lines().count(), 1);
    fixture.until_files(1, 2).await;

    let events = fixture.api().read("/events?types=artifact.*").await.text;
    for part in ["artifact.uploading", "artifact.stored", "artifact.deleted", "evicted", "requested"] {
        assert!(events.contains(part), "{part} is not in {events}");
    }
    let stored = store.caches(None).await.unwrap()[0].stored_bytes.unwrap();
    let line = format!("orc_artifact_bytes{{kind=\"cache\"}} {stored}");
    assert!(fixture.client.metrics().await.unwrap().contains(&line));
}

/// Starts SeaweedFS on loopback with the bucket `files`.
async fn seaweed(folder: &Path) -> (tokio::process::Child, NodeClient) {
    let identities = json!({ "identities": [
        { "name": "orc", "credentials": [{ "accessKey": "key", "secretKey": "secret" }], "actions": ["Admin"] },
        { "name": "anonymous", "actions": ["Admin"] },
    ] });
    fs::write(folder.join("s3.json"), identities.to_string()).expect("the folder is writable");
    let mut command = tokio::process::Command::new("weed");
    command.current_dir(folder).args([
        "-logtostderr",
        "server",
        "-dir=.",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
    ]);
    command.args([
        "-master.telemetry=false",
        "-master.peers=none",
        "-master.volumeSizeLimitMB=64",
        "-volume.max=32",
    ]);
    command.args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-volume.minFreeSpace=0"]);
    command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
    // The server binds some ports only after seconds. Other tests could take a port of the ephemeral range by then.
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    let ports: Vec<u16> = (fastrand::u16(20_000..30_000)..32_000).filter(is_free).take(8).collect();
    for (part, ports) in ["s3", "master", "volume", "filer"].iter().zip(ports.chunks(2)) {
        command.args([format!("-{part}.port={}", ports[0]), format!("-{part}.port.grpc={}", ports[1])]);
    }
    let child = command.stdout(Stdio::null()).kill_on_drop(true).spawn().expect("weed starts");
    let s3 = NodeClient::at(&format!("127.0.0.1:{}", ports[0])).anonymous();
    until(|| async { s3.request(Method::PUT, "/files").send().await.ok()?.error_for_status().ok() }).await;
    (child, s3)
}

#[tokio::test]
async fn an_object_store_keeps_the_files_instead_of_the_disks() {
    if !crate::needs::program("weed") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (_server, s3) = seaweed(folder.path()).await;
    let endpoint = format!("--set=artifacts.endpoint={}", s3.base);
    let settings = ["--set=artifacts.store=s3://files/ci", "--set=artifacts.bytes-per-file=9MiB", &endpoint];
    let fixture = Fixture::new(1, &settings).await;
    let file = check_downloads(&fixture, &random(9_000_000)).await;
    assert_eq!((&file.nodes, fixture.files(1)), (&None, vec![]));
    let listing = async |query: &str| Answer::of(s3.get(&format!("/files?{query}")).await).await.text;
    assert!(listing("list-type=2").await.contains(&file.id));
    let equal = fixture.put("equal", &random(9_000_000)).await;
    until(|| async { (!listing("list-type=2").await.contains(&equal.id)).then_some(()) }).await;
    assert!(fixture.get(&equal).await.unwrap() == random(9_000_000));

    let refused = fixture.send(&fixture.upload(Upload::artifact, "large"), &random(10 << 20)).await;
    assert_eq!(refused.unwrap_err().code(), "PAYLOAD_TOO_LARGE");
    assert!(!listing("uploads").await.contains("art_"), "the parts of a failed upload are removed");
    fixture.delete_run().await;
    until(|| async { (!listing("list-type=2").await.contains("art_")).then_some(()) }).await;
    logs::check_object_store(&settings).await;
}

/// Imitates S3. It answers two downloads with 404, and later ones with 30 bytes in three seconds.
#[expect(clippy::disallowed_methods, reason = "the store has its own thread, which may sleep")]
fn unreliable_store(listener: &TcpListener) -> std::io::Result<()> {
    let mut codes = ["NoSuchBucket", "NoSuchKey"].into_iter();
    loop {
        let (mut socket, _) = listener.accept()?;
        let mut lines = BufReader::new(socket.try_clone()?).lines().map_while(Result::ok);
        let head: String = lines.by_ref().take_while(|line| !line.is_empty()).collect();
        let (status, length) = if head.starts_with("PUT") {
            ("200 OK", 0)
        } else if !head.contains("/art_") {
            ("404 Not Found", 0)
        } else if let Some(code) = codes.next() {
            write!(socket, "HTTP/1.1 404 Not Found\r\nconnection: close\r\n\r\n<Code>{code}</Code>")?;
            continue;
        } else {
            ("206 Partial Content\r\ncontent-range: bytes 0-29/30", 30)
        };
        write!(socket, "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n")?;
        write!(socket, "etag: \"1\"\r\nlast-modified: Sat, 03 Feb 2001 00:00:00 GMT\r\n\r\n")?;
        for _ in 0..length {
            std::thread::sleep(Duration::from_millis(100));
            socket.write_all(b"x")?;
        }
        lines.for_each(drop);
    }
}

#[tokio::test]
async fn a_missing_object_is_marked_as_lost_and_a_slow_one_arrives() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("--set=artifacts.endpoint=http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || unreliable_store(&listener));
    // The imitated store returns uncompressed content.
    let fixture =
        Fixture::new(1, &["--set=artifacts.store=s3://files", &endpoint, "AWS_TIMEOUT=2s", "--set=rules=5"])
            .await;
    let content = Bytes::from("x".repeat(30));
    let file = fixture.put("dist", &content).await;
    assert_eq!(fixture.range(&file, "bytes=0-").await.0, 503, "a missing bucket is no loss");
    assert_eq!(fixture.get(&file).await.unwrap_err().code(), "ARTIFACT_LOST");
    fixture.until_on(&file, &[]).await;
    assert_eq!(fixture.range(&file, "bytes=0-").await, (206, content));
    assert_eq!(fixture.client.artifacts().get(&file.id).await.unwrap().nodes, None, "it is no longer lost");
}

//! A property: no 8 characters in a row of a secret reach a log, an output or an error, wherever a line, a tail
//! or a chunk ends, with or without colour codes. `SEED` replays a failure.

use std::fs;

use fastrand::Rng;
use reqwest::Method;
use serde_json::{Value, json};

use super::{redaction::log_of, support::Secured, workers::spawn_worker};
use crate::{
    driver::{PollingWorker, ended, start_run},
    node::NodeClient,
};

const PIECE_BYTES: usize = 8;
const LINE_BYTES: usize = 16 << 10;
const CODES: [&str; 5] = ["\x1b[01;31m", "\x1b[m", "\x1b[K", "\x1b[38;2;10;20;30m", "\x1b(B"];

struct Cases {
    seed: u64,
    rng: Rng,
    secret: String,
}

impl Cases {
    async fn new(node: &NodeClient) -> Cases {
        let seed =
            std::env::var("SEED").map_or_else(|_| fastrand::u64(..), |seed| seed.parse().expect("a number"));
        println!("SEED={seed}");
        let mut rng = Rng::with_seed(seed);
        let length = rng.usize(24..120);
        let secret: String =
            (0..length).map(|at| if at % 13 == 12 { '/' } else { rng.alphanumeric() }).collect();
        node.put("/secrets/KEY", &json!({"value": secret}).to_string()).await.ok(201);
        Cases { seed, rng, secret }
    }

    /// The secret as a program may print it, and an offset in that text.
    fn printed(&mut self) -> (String, usize) {
        let text = self.secret.replace('/', ["/", "/", "%2F", "\\/"][self.rng.usize(..4)]);
        let (mut printed, percent) = (String::new(), [0, 0, 5, 100][self.rng.usize(..4)]);
        for letter in text.chars() {
            printed.push(letter);
            if self.rng.u8(..100) < percent {
                printed.push_str(CODES[self.rng.usize(..CODES.len())]);
            }
        }
        let offset = self.rng.usize(..=printed.len());
        (printed, offset)
    }

    /// A text whose first `bytes` end in the secret.
    fn head(&mut self, bytes: usize) -> String {
        let (printed, offset) = self.printed();
        ".".repeat(bytes - offset) + &printed
    }

    /// A text whose last `bytes` begin in the secret.
    fn tail(&mut self, bytes: usize) -> String {
        let (printed, offset) = self.printed();
        printed + &".".repeat(bytes.saturating_sub(offset))
    }

    async fn check(&self, node: &NodeClient, run: &str) -> Value {
        let view = ended(node, run).await;
        for (place, text) in [("run", view.to_string()), ("log", log_of(node, run).await)] {
            let text = text.replace("........", "").replace("\\u001b", "\x1b");
            let text = CODES.iter().fold(text, |text, code| text.replace(code, ""));
            let text = text.replace("%2F", "/").replace('\\', "");
            for start in 0..=self.secret.len() - PIECE_BYTES {
                let piece = &self.secret[start..start + PIECE_BYTES];
                assert!(!text.contains(piece), "SEED={}: the {place} shows {piece}", self.seed);
            }
            assert!(text.contains("***"), "SEED={}: the {place} lacks the texts: {text}", self.seed);
        }
        view
    }
}

fn workflow(steps: &[Value]) -> Value {
    json!({"name": "w", "secrets": ["KEY"], "defaults": {"retry": 1}, "steps": steps})
}

/// A workflow of `step` and a second step. Only the step with the index `receiver` gets the secret.
fn with_secret(step: Value, receiver: usize) -> Value {
    let mut steps = [step, json!({"run": "exit 0"})];
    steps[receiver]["env"]["KEY"] = "${{ secrets.KEY }}".into();
    workflow(&steps)
}

#[tokio::test]
async fn no_piece_of_a_secret_survives_the_cuts_of_scripts_and_agents() {
    const PRINT: &str =
        r#"dd status=none bs=$CHUNK <"$FILE.out"; dd status=none bs=$CHUNK <"$FILE.err" >&2; exit 3"#;
    let cluster = Secured::start(1).await;
    let (node, agent) = (cluster.admin(0), format!("a={PRINT}"));
    let _worker =
        spawn_worker(&cluster, cluster.orc(&cluster.admin_token), &["--allow", "run", "--agent", &agent]);
    let mut cases = Cases::new(&node).await;
    for round in 0..12 {
        let (mut step, end, code) = if round % 3 == 0 {
            let result = json!({"type": "result", "is_error": true, "result": cases.head(2048)});
            (json!({"agent": {"provider": "a", "prompt": "p"}}), result.to_string(), "AGENT_FAILED")
        } else {
            (json!({"run": PRINT}), cases.tail(64 << 10), "EXIT_3")
        };
        // Redaction shrinks this line, so that its cut end fits into the log.
        let (printed, offset) = cases.printed();
        let repeated = ".".repeat(offset) + &printed.repeat(3 * LINE_BYTES / printed.len());
        let file = cluster.folder.path().join(round.to_string());
        let stdout = [cases.head(LINE_BYTES), repeated, cases.printed().0, end];
        let stderr = [cases.head(LINE_BYTES), cases.printed().0, cases.tail(2048)];
        fs::write(file.with_extension("out"), stdout.join("\n")).unwrap();
        fs::write(file.with_extension("err"), stderr.join("\n")).unwrap();
        step["env"] = json!({"FILE": file, "CHUNK": cases.rng.usize(7..200)});
        let view = cases.check(&node, &start_run(&node, &with_secret(step, round % 2)).await).await;
        assert_eq!(view["steps"][0]["error"]["code"], code);
    }
}

#[tokio::test]
async fn no_piece_of_a_secret_survives_the_death_of_the_script_that_prints_it() {
    let cluster = Secured::start(1).await;
    let node = cluster.admin(0);
    let _worker = spawn_worker(&cluster, cluster.orc(&cluster.admin_token), &["--allow", "run"]);
    let mut cases = Cases::new(&node).await;
    for round in 0..6 {
        let (file, (printed, offset)) = (cluster.folder.path().join(round.to_string()), cases.printed());
        fs::write(&file, format!("{printed}\n{}", &printed[..offset])).unwrap();
        let step = json!({"run": r#"cat "$FILE"; cat "$FILE" >&2; kill -9 $$"#, "env": {"FILE": file}});
        let view = cases.check(&node, &start_run(&node, &with_secret(step, round % 2)).await).await;
        assert_eq!(view["steps"][0]["error"]["code"], "EXIT_137");
    }
}

#[tokio::test]
async fn a_tail_does_not_begin_with_the_lines_of_a_key_from_another_step() {
    let cluster = Secured::start(1).await;
    let (node, file) = (cluster.admin(0), cluster.folder.path().join("key"));
    let _worker = spawn_worker(&cluster, cluster.orc(&cluster.admin_token), &["--allow", "run"]);
    let key = json!({"value": "first-line\nsecond-line\nthird-line"});
    node.put("/secrets/KEY", &key.to_string()).await.ok(201);
    let steps = [
        json!({"run": r#"echo "$KEY" >"$FILE""#, "env": {"KEY": "${{ secrets.KEY }}", "FILE": file}}),
        json!({"run": r#"cat "$FILE"; printf %65510s; echo third-line >&2"#, "env": {"FILE": file}}),
    ];
    let view = ended(&node, &start_run(&node, &workflow(&steps)).await).await;
    let output = &view["steps"][1]["output"];
    assert_eq!(output["stdout"].as_str().map(str::trim_end), Some("***"));
    assert_eq!(output["stderr"], "third-line\n", "a stream that was not cut is unchanged");
}

/// The libraries and older workers cut a text before the node sees it.
#[tokio::test]
async fn no_piece_of_a_secret_survives_the_cuts_of_worker_libraries() {
    let cluster = Secured::start(1).await;
    let node = cluster.admin(0);
    let (mut cases, worker) = (Cases::new(&node).await, PollingWorker::new(&node, "user", &["use"]).await);
    // The length of an error and the end of a cut line in JavaScript, Python and Rust.
    for (error_bytes, mark) in [(4096, ""), (16 << 10, "…"), (64 << 10, "…")].repeat(4) {
        let run =
            start_run(&node, &workflow(&[json!({"action": "use", "with": {"key": "${{ secrets.KEY }}"}})]))
                .await;
        let task = worker.take().await;
        let (path, token) = (format!("/tasks/{}", task["taskId"].as_str().unwrap()), &task["token"]);
        let mut lines = vec![cases.printed().0, cases.head(LINE_BYTES)];
        lines.extend((0..5).map(|_| cases.head(LINE_BYTES)[..LINE_BYTES].to_owned() + mark));
        let lines: Vec<String> = lines.iter().map(|text| json!({"text": text}).to_string()).collect();
        let request = node.request(Method::POST, &format!("/api/v1{path}/logs?token={token}"));
        let request = request.header("content-type", "application/x-ndjson").body(lines.join("\n"));
        request.send().await.unwrap().error_for_status().unwrap();
        let mut message = cases.head(error_bytes.min(16 << 10));
        message.truncate(error_bytes);
        let error = json!({"code": cases.secret, "message": message});
        let body = json!({"token": token, "error": error, "output": {"text": cases.printed().0}});
        node.post(&format!("{path}/fail"), &body.to_string()).await.ok(200);
        cases.check(&node, &run).await;
    }
}

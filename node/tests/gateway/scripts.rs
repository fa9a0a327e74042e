//! Tests the exit codes, outputs and logs of workflow scripts, using a real worker.

use serde_json::{Value, json};

use crate::{
    driver::{ended, start_run},
    examples::Fixture,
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

//! Tests of the `agent` action. Shell scripts stand in for real agents.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use orc_client::TaskCtx;
use orc_client::wire::raw;
use serde_json::{Value, json};
use tokio::task::yield_now;

use super::*;
use crate::tests::context;

fn fake(script: &str) -> Agents {
    Agents::default().with("fake", ["sh", "-c", script].map(str::to_owned).to_vec())
}

async fn run_handler(ctx: TaskCtx, agents: Agents, payload: Value) -> Result<Value, TaskError> {
    let output = agent_handler(agents).run(ctx, raw(&payload).expect("the data is JSON")).await?;
    Ok(serde_json::from_str(output.get()).expect("JSON"))
}

/// Runs `script` as the agent with the given payload.
async fn outcome(script: &str, mut payload: Value) -> Result<Value, TaskError> {
    payload["provider"] = "fake".into();
    run_handler(context().0, fake(script), payload).await
}

/// Returns a shell script that prints `lines`.
fn script_printing(lines: &[Value]) -> String {
    let lines: Vec<String> = lines.iter().map(Value::to_string).collect();
    format!("cat <<'END'\n{}\nEND", lines.join("\n"))
}

/// Installs a script as an executable file, using a child shell to write it. If this process wrote the file,
/// programs spawned by other tests could inherit the open descriptor. Linux refuses to execute a file that is
/// still open for writing.
fn install(program: &Path, script: &str) {
    let write = "printf '%s' \"$1\" > \"$0\" && chmod +x \"$0\"";
    let status = Command::new("sh").args(["-c", write]).arg(program).arg(script).status();
    assert!(status.expect("a shell").success());
}

#[tokio::test]
async fn stream_json_yields_a_readable_log_and_a_result_with_its_cost() {
    let script = script_printing(&[
        json!({ "type": "system", "subtype": "init" }),
        json!({ "type": "assistant", "message": { "content": [{ "type": "text", "text": "I look." },
            { "type": "tool_use", "name": "Read", "input": {} }] } }),
        json!({ "type": "user", "message": "x".repeat(20_000) }),
        json!({ "type": "assistant", "message": { "content": [{ "type": "text", "text": "y".repeat(9_000) },
            { "type": "tool_use", "name": "Edit", "input": { "text": "z".repeat(9_000) } }] } }),
        json!({ "type": "result", "subtype": "success", "is_error": false, "result": "Two bugs.", "num_turns": 3,
            "total_cost_usd": 0.25, "usage": { "output_tokens": 9 }, "session_id": "s-1" }),
    ]);
    let (ctx, _stop) = context();
    let agents = fake(&format!("echo why >&2; {script}\necho bye"));
    let output = run_handler(ctx.clone(), agents, json!({ "provider": "fake", "prompt": "Look" })).await;
    let metadata =
        json!({ "costUsd": 0.25, "turns": 3, "usage": { "output_tokens": 9 }, "sessionId": "s-1" });
    assert_eq!(output, Ok(json!({ "text": "Two bugs.", "agent": metadata })));

    let logged = ctx.logged();
    let of = |stream: &str| -> Vec<&str> {
        let lines = logged.iter().filter(|line| line.stream.to_string() == stream);
        lines.map(|line| &line.text[..line.text.len().min(12)]).collect()
    };
    assert_eq!(of("stderr"), ["why"]);
    assert_eq!(of("stdout"), ["I look.", "tool Read", "yyyyyyyyyyyy", "tool Edit: t", "bye", "usage: 0.250"]);
}

/// Runs an agent that masks 4711, and then says it in several ways. Returns its result and its log.
async fn saying_a_pin(ctx: &TaskCtx) -> (Result<Value, TaskError>, String) {
    let script = script_printing(&[
        json!({ "type": "assistant", "message": { "content": [{ "type": "text", "text": "pin 4711" },
            { "type": "tool_use", "name": "Open", "input": { "pin": 4711 } }] } }),
        json!({ "type": "result", "subtype": "success", "is_error": true, "result": "wrong 4711" }),
    ]);
    let agents = fake(&format!("echo ::add-mask::4711; echo plain 4711; {script}"));
    let result = run_handler(ctx.clone(), agents, json!({ "provider": "fake", "prompt": "Open" })).await;
    (result, Vec::from_iter(ctx.logged().into_iter().map(|line| line.text)).join("\n"))
}

#[tokio::test]
async fn a_short_masked_value_is_in_no_log_error_or_partial_answer() {
    let (ctx, _stop) = masks::tests::of_new_run();
    let (result, log) = saying_a_pin(&ctx).await;
    assert!(log.contains("plain ***") && log.contains("pin ***") && !log.contains("4711"), "{log}");
    assert!(result.unwrap_err().message.contains("wrong ***"));
    assert!(ctx.left().unwrap().get().contains("wrong ***"));
}

#[tokio::test]
async fn a_refused_mask_fails_the_agent_and_shows_nothing() {
    let (ctx, _stop) = masks::tests::of_new_run();
    masks::tests::fill(&ctx);
    let (result, log) = saying_a_pin(&ctx).await;
    assert_eq!(result.unwrap_err().code, masks::REFUSED);
    assert!(!log.contains("4711") && !ctx.left().unwrap().get().contains("4711"), "{log}");
}

#[tokio::test]
async fn any_program_can_be_an_agent() {
    let script = "echo \"$ORC_AGENT_PROMPT/$ORC_AGENT_MODEL/$ORC_AGENT_MAX_TURNS/$ORC_AGENT_ALLOWED_TOOLS/$MINE\"; cat";
    let payload = json!({ "prompt": "Do it", "model": "m", "maxTurns": 2, "allowedTools": ["a", "b"], "env": { "MINE": "1" } });
    let output = outcome(script, payload).await.expect("a result");
    assert_eq!(output, json!({ "text": "Do it/m/2/a,b/1\nDo it", "agent": {} }));

    let folder = tempfile::tempdir().expect("a folder");
    let output = outcome("pwd", json!({ "prompt": "p", "workdir": folder.path() })).await.expect("a result");
    assert_eq!(output["text"].as_str(), folder.path().to_str());
    let output = outcome("pwd; ls -A | wc -l", json!({ "prompt": "p" })).await.expect("a result");
    let text = output["text"].as_str().expect("text");
    assert!(text.contains("/orc-") && text.ends_with("\n0"), "a fresh folder: {text}");

    let output = outcome("head -c 2000000 /dev/zero | tr '\\0' x; echo end", json!({ "prompt": "p" })).await;
    let output = output.expect("a result");
    assert!(output["text"].as_str().is_some_and(|text| text.len() > 100_000 && text.ends_with("xend")));
    assert_eq!(output["truncated"], json!(true));
}

#[tokio::test]
async fn the_environment_of_an_agent_is_scrubbed() {
    assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some());
    let output = outcome("env", json!({ "prompt": "p" })).await.expect("a result");
    let text = output["text"].as_str().expect("text");
    assert!(text.contains("ORC_TASK_ID=task_1") && text.contains("PATH="), "{text}");
    assert!(!text.contains("CARGO_MANIFEST_DIR"), "{text}");
}

#[tokio::test]
async fn an_answer_must_match_the_output_schema() {
    let schema = json!({ "type": "object", "required": ["blocking"], "properties": { "blocking": { "type": "integer" } } });
    let ask = |script: String| {
        let payload = json!({ "prompt": "Review", "outputSchema": schema });
        async move { outcome(&script, payload).await }
    };
    let answer = "I see one.\n```json\n{\"blocking\": 1}\n```";
    let output = ask(script_printing(&[json!({ "type": "result", "result": answer, "num_turns": 4 })])).await;
    assert_eq!(output, Ok(json!({ "blocking": 1, "agent": { "turns": 4 } })));
    let output = ask("echo '{\"blocking\": 0}'".to_owned()).await;
    assert_eq!(output, Ok(json!({ "blocking": 0, "agent": {} })));

    for (script, why) in [
        ("echo '{\"blocking\": \"no\"}'", "/blocking: \"no\" is not of type"),
        ("echo none", "it has no JSON"),
    ] {
        let failure = ask(script.to_owned()).await.expect_err("not of the shape");
        assert_eq!((failure.code.as_str(), failure.retryable), ("INVALID_OUTPUT", true));
        assert!(failure.message.contains(why), "{failure}");
    }

    let payload = json!({ "prompt": "Review", "outputSchema": { "const": "x" } });
    let script = "grep -q '^Review$' && echo \"$ORC_AGENT_PROMPT\" | grep -F \"$ORC_AGENT_OUTPUT_SCHEMA\" >&2 && echo '\"x\"'";
    assert_eq!(
        outcome(script, payload).await,
        Ok(json!({ "value": "x", "agent": {} })),
        "the prompt contains the schema"
    );
}

#[tokio::test]
async fn failures_of_agents_have_codes() {
    let failure = |script: String, payload: Value| async move {
        let failure = outcome(&script, payload).await.expect_err("a failure");
        (failure.code, failure.message, failure.retryable)
    };
    let prompt = json!({ "prompt": "p" });
    let error = script_printing(&[json!({ "type": "result", "is_error": true, "result": "no credit" })]);
    let expected = ("AGENT_FAILED".to_owned(), "the agent failed: no credit".to_owned(), true);
    assert_eq!(failure(error.clone(), prompt.clone()).await, expected);
    assert_eq!(
        failure(format!("{error}\nexit 1"), prompt.clone()).await,
        expected,
        "the message is more useful than the exit code"
    );
    let good = script_printing(&[json!({ "type": "result", "result": "done" })]);
    let (code, message, _) = failure(format!("{good}\necho why >&2; exit 3"), prompt).await;
    assert_eq!((code.as_str(), message.as_str()), ("EXIT_3", "exit code 3: why"));
    let (code, _, retryable) = failure("touch began".to_owned(), json!({})).await;
    assert_eq!((code.as_str(), retryable), ("INVALID_PAYLOAD", false), "no prompt");
    let (code, _, retryable) =
        failure("true".to_owned(), json!({ "prompt": "p", "outputSchema": { "type": 7 } })).await;
    assert_eq!((code.as_str(), retryable), ("INVALID_PAYLOAD", false), "no schema");
    let (code, _, retryable) = failure("sleep 600".to_owned(), json!({ "prompt": "p", "timeout": 50 })).await;
    assert_eq!((code.as_str(), retryable), ("TASK_TIMEOUT", true));

    let unknown = json!({ "provider": "codex", "prompt": "p" });
    let unknown = run_handler(context().0, fake("true"), unknown).await.expect_err("unknown");
    assert_eq!((unknown.code.as_str(), unknown.retryable), ("UNKNOWN_PROVIDER", false));
    assert_eq!(unknown.message, "there is no provider codex, only claude-code, fake");
}

#[tokio::test]
async fn claude_code_gets_its_settings_as_arguments() {
    let folder = tempfile::tempdir().expect("a folder");
    let script = "#!/bin/sh\nprintf '{\"type\":\"result\",\"result\":\"%s < %s\"}\\n' \"$*\" \"$(cat)\"\n";
    install(&folder.path().join("claude"), script);
    let path = format!("{}:/usr/bin:/bin", folder.path().display());
    let env = json!({
        "PATH": path, "CLAUDE_CONFIG_DIR": folder.path(),
        "CLAUDE_CODE_DISABLE_BACKGROUND_TASKS": true, "CLAUDE_CODE_DISABLE_CRON": 0,
    });
    let payload = json!({ "prompt": "Hi", "model": "m", "env": env });
    let output = run_handler(context().0, Agents::default(), payload).await.expect("a result");
    let text = output["text"].as_str().expect("text");
    let flags = "-p --output-format stream-json --verbose --model m --disallowedTools Monitor --session-id ";
    assert!(text.starts_with(flags), "{text}");
    assert!(text.ends_with(" < Hi"), "{text}");

    let payload =
        json!({ "prompt": "Hi", "env": { "PATH": "/nonexistent", "CLAUDE_CONFIG_DIR": folder.path() } });
    let failure = run_handler(context().0, Agents::default(), payload).await.expect_err("not installed");
    assert_eq!((failure.code.as_str(), failure.retryable), ("SPAWN_FAILED", false));
    assert!(failure.message.starts_with("claude could not be started"), "{failure}");
}

#[tokio::test]
async fn cancelling_an_agent_kills_its_processes() {
    let (ctx, stop) = context();
    let agents = fake("sleep 600 & echo $$; echo $!; wait");
    let work = tokio::spawn(run_handler(ctx.clone(), agents, json!({ "provider": "fake", "prompt": "p" })));
    while ctx.logged().len() < 2 {
        yield_now().await;
    }
    stop.cancel("enough");
    let failure = work.await.expect("no panic").expect_err("cancelled");
    assert_eq!((failure.code.as_str(), failure.retryable), ("CANCELLED", false));
    let is_alive =
        |pid: &str| fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    let pids: Vec<String> = ctx.logged().into_iter().map(|line| line.text).collect();
    assert!(!pids.iter().any(|pid| is_alive(pid)), "{pids:?}");
}

#[tokio::test]
async fn an_agent_that_was_denied_a_tool_fails() {
    let denials = json!([{ "tool_name": "Write" }, { "tool_name": "Bash" }, { "tool_name": "Write" }]);
    let script = script_printing(&[json!({ "type": "result", "permission_denials": denials })]);
    let failure = outcome(&script, json!({ "prompt": "p" })).await.expect_err("denied");
    assert_eq!((failure.code.as_str(), failure.retryable), ("AGENT_DENIED", false));
    assert!(failure.message.contains("denied Bash, Write:"), "{failure}");
    let output = outcome(&script, json!({ "prompt": "p", "allowDenials": true })).await.expect("allowed");
    assert_eq!(output["agent"]["deniedTools"], json!(["Bash", "Write"]));
}

#[tokio::test]
async fn only_the_mcp_servers_of_allowed_tools_must_start() {
    let servers = json!([{ "name": "my.db", "status": "failed" }, { "name": "up", "status": "connected" }]);
    let script = script_printing(&[json!({ "type": "system", "mcp_servers": servers })]);
    for (tool, fails) in
        [("mcp__my_db", true), ("mcp__my_db__*", true), ("mcp__my_db2", false), ("mcp__up__a", false)]
    {
        let failure = outcome(&script, json!({ "prompt": "p", "allowedTools": [tool] })).await.err();
        assert_eq!(failure.map(|error| error.message.contains("`my.db`")), fails.then_some(true), "{tool}");
    }
}

#[tokio::test]
async fn lasting_agent_failures_are_final_and_show_their_cost() {
    for (field, value, retryable) in [
        ("api_error_status", json!(401), false),
        ("api_error_status", json!(404), false),
        ("subtype", json!("error_max_turns"), false),
        ("result", json!("Not logged in · Please run /login"), false),
        ("api_error_status", json!(429), true),
        ("api_error_status", json!(529), true),
    ] {
        let result = json!({ "type": "result", "is_error": true, "total_cost_usd": 0.25, field: value });
        let ((ctx, _stop), agents) = (context(), fake(&script_printing(&[result])));
        let failure = run_handler(ctx.clone(), agents, json!({ "provider": "fake", "prompt": "p" })).await;
        let failure = failure.expect_err("a failure");
        assert_eq!(failure.retryable, retryable, "{value}");
        assert!(failure.message.contains("cost 0.2500 USD"), "{failure}");
        assert!(!retryable || failure.code == "AGENT_FAILED", "{failure}");
        assert!(ctx.left().expect("an output").get().contains(r#""costUsd":0.25"#));
    }
}

#[tokio::test]
async fn an_agent_does_not_start_if_no_cluster_records_its_budget() {
    let failure = outcome("true", json!({ "prompt": "p", "orc.budget": {} })).await.expect_err("refused");
    assert_eq!((failure.code.as_str(), failure.retryable), ("BUDGET_UNSUPPORTED", true));
}

#[tokio::test]
async fn a_stopped_agent_leaves_its_text_and_its_cost() {
    let folder = tempfile::tempdir().expect("a folder");
    let script = r#"#!/usr/bin/env python3
import signal, sys, time
signal.signal(signal.SIGINT, lambda *_: sys.exit(print('{"type":"result","total_cost_usd":0.25}')))
print('{"type":"assistant","message":{"content":[{"type":"text","text":"I look."}]}}', flush=True)
print("up", file=sys.stderr, flush=True)
while True: time.sleep(0.05)"#;
    install(&folder.path().join("claude"), script);
    let path = format!("{}:{}", folder.path().display(), std::env::var("PATH").expect("a path"));
    let payload = json!({ "prompt": "p", "env": { "PATH": path, "CLAUDE_CONFIG_DIR": folder.path() } });
    let ((ctx, stop), grace) = (context(), Duration::from_secs(60));
    let ctx = ctx.with_grace(Some(wire::setup::Grace::new(grace, grace)));
    let work = tokio::spawn(run_handler(ctx.clone(), Agents::default(), payload));
    while ctx.logged().len() < 2 && !work.is_finished() {
        yield_now().await;
    }
    stop.cancel("enough");
    assert_eq!(work.await.expect("no panic").expect_err("cancelled").code, "CANCELLED");
    let left: Value = serde_json::from_str(ctx.left().expect("an output").get()).expect("JSON");
    assert_eq!(left, json!({ "text": "I look.", "agent": { "costUsd": 0.25 } }));
}

#[tokio::test]
async fn a_failed_check_goes_back_to_the_agent_until_its_limit() {
    let with_check = |max: u32| json!({ "prompt": "p", "check": { "run": "cat fixed", "max": max } });
    let script = "if grep -q 'cat: fixed'; then touch fixed; fi";
    let output = outcome(script, with_check(2)).await.expect("a result");
    assert_eq!(output["check"], json!({ "command": "cat fixed", "passed": true, "runs": 2 }));
    let failure = outcome(script, with_check(1)).await.expect_err("no second run");
    assert_eq!((failure.code.as_str(), failure.retryable), ("CHECK_FAILED", false));

    let hangs = json!({ "prompt": "p", "check": { "run": "sleep 600", "max": 1, "timeout": 50 } });
    assert!(
        outcome("true", hangs).await.expect_err("too long").message.starts_with("the check took too long")
    );
}

#[tokio::test]
async fn a_check_that_cannot_start_fails_at_once() {
    for (run, shell, expected) in [
        ("true && no-such-program test", "sh", "cannot start, because `no-such-program` was not found"),
        ("no-such-program", "bash", "cannot start, because `no-such-program` was not found"),
        ("./script-of-the-agent", "sh", "in run 2 of 2"),
        ("sh typo", "sh", "in run 2 of 2"),
    ] {
        let payload = json!({ "prompt": "p", "check": { "run": run, "shell": shell, "max": 2 } });
        let failure = outcome("echo no-such-program >typo", payload).await.expect_err("it fails");
        assert_eq!(failure.code, "CHECK_FAILED");
        assert!(failure.message.contains(expected), "{run}: {}", failure.message);
    }
}

#[tokio::test]
async fn a_silent_agent_is_stopped() {
    let failure = outcome("sleep 600", json!({ "prompt": "p", "idleTimeout": 50 })).await.expect_err("idle");
    assert_eq!((failure.code.as_str(), failure.retryable), ("AGENT_IDLE", true));
}

#[tokio::test]
async fn a_plain_program_gets_mcp_servers_but_cannot_ask() {
    let payload = json!({ "prompt": "p", "outputSchema": {}, "mcpServers": { "db": { "command": "db", "args": [1] } } });
    let output = outcome("cat $ORC_AGENT_MCP_CONFIG", payload).await.expect("a result");
    assert_eq!(output["mcpServers"]["db"], json!({ "command": "db", "args": ["1"], "env": {} }));
    let failure = outcome("true", json!({ "prompt": "p", "ask": {} })).await.expect_err("refused");
    assert_eq!(failure.code, "INVALID_PAYLOAD");
}

#[tokio::test]
async fn the_settings_of_an_mcp_server_cannot_name_a_variable_of_the_agent() {
    let payload = json!({ "prompt": "p", "mcpServers": { "db": { "command": "db", "args": ["${KEY}"] } } });
    let failure = outcome("true", payload).await.expect_err("refused");
    assert!(failure.message.starts_with("`mcpServers` contains"), "{failure:?}");
}

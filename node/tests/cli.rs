//! The command line as users see it: help, exit codes and error messages. The tests run the binary without a
//! cluster.

use std::{
    io::Write,
    process::{Command, Output, Stdio},
    time::{Duration, Instant},
};

/// A loopback address on which nothing listens.
const UNREACHABLE: &str = "http://127.0.0.1:1";

fn orc(arguments: &[&str]) -> Output {
    orc_with_input(arguments, "")
}

fn orc_with_input(arguments: &[&str], input: &str) -> Output {
    orc_with(arguments, input, &[])
}

fn orc_with(arguments: &[&str], input: &str, variables: &[(&str, &str)]) -> Output {
    let mut child = Command::new(env!("CARGO_BIN_EXE_orc"))
        .args(arguments)
        .env_clear()
        .envs(std::env::vars().filter(|(name, _)| name == "LLVM_PROFILE_FILE"))
        .envs(variables.iter().copied())
        .env("LANG", "C.UTF-8")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let mut stdin = child.stdin.take().expect("stdin is piped");
    // An error means that the command has closed stdin without reading it.
    stdin.write_all(input.as_bytes()).ok();
    drop(stdin);
    child.wait_with_output().expect("the command ends")
}

fn check(arguments: &[&str], code: i32, on_stderr: &str) -> Output {
    let output = orc(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "orc {arguments:?}: {stderr}");
    assert!(stderr.contains(on_stderr), "orc {arguments:?}: {on_stderr:?} is not in {stderr}");
    output
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

const BAD: &str = "name: Bad\nsteps:\n- id: evaluate\n  typ: task\n- id: deploy\n  needs: [evalute]\n- id: script\n  run: echo ${{ inputs.x }}\n";

#[test]
fn help_has_examples_and_goes_to_stdout() {
    for arguments in [
        &["--help"][..],
        &["run", "--help"],
        &["runs", "list", "--help"],
        &["server", "--help"],
        &["dev", "--help"],
    ] {
        let output = check(arguments, 0, "");
        assert!(stdout(&output).contains("Example"), "{arguments:?}");
    }
    let json = stdout(&check(&["version", "-o", "json"], 0, ""));
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let (version, commit) = (env!("CARGO_PKG_VERSION"), json["commit"].as_str().unwrap_or("unknown"));
    assert_eq!(json["version"], version);
    assert_eq!(stdout(&check(&["version"], 0, "")).trim(), format!("orc {version} (commit {commit:.9})"));
}

#[test]
fn an_invalid_command_line_exits_with_2() {
    check(&[], 2, "Usage");
    check(&["rnus", "list"], 2, "similar");
    check(&["runs", "list", "--limit", "0"], 2, "--limit");
    check(&["runs", "cancel"], 2, "<ID>");
    check(&["runs", "cancel", "run_1", "--all-matching"], 2, "cannot be used with");
    check(&["runs", "delete", "run_1", "--status", "failed"], 2, "not both");
    check(&["runs", "pause", "run_1", "--dry-run"], 2, "--all-matching");
    check(&["run", "/no/such/file.yaml"], 2, "/no/such/file.yaml");
    check(&["run", "-", "-i", "novalue"], 2, "KEY=VALUE");
    check(&["worker", "--allow", "echo,rm"], 2, "rm");
    check(&["--addr", "ftp://x", "status"], 2, "http://");
    check(&["cluster", "remove", "node-3"], 2, "--yes");
}

#[test]
fn an_invalid_configuration_exits_with_2_and_all_errors() {
    let output = check(&["server", "--listen", "here", "--preset", "prod"], 2, "node-id is not set");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    for part in ["data-dir is not set", "`here` is not an address", "none of development"] {
        assert!(stderr.contains(part), "{part:?} is not in {stderr}");
    }
    check(&["server", "--set", "raft.heartbeet=1s"], 2, "did you mean `raft.heartbeat`?");
}

#[test]
fn an_unreachable_cluster_exits_with_7_and_a_hint() {
    let output = check(&["--addr", UNREACHABLE, "--timeout", "1s", "status"], 7, "error[UNREACHABLE]");
    assert!(String::from_utf8_lossy(&output.stderr).contains("hint: "));
    assert!(output.stdout.is_empty(), "errors do not go to stdout");
    check(&["--addr", UNREACHABLE, "--timeout", "1s", "runs", "ls", "-o", "json"], 7, "UNREACHABLE");
    check(&["--addr", UNREACHABLE, "--timeout", "1s", "state", "get", "a"], 7, "UNREACHABLE");
    check(&["--addr", UNREACHABLE, "--timeout", "1s", "runs", "ls", "--sort", "-endedAt"], 7, "UNREACHABLE");
    check(&["--addr", UNREACHABLE, "--timeout", "1s", "batch", "ls"], 7, "UNREACHABLE");
    check(&["--addr", UNREACHABLE, "healthcheck"], 1, "NOT_READY");
}

#[test]
fn refused_connections_fail_immediately() {
    let begun = Instant::now();
    check(&["--addr", &format!("{UNREACHABLE},{UNREACHABLE}"), "runs", "ls"], 7, "error[UNREACHABLE]");
    assert!(
        begun.elapsed() < Duration::from_secs(5),
        "a cluster in failover would get ten: {:?}",
        begun.elapsed()
    );
}

#[test]
fn empty_variables_and_addresses_are_ignored() {
    let empty = [("ORC_ADDR", ""), ("ORC_OUTPUT", ""), ("ORC_TIMEOUT", ""), ("ORC_COLOR", "")];
    assert_eq!(orc_with(&["version"], "", &empty).status.code(), Some(0));
    let printed = |addr: &str| {
        let output = orc_with(&["status"], "", &[("ORC_ADDR", addr)]);
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (code, _) = printed(&format!("{UNREACHABLE},"));
    assert_eq!(code, Some(7));
    let (code, text) = printed("ftp://x");
    assert!(code == Some(2) && text.contains("ORC_ADDR: ftp://x is not an address"), "{text}");
}

#[test]
fn orc_options_lists_global_options_and_exit_codes() {
    let shown = stdout(&check(&["options"], 0, ""));
    for part in ["--addr", "ORC_ADDR", "--no-headers", "Exit codes:", "  124 ", "  8 "] {
        assert!(shown.contains(part), "{part:?} is not in {shown}");
    }
    assert!(!stdout(&check(&["runs", "list", "--help"], 0, "")).contains("--no-headers"));
    check(&["run", "list", "--status", "failed"], 2, "did you mean `orc runs list --status failed`?");
}

#[test]
fn a_json_log_contains_only_json_lines() {
    let arguments = ["server", "--log-format", "json", "--listen", "here"];
    let output = orc(&arguments);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    assert!(stderr.contains("node-id is not set"), "{stderr}");
    for line in stderr.lines() {
        assert!(
            serde_json::from_str::<serde_json::Value>(line).is_ok_and(|line| line["level"] == "ERROR"),
            "{line}"
        );
    }
}

#[test]
fn an_invalid_workflow_exits_with_8_and_all_errors() {
    for arguments in
        [&["workflow", "validate", "-"][..], &["run", "-", "--addr", UNREACHABLE], &["run", "-", "--dry-run"]]
    {
        let output = orc_with_input(arguments, BAD);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(8), "{stderr}");
        let expected = "-:4:3 error: unknown field `typ`, did you mean `type`?\n\
             -:6:11 error: step `deploy` needs unknown step `evalute` (did you mean `evaluate`?)\n\
             -:8:8 error: `${{ }}` is not allowed inside run: pass the value in a variable [run-interpolation]\n  \
             hint: write `env: { VALUE: \"${{ inputs.x }}\" }` on the step, and `\"$VALUE\"` in the script\n3 errors\n";
        let warnings = stderr.strip_suffix(expected).unwrap_or_else(|| panic!("{stderr}"));
        assert_eq!(warnings.lines().count(), usize::from(arguments[0] == "workflow"), "{stderr}");
        assert!(warnings.lines().all(|line| line.starts_with("-:7:3 warning: step `script` does not wait")));
    }
    let output = orc_with_input(&["workflow", "validate", "-", "-o", "json"], BAD);
    let document: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one JSON document");
    assert_eq!(
        (document["valid"].as_bool(), document["errors"].as_array().map(Vec::len)),
        (Some(false), Some(3))
    );
    assert_eq!(document["warningDetails"][0]["line"], 7);
    assert_eq!(output.status.code(), Some(8));
}

#[test]
fn a_dry_run_shows_the_plan_and_needs_no_cluster() {
    let workflow =
        "name: Two\ninputs: { n: { type: integer, default: 1 } }\nsteps: [{ id: a }, { id: b, delay: 2s }]\n";
    let output = orc_with_input(&["run", "-", "--dry-run", "-o", "json", "-i", "n=2"], workflow);
    let plan: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one JSON document");
    assert_eq!((plan["mode"].as_str(), plan["steps"][1]["needs"][0].as_str()), (Some("sequence"), Some("a")));
    assert_eq!(output.status.code(), Some(0));
    let wrong = orc_with_input(&["run", "-", "--dry-run", "-i", "m=2"], workflow);
    let stderr = String::from_utf8_lossy(&wrong.stderr);
    assert!(
        stderr.contains("unknown input `m`, did you mean `n`?") || stderr.contains("unknown input `m`"),
        "{stderr}"
    );
    assert_eq!(wrong.status.code(), Some(8));
}

#[test]
fn a_plan_shows_nested_steps_and_handlers() {
    let workflow = "name: W\nsteps: [{ id: a, foreach: { items: [1] }, workflow: other@2, compensate: { run: undo } }]\n\
                    onFailure: [{ message: { component: linear, type: failed } }]\n";
    let shown = stdout(&orc_with_input(&["run", "-", "--dry-run"], workflow));
    let rows: Vec<String> =
        shown.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    let expected = [
        "STEP TYPE DOES NEEDS",
        "a foreach each of [1], 10 at once -",
        "each",
        "a workflow other@2 -",
        "compensate",
        "compensate_a task run -",
        "onFailure",
        "on_failure_1 message failed to linear -",
    ];
    assert_eq!(rows, expected);
    let output = orc_with_input(&["workflow", "validate", "-", "-o", "json"], workflow);
    let plan: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one JSON document");
    assert_eq!(plan["steps"][0]["each"][0]["type"], "workflow");
    assert_eq!(plan["handlers"]["onFailure"][0]["type"], "message");
}

#[test]
fn a_strict_validation_fails_for_a_warning_that_leaves_the_file_valid() {
    let file = |script: &str| format!("name: W\nstrict: true\nsteps:\n- run: {script}\n");
    let status = |flags: &[&str], script| {
        orc_with_input(&[&["validate", "-"], flags].concat(), &file(script)).status.code()
    };
    let lossy = "./test.sh && echo passed; echo done";
    assert_eq!([status(&[], lossy), status(&["--strict"], "./test.sh")], [Some(0); 2]);
    assert_eq!([status(&["--strict"], lossy), status(&["--strict", "-o", "json"], lossy)], [Some(8); 2]);
}

#[test]
fn the_examples_are_valid() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples");
    for name in ["data-processing.yaml", "ml-training.yaml", "parallel-ci.yaml", "publish-model.yaml"] {
        check(&["workflow", "validate", &format!("{folder}/{name}")], 0, "");
    }
}

#[test]
fn completions_are_written_for_every_shell() {
    for shell in ["bash", "zsh", "fish", "powershell", "elvish"] {
        assert!(stdout(&check(&["completions", shell], 0, "")).contains("healthcheck"), "{shell}");
    }
}

#[test]
fn a_configuration_is_printed_with_the_given_settings() {
    let output = orc_with(&["server", "--print-config", "--node-id", "3"], "", &[("ORC_ACCESS", "on")]);
    let printed = stdout(&output);
    let settings: Vec<&str> =
        printed.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    assert_eq!((output.status.code(), settings), (Some(0), vec!["node-id = 3", "access = \"on\""]));
    assert!(check(&["server", "--print-config", "--listen", "here"], 2, "`here`").stdout.is_empty());
}

#[test]
fn every_command_gets_a_manual_page() {
    let folder = tempfile::tempdir().expect("a folder");
    let pages = folder.path().join("man1");
    check(&["man", pages.to_str().expect("the path is UTF-8")], 0, "");
    let page =
        |name: &str| std::fs::read_to_string(pages.join(name)).expect("the page exists").replace("\\-", "-");
    assert!(page("orc.1").contains("--no-headers") && page("orc.1").contains("orc-server(1)"));
    let list = page("orc-runs-list.1");
    assert!(
        list.contains("--workflow")
            && list.contains(".SH EXAMPLES\n.nf\norc runs")
            && !list.contains("--no-headers"),
        "{list}"
    );
    assert!(!pages.join("orc-help.1").exists());
    check(&["man", "/dev/null/man1"], 2, "/dev/null/man1");
}

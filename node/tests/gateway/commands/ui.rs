//! Tests `orc ui`, and the link that `orc run` prints.

use std::{fs, os::unix::fs::PermissionsExt, process::Output};

use tempfile::tempdir;
use tokio::{process::Command, time::timeout};

use super::{UNREACHABLE, assert_contains, file, json, orc_stderr, piped, text};
use crate::node::{WAIT_TIMEOUT, shared, until};

async fn ui(addresses: &str, arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
    command.args(["--addr", addresses, "ui"]).args(arguments);
    command.env_remove("DISPLAY").env_remove("WAYLAND_DISPLAY").envs(variables.iter().copied());
    timeout(WAIT_TIMEOUT, piped(command).wait_with_output()).await.expect("the command ends").expect("output")
}

#[tokio::test]
async fn the_dashboard_is_opened_at_a_node_that_answers() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let browser = file(&folder, "browser", "#!/bin/sh\necho \"$1\" > \"$0.opened\"\n");
    fs::set_permissions(&browser, fs::Permissions::from_mode(0o755)).expect("the script is executable");
    let output =
        ui(&format!("{UNREACHABLE},{}", node.base), &[], &[("DISPLAY", ":0"), ("BROWSER", &browser)]).await;
    let url = format!("{}/ui/", node.base);
    assert_eq!((text(&output.stdout), text(&output.stderr)), (url.clone(), String::new()));
    until(|| async { (fs::read_to_string(format!("{browser}.opened")).ok()?.trim() == url).then_some(()) })
        .await;

    assert_eq!(ui(UNREACHABLE, &[], &[]).await.status.code(), Some(7));
}

#[tokio::test]
async fn a_browser_is_tried_only_with_a_display_and_its_failure_is_a_note() {
    let node = shared().await;
    for (display, is_tried) in [("", false), (":0", true)] {
        let output = ui(&node.base, &[], &[("DISPLAY", display), ("BROWSER", "/no/such/browser")]).await;
        assert_eq!((output.status.code(), text(&output.stdout)), (Some(0), format!("{}/ui/", node.base)));
        assert_eq!(text(&output.stderr).contains("/no/such/browser did not start"), is_tried);
    }
}

#[tokio::test]
async fn a_run_is_shown_with_its_link() {
    let (node, folder) = (shared().await, tempdir().expect("a folder"));
    let path = file(&folder, "linked.yaml", "name: CMD Linked\nsteps: [{ id: a, delay: 1ms }]\n");
    let link = format!("{}/ui/runs/run_", node.base);
    assert_contains(&orc_stderr(&node, &["run", &path]).await, &[&format!("open it: {link}")]);
    assert_contains(
        &orc_stderr(&node, &["run", &path, "--watch"]).await,
        &[&format!("of CMD Linked · {link}")],
    );

    let started = json(&node, &["run", &path]).await;
    let id = started["runId"].as_str().expect("an id");
    let url = format!("{}/ui/runs/{id}", node.base);
    assert_eq!(started["url"], url);
    assert_eq!(text(&ui(&node.base, &[&id[..id.len() - 1]], &[]).await.stdout), url);
}

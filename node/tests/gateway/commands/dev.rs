//! Tests what the scripts of `orc dev` get from the user's shell.

use tokio::process::Command;

use super::{RunningCommand, assert_contains, file, piped, text};
use crate::lifecycle::free_address;

#[tokio::test]
async fn scripts_get_the_proxy_and_the_certificates_of_the_shell() {
    let (folder, port) = (tempfile::tempdir().expect("a folder"), free_address().port().to_string());
    file(&folder, "company.pem", "the authority");
    let orc = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_orc"));
        command.args(arguments).current_dir(folder.path());
        command
    };
    let mut dev =
        orc(&["dev", "--ephemeral", "--set=disk.full-percent=0", "--port", &port, "--env", "MIRROR"]);
    dev.env("SSL_CERT_FILE", "company.pem").env("https_proxy", "http://ann:proxy-password@127.0.0.1:1");
    dev.env("MIRROR", "eu").env("PRIVATE", "x").env("TMPDIR", folder.path());
    let mut dev = RunningCommand::of(piped(dev));
    dev.wait_for_stderr("Ctrl-C").await;

    let script =
        r#"cat "$SSL_CERT_FILE"; echo " at $MIRROR, ${PRIVATE:-nothing else}, ${https_proxy:-no proxy}""#;
    let run = async |settings: &str| {
        file(
            &folder,
            "a.yaml",
            &format!("name: A\nsteps: [{{ id: a, retry: 1, run: '{script}', {settings} }}]"),
        );
        let command = orc(&["run", "a.yaml", "--watch", "--addr", &format!("127.0.0.1:{port}")]);
        text(&piped(command).wait_with_output().await.expect("the command ends").stderr)
    };
    let log = run("").await;
    assert_contains(&log, &["a │ the authority at eu, nothing else, http://", "@127.0.0.1:1"]);
    assert!(!log.contains("proxy-password"), "{log}");
    let probe = Command::new("bwrap").args(["--unshare-all", "--ro-bind", "/", "/", "true"]).status().await;
    if crate::needs::met(probe.is_ok_and(|status| status.success()), "bubblewrap") {
        let log = run("sandbox: true").await;
        assert!(log.contains("the authority at eu") && !log.contains("@127.0.0.1:1"), "{log}");
    }
    dev.interrupt().await;
    assert_eq!(dev.end().await.0, Some(0));
}

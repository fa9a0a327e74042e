//! Commands that have only the cluster key, and the workers whose token they create.

use std::fs;

use anyhow::{Context, Result, ensure};
use orc_tests::{Process, until};

use super::{Pods, fail, succeed};

fn token(pods: &Pods, flags: &[&str]) -> Result<String> {
    Ok(succeed(pods.command(&[&["token", "create", "pool"], flags].concat())?)?.trim().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_command_prints_the_same_token_until_that_is_revoked() -> Result<()> {
    let mut pods = Pods::new("repeated-token", 1).await?;
    pods.start_all(1).await?;
    let variants: [&[&str]; 5] = [
        &["--role=worker"],
        &["--role=worker", "--ttl=1h"],
        &["--role=worker", "--actions=run,echo"],
        &["--role=worker", "--repos=web/*"],
        &["--role=worker,developer"],
    ];
    let all = |pods: &Pods| variants.iter().map(|flags| token(pods, flags)).collect::<Result<Vec<_>>>();
    let first = all(&pods)?;
    pods.start_all(1).await?;
    ensure!(all(&pods)? == first && token(&pods, &["--role=developer,worker"])? == first[4]);
    ensure!(succeed(pods.command(&["token", "list", "--quiet"])?)?.lines().count() == variants.len());

    succeed(pods.command(&["token", "revoke", &first[0]])?)?;
    // The token that a person creates with the same request has a random secret.
    let by_hand = succeed(pods.offline(&["--local=data-0", "token", "create", "pool", "--role=worker"])?)?;
    let second = token(&pods, variants[0])?;
    ensure!(second != first[0] && second != by_hand.trim() && token(&pods, variants[0])? == second);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_current_key_makes_an_administrator() -> Result<()> {
    let mut pods = Pods::new("other-key", 1).await?;
    pods.start_all(1).await?;
    // Over plain HTTP on this machine, the credential reaches the node although the client trusts another authority.
    let with_key = |file: &str, scheme: &str| {
        pods.offline(&[
            "token",
            "list",
            "--cluster-key",
            file,
            "--addr",
            &format!("{scheme}://{}", pods.http[0]),
        ])
    };
    succeed(pods.offline(&["cluster", "key", "new", "other.pem"])?)?;
    fail(with_key("other.pem", "http")?, 4, "UNAUTHENTICATED")?;
    ensure!(!with_key("other.pem", "https")?.output()?.status.success());
    fail(with_key("missing.pem", "https")?, 2, "--cluster-key")?;
    fail(pods.command(&["token", "list", "--local=data-0"])?, 2, "excludes --local")?;

    fs::copy(pods.path("cluster.pem"), pods.path("retired.pem"))?;
    succeed(with_key("retired.pem", "http")?)?;
    for _ in 0..3 {
        succeed(pods.offline(&["cluster", "key", "advance", "cluster.pem"])?)?;
        succeed(pods.offline(&["--local=data-0", "cluster", "key", "rotate"])?)?;
        succeed(with_key("cluster.pem", "https")?)?;
    }
    fail(with_key("retired.pem", "http")?, 4, "UNAUTHENTICATED")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_is_listed_under_the_name_of_its_pod_until_the_pod_is_gone() -> Result<()> {
    const POD: &str = "orc-worker-5d9c7b6f4-x2x7k";
    let mut pods = Pods::new("named-worker", 1).await?;
    pods.start_all(1).await?;
    let exports = token(&pods, &["--role=worker", "--export"])?;
    let mut command = std::process::Command::new("sh");
    command
        .args(["-c", r#"eval "$EXPORTS" && unset EXPORTS && exec "$0" worker --allow run"#])
        .arg(orc_tests::binary()?);
    command.env("EXPORTS", exports).env("ORC_WORKER_NAME", POD).env("ORC_WORKER_FORGET_AFTER", "1s");
    let worker = Process::run(pods.folder.path(), "worker", &mut command)?;
    let (run, _) = pods.build().with_context(|| worker.output())?;
    let is_listed =
        || Ok::<_, anyhow::Error>(succeed(pods.command(&["component", "list", "--quiet"])?)?.contains(POD));
    ensure!(is_listed()? && pods.json(&["runs", "get", &run])?["steps"][0]["history"][0]["component"] == POD);
    drop(worker);
    until("the worker is forgotten", async || Ok(!is_listed()?)).await
}

//! `orc ui`: opens the dashboard in a browser.

use std::{
    env,
    ffi::OsString,
    process::{Command, Stdio},
    time::Duration,
};

use clap::Args;
use futures::{StreamExt, stream::FuturesOrdered};
use orc_client::{Client, wire::paths};
use serde_json::json;

use crate::{
    Failure, Global, Out,
    args::ids::{self, Access},
    connect::{Target, client, with_timeout},
    note,
};

/// How long a node may take to answer before the next one is chosen.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  orc ui\n  orc ui @last")]
pub struct UiArgs {
    /// The run to show: its id, a unique prefix, or @last
    run: Option<String>,
}

pub(crate) async fn run(global: &Global, out: &Out, args: UiArgs) -> Result<(), Failure> {
    let url = with_timeout(global, url(global, args.run.as_deref())).await?;
    out.item(&json!({ "url": url }), &url, || url.clone())?;
    if let Some(browser) = browser().filter(|_| out.is_human_readable()) {
        let mut command = Command::new(&browser);
        // A browser can run for hours, so the command does not wait for it.
        let started =
            command.arg(&url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        if let Err(error) = started {
            note(&format!("{} did not start: {error}; open the address yourself", browser.display()));
        }
    }
    Ok(())
}

async fn url(global: &Global, run: Option<&str>) -> Result<String, Failure> {
    let node = live_node(global).await?;
    let Some(run) = run else { return Ok(node + paths::UI) };
    let id = ids::run(&client(global)?, run, Access::Read).await?;
    Ok(node + &paths::fill(paths::UI_RUN, &id))
}

/// Returns the first address at which a node answers. The dashboard also works without a leader.
async fn live_node(global: &Global) -> Result<String, Failure> {
    let Target { addresses, credentials, .. } = Target::select(global)?;
    let mut probes = FuturesOrdered::new();
    for address in &addresses {
        let client: Client = credentials.clone().nodes([address]).timeout(PROBE_TIMEOUT).build()?;
        probes.push_back(async move {
            matches!(client.probe(paths::HEALTHZ).await, Ok((200, _))).then(|| client.nodes()[0].clone())
        });
    }
    while let Some(answered) = probes.next().await {
        if let Some(node) = answered {
            return Ok(node);
        }
    }
    // An ordinary call waits longer, and its error explains why no node can be reached.
    let client = client(global)?;
    client.status().await?;
    Ok(client.nodes()[0].clone())
}

/// The program that opens a URL, or `None` without a display.
fn browser() -> Option<OsString> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY"))?;
    Some(variable("BROWSER").unwrap_or_else(|| "xdg-open".into()))
}

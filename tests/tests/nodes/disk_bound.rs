//! Rewrites one key with large values, and watches the size of the data folder. `REWRITTEN_MB=5000` writes that
//! amount with the default settings; otherwise the amount and the limits are scaled down.

use std::{collections::HashMap, fs, os::unix::fs::MetadataExt, path::Path, time::Duration};

use anyhow::{Result, ensure};
use orc_tests::{Cluster, Options, eventually};
use tokio::time::sleep;

const VALUE_BYTES: usize = 800_000;

/// Sizes are in MiB.
struct Scale {
    writes: usize,
    settings: &'static [&'static str],
    peak_max: u64,
    rest_max: u64,
}

impl Scale {
    fn chosen() -> Result<Scale> {
        Ok(match std::env::var("REWRITTEN_MB") {
            Ok(amount) => {
                let writes = amount.parse::<usize>()? * 1_000_000 / VALUE_BYTES;
                Scale { writes, settings: &[], peak_max: 2048, rest_max: 512 }
            }
            Err(_) => {
                let settings =
                    &["events.bytes=4MiB", "snapshot.every-bytes=4MiB", "snapshot.keep-bytes=1MiB"];
                // The peak is a short overlap of a snapshot and a compaction. The log, the events and the versions
                // each receive 229 MiB, so a node that frees nothing exceeds it.
                Scale { writes: 300, settings, peak_max: 600, rest_max: 72 }
            }
        })
    }
}

/// The size of a folder in MiB. Hard links count once.
fn size(folder: &Path) -> u64 {
    let (mut pending, mut lengths) = (vec![folder.to_owned()], HashMap::new());
    while let Some(folder) = pending.pop() {
        // The node deletes files in the meantime.
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(found) if found.is_dir() => pending.push(entry.path()),
                Ok(found) => drop(lengths.insert(found.ino(), found.len())),
                Err(_) => {}
            }
        }
    }
    lengths.values().sum::<u64>() >> 20
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewritten_key_takes_bounded_space_that_shrinks_after_its_deletion() -> Result<()> {
    let Scale { writes, settings, peak_max, rest_max } = Scale::chosen()?;
    let arguments = settings.iter().map(|pair| format!("--set={pair}")).collect();
    let mut cluster = Cluster::start("disk-bound", 1, Options { arguments, ..Options::default() }).await?;
    let (client, data) = (cluster.client()?, cluster.data(1));
    client.state().set("other", 1).await?;
    // Compression finds no repetition at this distance.
    let mut rng = fastrand::Rng::with_seed(1);
    let noise: String = (0..VALUE_BYTES).map(|_| rng.alphanumeric()).collect();
    let (http, url) = (reqwest::Client::new(), format!("{}/api/v1/state/keys/large", cluster.url(1)));
    let rewrite = async {
        for number in 0..writes {
            let request = http.put(&url).header("content-type", "application/json");
            request.body(format!(r#"{{"value":"{number}{noise}"}}"#)).send().await?.error_for_status()?;
        }
        anyhow::Ok(())
    };
    let (mut rewrite, mut peak) = (std::pin::pin!(rewrite), 0);
    loop {
        tokio::select! {
            written = &mut rewrite => break written?,
            () = sleep(Duration::from_millis(50)) => peak = peak.max(size(&data)),
        }
    }
    ensure!(peak < peak_max, "the data folder had {peak} MiB");

    client.state().delete("large", None).await?;
    let rest = eventually(async || {
        let rest = size(&data);
        ensure!(rest < rest_max.min(peak), "{rest} of {peak} MiB remain");
        Ok(rest)
    });
    println!("{writes} writes: at most {peak} MiB, and {} MiB after the deletion", rest.await?);

    cluster.kill_node(1)?;
    cluster.start_node(1)?;
    cluster.ready(1).await?;
    ensure!(client.state().get("other").await?.is_some() && client.state().get("large").await?.is_none());
    Ok(())
}

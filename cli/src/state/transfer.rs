//! `orc state export` and `import`: state keys as JSON lines.

use std::{io::BufRead, path::Path};

use orc_client::{
    Client,
    wire::{ExportQuery, Raw, StateOp, StateOperation, StateTransaction, Timestamp},
};
use serde::Deserialize;
use serde_json::json;

use crate::{Failure, Out, args::values, output::note};
use orc_workflow::text;

/// Limits of one transaction: the number of keys, and their approximate size in bytes.
const KEYS_MAX: usize = 500;
const BYTES_MAX: usize = 512 * 1024;

/// The fields that the import reads from each exported line.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line {
    key: String,
    value: Raw,
    #[serde(default)]
    expires_at: Option<Timestamp>,
}

pub(super) async fn export(client: &Client, query: ExportQuery) -> Result<(), Failure> {
    let mut lines = client.state().export(&query).await?;
    let mut pending = Vec::new();
    while let Some(piece) = lines.next_piece().await? {
        // A piece can end inside a character, and the filter for terminals needs whole characters.
        pending.extend_from_slice(&piece);
        let whole = pending.iter().rposition(u8::is_ascii).map_or(0, |last| last + 1);
        Out::raw(pending.drain(..whole).as_slice())?;
    }
    Out::raw(&pending)
}

/// Imports keys in a series of transactions. Each transaction is atomic, but the import as a whole is not.
pub(super) async fn import(out: &Out, client: &Client, file: &Path) -> Result<(), Failure> {
    let reader: Box<dyn BufRead> = match file.to_str() {
        Some("-") => Box::new(std::io::stdin().lock()),
        _ => {
            let opened = std::fs::File::open(file);
            let failed = |error| Failure::Usage(format!("{}: {error}", file.display()));
            Box::new(std::io::BufReader::new(opened.map_err(failed)?))
        }
    };
    let reader = text::stream(reader).map_err(|error| Failure::file(file, &error))?;
    let (mut ops, mut bytes, mut written) = (Vec::new(), 0, 0);
    for (number, line) in (1..).zip(reader.lines()) {
        let wrong = |error: &dyn std::fmt::Display| {
            Failure::Usage(format!("{}:{number}: {error} ({written} keys are written)", file.display()))
        };
        let text = line.map_err(|error| wrong(&error))?;
        if text.trim().is_empty() {
            continue;
        }
        let line: Line = serde_json::from_str(&text).map_err(|error| wrong(&error))?;
        let left = line.expires_at.map(|at| at.0.saturating_sub(values::now_ms()));
        if left == Some(0) {
            continue; // expired
        }
        if !ops.is_empty() && (ops.len() == KEYS_MAX || bytes + text.len() > BYTES_MAX) {
            written += write(client, &mut ops).await?;
            bytes = 0;
            note(&format!("{written} keys"));
        }
        bytes += text.len();
        let ttl = left.map(|left| std::time::Duration::from_millis(left).into());
        ops.push(StateOperation { op: StateOp::Set, key: line.key, value: Some(line.value), ttl });
    }
    written += write(client, &mut ops).await?;
    out.item(&json!({ "written": written }), &written.to_string(), || {
        format!("{} set", values::counted(written, "key is", "keys are"))
    })
}

async fn write(client: &Client, ops: &mut Vec<StateOperation>) -> Result<usize, Failure> {
    let ops = std::mem::take(ops);
    let count = ops.len();
    if count > 0 {
        client.state().transact(&StateTransaction { compare: Vec::new(), ops }).await?;
    }
    Ok(count)
}

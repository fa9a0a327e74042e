//! `orc audit`: lists and follows the audit log.

use std::collections::BTreeMap;

use clap::Args;
use futures::{StreamExt, stream};
use orc_client::{
    Error, EventStream,
    wire::{AuditQuery, AuditRecord, Millis, Timestamp},
};
use serde_json::Value;

use super::explain_old_node;
use crate::{
    Failure, Global, Out,
    args::values,
    connect::{client, with_timeout},
    output::{
        note,
        style::{Color, paint},
    },
    signals::show_each,
};

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  orc audit\n  orc audit --name ann --what 'token.*' --since 7d\n  orc audit -f --since 4711 -o jsonl"
)]
pub struct AuditArgs {
    /// Keeps printing new records
    #[arg(short, long)]
    follow: bool,
    /// Only records of the caller with this name
    #[arg(long)]
    name: Option<String>,
    /// Only these actions, separated by commas; patterns such as token.* are allowed
    #[arg(long, value_name = "GLOB")]
    what: Option<String>,
    /// Only records about this id or name
    #[arg(long)]
    subject: Option<String>,
    /// Starts after a record's number, or at a time (2h, 2026-03-01T00:00:00Z) [default: the newest records]
    #[arg(long, value_name = "SEQ|TIME", value_parser = position)]
    since: Option<Position>,
    /// Fails unless the cluster has this id; a restored cluster has a new id and uses numbers again
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// Ends before a record's number or a time
    #[arg(long, value_name = "SEQ|TIME", value_parser = position, conflicts_with = "follow")]
    until: Option<Position>,
    /// Maximum number of records in the list
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=500))]
    limit: u32,
}

/// A place in the audit log. Exactly one field is set.
#[derive(Debug, Clone, Copy)]
struct Position {
    seq: Option<u64>,
    time: Option<Timestamp>,
}

fn position(text: &str) -> Result<Position, String> {
    if let Ok(seq) = text.parse() {
        return Ok(Position { seq: Some(seq), time: None });
    }
    let time = match values::duration(text) {
        Ok(ago) => Timestamp(values::now_ms().saturating_sub(Millis::from(ago).0)),
        Err(_) => text
            .parse()
            .map_err(|_| "write a record's number, or a time such as 2h or 2026-03-01T00:00:00Z")?,
    };
    Ok(Position { seq: None, time: Some(time) })
}

pub(crate) async fn run(global: &Global, out: &Out, args: AuditArgs) -> Result<(), Failure> {
    let access = client(global)?.access();
    let mut query = AuditQuery::default();
    (query.name, query.what, query.subject) = (args.name, args.what, args.subject);
    (query.since, query.from) = args.since.map(|at| (at.seq, at.time)).unwrap_or_default();
    (query.before, query.until) = args.until.map(|at| (at.seq, at.time)).unwrap_or_default();
    (query.limit, query.cluster) = (Some(args.limit), args.cluster);
    with_timeout(global, async {
        if args.follow && args.since.is_some() {
            return follow(out, Vec::new(), access.audit_stream(&query).await?).await;
        }
        query.sort = args.since.is_none().then(|| "-seq".to_owned());
        let mut page = access.audit(&query).await.map_err(explain_old_node)?;
        page.items.sort_by_key(|record| record.seq);
        if args.follow {
            query.since = Some(page.last_seq);
            return follow(out, page.items, access.audit_stream(&query).await?).await;
        }
        if out.wants_one_document() {
            return out.document(&page);
        }
        page.items.iter().try_for_each(|record| show(out, record))?;
        if let Some(last) = page.items.get(args.limit as usize - 1).filter(|_| args.since.is_some()) {
            out.hint(&format!("more records may follow: --since {}", last.seq));
        }
        Ok(())
    })
    .await
}

async fn follow(out: &Out, earlier: Vec<AuditRecord>, later: EventStream) -> Result<(), Failure> {
    show_each(stream::iter(earlier).map(Ok).chain(later), |record| match record {
        Ok(record) => show(out, &record),
        Err(Error::EventsReset { first_seq }) => {
            note(&format!("the records before {first_seq} are no longer stored"));
            Ok(())
        }
        Err(error) => Err(explain_old_node(error)),
    })
    .await
}

fn show(out: &Out, record: &AuditRecord) -> Result<(), Failure> {
    if out.wants_names() { out.line(&record.seq.to_string()) } else { out.streamed(record, || line(record)) }
}

fn line(record: &AuditRecord) -> String {
    let mut data: BTreeMap<String, Value> = record.data().unwrap_or_default();
    // Callers choose parts of a record, so control characters must not reach the terminal.
    let printable = |text: &str| text.replace(char::is_control, "?");
    let plain = |value: Value| printable(&value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    let [name, what] = ["name", "what"].map(|field| values::or_dash(data.remove(field).map(plain)));
    data.retain(|field, _| !["requestId", "token", "taskId", "node"].contains(&field.as_str()));
    let details: Vec<String> =
        data.into_iter().map(|(field, value)| format!("{field}={}", plain(value))).collect();
    let (at, what) = (paint(Color::Grey, &record.at.to_string()), paint(Color::Blue, &what));
    let (subject, details) = (printable(&record.subject), values::cut(&details.join(" "), 240));
    format!("{} {at}  {name}  {what}  {subject}  {details}", record.seq).trim_end().to_owned()
}

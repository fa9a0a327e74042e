//! Records logs for `tests/stored/record_logs.sh`. Its first pass captures the entries that the tests of this
//! crate apply. Its second pass applies them under each version of the rules, and stores the results.

extern crate std;

use std::{env, fs, io::Write, path::Path, thread};

use super::{
    Header, StoredEntry,
    codec::{decode, encode},
    replica::Replica,
};
use crate::tests::*;

/// Limits for one version of the rules, which keep the files small and the replay quick.
const LOG_ENTRIES_MAX: usize = 300;
const TEST_ENTRIES_MAX: usize = 300;
const RANDOM_TEST_ENTRIES_MAX: usize = 900;

struct Log {
    initial: Rules,
    entries: Vec<(Timestamp, Proposal)>,
}

/// Replaces [`crate::apply()`] in all tests. It can capture the entry in a file that is named after the test.
pub(crate) fn apply(state: &mut State, entry: &Entry) -> Applied {
    if let Some(folder) = env::var_os("ORC_CAPTURE_TO") {
        let path = Path::new(&folder).join(thread::current().name().expect("a test's thread has a name"));
        let mut file = fs::File::options().create(true).append(true).open(path).expect("the folder exists");
        let bytes = encode(&(state.rules(), entry.rev, entry.proposed_at, &entry.proposal));
        file.write_all(&bytes).expect("the disk has room");
    }
    crate::apply(state, entry)
}

pub(super) fn write_if_requested(rules: Rules) {
    let versions = env::var("ORC_RECORD_RULES").unwrap_or_default();
    if !versions.split(' ').any(|version| version.parse() == Ok(rules.number())) {
        return;
    }
    let folder = env::var("ORC_RECORD_FROM").expect("the script names the folder");
    let mut files: Vec<_> = fs::read_dir(folder).expect("the folder exists").flatten().collect();
    files.sort_by_key(fs::DirEntry::file_name);
    let mut bytes = Vec::new();
    for file in files {
        let test = file.file_name().into_string().expect("the name of a test is text");
        let mut room = if test.contains("::random_") { RANDOM_TEST_ENTRIES_MAX } else { TEST_ENTRIES_MAX };
        for (number, log) in (1..).zip(split(&fs::read(file.path()).expect("the file is readable"))) {
            let initial = log.initial.min(rules);
            let entries = log.apply_under(rules, room.min(LOG_ENTRIES_MAX));
            if !entries.is_empty() {
                room -= entries.len();
                let header: Header = (format!("{test} #{number}"), initial, entries.len() as u64);
                bytes.extend(encode(&header));
                entries.iter().for_each(|entry| bytes.extend(encode(entry)));
            }
        }
    }
    let compressed = miniz_oxide::deflate::compress_to_vec_zlib(&bytes, 9);
    fs::write(super::path(rules), compressed).expect("the folder is writable");
}

/// Splits the entries of a test by cluster, and drops those that a second replica has repeated.
fn split(mut captured: &[u8]) -> Vec<Log> {
    let mut logs = Vec::new();
    while !captured.is_empty() {
        let (initial, rev, at, proposal): (Rules, usize, _, _) = decode(&mut captured);
        if rev == 1 {
            logs.push(Log { initial, entries: Vec::new() });
        }
        if let Some(log) = logs.last_mut().filter(|log| log.entries.len() + 1 == rev) {
            log.entries.push((at, proposal));
        }
    }
    logs.retain(|log| log.entries.len() > 1);
    logs
}

impl Log {
    /// Applies the log with `rules` as the newest version. Returns nothing if it never reaches that version.
    fn apply_under(self, rules: Rules, entries_max: usize) -> Vec<StoredEntry> {
        let mut replica = Replica::new(self.initial.min(rules));
        let mut stored = Vec::new();
        for (rev, (proposed_at, mut proposal)) in (1..).zip(self.entries).take(entries_max) {
            if let Command::RaiseRules { to } = &mut proposal.command {
                *to = rules.min(*to);
            }
            if rules_min(&proposal.command) > replica.state.rules() {
                break;
            }
            let entry = Entry { rev, proposed_at, proposal };
            let fingerprint = replica.apply(&entry);
            stored.push((proposed_at, entry.proposal, fingerprint));
        }
        if replica.state.rules() == rules { stored } else { Vec::new() }
    }
}

/// The first version under which a node proposes the command. Its result under older rules may change.
fn rules_min(command: &Command) -> Rules {
    match command {
        _ if command.describe().feature.rules_min == Rules::V7 => Rules::V7,
        Command::AskQuestion(_) | Command::DecideShown(_) => Rules::V5,
        Command::TriggerLabelledSchedule { .. } => Rules::V5,
        Command::Delivery(_) => Rules::V5,
        Command::PlanTitledSchedule(plan) if !plan.labels.is_empty() => Rules::V5,
        Command::Artifact(ArtifactCommand::Checkpoint(command)) if command.begins_link() => Rules::V6,
        Command::Artifact(ArtifactCommand::Logs(_) | ArtifactCommand::Checkpoint(_)) => Rules::V5,
        Command::Artifact(ArtifactCommand::MarkFound(_)) => Rules::V5,
        Command::Artifact(
            ArtifactCommand::FinishCompressed(_)
            | ArtifactCommand::UseCache(_)
            | ArtifactCommand::MakeRoom { .. }
            | ArtifactCommand::Expire { .. },
        ) => Rules::V6,
        Command::Access(_) | Command::Repository(_) if command.describe().feature.rules_min == Rules::V6 => {
            Rules::V6
        }
        Command::Access(_) | Command::By(_) => Rules::V4,
        Command::PlayStep { .. }
        | Command::SetVars { .. }
        | Command::CompleteTaskWithVars { .. }
        | Command::DebounceRun(_)
        | Command::PlanTitledSchedule(_)
        | Command::TriggerTitledSchedule { .. }
        | Command::LimitAction { .. }
        | Command::Artifact(_) => Rules::V3,
        Command::CreateTasks { tasks } if tasks.iter().any(|task| task.scheduling.is_some()) => Rules::V3,
        Command::Repository(_) => command.describe().feature.rules_min.max(Rules::V5),
        Command::RetireVersions { .. } | Command::SetVarsWithReaders { .. } => Rules::V5,
        Command::FailTaskWithOutput { .. } => Rules::V1,
        Command::Budget(command) if matches!(**command, crate::BudgetCommand::SpendGuess { .. }) => Rules::V6,
        Command::Budget(_) => Rules::V5,
        Command::CreateRun(create) => create.body.as_ref().map_or(Rules::V0, |body| body.rules_min()),
        Command::ApplyWorkflow(apply) => apply.definition.rules_min(),
        Command::ApplyLabelledWorkflow { apply, .. } => apply.definition.rules_min().max(Rules::V1),
        Command::RecordEvaluation { evaluation, .. } => match evaluation {
            Evaluation::Scheduled { .. } => Rules::V3,
            Evaluation::ContinuedChild(_) => Rules::V2,
            Evaluation::OfState { .. } | Evaluation::NeedFailed => Rules::V1,
            _ => Rules::V0,
        },
        _ => Rules::V0,
    }
}

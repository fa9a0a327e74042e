//! One node without a network. It commits whatever a test proposes.

use std::{path::Path, sync::Arc, time::Duration};

use openraft::{
    RaftLogReader, StorageHelper,
    storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine},
};
use orc_domain::{
    AttemptEnd, AttemptResult, ClusterConfig, Command, CreateRun, Definition, DefinitionId, EntryKind,
    EntryName, Expect, Failure, HeldAttempt, JournalCommand, Json, NewEntry, NewTask, NodeId, Outcome,
    Priority, Proposal, RegisterComponent, RunId, SessionId, StepDef, StepKind, TaskId, Timestamp, Token,
    WriteJournal,
};
use orc_raft::{
    codec::encode_proposal,
    error::{Chain, StartError},
    log::LogStore,
    store::{OpenOptions, StateMachine, StateReader},
    types::{Batch, LeaderId, LogEntry, LogId, Member, Membership, Payload},
};
use uuid::Uuid;

/// The state is written to the disk only when a test asks for it. The first fatal error panics.
pub fn options(node_id: u64) -> OpenOptions {
    OpenOptions {
        fatal: Arc::new(|fatal| panic!("fatal: {}", Chain(fatal))),
        flush_interval: Duration::from_secs(3_600),
        ..OpenOptions::new(node_id)
    }
}

pub struct Node {
    pub log: LogStore,
    pub machine: StateMachine,
    pub reader: StateReader,
    next: u64,
    /// The leader that appended the last log entry.
    leader: LeaderId,
}

pub fn place(index: u64) -> LogId {
    LogId::new(LeaderId::new(1, 1), index)
}

pub fn entry(index: u64, commands: &[Command]) -> LogEntry {
    let encoded: Vec<_> =
        commands.iter().map(|command| encode_proposal(&Proposal::from(command.clone()))).collect();
    let batch = Batch::pack(Timestamp(1_000 * index), &encoded).unwrap();
    LogEntry { log_id: place(index), payload: Payload::Normal(batch) }
}

impl Node {
    /// Opens a node and does what openraft does at startup. A new node gets its first membership.
    pub async fn open(data: &Path) -> Node {
        Node::open_with(data, options(1)).await.unwrap()
    }

    pub async fn open_with(data: &Path, options: OpenOptions) -> Result<Node, StartError> {
        let mut node = Node::open_as_is(data, options).await?;
        if node.next == 0 {
            let membership = Membership::new(
                vec![[1].into()],
                [(1, Member::default())].into_iter().collect::<std::collections::BTreeMap<_, _>>(),
            );
            node.commit_entry(LogEntry { log_id: place(0), payload: Payload::Membership(membership) }).await;
        }
        Ok(node)
    }

    /// Like [`Node::open_with`], but leaves a new log empty, as on a node that is joining.
    pub async fn open_as_is(data: &Path, options: OpenOptions) -> Result<Node, StartError> {
        let opened = orc_raft::store::open(data, options)?;
        let mut node = Node {
            log: opened.log,
            machine: opened.machine,
            reader: opened.reader,
            next: 0,
            leader: place(0).leader_id,
        };
        StorageHelper::new(&mut node.log, &mut node.machine).get_initial_state().await.unwrap();
        let last = node.log.get_log_state().await.unwrap().last_log_id;
        node.next = last.map_or(0, |id| id.index + 1);
        node.leader = last.map_or(node.leader, |id| id.leader_id);
        Ok(node)
    }

    /// Applies the log entries that were not known to be committed.
    pub async fn catch_up(&mut self) {
        let applied = self.machine.applied_state().await.unwrap().0;
        let rest = self.log.try_get_log_entries(applied.map_or(0, |id| id.index + 1)..).await.unwrap();
        if !rest.is_empty() {
            self.machine.apply(rest).await.unwrap();
        }
    }

    pub async fn append(&mut self, commands: &[Command]) -> LogEntry {
        let entry = entry(self.next, commands);
        self.log.blocking_append([entry.clone()]).await.unwrap();
        self.next += 1;
        entry
    }

    pub async fn commit(&mut self, commands: &[Command]) -> Vec<Outcome> {
        let mut entry = entry(self.next, commands);
        entry.log_id.leader_id = self.leader;
        self.commit_entry(entry).await
    }

    async fn commit_entry(&mut self, entry: LogEntry) -> Vec<Outcome> {
        let id = entry.log_id;
        self.log.blocking_append([entry.clone()]).await.unwrap();
        self.log.save_committed(Some(id)).await.unwrap();
        self.next = id.index + 1;
        self.machine.apply([entry]).await.unwrap().remove(0).0
    }

    /// Creates a mixed history of versioned keys, a component and tasks. Most of the tasks complete.
    pub async fn add_history(&mut self, from: u32, rounds: u32) {
        for round in from..from + rounds {
            let number = u128::from(round);
            self.commit(&[set("a.key", round), set(&format!("many.{round}"), round)]).await;
            self.commit(&[register(), connect(number)]).await;
            self.commit(&[Command::CreateTasks { tasks: vec![task(2 * number), task(2 * number + 1)] }])
                .await;
            for (id, token) in self.running().await.into_iter().take(3) {
                self.commit(&[Command::CompleteTask { task: id, token, output: Json::from("1") }]).await;
            }
        }
    }

    /// Creates tasks one at a time, and fails each of them permanently.
    pub async fn fail_tasks(&mut self, numbers: std::ops::Range<u128>) {
        self.commit(&[register(), connect(u128::MAX)]).await;
        for number in numbers {
            self.commit(&[Command::CreateTasks { tasks: vec![task(number)] }]).await;
            for (id, token) in self.running().await {
                let failure = Failure::new("BROKEN", "it broke");
                let fail =
                    Command::FailTask { task: id, token, failure, retryable: false, retry_after: None };
                self.commit(&[fail]).await;
            }
        }
    }

    /// Starts a run whose task parks until the signal `go`.
    pub async fn park_function(&mut self, number: u128) -> TaskId {
        let kind = StepKind::Task { action: "train".into(), config: "{}".into(), templated: false };
        self.commit(&[register(), connect(number), run_of(number, kind)]).await;
        let (task, token) = self.running().await[0];
        let name =
            EntryName { key: "go#0".into(), kind: EntryKind::Signal, digest: "".into(), begun_after: 0 };
        let entries = vec![(name, NewEntry::Signal { name: "go".into(), timeout: None })];
        let write = JournalCommand::Write(WriteJournal { task, token, after: 0, entries, dropped: vec![] });
        let end = AttemptEnd { task, token, result: AttemptResult::Parked { seen: 1 }, was_in_time: None };
        self.commit(&[Command::Journal(Box::new(write)), Command::EndAttempt(Box::new(end))]).await;
        task
    }

    pub async fn running(&self) -> Vec<(TaskId, Token)> {
        let inspection = |state: &orc_domain::State| {
            let running = state.tasks.iter();
            running.filter_map(|(id, task)| Some((*id, task.assignment.as_ref()?.token))).collect()
        };
        self.reader.inspect(inspection).await.unwrap()
    }
}

pub fn set(key: &str, value: u32) -> Command {
    let value = Some(Json::from(value.to_string()));
    Command::SetState { key: key.parse().unwrap(), value, expect: Expect::Any }
}

fn register() -> Command {
    Command::RegisterComponent(Box::new(RegisterComponent {
        id: "worker".parse().unwrap(),
        name: "Worker".into(),
        kind: "worker".into(),
        version: "1".into(),
        capabilities: vec!["train".into()],
        labels: Default::default(),
        slots: 3,
        ttl: None,
    }))
}

fn connect(session: u128) -> Command {
    Command::ConnectComponent {
        component: "worker".parse().unwrap(),
        session: SessionId(Uuid::from_u128(session)),
        node: NodeId(1),
        held: Vec::<HeldAttempt>::new(),
    }
}

pub fn task_id(number: u128) -> TaskId {
    TaskId::Single(Uuid::from_u128(number))
}

fn task(number: u128) -> NewTask {
    NewTask {
        id: task_id(number),
        name: "Train".into(),
        action: "train".into(),
        payload: Json::null(),
        priority: Priority::Normal,
        labels: Default::default(),
        dependencies: vec![],
        timeout: None,
        queue_timeout: None,
        retry: None,
        run_at: None,
        total_timeout: None,
        heartbeat_timeout: None,
        scheduling: None,
        requeued_from: None,
    }
}

/// A run that waits for an hour.
pub fn create_run(number: u128) -> Command {
    run_of(number, StepKind::Delay { duration: Duration::from_secs(3_600) })
}

fn run_of(number: u128, kind: StepKind) -> Command {
    let id = DefinitionId([1; 16]);
    let step = StepDef::new("wait", kind, ClusterConfig::default().step_retry);
    let timeout = Duration::from_secs(7_200);
    let definition = Definition { timeout, ..Definition::new(id, "flow", vec![step]) };
    let create = CreateRun::new(RunId(Uuid::from_u128(number)), id);
    Command::CreateRun(Box::new(CreateRun { body: Some(Arc::new(definition)), ..create }))
}

pub fn cancel_run(number: u128) -> Command {
    Command::CancelRun { run: RunId(Uuid::from_u128(number)), reason: "enough".into() }
}

//! An in-memory stand-in for the disk. It stores the changes of the tables and restores a state from them.

use alloc::collections::BTreeMap;

use crate::tests::*;

/// The rows that have been written to the simulated disk.
#[derive(Default)]
pub(super) struct Store {
    runs: BTreeMap<RunId, Arc<Run>>,
    tasks: BTreeMap<TaskId, Arc<Task>>,
    components: BTreeMap<ComponentId, Arc<Component>>,
    keys: BTreeMap<StateKey, Arc<KeyRecord>>,
    definitions: BTreeMap<DefinitionId, Arc<Definition>>,
    foreach_items: BTreeMap<ForEachItemsKey, Arc<ForEachItems>>,
    dead: BTreeMap<TaskId, Arc<DeadTask>>,
    workflows: BTreeMap<WorkflowName, Arc<Workflow>>,
    run_labels: BTreeMap<WorkflowName, Arc<RunLabels>>,
    schedules: BTreeMap<ScheduleId, Arc<Schedule>>,
    outputs: BTreeMap<CacheKey, Arc<CachedOutput>>,
    snapshots: BTreeMap<u64, Arc<Snapshot>>,
    saved: BTreeMap<SavedPlace, Arc<SavedKey>>,
    messages: BTreeMap<MessagePlace, Arc<QueuedMessage>>,
    dead_messages: BTreeMap<MessageId, Arc<DeadMessage>>,
    debounced: BTreeMap<DebounceId, Arc<DebouncedRun>>,
    deliveries: BTreeMap<crate::Text, Arc<crate::DeliveryLog>>,
    intakes: BTreeMap<crate::Text, Arc<crate::Intake>>,
    accounts: BTreeMap<StateKey, Arc<crate::Account>>,
    costs: BTreeMap<TaskId, Arc<crate::Cost>>,
    run_costs: BTreeMap<RunId, Arc<crate::MicroUsd>>,
    guesses: BTreeMap<RunId, Arc<crate::Guess>>,
    journal_users: BTreeMap<TaskId, Arc<JournalUsers>>,
    heads: BTreeMap<crate::Text, Arc<crate::Head>>,
    statuses: BTreeMap<crate::Text, Arc<crate::CommitStatus>>,
    workspaces: BTreeMap<WorkspaceKey, Arc<Workspace>>,
    scheduler: BTreeMap<Text, Arc<SchedulerRow>>,
    artifacts: BTreeMap<ArtifactId, Arc<Artifact>>,
    artifact_holds: BTreeMap<RunId, Arc<ArtifactHold>>,
    repositories: BTreeMap<crate::Text, Arc<crate::Repository>>,
    environments: BTreeMap<crate::Text, Arc<crate::Environment>>,
    answers: Vec<AnswerRecord>,
    meta: Meta,
}

fn write<K: Ord + Clone, V: Clone>(rows: &mut BTreeMap<K, Arc<V>>, table: &mut Table<K, V>) {
    for change in table.drain() {
        match change {
            Change::Put(key, row) => {
                rows.insert(key, row);
            }
            Change::Delete(key) => assert!(rows.remove(&key).is_some(), "only existing rows are deleted"),
            Change::Archive { key, was_stored, .. } => assert_eq!(rows.remove(&key).is_some(), was_stored),
            Change::Forget(_) => {}
        }
    }
}

fn restore<K: Ord + Clone, V: Clone>(rows: &BTreeMap<K, Arc<V>>, table: &mut Table<K, V>) {
    for (key, row) in rows {
        table.restore(key.clone(), (**row).clone());
    }
}

impl Store {
    pub(super) fn drain(&mut self, state: &mut State) {
        write(&mut self.runs, &mut state.runs);
        write(&mut self.tasks, &mut state.tasks);
        write(&mut self.components, &mut state.components);
        write(&mut self.keys, &mut state.keys);
        write(&mut self.definitions, &mut state.definitions);
        write(&mut self.foreach_items, &mut state.foreach_items);
        write(&mut self.dead, &mut state.dead);
        state.versions.drain();
        write(&mut self.workflows, &mut state.workflows);
        state.workflow_versions.drain();
        write(&mut self.run_labels, &mut state.run_labels);
        write(&mut self.schedules, &mut state.schedules);
        write(&mut self.outputs, &mut state.outputs);
        write(&mut self.snapshots, &mut state.snapshots);
        write(&mut self.saved, &mut state.saved);
        write(&mut self.messages, &mut state.messages);
        write(&mut self.dead_messages, &mut state.dead_messages);
        write(&mut self.debounced, &mut state.debounced);
        write(&mut self.deliveries, &mut state.deliveries);
        write(&mut self.intakes, &mut state.intakes);
        write(&mut self.accounts, &mut state.accounts);
        write(&mut self.costs, &mut state.costs);
        write(&mut self.run_costs, &mut state.run_costs);
        write(&mut self.guesses, &mut state.guesses);
        state.journal_entries.drain();
        write(&mut self.journal_users, &mut state.journal_users);
        write(&mut self.heads, &mut state.heads);
        write(&mut self.statuses, &mut state.statuses);
        write(&mut self.workspaces, &mut state.workspaces);
        write(&mut self.scheduler, &mut state.scheduler);
        write(&mut self.repositories, &mut state.repositories);
        write(&mut self.environments, &mut state.environments);
        write(&mut self.artifacts, &mut state.artifacts);
        write(&mut self.artifact_holds, &mut state.artifact_holds);
        self.answers.append(&mut state.journal.answers);
        state.journal.events.clear();
        self.meta = state.meta.clone();
    }

    pub(super) fn load(&self) -> State {
        let mut state = State { meta: self.meta.clone(), ..State::default() };
        restore(&self.runs, &mut state.runs);
        restore(&self.tasks, &mut state.tasks);
        restore(&self.components, &mut state.components);
        restore(&self.keys, &mut state.keys);
        restore(&self.definitions, &mut state.definitions);
        restore(&self.foreach_items, &mut state.foreach_items);
        restore(&self.dead, &mut state.dead);
        restore(&self.workflows, &mut state.workflows);
        restore(&self.run_labels, &mut state.run_labels);
        restore(&self.schedules, &mut state.schedules);
        restore(&self.outputs, &mut state.outputs);
        restore(&self.snapshots, &mut state.snapshots);
        restore(&self.saved, &mut state.saved);
        restore(&self.messages, &mut state.messages);
        restore(&self.dead_messages, &mut state.dead_messages);
        restore(&self.debounced, &mut state.debounced);
        restore(&self.deliveries, &mut state.deliveries);
        restore(&self.intakes, &mut state.intakes);
        restore(&self.accounts, &mut state.accounts);
        restore(&self.costs, &mut state.costs);
        restore(&self.run_costs, &mut state.run_costs);
        restore(&self.guesses, &mut state.guesses);
        restore(&self.journal_users, &mut state.journal_users);
        restore(&self.heads, &mut state.heads);
        restore(&self.statuses, &mut state.statuses);
        restore(&self.workspaces, &mut state.workspaces);
        restore(&self.scheduler, &mut state.scheduler);
        restore(&self.repositories, &mut state.repositories);
        restore(&self.environments, &mut state.environments);
        restore(&self.artifacts, &mut state.artifacts);
        restore(&self.artifact_holds, &mut state.artifact_holds);
        for answer in &self.answers {
            state.restore_answer(answer.clone());
        }
        state.restore_indexes();
        state
    }
}

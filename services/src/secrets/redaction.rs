//! Decides which secrets are hidden in the logs, errors and results of a task. Hiding the secrets of other
//! workflows would corrupt values, and would confirm guesses of these secrets. See decision 050.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use orc_api::{ID_TOKEN_SECRET, LOG_LINE_BYTES_MAX};
use orc_domain::{GitOrigin, Json, Rights, Run, StepKind, TaskId, Trust, WorkflowName};
use orc_internal::redaction::{Cuts, End, Part, Redacted, Redactor, secret_in_patch, without_token_lines};
use orc_workflow::expression::fill_secrets;
use serde_json::value::{RawValue, to_raw_value};

use super::{Absence, SecretStore, masks, of_run, store::KnownSecrets};
use crate::{identity, replica::Cluster};

/// The JavaScript library cuts an error message at this many UTF-16 units.
const JAVASCRIPT_MESSAGE_UNITS: usize = 4096;
/// The log names at most this many changed outputs of an attempt, and as many variables.
const NOTICES_MAX: usize = 20;
/// The outputs in which scripts and agents keep the end of a stream.
const STREAM_OUTPUTS: [&str; 3] = ["stdout", "stderr", "text"];
/// `truncated` does not say which stream was cut, but a cut one is longer than this.
const TAIL_BYTES_MIN: usize = 1024;

/// Hides secrets in the texts of one task.
pub struct Redaction<'g> {
    cluster: &'g Cluster,
    known: Arc<KnownSecrets>,
    task: Option<TaskId>,
    /// Determined at the first match, because most texts have none. Without a scope, all secrets are hidden.
    scope: OnceCell<Option<Scope>>,
    /// Finds the masked values of the task's run, if it has any.
    masks: OnceCell<Option<Redactor>>,
    /// Applies if the run has ended. See [`SecretStore::may_have_identity`].
    pub(crate) may_have_identity: bool,
    /// The lines for the attempt's log that name the values that were changed.
    pub notices: Vec<String>,
}

#[derive(Default)]
struct Scope {
    workflow: Option<WorkflowName>,
    /// The names of the secrets that the task can have received, directly or through the files of other steps.
    received: BTreeSet<String>,
    /// Secrets that only other steps can get. Hiding their pieces would confirm a guess byte by byte.
    named: BTreeSet<String>,
    is_fork: bool,
    /// Whether any step of the file asks for an identity token.
    has_identity: bool,
}

impl SecretStore {
    /// `task` is `None` for the error of a message.
    pub fn redaction(&self, task: Option<TaskId>) -> Redaction<'_> {
        let known = self.current();
        let (scope, masks) = (OnceCell::new(), OnceCell::new());
        Redaction {
            cluster: &self.cluster,
            known,
            task,
            scope,
            masks,
            may_have_identity: true,
            notices: Vec::new(),
        }
    }

    /// Whether an identity token can have reached the task, even if its run has ended. In doubt, it can.
    pub(crate) async fn may_have_identity(&self, task: TaskId) -> bool {
        let is_enabled = self.cluster.access().sealed_settings.contains_key(identity::SETTING);
        let mut next = task.step().filter(|_| is_enabled).map(|(run, _)| run);
        while let Some(id) = next {
            let Ok(Some(run)) = self.cluster.find_run(id).await else { break };
            if run.origin.git.as_ref().is_none_or(|git| git.is_fork()) {
                return false;
            }
            next = run.parent.as_ref().map(|parent| parent.run);
            if next.is_none()
                && let Ok(Some(definition)) = self.cluster.find_definition(run.definition).await
            {
                return definition.all_steps().any(|step| {
                    matches!(&step.kind, StepKind::Task { config, .. } if config.as_str().contains(ID_TOKEN_SECRET))
                });
            }
        }
        true
    }
}

impl Redaction<'_> {
    /// Hides secrets and the run's masked values in a log line or an error message.
    pub fn text(&self, text: String) -> String {
        let text = self.without_secrets(text);
        let redactor = self.masks.get_or_init(|| {
            let masked = masks::of_task(self.cluster, self.task?);
            (!masked.is_empty()).then(|| Redactor::with_masks(&[], &masked))
        });
        let end = if may_be_cut(&text) { End::Cut } else { End::Complete };
        let redacted = redactor.as_ref().and_then(|masks| masks.redact_message(&text, end, &|_, _| true));
        redacted.map_or(text, |redacted| redacted.text)
    }

    /// Keeps masked values. It also hides the secrets that the workflow may use but does not.
    pub fn without_secrets(&self, text: String) -> String {
        let wanted = |name: &str, part: Part| {
            self.scope().is_none_or(|scope| {
                let may_use = || self.known.get(name, scope.workflow.as_ref()) != Err(Absence::OutOfScope);
                scope.hides(name, part) || (part != Part::Piece && !scope.is_fork && may_use())
            })
        };
        let end = if may_be_cut(&text) { End::Cut } else { End::Complete };
        let redacted = self.known.redactor.redact_message(&text, end, &wanted);
        let text = redacted.map_or(text, |redacted| redacted.text);
        if !self.known.rows.sealed_settings.contains_key(identity::SETTING) {
            return text;
        }
        without_token_lines(&text)
            .filter(|_| self.scope().map_or(self.may_have_identity, |scope| scope.has_identity))
            .unwrap_or(text)
    }

    /// Redacts the output of an attempt. `end` says how its streams have ended.
    pub fn output(&mut self, json: &str, end: End) -> Json {
        let changed = self.streams(json, end);
        self.result(changed.as_deref().unwrap_or(json), "output")
    }

    /// Hides pieces at both ends of the streams. A worker does not know a secret from another step's file.
    fn streams(&mut self, json: &str, end: End) -> Option<String> {
        let is_truncated = json.contains(r#""truncated":true"#);
        if !is_truncated && end == End::Complete {
            return None;
        }
        let mut fields: BTreeMap<String, Box<RawValue>> = serde_json::from_str(json).ok()?;
        let mut is_changed = false;
        for name in STREAM_OUTPUTS {
            let Some(value) = fields.get_mut(name) else { continue };
            let Ok(text) = serde_json::from_str::<String>(value.get()) else { continue };
            let cuts = Cuts { start: is_truncated && text.len() > TAIL_BYTES_MIN, end };
            let redacted = self
                .known
                .redactor
                .redact_excerpt(&text, cuts, &|name, part| self.hides_in_results(name, part));
            if let Some(redacted) = redacted {
                self.notices.push(redacted.notice(&format!("the output `{name}`")));
                *value = to_raw_value(&redacted.text).expect("a text serializes");
                is_changed = true;
            }
        }
        is_changed.then(|| serde_json::to_string(&fields).expect("JSON values serialize"))
    }

    /// Whether a result would not keep this text as it is.
    pub fn has_secret(&self, text: &str) -> bool {
        self.changes_result(&serde_json::Value::from(text).to_string())
    }

    pub fn changes_result(&self, json: &str) -> bool {
        self.json(json).is_some()
    }

    /// Redacts a result, and adds a notice for each changed field. `noun` says what the fields are.
    pub fn result(&mut self, json: &str, noun: &str) -> Json {
        let Some(redacted) = self.json(json) else { return Json::from(json) };
        let fields: BTreeMap<String, &RawValue> = serde_json::from_str(json).unwrap_or_default();
        let notice = |(name, value): (String, &RawValue)| {
            Some(self.json(value.get())?.notice(&format!("the {noun} `{}`", self.text(name))))
        };
        let notices: Vec<String> = fields.into_iter().filter_map(notice).take(NOTICES_MAX).collect();
        if notices.is_empty() {
            self.notices.push(redacted.notice("the result"));
        }
        self.notices.extend(notices);
        Json::from(redacted.text)
    }

    /// The name of a secret of the task's run that `patch` adds.
    pub fn secret_in_patch(&self, patch: &[u8]) -> Option<String> {
        let secrets = self.known.hidden().filter(|(name, _)| self.hides_in_results(name, Part::Whole));
        secret_in_patch(patch, secrets)
    }

    fn json(&self, json: &str) -> Option<Redacted> {
        self.known.redactor.redact_json(json, &|name, part| self.hides_in_results(name, part))
    }

    fn hides_in_results(&self, name: &str, part: Part) -> bool {
        part != Part::Line && self.scope().is_none_or(|scope| scope.hides(name, part))
    }

    fn scope(&self) -> Option<&Scope> {
        self.scope.get_or_init(|| Scope::of(self.cluster, &self.known, self.task?)).as_ref()
    }
}

impl Scope {
    fn hides(&self, name: &str, part: Part) -> bool {
        self.received.contains(name) || (part != Part::Piece && self.named.contains(name))
    }

    /// Covers the task's run, the runs that called it, and the workflows that these runs can call. Returns `None`
    /// if the run has ended, or if this node has not applied its start yet.
    fn of(cluster: &Cluster, known: &KnownSecrets, task: TaskId) -> Option<Scope> {
        let Some((run, _)) = task.step() else { return Some(Scope::default()) };
        let run = cluster.run(&run)?;
        let workflow = run.origin.workflow.as_ref().map(|stored| stored.name.clone());
        let runs: Vec<_> =
            std::iter::successors(Some(run), |run| cluster.run(&run.parent.as_ref()?.run)).collect();
        let begun = runs.last()?.created_at;
        let bound = runs.last()?.binding.as_ref().map(|binding| binding.rev);
        let mut pending: Vec<_> =
            runs.iter().map(|run| cluster.definition(&run.definition)).collect::<Option<_>>()?;
        let (mut visited, mut received) = (BTreeSet::new(), BTreeSet::new());
        let file = runs.last().filter(|top| top.origin.workflow.is_none()).map(|top| top.definition);
        let (git, mut of_file) = (runs[0].origin.git.as_deref(), BTreeSet::new());
        let rights = git.map(|git| Rights::of(git, known.rows.repositories.get(&git.repo).map(|row| &**row)));
        while let Some(definition) = pending.pop() {
            if !visited.insert(definition.id) {
                continue;
            }
            // A stored workflow can have the same content as the file that calls it.
            let is_stored = |run: &Arc<Run>| run.definition == definition.id && run.origin.workflow.is_some();
            let is_file = file == Some(definition.id) && !runs.iter().any(is_stored);
            for step in definition.steps.iter().chain(definition.blocks.iter().flatten()) {
                if let StepKind::Task { config, .. } = &step.kind {
                    add_secrets_of(config, if is_file { &mut of_file } else { &mut received });
                } else if let StepKind::Workflow { name, version, .. } = &step.kind
                    && rights.is_none_or(|rights| !is_file || rights.check_workflow(name).is_ok())
                    && let Some(called) = name.parse().ok().and_then(|name| cluster.workflow(&name))
                {
                    pending.extend(cluster.definition(&called.definition));
                    // An earlier version is not in memory. It can have used any secret that its workflow may use.
                    let is_newer = called.applied_at > begun || bound.is_some_and(|rev| called.rev > rev);
                    if version.map_or(is_newer, |pinned| u64::from(pinned) != called.version) {
                        let usable = known.hidden().filter(|(name, _)| {
                            known.get(name, Some(&called.name)) != Err(Absence::OutOfScope)
                        });
                        received.extend(usable.map(|(name, _)| name.to_owned()));
                    }
                }
            }
        }
        let mut scope = Scope { workflow, received, ..Scope::default() };
        let own = &runs[0].origin;
        let is_withheld = |name: &String| {
            known.get(name, own.trusted_workflow()) == Err(Absence::OutOfScope)
                && known.rows.secrets.get(name.as_str()).is_some_and(|row| row.updated_at <= begun)
        };
        if runs.last()?.origin.trusted_workflow().is_none() {
            // The author of a file may call a workflow without being allowed to know its secrets.
            let is_foreign = |name: &String| own.repository_file().is_some() || is_withheld(name);
            (scope.named, scope.received) =
                std::mem::take(&mut scope.received).into_iter().partition(is_foreign);
        }
        if let Some(git) = git {
            scope.add_commit(known, git, of_run::environment(cluster, &runs[0]).as_deref(), of_file);
        } else {
            // The file of a clone starts even if it names a secret that it cannot get.
            scope.received.extend(of_file.into_iter().filter(|name| !is_withheld(name)));
        }
        Some(scope)
    }

    /// `names` are the secrets that the commit's file names, whether or not it gets them.
    fn add_commit(
        &mut self,
        known: &KnownSecrets,
        git: &GitOrigin,
        environment: Option<&str>,
        mut names: BTreeSet<String>,
    ) {
        let is_trusted = git.trust == Trust::Trusted;
        names.extend(self.received.iter().chain(&self.named).cloned());
        if !is_trusted {
            self.received.clear();
            self.named.clear();
        }
        self.is_fork = git.is_fork();
        self.has_identity = !git.is_fork() && names.contains(ID_TOKEN_SECRET);
        for (key, _) in known.hidden().filter(|_| !git.is_fork()) {
            // A deleted secret has no row any more, so only its key tells its repository.
            let Some((Some(repo), within, name)) = orc_api::split_secret_name(key) else { continue };
            if repo != &*git.repo || !names.contains(name) {
                continue;
            }
            let scope = known.rows.secrets.get(key).and_then(|row| row.scope.as_ref());
            let gets = match within {
                Some(_) => within == environment,
                None => is_trusted || scope.is_some_and(|scope| scope.for_branches),
            };
            let set = if gets { &mut self.received } else { &mut self.named };
            set.insert(key.to_owned());
        }
    }
}

/// Adds the names of the secrets that the delivery of a step fills in.
fn add_secrets_of(config: &Json, names: &mut BTreeSet<String>) {
    // Many steps inherit the same secrets, and a text search is much faster than parsing.
    let ends_name = |letter: char| !letter.is_ascii_alphanumeric() && letter != '_';
    let mut mentioned =
        config.as_str().split("secrets.").skip(1).filter_map(|rest| rest.split(ends_name).next());
    if mentioned.all(|name| names.contains(name)) {
        return;
    }
    let record = |name: &str| {
        names.insert(name.to_owned());
        Some("")
    };
    fill_secrets(config, &Json::from("null"), record).expect("every name has a value");
}

/// Whether the text has a length at which a worker library cuts log lines or error messages.
fn may_be_cut(text: &str) -> bool {
    text.len() >= LOG_LINE_BYTES_MAX
        || (text.len() >= JAVASCRIPT_MESSAGE_UNITS && text.encode_utf16().count() == JAVASCRIPT_MESSAGE_UNITS)
}

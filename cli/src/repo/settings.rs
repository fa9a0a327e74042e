//! The flags that `orc repo add` and `orc repo set` share.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use orc_client::wire::RepoSettings;

use super::connection::Secret;
use crate::{Failure, args::values};

#[derive(Debug, Args)]
pub struct SettingsArgs {
    /// Asks the host for new commits this often, for a cluster that no hook can reach; 0 turns it off
    #[arg(long, value_name = "INTERVAL", value_parser = values::duration)]
    poll: Option<Duration>,
    /// Posts a chat message here when the default branch breaks or recovers, and when an approval waits
    #[arg(long, value_name = "URL")]
    notify: Option<String>,
    /// Trusts these tags like the default branch; protect them on the host
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    tags: Option<Vec<String>>,
    /// Uses only workers with these labels
    #[arg(long, value_name = "NAME=VALUE", value_delimiter = ',')]
    grant_workers: Option<Vec<String>>,
    /// Lets runs read and write these state keys
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    grant_state: Option<Vec<String>>,
    /// Lets runs publish these types of events
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    grant_events: Option<Vec<String>>,
    /// Lets runs start these stored workflows
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    grant_workflows: Option<Vec<String>>,
    /// Lets runs use these actions besides scripts, such as http or agent
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    grant_actions: Option<Vec<String>>,
    /// Lets runs send messages to components
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    grant_messages: Option<bool>,
    /// Lets checkouts read these repositories of the same host as submodules, such as acme/lib
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    grant_submodules: Option<Vec<String>>,
    /// Pushes the branches of agents to this fork, whose commits get no secrets of the host's CI; auto creates one
    #[arg(long, value_name = "PATH")]
    agent_fork: Option<String>,
    /// Accepts that the host's CI runs the commits of agents with its secrets
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    share_ci_secrets: Option<bool>,
    /// Takes the issues from a team in Linear, such as linear:ENG, or from the host; asks for Linear's key
    #[arg(long, value_name = "TRACKER")]
    tracker: Option<String>,
    /// Reads Linear's API key from this file; - is stdin [default: LINEAR_API_KEY, or a prompt]
    #[arg(long, value_name = "FILE", requires = "tracker")]
    tracker_key_file: Option<PathBuf>,
    /// The address of Linear's API, if it is not the usual one
    #[arg(long, value_name = "URL", requires = "tracker")]
    tracker_url: Option<String>,
    /// Shows the verdict of the default branch as an image that needs no token
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    public_badge: Option<bool>,
    /// Lets callers without a token read runs and their logs, but no artifacts
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    public: Option<bool>,
    /// Limits the tasks that run at once; forks get half of each limit, and 0 restores a default
    #[arg(long, value_name = "COUNT")]
    max_running_tasks: Option<u32>,
    /// Limits the runs that are at work at once
    #[arg(long, value_name = "COUNT")]
    max_active_runs: Option<u32>,
    /// Limits the runs that have not ended, with their items and blocks
    #[arg(long, value_name = "COUNT")]
    max_live_runs: Option<u32>,
    /// Limits the size of the compiled files of these runs
    #[arg(long, value_name = "MIB")]
    max_definition_mib: Option<u32>,
    /// Caps the timeout of a fork's runs and steps [default: 6h]
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    fork_timeout: Option<Duration>,
}

impl SettingsArgs {
    pub(super) fn request(self) -> Result<RepoSettings, Failure> {
        let mut settings = RepoSettings::default();
        settings.poll = self.poll.map(Into::into);
        settings.notify = self.notify;
        settings.tags = self.tags.map(ref_patterns);
        settings.grant_state = self.grant_state.map(without_empty);
        settings.grant_events = self.grant_events.map(without_empty);
        settings.grant_workflows = self.grant_workflows.map(without_empty);
        settings.grant_actions = self.grant_actions.map(without_empty);
        settings.grant_messages = self.grant_messages;
        settings.grant_submodules = self.grant_submodules.map(without_empty);
        settings.public_badge = self.public_badge;
        settings.public = self.public;
        if self.tracker.as_ref().is_some_and(|tracker| tracker.starts_with("linear:")) {
            let question = "API key of Linear that may write (hidden; Enter keeps a stored one): ";
            let source =
                Secret { flag: "--tracker-key-file", variable: "LINEAR_API_KEY", question: Some(question) };
            settings.tracker_key = source.read(self.tracker_key_file.as_deref())?;
        }
        (settings.tracker, settings.tracker_url) = (self.tracker, self.tracker_url);
        (settings.agent_fork, settings.share_ci_secrets) = (self.agent_fork, self.share_ci_secrets);
        settings.max_running_tasks = self.max_running_tasks;
        settings.max_active_runs = self.max_active_runs;
        settings.max_live_runs = self.max_live_runs;
        settings.max_definition_mib = self.max_definition_mib;
        settings.fork_timeout = self.fork_timeout.map(Into::into);
        if let Some(labels) = self.grant_workers.map(without_empty) {
            let labels: Result<_, String> = labels.iter().map(|label| values::label(label)).collect();
            settings.grant_workers =
                Some(labels.map_err(|advice| Failure::Usage(format!("--grant-workers: {advice}")))?);
        }
        Ok(settings)
    }
}

pub(super) fn without_empty(mut words: Vec<String>) -> Vec<String> {
    words.retain(|word| !word.is_empty());
    words
}

/// Joins the words that the flag has split at a comma inside `{a,b}`.
pub(super) fn ref_patterns(words: Vec<String>) -> Vec<String> {
    let mut patterns: Vec<String> = Vec::new();
    for word in words {
        match patterns.last_mut().filter(|last| last.matches('{').count() > last.matches('}').count()) {
            Some(open) => *open = format!("{open},{word}"),
            None => patterns.push(word),
        }
    }
    without_empty(patterns)
}

//! `orc context`: lists, selects and deletes the clusters that `orc login` has saved.

use clap::Subcommand;
use orc_client::{
    contexts::{Context, Contexts, FILE_BYTES_MAX, NONE},
    tls::fingerprint,
};
use serde::Serialize;

use crate::{
    Failure, Out,
    output::{Column, column, note, wide},
    private_file,
};

#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Lists the saved contexts
    #[command(alias = "ls", after_help = "Example:\n  orc context list")]
    List,
    /// Selects the context that commands use
    #[command(after_help = "Examples:\n  orc context use prod\n  orc context use none")]
    Use {
        /// Name of the context, or `none`
        name: String,
    },
    /// Deletes a context from this machine; its token stays valid
    #[command(alias = "rm", after_help = "Example:\n  orc context delete staging")]
    Delete {
        /// Name of the context
        name: String,
    },
}

/// A context without its token.
#[derive(Serialize)]
pub(crate) struct ContextView {
    name: String,
    current: bool,
    addresses: Vec<String>,
    user: Option<String>,
    fingerprint: Option<String>,
}

impl ContextView {
    pub(crate) fn of(contexts: &Contexts, name: &str) -> Result<ContextView, Failure> {
        let Context { addresses, user, ca, .. } =
            contexts.get(name).map_err(|error| Failure::NotFound(error.to_string()))?.clone();
        let current = contexts.current.as_deref() == Some(name);
        Ok(ContextView {
            name: name.to_owned(),
            current,
            addresses,
            user,
            fingerprint: ca.as_deref().and_then(fingerprint),
        })
    }
}

const COLUMNS: [Column<ContextView>; 5] = [
    column("NAME", |view, _| view.name.clone()),
    column("CURRENT", |view, _| if view.current { "yes" } else { "no" }.to_owned()),
    column("USER", |view, _| view.user.as_deref().unwrap_or("-").to_owned()),
    column("ADDRESSES", |view, _| view.addresses.join(",")),
    wide("AUTHORITY", |view, _| view.fingerprint.as_deref().unwrap_or("-").to_owned()),
];

pub(crate) fn run(out: &Out, command: ContextCommand) -> Result<(), Failure> {
    match command {
        ContextCommand::List => {
            let contexts = Contexts::load()?;
            let views = contexts.by_name.keys().map(|name| ContextView::of(&contexts, name));
            out.all(views.collect::<Result<Vec<_>, _>>()?, &COLUMNS, |view| view.name.clone())
        }
        ContextCommand::Use { name } => {
            let view = update(|contexts| {
                contexts.current = (name != NONE).then(|| name.clone());
                contexts.current.as_ref().map(|name| ContextView::of(contexts, name)).transpose()
            })?;
            if view.is_some() {
                note_overrides();
            }
            out.item(&view, &name, || format!("The current context is {name}"))
        }
        ContextCommand::Delete { name } => {
            let view = update(|contexts| {
                contexts.current.take_if(|current| *current == name);
                let view = ContextView::of(contexts, &name);
                contexts.by_name.remove(&name);
                view
            })?;
            out.item(&view, &name, || format!("Context {name} is deleted"))
        }
    }
}

/// Changes the file of contexts under a lock. If `change` fails, the file stays as it was.
pub(crate) fn update<T>(change: impl FnOnce(&mut Contexts) -> Result<T, Failure>) -> Result<T, Failure> {
    let no_folder = || Failure::Usage("contexts need a folder: set HOME or XDG_CONFIG_HOME".to_owned());
    let path = Contexts::path().ok_or_else(no_folder)?;
    let _lock = private_file::lock(&path).map_err(|error| Failure::file(&path, &error))?;
    let mut contexts = Contexts::load()?;
    let result = change(&mut contexts)?;
    let text = toml::to_string(&contexts).expect("tables of strings have a TOML form");
    if text.len() > FILE_BYTES_MAX {
        return Err(Failure::Usage(format!(
            "{} would exceed {FILE_BYTES_MAX} bytes: delete some contexts",
            path.display()
        )));
    }
    private_file::write(&path, &text).map_err(|error| Failure::file(&path, &error))?;
    Ok(result)
}

/// Names the variables that come before the current context.
pub(crate) fn note_overrides() {
    let mut names = vec!["ORC_LOCAL", "ORC_CONTEXT", "ORC_ADDR", "ORC_TOKEN", "ORC_TOKEN_FILE"];
    names.retain(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
    if !names.is_empty() {
        note(&format!("the environment comes before the current context: unset {}", names.join(" ")));
    }
}

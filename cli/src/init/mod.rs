//! `orc init`: writes a first workflow file that installs and tests the project in a folder.

mod agent;
mod compiled;
mod host_ci;
mod java;
mod node;
mod php;
mod project;
mod python;
mod registries;
mod render;
mod ruby;
mod survey;
#[cfg(test)]
mod tests;
mod tools;

use std::{
    fs,
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
};

use clap::Args;
use orc_workflow::definition::repository::FOLDER;
use serde_json::json;

use crate::{Failure, Out, output::note};
use survey::Survey;
use tools::{Choice, Machine};

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  orc init\n  orc init --agent\n  orc init ../shop")]
pub struct InitArgs {
    /// The root of the repository [default: the current folder]
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    /// Also writes .orc/issue.yaml, which lets an agent resolve issues, and runs the tests in a sandbox
    #[arg(long)]
    agent: bool,
    /// Like --agent, and also writes .orc/plan.yaml, which splits a requirement into such issues
    #[arg(long)]
    plan: bool,
    /// Writes .orc/ci.yaml although the host's own CI already tests pull requests
    #[arg(long)]
    ci: bool,
}

pub(crate) fn run(out: &Out, args: InitArgs) -> Result<(), Failure> {
    let root = args.folder.unwrap_or_default();
    let of_host = host_ci::find(&root).filter(|_| !args.ci);
    let machine = |program: &str| tools::of_this_machine(&root, program);
    if args.agent || args.plan {
        return agent::run(out, &root, &machine, of_host.as_deref(), args.plan);
    }
    if let Some(path) = of_host.filter(|_| existing(&root.join(FOLDER).join("ci.yaml")).is_none()) {
        let line =
            format!("Wrote nothing, because {path} already tests this project, and orc reads its results");
        out.item(&json!({ "file": null, "languages": [], "hostCi": path }), "", || line)?;
        out.hint("to let an agent resolve issues: orc init --agent. To run the tests in orc as well: orc init --ci");
        return Ok(());
    }
    let (path, survey, tools) = write(&root, &machine)?;
    let file = path.display().to_string();
    let line = format!("Wrote {file} for {}", survey.description());
    out.item(
        &json!({ "file": file, "languages": survey.languages(), "untested": survey.untested }),
        &file,
        || line,
    )?;
    warn(&root, &tools);
    warn_of_tests(&survey);
    out.hint("the steps come from the manifests alone: add the services, generated files and options that your tests need");
    out.hint(&format!("next, while `orc dev` runs in another terminal: orc run {file} --watch"));
    out.hint("to test every push, commit the file and connect the repository: orc repo add URL");
    Ok(())
}

fn write(root: &Path, machine: Machine<'_>) -> Result<(PathBuf, Survey, Choice), Failure> {
    let path = root.join(FOLDER).join("ci.yaml");
    if let Some(found) = existing(&path) {
        return Err(exists(&found));
    }
    let survey = survey::of(root)?;
    let tools = tools::choose(&survey.recipes, machine);
    create(&path, &render::file(&survey, &tools, None))?;
    Ok((path, survey, tools))
}

/// Says what a green run of the written tests does not show.
fn warn_of_tests(survey: &Survey) {
    for recipe in &survey.recipes {
        let place = if recipe.folder.is_empty() { String::new() } else { format!("in {}, ", recipe.folder) };
        let no_tests = recipe
            .lacks_tests
            .then_some("the project has no tests, so a green run only shows that it builds");
        recipe
            .warning
            .into_iter()
            .chain(no_tests)
            .for_each(|warning| note(&format!("warning: {place}{warning}")));
    }
    if let Some(list) = render::untested(survey) {
        note(&format!(
            "warning: no step tests {list}. If a green run should cover one of them, add a step for it"
        ));
    }
}

fn warn(root: &Path, tools: &Choice) {
    for warning in &tools.warnings {
        note(&format!("warning: {warning}"));
    }
    if !root.join(".git").exists() {
        note("warning: this folder is not the root of a git clone, and only the `.orc` of a root runs");
    }
}

/// Finds the file with either ending of YAML.
fn existing(path: &Path) -> Option<PathBuf> {
    [path.to_owned(), path.with_extension("yml")].into_iter().find(|path| path.exists())
}

fn exists(path: &Path) -> Failure {
    let text = "exists already, so nothing was written: check it with `orc validate`, or move it away";
    Failure::FileExists(format!("{} {text}", path.display()))
}

fn create(path: &Path, text: &str) -> Result<(), Failure> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(|error| Failure::file(folder, &error))?;
    }
    match fs::File::create_new(path).and_then(|mut file| file.write_all(text.as_bytes())) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(exists(path)),
        Err(error) => Err(Failure::file(path, &error)),
    }
}

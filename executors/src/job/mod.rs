//! The folders that the steps of one workspace share besides the workspace itself. See decision 091.

mod confined;
mod temp;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use orc_client::TaskError;

pub(crate) use confined::{ConfinedFolders, is_mount_link, mount_point};
pub(crate) use temp::{TempFolder, remove_temp_folder, restore_temp_folder, temp_folder_of, temp_path_of};

use crate::Workdir;
use crate::place::no_folder;
use crate::setup::StepSetup;
use crate::workdir::AttemptDir;

/// The private file that marks a job with its own home, which it keeps on a worker without `--job-homes`.
pub(crate) const HOME_MARK: &str = "has-home";

/// Gives an unconfined step the folders of its job, unless `env` names others. Keep the result while the step runs.
pub(crate) fn add_variables(
    workdir: &Workdir,
    setup: &StepSetup,
    dir: &AttemptDir,
    env: &mut BTreeMap<String, String>,
) -> Result<Option<TempFolder>, TaskError> {
    let Some(workspace) = dir.workspace.as_ref().filter(|_| !setup.is_isolated()) else { return Ok(None) };
    if let Some(home) = home_of(workdir, dir) {
        fs::create_dir_all(&home).map_err(no_folder)?;
        fs::write(workspace.private.join(HOME_MARK), "").map_err(no_folder)?;
        env.entry("HOME".to_owned()).or_insert_with(|| home.display().to_string());
    }
    let temp = TempFolder::open(&workspace.private).map_err(no_folder)?;
    env.entry("TMPDIR".to_owned()).or_insert_with(|| temp.path().display().to_string());
    Ok(Some(temp))
}

/// The home of a job's unconfined steps, unless they have the worker's.
pub(crate) fn home_of(workdir: &Workdir, dir: &AttemptDir) -> Option<PathBuf> {
    let workspace = dir.workspace.as_ref()?;
    let has_home = workdir.has_job_homes || workspace.private.join(HOME_MARK).exists();
    // Beside the workspace, the home also has a path that repeats for caches.
    has_home.then(|| workspace.path().with_file_name("home"))
}

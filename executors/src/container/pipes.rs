//! Lets a container write its two streams to named pipes that the worker reads. An engine copies the streams
//! separately, so a value could otherwise overtake the mask that the script has printed to the other stream.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use orc_client::TaskError;
use serde_json::Value;

use super::attempt::{Attempt, NewContainer};
use super::options::{is_variable, mount};
use super::script::no_folder;
use crate::process::NamedPipes;

const PROBED_MAX: usize = 1024;

/// Whether a container reaches the worker's pipes, by the id of its image and its user.
static PROBED: Mutex<BTreeMap<String, bool>> = Mutex::new(BTreeMap::new());

/// Puts a shell in front of the container's command, which connects the streams to new pipes. Returns `None` if the
/// engine must relay the streams. `image` is the result of [`Attempt::image`].
pub(super) async fn connect(
    attempt: &mut Attempt<'_>,
    container: &mut NewContainer<'_>,
    image: &Value,
) -> Result<Option<NamedPipes>, TaskError> {
    let of_image = image["Config"]["Env"].as_array().into_iter().flatten();
    let of_image = of_image.filter_map(|variable| variable.as_str()?.split('=').next());
    // Some shells drop a variable such as `discovery.type`.
    let keeps_variables =
        of_image.chain(container.env.keys().map(String::as_str)).all(|name| is_variable(name, "_"));
    if !keeps_variables || !are_reachable(attempt, container, &image["Id"]).await? {
        return Ok(None);
    }
    let pipes = NamedPipes::create(attempt.folder.path()).map_err(no_folder)?;
    container.argv.splice(..0, in_shell(r#"exec >"$0" 2>"$1"; shift; exec "$@""#, &pipes));
    Ok(Some(pipes))
}

/// An image may lack a shell, and an engine in a virtual machine has pipes of its own. A trial shows both.
async fn are_reachable(
    attempt: &mut Attempt<'_>,
    container: &NewContainer<'_>,
    image_id: &Value,
) -> Result<bool, TaskError> {
    let of_user = |option: &&String| option.starts_with("--user=") || option.starts_with("--group-add=");
    let mut options: Vec<String> = container.options.iter().filter(of_user).cloned().collect();
    let key = format!("{image_id} {}", options.join(" "));
    let probed = || PROBED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = probed().get(&key) {
        return Ok(*known);
    }
    let (folder, name) = (attempt.folder.path(), attempt.name("probe"));
    let pipes = NamedPipes::create(folder).map_err(no_folder)?;
    options.extend([mount(folder, folder), "--network=none".to_owned(), "--no-healthcheck".to_owned()]);
    // `<>` does not wait for a reader.
    let argv = in_shell(r#"echo 1<>"$0""#, &pipes);
    attempt
        .create(NewContainer { name: &name, image: container.image, options, env: BTreeMap::new(), argv })
        .await?;
    let trial = attempt.call(&["start", "--attach", &name], "").await?;
    // Any other failure may be a passing fault of the engine.
    if trial.exit_code() == 0 || trial.stderr.text().contains("/bin/sh") {
        let mut probed = probed();
        if probed.len() >= PROBED_MAX {
            probed.clear();
        }
        probed.insert(key, pipes.has_output());
    }
    Ok(pipes.has_output())
}

/// The script gets the paths of the pipes as `$0` and `$1`.
fn in_shell(script: &str, pipes: &NamedPipes) -> Vec<String> {
    let paths = pipes.paths().map(|path| path.to_string_lossy().into_owned());
    ["/bin/sh", "-c", script].map(str::to_owned).into_iter().chain(paths).collect()
}

//! Puts `init.c` in front of a container's program. Podman's database keeps the arguments and the folder of a
//! removed container, so those with a secret travel in variables, from which `init.c` restores them.

use std::collections::BTreeMap;
use std::mem;

use orc_client::TaskError;

use super::attempt::{Attempt, NewContainer};
use super::script::WORKSPACE;

/// The name and the content of the program in the container's root folder.
const INIT: (&str, &[u8]) = (".orc-init", include_bytes!(concat!(env!("OUT_DIR"), "/init")));

/// `mode` is the first argument of `init.c`.
pub(super) async fn create_with_init(
    attempt: &mut Attempt<'_>,
    mode: &str,
    mut container: NewContainer<'_>,
) -> Result<(), TaskError> {
    for (index, word) in container.argv.iter_mut().filter(|word| must_hide(attempt, word)).enumerate() {
        let name = format!("ORC_HIDDEN_ARGUMENT_{index}");
        container.env.insert(name.clone(), mem::replace(word, name));
    }
    container.argv.splice(..0, [format!("/{}", INIT.0), mode.to_owned()]);
    let root = format!("{}:/", container.name);
    attempt.create(container).await?;
    // A mount would inherit `noexec` from the worker's temporary folder.
    attempt.write_files(&root, &[INIT], 0o555).await
}

pub(super) fn workdir_option(
    attempt: &Attempt<'_>,
    folder: &str,
    env: &mut BTreeMap<String, String>,
) -> String {
    if !must_hide(attempt, folder) {
        return format!("--workdir={folder}");
    }
    env.insert("ORC_HIDDEN_WORKDIR".to_owned(), folder.to_owned());
    format!("--workdir={WORKSPACE}")
}

pub(super) fn must_hide(attempt: &Attempt<'_>, text: &str) -> bool {
    attempt.engine.is_podman && attempt.has_secret(text)
}

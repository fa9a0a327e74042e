//! Chooses the users of a pod's containers.
//!
//! Only root can give a file away, and only its owner can change its mode. So the worker and all scripts have one user,
//! the *job's user*. The exception is a script of root, which gives its files to that user when it ends.

use orc_internal::pod::Plan;
use serde_json::{Value, json};

use super::template::merge;
use super::{PREPARE_CONTAINER, WORKER_CONTAINER, text};

const USER_FIELD: &str = "runAsUser";
const ID_FIELDS: [&str; 2] = [USER_FIELD, "runAsGroup"];
/// What package managers and `chown` need. The Pod Security level `baseline` allows these.
const ROOT_CAPABILITIES: [&str; 6] = ["CHOWN", "DAC_OVERRIDE", "FOWNER", "KILL", "SETGID", "SETUID"];
/// `baseline` also allows these, which packages of rpm and the hooks of pacman need. A fork lacks them, as in a container.
const TRUSTED_ROOT_CAPABILITIES: [&str; 3] = ["FSETID", "SETFCAP", "SYS_CHROOT"];

/// Kubernetes does not read the accounts of an image, so it needs numbers.
pub(super) fn run_as(user: &str, is_confined: bool) -> Result<Value, String> {
    let id = |name: &str| {
        let number = if name == "root" { Some(0) } else { name.parse::<i32>().ok().filter(|id| *id >= 0) };
        number.ok_or_else(|| format!("a pod needs a number or `root` for `user`, such as 1000, not `{user}`"))
    };
    let (uid, gid) = user.split_once(':').map_or((user, None), |(uid, gid)| (uid, Some(gid)));
    let mut context = json!({ "runAsUser": id(uid)? });
    if id(uid)? == 0 {
        let of_root =
            json!({ "runAsNonRoot": false, "runAsGroup": 0, "capabilities": { "add": ROOT_CAPABILITIES } });
        merge(&mut context, &of_root);
        if !is_confined {
            merge(&mut context, &json!({ "capabilities": { "add": TRUSTED_ROOT_CAPABILITIES } }));
        }
    }
    if let Some(gid) = gid {
        context["runAsGroup"] = id(gid)?.into();
    }
    Ok(context)
}

/// Gives the job's user to the containers of a complete `spec`. That is the one that a step names, or else the template's.
pub(super) fn share(spec: &mut Value, plan: &Plan) -> Result<(), String> {
    let of_pod = spec["securityContext"].clone();
    let id = |container: &Value, field: &str| {
        container["securityContext"].get(field).unwrap_or(&of_pod[field]).clone()
    };
    let is_script_of_user =
        |one: &Value| plan.containers.contains_key(&text(&one["name"])) && id(one, USER_FIELD) != 0;
    let Some(first) = spec["containers"].as_array().into_iter().flatten().find(|one| is_script_of_user(one))
    else {
        return Ok(());
    };
    let mut ids = Value::from_iter(ID_FIELDS.map(|field| (field, id(first, field))));
    merge(&mut ids, &named_ids(plan)?);
    for list in ["initContainers", "containers"] {
        for one in spec[list].as_array_mut().into_iter().flatten() {
            if one["name"] == PREPARE_CONTAINER || one["name"] == WORKER_CONTAINER || is_script_of_user(one) {
                merge(one, &json!({ "securityContext": ids }));
            }
        }
    }
    Ok(())
}

/// The user and the group that the steps name, apart from root.
fn named_ids(plan: &Plan) -> Result<Value, String> {
    let mut ids = json!({});
    for user in plan.containers.values().filter_map(|setting| setting.user.as_ref()) {
        let named = run_as(&text(user), true)?;
        for field in ID_FIELDS.into_iter().filter(|field| named[USER_FIELD] != 0 && !named[*field].is_null())
        {
            if ids.get(field).is_some_and(|other| *other != named[field]) {
                return Err(format!(
                    "its steps name both {} and {} in `user`, but they share their files, so a pod has one user and \
                     group besides root: give them the same `user`, or a `workspace` of their own",
                    ids[field], named[field]
                ));
            }
            ids[field] = named[field].clone();
        }
    }
    Ok(ids)
}

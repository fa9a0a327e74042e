//! The function `findArtifacts(value, name)`. It collects references to artifacts from the outputs of steps,
//! which may be nested in the outputs of blocks, groups and items.

use std::collections::BTreeSet;

use cel::common::{
    types::{CelList, CelMap, CelString},
    value::{CowVal, Val},
};

use super::{
    budget,
    functions::{Outcome, user_error, weight},
};

pub(super) const FIND: &str = "findArtifacts";

/// Returns each reference once. Lists are visited in their order, and maps in the order of their keys.
pub(super) fn find<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let Some(name) = args[1].downcast_ref::<CelString>() else {
        return Err(user_error("`findArtifacts` takes a value and the name of an artifact as text"));
    };
    budget::weigh(weight(args[0].as_ref()))?;
    let (mut found, mut ids) = (Vec::new(), BTreeSet::new());
    // The flag says that the value is inside `artifacts.NAME`.
    let mut open = vec![(args[0].as_ref(), false)];
    while let Some((value, is_wanted)) = open.pop() {
        if let Some(list) = value.downcast_ref::<CelList>() {
            open.extend(list.inner().iter().rev().map(|item| (item.as_ref(), is_wanted)));
        } else if is_wanted {
            let id = field(value, "id").and_then(|id| id.downcast_ref::<CelString>());
            if id.is_none_or(|id| ids.insert(id.inner())) {
                found.push(value.clone_as_boxed());
            }
        } else if let Some(wanted) = field(value, "artifacts").and_then(|all| field(all, name.inner())) {
            open.push((wanted, true));
        } else if let Some(map) = value.downcast_ref::<CelMap>() {
            let mut entries: Vec<_> = map.inner().iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            open.extend(entries.into_iter().rev().map(|(_, item)| (item.as_ref(), false)));
        }
    }
    Ok(CowVal::owned(CelList::from(found)))
}

fn field<'a, 'v>(value: &'a (dyn Val + 'v), name: &str) -> Option<&'a (dyn Val + 'v)> {
    let mut entries = value.downcast_ref::<CelMap>()?.inner().iter();
    let found = entries
        .find(|(key, _)| key.inner().downcast_ref::<CelString>().is_some_and(|key| key.inner() == name));
    found.map(|(_, item)| item.as_ref())
}

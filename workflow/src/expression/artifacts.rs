//! The function `findArtifacts(value, name)`. It collects references to artifacts from the outputs of steps,
//! which may be nested in the outputs of blocks, groups and items.

use std::collections::BTreeSet;

use cel::common::{
    types::{CelList, CelMap, CelNull, CelString},
    value::{CowVal, Val},
};

use super::{
    budget,
    functions::{Outcome, user_error, weight},
};

pub(super) const FIND: &str = "findArtifacts";

/// Returns each reference once. Lists are visited in their order, and maps in the order of their keys.
/// In a list that has the artifact, an item without it yields null, so that the other items keep their indexes.
pub(super) fn find<'b, 'v>(args: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let Some(name) = args[1].downcast_ref::<CelString>() else {
        return Err(user_error("`findArtifacts` takes a value and the name of an artifact as text"));
    };
    budget::weigh(weight(args[0].as_ref()))?;
    let mut search = Search { name: name.inner(), found: Vec::new(), ids: BTreeSet::new() };
    search.in_output(args[0].as_ref());
    let found = search.found;
    Ok(CowVal::owned(CelList::from(found)))
}

/// The nesting limits of JSON and of expressions bound the recursion.
struct Search<'a, 'v> {
    name: &'a str,
    found: Vec<Box<dyn Val + 'v>>,
    ids: BTreeSet<String>,
}

impl<'v> Search<'_, 'v> {
    fn in_output(&mut self, value: &(dyn Val + 'v)) {
        if let Some(list) = value.downcast_ref::<CelList>() {
            let (start, mut has_any) = (self.found.len(), false);
            for item in list.inner() {
                let before = self.found.len();
                self.in_output(item.as_ref());
                if self.found.len() == before {
                    self.found.push(Box::new(CelNull));
                } else {
                    has_any = true;
                }
            }
            if !has_any {
                self.found.truncate(start);
            }
        } else if let Some(wanted) = field(value, "artifacts").and_then(|all| field(all, self.name)) {
            self.add(wanted);
        } else if let [Some(_), Some(_), Some(won)] =
            ["winners", "others", "outputs"].map(|name| field(value, name))
        {
            // The files of the losers of a join must not replace those of its winners.
            self.in_output(won);
        } else if let Some(map) = value.downcast_ref::<CelMap>() {
            let mut entries: Vec<_> = map.inner().iter().collect();
            entries.sort_by_key(|(key, _)| *key);
            let (start, partial) = (self.found.len(), field(value, "partial"));
            for (key, item) in entries {
                if key.inner().downcast_ref::<CelString>().is_none_or(|key| key.inner() != "partial") {
                    self.in_output(item.as_ref());
                }
            }
            // An unsuccessful block repeats its artifacts under `partial`. Their nulls must not count twice.
            let (end, id_count) = (self.found.len(), self.ids.len());
            if let Some(partial) = partial {
                self.in_output(partial);
            }
            if end > start && self.ids.len() == id_count {
                self.found.truncate(end);
            }
        }
    }

    /// Adds the value of `artifacts.NAME`.
    fn add(&mut self, value: &(dyn Val + 'v)) {
        if let Some(list) = value.downcast_ref::<CelList>() {
            return list.inner().iter().for_each(|item| self.add(item.as_ref()));
        }
        let id = field(value, "id").and_then(|id| id.downcast_ref::<CelString>());
        if id.is_none_or(|id| self.ids.insert(id.inner().to_owned())) {
            self.found.push(value.clone_as_boxed());
        }
    }
}

fn field<'a, 'v>(value: &'a (dyn Val + 'v), name: &str) -> Option<&'a (dyn Val + 'v)> {
    let mut entries = value.downcast_ref::<CelMap>()?.inner().iter();
    let found = entries
        .find(|(key, _)| key.inner().downcast_ref::<CelString>().is_some_and(|key| key.inner() == name));
    found.map(|(_, item)| item.as_ref())
}

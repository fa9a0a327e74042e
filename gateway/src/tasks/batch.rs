//! Sorts the tasks of a batch so that dependencies come first. If the tasks form a cycle, the error lists the
//! cycle.

use std::collections::HashMap;

use orc_api::ScheduleTask;
use orc_domain::TaskId;
use uuid::Uuid;

use crate::http::problem::Refusal;

/// A task of a batch with its new id.
#[derive(Debug)]
pub struct Planned {
    /// The task's index in the request.
    pub place: usize,
    pub id: TaskId,
    /// The dependencies in request order, without duplicates.
    pub dependencies: Vec<TaskId>,
}

impl Planned {
    pub fn pointer(&self, batch: bool, field: &str) -> String {
        pointer(batch.then_some(self.place), field)
    }
}

pub(super) fn pointer(place: Option<usize>, field: &str) -> String {
    match place {
        Some(place) => format!("/{place}/{field}"),
        None => format!("/{field}"),
    }
}

/// Assigns ids to the tasks of a request, and sorts them so that each comes after its dependencies.
pub fn plan(requested: &[ScheduleTask], batch: bool) -> Result<Vec<Planned>, Refusal> {
    let names = references(requested)?;
    let ids: Vec<TaskId> = requested.iter().map(|_| TaskId::Single(Uuid::now_v7())).collect();
    let mut planned = Vec::new();
    let mut inside: Vec<Vec<usize>> = Vec::new();
    for (place, task) in requested.iter().enumerate() {
        let mut members = Vec::new();
        let mut dependencies = Vec::new();
        for (number, name) in task.dependencies.iter().enumerate() {
            let id = match names.get(name.as_str()) {
                Some(member) => {
                    members.push(*member);
                    ids[*member]
                }
                None => name.parse().map_err(|error| {
                    let pointer = pointer(batch.then_some(place), &format!("dependencies/{number}"));
                    let or = if batch { ", nor the `ref` of another task of the batch" } else { "" };
                    Refusal::invalid(pointer, format!("{error}{or}"))
                })?,
            };
            if !dependencies.contains(&id) {
                dependencies.push(id);
            }
        }
        inside.push(members);
        planned.push(Planned { place, id: ids[place], dependencies });
    }
    let order = sort(&inside).map_err(|cycle| refuse_cycle(&cycle, requested))?;
    let mut rank = vec![0; order.len()];
    for (position, place) in order.into_iter().enumerate() {
        rank[place] = position;
    }
    planned.sort_by_key(|planned| rank[planned.place]);
    Ok(planned)
}

fn references(requested: &[ScheduleTask]) -> Result<HashMap<&str, usize>, Refusal> {
    let mut names = HashMap::new();
    for (place, task) in requested.iter().enumerate() {
        let Some(name) = task.reference.as_deref() else { continue };
        if let Some(first) = names.insert(name, place) {
            let detail = format!("task {first} of the batch has the `ref` `{name}` already");
            return Err(Refusal::invalid(pointer(Some(place), "ref"), detail));
        }
    }
    Ok(names)
}

/// Sorts the indexes topologically. Independent tasks keep their order. The error is a dependency cycle.
fn sort(inside: &[Vec<usize>]) -> Result<Vec<usize>, Vec<usize>> {
    #[derive(Clone, Copy, PartialEq)]
    enum Mark {
        New,
        Open,
        Done,
    }
    let mut marks = vec![Mark::New; inside.len()];
    let mut order = Vec::new();
    for start in 0..inside.len() {
        // Each stack entry holds a task and the number of its dependencies visited so far. Recursion is
        // avoided, because a long dependency chain could overflow the call stack.
        let mut stack = vec![(start, 0)];
        while let Some((place, visited)) = stack.pop() {
            if marks[place] == Mark::Done {
                continue;
            }
            marks[place] = Mark::Open;
            let Some(next) = inside[place].get(visited) else {
                marks[place] = Mark::Done;
                order.push(place);
                continue;
            };
            stack.push((place, visited + 1));
            match marks[*next] {
                Mark::New => stack.push((*next, 0)),
                Mark::Done => {}
                Mark::Open => {
                    let from = stack.iter().position(|(on_stack, _)| on_stack == next).unwrap_or(0);
                    let mut cycle: Vec<usize> = stack[from..].iter().map(|(on_stack, _)| *on_stack).collect();
                    cycle.push(*next);
                    return Err(cycle);
                }
            }
        }
    }
    Ok(order)
}

fn refuse_cycle(cycle: &[usize], requested: &[ScheduleTask]) -> Refusal {
    let name = |place: &usize| requested[*place].reference.clone().unwrap_or_else(|| place.to_string());
    let path: Vec<String> = cycle.iter().map(name).collect();
    let place = cycle.first().copied();
    Refusal::invalid(
        pointer(place, "dependencies"),
        format!("the tasks wait for each other: {}", path.join(" → ")),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(tasks: &[(&str, &[&str])]) -> Vec<ScheduleTask> {
        let task = |(name, needs): &(&str, &[&str])| ScheduleTask {
            name: (*name).into(),
            reference: Some((*name).into()),
            dependencies: needs.iter().map(|need| (*need).into()).collect(),
            ..ScheduleTask::default()
        };
        tasks.iter().map(task).collect()
    }

    fn check(tasks: &[(&str, &[&str])], expected: Result<&[usize], &str>) {
        let found = plan(&batch(tasks), true);
        match (found, expected) {
            (Ok(planned), Ok(order)) => {
                assert_eq!(planned.iter().map(|task| task.place).collect::<Vec<_>>(), order);
            }
            (Err(refusal), Err(words)) => assert!(refusal.detail().contains(words), "{}", refusal.detail()),
            (found, expected) => panic!("{found:?} is not {expected:?}"),
        }
    }

    #[test]
    fn tasks_come_after_their_dependencies() {
        check(&[("a", &[]), ("b", &[])], Ok(&[0, 1]));
        check(&[("a", &["c"]), ("b", &["a"]), ("c", &[])], Ok(&[2, 0, 1]));
        check(&[("a", &["b", "c"]), ("b", &["c"]), ("c", &[])], Ok(&[2, 1, 0]));
    }

    #[test]
    fn cycles_and_unknown_dependencies_are_refused() {
        check(&[("a", &["b"]), ("b", &["c"]), ("c", &["b"])], Err("b → c → b"));
        check(&[("a", &["a"])], Err("a → a"));
        check(&[("a", &[]), ("a", &[])], Err("already"));
        check(&[("a", &["z"])], Err("nor the `ref`"));
    }
}

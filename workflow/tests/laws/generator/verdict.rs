//! Derives the verdict of a file from the manual alone. Caches, groups and names play no part in it.

use super::{
    case::{Field, Form, Node},
    trace::is_second,
};

/// Whether a step succeeds if nothing stops it. `has_passed` tells whether a script or approval has done
/// its work at a position.
pub fn succeeds(node: &Node, at: &str, has_passed: &dyn Fn(&Node, &str) -> bool) -> bool {
    let items: &[&str] = if node.has(Field::Items) { &["a", "b"] } else { &[""] };
    let rounds: &[&str] = if node.has(Field::Repeat) { &["0", "1"] } else { &[""] };
    let once = |at: String| match node.form {
        Form::Passes | Form::Flaky | Form::Stubborn | Form::Approved => has_passed(node, &at),
        Form::Picky => !is_second(&at) && has_passed(node, &at),
        Form::Fails
        | Form::Hangs
        | Form::Unplaced
        | Form::Rejected
        | Form::Expired
        | Form::Unsignalled
        | Form::Unnotified
        | Form::Unanswered => false,
        Form::Delay | Form::State | Form::Emit | Form::Gate | Form::Stop => true,
        Form::Race => node.children.iter().any(|child| succeeds(child, &at, has_passed)),
        Form::Block | Form::Graph | Form::Template | Form::Call | Form::Parallel => {
            node.children.iter().all(|child| succeeds(child, &at, has_passed))
        }
    };
    let passed = items.iter().filter(|item| rounds.iter().all(|round| once(format!("{at}{item}{round}"))));
    let needed = if node.has(Field::FirstItem) { 1 } else { items.len() };
    [Field::ContinueOnError, Field::Never, Field::Manual].into_iter().any(|field| node.has(field))
        || passed.count() >= needed
}

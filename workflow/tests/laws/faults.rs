//! Shrunk cases that once broke a law. Unlike their seeds, they survive changes to the generator.

use crate::{
    check::check,
    generator::case::{Case, Conflict, Field, Form, Interruption, Node, Scenario},
};

fn step(form: Form, fields: &[Field], children: &[Node]) -> Node {
    Node { number: 0, form, fields: fields.iter().copied().collect(), children: children.to_vec() }
}

fn plain(form: Form) -> Node {
    step(form, &[], &[])
}

/// Checks a workflow of these steps with several timings, interruptions and kinds of `stop`.
fn assert_lawful(scenario: Scenario, steps: &[Node]) {
    let mut root = step(Form::Call, &[Field::Finally], steps);
    number(&mut root, &mut 0);
    for seed in 0..24 {
        let (interruption, conflict) = (Interruption::ALL[seed % 4], Conflict::ALL[seed % 3]);
        let case = Case { seed: seed as u64, root: root.clone(), scenario, interruption, conflict };
        assert_eq!(check(&case).failures, [].into(), "seed {seed}: {case}");
    }
}

fn number(node: &mut Node, count: &mut u32) {
    node.number = *count;
    *count += 1;
    node.children.iter_mut().for_each(|child| number(child, count));
}

#[test]
fn a_parallel_step_accepts_the_fields_of_steps_with_an_output() {
    for field in [Field::Outputs, Field::ContinueOnError, Field::Compensate] {
        assert_lawful(Scenario::Repeated, &[step(Form::Parallel, &[field], &[plain(Form::Picky)])]);
    }
}

#[test]
fn cleanup_reads_the_outputs_of_a_block_that_stops_the_run() {
    for form in [Form::Block, Form::Template] {
        assert_lawful(Scenario::Alone, &[step(form, &[], &[plain(Form::Passes), plain(Form::Stop)])]);
    }
}

#[test]
fn cleanup_reads_all_members_of_a_wrapped_group() {
    let nested = step(Form::Parallel, &[], &[plain(Form::Passes)]);
    for (form, member) in
        [(Form::Parallel, plain(Form::Gate)), (Form::Parallel, nested), (Form::Race, plain(Form::Passes))]
    {
        for wrapper in [Field::Group, Field::OneItem] {
            assert_lawful(Scenario::Alone, &[step(form, &[wrapper], &[plain(Form::Passes), member.clone()])]);
        }
    }
}

#[test]
fn on_failure_of_a_loop_can_read_the_round() {
    let script = step(Form::Picky, &[Field::Outputs], &[]);
    let rounds = step(Form::Block, &[Field::Repeat, Field::OnFailure], &[script]);
    assert_lawful(Scenario::Alone, &[step(Form::Template, &[], &[rounds])]);
}

#[test]
fn cleanup_reads_a_joined_item_that_ends_at_a_false_condition() {
    let steps = [plain(Form::Passes), plain(Form::Gate)];
    assert_lawful(Scenario::Alone, &[step(Form::Block, &[Field::Items, Field::FirstItem], &steps)]);
}

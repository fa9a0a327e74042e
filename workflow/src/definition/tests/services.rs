//! Tests which steps get which services.

use super::*;

#[test]
fn a_step_gets_the_services_of_its_block_and_does_not_count_as_isolated() {
    let text = "name: W
workspace: true
steps:
  - id: job
    services: { db: { image: a, port: 1 }, web: { run: x, needs: db } }
    steps: [{ id: inner, steps: [run: x, { run: x, sandbox: true }] }]";
    let definition = compiled(text).definition;
    let [near, far] = &definition.blocks[0][..] else { panic!("the inner block has two steps") };
    assert_eq!(task(near).1["orc.setup"]["serviceGroups"][0]["block"], 2);
    assert_eq!(task(far).1["orc.setup"]["serviceGroups"], Value::Null);
    assert!(
        near.labels.contains_key("orc.services.containers") && !near.labels.contains_key("orc.container")
    );
    assert_eq!(schema::mistakes(text), [""; 0]);
}

#[test]
fn services_that_no_step_could_reach_are_refused() {
    for (step, expected) in [
        ("steps: [run: x], services: { a: { run: x } }", "needs a `workspace`"),
        ("run: x, image: a, services: { a: { run: x } }", "reach only containers"),
        ("run: x, services: { a: { run: x, image: a } }", "unknown field `image`"),
        ("run: x, services: { a: { run: '${{ 1 }}' } }", "not allowed inside run"),
        ("run: x, services: { a: { run: x }, b: { image: b, port: 1, needs: a } }", "cannot reach"),
        (
            "workspace: true, image: a, services: { a: a }, steps: [{ run: x, services: { b: b } }]",
            "one list",
        ),
    ] {
        let errors = compile(&format!("name: W\nsteps: [{{ id: s, {step} }}]")).err();
        let errors = errors.map(|errors| errors.render("")).unwrap_or_default();
        assert!(errors.contains(expected), "{step}: {errors}");
    }
}

//! A handler step is skipped after a failure only if it `needs` the failed step.

use orc_domain::{BlockIx, ClusterConfig};

use super::*;
use crate::{definition::Compiler, expression::scope::Scope};

/// The places of a handler. `OWN` is the tested list, and `OTHER` is a list with the opposite behaviour.
const PLACES: [&str; 17] = [
    "steps: [{ id: deploy, steps: [{ run: x }], onFailure: OWN }]",
    "steps: [{ steps: [{ run: x }], onFailure: OTHER }, { steps: [{ run: x }], onFailure: OWN }]",
    "steps: [{ steps: [{ run: x }], onFailure: OWN }]\nonFailure: OTHER",
    "steps: [{ steps: [{ run: x }], onFailure: OTHER }]\nonFailure: OWN",
    "steps: [{ run: x }]\nonCancel: OWN\nfinally: OTHER",
    "steps: [{ run: x }]\nonCancel: OTHER\nfinally: OWN",
    "steps: [{ steps: [{ steps: [{ run: x }], onFailure: OWN }], onFailure: OTHER }]",
    "steps: [{ parallel: [{ run: x }, { run: y }] }, { parallel: [{ run: x }], onFailure: OWN }]",
    "steps: [{ parallel: [{ run: x }, { parallel: [{ steps: [{ run: x }], onFailure: OWN }] }], join: first }]",
    "steps: [{ type: parallel, steps: [{ run: x }, { steps: [{ run: x }], onFailure: OWN }] }]",
    "steps: [{ foreach: { items: '[1]' }, steps: [{ run: x }], onFailure: OWN }]",
    "steps: [{ steps: [{ run: x }], retry: 2, concurrency: { limit: 1 }, onFailure: OWN }]",
    "steps: [{ run: x, compensate: { steps: [{ run: x }], onFailure: OWN } }]",
    "steps: [{ run: x }]\nfinally: [{ steps: [{ run: x }], onFailure: OWN }]",
    "steps: [{ uses: t, onFailure: OTHER }]\ntemplates: { t: { steps: [{ steps: [{ run: x }], onFailure: OWN }] } }",
    "steps: [{ uses: t, onFailure: OWN }]\ntemplates: { t: { steps: [{ steps: [{ run: x }], onFailure: OTHER }] } }",
    "steps: [{ id: data, action: a, with: { onFailure: OTHER } }, { steps: [{ run: x }], onFailure: OWN }]",
];

#[test]
fn a_handler_step_without_a_name_is_skipped_if_it_needs_a_failed_step() {
    check_places("");
}

#[test]
fn a_step_of_the_same_name_in_another_handler_changes_nothing() {
    check_places("id: wipe, name: Clean up,");
}

#[test]
fn a_member_of_a_group_is_skipped_only_by_needs_that_apply_to_it() {
    for (list, is_skipped) in [
        ("{ id: backup, run: x }, { parallel: [{ needs: [backup], run: x }] }", true),
        ("{ id: backup, run: x }, { parallel: [{ needs: backup, parallel: [{ run: x }] }] }", true),
        ("{ id: backup, run: x }, { parallel: [{ run: x }, { needs: [backup], run: x }] }", false),
        ("{ parallel: [{ id: backup, run: x }, { needs: [backup], run: x }] }", true),
        ("{ parallel: [{ id: backup, run: x }, { parallel: [{ needs: [backup], run: x }] }] }", true),
    ] {
        let text = format!("name: W\nsteps: [{{ run: x }}]\nfinally: [{list}]");
        assert_eq!(is_skipped_after_backup_fails(&text), is_skipped, "{list}");
    }
    let group = "{ parallel: [{ id: backup, run: x }, { needs: [backup], run: x }] }";
    let text = format!("name: W\nsteps: [{{ run: x, compensate: {group} }}]");
    assert!(is_skipped_after_backup_fails(&text));
}

/// `naming` holds the fields that name the second step of the tested handler.
fn check_places(naming: &str) {
    for place in PLACES {
        for has_needs in [true, false] {
            let (own, other) = if has_needs { ("needs: [backup],", "") } else { ("", "needs: [],") };
            let own = format!("[{{ id: backup, run: x }}, {{ {naming} {own} run: x }}]");
            let other = format!("[{{ id: tidy, name: Clean up, {other} run: x }}]");
            let text = format!("name: W\n{}", place.replace("OWN", &own).replace("OTHER", &other));
            assert_eq!(is_skipped_after_backup_fails(&text), has_needs, "{text}");
        }
    }
}

fn is_skipped_after_backup_fails(text: &str) -> bool {
    let config = ClusterConfig::default();
    let definition = Compiler::new(&config).text(text).expect(text).definition;
    let place = definition.blocks.iter().position(|steps| &*steps[0].id == "backup").expect(text);
    let parent = Parent { run: RunId(Uuid::from_u128(1)), role: Role::Handler(Job::OnFailure), item: None };
    let create = CreateRun {
        block: BlockIx::try_from(place + 1).expect("there are few blocks"),
        parent: Some(Box::new(parent)),
        ..CreateRun::new(RunId(Uuid::from_u128(2)), definition.id)
    };
    let mut handler = Run::created(&create, &definition, Timestamp(5), 1);
    handler.steps[0].status = StepStatus::Failed;
    Scope::new(&family(&handler, &definition), EvalPoint::Step(1)).has_failed_need()
}

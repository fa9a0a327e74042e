//! Tests which items a matrix has, and what each item gets for itself.

use super::{
    cleanup::{compiled, execute},
    *,
};
use crate::definition::Compiler;

#[test]
fn a_matrix_has_one_item_for_each_combination() {
    for (matrix, expected) in [
        (
            "v: [3.10, 3.12, 20]",
            json!({ "3.10": { "v": "3.10" }, "3.12": { "v": "3.12" }, "20": { "v": 20 } }),
        ),
        ("v: [1, 2], os: [a, b], exclude: [{ v: '1' }, { os: b }]", json!({ "a, 2": { "os": "a", "v": 2 } })),
        (
            "v: [1, 2], include: [{ x: a }, { v: 2, x: b }, { v: 3 }]",
            json!({ "1": { "v": 1, "x": "a" }, "2": { "v": 2, "x": "b" }, "3": { "v": 3, "x": null } }),
        ),
        ("include: [{ v: 1 }, { v: '1' }]", json!({ "1": { "v": 1 }, "1 #2": { "v": "1" } })),
        (r#"v: ['"\ }} é']"#, json!({ r#""\ }} é"#: { "v": r#""\ }} é"# } })),
        (
            &format!("v: {:?}", Vec::from_iter(0..256)),
            (0..256).map(|v| (v.to_string(), json!({ "v": v }))).collect(),
        ),
    ] {
        let definition = compiled(&format!("steps: [{{ id: a, matrix: {{ {matrix} }} }}]"));
        let again = Compiler::new(&Default::default()).stored(definition.source.as_str()).expect(matrix);
        assert_eq!(again.definition, definition);
        let run = Run::created(&CreateRun::new(run().id, definition.id), &definition, Timestamp(1), 1);
        let found = at_step(&run, &definition, 0);
        let Evaluation::Items(items) = found else { panic!("{matrix}: {found:?}") };
        let entry = |item: &Item| (item.key.as_deref().unwrap().to_owned(), scope::parsed(&item.value));
        assert_eq!(items.iter().map(entry).collect::<Value>(), expected);
    }
}

#[test]
fn a_list_or_all_combinations_may_be_computed() {
    for (matrix, expected) in [
        ("v: '${{ [steps.a.outputs.vm, 18] }}', w: [a, b]", json!(["17a", "17b", "18a", "18b"])),
        (r#"include: "${{ [{'v': steps.a.outputs.vm, 'w': 'c'}] }}""#, json!(["17c"])),
        ("v: '${{ [] }}', w: [a]", json!([])),
    ] {
        let note = "action: note, with: { v: '${{ matrix.v }}${{ matrix.w }}' }";
        let text = format!(
            "steps: [{{ id: a, action: pass }}, {{ id: b, matrix: {{ {matrix}, maxParallel: 1 }}, {note} }}]"
        );
        assert_eq!(execute(&text, ""), ("completed", expected), "{matrix}");
    }
}

#[test]
fn a_misspelled_output_fails_a_matrix() {
    for (fields, expected) in [
        ("matrix: { v: '${{ steps.a.outputs.all }}' }", "failed"),
        ("matrix: { v: [1], w: '${{ steps.a.outputs.all }}' }", "failed"),
        ("matrix: { include: '${{ steps.a.outputs.all }}' }", "failed"),
        ("matrix: { v: '${{ steps.a.outputs }}' }", "failed"),
        ("matrix: { v: '${{ steps.a.outputs.all == null ? [] : [1] }}' }", "completed"),
        ("foreach: { items: '${{ steps.a.outputs.all }}' }", "completed"),
    ] {
        let first = "{ id: a, action: pass, outputs: { all: output.misspelled } }";
        let text = format!("steps: [{first}, {{ id: b, {fields}, action: pass }}]");
        assert_eq!(execute(&text, "").0, expected, "{fields}");
    }
}

#[test]
fn a_computed_item_has_its_own_workspace_but_cannot_choose_the_shell() {
    let text = "checkout: true\nsteps: [{ id: a, matrix: { v: '${{ git.changed }}' }, run: x }]";
    let definition = compiled(text);
    let StepKind::ForEach { block, .. } = definition.steps[0].kind else { panic!("a matrix is a foreach") };
    assert_eq!(definition.block(block)[0].options.workspace.as_ref().unwrap().owner, block);
    let text = format!("name: W\n{}", text.replace("run: x", "run: x, shell: '${{ matrix.v }}'"));
    let errors = Compiler::new(&Default::default()).text(&text).expect_err("data chooses the program");
    assert!(errors.to_string().contains("as a command"), "{errors}");
}

#[test]
fn a_failed_item_does_not_stop_the_others() {
    let text = "steps:
      - matrix: { v: [3.9, 3.10, 3.12], maxParallel: 1 }
        if: matrix.v != '3.12'
        steps: [{ action: fail, if: matrix.v == '3.9' }, { action: note, with: { v: '${{ matrix.v }}' } }]";
    assert_eq!(execute(text, ""), ("failed", json!(["3.10"])));
}

#[test]
fn an_item_has_its_own_workspace_and_caches_also_in_a_template() {
    let definition = compiled(
        "checkout: true\ntemplates: { t: { steps: [{ id: inner, run: x, cache: { keyFiles: a, paths: b } }] } }\n\
         steps: [{ id: a, matrix: { v: [1] }, uses: t }, { id: later, run: x }]",
    );
    let step = |id: &str| definition.all_steps().find(|step| &*step.id == id).expect(id);
    let StepKind::ForEach { block, .. } = step("a").kind else { panic!("a matrix is a foreach") };
    assert_eq!(["inner", "later"].map(|id| step(id).options.workspace.as_ref().unwrap().owner), [block, 0]);
    let StepKind::Task { config, .. } = &step("inner").kind else { panic!("a script is a task") };
    assert_eq!(scope::parsed(config)["orc.setup"]["cache"]["matrix"], json!(["${{ ^matrix }}"]));
}

#[test]
fn a_matrix_that_would_test_the_wrong_items_is_refused() {
    let twenty = format!("{:?}", Vec::from_iter(0..20));
    for (fields, expected) in [
        ("matrix: {}", "no combination"),
        ("matrix: { v: [] }", "1 to 256"),
        (&format!("matrix: {{ a: {twenty}, b: {twenty} }}"), "1 to 256"),
        (&format!("matrix: {{ a: {twenty}, b: [{}] }}", "x".repeat(300)), "4096 bytes"),
        ("matrix: { v: 1 }", "a list of values"),
        ("matrix: { v: ['${{ 1 }}'] }", "only a whole list"),
        ("matrix: { v: '${{ [1] }}', exclude: [{ v: 1 }] }", "either lists or `include`"),
        ("matrix: { v: '${{ [1] }}', w: 1 }", "a list with values"),
        ("matrix: { v: '${{ [1] }}' }, if: matrix.w == 1", "has no `w`"),
        ("matrix: { node-version: [1] }", "cannot be a name"),
        ("matrix: { package: [1] }", "expressions reserve this word"),
        ("matrix: { v: [3.10, 1], exclude: [{ v: 3.1 }] }", "matches no combination"),
        ("matrix: { node: [1] }, if: matrix.nod == 1", "has no `nod`"),
        ("matrix: { v: [1] }, foreach: { items: [1] }", "both"),
        ("matrix: { v: [1] }, steps: [{ id: b, matrix: { w: [1] } }]", "hides"),
    ] {
        let text = format!("name: W\nsteps: [{{ id: a, {fields} }}]");
        let errors = Compiler::new(&Default::default()).text(&text).expect_err(fields).render("file");
        assert!(errors.contains(expected), "{errors}");
    }
}

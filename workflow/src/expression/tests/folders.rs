//! Tests that a value cannot lead a step out of its folder.

use super::*;
use crate::definition::Compiler;

#[test]
fn only_the_file_can_leave_the_workspace_and_it_gets_a_warning() {
    for (fields, value, is_refused, warns) in [
        ("run: x, workdir: VALUE", "../..", true, false),
        ("run: x, workdir: VALUE", "a/.././../work", true, false),
        ("run: x, workdir: VALUE", "a/../b", false, false),
        ("run: x, workdir: VALUE", "/srv", false, false),
        ("run: x, workdir: ../shared", "", false, true),
        ("agent: { provider: p, prompt: p, workdir: VALUE }", "..", true, false),
        ("agent: { provider: p, prompt: p, workdir: .. }", "", false, true),
        ("run: x, cache: { key: k, paths: VALUE }", "~/notes", true, false),
        ("run: x, cache: { key: VALUE, paths: ~/.npm }", "~/", false, false),
    ] {
        let fields = fields.replace("VALUE", "'${{ inputs.v }}'");
        let text = format!("name: W\nworkspace: true\nsteps: [{{ {fields} }}]");
        let compiled = Compiler::new(&Default::default()).text(&text).expect(&text);
        let inputs = Json::from(json!({ "v": value }).to_string());
        let create = CreateRun { inputs, ..CreateRun::new(run().id, compiled.definition.id) };
        let run = Run::created(&create, &compiled.definition, Timestamp(1), 1);
        let found = at_step(&run, &compiled.definition, 0);
        assert_eq!(matches!(found, Evaluation::Failed(_)), is_refused, "{fields} {value}: {found:?}");
        assert_eq!(compiled.warnings.concat().contains("`workdir` leaves"), warns, "{fields}");
    }
}

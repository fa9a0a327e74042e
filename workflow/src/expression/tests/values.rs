//! Tables of expressions with their values.

use super::*;

#[test]
fn names_mean_the_nearest_step_then_the_inputs() {
    check_values(&[
        ("accuracy", "0.9"),
        ("rows", "5"),
        ("files", r#"["a","b"]"#),
        ("seed", "7"),
        ("inputs.seed", "1"),
        ("epochs", "3"),
        ("nested.deep[1].x", "2"),
        ("steps.prepare.outputs.rows", "1000"),
        ("steps['train'].outputs['model-name']", r#""m1""#),
        ("steps.train.status", r#""completed""#),
        ("steps.train.attempts", "1"),
        ("steps.train.error", "null"),
        ("steps.report.status", r#""pending""#),
        ("size(steps)", "5"),
        ("run.id", r#""run_00000000000000000000000001""#),
        ("run.url == 'https://orc.test/ui/runs/' + run.id", "true"),
        ("run.workflow + '/' + run.labels.team", r#""pipeline/ml""#),
        ("has(steps.train.outputs.accuracy)", "true"),
        ("has(steps.train.outputs.nothing)", "false"),
        ("has(steps.report.outputs.nothing)", "false"),
        ("has(inputs.nothing) && inputs.nothing > 1", "false"),
        ("type(rows) == int", "true"),
        ("state('app.limit').max + 1", "8"),
        ("state('app.none') == null", "true"),
    ]);
}

#[test]
fn the_error_for_an_unknown_name_lists_the_known_names() {
    let all = "accuracy, epochs, files, loss, model-name, nested, rows, seed, threshold, who";
    check_values(&[
        ("accurcy > 0.85", &format!("UNKNOWN_NAME: unknown name `accurcy`, have: {all}")),
        ("accurcy > 0.85 || true", &format!("UNKNOWN_NAME: unknown name `accurcy`, have: {all}")),
        ("elsewhere", &format!("UNKNOWN_NAME: unknown name `elsewhere`, have: {all}")),
        (
            "steps.trian.outputs",
            "UNKNOWN_NAME: unknown name `steps.trian`, have: prepare, train, gate, report, lone",
        ),
        (
            "steps.train.outputs.accurcy",
            "UNKNOWN_NAME: unknown name `steps.train.outputs.accurcy`, have: accuracy, loss, model-name, nested, rows",
        ),
        ("steps.report.outputs.url", "UNKNOWN_NAME: unknown name `steps.report.outputs.url`, have: nothing"),
        ("rows.x", "UNKNOWN_NAME: unknown name `rows.x`, have: nothing, `rows` is not an object"),
        ("inputs.epoch + 1", "UNKNOWN_NAME: unknown name `inputs.epoch`, have: epochs, seed, threshold, who"),
        ("[1].map(x, y)", &format!("UNKNOWN_NAME: unknown name `y`, have: {all}")),
    ]);
}

#[test]
fn whole_numbers_and_fractions_mix() {
    check_values(&[
        ("rows * 2", "10"),
        ("rows * 1.5", "7.5"),
        ("1.5 * rows", "7.5"),
        ("rows + accuracy", "5.9"),
        ("rows - 0.5", "4.5"),
        ("rows / 2", "2.5"),
        ("rows / 2.0", "2.5"),
        ("double(rows) / 2", "2.5"),
        ("rows % 2", "1"),
        ("accuracy % 0.5", "0.4"),
        ("-rows", "-5"),
        ("accuracy > 0", "true"),
        ("rows >= 4.5", "true"),
        ("rows == 5.0", "true"),
        ("5.0 in [5]", "true"),
        ("rows + 1u", "6"),
        ("int(7.9) + rows", "12"),
        ("[1, 2.5].map(x, x * 2)", "[2,5.0]"),
        ("files.map(f, f + '!').size() + 0.5", "2.5"),
        ("rows / 0", "EXPRESSION_FAILED: `rows / 0`: division by zero"),
        ("accuracy / 0", "EXPRESSION_FAILED: `accuracy / 0`: division by zero"),
        ("9223372036854775807 * 4", "EXPRESSION_FAILED: `9223372036854775807 * 4`: a number is out of range"),
    ]);
}

#[test]
fn division_yields_an_integer_only_without_a_remainder() {
    check_values(&[
        ("95 / 100", "0.95"),
        ("10 / 4", "2.5"),
        ("7 / 2", "3.5"),
        ("steps.prepare.outputs.rows / 10", "100"),
        ("-9 / 3", "-3"),
        ("int(7 / 2)", "3"),
        ("files[size(files) / 2]", r#""b""#),
        ("[1, 2, 3][size([1, 2, 3]) / 2]", "2"),
        ("'half: ' + string(rows / 2)", r#""half: 2.5""#),
    ]);
}

/// A run whose earlier step wrote lines such as `changed=true`, `score=0.90` and `version=3.10`.
fn written() -> Run {
    let output = json!({
        "changed": true, "loud": "True", "count": 3, "score": "0.90", "mark": "0.850", "month": "05", "low": "9.50",
        "high": "10.00", "version": "3.10", "older": 3.1, "sha": 1_234_567, "whole": 5.0,
        "big": 9_007_199_254_740_993_i64
    });
    let mut run = run();
    run.steps[1].output = Some(Json::from(output.to_string()));
    run
}

#[test]
fn whole_numbers_beyond_the_precision_of_doubles_stay_exact() {
    check_values_in(
        &written(),
        &[
            ("1234567890123456789 + 1", "1234567890123456790"),
            ("9223372036854775807 + 1", "9223372036854775808"),
            ("big + 1", "9007199254740994"),
            ("big == 9007199254740992", "false"),
            ("big == 9007199254740992.0", "false"),
            ("big == '9007199254740993'", "true"),
            ("big > 9007199254740992.0", "true"),
            ("'id-' + big", r#""id-9007199254740993""#),
        ],
    );
}

#[test]
fn script_output_compares_as_text_and_as_its_value() {
    check_values_in(
        &written(),
        &[
            // In this run, an earlier step wrote `changed=true`, `count=3`, `score=0.90`, `month=05` and
            // `version=3.10`.
            ("changed == 'true'", "true"),
            ("changed == true", "true"),
            ("changed != 'true'", "false"),
            ("changed in ['true', 'yes']", "true"),
            ("loud == true", "true"),
            ("loud == 'true'", "false"),
            ("changed && loud ? 1 : 2", "1"),
            ("!loud", "false"),
            ("count == '3'", "true"),
            ("count != '4'", "true"),
            ("'3' in [count]", "true"),
            ("score > 0.85", "true"),
            ("score == 0.9", "true"),
            ("score in [0.5, 0.9]", "true"),
            ("0.95 <= score", "false"),
            ("score * 100", "90.0"),
            ("score - 0.5", "0.4"),
            ("month + 1", "6"),
            ("month / 2", "2.5"),
            ("-month", "-5"),
            ("int(month)", "5"),
            ("month == 5", "true"),
            ("'0.90' > 0.85", "true"),
            ("['1.00', '.9', '+1', '1e-05', '007'].map(n, n * 2)", "[2.0,1.8,2,0.00002,14]"),
            // `low` and `high` hold the strings `9.50` and `10.00`, which must be compared as numbers.
            ("low < high", "true"),
            ("high >= low", "true"),
            // A version is a string, even if it looks like a number.
            ("version", r#""3.10""#),
            ("version == '3.10'", "true"),
            ("version == '3.1'", "false"),
            ("version == older", "false"),
            ("older == '3.1'", "true"),
            ("older == '3.10'", "false"),
            ("'v' + version + '-' + older", r#""v3.10-3.1""#),
            ("count + '.0'", r#""3.0""#),
            ("older.startsWith('3.') && sha.size() == 7", "true"),
            ("string(whole)", r#""5.0""#),
        ],
    );
}

#[test]
fn two_texts_are_compared_as_texts() {
    check_values_in(
        &written(),
        &[
            ("'10' < '9'", "true"),
            ("'007' < '1'", "true"),
            ("'3.10' == '3.1'", "false"),
            ("'1' + '2'", r#""12""#),
            ("version + score", r#""3.100.90""#),
            ("who == 3", "false"),
            ("['1'] == [1]", "false"),
            ("{'a': 1} == {'a': '1'}", "false"),
            ("true == 1", "false"),
            ("null == 0", "false"),
            (
                "who > 3",
                "EXPRESSION_FAILED: `who > 3`: `>` cannot compare a text that is not a number with a number",
            ),
            ("who * 2", "EXPRESSION_FAILED: `who * 2`: `*` does not work on a string and a number"),
            ("files < 3", "EXPRESSION_FAILED: `files < 3`: `<` cannot compare a list with a number"),
            ("changed > 1", "EXPRESSION_FAILED: `changed > 1`: `>` cannot compare a boolean with a number"),
            (
                "who && true",
                "EXPRESSION_FAILED: `who && true`: found no matching overload for '_&&_' applied to '(string, bool)'",
            ),
        ],
    );
}

#[test]
fn an_input_without_a_value_is_null() {
    check_values(&[
        ("inputs.region", "null"),
        ("region", "null"),
        ("inputs.region == null", "true"),
        ("inputs.region == null || inputs.region == 'eu'", "true"),
        ("inputs.region != null && inputs.region.startsWith('eu')", "false"),
        ("has(inputs.region)", "false"),
        ("has(inputs.region) ? inputs.region : 'eu'", r#""eu""#),
        ("inputs.region == ''", "true"),
        ("inputs.region != '' ? 1 : 2", "2"),
        ("'in ' + inputs.region", r#""in ""#),
        ("inputs.region.name", "null"),
        ("inputs.region.exists(r, r == 'eu')", "false"),
        ("inputs.region ? 1 : 2", "2"),
        ("inputs.regin", "UNKNOWN_NAME: unknown name `inputs.regin`, have: epochs, seed, threshold, who"),
        (
            "inputs.region > 3",
            "EXPRESSION_FAILED: `inputs.region > 3`: `>` cannot compare null with a number",
        ),
    ]);
}

#[test]
fn an_input_declared_as_a_number_is_compared_as_one() {
    check_values_in(
        &written(),
        &[
            ("mark == inputs.threshold", "true"),
            ("inputs.threshold != '0.850'", "false"),
            ("mark == threshold", "true"),
            ("mark == older", "false"),
        ],
    );
}

#[test]
fn a_manual_run_has_a_trigger() {
    check_values(&[
        ("trigger.type", r#""manual""#),
        ("has(trigger.body)", "false"),
        ("has(trigger.body.number)", "false"),
        ("trigger.body.number", "null"),
        ("trigger.body.number == null", "true"),
        ("trigger.bdy", "UNKNOWN_NAME: unknown name `trigger.bdy`, have: type"),
    ]);
}

#[test]
fn cel_operators_macros_and_functions_work() {
    check_values(&[
        ("'a' + 'b'", r#""ab""#),
        ("[1] + [2]", "[1,2]"),
        ("{'a': {'b': rows}}", r#"{"a":{"b":5}}"#),
        ("files.exists(f, f == 'b')", "true"),
        ("files.all(f, f != 'c')", "true"),
        ("files.exists_one(f, f == 'b')", "true"),
        ("files.filter(f, f > 'a')", r#"["b"]"#),
        ("[1, 2, 3].map(x, x > 1, x * x)", "[4,9]"),
        ("nested.map(k, k)", r#"["deep"]"#),
        ("accuracy > threshold ? 'good' : 'bad'", r#""good""#),
        ("who.startsWith('Ann') && who.matches('A.n.*')", "true"),
        ("matches(who, '^A') && ['ab', 'b'].filter(s, s.matches('^a')).size() == 1", "true"),
        (
            "who.matches('(')",
            "EXPRESSION_FAILED: `who.matches('(')`: Error executing function 'matches': '(' not a valid regex:\nregex parse error:\n    (\n    ^\nerror: unclosed group",
        ),
        (
            "files.matches('a')",
            "EXPRESSION_FAILED: `files.matches('a')`: found no matching overload for 'matches' applied to '(list, string)'",
        ),
        ("string(rows) + ' rows'", r#""5 rows""#),
        ("timestamp('2024-05-06T07:08:09Z').getFullYear()", "2024"),
        ("duration('90s')", "90000"),
        ("inputs[?'nothing'].orValue(4)", "4"),
        ("optional.of(rows).value()", "5"),
        (
            "1 > 'a'",
            "EXPRESSION_FAILED: `1 > 'a'`: `>` cannot compare a number with a text that is not a number",
        ),
        ("'a' + 1", "EXPRESSION_FAILED: `'a' + 1`: `+` does not work on a string and a number"),
        ("files[7]", "EXPRESSION_FAILED: `files[7]`: an index is out of bounds"),
        ("rows ? 1 : 2", "EXPRESSION_FAILED: `rows ? 1 : 2`: int where bool is needed"),
        ("type(rows)", r#""int""#),
        ("b'a'", "EXPRESSION_FAILED: `b'a'`: the result is bytes, which JSON cannot hold"),
    ]);
}

#[test]
fn an_expression_cannot_compute_the_reserved_key() {
    let found = value_of("[{'$serde_json::private::' + 'RawValue': '1'}]");
    assert!(found.starts_with("EXPRESSION_FAILED") && found.contains("the reserved key"), "{found}");
}

//! Tests that the shipped examples compile, and that deliberately introduced errors are reported on the right
//! line.

use super::{compile, compiled};

fn example(file: &str) -> String {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples").join(file);
    std::fs::read_to_string(path).expect("the example is there")
}

#[test]
fn the_shipped_examples_compile() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples");
    let files = std::fs::read_dir(folder).expect("examples are there").filter_map(Result::ok);
    let files = files.map(|file| file.file_name().into_string().expect("names are UTF-8"));
    let mut seen = 0;
    for file in files.filter(|file| file.ends_with(".yaml")) {
        assert_eq!(compiled(&example(&file)).warnings, [""; 0], "{file}");
        seen += 1;
    }
    assert!(seen >= 6, "only {seen} examples");
}

/// Each row of `broken` introduces an error by replacing one string in the file with another. The row also
/// gives the expected line of the error and a part of the error message.
fn check(file: &str, broken: &[(&str, &str, u32, &str)]) {
    let text = example(file);
    for (part, replacement, line, sentence) in broken {
        assert_eq!(text.matches(part).count(), 1, "`{part}` is in {file} once");
        let errors = compile(&text.replace(part, replacement)).expect_err(replacement);
        let is_reported =
            errors.0.iter().any(|error| error.line == Some(*line) && error.message.contains(sentence));
        assert!(is_reported, "{file} with {replacement}:\n{}", errors.render(file));
    }
}

#[test]
fn errors_in_the_training_example_have_positions() {
    check(
        "ml-training.yaml",
        &[
            ("name: ML Model", "nam: ML Model", 2, "unknown field `nam`, did you mean `name`?"),
            ("default: 3,", "default: three,", 5, "input `epochs` must be of type integer"),
            ("inputs.noise", "inputs.nois", 16, "unknown input `nois`, did you mean `noise`?"),
            ("steps.data_preparation.", "steps.data_prep.", 23, "unknown step `data_prep`"),
            ("timeout: 3600000", "timeout: 1 our", 26, "`1 our` is not a duration"),
            ("name: Model Validation", "name: Model Training", 27, "two steps have the id `model_training`"),
            ("type: condition", "type: conditon", 28, "step type `conditon`, did you mean `condition`?"),
            ("accuracy > 0.85", "accuracy >> 0.85", 29, "is not a valid expression"),
            ("outputs.model }}", "outputs.model }", 34, "has no matching `}}`"),
            ("steps.model_training.outputs.accuracy", "steps.model_training.", 37, "not a valid expression"),
        ],
    );
}

#[test]
fn errors_in_the_pull_request_example_have_positions() {
    check(
        "github-hook.yaml",
        &[
            ("cancelRunning", "cancelRuning", 7, "not `cancelRuning`, did you mean `cancelRunning`?"),
            (
                "limit: 1, delay",
                "limit: 0, delay",
                11,
                "`limit` must be a whole number from 1 to 1000, not 0",
            ),
            ("maxTurns: 30", "maxTurns: many", 26, "`maxTurns` must be a whole number"),
            ("lint, test, review]", "lint, test, reviw]", 33, "needs unknown step `reviw`"),
            ("steps.review.", "steps.smoke.", 34, "step `smoke`, which is not before this step"),
            (
                "onTimeout: reject",
                "onTimeout: refuse",
                38,
                "must be `reject`, `approve` or `fail`, not `refuse`",
            ),
            ("./ci/deploy.sh", "./ci/deploy.sh ${{ inputs.x }}", 43, "not allowed inside run:"),
            (
                "{ workdir: src, run: ./ci/rollback.sh }",
                "./ci/rollback.sh",
                45,
                "a step must be a map, this is a text",
            ),
            (
                "run: \"curl --fail --silent --show-error https://staging.example.test/health\"",
                "http: { method: GET }",
                46,
                "`http` needs a `url`",
            ),
            ("component: linear-integration, ", "", 48, "`message` needs a `component`"),
        ],
    );
}

#[test]
fn errors_in_the_nightly_example_have_positions() {
    check(
        "nightly-eval.yaml",
        &[
            ("items: steps.shards.outputs.shards, ", "", 14, "`foreach` needs `items`"),
            ("as: shard,", "as: steps,", 14, "`steps` cannot be the name of an item"),
            ("maxParallel: 8", "maxParallel: 0", 14, "`maxParallel` must be a whole number from 1 to 1000"),
            ("failFast", "failfast", 14, "unknown field `failfast`, did you mean `failFast`?"),
            ("needs: [shards]", "needs: [score]", 13, "these steps wait for each other"),
            ("models.nightly.accuracy", "models..accuracy", 26, "`models..accuracy` is not a state key"),
            ("wait: 10m", "wait: { until: 2026-13-01T00:00:00Z }", 27, "is not a time"),
            (
                "inputs.threshold",
                "inputs.treshold",
                30,
                "unknown input `treshold`, did you mean `threshold`?",
            ),
            ("workflow: publish-model", "workflow: Publish Model", 31, "names no workflow"),
            ("eval.finished", "task.finished", 35, "looks like a built-in event"),
        ],
    );
}

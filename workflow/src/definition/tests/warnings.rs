//! Warnings about valid files, and the changes that remove them.

use super::*;

/// Checks for each list of steps whether it causes a warning with this text.
#[track_caller]
fn check(part: &str, cases: &[(&str, bool)]) {
    for (text, warns) in cases {
        let warnings = compiled(&workflow(text)).warnings.concat();
        assert_eq!(warnings.contains(part), *warns, "{text}: {warnings}");
    }
}

#[test]
fn a_payload_beside_an_action_is_data() {
    for timeout in [json!("never"), json!(0), json!(null), json!({"read": 3}), json!("${{ 30 }}")] {
        let payload = json!({"action": "run", "script": "a\r\n", "timeout": timeout});
        let step = &steps(&format!("- {{ action: f, with: {payload} }}"))[0];
        assert_eq!((task(step).0, task(step).1), ("f", payload));
        assert_eq!(step.timeout, ClusterConfig::default().step_timeout);
    }
}

#[test]
fn a_duration_in_a_payload_limits_the_step_with_a_warning() {
    let text = "- { action: f, with: { timeout: 30 } }";
    assert_eq!(steps(text)[0].timeout, Duration::from_millis(30));
    check(
        "`timeout`",
        &[
            (text, true),
            ("- { action: f, with: { timeout: 30 }, timeout: 1m }", false),
            ("- { id: a, config: { action: f, timeout: 30 } }", false),
        ],
    );
}

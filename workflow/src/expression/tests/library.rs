//! Tests of the functions for maps, times, strings, lists and numbers.

use super::*;

#[test]
fn the_keys_of_a_map_are_visited_in_sorted_order() {
    check_values(&[
        ("inputs.map(k, k)", r#"["epochs","seed","threshold","who"]"#),
        ("{8: 0, 3: 0, 10: 0, 1: 0, 5: 0, 2: 0, 7: 0}.filter(k, k > 1)", "[2,3,5,7,8,10]"),
    ]);
}

#[test]
fn time_getters_use_utc_or_the_given_zone() {
    check_values(&[
        ("timestamp('2026-12-22T17:00:00+02:00').getHours()", "15"),
        ("timestamp('2026-12-22T01:00:00+02:00').getDate()", "21"),
        ("timestamp('2026-12-22T16:00:00Z').getHours('America/Vancouver')", "9"),
        ("timestamp('2026-12-22T16:00:00Z').getMinutes('-00:20')", "40"),
        ("timestamp('2026-12-22T16:00:00Z').getHours('02:00')", "18"),
        ("duration('90m').getMinutes()", "90"),
        ("duration('1.5s').getMilliseconds()", "500"),
    ]);
    assert!(value_of("timestamp(0).getHours('Berlin')").contains("unknown time zone"));
}

#[test]
fn the_times_of_a_run_convert_to_timestamps() {
    let run = Run { started_at: Some(Timestamp(1_700_000_000_123)), ..run() };
    let expected = r#""2023-11-14T22:13:20.123+00:00""#;
    check_values_in(
        &run,
        &[
            ("timestamp(run.startedAt)", expected),
            ("timestamp(run.startedAt / 1000)", expected),
            ("timestamp(1700000000) + duration('123ms')", expected),
        ],
    );
    assert!(value_of("timestamp(1e15)").contains("out of range"));
}

#[test]
fn the_extensions_of_cel_are_available() {
    check_values(&[
        ("'refs/heads/Main'.split('/')[2].lowerAscii()", r#""main""#),
        ("' a-b '.trim().replace('-', rows).upperAscii()", r#""A5B""#),
        ("files.reverse().join(', ')", r#""b, a""#),
        ("[3, 1, 3].distinct().sort().join('+')", r#""1+3""#),
        ("steps.prepare.outputs.rows.substring(0, 2)", r#""10""#),
        ("'%s: %.2f'.format([files[0], accuracy])", r#""a: 0.90""#),
        ("files.sortBy(f, -'ab'.indexOf(f))", r#"["b","a"]"#),
        ("[lists.range(epochs), [9]].flatten().slice(2, 4)", "[2,9]"),
        ("[math.ceil(rows / 2), math.floor(rows), math.abs(-rows)]", "[3.0,5.0,5]"),
        ("[math.greatest(rows, seed, 1), math.least(rows, loss)]", "[7,0.25]"),
        ("cel.bind(rows, rows + 1, rows * epochs)", "18"),
        ("['a '].map(math, math.trim())", r#"["a"]"#),
    ]);
    assert_eq!(names("cel.bind(x, a, math.abs(x))"), Ok(vec![vec!["a".to_owned()]]));
    for unknown in ["math.cube(2)", "trim('a')", "a.ceil(1)", "cel.bind(1, 2, 3)"] {
        assert!(check(unknown).is_err(), "{unknown}");
    }
}

#[test]
fn extensions_stay_within_the_limits() {
    let with_long = |rest: &str| format!("cel.bind(s, ['a']{}[0], {rest})", ".map(s, s + s)".repeat(15));
    for (expression, limit) in [
        (with_long("s.replace('', s)"), "16 MiB"),
        (with_long("lists.range(1000).join(s)"), "16 MiB"),
        (with_long("(s + s).indexOf(s + 'b')"), "100,000 iterations"),
        ("lists.range(20000).distinct()".to_owned(), "100,000 iterations"),
        ("lists.range(9000000000000000000)".to_owned(), "16 MiB"),
        (format!("size([b'x']{})", ".map(s, s + s)".repeat(25)), "16 MiB"),
    ] {
        let found = value_of(&expression);
        assert!(found.ends_with(limit), "{expression}: {found}");
    }
}

#[test]
fn the_longest_chains_of_calls_fit_the_stack() {
    for call in [".trim()", ".getMilliseconds()", ".sortBy(f, f)"] {
        let mut chains = (1..130).rev().map(|length| format!("files{}", call.repeat(length)));
        let longest = chains.find(|chain| check(chain).is_ok()).expect("a short chain is valid");
        let thread = std::thread::Builder::new().stack_size(2 << 20).spawn(move || value_of(&longest));
        thread.expect("a thread starts").join().expect("the stack holds");
    }
}

#[test]
fn long_integers_still_calculate_as_numbers() {
    for claim in ["x + x > 2.4e22 && x + x < 2.5e22", "x * 2 == x + x", "x - 1 > 1e22", "x % 10 == 3"] {
        assert_eq!(value_of(&format!("['12345678901234567890123'].all(x, {claim})")), "true", "{claim}");
    }
}

#[test]
fn an_item_without_the_artifact_keeps_its_index() {
    let made = |id: u8| format!("{{'sizes': [1, 2], 'make': {{'artifacts': {{'d': {{'id': '{id}'}} }} }} }}");
    let failed = "{'test': {'artifacts': {'d': null} }, 'partial': {'test': {'artifacts': {'d': null} } } }";
    for other in ["null", failed, "{'exitCode': 1}", "{'make': null}", "{'artifacts': {'d': []} }", &made(0)]
    {
        let expression = format!("findArtifacts([[{}, {other}, {}]], 'd')", made(0), made(2));
        assert_eq!(value_of(&expression), r#"[{"id":"0"},null,{"id":"2"}]"#, "{other}");
    }
}

#[test]
fn artifacts_are_found_at_any_depth_and_listed_once() {
    let nested = "[null, {'b': {'artifacts': {'d': [[{'id': '2'}, null], {'id': '1'}]} }, \
                  'a': {'artifacts': {'d': {'id': '1'}, 'other': {'id': '3'} } } }]";
    check_values(&[
        (&format!("findArtifacts({nested}, 'd')"), r#"[null,{"id":"1"},{"id":"2"},null]"#),
        ("findArtifacts(steps.train.outputs, 'd')", "[]"),
    ]);
    assert!(value_of("findArtifacts([], 1)").contains("the name of an artifact"));
}

#[test]
fn an_agent_demands_its_provider_beside_its_own_labels() {
    let mut definition = definition();
    let step = &mut definition.steps[usize::from(GATE)];
    let config = Json::from(r#"{"provider":"${{ files[0] }}"}"#);
    step.kind = StepKind::Task { action: "agent".into(), config, templated: true };
    step.options.scheduling.get_or_insert_default().labels.insert("zone".into(), "${{ epochs }}".into());
    let Evaluation::Scheduled { scheduling, .. } = at_step(&run(), &definition, GATE) else {
        panic!("the step has scheduling settings")
    };
    assert_eq!(json!(scheduling.labels), json!({"orc.provider.a": "true", "zone": "3"}));
}

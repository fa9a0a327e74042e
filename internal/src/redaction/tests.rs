//! Tests the forms in which secrets are found.

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};

use orc_api::credential::Kind;

use super::*;

const PASSWORD: &str = "pine\"app&le/7ä \\'x\n😀";

struct Finder(Redactor);

impl Finder {
    fn redact(&self, text: &str) -> Option<String> {
        self.0.redact(text, &|_, _| true).map(|redacted| redacted.text)
    }

    fn redact_json(&self, json: &str) -> Option<String> {
        self.0.redact_json(json, &|_, part| part == Part::Whole).map(|redacted| redacted.text)
    }
}

fn finder(values: &[&str]) -> Finder {
    Finder(Redactor::new(values.iter().map(|value| ("KEY", *value))))
}

/// Checks that each text in `written` is redacted completely, and that the surrounding text is unchanged.
fn check(value: &str, written: &[&str]) {
    for text in written {
        let line = format!("a {text}: b");
        assert_eq!(finder(&[value]).redact(&line).as_deref(), Some("a ***: b"), "{value} in {line}");
    }
}

#[test]
fn a_secret_is_found_however_a_program_quotes_it() {
    let json = serde_json::Value::from(PASSWORD).to_string();
    let inside = &json[1..json.len() - 1];
    let twice = serde_json::Value::from(inside).to_string();
    check(
        PASSWORD,
        &[
            PASSWORD,
            inside,
            &twice[1..twice.len() - 1],
            r#"pine\"app\u0026le\/7\u00e4 \\\u0027x\n\ud83d\ude00"#,
            r"pine\u0022app&le/7\u{e4} \\\'x\n\u{1f600}",
            "pine%22app%26le%2F7%C3%A4+%5C%27x%0A%F0%9F%98%80",
            "pine%22app%26le%2f7%c3%a4%20%5c'x%0a%f0%9f%98%80",
            "pine&quot;app&amp;le/7ä \\&apos;x\n😀",
            "pine&#34;app&#x26;le/7&#228; \\&#x27;x&#10;&#x1F600;",
        ],
    );
    check("it's", &["it's", r"it'\''s", r"it\'s", "it&#39;s"]);
    check("a b+c%41", &["a+b%2Bc%2541", "a%20b+c%2541", "a b+c%41"]);
    check(r"C:\new\\x", &[r"C:\new\\x", r"C:\\new\\\\x", "C:%5Cnew%5C%5Cx"]);
}

#[test]
fn a_secret_is_found_in_base64_wherever_it_begins() {
    let secret = "s3cret~~~?>pass";
    let finder = finder(&[secret]);
    for before in ["", "u", "us", "use", "user:"] {
        for after in ["", "1", "12"] {
            let standard = STANDARD_NO_PAD.encode(format!("{before}{secret}{after}"));
            for text in [standard.replace('+', "-").replace('/', "_"), standard.replace('/', r"\/"), standard]
            {
                let redacted = finder.redact(&text).expect(&text);
                // A base64 character may stay unredacted only if it also encodes bits of the surrounding
                // text.
                let left = redacted.replacen("***", "", 1).len();
                assert!(left <= (before.len() + after.len()) * 8 / 6 + 2, "{text}: {redacted}");
            }
        }
    }
    let key = "-----BEGIN KEY-----\n".repeat(18) + "-----END KEY-----";
    let wrapped = STANDARD_NO_PAD.encode(&key).into_bytes();
    let finder = self::finder(&[&key]);
    for line in wrapped.chunks(76) {
        let line = std::str::from_utf8(line).expect("ASCII");
        assert_eq!(finder.redact(line).as_deref(), Some("***"));
    }
}

/// Wraps base64 of the value at each offset in a line. Checks that `hide` leaves no 8 bytes of `secret`.
fn check_wrapped(value: &str, secret: &str, hide: impl Fn(&[&str]) -> String) {
    for (columns, before) in [60, 64, 76].into_iter().flat_map(|columns| (0..57).map(move |at| (columns, at)))
    {
        let text = STANDARD_NO_PAD.encode(format!("{}{value}\n", ":".repeat(before)));
        let lines: Vec<&str> =
            text.as_bytes().chunks(columns).map(|line| str::from_utf8(line).unwrap()).collect();
        let (shown, end) = (hide(&lines), before + value.len());
        for at in (end - secret.len()) * 4 / 3..end * 4 / 3 - 12 {
            assert!(!shown.contains(&text[at..at + 12]), "{before} bytes before it:\n{shown}");
        }
    }
}

fn random_text(length: usize) -> String {
    let mut rng = fastrand::Rng::with_seed(1);
    (0..length).map(|at| if at % 8 == 0 { rng.uppercase() } else { rng.alphanumeric() }).collect()
}

#[test]
fn a_secret_is_hidden_in_wrapped_base64_of_a_longer_text() {
    for secret in [random_text(40), random_text(150)] {
        let finder = finder(&[&secret]);
        let hide = |line: &&str| finder.redact(line).unwrap_or_else(|| (*line).to_owned()) + "\n";
        check_wrapped(&secret, &secret, |lines| lines.iter().map(hide).collect());
        check_wrapped(&secret, &secret, |lines| finder.redact(&lines.join("\r\n  ")).unwrap());
        check_wrapped(&secret, &secret, |lines| {
            finder.redact_json(&format!("{:?}", lines.join("\n"))).unwrap()
        });
        let similar = STANDARD_NO_PAD.encode(format!("{secret:.20}{}", ":".repeat(37)));
        assert_eq!(finder.redact(&format!("{similar}\n{similar}")), None);
    }
}

#[test]
fn a_short_secret_across_a_break_of_base64_is_hidden() {
    for length in SECRET_BYTES_MIN..=14 {
        let secret = random_text(length);
        let finder = finder(&[&secret]);
        for before in 1..length {
            let text = STANDARD_NO_PAD.encode(format!("{}{secret}", ":".repeat(57 - before)));
            let (first, second) = text.split_at(76);
            let shown = |line: &str, bytes: usize| finder.redact(line).map_or(bytes, |_| 0);
            assert!(shown(first, before) + shown(second, length - before) < 4, "{before} of {length}");
            assert!(finder.redact_json(&format!(r#""{first}\n{second}""#)).is_some(), "{before} of {length}");
        }
    }
}

#[test]
fn an_unknown_identity_token_is_hidden_in_wrapped_base64() {
    let signature = random_text(SIGNATURE_BYTES);
    let token = format!("{}{}.e30.{signature}", IDENTITY_TOKEN_STARTS[0], "MDAw".repeat(20));
    check_wrapped(&token, &signature, |lines| without_token_lines(&lines.join("\n")).unwrap());
    check_wrapped(&token, &token, |lines| {
        let patch = format!("+{}", lines.join("\n+"));
        assert!(secret_in_patch(patch.as_bytes(), std::iter::empty()).is_some());
        finder(&[]).redact(&lines.join("\n")).unwrap()
    });
    let ordinary = STANDARD_NO_PAD.encode("The deployment has ended");
    assert_eq!(without_token_lines(&format!("{ordinary}\nInternationalization\n{signature:.64}")), None);
}

#[test]
fn each_of_many_similar_secrets_is_found() {
    let values: Vec<String> = (0..1000).map(|number| format!("key-{number}")).collect();
    let finder = finder(&values.iter().map(String::as_str).collect::<Vec<_>>());
    for value in values {
        assert_eq!(finder.redact(&format!("key-x {value}")).as_deref(), Some("key-x ***"));
    }
}

#[test]
fn text_without_secrets_is_unchanged() {
    let finder = finder(&["1234", "8080", "abc", "%50%41%53%53", "hello+world", "net use"]);
    for text in [
        "123 abc hello world PASS 50% a\\b & c + d %4 \\u12 &; \\ud83d",
        "MTIz NDU2 MDgw",
        "C:\\net\\use",
        "",
    ] {
        assert_eq!(finder.redact(text), None, "{text}");
    }
    // The secret ends in `%E4`, which decodes to the first byte of a multi-byte character in the text.
    // The whole character must be redacted.
    assert_eq!(super::tests::finder(&["bcd%E4"]).redact("a%62cd䀀e").as_deref(), Some("a***e"));
}

#[test]
fn a_redacted_result_is_valid_json() {
    let finder = finder(&["x/y&", "12345678", "8080", "pin", "k\"ey", "emoji", "0.987650"]);
    let check = |json: &str, expected: &str| {
        let redacted = finder.redact_json(json);
        assert_eq!(redacted.as_deref().unwrap_or(json), expected);
    };
    check(r#"{"a":"x\/y\u0026","n":1.50}"#, r#"{"a":"***","n":1.50}"#);
    check(r#"{"pin":12345678,"b":[-12345678.0, 123456789]}"#, r#"{"pin":"***","b":["***", 123456789]}"#);
    check(r#"{"port":8080,"text":"8080"}"#, r#"{"port":8080,"text":"***"}"#);
    check("0.987650", "\"***\"");
    check(r#"{"k\"ey":{"k\u0022ey ":null}}"#, r#"{"***":{"*** ":null}}"#);
    check(r#"{"a":"\ud83d an emoji\n","b":"\ud83d"}"#, "{\"a\":\"\u{fffd} an ***\\n\",\"b\":\"\\ud83d\"}");
    check(r#"{"a":"an emoji"#, r#"{"a":"an ***""#);
}

#[test]
fn a_log_hides_the_lines_of_a_secret_and_a_result_keeps_them() {
    let finder = finder(&["admin", "admin-s3cret", "BEGIN\nabcdefgh\nEND\n"]);
    assert_eq!(finder.redact("admin-s3cret, admin, abcdefgh").unwrap(), "***, ***, ***");
    assert_eq!(
        finder.redact_json(r#"["BEGIN\nabcdefgh\nEND","abcdefgh"]"#).unwrap(),
        r#"["***","abcdefgh"]"#
    );
}

#[test]
fn colour_codes_do_not_split_a_secret() {
    for (text, expected) in [
        ("my/\x1b[01;31m\x1b[Kprod\x1b[m\x1b[K-key!", "***\x1b[m!"),
        ("\x1b[31mmy/prod-key\x1b[0m!", "\x1b[31m***\x1b[0m!"),
        ("my/\x1b(B\x1b[m\x0fprod-key", "***\x1b[m"),
        ("my%2\x1b[1mFprod-key", "***\x1b[1m"),
        (r"my%2\u001b[1mFprod-key", "***"),
        (r"my\\\u001b[1m/prod-key", "***"),
        (r"my\/\u001b[1mprod-key", "***"),
        ("my/\x1b]8;;link\x1b\\prod\x1b]8;;\x07-key", "***"),
        ("\x1b]8;;my%2Fprod-key\x07ä\x1bä\x1b[", "\x1b]8;;***\x07ä\x1bä\x1b["),
    ] {
        assert_eq!(finder(&["my/prod-key"]).redact(text).as_deref(), Some(expected), "{text:?}");
    }
}

#[test]
fn every_kind_of_credential_is_hidden() {
    for kind in [Kind::Token, Kind::Session, Kind::Task, Kind::Invitation, Kind::Local] {
        let token = credential::compose(kind, &"x".repeat(42));
        let json = format!(r#"["\n{token}", "orct_id"]"#);
        assert_eq!(finder(&[]).redact_json(&json).unwrap(), r#"["\n***", "orct_id"]"#);
        let coloured = format!("\"{}\"", token.replace('_', r"\u001b[K_"));
        assert_eq!(finder(&[]).redact_json(&coloured).unwrap(), r#""***""#);
        assert_eq!(
            Redactor::default().redact_message(&token[..50], End::Cut, &|_, _| false).unwrap().text,
            "***"
        );
    }
}

#[test]
fn a_cut_hides_a_begun_secret_without_confirming_a_guess() {
    let cut = |text: &str| {
        finder(&["sk-1/abcdef"]).0.redact_message(text, End::Cut, &|_, _| true).map(|redacted| redacted.text)
    };
    for text in ["a sk-1/abc…", "a sk-1/abX…", "a sk-1%2Fabcde%6…", "a sk\x1b[K-1/abc\x1b[3…"] {
        assert_eq!(cut(text).as_deref(), Some("a ***…"), "{text:?}");
    }
    assert_eq!(cut("sk-1 is far from the cut at the end"), None);
}

#[test]
fn an_unwanted_secret_does_not_shield_a_wanted_one() {
    let redactor = Redactor::new([("A", "postgres"), ("B", "postgres"), ("C", "postgres:15")]);
    let redacted = redactor.redact("postgres:15", &|name, _| name == "A").unwrap();
    assert_eq!(redacted.text, "***:15");
    assert_eq!(redacted.notice("it"), "it contained the secret A, so later steps read *** there");
}

#[test]
fn the_pieces_beside_a_cut_mark_are_hidden() {
    let finder = finder(&["https://host/0123456789", "first line\nab\ncd\nef\ngh"]);
    for (text, expected) in [
        ("at https://host/01… (1)", Some("at ***… (1)")),
        ("at https://a-guess…", Some("at ***…")),
        ("1: …t%2F012345\x1b[K6789 ä", Some("1: …*** ä")),
        ("1: …a-guess23456789 ä", Some("1: …*** ä")),
        ("…b\ncd\nef\ngh, first line\na…", Some("…***, ***…")),
        ("…a https://host/0123456789 b…", Some("…a *** b…")),
        ("23456789 has no mark, like https://host", None),
        ("at https://host\nnext…last\n23456789", None),
        ("an http client…… such as orct_…", None),
    ] {
        let redacted = finder.0.redact_message(text, End::Complete, &|_, _| true);
        assert_eq!(redacted.map(|redacted| redacted.text).as_deref(), expected, "{text:?}");
    }
}

#[test]
fn a_failed_program_keeps_a_document_that_only_begins_like_a_secret() {
    let finder = finder(&[
        "-----BEGIN KEY-----\n0123456789\n-----END KEY-----",
        "{\n  \"type\": \"account\",\n  \"key\": 1\n}",
    ]);
    for (text, expected) in [
        ("-----BEGIN CERTIFICATE-----\nit has expired\n", None),
        ("{\n  \"type\": \"error\"\n}\n", None),
        ("a\n-----BEGIN KEY-----\n01234", Some("a\n***")),
    ] {
        let redacted = finder.0.redact_message(text, End::Open, &|_, part| part != Part::Line);
        assert_eq!(redacted.map(|redacted| redacted.text).as_deref(), expected, "{text:?}");
    }
}

#[test]
fn a_secret_is_found_wherever_a_terminal_wraps_it() {
    let token = credential::compose(Kind::Token, &"x".repeat(42));
    let redactor = ScreenRedactor::new([("A", "the pass phräse"), ("B", "line-one\nline-two")]);
    for shown in ["the pass phräse", r"the\u0020pass\u0020phräse", "line-one\n  line-two", token.as_str()] {
        for (at, _) in shown.char_indices().skip(1) {
            let screen = format!("● a {}  │\n│ {} b\n  c", &shown[..at], &shown[at..]);
            let redacted = redactor.redact(&screen, End::Complete, &|_, part| part == Part::Whole);
            assert_eq!(redacted.expect(&screen).text, "● a *** b\n  c");
        }
    }
}

#[test]
fn a_growing_screen_ends_at_a_begun_secret() {
    let redactor = ScreenRedactor::new([("A", "sk-0123456789abcdef")]);
    let screen = "one\nsk-0123456\n78\n\nThinking for 12 seconds, press Escape to interrupt";
    assert_eq!(redactor.redact(screen, End::Growing, &|_, _| true).unwrap().text, "one\n***");
    assert!(redactor.redact(screen, End::Complete, &|_, _| true).is_none());
}

#[test]
fn the_fields_of_a_json_secret_are_hidden() {
    let account = r#"{"project":"orchard-7","user":"ann","apiKeys":["plum-1"],"password":"",
        "login":{"private_key":"first line\nsecond line\n"}}"#;
    check(account, &["orchard-7", "plum-1", "first line\nsecond line", "second line"]);
    assert_eq!(finder(&[account]).redact("ann has a project and a private_key"), None);
    let result = r#"{"image":"orchard-7/app","a":"plum-1","b":"first line\nsecond line"}"#;
    let expected = r#"{"image":"orchard-7/app","a":"***","b":"***"}"#;
    assert_eq!(finder(&[account]).redact_json(result).as_deref(), Some(expected));
}

#[test]
fn a_secret_is_hidden_after_it_was_parsed_as_an_output() {
    let account = "{\n  \"user\": \"ann\",\n  \"key\": [\"pine\\napple\"]\n}";
    let parsed = serde_json::from_str::<serde_json::Value>(account).unwrap();
    let finder = finder(&[account, "cGluZWFwcGxlIQ==", "\"in quotes\""]);
    for (json, expected) in [
        (format!(r#"{{"a":[{parsed},true],"user":"ann"}}"#), r#"{"a":["***",true],"user":"ann"}"#),
        (account.to_owned(), r#"{"***":"***"}"#),
        (r#"{"cGluZWFwcGxlIQ":"=","a":"in quotes"}"#.to_owned(), r#"{"***":"=","a":"***"}"#),
    ] {
        assert_eq!(finder.redact_json(&json).as_deref(), Some(expected));
    }
}

#[test]
fn a_secret_with_the_reserved_key_is_hidden_but_not_parsed() {
    let value = r#"{"$serde_json::private::RawValue": "[\"a long enough text\"]"}"#;
    assert!(rewritten(value).is_none());
    check(value, &[value]);
}

#[test]
fn an_encoded_secret_is_found_anywhere_in_the_added_lines_of_a_patch() {
    let found = |patch: &str| super::secret_in_patch(patch.as_bytes(), [("KEY", "long/t0ken")].into_iter());
    let long_line = format!("+{}long%2Ft0ken\n", "é".repeat(super::WINDOW_BYTES / 2 - 2));
    assert_eq!(found(&long_line).as_deref(), Some("KEY"));
    assert_eq!(found("-long/t0ken\n+other\n"), None);
}

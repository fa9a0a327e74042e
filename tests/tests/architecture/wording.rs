//! Finds phrases that make comments, function names and the manual hard to read.

const NO_SUBJECT: &str = "it hides who acts; name the node, caller, worker or user";
const NO_NOUN: &str = "it describes a thing instead of naming it; use a noun";
const HISTORY: &str = "it tells history, which belongs in a commit message; describe the program as it is";

/// The phrases to avoid, each with a reason.
const AVOIDED: [(&str, &str); 11] = [
    ("whoever", NO_SUBJECT),
    ("nobody", NO_SUBJECT),
    ("somebody", NO_SUBJECT),
    ("anybody", NO_SUBJECT),
    ("everybody", NO_SUBJECT),
    ("what has", NO_NOUN),
    ("whatever has", NO_NOUN),
    ("of which", "it nests one sentence in another; write two sentences"),
    ("is told", "programs receive a message or are notified"),
    ("gives way", "a leader steps down"),
    ("an earlier program", HISTORY),
];

/// Finds the banned phrases outside quotes and code. Every finding begins with its line number.
pub fn findings(path: &str, text: &str) -> Vec<String> {
    let mut findings = Vec::new();
    let mut in_code_block = false;
    for (number, line) in (1..).zip(text.lines()) {
        let Some(prose) = prose(path, line) else { continue };
        in_code_block ^= prose.trim_start().starts_with("```");
        if in_code_block {
            continue;
        }
        let words = unquoted_words(prose);
        let used = AVOIDED.iter().filter(|(phrase, _)| words.contains(&format!(" {phrase} ")));
        findings.extend(used.map(|(phrase, reason)| format!("{number}: avoid \"{phrase}\": {reason}")));
    }
    findings
}

/// The part of a line that is written for people.
fn prose<'a>(path: &str, line: &'a str) -> Option<&'a str> {
    let after = |mark: &str| line.split_once(mark).map(|(_, rest)| rest);
    match path.rsplit(['.', '/']).next()? {
        "md" => Some(line),
        "rs" => {
            let comment = after("// ").or_else(|| after("//! "));
            comment.or_else(|| after("fn ")?.split('(').next())
        }
        "py" => after("# ").or_else(|| after("\"\"\"")),
        "toml" | "sh" | "yaml" | "mk" | "Makefile" => after("# "),
        _ => None,
    }
}

/// Returns the words outside backticks and double quotes. Each word is lowercased and has a space on either
/// side.
fn unquoted_words(prose: &str) -> String {
    let without = |text: &str, quote: char| text.split(quote).step_by(2).collect::<Vec<_>>().join(" quote ");
    let unquoted = without(&without(prose, '`'), '"').to_lowercase();
    let words: Vec<&str> =
        unquoted.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty()).collect();
    format!(" {} ", words.join(" "))
}

#[test]
fn avoided_phrases_are_found_in_prose_only() {
    let cases = [
        ("a.md", "WORD asks first.", 1),
        ("a.md", "It prints \"WORD\" or `WORD`.", 0),
        ("a.md", "```\nWORD\n```\nWORD", 1),
        ("a.md", "WORDs", 0),
        ("a.rs", "/// WORD asks.\n//! WORD\nask(); // WORD", 3),
        ("a.rs", "fn serves_WORD_asks() {}", 1),
        ("a.rs", "let name = \"WORD\";", 0),
        ("a/Makefile", "all: # for WORD", 1),
    ];
    for (path, text, count) in cases {
        assert_eq!(findings(path, &text.replace("WORD", "Whoever")).len(), count, "{path}: {text}");
    }
}

//! Recognizes scripts that are right in dash and give another result in Bash. Without a `shell`, they stay in `sh`.

use super::{
    script_habits::bash_syntax,
    shell_text::{Command, ShellText, is_of_name},
};

/// Bash rejects or ignores an assignment to these variables.
const RESERVED: [&str; 4] = ["UID", "EUID", "PPID", "GROUPS"];
/// Texts that suggest Bash. They are too weak for a warning, but enough to keep a script out of `sh`.
const SIGNS_OF_BASH: [&str; 12] =
    ["BASH", "PIPESTATUS", "RANDOM", "=$'", " $'", "+=", "|&", "echo -e", "[@]", "${!", " ((", "\n(("];

pub(super) fn needs_sh(script: &str) -> bool {
    let text = ShellText::of(script);
    habit(script, &text).is_some() && !suggests_bash(script, &text) && expansion(&text).is_none()
}

/// Returns a warning if the script runs in Bash although it may be meant for dash.
pub(super) fn warning(script: &str, is_strict: bool) -> Option<String> {
    let text = ShellText::of(script);
    if let Some(habit) = habit(script, &text) {
        let warning =
            format!("{habit}, and this script also has Bash syntax: change that part, or set `shell`");
        return (!needs_sh(script)).then_some(warning);
    }
    // No strict file was written for dash.
    let list = expansion(&text).filter(|_| !is_strict && !suggests_bash(script, &text))?;
    Some(format!("Bash expands `{{{list}}}`, and `sh` does not: put it in quotes, or set `shell: bash`"))
}

/// Describes the first part of the script that only dash runs as it is meant.
fn habit(script: &str, text: &ShellText) -> Option<String> {
    if let Some(name) = text.commands.iter().find_map(reserved_name) {
        return Some(format!("Bash does not let a script set `{name}`"));
    }
    if let Some((_, list)) = brace_lists(text).find(|(before, list)| is_data(before, list)) {
        return Some(format!("Bash expands `{{{list}}}` unless it is in quotes"));
    }
    let escape = script.lines().flat_map(|line| line.split("echo ").skip(1)).find_map(odd_escape)?;
    Some(format!("Bash and dash print `\\{escape}` in `echo` differently"))
}

fn reserved_name(command: &Command) -> Option<&'static str> {
    let words = command.words();
    let reserved = |word: &str| RESERVED.into_iter().find(|name| *name == word);
    let is_declaration = match *words.first()? {
        "read" => return words.into_iter().find_map(reserved),
        "for" => return reserved(words.get(1)?),
        program => matches!(program, "export" | "local" | "readonly"),
    };
    let mut depth = 0_usize;
    for word in words {
        match word.split_once('=') {
            Some((name, _)) if depth == 0 && reserved(name).is_some() => return reserved(name),
            None if depth == 0 && !is_declaration => return None,
            _ => depth = (depth + word.matches('(').count()).saturating_sub(word.matches(')').count()),
        }
    }
    None
}

/// Each unquoted `{a,b}` or `{1..3}`: the text before it, and the text inside.
fn brace_lists(text: &ShellText) -> impl Iterator<Item = (&str, &str)> {
    text.commands.iter().flat_map(|command| {
        command.code.match_indices('{').filter_map(move |(at, _)| {
            let (before, rest) = (&command.code[..at], &command.code[at + 1..]);
            let list = rest.split_inclusive(['{', '}']).next()?.strip_suffix('}')?;
            let is_list = (list.contains(',') || list.contains("..")) && !list.contains(char::is_whitespace);
            (is_list && !before.ends_with('$')).then_some((before, list))
        })
    })
}

/// Whether the braces belong to an object or to a regular expression.
fn is_data(before: &str, list: &str) -> bool {
    let is_count = list.bytes().all(|byte| byte.is_ascii_digit() || byte == b',');
    list.contains(':') || (is_count && before.ends_with(']'))
}

/// The first list that may be meant for Bash.
fn expansion(text: &ShellText) -> Option<&str> {
    brace_lists(text).find(|(before, list)| !is_data(before, list)).map(|(_, list)| list)
}

/// The letter of the first escape that the shells read differently, in the text after `echo`.
fn odd_escape(rest: &str) -> Option<char> {
    let arguments = rest.split(['|', ';', '&', '(', '`']).next().filter(|_| !rest.starts_with("-e"))?;
    let mut letters = arguments.split('\\').skip(1).filter_map(|after| after.chars().next());
    letters.find(|letter| matches!(letter, '1'..='7' | 'x' | 'u' | 'U'))
}

fn suggests_bash(script: &str, text: &ShellText) -> bool {
    let has_syntax = |text: &ShellText| text.commands.iter().any(|command| bash_syntax(command).is_some());
    let is_edited = |rest: &str| {
        let after = rest.trim_start_matches(is_of_name);
        let is_slice = after.strip_prefix(':').is_some_and(|range| !range.starts_with(['-', '+', '=', '?']));
        is_slice || after.starts_with(['/', '^', ',', '['])
    };
    has_syntax(text)
        // The scan ends at a here-document.
        || (!text.is_whole && script.lines().any(|line| has_syntax(&ShellText::of(line))))
        || script.starts_with("((")
        || SIGNS_OF_BASH.iter().any(|sign| script.contains(sign))
        || script.split("${").skip(1).any(is_edited)
}

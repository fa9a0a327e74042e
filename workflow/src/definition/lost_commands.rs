//! Warns about a command of a script that never runs, because YAML or the shell reads it as part of something else.

use super::{
    error::Report,
    shell_text::{Command, ShellText},
    tree::Node,
};

/// A line that begins with one of these words is taken for a command, and not for further arguments.
const PROGRAMS: [&str; 45] = [
    "apt-get",
    "bash",
    "bun",
    "bundle",
    "cargo",
    "cat",
    "cd",
    "chmod",
    "cmake",
    "composer",
    "cp",
    "ctest",
    "curl",
    "docker",
    "dotnet",
    "echo",
    "exit",
    "export",
    "git",
    "go",
    "gradle",
    "grep",
    "helm",
    "kubectl",
    "make",
    "mkdir",
    "mv",
    "mvn",
    "mypy",
    "node",
    "npm",
    "npx",
    "pip",
    "pnpm",
    "poetry",
    "pytest",
    "python",
    "python3",
    "rm",
    "ruff",
    "sh",
    "terraform",
    "tox",
    "uv",
    "yarn",
];
/// These programs take another command as their arguments.
const WRAPPERS: [&str; 19] = [
    "docker",
    "podman",
    "kubectl",
    "ssh",
    "sudo",
    "env",
    "xargs",
    "timeout",
    "time",
    "exec",
    "npx",
    "nice",
    "cross-env",
    "xvfb-run",
    "shellcheck",
    "uvx",
    "conda",
    "mamba",
    "micromamba",
];
/// The reserved words that need a closing one.
const BLOCKS: [(&str, &str); 3] = [("if", "fi"), ("do", "done"), ("case", "esac")];
/// Each joined line is checked with the whole command before it, so the search ends after this many lines.
const LINES_MAX: usize = 64;
const REAL_COMMENT: &str = "or write a space after the `#` of a real comment";
/// In characters.
const QUOTE_LENGTH_MAX: usize = 60;

pub(super) fn check(report: &mut Report, node: &Node, text: &ShellText) {
    let script = node.text().unwrap_or_default();
    let (folded, cut) = node.layout.as_deref().map_or(("", ""), |layout| (&layout.folded, &layout.comment));
    let joined = joined_line(folded, script).map(|line| {
        format!(
            "YAML joins `{}` to the line before it, so it does not run as a command: write `run: |`, and end a line \
             with `\\` where a command goes on",
            quoted(line)
        )
    });
    let in_shell =
        text.commands.iter().map(|command| &*command.comment).find(|comment| is_meant_as_text(comment));
    // The scanner does not know the quotes of `$'…'`, or those inside `${…}`.
    let has_inner_quote = script
        .split("${")
        .skip(1)
        .any(|rest| rest.split('}').next().is_some_and(|inner| inner.contains(['"', '\''])));
    let open_quote = text.open_quote.filter(|_| text.is_whole && !script.contains("$'") && !has_inner_quote);
    let comment = if is_meant_as_text(cut) || (open_quote.is_some() && !cut.is_empty()) {
        Some(format!(
            "YAML takes `#{}` for a comment: write `run: |` and put the `#` in quotes, {REAL_COMMENT}",
            quoted(cut)
        ))
    } else {
        in_shell.map(|comment| {
            format!(
                "the shell takes `#{}` for a comment: put the `#` in quotes, {REAL_COMMENT}",
                quoted(comment)
            )
        })
    };
    // Joined lines and open quotes hide the closing words. A script that the shell refuses fails by itself.
    let refusal = match open_quote {
        Some(quote) if comment.is_none() => {
            Some(format!("the script has a `{quote}` without its closing one, so the shell refuses it"))
        }
        None if text.is_whole && text.open_quote.is_none() && joined.is_none() => {
            unclosed_block(&text.commands)
        }
        Some(_) | None => None,
    };
    joined.iter().chain(&comment).for_each(|warning| report.warn_since_0_4(node, warning));
    refusal.iter().for_each(|warning| report.advise(node, warning));
}

/// Finds the first line of `source` that looks like a command, but follows another one in a line of `script`.
fn joined_line<'s>(source: &'s str, script: &str) -> Option<&'s str> {
    let source = source.strip_prefix(['"', '\'']).map_or(source, |inner| inner.trim_end_matches(['"', '\'']));
    let (mut command_start, mut end, mut is_list) = (0, 0, false);
    for line in source.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty()).take(LINES_MAX) {
        let rest = &script[end..];
        let gap = &rest[..rest.len() - rest.trim_start().len()];
        // A line with an escape differs from its value.
        if !rest[gap.len()..].starts_with(line) {
            return None;
        }
        let start = end + gap.len();
        if gap.contains('\n') || end == 0 {
            (command_start, is_list) = (start, false);
        } else if begins_command(&script[command_start..start], line, is_list) {
            return Some(line);
        } else {
            is_list = true;
        }
        end = start + line.len();
    }
    None
}

/// Whether `line` looks like a new command, although the shell reads it as further words of `before`. `is_list`
/// says that earlier lines have already continued that command.
fn begins_command(before: &str, line: &str, is_list: bool) -> bool {
    // The mark shows which command the line would belong to.
    let text = ShellText::of(&format!("{before} MARK"));
    let Some(command) = text.commands.last().filter(|_| text.is_whole && text.open_quote.is_none()) else {
        return false;
    };
    let words = command.words();
    let words = words.rsplit(|word| matches!(*word, "|" | "&" | "(")).next().unwrap_or_default();
    let arguments = words.iter().position(|word| !word.contains('=')).map_or(&[][..], |at| &words[at..]);
    let ([program, .., previous, _] | [program @ previous, _]) = arguments else { return false };
    let (first, has_arguments) = line.split_once(' ').map_or((line, false), |(first, _)| (first, true));
    // `pip install --upgrade` may be followed by `pip`.
    if first == *program && has_arguments && !(previous.starts_with('-') && arguments.contains(&"install")) {
        return true;
    }
    let is_script = first.starts_with("./") && (first.ends_with(".sh") || first.ends_with('w'));
    let takes_more = (previous.starts_with('-') && !previous.contains('=') && *program != "set")
        || previous.ends_with(['>', '<', '\\'])
        || matches!(*previous, "run" | "exec" | "install" | "add" | "sh" | "bash" | "shellcheck" | "in");
    (is_script || PROGRAMS.contains(&first))
        && !takes_more
        && !WRAPPERS.contains(program)
        && !matches!(arguments, ["uv" | "poetry" | "pipenv" | "bundle", "run" | "exec", option, ..] if option.starts_with('-'))
        && !(is_list && !has_arguments)
}

/// Whether a `#` before this text is probably part of a word, as in `issue #12`.
fn is_meant_as_text(comment: &str) -> bool {
    comment.starts_with(|letter: char| letter.is_ascii_digit() || letter == '$')
        || (comment.starts_with(char::is_alphabetic)
            && ["&&", "||", ";"].iter().any(|sign| comment.contains(sign)))
}

/// Opening words count only where they are certain, and closing words wherever they may be one.
fn unclosed_block(commands: &[Command]) -> Option<String> {
    let closings = |command: &Command, closing: &str| {
        let printed = usize::from(matches!(command.words().first(), Some(&("echo" | "printf"))));
        let parts = command.code.split(['&', '`', ')', '}']).skip(printed);
        parts
            .flat_map(|part| part.split(|letter: char| !letter.is_alphanumeric()))
            .filter(|word| *word == closing)
            .count()
    };
    // The word may also be an item of an array, or a pattern of `case`.
    let is_certain =
        |command: &&Command| !command.is_nested && !matches!(command.words().first(), Some(&("|" | ")")));
    BLOCKS.into_iter().find_map(|(opening, closing)| {
        let opened = commands
            .iter()
            .filter(is_certain)
            .flat_map(|command| command.keywords().chain(command.words().first().copied()));
        let closed: usize = commands.iter().map(|command| closings(command, closing)).sum();
        (opened.filter(|word| *word == opening).count() > closed)
            .then(|| format!("the script has `{opening}` without `{closing}`, so the shell refuses it"))
    })
}

/// The beginning of a text, for a warning.
pub(super) fn quoted(text: &str) -> String {
    crate::text::shortened(text.trim_end(), QUOTE_LENGTH_MAX)
}

//! Splits a shell script into commands, as far as warnings need it. Text that the shell only passes on, such as a
//! comment or a quoted word, must not look like code.

/// The part of a script before its first here-document.
pub(super) struct ShellText {
    pub(super) commands: Vec<Command>,
    /// Whether no here-document has ended the scan.
    pub(super) is_whole: bool,
    /// The quote that is still open where the scan ends.
    pub(super) open_quote: Option<char>,
}

/// The text up to a line break, `;`, `&&` or `||`.
#[derive(Default)]
pub(super) struct Command {
    pub(super) written: String,
    /// Has `_` in place of each quoted character.
    pub(super) code: String,
    /// Has `_` in place of each character whose `$` would stay text.
    expanded: String,
    /// Whether `||` or an `if` without `else` may leave the command out.
    pub(super) is_optional: bool,
    pub(super) end: End,
    /// Whether the command ends inside parentheses.
    pub(super) is_nested: bool,
    /// The comment at its end, without the `#`.
    pub(super) comment: String,
}

/// The sign behind a command.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum End {
    /// A line break, `;` or the end of the script.
    #[default]
    Line,
    And,
    Or,
    /// `;;`
    Case,
}

const KEYWORDS: [&str; 9] = ["if", "elif", "then", "else", "while", "until", "do", "!", "{"];

impl Command {
    /// The words, beginning with the program.
    pub(super) fn words(&self) -> Vec<&str> {
        self.code.split_whitespace().skip_while(|word| KEYWORDS.contains(word)).collect()
    }

    /// The first of the `known` lists of words that the command begins with.
    pub(super) fn beginning_among(&self, known: &[&[&str]]) -> Option<String> {
        let words = self.words();
        known.iter().find(|beginning| words.starts_with(beginning)).map(|beginning| beginning.join(" "))
    }

    /// The reserved words before the program.
    pub(super) fn keywords(&self) -> impl Iterator<Item = &str> {
        self.code.split_whitespace().take_while(|word| KEYWORDS.contains(word))
    }

    /// The variables that the command reads.
    pub(super) fn variables(&self) -> impl Iterator<Item = &str> {
        variables(&self.expanded)
    }

    fn push(&mut self, letter: char, quote: Option<char>) {
        self.written.push(letter);
        self.code.push(if quote.is_some() { '_' } else { letter });
        self.expanded.push(if quote == Some('\'') { '_' } else { letter });
    }
}

impl ShellText {
    pub(super) fn of(script: &str) -> ShellText {
        let mut text = ShellText { commands: Vec::new(), is_whole: true, open_quote: None };
        let (mut letters, mut command) = (script.chars().peekable(), Command::default());
        // The open quotes and parentheses.
        let mut open: Vec<char> = Vec::new();
        while let Some(letter) = letters.next() {
            let quote = open.last().copied().filter(|sign| *sign != '(');
            let next = letters.peek().copied();
            match (quote, letter) {
                (Some('\''), '\'') | (Some('"'), '"') => {
                    open.pop();
                    command.push(letter, quote);
                }
                (None | Some('"'), '\\') => match letters.next() {
                    Some('\n') | None => {}
                    Some(escaped) => command.push(escaped, Some('\'')),
                },
                (Some('"'), '$') if next == Some('(') => {
                    open.extend(letters.next());
                    "$(".chars().for_each(|sign| command.push(sign, None));
                }
                (Some(_), _) => command.push(letter, quote),
                (None, '\'' | '"') => {
                    open.push(letter);
                    command.push(letter, Some(letter));
                }
                (None, '#') if command.code.chars().next_back().is_none_or(char::is_whitespace) => {
                    command.comment = std::iter::from_fn(|| letters.next_if(|next| *next != '\n')).collect();
                }
                (None, '<')
                    if command.code.ends_with('<') && next != Some('<') && !command.code.ends_with("<<") =>
                {
                    text.is_whole = false;
                    break;
                }
                (None, ';') if next == Some(';') => text.end(&mut command, End::Case, &open),
                (None, '\n' | ';') => text.end(&mut command, End::Line, &open),
                (None, '&' | '|') if next == Some(letter) => {
                    letters.next();
                    text.end(&mut command, if letter == '&' { End::And } else { End::Or }, &open);
                    command.is_optional = letter == '|';
                }
                (None, _) => {
                    if letter == '(' {
                        open.push(letter);
                    } else if letter == ')' {
                        open.pop();
                    }
                    command.push(letter, None);
                }
            }
        }
        text.end(&mut command, End::Line, &open);
        text.open_quote = open.into_iter().rfind(|sign| *sign != '(');
        text.mark_branches();
        text
    }

    fn end(&mut self, command: &mut Command, end: End, open: &[char]) {
        let ended = Command { end, is_nested: !open.is_empty(), ..std::mem::take(command) };
        if ended.code.trim().is_empty() {
            // A line break may follow `||`.
            command.is_optional = ended.is_optional;
            if let Some(last) = self.commands.last_mut().filter(|_| end == End::Case) {
                last.end = end;
            }
        } else {
            self.commands.push(ended);
        }
    }

    /// Marks the commands of each outermost `if` that has no `else`.
    fn mark_branches(&mut self) {
        let (mut depth, mut start, mut has_else) = (0usize, 0, false);
        for at in 0..self.commands.len() {
            let command = &self.commands[at];
            let opens = command.keywords().any(|word| word == "if");
            let first = command.code.split_whitespace().next();
            let closes = first == Some("fi") && depth > 0;
            has_else |= first == Some("else");
            if opens && depth == 0 {
                (start, has_else) = (at + 1, false);
            }
            depth = depth + usize::from(opens) - usize::from(closes);
            if closes && depth == 0 && !has_else {
                self.commands[start..at].iter_mut().for_each(|command| command.is_optional = true);
            }
        }
    }

    /// The names in the commands `echo NAME=… >> $FILE`, each with its command.
    pub(super) fn written_to(&self, file: &str) -> Vec<(&str, &Command)> {
        let writers = self.commands.iter().filter(|command| command.variables().any(|name| name == file));
        writers.filter_map(|command| Some((echoed_name(command)?, command))).collect()
    }
}

fn echoed_name(command: &Command) -> Option<&str> {
    let (_, text) = command.written.split_once("echo ")?;
    let (name, _) = text.trim_start_matches([' ', '"', '\'']).split_once('=')?;
    name.chars().all(is_of_name).then_some(name)
}

pub(super) fn is_of_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// The names in `$NAME` and `${NAME}`. A variable with a default, as in `${NAME:-x}`, is left out.
pub(super) fn variables(text: &str) -> impl Iterator<Item = &str> {
    text.split('$').skip(1).filter_map(|rest| {
        let inner = rest.strip_prefix('{').unwrap_or(rest);
        let (name, after) = inner.split_at(inner.find(|letter| !is_of_name(letter)).unwrap_or(inner.len()));
        let has_default = rest.starts_with('{') && after.trim_start_matches(':').starts_with(['-', '+', '=']);
        (!name.is_empty() && !has_default).then_some(name)
    })
}

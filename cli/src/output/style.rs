//! Symbols and colors for statuses. The symbols fall back to ASCII if the terminal does not use UTF-8.
//! `anstream` removes colors where they are not supported.

use std::sync::OnceLock;

use super::terminal::color_code;

/// When to use colors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum ColorChoice {
    /// Uses colors on a terminal, and respects `NO_COLOR`, `CLICOLOR` and `CLICOLOR_FORCE`
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

impl ColorChoice {
    /// Applies this color setting to the whole process.
    pub fn apply(self) {
        let choice = match self {
            ColorChoice::Auto => anstream::ColorChoice::Auto,
            ColorChoice::Always => anstream::ColorChoice::Always,
            ColorChoice::Never => anstream::ColorChoice::Never,
        };
        choice.write_global();
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Color {
    Green,
    Red,
    Yellow,
    Blue,
    Grey,
    Plain,
}

/// The symbol (in UTF-8 and ASCII) and color of a status.
pub(crate) struct StatusStyle {
    glyph: (&'static str, &'static str),
    color: Color,
}

/// Returns the symbol and color for the status of a run, step, task, component or node.
pub(crate) fn status_style(status: &str) -> StatusStyle {
    let (glyph, color) = match status {
        "completed" | "passed" | "connected" | "leader" | "follower" | "ok" => (("✓", "+"), Color::Green),
        "failed" | "timed_out" | "down" | "error" => (("✕", "x"), Color::Red),
        "running" | "evaluating" => (("◔", "*"), Color::Blue),
        "retrying" | "draining" | "cancelling" | "lost" | "candidate" | "degraded" | "no worker"
        | "warning" => (("▲", "!"), Color::Yellow),
        "gated" => (("◇", "-"), Color::Yellow),
        "paused" | "waiting" => (("‖", "="), Color::Yellow),
        "skipped" | "cancelled" | "disconnected" => (("○", "o"), Color::Grey),
        _ => (("·", "-"), Color::Plain),
    };
    StatusStyle { glyph, color }
}

impl StatusStyle {
    /// The symbol in its color.
    pub(crate) fn glyph(&self) -> String {
        paint(self.color, if is_utf8() { self.glyph.0 } else { self.glyph.1 })
    }
}

/// A status with its symbol: `✓ completed`.
pub(crate) fn status(word: &str) -> String {
    let style = status_style(word);
    let glyph = if is_utf8() { style.glyph.0 } else { style.glyph.1 };
    paint(style.color, &format!("{glyph} {word}"))
}

pub(crate) fn paint(color: Color, text: &str) -> String {
    let code = match color {
        Color::Green => "32",
        Color::Red => "31",
        Color::Yellow => "33",
        Color::Blue => "34",
        Color::Grey => "90",
        Color::Plain => return text.to_owned(),
    };
    color_code(code) + text + &color_code("0")
}

pub(crate) fn bold(text: &str) -> String {
    color_code("1") + text + &color_code("0")
}

/// Whether the locale uses UTF-8.
pub(crate) fn is_utf8() -> bool {
    static UTF8: OnceLock<bool> = OnceLock::new();
    *UTF8.get_or_init(|| {
        let set = ["LC_ALL", "LC_CTYPE", "LANG"].iter().filter_map(|name| std::env::var(name).ok());
        let first = set.into_iter().find(|value| !value.is_empty());
        // Assume UTF-8 if no locale is set. Containers and CI jobs often have no locale, but their output is
        // usually read as UTF-8.
        first.is_none_or(|locale| {
            let locale = locale.to_lowercase();
            locale.contains("utf-8") || locale.contains("utf8")
        })
    })
}

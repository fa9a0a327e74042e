//! Draws the verdict of the default branch. The image is public, so it has only fixed words.

use std::sync::Arc;

use orc_domain::Repository;
use orc_raft::error::ReadError;

use super::{Repositories, verdicts::Verdict};

/// In pixels.
const LABEL_WIDTH: usize = 26;
const LETTER_WIDTH: usize = 7;
const PADDING: usize = 12;

impl Repositories {
    /// Returns an SVG document.
    pub async fn badge(&self, repository: Arc<Repository>) -> Result<String, ReadError> {
        Ok(draw(
            self.verdict_of_default_branch(&repository)
                .await?
                .map_or(Verdict::Unknown, |judged| judged.verdict),
        ))
    }
}

fn draw(verdict: Verdict) -> String {
    let color = match verdict {
        Verdict::Passed => "#1a7f37",
        Verdict::Failed => "#cf222e",
        Verdict::Running | Verdict::Waiting => "#0969da",
        Verdict::Cancelled | Verdict::Unknown | Verdict::Skipped => "#6e7781",
    };
    let word = if verdict == Verdict::Unknown { "unknown" } else { verdict.name() };
    let word_width = word.len() * LETTER_WIDTH + PADDING;
    let (width, label_x, word_x) = (LABEL_WIDTH + word_width, LABEL_WIDTH / 2, LABEL_WIDTH + word_width / 2);
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="20" role="img">
<title>CI: {word}</title>
<rect width="{width}" height="20" fill="#424a53"/>
<rect x="{LABEL_WIDTH}" width="{word_width}" height="20" fill="{color}"/>
<g fill="#fff" font-family="Verdana,DejaVu Sans,sans-serif" font-size="11" text-anchor="middle">
<text x="{label_x}" y="14">CI</text>
<text x="{word_x}" y="14">{word}</text>
</g>
</svg>
"##
    )
}

//! Tests that the workflow files in the manual compile and match the JSON Schema.

use std::path::{Path, PathBuf};

use super::{compile, schema};

/// The pages that show workflow files.
fn pages() -> Vec<PathBuf> {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let mut pages = vec![docs.join("start.md")];
    for folder in ["guides", "reference"] {
        let entries = std::fs::read_dir(docs.join(folder)).expect("the manual is there");
        pages.extend(entries.map(|entry| entry.expect("the file can be read").path()));
    }
    pages
}

#[test]
fn every_example_of_the_manual_compiles() {
    let mut seen = 0;
    for page in pages() {
        let text = std::fs::read_to_string(&page).expect("the page is text");
        for example in text.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next()) {
            // An example with other files needs its folder. The test in `tests/manual` runs it there.
            if let Err(errors) = compile(example)
                && !example.contains("uses: ./")
            {
                panic!("{}of\n{example}", errors.render(&page.display().to_string()));
            }
            assert_eq!(schema::mistakes(example), [""; 0], "{}\n{example}", page.display());
            seen += 1;
        }
    }
    assert!(seen >= 20, "only {seen} examples");
}

//! Prints the excerpt of the log on standard input, and its failed tests on standard error.
//!
//! `cargo run --release -p orc-internal --example excerpt_log -- 16384 < job.log`

use std::io::Read;

use orc_internal::failure_cause::CauseReader;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let bytes_max = std::env::args().nth(1).map_or(Ok(16 << 10), |size| size.parse())?;
    let mut reader = CauseReader::default();
    let mut piece = vec![0; 64 << 10];
    while let count @ 1.. = std::io::stdin().read(&mut piece)? {
        reader.push(&piece[..count]);
    }
    let cause = reader.finish();
    for test in &cause.tests {
        eprintln!("failed: {}: {}", test.name, test.message);
    }
    println!("{}", cause.excerpt(bytes_max));
    Ok(())
}

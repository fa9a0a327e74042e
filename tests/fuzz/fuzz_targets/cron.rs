//! Parses arbitrary text as a cron pattern. If the pattern is valid, computes its next firing times.

#![no_main]

use libfuzzer_sys::fuzz_target;
use orc_domain::Timestamp;
use orc_workflow::calendar::Calendar;

fuzz_target!(|text: &str| {
    if let Ok(calendar) = Calendar::new(text, "Europe/Berlin") {
        let _ = calendar.after(Timestamp(1_774_747_800_000));
        let _ = calendar.after(Timestamp(u64::MAX));
    }
});

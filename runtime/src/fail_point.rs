//! Fail points are named places in the code where a test can make a node abort. The environment variable
//! `FAILPOINTS` activates them. For example, `log.written=5*off->return` aborts the sixth time that
//! `log.written` is reached. Fail points exist only in programs built with the feature `fail-points`.

/// Reads `FAILPOINTS` and returns the fail points that are set.
pub fn begin() -> Vec<(String, String)> {
    #[cfg(feature = "fail-points")]
    {
        // Leak the `FailScenario`, because dropping it would deactivate the fail points.
        std::mem::forget(fail::FailScenario::setup());
        fail::list()
    }
    #[cfg(not(feature = "fail-points"))]
    Vec::new()
}

/// A fail point: the process may abort here, as if it were killed.
#[inline(always)]
pub fn fail_point(name: &str) {
    #[cfg(feature = "fail-points")]
    fail::fail_point!(name, |_| {
        eprintln!("ended at the fail point {name}");
        std::process::abort()
    });
    #[cfg(not(feature = "fail-points"))]
    let _ = name;
}

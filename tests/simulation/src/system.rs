//! Replaces the libc functions for time, random numbers and file syncing with simulated versions. Only the
//! simulating thread is affected; the threads of RocksDB use the system's functions. This is the only module
//! with `unsafe`, because the replaced functions are linked by name.

#![allow(unsafe_code)]

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    time::{Duration, Instant},
};

use fastrand::Rng;
use libc::{c_int, c_uint, c_void, clockid_t, size_t, ssize_t, timespec};
use tokio::runtime::{Handle, Id};

use crate::power;

/// The simulated start time, in seconds since 1970.
const BEGINNING: Duration = Duration::from_secs(1_790_000_000);

thread_local! {
    static ON: Cell<bool> = const { Cell::new(false) };
    /// True while the simulated time is being computed. The computation may itself read the clock.
    static ANSWERING: Cell<bool> = const { Cell::new(false) };
    static ZERO: Cell<Option<Instant>> = const { Cell::new(None) };
    static LAST: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static RANDOM: RefCell<Option<Rng>> = const { RefCell::new(None) };
    static SKEWS: RefCell<Option<HashMap<Id, i64>>> = const { RefCell::new(None) };
    static LEAPS: RefCell<Option<HashMap<Id, Duration>>> = const { RefCell::new(None) };
}

/// Switches this thread to simulated time and to random numbers derived from the seed.
pub fn begin(seed: u64) {
    RANDOM.set(Some(Rng::with_seed(seed)));
    ON.set(true);
    // Create these maps only after seeding the random generator. The standard library picks its hash seed
    // once per thread, when the first hash map is created.
    SKEWS.set(Some(HashMap::new()));
    LEAPS.set(Some(HashMap::new()));
    // Outside of a Tokio runtime, the simulated clock returns zero, so this instant marks time zero.
    ZERO.set(Some(Instant::now()));
}

/// Offsets a node's wall clock from the true time by `millis` milliseconds. `runtime` identifies the node.
pub fn skew(runtime: Id, millis: i64) {
    SKEWS.with_borrow_mut(|skews| skews.as_mut().map(|skews| skews.insert(runtime, millis)));
}

/// Makes a node's monotonic clock jump forward. Pending timers are not affected.
pub fn leap(runtime: Id, by: Duration) {
    LEAPS.with_borrow_mut(|leaps| *leaps.get_or_insert_default().entry(runtime).or_default() += by);
}

/// The time since a runtime started, according to that runtime's clock.
fn since_boot() -> Duration {
    let Some(zero) = ZERO.get() else { return Duration::ZERO };
    let Ok(runtime) = Handle::try_current() else { return Duration::ZERO };
    let leapt = LEAPS.with_borrow(|leaps| leaps.as_ref().and_then(|leaps| leaps.get(&runtime.id()).copied()));
    tokio::time::Instant::now().into_std().saturating_duration_since(zero) + leapt.unwrap_or_default()
}

/// The simulated time since the start. Between two simulation steps, returns the most recently computed time.
pub fn elapsed() -> Duration {
    let elapsed = turmoil::sim_elapsed().unwrap_or_else(|| LAST.get());
    LAST.set(elapsed);
    elapsed
}

fn wall() -> Duration {
    let elapsed = elapsed();
    let skew = Handle::try_current().ok().and_then(|runtime| {
        SKEWS.with_borrow(|skews| skews.as_ref().and_then(|skews| skews.get(&runtime.id()).copied()))
    });
    let millis = Duration::from_millis(skew.unwrap_or(0).unsigned_abs());
    if skew.unwrap_or(0) < 0 { BEGINNING + elapsed - millis } else { BEGINNING + elapsed + millis }
}

/// Returns the time; see clock_gettime(2).
///
/// # Safety
/// `to` must point to a `timespec`, as for the system's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, to: *mut timespec) -> c_int {
    if !ON.get() {
        // SAFETY: this calls the system's function with the caller's arguments.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, to) as c_int };
    }
    let now = if ANSWERING.replace(true) {
        Duration::ZERO
    } else {
        let now = match clock {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => wall(),
            _ => since_boot(),
        };
        ANSWERING.set(false);
        now
    };
    // SAFETY: the caller guarantees that `to` can be written.
    unsafe { to.write(timespec { tv_sec: now.as_secs() as i64, tv_nsec: i64::from(now.subsec_nanos()) }) };
    0
}

/// Returns random bytes; see getrandom(2).
///
/// # Safety
/// `to` must point to `length` bytes, as for the system's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(to: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    if !ON.get() {
        // SAFETY: this calls the system's function with the caller's arguments.
        return unsafe { libc::syscall(libc::SYS_getrandom, to, length, flags) as ssize_t };
    }
    // SAFETY: the caller guarantees that the bytes are valid, and has lent them for the time of this call.
    let bytes = unsafe { std::slice::from_raw_parts_mut(to.cast::<u8>(), length) };
    RANDOM.with_borrow_mut(|random| random.as_mut().expect("set before it was switched on").fill(bytes));
    length as ssize_t
}

/// Returns random bytes; see getentropy(3).
///
/// # Safety
/// `to` must point to `length` bytes, as for the system's function.
#[unsafe(no_mangle)]
unsafe extern "C" fn getentropy(to: *mut c_void, length: size_t) -> c_int {
    // SAFETY: the arguments are passed on unchanged.
    if unsafe { getrandom(to, length, 0) } == length as ssize_t { 0 } else { -1 }
}

/// Syncs a file; see fsync(2). For a simulated disk, this records what survives a power cut.
#[unsafe(no_mangle)]
extern "C" fn fsync(file: c_int) -> c_int {
    power::synced(file);
    0
}

/// Syncs the content of a file; see fdatasync(2).
#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    power::synced(file);
    0
}

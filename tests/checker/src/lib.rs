//! The checker reads the recording of a cluster test and reports any violation of the promises P1 to P19. It
//! uses none of the project's other crates, so it cannot share their bugs. It reads the event log in the
//! format of the HTTP API.

pub mod access;
pub mod automaton;
pub mod guards;
pub mod history;
pub mod keys;
pub mod linear;
pub mod lines;
pub mod log;
pub mod messages;
pub mod receipts;
pub mod replay;
pub mod results;
pub mod verdict;
pub mod watch;
pub mod witness;

#[cfg(test)]
mod testing;

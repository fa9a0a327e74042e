//! The rows of the state and their parts: runs, steps, tasks, components, messages, schedules, workflows, keys.

pub mod artifact;
pub mod cache;
pub mod child;
pub mod component;
pub mod config;
pub mod control;
pub mod debounce;
pub mod definition;
pub mod evaluation;
pub(crate) mod extension;
pub mod flow;
pub mod following;
pub mod health;
pub mod ids;
pub mod key;
pub mod message;
pub mod names;
pub mod round;
pub mod run;
pub mod schedule;
pub mod scheduling;
pub mod snapshot;
pub mod step;
pub mod task;
pub mod workflow;
pub mod workspace;

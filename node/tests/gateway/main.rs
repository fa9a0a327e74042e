//! Tests the gateway as its clients see it, by calling real nodes over HTTP and WebSocket on loopback. Tests
//! always wait for a condition, with a time limit.

mod access;
mod artifact_store;
mod backups;
mod browsers;
mod caches;
mod call_channels;
mod child_runs;
mod chromium;
mod commands;
mod conditions;
mod connection_limits;
mod control_flow;
mod cross_origin;
mod dashboard;
mod debounce;
mod driver;
mod earlier_events;
mod endings;
mod event_source;
mod examples;
mod exposition;
mod functions;
mod handlers;
mod health;
mod invalid_requests;
// Only a debug build can make a job panic.
#[cfg(debug_assertions)]
mod jobs;
mod journal_retries;
mod laws;
mod leak_check;
#[path = "../../../tests/src/leaks.rs"]
mod leaks;
mod lifecycle;
mod lists;
mod logs;
mod membership;
mod messages;
mod metrics;
#[path = "../../../tests/src/needs.rs"]
mod needs;
mod node;
mod overview;
mod patterns;
mod pipeline_examples;
#[path = "../../../tests/src/ports.rs"]
mod ports;
mod proxies;
mod retries;
mod rules;
mod run_details;
mod run_routes;
mod scheduled_titles;
mod schedules;
mod scheduling;
mod scopes;
mod scripts;
mod signals;
mod skipped_time;
mod state;
mod steps;
mod streams;
mod task_dependencies;
mod task_queue;
mod triggers;
mod values;
mod waiting_runs;
mod webhooks;
mod workers;
mod workflows;
mod workspace_files;
mod writes;

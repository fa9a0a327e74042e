//! Tests the gateway as its clients see it, by calling real nodes over HTTP and WebSocket on loopback. Tests
//! always wait for a condition, with a time limit.

mod backups;
mod browsers;
mod call_channels;
mod child_runs;
mod chromium;
mod commands;
mod conditions;
mod connection_limits;
mod cross_origin;
mod driver;
mod examples;
mod exposition;
mod health;
mod invalid_requests;
mod lifecycle;
mod lists;
mod logs;
mod messages;
mod metrics;
mod node;
mod retries;
mod run_routes;
mod schedules;
mod scripts;
mod state;
mod steps;
mod streams;
mod task_queue;
mod triggers;
mod values;
mod waiting_runs;
mod webhooks;
mod workers;
mod workflows;
mod writes;

//! Tests the gateway as its clients see it, by calling real nodes over HTTP and WebSocket on loopback. Tests
//! always wait for a condition, with a time limit.

mod backups;
mod bodies;
mod browsers;
mod calls;
mod caps;
mod choices;
mod chromium;
mod commands;
mod ends;
mod examples;
mod exposition;
mod fans;
mod follows;
mod guard;
mod hands;
mod health;
mod hooks;
mod kept;
mod lists;
mod logs;
mod metrics;
mod node;
mod parts;
mod people;
mod queue;
mod repeats;
mod schedules;
mod scripts;
mod steps;
mod streams;
mod values;
mod work;
mod workflows;
mod writes;

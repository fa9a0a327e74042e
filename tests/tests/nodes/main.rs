//! Tests with clusters of real processes. They share one binary, which is linked once.

mod backups;
mod bench_command;
mod clocks;
mod cluster;
mod containers;
mod damage;
mod deployments;
mod disk;
mod disk_bound;
mod doctor;
mod examples;
mod isolation;
mod javascript_api;
mod kept_events;
mod large_files;
mod leader;
mod pods;
mod stored;

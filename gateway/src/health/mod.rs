//! Monitors this node's memory use, disk space and health checks.

pub mod checks;
mod disk;
mod disk_space;
mod memory;
mod report;

pub use crate::health::checks::DISK_LATENCY;
pub use crate::health::checks::DISK_SPACE;
pub use crate::health::checks::apply_lag;
pub use crate::health::disk::Disk;
pub use crate::health::disk::DiskProbe;
pub use crate::health::disk_space::DiskLimits;
pub use crate::health::disk_space::DiskSpace;
pub use crate::health::disk_space::Stage;
pub use crate::health::disk_space::follow as watch_disk_space;
pub use crate::health::memory::Memory;
pub use crate::health::memory::default_memory_max;
pub use crate::health::memory::follow as follow_memory;
pub use crate::health::report::Check;
pub use crate::health::report::Report;

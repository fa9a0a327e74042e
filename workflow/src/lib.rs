//! Workflow files and the expressions in them: parser, compiler, triggers, expressions and cron schedules.
//! Nothing here needs a running node, so `orc validate` works offline.

mod cache;
pub mod calendar;
pub mod definition;
pub mod diff;
pub mod expression;
pub mod form_data;
pub mod job_order;
pub mod json;
pub mod surrogates;
pub mod text;
mod zones;

pub use cache::BoundedCache;
pub use orc_domain::pattern;

//! Converts runs, their steps and their approvals to the bodies of the API, and explains why they wait.

pub mod approval_view;
pub mod explain_view;
pub mod family_view;
pub mod pipeline_view;
mod placement_view;
pub mod view;
pub mod waiting_view;

//! The needs of routes that each role covers.

use orc_api::routes::Need;
use orc_domain::AccessRole;

pub fn covers(role: AccessRole, need: Need) -> bool {
    let needs: &[Need] = match role {
        AccessRole::Viewer => &[Need::Read],
        AccessRole::Starter => &[Need::Read, Need::Start],
        AccessRole::Developer => &[Need::Read, Need::Write],
        AccessRole::Operator => &[Need::Read, Need::Write, Need::Operate, Need::Metrics],
        AccessRole::Approver => &[Need::Read, Need::Approve],
        AccessRole::Worker => &[Need::Work],
        AccessRole::Metrics => &[Need::Metrics],
        AccessRole::Admin => return true,
    };
    !need.requires_role() || needs.contains(&need)
}

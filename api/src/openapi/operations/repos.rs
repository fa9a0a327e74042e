//! The operations on connected repositories.

use super::Area;
use crate::{openapi::operation::*, paths::*, *};

pub fn repos() -> Area {
    Area {
        name: "repositories",
        title: "Repositories",
        description: "A [connected repository](/docs/guides/repositories) runs the workflow files of its commits. \
                      In the examples, `$REPO` is its percent-encoded name, such as `acme%2Fshop`.",
        operations: connections().into_iter().chain(files()).chain(agent_work()).collect(),
    }
}

fn connections() -> Vec<Operation> {
    vec![
        post(REPOS, "addRepo", "Connect a repository")
            .about(
                "Checks the token, creates and tests the hook, and runs the default branch. The status is 422 if \
                 the host refuses, and 409 if it cannot be reached.",
            )
            .writes()
            .body::<AddRepo>(r#"{"url": "$REPO_URL", "settings": {"poll": "1m"}}"#)
            .answers::<RepoReport>(201, "The new repository."),
        get(REPOS, "listRepos", "List repositories")
            .query::<PageQuery>()
            .reads()
            .ok::<Page<RepoView>>("One page of repositories, by name."),
        get(REPO, "getRepo", "Get a repository").reads().ok::<RepoView>("The repository."),
        patch(REPO, "setRepo", "Change the settings")
            .writes()
            .body::<RepoSettings>(r#"{"tags": ["v*"], "grantActions": ["http"]}"#)
            .ok::<RepoView>("The repository."),
        post(REPO_REPAIR, "repairRepo", "Repair the connection")
            .about("Checks the token, and creates and tests the hook again.")
            .writes()
            .optional_body::<RepairRepo>("")
            .ok::<RepoReport>("The repository."),
        post(REPO_CHECK, "checkRepo", "Check the set-up")
            .about("Tests the token, the hook and the model's key, and compares the files of the default branch with the grants and workers.")
            .optional_body::<CheckRepo>("")
            .fails(&[409, 422])
            .ok::<RepoChecks>("The result of each check, also if one has failed."),
        post(REPO_RUNS, "runRepo", "Run a branch or tag")
            .about("The status is 422 if the inputs do not fit `file`. No run starts then.")
            .writes()
            .optional_body::<RunRepo>(r#"{"ref": "main"}"#)
            .ok::<DeliveryView>("The delivery with its runs. It is still `pending` if the host is slow."),
        get(REPO_DELIVERIES, "listRepoDeliveries", "List the deliveries")
            .reads()
            .ok::<Page<DeliveryView>>("The last 50 deliveries, newest first."),
        put(REPO_ENVIRONMENT, "setEnvironment", "Create or change an environment")
            .about("The change also applies to [deployments](/docs/guides/environments) that still wait.")
            .writes()
            .optional_body::<SetEnvironment>(r#"{"branches": ["main"], "approvers": ["release"]}"#)
            .ok::<EnvironmentView>("The environment."),
        get(REPO_ENVIRONMENTS, "listEnvironments", "List the environments")
            .reads()
            .ok::<Page<EnvironmentView>>("All environments with their last deployments, by name."),
        delete(REPO_ENVIRONMENT, "removeEnvironment", "Remove an environment")
            .writes()
            .empty(204, "The environment and its secrets are deleted."),
        delete(REPO, "removeRepo", "Remove a repository")
            .about("Cancels its runs, and deletes its hook, secrets and environments.")
            .writes()
            .ok::<RepoReport>("The removed repository."),
    ]
}

fn files() -> Vec<Operation> {
    vec![
        get(REPO_FILES, "listRepoFiles", "List the workflow files")
            .about("The node may have to ask the host. The status is 422 if the host refuses, and 409 if it cannot be reached.")
            .query::<RepoFilesQuery>()
            .reads()
            .fails(&[409, 422])
            .ok::<Page<RepoFileView>>("All files that can start a run, by path."),
        get(REPO_VERDICTS, "listRepoVerdicts", "List the verdicts")
            .about("A [verdict](/docs/guides/repositories#verdicts) is the result of the newest commit of a ref.")
            .query::<PageQuery>()
            .reads()
            .ok::<Page<VerdictView>>("One page of open pull requests and then branches, by name."),
        get(REPO_BADGE, "getRepoBadge", "Get the badge")
            .about("The status is 404 unless the repository has the setting `publicBadge`.")
            .text("image/svg+xml", "The verdict of the default branch."),
    ]
}

fn agent_work() -> Vec<Operation> {
    vec![
        get(AGENT_WORK, "listAgentWork", "List the work of agents")
            .about("An item says where an issue stands, who has to act, and what it has cost. It outlasts its runs.")
            .query::<AgentWorkQuery>()
            .reads()
            .fails(&[404, 422])
            .ok::<Page<AgentWork>>("One page of work, newest first."),
        get(AGENT_FIGURES, "getAgentFigures", "Get the figures of agents")
            .about("[The manual](/docs/agents/figures) defines each figure.")
            .query::<AgentFiguresQuery>()
            .reads()
            .fails(&[404])
            .ok::<AgentFigures>("The totals, and those of each repository, file, model and day."),
    ]
}

import type { ReadOptions } from './polling.js';
import type { CallOptions, Transport } from './transport.js';
export type Repository = {
    name: string;
    url: string;
    host: string;
    defaultBranch: string;
    tags: string[];
    grants: Record<string, any>;
    /**
     * Of the default branch.
     */
    verdict?: Verdict;
    schedules?: RepositorySchedule[];
    agentFork?: string;
    /**
     * Such as `linear:ENG`. Absent if the git host has the issues.
     */
    tracker?: string;
    shareCiSecrets?: boolean;
    badgeUrl?: string;
    public?: boolean;
    limits?: Record<string, {
        used: number;
        max: number;
    }>;
    forkLimits?: Record<string, {
        used: number;
        max: number;
    }>;
    forkTimeoutMs?: number;
    warnings?: string[];
    lastDelivery?: Delivery;
};
export type RepositorySchedule = {
    /**
     * For the routes of schedules, such as `acme/shop/.orc/ci.yaml:cron-1`.
     */
    name: string;
    file: string;
    workflow: string;
    id: string;
    cron: string;
    timezone: string;
    overlap: string;
    paused: boolean;
    /**
     * Absent during a pause.
     */
    next?: string;
    lastRunId?: string;
};
export type Verdict = {
    ref: string;
    /**
     * The title of a pull request.
     */
    title?: string;
    sha: string;
    /**
     * `passed`, `failed`, `running`, `waiting`, `cancelled`, `skipped` or `none`.
     */
    status: string;
    /**
     * Why the status is `none`, and what to do.
     */
    reason?: string;
    /**
     * The earlier commit that `files` describes, if no file applies to `sha`.
     */
    testedSha?: string;
    files: FileVerdict[];
};
export type FileVerdict = {
    file: string;
    status: string;
    runId?: string;
    /**
     * The page of the run, for a workflow of the host's own CI.
     */
    url?: string;
    failedJobs?: {
        name: string;
        url?: string;
    }[];
};
export type Delivery = {
    id: string;
    result: string;
    ref?: string;
    sha?: string;
    /**
     * Why the delivery or one of the files started no run.
     */
    reason?: string;
    runs: string[];
};
export type RepositorySettings = {
    /**
     * In ms, or a text such as `1m`. 0 turns polling off.
     */
    poll?: number | string;
    notify?: string;
    tags?: string[];
    /**
     * The fork that gets the branches of agents, or `auto`.
     */
    agentFork?: string;
    /**
     * The system that has the issues: `host`, or a team in Linear such as `linear:ENG`.
     */
    tracker?: string;
    /**
     * With `tracker`, an API key of Linear that may write.
     */
    trackerKey?: string;
    /**
     * With `tracker`, the address of Linear's API, if it is not the usual one.
     */
    trackerUrl?: string;
    shareCiSecrets?: boolean;
    publicBadge?: boolean;
    public?: boolean;
    maxRunningTasks?: number;
    maxActiveRuns?: number;
    maxLiveRuns?: number;
    maxDefinitionMib?: number;
    forkTimeout?: number | string;
    grantWorkers?: Record<string, string>;
    grantState?: string[];
    grantEvents?: string[];
    grantWorkflows?: string[];
    grantActions?: string[];
    grantSubmodules?: string[];
    grantMessages?: boolean;
};
export type HostAccess = {
    token?: string;
    appId?: number;
    hookBase?: string;
};
export type NewRepository = {
    name?: string;
    host?: string;
    apiUrl?: string;
    settings?: RepositorySettings;
};
export type RepositoryReport = {
    repo: Repository;
    delivery?: Delivery;
    warnings: string[];
};
export type RepositoryCheck = {
    name: string;
    status: string;
    message: string;
    fix?: string;
};
export type RepositoryFile = {
    file: string;
    workflow: string;
    title?: string;
    inputs?: any;
    error?: string;
};
export type ManualRun = {
    /**
     * A branch or tag. Default: the default branch.
     */
    ref?: string;
    /**
     * Starts only this file, whatever its triggers are.
     */
    file?: string;
    /**
     * The full id of an earlier commit of the ref.
     */
    commit?: string;
    /**
     * For `file`. A string is converted to the declared type.
     */
    inputs?: Record<string, unknown>;
};
export type AgentWork = {
    repo: string;
    file: string;
    /**
     * `issue`, `pullRequest` or `commit`.
     */
    kind: string;
    /**
     * Such as `#7` or `ENG-7`.
     */
    name: string;
    number?: number;
    /**
     * It may be a stranger's text.
     */
    title: string;
    url?: string;
    /**
     * Such as `blocked`, `working`, `review`, `stuck` or `landed`.
     */
    phase: string;
    /**
     * Explains the phase, and says how to go on.
     */
    reason: string;
    /**
     * Who has to act: `reviewer`, `writer` or `approver`.
     */
    actor?: string;
    /**
     * The account that has asked for the work.
     */
    owner?: string;
    priority?: string;
    /**
     * The newest run, which may be deleted.
     */
    runId?: string;
    pullRequests: {
        number: number;
        url: string;
        state: string;
    }[];
    rounds: number;
    costUsd: number;
    isCostGuessed: boolean;
    wasteUsd: number;
    blockers: string[];
    /**
     * The issue whose plan has this task.
     */
    parent?: number;
    tasks: number[];
    activeAt: string;
};
export type AgentTotals = {
    name: string;
    ended: number;
    landed: number;
    /**
     * Absent while nothing has ended.
     */
    mergeRate?: number;
    merges: number;
    mergesAtFirstReview: number;
    costUsd: number;
    isCostGuessed: boolean;
    /**
     * Absent without a merge.
     */
    costPerMergeUsd?: number;
    wasteUsd: number;
    rounds: number;
    roundsByCause: Record<string, number>;
};
export type AgentFigures = {
    total: AgentTotals;
    byRepo: AgentTotals[];
    byFile: AgentTotals[];
    byModel: AgentTotals[];
    byDay: AgentTotals[];
};
export type AgentScope = {
    repo?: string;
    since?: number | string;
};
/** Connected repositories, whose commits run their own workflow files. */
export declare class Repos {
    #private;
    /** @param {Transport} transport */
    constructor(transport: Transport);
    /**
     * Connects a repository, and runs its default branch.
     * @param {string} url
     * @param {NewRepository & HostAccess & CallOptions} [options]
     * @returns {Promise<RepositoryReport>}
     */
    add(url: string, { signal, idempotencyKey, ...fields }?: NewRepository & HostAccess & CallOptions): Promise<RepositoryReport>;
    /**
     * @param {ReadOptions} [options]
     * @returns {AsyncGenerator<Repository, void, void>}
     */
    list(options?: ReadOptions): AsyncGenerator<Repository, void, void>;
    /**
     * @param {string} name
     * @param {ReadOptions} [options]
     * @returns {Promise<Repository>}
     */
    get(name: string, options?: ReadOptions): Promise<Repository>;
    /**
     * Changes the given settings, and keeps the others.
     * @param {string} name
     * @param {RepositorySettings & CallOptions} settings
     * @returns {Promise<Repository>}
     */
    set(name: string, { signal, idempotencyKey, ...body }: RepositorySettings & CallOptions): Promise<Repository>;
    /**
     * Runs the files that a push would start, or one file. Inputs that do not fit it are refused.
     * @param {string} name
     * @param {ManualRun & CallOptions} [options]
     * @returns {Promise<Delivery>}
     */
    run(name: string, { signal, idempotencyKey, inputs, ...fields }?: ManualRun & CallOptions): Promise<Delivery>;
    /**
     * The workflow files of a branch or tag, or else of the default branch.
     * @param {string} name
     * @param {ReadOptions & { ref?: string }} [options]
     * @returns {Promise<RepositoryFile[]>}
     */
    files(name: string, { signal, ...query }?: ReadOptions & {
        ref?: string;
    }): Promise<RepositoryFile[]>;
    /**
     * The verdicts of the open pull requests, and then those of the branches.
     * @param {string} name
     * @param {ReadOptions} [options]
     * @returns {AsyncGenerator<Verdict, void, void>}
     */
    verdicts(name: string, options?: ReadOptions): AsyncGenerator<Verdict, void, void>;
    /**
     * The last 50 deliveries, newest first.
     * @param {string} name
     * @param {ReadOptions} [options]
     * @returns {Promise<Delivery[]>}
     */
    deliveries(name: string, options?: ReadOptions): Promise<Delivery[]>;
    /**
     * The work of agents, newest first. `plan` selects an issue of `repo` and the tasks of its plan.
     * @param {AgentScope & { plan?: number, needsPerson?: boolean } & ReadOptions} [filter]
     * @returns {AsyncGenerator<AgentWork, void, void>}
     */
    agentWork(filter?: AgentScope & {
        plan?: number;
        needsPerson?: boolean;
    } & ReadOptions): AsyncGenerator<AgentWork, void, void>;
    /**
     * The merges, the cost and the waste of agents.
     * @param {AgentScope & ReadOptions} [options]
     * @returns {Promise<AgentFigures>}
     */
    agentFigures({ signal, ...query }?: AgentScope & ReadOptions): Promise<AgentFigures>;
    /**
     * Checks or replaces the token, and creates and tests the hook again.
     * @param {string} name
     * @param {HostAccess & CallOptions} [options]
     * @returns {Promise<RepositoryReport>}
     */
    repair(name: string, { signal, idempotencyKey, ...body }?: HostAccess & CallOptions): Promise<RepositoryReport>;
    /**
     * Checks that the files of the default branch can run. `status` is the worst of `ok`, `warning` and `error`.
     * @param {string} name
     * @param {{ createLabels?: boolean } & CallOptions} [options]
     * @returns {Promise<{ status: string, checks: RepositoryCheck[] }>}
     */
    check(name: string, { signal, idempotencyKey, ...body }?: {
        createLabels?: boolean;
    } & CallOptions): Promise<{
        status: string;
        checks: RepositoryCheck[];
    }>;
    /**
     * Cancels the repository's runs, and deletes its hook, secrets and environments.
     * @param {string} name
     * @param {CallOptions} [options]
     * @returns {Promise<RepositoryReport>}
     */
    remove(name: string, options?: CallOptions): Promise<RepositoryReport>;
}

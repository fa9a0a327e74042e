import { path } from './address.js';
import { listItems } from './polling.js';

/** @import { ReadOptions } from './polling.js' */
/** @import { CallOptions, RequestOptions, Transport } from './transport.js' */

/**
 * @typedef {object} Repository
 * @property {string} name
 * @property {string} url
 * @property {string} host
 * @property {string} defaultBranch
 * @property {string[]} tags
 * @property {Record<string, any>} grants
 * @property {Verdict} [verdict] Of the default branch.
 * @property {RepositorySchedule[]} [schedules]
 * @property {string} [agentFork]
 * @property {string} [tracker] Such as `linear:ENG`. Absent if the git host has the issues.
 * @property {boolean} [shareCiSecrets]
 * @property {string} [badgeUrl]
 * @property {boolean} [public]
 * @property {Record<string, { used: number, max: number }>} [limits]
 * @property {Record<string, { used: number, max: number }>} [forkLimits]
 * @property {number} [forkTimeoutMs]
 * @property {string[]} [warnings]
 * @property {Delivery} [lastDelivery]
 */

/**
 * @typedef {object} RepositorySchedule
 * @property {string} name For the routes of schedules, such as `acme/shop/.orc/ci.yaml:cron-1`.
 * @property {string} file
 * @property {string} workflow
 * @property {string} id
 * @property {string} cron
 * @property {string} timezone
 * @property {string} overlap
 * @property {boolean} paused
 * @property {string} [next] Absent during a pause.
 * @property {string} [lastRunId]
 */

/**
 * @typedef {object} Verdict
 * @property {string} ref
 * @property {string} [title] The title of a pull request.
 * @property {string} sha
 * @property {string} status `passed`, `failed`, `running`, `waiting`, `cancelled`, `skipped` or `none`.
 * @property {string} [reason] Why the status is `none`, and what to do.
 * @property {string} [testedSha] The earlier commit that `files` describes, if no file applies to `sha`.
 * @property {FileVerdict[]} files
 */

/**
 * @typedef {object} FileVerdict
 * @property {string} file
 * @property {string} status
 * @property {string} [runId]
 * @property {string} [url] The page of the run, for a workflow of the host's own CI.
 * @property {{ name: string, url?: string }[]} [failedJobs]
 */

/**
 * @typedef {object} Delivery
 * @property {string} id
 * @property {string} result
 * @property {string} [ref]
 * @property {string} [sha]
 * @property {string} [reason] Why the delivery or one of the files started no run.
 * @property {string[]} runs
 */

/**
 * @typedef {object} RepositorySettings A list replaces the earlier one.
 * @property {number | string} [poll] In ms, or a text such as `1m`. 0 turns polling off.
 * @property {string} [notify]
 * @property {string[]} [tags]
 * @property {string} [agentFork] The fork that gets the branches of agents, or `auto`.
 * @property {string} [tracker] The system that has the issues: `host`, or a team in Linear such as `linear:ENG`.
 * @property {string} [trackerKey] With `tracker`, an API key of Linear that may write.
 * @property {string} [trackerUrl] With `tracker`, the address of Linear's API, if it is not the usual one.
 * @property {boolean} [shareCiSecrets]
 * @property {boolean} [publicBadge]
 * @property {boolean} [public]
 * @property {number} [maxRunningTasks]
 * @property {number} [maxActiveRuns]
 * @property {number} [maxLiveRuns]
 * @property {number} [maxDefinitionMib]
 * @property {number | string} [forkTimeout]
 * @property {Record<string, string>} [grantWorkers]
 * @property {string[]} [grantState]
 * @property {string[]} [grantEvents]
 * @property {string[]} [grantWorkflows]
 * @property {string[]} [grantActions]
 * @property {string[]} [grantSubmodules]
 * @property {boolean} [grantMessages]
 */

/** @typedef {{ token?: string, appId?: number, hookBase?: string }} HostAccess */
/** @typedef {{ name?: string, host?: string, apiUrl?: string, settings?: RepositorySettings }} NewRepository */
/** @typedef {{ repo: Repository, delivery?: Delivery, warnings: string[] }} RepositoryReport */
/** @typedef {{ name: string, status: string, message: string, fix?: string }} RepositoryCheck */
/** @typedef {{ file: string, workflow: string, title?: string, inputs?: any, error?: string }} RepositoryFile */

/**
 * @typedef {object} ManualRun
 * @property {string} [ref] A branch or tag. Default: the default branch.
 * @property {string} [file] Starts only this file, whatever its triggers are.
 * @property {string} [commit] The full id of an earlier commit of the ref.
 * @property {Record<string, unknown>} [inputs] For `file`. A string is converted to the declared type.
 */

/**
 * @typedef {object} AgentWork The work of one workflow file on an issue, a pull request or a commit.
 * @property {string} repo
 * @property {string} file
 * @property {string} kind `issue`, `pullRequest` or `commit`.
 * @property {string} name Such as `#7` or `ENG-7`.
 * @property {number} [number]
 * @property {string} title It may be a stranger's text.
 * @property {string} [url]
 * @property {string} phase Such as `blocked`, `working`, `review`, `stuck` or `landed`.
 * @property {string} reason Explains the phase, and says how to go on.
 * @property {string} [actor] Who has to act: `reviewer`, `writer` or `approver`.
 * @property {string} [owner] The account that has asked for the work.
 * @property {string} [priority]
 * @property {string} [runId] The newest run, which may be deleted.
 * @property {{ number: number, url: string, state: string }[]} pullRequests
 * @property {number} rounds
 * @property {number} costUsd
 * @property {boolean} isCostGuessed
 * @property {number} wasteUsd
 * @property {string[]} blockers
 * @property {number} [parent] The issue whose plan has this task.
 * @property {number[]} tasks
 * @property {string} activeAt
 */

/**
 * @typedef {object} AgentTotals
 * @property {string} name
 * @property {number} ended
 * @property {number} landed
 * @property {number} [mergeRate] Absent while nothing has ended.
 * @property {number} merges
 * @property {number} mergesAtFirstReview
 * @property {number} costUsd
 * @property {boolean} isCostGuessed
 * @property {number} [costPerMergeUsd] Absent without a merge.
 * @property {number} wasteUsd
 * @property {number} rounds
 * @property {Record<string, number>} roundsByCause
 */

/**
 * @typedef {object} AgentFigures
 * @property {AgentTotals} total
 * @property {AgentTotals[]} byRepo
 * @property {AgentTotals[]} byFile
 * @property {AgentTotals[]} byModel
 * @property {AgentTotals[]} byDay
 */

/** @typedef {{ repo?: string, since?: number | string }} AgentScope `since` is in ms, or a text. Default: `30d`. */

/** How long a node may wait for the repository's host, in ms. */
const HOST_WAIT = 120_000;

/** Connected repositories, whose commits run their own workflow files. */
export class Repos {
  #transport;

  /** @param {Transport} transport */
  constructor(transport) {
    this.#transport = transport;
  }

  /**
   * Connects a repository, and runs its default branch.
   * @param {string} url
   * @param {NewRepository & HostAccess & CallOptions} [options]
   * @returns {Promise<RepositoryReport>}
   */
  async add(url, { signal, idempotencyKey, ...fields } = {}) {
    return this.#askHost('POST', '/repos', { signal, idempotencyKey, body: { url, ...fields } });
  }

  /**
   * @param {ReadOptions} [options]
   * @returns {AsyncGenerator<Repository, void, void>}
   */
  list(options = {}) {
    return listItems(this.#transport, '/repos', options);
  }

  /**
   * @param {string} name
   * @param {ReadOptions} [options]
   * @returns {Promise<Repository>}
   */
  async get(name, options) {
    return this.#transport.call('GET', path`/repos/${name}`, options);
  }

  /**
   * Changes the given settings, and keeps the others.
   * @param {string} name
   * @param {RepositorySettings & CallOptions} settings
   * @returns {Promise<Repository>}
   */
  async set(name, { signal, idempotencyKey, ...body }) {
    return this.#askHost('PATCH', path`/repos/${name}`, { signal, idempotencyKey, body });
  }

  /**
   * Runs the files that a push would start, or one file. Inputs that do not fit it are refused.
   * @param {string} name
   * @param {ManualRun & CallOptions} [options]
   * @returns {Promise<Delivery>}
   */
  async run(name, { signal, idempotencyKey, inputs, ...fields } = {}) {
    const texts = Object.entries(inputs ?? {})
      .filter(([, value]) => value != null)
      .map(([key, value]) => [key, typeof value === 'string' ? value : JSON.stringify(value)]);
    const body = { ...fields, inputs: texts.length > 0 ? Object.fromEntries(texts) : undefined };
    return this.#askHost('POST', path`/repos/${name}/runs`, { signal, idempotencyKey, body });
  }

  /**
   * The workflow files of a branch or tag, or else of the default branch.
   * @param {string} name
   * @param {ReadOptions & { ref?: string }} [options]
   * @returns {Promise<RepositoryFile[]>}
   */
  async files(name, { signal, ...query } = {}) {
    return (await this.#askHost('GET', path`/repos/${name}/files`, { signal, query })).items;
  }

  /**
   * The verdicts of the open pull requests, and then those of the branches.
   * @param {string} name
   * @param {ReadOptions} [options]
   * @returns {AsyncGenerator<Verdict, void, void>}
   */
  verdicts(name, options = {}) {
    return listItems(this.#transport, path`/repos/${name}/verdicts`, options);
  }

  /**
   * The last 50 deliveries, newest first.
   * @param {string} name
   * @param {ReadOptions} [options]
   * @returns {Promise<Delivery[]>}
   */
  async deliveries(name, options) {
    return (await this.#transport.call('GET', path`/repos/${name}/deliveries`, options)).items;
  }

  /**
   * The work of agents, newest first. `plan` selects an issue of `repo` and the tasks of its plan.
   * @param {AgentScope & { plan?: number, needsPerson?: boolean } & ReadOptions} [filter]
   * @returns {AsyncGenerator<AgentWork, void, void>}
   */
  agentWork(filter = {}) {
    return listItems(this.#transport, '/agent-work', filter);
  }

  /**
   * The merges, the cost and the waste of agents.
   * @param {AgentScope & ReadOptions} [options]
   * @returns {Promise<AgentFigures>}
   */
  async agentFigures({ signal, ...query } = {}) {
    return this.#transport.call('GET', '/agent-work/figures', { signal, query });
  }

  /**
   * Checks or replaces the token, and creates and tests the hook again.
   * @param {string} name
   * @param {HostAccess & CallOptions} [options]
   * @returns {Promise<RepositoryReport>}
   */
  async repair(name, { signal, idempotencyKey, ...body } = {}) {
    return this.#askHost('POST', path`/repos/${name}/repair`, { signal, idempotencyKey, body });
  }

  /**
   * Checks that the files of the default branch can run. `status` is the worst of `ok`, `warning` and `error`.
   * @param {string} name
   * @param {{ createLabels?: boolean } & CallOptions} [options]
   * @returns {Promise<{ status: string, checks: RepositoryCheck[] }>}
   */
  async check(name, { signal, idempotencyKey, ...body } = {}) {
    return this.#askHost('POST', path`/repos/${name}/check`, { signal, idempotencyKey, body });
  }

  /**
   * Cancels the repository's runs, and deletes its hook, secrets and environments.
   * @param {string} name
   * @param {CallOptions} [options]
   * @returns {Promise<RepositoryReport>}
   */
  async remove(name, options) {
    return this.#askHost('DELETE', path`/repos/${name}`, options);
  }

  /**
   * @param {string} method
   * @param {string} route
   * @param {RequestOptions} [options]
   */
  #askHost(method, route, options) {
    return this.#transport.call(method, route, { ...options, wait: HOST_WAIT });
  }
}

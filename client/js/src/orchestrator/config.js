// The settings of an orchestrator, and where each of them takes effect.

/** @import { ClientOptions } from '../client/transport.js' */

/** @typedef {typeof DEFAULTS} Settings */
/** @typedef {{ [Name in keyof Settings]?: Settings[Name] extends object ? Partial<Settings[Name]> : Settings[Name] }} GivenSettings */
/** @typedef {GivenSettings & ClientOptions & { onWarning?: (message: string) => void }} OrchestratorConfig */

export const DEFAULTS = {
  maxConcurrentWorkflows: 10,
  maxConcurrentTasks: 50,
  healthCheckInterval: 30_000,
  enableMonitoring: true,
  enableErrorRecovery: true,
  retryAttempts: 3,
  retryDelay: 1000,
  componentTimeout: 60_000,
  enablePersistence: true,
  workflow: {
    stepTimeout: 300_000,
    workflowTimeout: 3_600_000,
    enableParallelExecution: true,
    enableRetry: true,
    maxRetryAttempts: 3,
    retryDelay: 5000,
  },
  components: {
    messageTimeout: 30_000,
    heartbeatInterval: 15_000,
    enableHeartbeat: true,
    enableMessageQueue: true,
    maxQueueSize: 1000,
    maxRetryAttempts: 3,
    retryDelay: 1000,
  },
  tasks: {
    taskTimeout: 300_000,
    schedulingInterval: 1000,
    enablePriorityScheduling: true,
    enableDependencyResolution: true,
    deadlockDetectionInterval: 30_000,
    maxRetryAttempts: 3,
    retryDelay: 1000,
  },
  state: {
    enablePersistence: true,
    enableVersioning: true,
    enableBackup: false,
    persistenceInterval: 30_000,
    maxVersions: 10,
    backupInterval: 300_000,
    storageType: 'memory',
    storagePath: '',
    cachePrefix: '',
    compressionEnabled: true,
    encryptionEnabled: false,
  },
};

const GROUPS = ['workflow', 'components', 'tasks', 'state'];
const CONNECTION_OPTIONS = [
  'url',
  'token',
  'tokenFile',
  'ca',
  'timeout',
  'attemptTimeout',
  'followLeader',
  'onWarning',
];
const STORAGE_TYPES = ['memory', 'file', 'database'];

/** Settings that only the cluster as a whole can have. */
const CLUSTER_WIDE = [
  'maxConcurrentWorkflows',
  'maxConcurrentTasks',
  'componentTimeout',
  'workflow.enableParallelExecution',
  'components.heartbeatInterval',
  'components.enableHeartbeat',
  'components.enableMessageQueue',
  'components.maxQueueSize',
  'tasks.enablePriorityScheduling',
  'tasks.enableDependencyResolution',
  'tasks.deadlockDetectionInterval',
  'state.enableVersioning',
  'state.maxVersions',
  'state.enableBackup',
  'state.backupInterval',
];

/** Switches that an orchestrator can turn off for its own work, but not on against the cluster. */
const RETRY_SWITCHES = ['enableErrorRecovery', 'workflow.enableRetry'];

/** Settings of the cluster that an orchestrator can also apply to its own work alone. */
const PER_ORCHESTRATOR = [
  ...RETRY_SWITCHES,
  'healthCheckInterval',
  'enableMonitoring',
  'retryAttempts',
  'retryDelay',
  'workflow.stepTimeout',
  'workflow.workflowTimeout',
  'workflow.maxRetryAttempts',
  'workflow.retryDelay',
  'components.messageTimeout',
  'tasks.taskTimeout',
];

/** Settings that are accepted but change nothing, each with the reason. */
const UNNEEDED = new Map([
  ['components.maxRetryAttempts', 'messages are not repeated'],
  ['components.retryDelay', 'messages are not repeated'],
  ['tasks.schedulingInterval', 'tasks are assigned at once'],
  ['state.persistenceInterval', 'every acknowledged write is on disk already'],
  ['state.storageType', 'the nodes use RocksDB, and their setting postgres.url adds a copy in PostgreSQL'],
  ['state.compressionEnabled', 'the nodes decide how they store their data'],
]);

/**
 * @param {OrchestratorConfig} config
 * @returns {{ valid: boolean, errors: string[], warnings: string[] }}
 */
export function validateConfig(config) {
  const defaults = flatten(DEFAULTS);
  const errors = [];
  const warnings = [];
  for (const [name, value] of flatten(config)) {
    if (defaults.has(name)) {
      const expected = expectation(name, value, defaults.get(name));
      if (expected)
        errors.push(`${name} must be ${expected}, not ${typeof value === 'string' ? `'${value}'` : value}`);
    } else if (GROUPS.includes(name)) errors.push(`${name} must be an object`);
    else if (!CONNECTION_OPTIONS.includes(name)) warnings.push(`${name} is not a setting, and has no effect`);
  }
  if (Number(config.healthCheckInterval) < 1000)
    warnings.push('a healthCheckInterval below 1000 ms burdens the nodes');
  if (config.state?.encryptionEnabled)
    warnings.push('state.encryptionEnabled has no effect: encrypt the disks of the nodes');
  return { valid: errors.length === 0, errors, warnings };
}

/**
 * Later values win, also inside the groups `workflow`, `components`, `tasks` and `state`.
 * @param {OrchestratorConfig[]} configs
 * @returns {OrchestratorConfig}
 */
export function mergeConfig(...configs) {
  return nest(configs.flatMap((config) => [...flatten(config)]));
}

/**
 * Gives each group the general settings that it does not have itself.
 * @param {OrchestratorConfig} config
 * @returns {OrchestratorConfig}
 */
export function withInherited(config) {
  const { retryAttempts, retryDelay, enablePersistence } = config;
  const retry = { maxRetryAttempts: retryAttempts, retryDelay };
  return mergeConfig({ workflow: retry, tasks: retry, state: { enablePersistence } }, config);
}

/**
 * The settings with their defaults, without the options of the connection.
 * @param {OrchestratorConfig} config
 * @returns {Settings}
 */
export function withDefaults(config) {
  const given = flatten(withInherited(config));
  return nest(Array.from(flatten(DEFAULTS), ([name, value]) => [name, given.get(name) ?? value]));
}

/**
 * The given settings that a cluster has too, as the body of `PUT /cluster/config`.
 * @param {OrchestratorConfig} config
 */
export function clusterSettings(config) {
  return nest(
    [...flatten(config)].filter(([name]) => CLUSTER_WIDE.includes(name) || PER_ORCHESTRATOR.includes(name)),
  );
}

/**
 * Describes the given settings that have no effect, because the cluster has other values.
 * @param {OrchestratorConfig} config
 * @param {object} clusterConfig
 */
export function overruledSettings(config, clusterConfig) {
  const actual = flatten(clusterConfig);
  return [...flatten(config)]
    .filter(([name, value]) => CLUSTER_WIDE.includes(name) || (RETRY_SWITCHES.includes(name) && value))
    .filter(([name, value]) => actual.has(name) && actual.get(name) !== value)
    .map(([name, value]) => `${name} is ${actual.get(name)}, not ${value}`);
}

/**
 * Describes the given settings that need no effect.
 * @param {OrchestratorConfig} config
 * @param {boolean} isJoined Whether the cluster was running already.
 */
export function unneededSettings(config, isJoined) {
  return [...flatten(withInherited(config))].flatMap(([name, value]) => {
    const choosesStorage = (name === 'state.enablePersistence' && !value) || name === 'state.storagePath';
    const reason =
      isJoined && choosesStorage ? 'a running cluster keeps its data on its nodes' : UNNEEDED.get(name);
    return reason ? [`${name}, because ${reason}`] : [];
  });
}

/**
 * What the value should be, if it is not valid.
 * @param {string} name
 * @param {unknown} value
 * @param {unknown} example
 */
function expectation(name, value, example) {
  if (name === 'state.storageType')
    return STORAGE_TYPES.includes(`${value}`) ? '' : 'memory, file or database';
  if (typeof example !== 'number') return typeof value === typeof example ? '' : `a ${typeof example}`;
  const least = name.endsWith('retryDelay') ? 0 : 1;
  return Number.isInteger(value) && Number(value) >= least ? '' : `a whole number of at least ${least}`;
}

/**
 * The defined values by dotted name, such as `state.maxVersions`.
 * @param {object} config
 * @returns {Map<string, unknown>}
 */
function flatten(config) {
  const pairs = Object.entries(config).flatMap(([name, value]) =>
    GROUPS.includes(name) && value && typeof value === 'object'
      ? Object.entries(value).map(([inner, setting]) => [`${name}.${inner}`, setting])
      : [[name, value]],
  );
  return new Map(pairs.filter(([, value]) => value !== undefined).map(([name, value]) => [name, value]));
}

/**
 * @param {[string, unknown][]} pairs
 * @returns {any}
 */
function nest(pairs) {
  /** @type {Record<string, any>} */
  const config = {};
  for (const [name, value] of pairs) {
    const [group, inner] = name.split('.');
    config[group] = inner === undefined ? value : { ...config[group], [inner]: value };
  }
  return config;
}

import { within } from '../time.js';
import { mergeConfig, validateConfig } from './config.js';
import { ANSWER_TIMEOUT } from './monitor.js';
import { SystemOrchestrator } from './orchestrator.js';

/** @import { OrchestratorConfig } from './config.js' */

/** Orchestrators with preset settings. The caller's settings win. */
export const OrchestratorFactory = Object.freeze({
  development: preset({
    healthCheckInterval: 60_000,
    enableErrorRecovery: false,
    state: { enablePersistence: false, enableBackup: false },
  }),
  production: preset({
    maxConcurrentWorkflows: 50,
    maxConcurrentTasks: 200,
    healthCheckInterval: 15_000,
    state: { enablePersistence: true, enableBackup: true, storageType: 'database' },
  }),
  testing: preset({
    maxConcurrentWorkflows: 5,
    maxConcurrentTasks: 10,
    healthCheckInterval: 5000,
    enableMonitoring: false,
    enableErrorRecovery: false,
    state: { enablePersistence: false, enableVersioning: false, enableBackup: false },
  }),
});

export const OrchestratorUtils = Object.freeze({
  validateConfig,
  mergeConfig,

  /**
   * Returns a function for the health endpoint of a server. The function asks the cluster and never rejects.
   * @param {SystemOrchestrator} orchestrator
   */
  createHealthCheck(orchestrator) {
    return async () => {
      // A failure shows as `healthy: false`.
      await within(ANSWER_TIMEOUT, orchestrator.fetchStatus()).catch(() => {});
      const status = orchestrator.getStatus();
      return { healthy: status.healthy, timestamp: new Date(), status };
    };
  },
});

/**
 * @param {OrchestratorConfig} settings
 * @returns {(config?: OrchestratorConfig) => SystemOrchestrator}
 */
function preset(settings) {
  return (config = {}) => {
    // Otherwise the preset's `state.enablePersistence` would win over the caller's general setting.
    const state = { enablePersistence: config.enablePersistence };
    // Only a `storageType` that the caller has chosen deserves a warning.
    const { storageType, ...presetState } = settings.state ?? {};
    const orchestrator = new SystemOrchestrator(
      mergeConfig({ ...settings, state: presetState }, { state }, config),
    );
    if (storageType && !config.state?.storageType) orchestrator.config.state.storageType = storageType;
    return orchestrator;
  };
}

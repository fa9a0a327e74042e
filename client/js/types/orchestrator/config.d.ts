import type { ClientOptions } from '../client/transport.js';
export type Settings = typeof DEFAULTS;
export type GivenSettings = {
    [Name in keyof Settings]?: Settings[Name] extends object ? Partial<Settings[Name]> : Settings[Name];
};
export type OrchestratorConfig = GivenSettings & ClientOptions & {
    onWarning?: (message: string) => void;
};
/** @import { ClientOptions } from '../client/transport.js' */
/** @typedef {typeof DEFAULTS} Settings */
/** @typedef {{ [Name in keyof Settings]?: Settings[Name] extends object ? Partial<Settings[Name]> : Settings[Name] }} GivenSettings */
/** @typedef {GivenSettings & ClientOptions & { onWarning?: (message: string) => void }} OrchestratorConfig */
export declare const DEFAULTS: {
    maxConcurrentWorkflows: number;
    maxConcurrentTasks: number;
    healthCheckInterval: number;
    enableMonitoring: boolean;
    enableErrorRecovery: boolean;
    retryAttempts: number;
    retryDelay: number;
    componentTimeout: number;
    enablePersistence: boolean;
    workflow: {
        stepTimeout: number;
        workflowTimeout: number;
        enableParallelExecution: boolean;
        enableRetry: boolean;
        maxRetryAttempts: number;
        retryDelay: number;
    };
    components: {
        messageTimeout: number;
        heartbeatInterval: number;
        enableHeartbeat: boolean;
        enableMessageQueue: boolean;
        maxQueueSize: number;
        maxRetryAttempts: number;
        retryDelay: number;
    };
    tasks: {
        taskTimeout: number;
        schedulingInterval: number;
        enablePriorityScheduling: boolean;
        enableDependencyResolution: boolean;
        deadlockDetectionInterval: number;
        maxRetryAttempts: number;
        retryDelay: number;
    };
    state: {
        enablePersistence: boolean;
        enableVersioning: boolean;
        enableBackup: boolean;
        persistenceInterval: number;
        maxVersions: number;
        backupInterval: number;
        storageType: string;
        storagePath: string;
        cachePrefix: string;
        compressionEnabled: boolean;
        encryptionEnabled: boolean;
    };
};
/**
 * @param {OrchestratorConfig} config
 * @returns {{ valid: boolean, errors: string[], warnings: string[] }}
 */
export declare function validateConfig(config: OrchestratorConfig): {
    valid: boolean;
    errors: string[];
    warnings: string[];
};
/**
 * Later values win, also inside the groups `workflow`, `components`, `tasks` and `state`.
 * @param {OrchestratorConfig[]} configs
 * @returns {OrchestratorConfig}
 */
export declare function mergeConfig(...configs: OrchestratorConfig[]): OrchestratorConfig;
/**
 * Gives each group the general settings that it does not have itself.
 * @param {OrchestratorConfig} config
 * @returns {OrchestratorConfig}
 */
export declare function withInherited(config: OrchestratorConfig): OrchestratorConfig;
/**
 * The settings with their defaults, without the options of the connection.
 * @param {OrchestratorConfig} config
 * @returns {Settings}
 */
export declare function withDefaults(config: OrchestratorConfig): Settings;
/**
 * The given settings that a cluster has too, as the body of `PUT /cluster/config`.
 * @param {OrchestratorConfig} config
 */
export declare function clusterSettings(config: OrchestratorConfig): any;
/**
 * Describes the given settings that have no effect, because the cluster has other values.
 * @param {OrchestratorConfig} config
 * @param {object} clusterConfig
 */
export declare function overruledSettings(config: OrchestratorConfig, clusterConfig: object): string[];
/**
 * Describes the given settings that need no effect.
 * @param {OrchestratorConfig} config
 * @param {boolean} isJoined Whether the cluster was running already.
 */
export declare function unneededSettings(config: OrchestratorConfig, isJoined: boolean): string[];

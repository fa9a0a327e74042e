import https from 'node:https';
/**
 * @param {string | undefined} ca PEM text, or the path of a PEM file. Each new connection reads the file again.
 * @param {https.AgentOptions} options
 * @returns {https.Agent}
 */
export declare function createSecureAgent(ca: string | undefined, options: https.AgentOptions): https.Agent;

import type { IncomingMessage } from 'node:http';
import type { Socket as Connection } from 'node:net';
import type { Socket } from './index.js';
export declare function upgradeHeaders(): {
    connection: string;
    upgrade: string;
    'sec-websocket-version': string;
    'sec-websocket-key': string;
};
/**
 * Returns the socket if the response completes the handshake.
 * @param {ReturnType<typeof upgradeHeaders>} sent
 * @param {IncomingMessage} response
 * @param {Connection} connection
 * @param {Buffer} head The bytes that arrived together with the response.
 * @returns {Socket | undefined}
 */
export declare function acceptUpgrade(sent: ReturnType<typeof upgradeHeaders>, response: IncomingMessage, connection: Connection, head: Buffer): Socket | undefined;

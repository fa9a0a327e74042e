import type { Client } from '../client/client.js';
import type { ClusterEvent } from '../client/wire.js';
/** @import { Client } from '../client/client.js' */
/** @import { ClusterEvent } from '../client/wire.js' */
/**
 * The runs or tasks that this orchestrator is creating. An event can overtake the response to its request, so
 * it waits here until the caller has the id.
 * @template Details
 */
export declare class Submissions<Details> {
    #private;
    /**
     * @param {Client} client
     * @param {Details} details
     * @param {Promise<string>} request Resolves to the id.
     */
    track(client: Client, details: Details, request: Promise<string>): Promise<string>;
    /**
     * The details of the submission that caused an event, unless another program caused it.
     * @param {ClusterEvent} created
     */
    claim({ subject, rev }: ClusterEvent): Promise<Details | undefined>;
}

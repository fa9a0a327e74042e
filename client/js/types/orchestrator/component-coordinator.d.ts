import { Emitter } from './emitter.js';
import type { SendOptions } from '../client/components.js';
import type { Component } from '../client/wire.js';
import type { Message, MessageHandler } from '../worker/inbox.js';
import type { Connection } from './connection.js';
/** @import { SendOptions } from '../client/components.js' */
/** @import { ClusterEvent, Component } from '../client/wire.js' */
/** @import { Message, MessageHandler } from '../worker/inbox.js' */
/** @import { Connection } from './connection.js' */
export declare const ComponentState: Readonly<{
    DISCONNECTED: "disconnected";
    CONNECTING: "connecting";
    CONNECTED: "connected";
    ERROR: "error";
}>;
export declare const MessageType: Readonly<{
    REQUEST: "request";
    RESPONSE: "response";
    EVENT: "event";
    HEARTBEAT: "heartbeat";
    ERROR: "error";
}>;
export type ComponentStateName = (typeof ComponentState)[keyof typeof ComponentState];
export type ComponentStatus = Pick<Component, 'id' | 'name' | 'type' | 'version' | 'capabilities'> & {
    state: ComponentStateName;
};
export type ComponentInfo = {
    name?: string;
    type?: string;
    version?: string;
    capabilities?: string[];
    labels?: Record<string, string>;
    /**
     * By type of message, or `*` for all other types.
     */
    handlers?: Record<string, MessageHandler>;
};
export type OutgoingMessage = {
    type?: string;
    payload?: unknown;
    [field: string]: unknown;
};
export type ComponentEvent = {
    componentId: string;
    component: ComponentStatus;
};
export type ComponentEvents = {
    componentRegistered: ComponentEvent;
    componentUnregistered: ComponentEvent;
    componentConnected: ComponentEvent;
    componentDisconnected: ComponentEvent;
    componentStateChanged: ComponentEvent & {
        oldState: ComponentStateName;
        newState: ComponentStateName;
    };
    componentError: {
        componentId: string;
        error: unknown;
    };
    messageToComponent: {
        componentId: string;
        message: Message;
    };
};
/**
 * Runs components in this process, and sends messages to all components of the cluster.
 * @extends {Emitter<ComponentEvents>}
 */
export declare class ComponentCoordinator extends Emitter<ComponentEvents> {
    #private;
    /**
     * @param {Connection} connection
     * @param {Emitter<any>} parent
     */
    constructor(connection: Connection, parent: Emitter<any>);
    /**
     * Connects this process as a component. It replaces any other process that has this id.
     * @param {string} id
     * @param {ComponentInfo} [info]
     */
    registerComponent(id: string, { handlers, type, ...info }?: ComponentInfo): Promise<void>;
    /**
     * Removes a component from the cluster. Its durable messages become dead letters.
     * @param {string} id
     */
    unregisterComponent(id: string): Promise<void>;
    /**
     * Handles a type of message for all components of this process that have no handler of their own.
     * @template [Payload=any]
     * @param {string} type
     * @param {MessageHandler<Payload>} handler
     */
    registerMessageHandler<Payload = any>(type: string, handler: MessageHandler<Payload>): void;
    /**
     * Sends a message at most once, and returns the payload of the reply. With `durable`, the cluster keeps the
     * message until the component has handled it, and the result is `{ success, messageId }`.
     * @param {string} id
     * @param {OutgoingMessage} message
     * @param {SendOptions & { durable?: boolean }} [options]
     * @returns {Promise<any>}
     */
    sendMessage(id: string, message: OutgoingMessage, { durable, ...options }?: SendOptions & {
        durable?: boolean;
    }): Promise<any>;
    /**
     * Sends a message to all connected components. The result leaves out workers that have no handler for it.
     * @param {OutgoingMessage} message
     * @param {SendOptions} [options]
     * @returns {Promise<{ componentId: string, payload?: any, error?: { code: string, message: string } }[]>}
     */
    broadcastMessage(message: OutgoingMessage, options?: SendOptions): Promise<{
        componentId: string;
        payload?: any;
        error?: {
            code: string;
            message: string;
        };
    }[]>;
    /**
     * @param {string} id
     * @returns {ComponentStatus | undefined}
     */
    getComponentStatus(id: string): ComponentStatus | undefined;
    /** @returns {ComponentStatus[]} */
    getComponents(): ComponentStatus[];
}

export declare class Credential {
    #private;
    /** @param {{ token?: string | null, tokenFile?: string }} options */
    constructor({ token, tokenFile }: {
        token?: string | null;
        tokenFile?: string;
    });
    token(): Promise<string | undefined>;
    /**
     * Reads the file again after a node has refused a token.
     * @param {string} refused
     * @returns {Promise<boolean>} Whether there is another token to try.
     */
    renew(refused: string): Promise<boolean>;
}

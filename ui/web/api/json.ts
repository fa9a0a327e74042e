// JSON that keeps the digits of long numbers. Otherwise, editing a value would round its 64-bit ids.

declare global {
  interface JSON {
    rawJSON?(text: string): object;
    isRawJSON?(value: unknown): boolean;
  }
}

/** Like `JSON.parse`, but a number that a double would change stays text that `JSON.stringify` writes back. */
export function parseJson(text: string): unknown {
  if (!/\d[\d.]{15}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_name, value: unknown, context?: { source: string }) => {
    const isChanged = typeof value === 'number' && context && /\d[\d.]{15}/.test(context.source);
    return isChanged && String(value) !== context.source ? (JSON.rawJSON?.(context.source) ?? value) : value;
  });
}

/** Whether a value from `parseJson` is a JSON object. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !JSON.isRawJSON?.(value);
}

export function prettyJson(value: unknown): string {
  return JSON.stringify(value ?? null, null, 2);
}

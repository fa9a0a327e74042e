import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runInNewContext } from 'node:vm';
import { Client } from '../../src/orchestrator/index.js';
import { encodeResult } from '../../src/worker/protocol.js';
import { fakeNode, json } from '../support/servers.js';

class Private {
  #count = 1;
  get count() {
    return this.#count;
  }
}

describe('values', () => {
  it('a result keeps its content', () => {
    for (const [value, expected] of [
      [{ findings: new Set(['CVE-1']) }, '{"findings":["CVE-1"]}'],
      [new Map().set('a', new Set([1])).set(2, null), '{"2":null,"a":[1]}'],
      [runInNewContext('[new Set([1]), {}]'), '[[1],{}]'],
      [new RangeError('far', { cause: 7 }), '{"name":"RangeError","message":"far","cause":7}'],
      [
        { absent: undefined, list: [undefined], at: new Date(0) },
        '{"list":[null],"at":"1970-01-01T00:00:00.000Z"}',
      ],
      [[Object.create(null), new (class {})(), Object(1), { toJSON: () => null }], '[{},{},1,null]'],
      [undefined, 'null'],
    ]) {
      assert.equal(encodeResult(value, 1000), expected);
    }
  });

  it('a result that would lose content is refused with its place', () => {
    const scalars = [Number.NaN, 1 / 0, 1n, Symbol('a'), () => 1, new Date('tomorrow')];
    const objects = [Promise.resolve(), /a/, new ArrayBuffer(1), new WeakSet(), [1].values(), new Private()];
    for (const value of [...scalars, ...objects, new Map().set({}, 1), new Map().set(1, 1).set('1', 2)]) {
      const refusal = { code: 'INVALID_OUTPUT', retryable: false };
      assert.throws(() => encodeResult(value, 1000), refusal);
      const nested = { before: { a: [] }, rows: new Set([null, { a: value }]) };
      assert.throws(() => encodeResult(nested, 1000), { ...refusal, message: /: \/rows\/1\/a is / });
    }
  });

  it('a function in a step and an invalid date are not sent', async (t) => {
    const node = await fakeNode(t, json({}));
    const { runs, tasks } = new Client({ url: node.url });
    for (const field of ['if', 'condition', 'handler']) {
      const message = new RegExp(`/definition/steps/0/${field} is a function`);
      await assert.rejects(runs.start({ name: 'a', steps: [{ [field]: () => false }] }), {
        code: 'USAGE',
        message,
      });
    }
    await assert.rejects(
      tasks.schedule({ name: 'a', runAt: new Date('tomorrow') }),
      /runAt is an invalid date/,
    );
    assert.equal(node.requests.length, 0);
  });
});

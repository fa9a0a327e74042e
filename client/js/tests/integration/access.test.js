import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { before, describe, it } from 'node:test';
import { Client } from '../../src/orchestrator/index.js';
import { useCluster } from '../support/cluster.js';
import { BOUNDED, take } from '../support/waiting.js';

describe('with tokens and TLS', BOUNDED, () => {
  const cluster = useCluster(1, '--access', 'on');
  let options;
  before(() => {
    const exported = (name) => new RegExp(`export ${name}='?([^'\\n]+)`).exec(cluster.banner)[1];
    options = { url: exported('ORC_ADDR'), tokenFile: exported('ORC_TOKEN_FILE'), ca: exported('ORC_CA') };
  });

  it('an unknown authority is refused with advice', async () => {
    const client = new Client({ ...options, ca: undefined });
    await assert.rejects(client.status(), {
      code: 'UNREACHABLE',
      retryable: false,
      hint: /ORC_CA/,
    });
    await assert.rejects(new Client({ ...options, ca: options.tokenFile }).status(), { code: 'USAGE' });
  });

  it("a handler's client has the rights of its task", async (t) => {
    const orchestrator = await cluster.orchestrator(t, { ...options, ca: readFileSync(options.ca, 'utf8') });
    orchestrator.registerTask('write', async (_task, { client, credential }) => {
      await client.state.set('allowed.key', 1);
      return [credential.slice(0, 5), await client.state.set('other.key', 1).catch(({ code }) => code)];
    });
    const definition = {
      name: 'Write',
      permissions: { state: ['allowed.*'] },
      steps: [{ action: 'write', retry: 1 }],
    };
    const { result } = await orchestrator.waitForWorkflow(await orchestrator.createWorkflow(definition));
    assert.deepEqual(result, ['orck_', 'FORBIDDEN']);
  });

  it('a token that is limited to keys can watch them', async () => {
    const admin = new Client(options);
    const body = { name: 'watcher', roles: ['viewer'], keys: ['app.*'] };
    const { token } = await admin.request('POST', '/access/tokens', { body, once: true });
    await admin.state.set('app.a', 'before');
    const watch = await admin.withToken(token).state.watch('app.*');
    await admin.state.set('app.a', 'after');
    assert.equal((await take(watch, 1))[0].newValue, 'after');
  });
});

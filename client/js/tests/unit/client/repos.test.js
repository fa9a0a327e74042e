import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { it } from 'node:test';
import { Client } from '../../../src/orchestrator/index.js';
import { json, listen } from '../../support/servers.js';
import { take } from '../../support/waiting.js';

it('the methods of repositories encode the name, and send inputs as texts', async (t) => {
  const seen = [];
  const server = createServer(async (request, response) => {
    seen.push(`${request.method} ${request.url.replace('/api/v1', '')} ${await text(request)}`.trim());
    json({ items: [{ file: 'one' }] })(response);
  });
  const { repos } = new Client({ url: (await listen(t, server)).url });
  await repos.add('/srv/shop', { name: 'a/b', settings: { poll: '1m' }, idempotencyKey: 'add' });
  await repos.set('a/b', { publicBadge: true });
  await repos.run('a/b', { file: 'f', inputs: { version: '3.10', list: [1], absent: null } });
  await repos.run('a/b');
  assert.deepEqual(await repos.files('a/b', { ref: 'v1' }), [{ file: 'one' }]);
  assert.deepEqual(await take(repos.verdicts('a/b')), [{ file: 'one' }]);
  await repos.deliveries('a/b');
  assert.deepEqual(await take(repos.agentWork({ repo: 'a/b', plan: 7, needsPerson: true })), [
    { file: 'one' },
  ]);
  await repos.agentFigures({ since: '7d' });
  await repos.set('a/b', { tracker: 'linear:ENG', trackerKey: 'key' });
  await repos.repair('a/b', { hookBase: 'base' });
  await repos.check('a/b', { createLabels: true });
  await repos.remove('a/b');
  assert.deepEqual(seen, [
    'POST /repos {"url":"/srv/shop","name":"a/b","settings":{"poll":"1m"}}',
    'PATCH /repos/a%2Fb {"publicBadge":true}',
    'POST /repos/a%2Fb/runs {"file":"f","inputs":{"version":"3.10","list":"[1]"}}',
    'POST /repos/a%2Fb/runs {}',
    'GET /repos/a%2Fb/files?ref=v1',
    'GET /repos/a%2Fb/verdicts?limit=500',
    'GET /repos/a%2Fb/deliveries',
    'GET /agent-work?limit=500&repo=a%2Fb&plan=7&needsPerson=true',
    'GET /agent-work/figures?since=7d',
    'PATCH /repos/a%2Fb {"tracker":"linear:ENG","trackerKey":"key"}',
    'POST /repos/a%2Fb/repair {"hookBase":"base"}',
    'POST /repos/a%2Fb/check {"createLabels":true}',
    'DELETE /repos/a%2Fb',
  ]);
});

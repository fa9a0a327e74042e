import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AttemptLog } from '../../../src/worker/log.js';

test('a long log line keeps its end', () => {
  const texts = [];
  const send = ({ lines }) => texts.push(...lines.map((line) => line.text));
  const log = new AttemptLog({ link: {}, clockOffset: 0, send }, { taskId: 't', token: 1 });
  log.write(`${'é'.repeat(20_000)}!`);
  log.flush();
  assert.deepEqual(texts, [`${'é'.repeat(8192)}…`, `…${'é'.repeat(2047)}!`]);
});

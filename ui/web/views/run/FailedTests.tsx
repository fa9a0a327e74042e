// The failed tests of a step. Names and messages come from the tested code, so they are plain text.

import { isObject } from '../../api/json';
import type { Api } from '../../api/types';
import { count, counted } from '../../format/text';
import type { Step } from './steps';

type Tests = Api<'TestReport'>;

/** More lines would push the log off the screen. */
const TESTS_AT_FIRST = 2;

export function FailedTests({ tests: { failed, failures } }: { tests: Tests }) {
  const lines = failures.map(({ name, message }, index) => (
    <details key={index} class="run-test">
      <summary class="clip">
        <code>{name}</code> <span class="muted">{message.split('\n')[0]}</span>
      </summary>
      <pre>{message}</pre>
    </details>
  ));
  const shown = failed > TESTS_AT_FIRST + 1 ? TESTS_AT_FIRST : failed;
  return (
    <div data-testid="failed-tests">
      {lines.slice(0, shown)}
      {failed > shown && (
        <details>
          <summary>{count(failed - shown)} more</summary>
          {lines.slice(shown)}
          {failed > lines.length && <p class="muted">Only the first {lines.length} are listed.</p>}
        </details>
      )}
    </div>
  );
}

export function testCounts({ total, failed, skipped }: Tests): string {
  // A script's output names its failed tests, but not the others.
  if (failed > total) return `${counted(failed, 'test')} failed`;
  const verdict = failed
    ? `${count(failed)} of ${counted(total, 'test')} failed`
    : `${counted(total - skipped, 'test')} passed`;
  return skipped ? `${verdict}, ${count(skipped)} skipped` : verdict;
}

/** Any action can have an output named `testReport`, so the shape is checked. */
export function testsOf({ output }: Step): Tests | undefined {
  const tests = isObject(output) && output.testReport;
  if (!isObject(tests) || !Array.isArray(tests.failures)) return undefined;
  const isTest = (test: unknown) =>
    isObject(test) && typeof test.name === 'string' && typeof test.message === 'string';
  const isValid =
    [tests.total, tests.failed, tests.skipped].every(Number.isInteger) && tests.failures.every(isTest);
  return isValid ? (tests as Tests) : undefined;
}

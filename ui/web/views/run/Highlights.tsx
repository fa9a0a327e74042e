// The step that made a run fail, other results of its steps and tests, and the warnings of its file.

import { useQuery } from '../../api/query';
import type { Api } from '../../api/types';
import { capitalized, counted } from '../../format/text';
import { isNarrow } from '../../kit/media';
import { Notice, Prose } from '../../kit/Notice';
import { plain } from '../logs/ansi';
import { read, withoutCommands } from '../logs/folds';
import { FailedTests, testCounts } from './FailedTests';
import { RunLink } from './RunLink';
import type { Report } from './steps';

const LAST_LINES = 25;
/** The worker's own notes, such as those on uploads, follow the output of a script. */
const NOTES_MAX = 200;

/** Stays short, because the log of the step is right below it. A phone shows the last lines instead. */
export function FailureBanner(props: {
  run: Report;
  step: Api<'FailedStep'>;
  href: string;
  hints?: string[];
}) {
  const { run, step, href, hints } = props;
  return (
    <Notice tone="fail">
      <div data-testid="explanation">
        <p class="run-failure">
          <strong>
            <a href={href}>{step.path}</a>
            {step.tests ? `: ${testCounts(step.tests)}` : ' failed:'}
          </strong>{' '}
          {!step.tests && <Prose text={withoutCommands(withoutPath(run.error?.message ?? '', step.path))} />}
        </p>
        {step.tests && <FailedTests tests={step.tests} />}
        {hints?.map((hint) => (
          <p key={hint} class="muted">
            <Prose text={capitalized(hint)} />
          </p>
        ))}
        {isNarrow.value && <LastLines {...step} />}
      </div>
    </Notice>
  );
}

/** The error of a list begins with its failed item, which the banner has named already. */
function withoutPath(message: string, path: string): string {
  const [, ...after] = message.split(`(\`${path}\`)`);
  return after.at(-1)?.replace(/^( failed)?: /, '') ?? message;
}

export function LastLines({ path, runId, stepId }: Api<'FailedStep'>) {
  const query = { step: stepId, tail: LAST_LINES + NOTES_MAX };
  const items = useQuery('/runs/{id}/logs', { path: { id: runId }, query }).data?.items ?? [];
  const last = Math.max(...items.map(({ attempt = 0 }) => attempt));
  const lines = items
    .filter(({ attempt, stream }) => attempt === last && stream !== 'system')
    .map(read)
    .filter(({ command }) => command !== 'endgroup')
    .slice(-LAST_LINES)
    .map(({ text }) => plain(text));
  if (lines.length === 0) return null;
  return (
    <div data-testid="last-lines">
      <p>
        Last lines of{' '}
        <RunLink id={runId} step={stepId}>
          {path}
        </RunLink>
      </p>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the box scrolls, also with the keyboard */}
      <div class="run-last-lines" tabIndex={0}>
        <pre>{lines.join('\n')}</pre>
      </div>
    </div>
  );
}

export function RetriedSteps({ run }: { run: Report }) {
  const steps = Object.entries(run.retriedSteps ?? {});
  if (steps.length === 0) return null;
  return (
    <Notice tone="warn">
      {steps.map(([path, attempt]) => `${path} passed only on attempt ${attempt}.`).join(' ')}
    </Notice>
  );
}

export function TestHistory({ run }: { run: Report }) {
  if (!run.testHistory?.length) return null;
  return (
    <Notice tone="warn">
      <div data-testid="test-history">
        {run.testHistory.map(({ runId, branch, hasPassed, tests }) => {
          const names = (
            <>
              <code>{tests[0]}</code>
              {tests.length > 1 && ` and ${counted(tests.length - 1, 'more test')}`}
            </>
          );
          return (
            <p key={runId}>
              {!branch && (
                <>
                  Flaky: {names} {hasPassed ? 'passed' : 'failed'} on the same commit
                </>
              )}
              {branch &&
                (hasPassed ? (
                  `The newest run of ${branch} passed this step`
                ) : (
                  <>
                    {names} also failed on {branch}
                  </>
                ))}
              , in <RunLink id={runId} />.
            </p>
          );
        })}
      </div>
    </Notice>
  );
}

export function Warnings({ run: { warnings = [] } }: { run: Report & { warnings?: string[] } }) {
  const [first, ...others] = warnings.map((warning, index) => (
    <p key={index}>
      <Prose text={warning} />
    </p>
  ));
  if (!first) return null;
  return (
    <Notice tone="warn">
      <div data-testid="warnings">
        {first}
        {others.length > 0 && (
          <details>
            <summary>{counted(others.length, 'more warning')}</summary>
            {others}
          </details>
        )}
      </div>
    </Notice>
  );
}

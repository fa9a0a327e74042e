// Turns the summaries of the API, which are written for a terminal, into sentences of the page.

import type { Api } from '../../api/types';

type Explained = Pick<Api<'Explanation'>, 'summary'> & { error?: { code: string; message: string } };

/** Names the subject, and leaves out the code of an error that has a message. */
export function headingOf(subject: string, { summary, error }: Explained): string {
  const text = error?.message ? summary.replace(`: ${error.code}: `, ': ') : summary;
  return text.replace(/^it waits: /, '').replace(/^(stopped by `[^`]*`: )?it /, `$1the ${subject} `);
}

/** A summary as the rest of a sentence that starts with a name, without the words that the heading has. */
export function afterName(summary: string, { summary: heading, error }: Explained): string {
  const repeated = error ? `: ${error.code}: ${error.message}` : heading.replace(/^[^:]*/, '');
  const own = repeated && summary.endsWith(repeated) ? summary.slice(0, -repeated.length) : summary;
  return own.startsWith('it ') ? own.slice('it'.length) : `: ${own}`;
}

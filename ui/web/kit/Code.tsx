// Text and JSON that users wrote.

import { useState } from 'preact/hooks';
import { prettyJson } from '../api/json';
import { count } from '../format/text';
import { copy } from './Copy';
import { Scrollable } from './Table';

/** Longer texts are cut until the reader asks for more, because laying them out takes seconds. */
const CHARACTERS_AT_FIRST = 50_000;

export function Code({ label, text }: { label: string; text: string }) {
  const [isWhole, setWhole] = useState(false);
  const hidden = isWhole ? 0 : text.length - CHARACTERS_AT_FIRST;
  return (
    <div class="code">
      <Scrollable label={label}>
        <pre>{hidden > 0 ? text.slice(0, -hidden) : text}</pre>
        {hidden > 0 && (
          <button type="button" class="link" onClick={() => setWhole(true)}>
            Show {count(hidden)} more characters
          </button>
        )}
      </Scrollable>
      <button type="button" class="button" aria-label={`Copy ${label}`} onClick={() => copy(text)}>
        Copy
      </button>
    </div>
  );
}

export function Json({ label, value }: { label: string; value: unknown }) {
  return <Code label={label} text={prettyJson(value)} />;
}

// A text area with line numbers.

import type { RefObject } from 'preact';
import { useRef } from 'preact/hooks';

interface Props {
  area: RefObject<HTMLTextAreaElement | null>;
  text: string;
  readOnly: boolean;
  errorLines: (number | null | undefined)[];
  onInput: (text: string) => void;
}

export function SourceArea({ area, text, readOnly, errorLines, onInput }: Props) {
  const numbers = useRef<HTMLPreElement>(null);
  const lines = text
    .split('\n')
    .map((_, index) => `${errorLines.includes(index + 1) ? '× ' : ''}${index + 1}`);
  return (
    <div class="workflow-source">
      <pre ref={numbers} aria-hidden="true">
        {lines.join('\n')}
      </pre>
      <textarea
        ref={area}
        class="mono"
        aria-label="Definition"
        wrap="off"
        spellcheck={false}
        autocapitalize="none"
        value={text}
        readOnly={readOnly}
        onInput={(event) => onInput(event.currentTarget.value)}
        onScroll={(event) => numbers.current?.scrollTo(0, event.currentTarget.scrollTop)}
      />
    </div>
  );
}

/** Selects a line, counted from 1, and scrolls it into view. */
export function selectLine(area: HTMLTextAreaElement | null, line: number): void {
  if (!area) return;
  const lines = area.value.split('\n');
  const end = lines.slice(0, line).join('\n').length;
  area.focus();
  area.setSelectionRange(end - (lines[line - 1]?.length ?? 0), end);
  area.scrollTop = (area.scrollHeight * line) / lines.length - area.clientHeight / 2;
}

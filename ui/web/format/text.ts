// Numbers, durations and names as people read them.

export function count(number: number): string {
  return number.toLocaleString('en-US');
}

/** `1 run`, `1,200 runs`. */
export function counted(number: number, noun: string, plural = `${noun}s`): string {
  return `${count(number)} ${number === 1 ? noun : plural}`;
}

/** `850 ms`, `4.2 s`, `3 min 20 s`, `2 h 5 min`, `3 d 4 h`. */
export function duration(ms: number): string {
  if (ms < 999.5) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 9950) return `${(ms / 1000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1000);
  const parts = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'min'],
    [seconds % 60, 's'],
  ] as const;
  const first = parts.findIndex(([amount]) => amount > 0);
  const shown = parts.slice(first, first + 2).filter(([amount]) => amount > 0);
  return shown.map((part) => part.join(' ')).join(' ');
}

/** `just now`, `5 min ago`, `in 2 h`. */
export function relativeTime(at: number, now: number): string {
  const distance = Math.abs(now - at);
  if (distance < 2000) return 'just now';
  const text =
    distance < 10_000 ? `${Math.floor(distance / 1000)} s` : duration(distance).split(' ', 2).join(' ');
  return at < now ? `${text} ago` : `in ${text}`;
}

export function bytes(size: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(Math.floor(Math.log2(Math.max(size, 1)) / 10), units.length - 1);
  return `${(size / 1024 ** power).toFixed(power && 1)} ${units[power]}`;
}

/** `$1.50`. Less than a dollar has up to four decimals. */
export function dollars(usd: number, isGuess?: boolean): string {
  const amount = usd.toLocaleString('en-US', {
    style: 'currency',
    currency: 'USD',
    maximumFractionDigits: usd < 1 ? 4 : 2,
  });
  return isGuess
    ? `${amount} (a guess: an answer broke off, or orc worker --model-prices lacks a price)`
    : amount;
}

/** Names the characters that have no shape or that reorder text, so that a reviewer sees them. */
export function visible(text: string): string {
  const code = (character: string) => character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0');
  return text.replace(/(?![\t\n])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) => `⟨U+${code(character)}⟩`);
}

/** `timed_out` and `timedOut` become `Timed out`. */
export function words(name: string): string {
  return capitalized(name.replace(/_|(?<=[a-z])(?=[A-Z])/g, ' ').toLowerCase());
}

/** Capitalizes the first word, unless it is a name such as `run_01` or `node-2`. */
export function capitalized(text: string): string {
  return text.replace(/^[a-z](?=[a-z]*( |$))/, (letter) => letter.toUpperCase());
}

/** One argument of a POSIX shell command. */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

// Web addresses in users' text. Only `http` and `https` become links.

/** Invisible characters end an address, because they could make it look like another one. */
const ADDRESS = /\bhttps?:\/\/[^\s<>"'`\p{C}]+/giu;
const ADDRESS_LENGTH_MAX = 2048;
const OPENING: Record<string, string> = { ')': '(', ']': '[', '}': '{' };

/** The target of a link, unless the address is not one of the web. A user name could pose as the host. */
export function webAddress(text: string): string | undefined {
  if (text.length > ADDRESS_LENGTH_MAX || !/^https?:\/\//i.test(text) || !URL.canParse(text))
    return undefined;
  const { href, username, password } = new URL(text);
  return username || password ? undefined : href;
}

/** Splits a text into addresses and the text between them. */
export function splitAtLinks(text: string): { text: string; href?: string }[] {
  const parts = [];
  let start = 0;
  for (const { 0: found, index } of text.matchAll(ADDRESS)) {
    const address = found.length > ADDRESS_LENGTH_MAX ? '' : withoutPunctuation(found);
    const href = webAddress(address);
    if (!href) continue;
    parts.push({ text: text.slice(start, index) }, { text: address, href });
    start = index + address.length;
  }
  return [...parts, { text: text.slice(start) }].filter((part) => part.text);
}

/** Removes the end of the sentence, and brackets that opened before the address. */
function withoutPunctuation(address: string): string {
  const depths: Record<string, number> = { '(': 0, '[': 0, '{': 0 };
  let end = 0;
  for (const [index, character] of address.split('').entries()) {
    const opening = OPENING[character];
    if (opening && !depths[opening]) break;
    if (opening) depths[opening] = (depths[opening] ?? 0) - 1;
    else if (character in depths) depths[character] = (depths[character] ?? 0) + 1;
    if (!'.,:;!?'.includes(character)) end = index + 1;
  }
  return address.slice(0, end);
}

import type { ComponentChildren } from 'preact';

/** A link that a user wrote. `href` must come from `webAddress` or `splitAtLinks`. */
export function WebLink({ href, children }: { href: string; children: ComponentChildren }) {
  return (
    <a class="link" href={href} title={href} target="_blank" rel="noopener noreferrer">
      {children}
    </a>
  );
}

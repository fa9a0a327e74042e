// A button that reveals several `Button`s. They stay in the page while hidden, so the palette finds them.

import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';

const EDGE_PX = 8;

export function Menu(props: { id: string; label: string; isPrimary?: boolean; children: ComponentChildren }) {
  const [isOpen, setOpen] = useState(false);
  const [button, items] = [useRef<HTMLButtonElement>(null), useRef<HTMLDivElement>(null)];
  const close = () => {
    setOpen(false);
    // A dialog returns the focus to the element that had it, which must be visible.
    button.current?.focus();
  };
  useLayoutEffect(() => {
    if (!isOpen) return;
    const [opener, list] = [button.current as HTMLElement, items.current as HTMLElement];
    const room = document.documentElement.clientWidth - EDGE_PX - opener.getBoundingClientRect().left;
    list.style.left = `${Math.min(0, room - list.offsetWidth)}px`;
    const choices = [...list.querySelectorAll('button')];
    choices.find((choice) => choice.ariaDisabled !== 'true')?.focus();

    const listening = new AbortController();
    const options = { capture: true, signal: listening.signal };
    const closeIfOutside = ({ target }: Event) =>
      opener.parentNode?.contains(target as Node) || setOpen(false);
    const onKey = (event: KeyboardEvent) => {
      const position = choices.indexOf(event.target as HTMLButtonElement);
      if (event.key === 'Escape') close();
      else if (event.key === 'ArrowDown') choices[(position + 1) % choices.length]?.focus();
      else if (event.key === 'ArrowUp') choices.at(Math.max(position, 0) - 1)?.focus();
      else return;
      event.preventDefault();
    };
    addEventListener('pointerdown', closeIfOutside, options);
    document.addEventListener('focusin', closeIfOutside, options);
    addEventListener('keydown', onKey, options);
    list.addEventListener('click', close, options);
    return () => listening.abort();
  }, [isOpen]);
  return (
    <div class="menu">
      <button
        ref={button}
        type="button"
        class={`button opener ${props.isPrimary ? 'primary' : ''}`}
        data-testid={props.id}
        aria-expanded={isOpen}
        onClick={() => setOpen(!isOpen)}
      >
        {props.label}
      </button>
      <div ref={items} class="menu-items" hidden={!isOpen}>
        {props.children}
      </div>
    </div>
  );
}

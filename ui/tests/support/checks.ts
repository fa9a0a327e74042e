// Checks that apply to every view.

import axe from 'axe-core';
import type { Page } from 'playwright-core';
import { expect } from 'vitest';

/** A text that runs a script or adds an element, unless a page treats it as text. */
export const MARKUP = '<script>alert(1)</script><img src=x onerror=alert(2) class=injected>';

/** Expects `MARKUP` to be visible as text, and to have created no element. */
export async function expectMarkupAsText(page: Page): Promise<void> {
  await page.getByText(MARKUP).filter({ visible: true }).first().waitFor();
  expect(await page.locator('body script, .injected').count()).toBe(0);
}

/**
 * Expects the page as it is now to pass all rules of axe in both themes, and to fit its window.
 * With `PICTURES=folder`, it also saves a picture in each theme.
 */
export async function expectAccessible(page: Page, name: string): Promise<void> {
  await expect.poll(() => page.locator('[aria-busy=true]').count()).toBe(0);
  // The content security policy forbids a script element, but not the browser's debugger.
  if (!(await page.evaluate('"axe" in window'))) await page.evaluate(axe.source);
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme });
    // The themes differ only in their colours, so the other rules run once.
    const rules = colorScheme === 'dark' ? 'runOnly: ["color-contrast", "link-in-text-block"]' : '';
    const { violations } = await page.evaluate<axe.AxeResults>(
      `axe.run({ preload: false, resultTypes: ["violations"], ${rules} })`,
    );
    const found = violations.flatMap(({ id, nodes }) =>
      nodes.map((node) => `${id}: ${node.html}\n${node.failureSummary}`),
    );
    // By now, the charts have been drawn again for this theme.
    if (process.env.PICTURES)
      await page.screenshot({ path: `${process.env.PICTURES}/${name}-${colorScheme}.png` });
    expect(found, `${name} in the ${colorScheme} theme`).toEqual([]);
  }
  const width = await page.evaluate(() => document.documentElement.scrollWidth);
  expect(width, `${name} is wider than its window`).toBeLessThanOrEqual(page.viewportSize()?.width ?? 0);
}

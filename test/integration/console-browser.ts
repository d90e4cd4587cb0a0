import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { chromium, type Browser, type Page } from 'playwright-core';
import type { TestContext } from 'vitest';
import { requiredProgram } from '../required-program.js';

/** For anything that a page waits for, on a busy machine. */
const waitMillisMax = 100_000;

/** Opens pages of the console in Chromium, and collects their errors. */
export class ConsoleBrowser {
  private browser: Browser | undefined;
  private page: Page | undefined;
  /** Errors of the last page. Refused changes are part of some tests. */
  errors: string[] = [];

  /** Closes the page before it. */
  async open(context: TestContext): Promise<Page> {
    const executablePath = await requiredProgram(context, 'chromium');
    // Its sandbox does not work for root.
    const options = { executablePath, chromiumSandbox: false, args: ['--disable-gpu'] };
    this.browser ??= await chromium.launch(options);
    await this.page?.close();
    const page = await this.browser.newPage({ reducedMotion: 'reduce' });
    this.page = page;
    const errors: string[] = [];
    this.errors = errors;
    page.setDefaultTimeout(waitMillisMax);
    page.on('pageerror', (error) => errors.push(String(error)));
    page.on('console', (message) => {
      if (message.type() === 'error' && !message.text().includes('409')) errors.push(message.text());
    });
    return page;
  }

  async close(): Promise<void> {
    await this.browser?.close();
  }
}

/** What a phone would have to scroll sideways for. */
export function tooWide(page: Page): Promise<readonly string[]> {
  return page
    .locator('body *:visible')
    .evaluateAll((elements) =>
      elements.filter((one) => one.getBoundingClientRect().right > 391).map((one) => one.outerHTML),
    );
}

/** The visible controls that Tab does not reach. */
export async function notReachedByTab(page: Page): Promise<readonly string[]> {
  const controls = page.locator(':is(a, button, input, select, summary):visible:not(:disabled)');
  const focused = page.locator(':focus');
  // Also areas that scroll take the focus, and the browser does after the last control.
  const presses = (await controls.count()) + (await page.locator('.scrolls').count()) + 1;
  for (let left = presses; left > 0; left -= 1) {
    await page.keyboard.press('Tab');
    await focused.evaluateAll((all) => all.forEach((one) => one.setAttribute('data-reached', '')));
  }
  return controls.evaluateAll((all) =>
    all.filter((one) => !one.hasAttribute('data-reached')).map((one) => one.outerHTML),
  );
}

/** Violations of the rules for accessible pages, in light and dark. */
export async function violations(page: Page): Promise<readonly string[]> {
  const axe = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
  const found: string[] = [];
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme });
    await page.evaluate(axe);
    const results = (await page.evaluate('axe.run()')) as {
      readonly violations: readonly {
        readonly id: string;
        readonly nodes: readonly { readonly html: string }[];
      }[];
    };
    found.push(
      ...results.violations.flatMap(({ id, nodes }) =>
        nodes.map(({ html }) => `${colorScheme} ${id}: ${html}`),
      ),
    );
  }
  return found;
}

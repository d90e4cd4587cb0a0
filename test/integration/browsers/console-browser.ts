import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { setTimeout } from 'node:timers/promises';
import { chromium, type Browser, type Locator, type Page } from 'playwright-core';
import type { TestContext } from 'vitest';
import { requiredProgram } from '../../required-program.js';
import { sized } from '../../scenario-size.js';

/** For anything that a tab waits for, on a busy machine. */
const waitMillisMax = 100_000;

/**
 * The screens pause between the steps of a situation, and between two questions to a region. The full size
 * has their own pace.
 */
const pauseMillisMax = sized({ short: 300, full: Infinity });
const shortenPauses = `{
  const set = setTimeout;
  window.setTimeout = (work, millis, ...rest) => set(work, Math.min(millis ?? 0, ${pauseMillisMax}), ...rest);
}`;

/** Skips the test if Chromium is not installed. */
export async function launchChromium(context: TestContext): Promise<Browser> {
  const executablePath = await requiredProgram(context, 'chromium');
  // Its sandbox does not work for root.
  return chromium.launch({ executablePath, chromiumSandbox: false, args: ['--disable-gpu'] });
}

/** Opens screens of the console in Chromium, and collects their errors. */
export class ConsoleBrowser {
  private browser: Browser | undefined;
  /** Errors of the last tab. Rejected changes are part of some tests. */
  errors: string[] = [];

  /** The tab is closed at the end of the test. */
  async open(context: TestContext): Promise<Page> {
    this.browser ??= await launchChromium(context);
    const page = await this.browser.newPage({ reducedMotion: 'reduce' });
    context.onTestFinished(() => page.close());
    await page.addInitScript(shortenPauses);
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

const latencyMillis = 300;

/** Delays each request of the tab. Chromium's own emulation would override Playwright's offline mode. */
export async function addLatency(page: Page): Promise<void> {
  await page.route('**/*', async (route) => {
    await setTimeout(latencyMillis);
    await route.fallback();
  });
}

/** The pace of a person's keys. */
export const typing = { delay: 80 };

/** The time between the clicks of a person's double click. */
export const betweenClicksMillis = 150;

/** Clicks twice at the same point of the window, whatever lies there after the first click. */
export async function doubleClick(control: Locator): Promise<void> {
  await control.hover();
  const { mouse } = control.page();
  await mouse.down();
  await mouse.up();
  await control.page().waitForTimeout(betweenClicksMillis);
  await mouse.down({ clickCount: 2 });
  await mouse.up({ clickCount: 2 });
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

const axe = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
const colourRules = ['color-contrast', 'link-in-text-block'];

interface Violation {
  readonly id: string;
  readonly nodes: readonly { readonly html: string }[];
}

/** Violations of the rules for accessible pages, in light and dark. */
export async function violations(page: Page, frame = page.mainFrame()): Promise<readonly string[]> {
  if (await frame.evaluate('window.axe === undefined')) await frame.evaluate(axe);
  const found: string[] = [];
  // The dark theme differs only in its colours.
  for (const [colorScheme, runOnly] of [['light'], ['dark', colourRules]] as const) {
    await page.emulateMedia({ colorScheme });
    // It takes longer to describe and to transfer the elements that pass than to check them.
    const options = JSON.stringify({ runOnly, resultTypes: ['violations'], iframes: false });
    const broken = await frame.evaluate<readonly Violation[]>(
      `axe.run(${options}).then((all) => all.violations)`,
    );
    found.push(
      ...broken.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${colorScheme} ${id}: ${html}`)),
    );
  }
  return found;
}

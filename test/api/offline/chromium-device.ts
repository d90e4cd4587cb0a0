import type { Browser, BrowserContext, Page } from 'playwright-core';
import { afterAll, afterEach, beforeEach, expect } from 'vitest';
import { launchChromium } from '../../integration/browsers/console-browser.js';
import type { FieldService } from './field-service.js';

/** A new profile of Chromium for each test of a file. */
export class ChromiumDevice {
  private browser: Browser | undefined;
  private context: BrowserContext | undefined;

  constructor(private readonly service: FieldService) {
    const errors: string[] = [];
    beforeEach(async (test) => {
      this.browser ??= await launchChromium(test);
      this.context = await this.browser.newContext();
      this.context.on('weberror', (error) => errors.push(String(error.error())));
      await this.context.addCookies([{ name: 'user', value: 'ada', url: service.url }]);
    });
    afterEach(async () => {
      await this.context?.close();
      expect(errors.splice(0)).toEqual([]);
    });
    afterAll(() => this.browser?.close());
  }

  /** @param before JavaScript that runs before that of the page */
  async open({ hasFile = false, before = '' } = {}): Promise<Page> {
    const page = await this.context!.newPage();
    await page.addInitScript(before);
    await page.goto(`${this.service.url}/${hasFile ? '?file' : ''}`);
    return page;
  }

  async reconnect(): Promise<void> {
    this.service.setNetwork('online');
    for (const page of this.context!.pages()) await page.evaluate(`dispatchEvent(new Event('online'))`);
  }
}

import type { Frame } from 'playwright-core';
import { expect } from 'vitest';
import { violations } from '../../integration/browsers/console-browser.js';

/** The board of one user. */
export class Screen {
  constructor(readonly frame: Frame) {}

  button = (name: string | RegExp) => this.frame.getByRole('button', { name, exact: true });
  field = (name: string) => this.frame.getByLabel(name);
  column = (name: string) => this.frame.getByRole('region', { name, exact: true });
  titlesIn = (column: string) => this.column(column).getByRole('button').allTextContents();
  says = (state: string) =>
    this.frame
      .getByRole('status')
      .filter({ hasText: new RegExp(`^${state}$`) })
      .waitFor();
  /** The card with this title, in a column or among the deleted cards. */
  card = (title: string) => this.frame.getByRole('listitem').filter({ hasText: title });
  description = () => this.field('Description').locator('.cm-line').allTextContents();
  content = () => this.frame.getByRole('main').ariaSnapshot();

  get page() {
    return this.frame.page();
  }

  async goOffline(): Promise<void> {
    await this.says('Saved');
    await this.page.context().setOffline(true);
    await this.says('Offline');
  }

  goOnline = () => this.page.context().setOffline(false);

  async type(at: 'Home' | 'End', text: string): Promise<void> {
    await this.field('Description').press(`Control+${at}`);
    await this.field('Description').pressSequentially(text);
  }

  /** @returns false if the service rejects */
  async addCard(column: string, title: string): Promise<boolean> {
    const input = this.column(column).getByLabel('Add a card');
    await input.fill(title);
    await input.press('Enter');
    await this.button(title).or(this.button('OK')).waitFor();
    return this.button(title).isVisible();
  }

  async dismiss(reason: string): Promise<void> {
    await this.button('OK').waitFor();
    expect(await this.frame.getByRole('alert').textContent()).toContain(reason);
    await this.expectAccessible();
    await this.button('OK').click();
    await this.button('OK').waitFor({ state: 'detached' });
  }

  async expectAccessible(): Promise<void> {
    expect(await violations(this.frame.page(), this.frame)).toEqual([]);
  }
}

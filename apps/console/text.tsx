import type { ComponentChildren } from 'preact';
import { shorten } from './format.js';
import { emojiOrInvisible, showsJson } from './format-value.js';

/** Matches an emoji, an invisible character, a space that a reader cannot count, or a letter with marks. */
const hardToSee = new RegExp(
  String.raw`${emojiOrInvisible.source}|(?<=^| ) | (?=$| )|[\p{L}\p{N}]\p{M}+`,
  emojiOrInvisible.flags,
);

const signs: Readonly<Record<string, string>> = { ' ': '·', '\n': '↵', '\t': '⇥' };

const codeOf = (character: string): string =>
  `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')}`;

interface TextProps {
  readonly text: string;
  /** True if quotes around the whole text are those of `formatValue`, and are not stored. */
  readonly isValue?: boolean | undefined;
}

/**
 * Data of users, with its stored characters. The style adds a sign to each invisible character, and the
 * quotes of a value. A browser copies neither.
 */
export function Text({ text, isValue }: TextProps) {
  const isQuoted = isValue && !showsJson.value && /^".*"$/s.test(text);
  return isQuoted ? <q>{marked(text.slice(1, -1))}</q> : <>{marked(text)}</>;
}

function marked(text: string): ComponentChildren[] {
  const parts: ComponentChildren[] = [];
  let end = 0;
  for (const { 0: found, 1: emoji, index } of text.matchAll(hardToSee)) {
    const characters = Array.from(found);
    // A letter and its combining accent look like the single character for both.
    if (emoji !== undefined || (characters.length > 1 && found === found.normalize())) continue;
    const sign = signs[found] ?? codeOf(characters.at(-1) ?? '');
    parts.push(
      text.slice(end, index),
      <span class="sign" data-sign={sign}>
        {found}
      </span>,
    );
    end = index + found.length;
  }
  return [...parts, text.slice(end)];
}

/** A string from a client, of any length. A long one shows its beginning, and opens on request. */
export function LongText({ text, isValue }: TextProps) {
  const beginning = shorten(text);
  if (beginning === text)
    return (
      <span class="text">
        <Text text={text} isValue={isValue} />
      </span>
    );
  return (
    <details class="text">
      <summary>
        <Text text={beginning} />
      </summary>
      <Text text={text} isValue={isValue} />
    </details>
  );
}

/** Chromium would turn each no-break space of a selection into a space. */
export function copyExactly(): void {
  addEventListener('copy', (event) => {
    const selection = getSelection();
    const text = selection?.toString() ?? '';
    if (!text.includes('\u00a0')) return;
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  });
}

import { shorten } from './format.js';

/** A string from a client, of any length. A long one shows its beginning, and opens on request. */
export function LongText({ text }: { readonly text: string }) {
  const beginning = shorten(text);
  if (beginning === text) return <span class="text">{text}</span>;
  return (
    <details class="text">
      <summary>{beginning}</summary>
      {text}
    </details>
  );
}

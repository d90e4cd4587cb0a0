import { useRef } from 'preact/hooks';
import { areKeysOn, switchKeys, useKeys } from './keys.js';

const keys = [
  ['/', 'Search, in Entities'],
  ['J', 'Next conflict'],
  ['K', 'Previous conflict'],
  ['1 2 …', 'Keep the first value, the second…'],
  ['?', 'This help'],
] as const;

/** A button that shows which keys do something. */
export function KeysDialog() {
  const dialog = useRef<HTMLDialogElement>(null);
  const open = (): void => dialog.current?.showModal();
  useKeys({ '?': open });
  return (
    <>
      <button type="button" class="as-link keys" aria-keyshortcuts="?" onClick={open}>
        Keys
      </button>
      <dialog ref={dialog} aria-labelledby="keys">
        <h2 id="keys">Keys</h2>
        <dl>
          {keys.map(([key, meaning]) => (
            <div key={key}>
              <dt>
                <kbd>{key}</kbd>
              </dt>
              <dd>{meaning}</dd>
            </div>
          ))}
        </dl>
        <label>
          <input
            type="checkbox"
            checked={areKeysOn.value}
            onChange={({ currentTarget }) => switchKeys(currentTarget.checked)}
          />{' '}
          Single-key shortcuts
        </label>
        <form method="dialog">
          <button type="submit">Close</button>
        </form>
      </dialog>
    </>
  );
}

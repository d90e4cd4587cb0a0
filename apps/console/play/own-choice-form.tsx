import type { EntityTypeDescription } from '@atoll/api/types.js';
import { defaultChoice, playableFields, type OwnChoice } from './own-entity.js';

interface OwnChoiceFormProps {
  readonly type: EntityTypeDescription;
  readonly regions: readonly string[];
  readonly choice: OwnChoice;
  readonly onChoose: (choice: OwnChoice) => void;
}

/** The field that the regions change, and the string that each region writes. */
export function OwnChoiceForm({ type, regions, choice: { field, texts }, onChoose }: OwnChoiceFormProps) {
  return (
    <div class="own-choice">
      <label>
        Field
        <select
          value={field}
          onChange={({ currentTarget }) => onChoose(defaultChoice(type, currentTarget.value))}
        >
          {playableFields(type).map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      {texts.slice(0, regions.length).map((text, index) => (
        <label key={regions[index]}>
          Value in {regions[index]}
          <input
            value={text}
            onInput={({ currentTarget }) =>
              onChoose({ field, texts: texts.with(index, currentTarget.value) })
            }
          />
        </label>
      ))}
    </div>
  );
}

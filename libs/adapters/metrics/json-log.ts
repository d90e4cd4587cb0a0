/** `audit` lines record actions of operators. They are written at every configured level. */
type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'audit';

export type Log = (level: LogLevel, message: string, details?: Readonly<Record<string, unknown>>) => void;

export interface JsonLogConfig {
  readonly level: Exclude<LogLevel, 'audit'>;
  /** Properties of every line, such as region and process. */
  readonly common: Readonly<Record<string, unknown>>;
  readonly write: (line: string) => void;
  readonly now: () => Date;
}

const order: Readonly<Record<LogLevel, number>> = { debug: 0, info: 1, warn: 2, error: 3, audit: 4 };

/** Writes one JSON object per line: `time`, `level`, `message`, the common properties and the details. */
export function createJsonLog({ level: lowest, common, write, now }: JsonLogConfig): Log {
  return (level, message, details = {}) => {
    if (order[level] < order[lowest]) return;
    const line = { time: now().toISOString(), level, message, ...common, ...details };
    write(`${JSON.stringify(line, toJsonValue)}\n`);
  };
}

/** Converts values that `JSON.stringify` would drop or reject. */
function toJsonValue(_key: string, value: unknown): unknown {
  if (value instanceof Map) return Object.fromEntries(value);
  if (value instanceof Set) return [...value];
  if (typeof value === 'bigint') return value.toString();
  if (value instanceof Error) {
    const { name, message, stack, cause } = value;
    const parts = value instanceof AggregateError ? { errors: value.errors as unknown } : {};
    return { name, message, ...('code' in value ? { code: value.code } : {}), stack, cause, ...parts };
  }
  return value;
}

const monthAndDay =
  '(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31';
const multipleOfFour = '(?:0[48]|[2468][048]|[13579][26])';
const hours = '(?:[01][0-9]|2[0-3])';
const sixty = '[0-5][0-9]';

/** A day that exists. JavaScript and Postgres read these patterns alike. */
export const dayPattern = `(?:[0-9]{4}-(?:${monthAndDay})|(?:[0-9]{2}${multipleOfFour}|${multipleOfFour}00|0000)-02-29)`;

/** The pattern of a time zone. Before time zones were introduced, offsets had seconds: `+00:19:32`. */
const zone = `(?:[Zz]|[+-]${hours}(?::?${sixty}(?::${sixty})?)?)`;

const timeOfDay = `${hours}:${sixty}(?::${sixty}(?:[.][0-9]+)?)?`;

/** A time with a zone, as RFC 3339 or Postgres write it. Seconds are optional. */
export const instantPattern = `^${dayPattern}[Tt ]${timeOfDay}${zone}$`;
export const optionalZonePattern = `^${dayPattern}[Tt ]${timeOfDay}${zone}?$`;
export const timeOfDayPattern = `^${timeOfDay}$`;

const instant = new RegExp(instantPattern);
const parts = /^(.{10}).(.{5})(?::(\d\d)\.?(\d*))?(?:([+-])(\d\d):?(\d\d)?:?(\d\d)?)?/;

/**
 * Converts an instant to the form of `toISOString()`. Digits after the milliseconds are dropped. An offset
 * can lead to the years `-000001` and `+010000`.
 *
 * @returns `undefined` if the string is no time, has no zone, or does not exist
 */
export function toIsoTime(text: string): string | undefined {
  if (!instant.test(text)) return undefined;
  const [, day, time, seconds = '00', fraction = '', sign, ...offset] = parts.exec(text) ?? [];
  // eslint-disable-next-line no-restricted-globals -- it reads no clock
  const localMillis = Date.parse(`${day}T${time}:${seconds}.${fraction.padEnd(3, '0').slice(0, 3)}Z`);
  const offsetMillis = offset.reduce((sum, digits = '0') => sum * 60 + Number(digits), 0) * 1000;
  // eslint-disable-next-line no-restricted-globals -- it reads no clock
  return new Date(localMillis + (sign === '-' ? offsetMillis : -offsetMillis)).toISOString();
}

/**
 * Converts a time without a zone, like `toIsoTime`. With a day, it is read as UTC. A time of day gets the
 * form `09:00:00.000`.
 */
export function zonelessToIsoTime(text: string): string | undefined {
  return toIsoTime(`${text}Z`) ?? toIsoTime(`1970-01-01T${text}Z`)?.slice(11, -1);
}

/** The digits of a time after its milliseconds, without zeros at their end; `undefined` if it has none. */
export function finerDigitsOf(time: string): string | undefined {
  const digits = /[.]\d{3}(\d+)/.exec(time)?.[1];
  return digits?.slice(0, [...digits].findLastIndex((digit) => digit !== '0') + 1);
}

/** An instant without the `[Europe/Berlin]` that `Temporal` adds. Any other string stays as it is. */
export function withoutZoneName(text: string): string {
  const time = text.endsWith(']') ? text.slice(0, text.indexOf('[')) : '';
  return instant.test(time) ? time : text;
}

import { dirname, resolve } from 'node:path';
import { parse, YAMLParseError } from 'yaml';
import { isUrl } from './access-settings.js';
import { readText } from './cluster-security.js';
import { settingDefinitions, SettingsError, type ParsedSettings, type SettingName } from './settings.js';

export type Environment = Readonly<Record<string, string | undefined>>;
export type Definition = (typeof settingDefinitions)[SettingName];
export const definitions = Object.entries(settingDefinitions) as [SettingName, Definition][];

/** A value that is not validated yet. All its scalars are strings. */
export interface FoundSetting {
  readonly value: unknown;
  /** Its source, for error messages. */
  readonly from: string;
  /**
   * The folder of the settings file, if the value comes from there. Relative paths in the value start in it.
   */
  readonly folder?: string;
}
export type FoundSettings = Readonly<Partial<Record<SettingName, FoundSetting>>>;

/**
 * Finds each setting: in its environment variable, or else in the settings file. In both places, a secret can
 * be the name of a file.
 *
 * @throws SettingsError
 */
export async function findSettings(environment: Environment, file?: string): Promise<FoundSettings> {
  const inFile = file === undefined ? {} : await readSettingsFile(file);
  const found: Partial<Record<SettingName, FoundSetting | undefined>> = {};
  for (const [name, definition] of definitions) {
    found[name] =
      (await findInEnvironment(environment, definition)) ??
      (file === undefined ? undefined : await findInFile(inFile, file, name));
  }
  return found as FoundSettings;
}

async function findInEnvironment(
  environment: Environment,
  definition: Definition,
): Promise<FoundSetting | undefined> {
  const { env } = definition;
  const text = nonEmpty(environment[env]);
  if (text !== undefined) return { value: valueOf(text, definition, env), from: env };
  const path = 'secret' in definition ? nonEmpty(environment[`${env}_FILE`]) : undefined;
  return path === undefined ? undefined : readSecret(path, definition, `${env}_FILE`);
}

async function findInFile(
  values: Readonly<Record<string, unknown>>,
  file: string,
  name: SettingName,
): Promise<FoundSetting | undefined> {
  const folder = dirname(resolve(file));
  const [value, path] = [values[name], values[`${name}File`]];
  if (path === undefined)
    return value === undefined ? undefined : { value, from: `${name} (in ${file})`, folder };
  const from = `${name}File (in ${file})`;
  if (value !== undefined) throw new SettingsError(`${from}: ${name} is set too; remove one of them`);
  if (typeof path !== 'string' || path === '') throw new SettingsError(`${from}: must be the path of a file`);
  return { ...(await readSecret(resolve(folder, path), settingDefinitions[name], from)), folder };
}

async function readSecret(path: string, definition: Definition, from: string): Promise<FoundSetting> {
  const text = (await readText(path, from)).trim();
  if (text === '') throw new SettingsError(`${from}: ${path} is empty; for example ${definition.example}`);
  return { value: valueOf(text, definition, path), from: path };
}

async function readSettingsFile(file: string): Promise<Readonly<Record<string, unknown>>> {
  const content = parseYaml(await readText(file, 'the settings file'), file);
  if (typeof content !== 'object' || content === null || Array.isArray(content))
    throw new SettingsError(`${file} must contain an object; for example "region: us"`);
  const known = definitions.flatMap(([name, one]) => ('secret' in one ? [name, `${name}File`] : [name]));
  const unknown = Object.keys(content).find((name) => !known.includes(name));
  if (unknown === undefined) return { ...content };
  throw new SettingsError(
    'endpoints' in content
      ? `${file} is the settings file of an operator; pass the settings file of a region instead`
      : `${unknown} (in ${file}): unknown setting; the settings are ${known.join(', ')}`,
  );
}

function valueOf(text: string, definition: Definition, from: string): unknown {
  return 'yaml' in definition ? parseYaml(text, from) : text;
}

/**
 * Scalars stay strings, so that a region `007` or a password `1e3` is kept. The parser's messages would show
 * secrets.
 */
function parseYaml(text: string, from: string): unknown {
  try {
    return parse(text, { schema: 'failsafe', logLevel: 'error' });
  } catch (error) {
    const line = error instanceof YAMLParseError ? error.linePos?.[0].line : undefined;
    throw new SettingsError(
      `${from}: is not valid YAML or JSON${line === undefined ? '' : ` in line ${line}`}`,
    );
  }
}

export function nonEmpty(text: string | undefined): string | undefined {
  return text === undefined || text.trim() === '' ? undefined : text.trim();
}

/** Makes the paths of a settings file absolute, so that it works from every working directory. */
export function resolvePaths(settings: ParsedSettings, found: FoundSettings): ParsedSettings {
  const pathIn = (name: SettingName, path: string): string => {
    const folder = found[name]?.folder;
    return folder === undefined ? path : resolve(folder, path);
  };
  const pathsIn = <Files extends object>(name: SettingName, files: Files): Files =>
    Object.fromEntries(
      Object.entries(files).map(([field, value]) => [
        field,
        pathFields.includes(field) && !isUrl(String(value)) ? pathIn(name, String(value)) : value,
      ]),
    ) as Files;
  const pathsInEach = <Files extends object>(name: SettingName, map: ReadonlyMap<string, Files>) =>
    new Map([...map].map(([region, files]) => [region, pathsIn(name, files)]));
  return {
    ...settings,
    config: pathIn('config', settings.config),
    tls: settings.tls && pathsIn('tls', settings.tls),
    kafkaTls: pathsInEach('kafkaTls', settings.kafkaTls),
    kafkaSasl: pathsInEach('kafkaSasl', settings.kafkaSasl),
    issuers: pathsInEach('issuers', settings.issuers),
    postgresUrl: settings.postgresUrl.replace(/(?<=[?&]ssl(?:rootcert|cert|key)=)(?!\/|%2F)(?=[^&])/gi, () =>
      found.postgresUrl?.folder === undefined ? '' : encodeURIComponent(`${found.postgresUrl.folder}/`),
    ),
  };
}

const pathFields: readonly string[] = ['ca', 'cert', 'key', 'keys', 'passwordFile', 'tokenFile'];

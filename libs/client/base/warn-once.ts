/** Maximum number of warnings that one process gives. */
const warningsMax = 1_000;
/** Enough for the frames of the client and of OpenTelemetry, which come before that of the application. */
const framesMax = 40;

const warned = new Set<string>();

/** Emits a process warning that names the calling line of the application, once for each such line. */
export function warnOncePerCallSite(code: string, message: string): void {
  if (warned.size === warningsMax) return;
  const site = findCallSite();
  // An application that is bundled with the client has no file of its own.
  const key = `${code} ${site ?? message}`;
  if (warned.has(key)) return;
  warned.add(key);
  process.emitWarning(message, { type: 'AtollWarning', code, ...(site && { detail: `    at ${site}` }) });
}

/**
 * `file:line:column` of the innermost frame that belongs neither to the client, nor to Node or a dependency.
 */
function findCallSite(): string | undefined {
  const { stackTraceLimit } = Error;
  // `Reflect.set` does not throw if `Error` is frozen.
  Reflect.set(Error, 'stackTraceLimit', framesMax);
  const { stack } = new Error('call site');
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  const frames = String(stack).matchAll(/^\s+at (?:async )?(?:.*? \()?(.+:\d+:\d+)\)?$/gm);
  const [own = '', ...callers] = [...frames].map(([, site = '']) => site);
  // This code lies in `base`. The CommonJS build moves it to the top directory of the client, or to `chunks`.
  const directory = own.replace(/((base|chunks)[\\/])?[^\\/]*$/, '');
  return callers.find((site) => !site.startsWith(directory) && !/^node:|[\\/]node_modules[\\/]/.test(site));
}

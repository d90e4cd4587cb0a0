import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import { errorCatalogue } from './error-catalogue.js';

const intro = `# Errors

Over HTTP, an error is an RFC 9457 problem (\`application/problem+json\`) with these properties:

- \`code\`: one of the codes below. Use it in your program's decisions.
- \`detail\`: a description for humans.
- \`retryable\`: whether the same request can succeed later. Wait for the seconds in \`Retry-After\`, and [retry a write with the same mutation id](api.md#retries).
- \`errors\`: the invalid values, each with a JSON pointer into the body as \`path\`.
- \`requestId\`, \`region\`: to find the request in the log.

After \`deadline_exceeded\`, \`unavailable\` and \`internal\`, it is unknown whether a write took effect. After \`acks_incomplete\`, it did take effect. **Every other error means that this attempt wrote nothing**, although an earlier attempt may have. A batch has an outcome for each change.

Over gRPC, the trailers \`atoll-error-code\`, \`atoll-retryable\` and \`retry-after\` have the essentials. The other properties are in the \`ErrorInfo\` and \`BadRequest\` of the \`google.rpc.Status\`, up to a limit of 8 KiB. Treat an error without a code as \`unavailable\`: it comes from the gRPC library.

<!-- Generated from libs/api/error-catalogue.ts. \`vitest -u\` updates it. -->
`;

/** Content of docs/reference/errors.md. */
export function renderErrorsReference(): string {
  const sections = (Object.keys(errorCatalogue) as ErrorCode[]).map(renderEntry);
  return `${intro}\n${sections.join('\n')}`;
}

function renderEntry(code: ErrorCode): string {
  const { httpStatus, grpcStatus, title, meaning, whatToDo, properties } = errorCatalogue[code];
  const { retryable } = new OperatingError(code, title);
  const unexplained = (properties ?? []).filter((name) => !`${meaning}${whatToDo}`.includes(`\`${name}\``));
  const further = unexplained.length > 0 ? ` Further properties: \`${unexplained.join('`, `')}\`.` : '';
  return [
    `## ${code}`,
    '',
    `HTTP ${httpStatus}, ${grpcStatus}${retryable ? ', **retryable**' : ''}. ${meaning}${further}`,
    '',
    whatToDo,
    '',
  ].join('\n');
}

import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import { errorCatalogue } from './error-catalogue.js';

const intro = `# Errors

Every error is an RFC 9457 problem (\`application/problem+json\`) over HTTP. Over gRPC it is a rich status: \`google.rpc.Status\` in
\`grpc-status-details-bin\`, with \`ErrorInfo\` (the code as \`reason\`; the other properties as metadata) and
\`BadRequest\` (the field errors). In the metadata, a string is itself, and any other value is JSON text. A failed change of a
\`Batch\` has its further properties in that form in \`error.properties\`. The trailing metadata \`atoll-error-code\` and \`atoll-retryable\` repeat the
two properties that a program decides by, for clients that do not decode the rich status.

- \`code\`: one of the codes below. Programs decide by it.
- \`detail\`: what happened this time, as human-readable text.
- \`retryable\`: true if the same request can succeed later. Retry a write with the same mutation id.
- \`requestId\`, \`region\`: for support.
- \`errors\`: \`[{ path, code, detail }]\`, one per wrong value; \`path\` is a JSON pointer into the body.

A retryable error gives the minimum pause in seconds: \`Retry-After\` over HTTP, \`retry-after\` in the trailing metadata over gRPC.

After \`overloaded\`, a batch has failed as a whole, or its outcomes show the rejected changes. If one client uses more than
[its share](settings.md#memory), \`detail\` has the \`name\` of its access token.

A gRPC status fits the 8 KiB of trailers that clients accept by default. Its message ends after 1,000 bytes of percent-encoding. Properties
and field errors share 3,500 bytes: later field errors and the longest properties are left out, and \`omitted\` lists the names of these
properties. A session token is always in the initial metadata \`atoll-session\`. For tokens above 7 KB, raise the client's limit for metadata.

A gRPC call with a deadline gets its error shortly before the deadline. An error without a code comes from the gRPC library, for example
after a broken connection. Treat it as \`unavailable\`.

No request is ever executed in part. Only after \`deadline_exceeded\`, \`unavailable\` and \`internal\` is it unknown
whether a write took effect; a retry with the same mutation id gives the result. After \`acks_incomplete\` the write has taken effect.

Each code below has its HTTP and gRPC status, its meaning, and what to do. Only the marked ones are retryable.

This reference is generated from \`libs/api/error-catalogue.ts\`; \`vitest -u\` updates it.
`;

/** Content of docs/reference/errors.md. */
export function renderErrorsReference(): string {
  const sections = (Object.keys(errorCatalogue) as ErrorCode[]).map(renderEntry);
  return `${intro}\n${sections.join('\n')}`;
}

function renderEntry(code: ErrorCode): string {
  const { httpStatus, grpcStatus, title, meaning, whatToDo, properties } = errorCatalogue[code];
  const { retryable } = new OperatingError(code, title);
  const further = properties ? ` Further properties: \`${properties.join('`, `')}\`.` : '';
  return [
    `## ${code}`,
    '',
    `HTTP ${httpStatus}, ${grpcStatus}${retryable ? ', **retryable**' : ''}. ${meaning}${further}`,
    '',
    whatToDo,
    '',
  ].join('\n');
}

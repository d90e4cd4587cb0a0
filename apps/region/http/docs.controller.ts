import { createReadStream } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { Controller, Get, Res } from '@nestjs/common';
import { ProcessHost } from '../config/settings.module.js';
import type { OpenApiDocument } from './openapi/document.js';
import { describeApi } from './openapi/openapi.js';
import type { ApiReply } from './pipeline/request.js';
import { HasRules } from './pipeline/route-rules.js';

const html = `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <title>Atoll API</title>
    <link rel="icon" href="data:,">
    <script type="module" src="/docs/viewer.js"></script>
  </head>
  <body>
    <rapi-doc
      spec-url="/openapi.json"
      color-scheme="system"
      show-header="false"
      allow-server-selection="false"
      sort-endpoints-by="none"
    ></rapi-doc>
  </body>
</html>
`;

/** The browser loads nothing from other servers. The viewer sets styles in its elements. */
const contentSecurityPolicy =
  "default-src 'none'; script-src 'self'; connect-src 'self'; style-src 'unsafe-inline'; img-src data:; font-src data:";

/** The OpenAPI description, and a web page that shows it. */
@Controller()
export class DocsController {
  private document: OpenApiDocument | undefined;

  constructor(private readonly host: ProcessHost) {}

  @Get('openapi.json')
  @HasRules({ role: 'none', permission: 'none' })
  description(@Res() reply: ApiReply): void {
    this.document ??= describeApi(this.host.version);
    void reply.type('application/json').send(JSON.stringify(this.document));
  }

  @Get('docs')
  @HasRules({ role: 'none', permission: 'none' })
  docs(@Res() reply: ApiReply): void {
    void reply
      .type('text/html; charset=utf-8')
      .header('content-security-policy', contentSecurityPolicy)
      .send(html);
  }

  /** One file without dependencies, from the installed package. */
  @Get('docs/viewer.js')
  @HasRules({ role: 'none', permission: 'none' })
  viewer(@Res() reply: ApiReply): void {
    const file = fileURLToPath(import.meta.resolve('rapidoc'));
    void reply.type('text/javascript; charset=utf-8').send(createReadStream(file));
  }
}

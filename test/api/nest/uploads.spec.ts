import 'reflect-metadata';
import { randomInt, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import multipart, { type FastifyMultipartAttachFieldsToBodyOptions } from '@fastify/multipart';
import {
  Body,
  Controller,
  Post,
  Req,
  UseGuards,
  UseInterceptors,
  type INestApplication,
  type NestInterceptor,
  type Type,
} from '@nestjs/common';
import {
  AnyFilesInterceptor,
  FileFieldsInterceptor,
  FileInterceptor,
  FilesInterceptor,
  type NestExpressApplication,
} from '@nestjs/platform-express';
import * as platformFastify from '@nestjs/platform-fastify';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { afterAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { AtollModule, AtollSessions } from '@atoll/nestjs';
import { like, type LiveSchema } from '../live/live-schema.js';
import { likeRegions } from './like-regions.js';
import { platforms, serve } from './serve.js';

const { options, writersOf } = likeRegions();
const dest = mkdtempSync(join(tmpdir(), 'atoll-uploads-'));
afterAll(() => rmSync(dest, { recursive: true }));

let sessions: AtollSessions<LiveSchema>;
let id: string;
beforeEach(() => void (id = randomUUID()));

const write = async (request: object) => (await sessions.resolve(request)).item.change(id, like);
const outcomeOf = (work: () => unknown) => (async () => work())().then(() => 'ok', String);
const namesDigest = expect.stringContaining('setBodyDigest(request, digest)');
const stamp = { transform: (body: object = {}) => Object.assign(body, { stamp: randomUUID() }) };

interface Service {
  readonly prepare?: (app: INestApplication) => unknown;
  readonly interceptor?: Type<NestInterceptor>;
  readonly guard?: (request: object) => Promise<unknown>;
  /** Runs in the handler, before its write. */
  readonly read?: (request: FastifyRequest) => unknown;
}

/** Returns a function that sends bodies with one key, and returns the outcome of each write. */
async function start(platform: (typeof platforms)[number], { prepare, interceptor, guard, read }: Service) {
  @Controller()
  class Uploads {
    @Post()
    @UseGuards({ canActivate: async (context) => (await guard?.(context.switchToHttp().getRequest()), true) })
    @UseInterceptors(...(interceptor ? [interceptor] : []))
    upload(@Req() request: FastifyRequest, @Body(stamp) _: object) {
      return outcomeOf(async () => {
        await read?.(request);
        await write(request);
      });
    }
  }
  const imports = [AtollModule.forRoot({ ...options, user: () => 'ada' })];
  const { app, base } = await serve(platform, { imports, controllers: [Uploads] }, prepare);
  onTestFinished(() => app.close());
  sessions = app.get(AtollSessions);
  return async (bodies: readonly (FormData | Blob | ReadableStream)[], key: string | null = id) => {
    const outcomes: string[] = [];
    for (const body of bodies) {
      const headers = {
        ...(key && { 'idempotency-key': key }),
        ...(body instanceof ReadableStream && { 'content-type': 'image/png' }),
      };
      const request = { method: 'POST', headers, body, duplex: 'half' } as const;
      outcomes.push(await (await fetch(base, request)).text());
    }
    return outcomes;
  };
}

/** It takes several chunks, and differs from others only at its end. */
const image = (end: string) => new Blob(['x'.repeat(200_000), end], { type: 'image/png' });

function form(end: string, { name = 'a.png', title = 'a' } = {}) {
  const body = new FormData();
  body.set('file', image(end), name);
  body.set('title', title);
  return body;
}

const fastifyOf = (app: INestApplication) => app.getHttpAdapter().getInstance() as FastifyInstance;
const withMultipart = (given?: FastifyMultipartAttachFieldsToBodyOptions) => (app: INestApplication) =>
  void fastifyOf(app).register(multipart, given ?? {});
const streamOf = (request: FastifyRequest) => request.raw ?? (request as unknown as IncomingMessage);

/** Nest 11 has no interceptors for uploads on Fastify. */
const onFastify: [string, 'fastify', Service][] =
  'FileInterceptor' in platformFastify
    ? [
        [
          "Nest's interceptor for Fastify",
          'fastify',
          { interceptor: platformFastify.FileInterceptor('file') },
        ],
      ]
    : [];

describe('a multipart upload with a key', () => {
  it.each<[string, (typeof platforms)[number], Service]>([
    ['one file in memory', 'express', { interceptor: FileInterceptor('file') }],
    ['one file on disk', 'express', { interceptor: FileInterceptor('file', { dest }) }],
    ['an array of files', 'express', { interceptor: FilesInterceptor('file') }],
    [
      'fields of files on disk',
      'express',
      { interceptor: FileFieldsInterceptor([{ name: 'file' }], { dest }) },
    ],
    [
      'a guard that reads',
      'express',
      {
        interceptor: AnyFilesInterceptor(),
        guard: async (request) => (await sessions.resolve(request)).item.read(id),
      },
    ],
    ...onFastify,
    ['parts in the body', 'fastify', { prepare: withMultipart({ attachFieldsToBody: true }) }],
    ['buffers in the body', 'fastify', { prepare: withMultipart({ attachFieldsToBody: 'keyValues' }) }],
    [
      'files that the body leaves out',
      'fastify',
      {
        prepare: withMultipart({
          attachFieldsToBody: 'keyValues',
          onFile: async ({ file }) => void (await text(file)),
        }),
      },
    ],
  ])('counts once for each file, name and field, with %s', async (_, platform, service) => {
    const send = await start(platform, service);
    const forms = [form('a'), form('b'), form('c'), form('a', { name: 'b.png' }), form('a', { title: 'b' })];
    expect(new Set(await send([...forms, ...forms]))).toEqual(new Set(['ok']));
    expect(await writersOf(id)).toHaveLength(5);
  });

  it('cannot write in a guard, but afterwards in the handler', async () => {
    const ofGuard: string[] = [];
    const guard = async (request: object) => ofGuard.push(await outcomeOf(() => write(request)));
    const send = await start('express', { interceptor: FileInterceptor('file'), guard });
    await send([form('a'), form('a'), form('b')]);
    expect(ofGuard).toEqual([namesDigest, namesDigest, namesDigest]);
    expect(await writersOf(id)).toHaveLength(2);
  });

  it('needs a digest if the handler takes the file from the stream', async () => {
    const read = async (request: FastifyRequest) => (await request.file())?.toBuffer();
    const send = await start('fastify', { prepare: withMultipart(), read });
    expect(await send([form('a')])).toEqual([namesDigest]);
  });

  it('needs a digest if middleware has read the file before the request had a session', async () => {
    const parse = (request: IncomingMessage, _: unknown, next: () => void) =>
      void text(Object.assign(request, { body: { title: 'a' } })).then(() => next());
    const send = await start('express', { prepare: (app) => void app.use(parse) });
    expect(await send([form('a')])).toEqual([namesDigest]);
  });
});

describe.each(platforms)('a binary body with a key on %s', (platform) => {
  let calls = 0;
  const images = () => ['a', 'a', 'b', 'c'].map(image);
  const unparsed = (app: INestApplication) => {
    if (platform === 'fastify')
      fastifyOf(app).addContentTypeParser('*', (_, stream, done) => done(null, stream));
  };
  const asBuffer = (app: INestApplication) => {
    if (platform === 'express')
      (app as NestExpressApplication).useBodyParser('raw', { type: 'image/*', limit: '1mb' });
    else fastifyOf(app).addContentTypeParser('*', { parseAs: 'buffer' }, (_, body, done) => done(null, body));
  };
  async function peekAndRead(request: FastifyRequest) {
    const stream = streamOf(request);
    await once(stream, 'readable');
    stream.unshift(stream.read(randomInt(1, 20)));
    await text(stream);
  }

  it.each<[string, Service]>([
    ['a parser makes a buffer of it', { prepare: asBuffer }],
    ['the handler reads it to its end', { prepare: unparsed, read: (request) => text(streamOf(request)) }],
    ['the handler puts its first bytes back', { prepare: unparsed, read: peekAndRead }],
    [
      'the handler supplies a digest',
      { prepare: unparsed, read: (request) => sessions.setBodyDigest(request, 'aabc'[calls++ % 4]!) },
    ],
  ])('counts once for each content if %s', async (_, service) => {
    const send = await start(platform, service);
    const outcomes = await send([...images(), ...images().map((one) => one.stream())]);
    expect(new Set(outcomes)).toEqual(new Set(['ok']));
    expect(await writersOf(id)).toHaveLength(3);
  });

  it('cannot write while it is unread, unless it has no key', async () => {
    const send = await start(platform, { prepare: unparsed });
    expect(await send([image('a'), image('a').stream()])).toEqual([namesDigest, namesDigest]);
    expect(await send([image('a')], null)).toEqual(['ok']);
  });

  it('rejects a digest that is no string, or comes after a write', async () => {
    const outcomes: string[] = [];
    const read = async (request: FastifyRequest) => {
      outcomes.push(await outcomeOf(() => sessions.setBodyDigest(request, undefined as never)));
      await write(request);
      outcomes.push(await outcomeOf(() => sessions.setBodyDigest(request, 'late')));
    };
    await (
      await start(platform, { prepare: asBuffer, read })
    )([image('a')]);
    expect(outcomes).toEqual([
      expect.stringContaining('needs a string'),
      expect.stringContaining('before the first write'),
    ]);
  });
});

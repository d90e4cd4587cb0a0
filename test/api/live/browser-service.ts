import 'reflect-metadata';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Controller, Module, type INestApplication, type LoggerService } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import type { AtollOptions } from '@atoll/client';
import { AtollModule, LiveController, type LiveRules } from '@atoll/nestjs';

export interface BrowserServiceOptions<S> extends AtollOptions {
  readonly rules: LiveRules<S>;
  readonly platform?: 'express' | 'fastify';
  /** Runs before the routes; only with Express. */
  readonly middleware?: (request: IncomingMessage, response: ServerResponse, next: () => void) => unknown;
}

export interface BrowserService {
  readonly app: INestApplication;
  readonly url: string;
  /** The errors that it has logged. */
  readonly errors: readonly string[];
}

/** The tests name the user in a cookie. A real service authenticates the user. */
const user = ({ headers }: IncomingMessage) => /user=(\w+)/.exec(headers.cookie ?? '')?.[1] ?? '';

/** A Nest service with a `LiveController` at `/live`. */
export async function startBrowserService<S>({
  rules,
  platform = 'express',
  middleware,
  ...options
}: BrowserServiceOptions<S>): Promise<BrowserService> {
  @Controller('live')
  class Browsers extends LiveController<S> {
    rules = rules;
  }
  @Module({ imports: [AtollModule.forRoot({ ...options, user })], controllers: [Browsers] })
  class BrowsersModule {}

  const errors: string[] = [];
  const logger: LoggerService = { log() {}, warn() {}, error: (error) => errors.push(String(error)) };
  const adapter = platform === 'express' ? new ExpressAdapter() : new FastifyAdapter();
  const app = await NestFactory.create(BrowsersModule, adapter, { logger, abortOnError: false });
  app.enableCors();
  if (middleware) app.use(middleware);
  await app.listen(0, '127.0.0.1');
  const { port } = (app.getHttpServer() as { address(): AddressInfo }).address();
  return { app, url: `http://127.0.0.1:${port}`, errors };
}

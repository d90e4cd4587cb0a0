import 'reflect-metadata';
import { Module, type INestApplication, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';

export const platforms = ['express', 'fastify'] as const;

/** Starts an application, and the microservices that `prepare` connects. The caller closes it. */
export async function serve(
  platform: (typeof platforms)[number],
  metadata: ModuleMetadata,
  prepare?: (app: INestApplication) => unknown,
): Promise<{ readonly app: INestApplication; readonly base: string }> {
  @Module(metadata)
  class Root {}
  const adapter = platform === 'express' ? new ExpressAdapter() : new FastifyAdapter();
  const app = await NestFactory.create(Root, adapter, {
    logger: false,
    abortOnError: false,
    forceCloseConnections: true,
  });
  await prepare?.(app);
  await app.startAllMicroservices();
  await app.listen(0, '127.0.0.1');
  return { app, base: await app.getUrl() };
}

import 'reflect-metadata';
import type { DynamicModule } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { NestFastifyApplication } from '@nestjs/platform-fastify';
import type { Log } from '@atoll/adapters/metrics/json-log.js';
import { createFastifyAdapter } from './http/pipeline/fastify.js';
import { createNestLogger } from './telemetry/nest-logger.js';

export interface ApplicationOptions {
  readonly region: string;
  readonly usesTls: boolean;
  readonly log: Log;
}

/**
 * Builds the providers of a root module that imports `ApiModule`.
 *
 * @throws the error of a provider
 */
export function createApplication(
  root: DynamicModule,
  { region, usesTls, log }: ApplicationOptions,
): Promise<NestFastifyApplication> {
  return NestFactory.create<NestFastifyApplication>(root, createFastifyAdapter(region, usesTls), {
    bodyParser: false,
    logger: createNestLogger(log),
    abortOnError: false,
  });
}

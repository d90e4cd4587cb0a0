import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { MessagePattern } from '@nestjs/microservices';
import { describe, expect, it } from 'vitest';
import { ReplicatorStrategy, type Replicator } from './replicator.strategy.js';

class FakeReplicator implements Replicator {
  readonly calls: string[] = [];
  isWorking = true;
  failsToStart = false;

  async start(): Promise<void> {
    this.calls.push('start');
    await Promise.resolve();
    if (this.failsToStart) throw new Error('no database');
    this.calls.push('started');
  }

  async stop(): Promise<void> {
    this.calls.push('stop');
    await Promise.resolve();
    this.calls.push('stopped');
  }

  isHealthy(): boolean {
    return this.isWorking;
  }
}

@Controller()
class UnusedController {
  @MessagePattern('anything')
  respond(): string {
    return 'unused';
  }
}

@Module({ controllers: [UnusedController] })
class Application {}

describe('ReplicatorStrategy', () => {
  it('starts and stops the replicator with a Nest application', async () => {
    const replicator = new FakeReplicator();
    const strategy = new ReplicatorStrategy(replicator);
    const statuses: string[] = [];
    strategy.status.subscribe((status) => statuses.push(status));
    const app = await NestFactory.create(Application, new FastifyAdapter(), { logger: false });
    app.connectMicroservice({ strategy });
    await app.init();
    expect(replicator.calls).toEqual([]);
    expect(strategy.isHealthy()).toBe(false);

    await app.startAllMicroservices();
    expect(replicator.calls).toEqual(['start', 'started']);
    expect(strategy.isHealthy()).toBe(true);
    replicator.isWorking = false;
    expect(strategy.isHealthy()).toBe(false);
    replicator.isWorking = true;

    await app.close();
    expect(replicator.calls).toEqual(['start', 'started', 'stop', 'stopped']);
    expect(strategy.isHealthy()).toBe(false);
    expect(statuses).toEqual(['starting', 'running', 'stopped']);
  });

  it('runs as a standalone microservice', async () => {
    const replicator = new FakeReplicator();
    const app = await NestFactory.createMicroservice(Application, {
      strategy: new ReplicatorStrategy(replicator),
      logger: false,
    });
    await app.listen();
    await app.close();
    expect(replicator.calls).toEqual(['start', 'started', 'stop', 'stopped']);
  });

  it('makes the start of the application fail if the replicator does not start', async () => {
    const replicator = new FakeReplicator();
    replicator.failsToStart = true;
    const app = await NestFactory.create(Application, new FastifyAdapter(), { logger: false });
    const strategy = new ReplicatorStrategy(replicator);
    app.connectMicroservice({ strategy });
    await app.init();
    await expect(app.startAllMicroservices()).rejects.toThrow('no database');
    await app.close();
    expect(replicator.calls).toEqual(['start']);
  });

  it('waits for a start in progress before it stops, and stops only once', async () => {
    const replicator = new FakeReplicator();
    const strategy = new ReplicatorStrategy(replicator);
    const listening = new Promise<unknown>((resolve) => strategy.listen(resolve));
    await Promise.all([strategy.close(), strategy.close(), listening]);
    expect(replicator.calls).toEqual(['start', 'started', 'stop', 'stopped']);
    expect(strategy.unwrap()).toBe(replicator);
  });
});

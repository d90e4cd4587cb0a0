import { Module } from '@nestjs/common';
import { DiscoveryModule } from '@nestjs/core';
import { CallsController } from './calls.controller.js';

@Module({ imports: [DiscoveryModule], controllers: [CallsController] })
export class CallsModule {}

import { Module } from '@nestjs/common';
import { DiscoveryModule } from '@nestjs/core';
import { AccessModule } from '../access/access.module.js';
import { FeedModule } from '../feed/feed.module.js';
import { HealthModule } from '../health/health.module.js';
import { AtollGrpcController } from './atoll.controller.js';
import { GrpcServer } from './grpc-server.js';

/** The gRPC server. Clients, other regions and other processes of this region share it. */
@Module({
  imports: [DiscoveryModule, AccessModule, FeedModule, HealthModule],
  controllers: [AtollGrpcController],
  providers: [GrpcServer],
})
export class GrpcModule {}

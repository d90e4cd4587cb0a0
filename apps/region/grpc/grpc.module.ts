import { Module } from '@nestjs/common';
import { OperationsModule } from '../operations/operations.module.js';
import { AtollGrpcController } from './atoll.controller.js';
import { GrpcServer } from './grpc-server.js';

/** The gRPC server. Clients, other regions and other processes of this region share it. */
@Module({
  imports: [OperationsModule],
  controllers: [AtollGrpcController],
  providers: [GrpcServer],
})
export class GrpcModule {}

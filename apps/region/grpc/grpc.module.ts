import { Module } from '@nestjs/common';
import type { Settings } from '../config/settings.js';
import { REPORT_ERROR, SETTINGS } from '../injection-tokens.js';
import { OperationsModule } from '../operations/operations.module.js';
import type { ReportError } from '../operations/to-atoll-error.js';
import { AtollGrpcController } from './atoll.controller.js';
import { GrpcCallHandler } from './call-handler.js';
import { GrpcServer } from './grpc-server.js';

/** The gRPC server. Clients, other regions and other processes of this region share it. */
@Module({
  imports: [OperationsModule],
  controllers: [AtollGrpcController],
  providers: [
    GrpcServer,
    {
      provide: GrpcCallHandler,
      inject: [SETTINGS, REPORT_ERROR],
      useFactory: ({ region }: Settings, report: ReportError) => new GrpcCallHandler(region, report),
    },
  ],
})
export class GrpcModule {}

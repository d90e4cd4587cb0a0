import { Module } from '@nestjs/common';
import { VerificationController } from './verification.controller.js';

/** Compares the data of the regions, and repairs differences. */
@Module({
  controllers: [VerificationController],
})
export class VerificationModule {}

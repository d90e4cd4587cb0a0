import { Module } from '@nestjs/common';
import { AccessModule } from '../access/access.module.js';
import { ErasureController } from './erasure.controller.js';

/** Erases an entity with its history (GDPR), and shows how far an erasure is. */
@Module({
  imports: [AccessModule],
  controllers: [ErasureController],
})
export class ErasureModule {}

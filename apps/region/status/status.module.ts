import { Module } from '@nestjs/common';
import { StatusController } from './status.controller.js';

/** Shows operators the state of this region and of its links. It changes nothing. */
@Module({
  controllers: [StatusController],
})
export class StatusModule {}

import { Module, type DynamicModule } from '@nestjs/common';
import type { AtollOptions } from '@atoll/client';
import { AtollModule } from '@atoll/nestjs';
import { ShopController } from './shop.controller';

/** This shop has no accounts: every visitor may change every cart. With accounts, return the id of the user who is logged in. */
const user = () => 'anybody';

@Module({ controllers: [ShopController] })
export class ShopModule {
  static with(options: AtollOptions): DynamicModule {
    return { module: ShopModule, imports: [AtollModule.forRoot({ ...options, user })] };
  }
}

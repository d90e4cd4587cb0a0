import { describe, expectTypeOf, it } from 'vitest';
import type { z } from 'zod';
import type * as responses from './responses.js';
import type * as requests from './requests.js';
import type * as types from './types.js';

describe('the types of the client', () => {
  it('match the responses of the service', () => {
    type Response<K extends keyof typeof responses> =
      (typeof responses)[K] extends z.ZodType<infer T> ? T : never;
    expectTypeOf<Pick<responses.EntityResponse, 'version' | 'seen' | 'conflicts' | 'session'>>().toExtend<
      Pick<types.EntityRead, 'version' | 'seen' | 'conflicts' | 'session'>
    >();
    expectTypeOf<keyof types.EntityRead>().toExtend<keyof responses.EntityResponse>();
    expectTypeOf<keyof types.ListedEntity>().toExtend<keyof responses.ListedEntity>();
    expectTypeOf<keyof types.EntityPage>().toExtend<keyof responses.EntitiesResponse>();
    expectTypeOf<keyof types.QueryPage>().toExtend<keyof responses.QueryResponse>();
    expectTypeOf<responses.WriteResponse>().toExtend<types.WriteResult>();
    expectTypeOf<responses.TransactionResponse>().toExtend<types.TransactionResult>();
    expectTypeOf<responses.RoutesResponse>().toExtend<types.Routes>();
    expectTypeOf<keyof types.HistoryEntry>().toExtend<keyof responses.HistoryResponse['entries'][number]>();
    expectTypeOf<keyof types.HistoryPage>().toExtend<keyof responses.HistoryResponse>();
    expectTypeOf<keyof types.ChangedInPeriod>().toExtend<
      keyof responses.ChangedEntitiesResponse['entities'][number]
    >();
    expectTypeOf<keyof types.Conflict>().toExtend<keyof responses.ConflictResponse>();
    expectTypeOf<keyof types.ConflictSide>().toExtend<keyof responses.ConflictResponse['sides'][number]>();
    expectTypeOf<keyof types.ConflictPage>().toExtend<keyof Response<'conflicts'>>();
    expectTypeOf<Response<'writeStatus'>>().toExtend<types.WriteStatus>();
    expectTypeOf<Response<'barrierState'>>().toExtend<types.BarrierState>();
    expectTypeOf<keyof types.ChangeNotification>().toExtend<keyof responses.ChangeNotificationResponse>();
    expectTypeOf<keyof types.EntityTypeDescription>().toExtend<
      keyof responses.EntityTypesResponse['types'][number]
    >();
    expectTypeOf<keyof types.Problem>().toExtend<keyof Response<'problem'>>();
  });

  it('match the requests of the service', () => {
    expectTypeOf<keyof types.BatchChange>().toExtend<keyof requests.BatchChange>();
    expectTypeOf<keyof types.TransactionChange>().toExtend<keyof requests.TransactionChange>();
    expectTypeOf<keyof types.Change>().toExtend<keyof requests.ChangeRequest>();
    expectTypeOf<keyof types.EntityQuery>().toExtend<keyof requests.QueryRequest>();
    expectTypeOf<keyof types.ChangedQuery>().toExtend<keyof requests.ChangedRequest>();
    expectTypeOf<keyof types.ConflictQuery>().toExtend<keyof z.input<typeof requests.conflictsQuery>>();
  });
});

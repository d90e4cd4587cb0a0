import { describe, expect, it } from 'vitest';
import {
  PartitionsUnavailable,
  TransportUnavailable,
  type OutgoingRecord,
} from '@atoll/engine/ports/transport.js';
import type { Sender } from './driver.js';
import { ProducerConnection, splitIntoRequests } from './producer-connection.js';
import { limits } from './settings.js';

const never = new Promise<never>(() => undefined);
const record = (name: string, bytes = 1): OutgoingRecord => {
  return { shard: 0, key: name, value: new Uint8Array(bytes), proof: new Uint8Array(32) };
};

/** A connection whose senders have numbers and call `send`. */
function connect(
  send: (sender: number, keys: string) => Promise<void>,
  ensureTopic = () => Promise.resolve(),
  onTooLarge?: () => void,
) {
  const log: string[] = [];
  let opened = 0;
  const openSender = (): Sender => {
    const number = (opened += 1);
    return {
      async send(records) {
        const keys = records.map(({ key }) => key).join('');
        log.push(`${number} sends ${keys}`);
        const byPartition = [...Map.groupBy(records, ({ shard }) => shard)];
        return new Map(
          byPartition.map(([partition, some]) => [
            partition,
            send(number, some.map(({ key }) => key).join('')),
          ]),
        );
      },
      close() {
        log.push(`${number} closes`);
        return Promise.resolve();
      },
    };
  };
  const connection = new ProducerConnection({
    cluster: 'eu',
    publishMillisMax: 30,
    ensureTopic,
    openSender,
    onTooLarge: onTooLarge ?? (({ key }) => void log.push(`${key} is left out`)),
  });
  return { connection, log };
}

describe('ProducerConnection', () => {
  it('reuses its sender', async () => {
    const { connection, log } = connect(() => Promise.resolve());
    await connection.publish([record('a')]);
    await connection.publish([record('b')]);
    await connection.close();
    expect(log).toEqual(['1 sends a', '1 sends b', '1 closes']);
  });

  it('opens another sender after a failure', async () => {
    const { connection, log } = connect((sender) =>
      sender === 1 ? Promise.reject(new Error('gone')) : Promise.resolve(),
    );
    await expect(connection.publish([record('a')])).rejects.toThrow(
      new PartitionsUnavailable('cluster eu: gone', new Set([0])),
    );
    await connection.publish([record('a')]);
    expect(log).toEqual(['1 sends a', '1 closes', '2 sends a']);
  });

  it('abandons a request that is not answered and sends nothing more of it', async () => {
    const half = limits.batchBytesMax - 1000;
    let answer: () => void = () => undefined;
    const { connection, log } = connect((sender) => {
      return sender === 1 ? new Promise((resolve) => (answer = resolve)) : Promise.resolve();
    });
    await expect(connection.publish([record('a', half), record('b', half)])).rejects.toThrow(
      TransportUnavailable,
    );
    answer();
    await connection.publish([record('c')]);
    expect(log).toEqual(['1 sends a', '1 closes', '2 sends c']);
  });

  it('retries a later request on a new connection, instead of failing after the first one each time', async () => {
    const sent = new Set<number>();
    // As under a quota: each connection answers one request.
    const { connection, log } = connect((sender) =>
      sent.has(sender) ? never : Promise.resolve(void sent.add(sender)),
    );
    await connection.publish(['a', 'b'].map((name) => record(name, limits.batchBytesMax - 1000)));
    expect(log).toEqual(['1 sends a', '1 sends b', '1 closes', '2 sends b']);
  });

  it('continues with the other partitions when one does not respond', async () => {
    const { connection, log } = connect((_sender, keys) => (keys === 'a' ? never : Promise.resolve()));
    const records = [...'abcd'].map((name, at) => ({
      ...record(name, limits.batchBytesMax - 1000),
      shard: at % 2,
    }));
    await expect(connection.publish(records)).rejects.toMatchObject({ unacknowledged: new Set([0, 2]) });
    expect(log).toEqual(['1 sends ab', '1 closes', '2 sends d']);
  });

  it('stops a partition at a record that is too large and required, and sends no accepted record again', async () => {
    const tooLarge = Object.assign(new Error('too large'), { code: 'MESSAGE_TOO_LARGE' });
    const { connection, log } = connect(
      (_sender, keys) => (keys.includes('b') ? Promise.reject(tooLarge) : Promise.resolve()),
      undefined,
      () => {
        throw tooLarge;
      },
    );
    const records = [record('a'), record('b'), record('c'), { ...record('x'), shard: 1 }];
    await expect(connection.publish(records)).rejects.toMatchObject({ unacknowledged: new Set([1, 2]) });
    expect(log).toEqual(['1 sends abcx', '1 sends ab', '1 sends a', '1 sends b']);
  });

  it('sends smaller requests over a link that is too slow for large ones', async () => {
    const { connection } = connect((_sender, keys) => (keys.length > 1 ? never : Promise.resolve()));
    const records = [...'abcd'].map((name) => record(name, 200_000));
    const publish = () =>
      connection.publish(records).then(
        () => 'sent',
        () => 'failed',
      );
    expect([await publish(), await publish(), await publish()]).toEqual(['failed', 'failed', 'sent']);
  });

  it('fails when the topic is not ready in time, and opens no sender later', async () => {
    let prepared: () => void = () => undefined;
    const { connection, log } = connect(
      () => Promise.resolve(),
      () => new Promise((resolve) => (prepared = resolve)),
    );
    await expect(connection.publish([record('a')])).rejects.toThrow('took longer than 30 ms');
    prepared();
    await new Promise((resolve) => setImmediate(resolve));
    expect(log).toEqual([]);
  });

  it('rejects a record over the size limit', async () => {
    const { connection, log } = connect(() => Promise.resolve());
    await expect(connection.publish([record('a', limits.recordBytesMax + 1)])).rejects.toThrow(
      /over the limit/,
    );
    expect(log).toEqual([]);
  });

  it('rejects a second request while one is in flight', async () => {
    const { connection } = connect(() => never);
    const first = connection.publish([record('a')]);
    await expect(connection.publish([record('b')])).rejects.toThrow('one request in flight');
    await expect(first).rejects.toThrow(TransportUnavailable);
  });
});

const recordOf = (shard: number, bytes: number): OutgoingRecord => {
  return { shard, key: 'k', value: new Uint8Array(bytes), proof: new Uint8Array(32) };
};
const sizes = (requests: ReturnType<typeof splitIntoRequests>): number[] => requests.map((one) => one.length);

describe('splitIntoRequests', () => {
  it('keeps records in one request while they fit', () => {
    expect(sizes(splitIntoRequests(Array.from({ length: 500 }, (_, i) => recordOf(i % 16, 300))))).toEqual([
      500,
    ]);
    expect(splitIntoRequests([])).toEqual([]);
  });

  it('starts another request when the batch of a partition is full', () => {
    const half = limits.batchBytesMax / 2;
    expect(sizes(splitIntoRequests([recordOf(0, half), recordOf(0, half), recordOf(0, 1)]))).toEqual([1, 2]);
    expect(sizes(splitIntoRequests([recordOf(0, half), recordOf(1, half), recordOf(2, half)]))).toEqual([3]);
  });

  it('puts a record larger than a batch into a batch of its own', () => {
    const large = recordOf(0, limits.recordBytesMax - 1000);
    expect(sizes(splitIntoRequests([recordOf(0, 1), large, recordOf(0, 1)]))).toEqual([1, 1, 1]);
  });

  it('keeps each request within its limit', () => {
    const requests = splitIntoRequests(Array.from({ length: 16 }, (_, shard) => recordOf(shard, 900_000)));
    for (const request of requests) {
      const bytes = request.reduce((sum, { value }) => sum + value.byteLength, 0);
      expect(bytes).toBeLessThanOrEqual(limits.requestBytesMax);
    }
    expect(sizes(requests)).toEqual([4, 4, 4, 4]);
  });

  it('keeps the order of the records', () => {
    const records = Array.from({ length: 40 }, (_, i) => recordOf(i % 3, (i * 77_777) % 1_500_000));
    expect(splitIntoRequests(records).flat()).toEqual(records);
  });
});

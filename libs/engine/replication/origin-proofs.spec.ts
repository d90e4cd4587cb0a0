import { describe, expect, it } from 'vitest';
import { testAuth, testHashing } from '@atoll/test/simulation/harness/memory-auth.js';
import type { RecordAuth } from '../ports/record-auth.js';
import { OriginProofs } from './origin-proofs.js';

const hashes = Array.from({ length: 20 }, (_, index) => testHashing.sha256Hex(Uint8Array.of(index)));
const proofsOf = (region: string, auth: RecordAuth = testAuth(region)): OriginProofs =>
  new OriginProofs({ region, auth, hashing: testHashing });

describe('proofs of origin', () => {
  it('hold for the event and the region that they were made for', () => {
    const proofs = proofsOf('us').create(hashes);
    const eu = proofsOf('eu');
    expect(hashes.every((hash, index) => eu.isProven('us', hash, proofs[index]!))).toBe(true);
    expect(eu.isProven('ap', hashes[0]!, proofs[0]!)).toBe(false);
    expect(eu.isProven('us', hashes[19]!, proofs[0]!)).toBe(false);
    expect(eu.isProven('us', hashes[0]!, proofs[0]!.subarray(0, 64))).toBe(false);
    expect(eu.isProven('us', hashes[0]!, new Uint8Array())).toBe(false);
  });

  it('do not hold if one of their hashes was replaced', () => {
    const [proof] = proofsOf('us').create(hashes.slice(0, 2));
    const forged = Buffer.concat([proof!.subarray(0, 104), testHashing.fromHex(hashes[5]!)]);
    expect(proofsOf('eu').isProven('us', hashes[5]!, forged)).toBe(false);
  });

  it('name their deployment, which cannot be replaced', () => {
    const staging = new OriginProofs({
      deployment: 'staging',
      region: 'us',
      auth: testAuth('us'),
      hashing: testHashing,
    });
    const [foreign, own] = [staging, proofsOf('us')].map((proofs) => proofs.create(hashes)[0]!);
    const eu = proofsOf('eu');
    expect([eu.isOfThisDeployment(own!), eu.isOfThisDeployment(foreign!)]).toEqual([true, false]);
    expect(eu.isProven('us', hashes[0]!, foreign!)).toBe(true);
    const renamed = Buffer.concat([foreign!.subarray(0, 64), own!.subarray(64)]);
    expect(eu.isProven('us', hashes[0]!, renamed)).toBe(false);
  });

  it('need one signature, and one verification, for eight records', () => {
    const counts = { signed: 0, verified: 0 };
    const auth = testAuth('us');
    const counting: RecordAuth = {
      sign: (bytes) => ((counts.signed += 1), auth.sign(bytes)),
      verify: (...given) => ((counts.verified += 1), auth.verify(...given)),
    };
    const proofs = proofsOf('us', counting).create(hashes.slice(0, 16));
    const eu = proofsOf('eu', counting);
    for (const [index, proof] of proofs.entries()) eu.isProven('us', hashes[index]!, proof);
    expect(counts).toEqual({ signed: 2, verified: 2 });
  });
});

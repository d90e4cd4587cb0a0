/**
 * A fixture is what a released build has written. If it is recorded again, the other tests pass although
 * this build no longer reads the data of that release.
 */
import { hash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { repositoryRoot } from '../paths.js';

/** The SHA-256 of each file in `fixtures`. Only add to this list. */
const pinned: Readonly<Record<string, string>> = {
  'protocol-1/api.json.gz': '749f613ddd0719e2a61f17efe27714a368c1cabe3f66426ba9bfa820fb755659',
  'protocol-1/browser.json': '8208a7bce6be0b032d9c387de9721211c4aeea4f4b8a550f19434aecad3d3d10',
  'protocol-1/database-answers.json.gz': 'c1465465407afad86a7dc31d15a39cccce1f6a1ba455ae0259c1cff90f6fe3b2',
  'protocol-1/databases.json.gz': 'be933066a1171c651fc84ed8de393b16b0a98e115354525130e1b402840e929c',
  'protocol-1/derived-ids.json': '337c0502a5d369e12b777a2a001fd0def1b649340963d9ebe1e66c1c915cc549',
  'protocol-1/event.json': '69130a57f23675540fcbe149636cf0ab488d1c9fb1cb8b1cfc0426ceff8fe03f',
  'protocol-1/hashes.json': 'e70ca4aa3867131e03850b1254914c7af2084fa7c324de546c9f4bca6f8ae37f',
  'protocol-1/http-api.json.gz': 'd0b98d6d83a19a647595d32a334164077d71eeb92e738c558466977d297cb1b2',
  'protocol-1/kafka-and-tokens.json': '83137152ef08b202c509d87e48c15c63d59b99750b08eb31597d4aa4e8cfa7aa',
  'protocol-1/messages.json': '7550050f4d36698fb7aa7cfdc7bee677c182a9af8651e5ab47acbd4d040aa889',
  'protocol-1/migrations.json': '8d851f4c5f9942c351c9465acb1065175049d596f28a8405c93eb79e327ee721',
  'protocol-1/result-shares.json': 'bfc3383487d673f566dd82e5042680439cea8f55520687a478fc0837b9bb9dd5',
  'protocol-1/retries.json': '7f10b2384e978d62639755dd2f3eecd8ee9e6c3c50250d5ceba815408b5d75d8',
  'protocol-1/services.json': '373ee8451643d9faa580bfa03875e8c9f77d77fc9c9250930e183fd6c5f1d8cc',
  'protocol-1/shared-requests.json': 'bc9d6ed207e20b5d967090f3fb79004ea54ee54ca230740070d973e63ae625a7',
  'protocol-1/signed-calls.json': '2263bd8461fcc58bfe61524709e2e3ef0fb74afc29386d785cc1425212a44e2c',
  'protocol-1/steps.json': '67057bf1039013b8d95a201b78de6000202a4961f23e0ebd38f163953ec22ae9',
  'protocol-1/strong-steps.json': '348d7d150509a808c9a58ad56244a722e30127e4d5991ddf11e92e162dc8afcf',
  'protocol-1/unique-retries.json': 'aa7ece745dcc31c077db452727ad4770b292fd375fe9229acefe1f33e9dfb2de',
  'protocol-1/verification.json': '1e09b5f5c8dca89a9def13da39f38c7a9570da655768f572cab6cbb887386e2d',
  'protocol-2/http-api.json.gz': 'ed904bac57ae46e4af1d038da5afb773d07f8328e6e97bcb37d284ce6ee60b47',
  'protocol-2/messages.json': '24e087a7acd1c37812ef54f83d00a2a3f7e08c43957dac1757941d3fa251ec36',
  'protocol-2/migrations.json': '11c9b4e952aaecaa243f36d19729644a9d4e7106b6d6277915c2ba9c73306e78',
  'protocol-2b/kafka-and-tokens.json': 'd0c976d2577b543e4e08f3059d2a70c7157497eb55f9fd4d56063e0ef69fa8c2',
  'protocol-2b/merged-events.json': 'c645b930c0bb50ff0352b82ec54294f0bcf7a0b3b9a924b75c77f8da20c7496e',
  'protocol-2b/messages.json': 'ccdea68c02b122a08c4f862ca891a254488a47cf070f36e02950ba09babe9c78',
  'protocol-2b/shard-actors.json': 'ccd881cfc715f6c2b9ad30c7946ac7c27189c23bf43d7e25234ca51f76ea9b40',
  'protocol-2c/http-api.json.gz': '4510d69753fca11c12a21cf25217144aa1aed48a38d342b8f31fb1c5baa026b3',
  'protocol-2c/unique-secret.json': 'd1cf587471379990f5f02add9f792b0cd1d19ec93299a13b20ea8f7ecfc12a43',
  'protocol-2c/event.json': '2a4c3d0d9f22af2f0fcca231c77d8b3f4c51d40b31995153b7543f79bddd5f39',
  'protocol-2c/messages.json': '1fc209d98687ee4fb93a48cae49a965d41f2becb2795751055fdb7cfc1bcffcf',
  'protocol-2d/browser.json': '1bfe80f9c382ec87b8b4981c0a516d3560e9605e8ae83741bf621798ee58f125',
  'protocol-2d/messages.json': '472d55732c935d65bd7b4ab68c25d46505119d044570b951ae21278df929ff74',
  'protocol-2d/offline-changes.json': '3d35dd0d6a5ec38eeacbf8132aeda42e276ecc9db6ba720a0f7707a1980cd257',
  'protocol-2e/messages.json': '86a9ebaeb04e345da1239c71f7cc845f35fc96a8edbce2ec036ac86f9bcf6176',
  'protocol-2f/http-api.json.gz': 'd39c5d0052a8cc284679e39393b92e149f179aefd20bcd070fc39a83d2a7aeb4',
  'protocol-2f/messages.json': '3a48c334a965db688a26b27081e2823972482ed17324daf98c0018a1ac067b1d',
  'protocol-2g/api.json.gz': '71449d1b6599879f94454264966b076028f3393510c1a114fea6161fa64ab0d1',
  'protocol-2g/database-answers.json.gz': '1057117681b960638d50355a9f555eb7e3579fa6afe1850c9d572ae7c5e74ff5',
  'protocol-2g/databases.json.gz': '71773a9b6a5b346541008e77482d5a5fe06f0e57183e349674019a8606ad9802',
  'protocol-2g/event.json': '7a13f5724e7de1c0a7f83dd0e3886a3c68dbe5ad31f489c269cdd9e7a5c7048e',
  'protocol-2g/http-api.json.gz': 'fc8cffc7c9e2fa35cdcd41538d778f558da273dca24a6033e3eb4240e97fba9a',
  'protocol-2g/migrations.json': '7ed04244c5343d41a797e01446dfcffa6367d6e356c76d92aab07f10e9173e5c',
  'protocol-2g/purge.json': '98934479d4a6e386c0c3fe51d9ccf257c10b6cb0f2052dffa8347d52637b604f',
  'protocol-3/http-api.json.gz': '0016dd577295ea3ab51f6b4897544b4aea90fec86f7abf71510596ea44de0ca6',
  'protocol-3/migrations.json': 'eadbab7b0d040ad57000fa402b3074816c62560c1795ec1b41196e2e133da6d5',
  'protocol-3b/http-api.json.gz': '892b2f4f0f0115008809425df798d2b24f37228a05119cb4f35837664f3c397c',
  'protocol-3b/saved-texts.json': '4e28ededa90d9a3c7bbf9be950ec2c1cb1a405fc8f7d1f7a70f7c34846579c58',
  'protocol-3c/api.json.gz': '9c6a5c182e9ec714d26bf19a757d05e8f72e543922ce0f88adfa839b51f5998e',
  'protocol-3c/http-api.json.gz': '270b33f33442dbd76486750cb528655153a9dea3dd470b1677dcfa0cb861b948',
  'protocol-3c/migrations.json': '62ee80b9fec396f3fe34b1da54162b8ff9fd7c9f87f56077d08d2a2da34f3f68',
  'protocol-3d/api.json.gz': 'f4ecb2f7e72840d8b95833dbee47f9af638a29222d383e508098677a6505c8b1',
  'protocol-3d/http-api.json.gz': 'cb21c8183a7a15e755964226c45f52aca157a9070824289492580536869cb38f',
  'protocol-3e/api.json.gz': '11f1229bfb33047dde7830ee190ff327235000a2e0ffe8cefc0306d41407dbc0',
  'protocol-3e/database-answers.json.gz': '657ae8b3b4bbc9be7fadcfd926fb965d5db9f49c49ac0fcb40ef42b03ab71596',
  'protocol-3e/databases.json.gz': '6d0f33856d805ab698ffa17d3ca27e7e3fc43f4ab1eb5465542547b9f186454c',
  'protocol-3e/http-api.json.gz': '87d605f8a494d0912d2128a6c8fb08ad26e6ac2d8f56ee278d133604c095cab0',
};

const folder = join(repositoryRoot, 'test/compatibility/fixtures');

/** Leaves out hidden files, such as the `.DS_Store` of macOS. */
const namesIn = (path: string): readonly string[] =>
  readdirSync(path).filter((name) => !name.startsWith('.'));

const hashes: Readonly<Record<string, string>> = Object.fromEntries(
  namesIn(folder)
    .flatMap((version) => namesIn(join(folder, version)).map((name) => `${version}/${name}`))
    .map((file) => [file, hash('sha256', readFileSync(join(folder, file)))]),
);

it('keeps the bytes of each pinned fixture', () => {
  const advice =
    'These fixtures were edited or removed. Restore them, and keep their hashes. Record a new form in a new file. See "Frozen formats" in CONTRIBUTING.md';
  const changed = Object.keys(pinned).filter((file) => hashes[file] !== pinned[file]);
  expect(changed, advice).toEqual([]);
});

it('pins each fixture', () => {
  const added = Object.fromEntries(Object.entries(hashes).filter(([file]) => !(file in pinned)));
  expect(added, 'These fixtures are new. Add them to "pinned" in this file').toEqual({});
});

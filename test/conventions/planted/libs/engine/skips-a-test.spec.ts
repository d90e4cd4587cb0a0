declare const it: { concurrent: { skip(name: string): void } };
it.concurrent.skip('never runs');

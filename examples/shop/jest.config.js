module.exports = { preset: 'ts-jest', roots: ['test'], testEnvironment: 'node', testTimeout: 180_000 };

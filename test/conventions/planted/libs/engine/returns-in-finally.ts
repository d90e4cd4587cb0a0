export function attempt(work: () => void): string {
  try {
    work();
  } finally {
    return 'done';
  }
}

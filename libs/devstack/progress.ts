/** Called after each step with its duration; 0 for a note. */
export type OnProgress = (step: string, millis: number) => void;

/** Reports the steps of a start. */
export interface Progress {
  /** Runs `work`, and reports it when it has succeeded. Long work is also reported while it runs. */
  step<T>(name: string, work: () => Promise<T>): Promise<T>;
  /** Runs long work that only the first start does. Unlike `step`, it reports the beginning too. */
  firstStep<T>(name: string, work: () => Promise<T>): Promise<T>;
  note(text: string): void;
}

const reminderMillis = 15_000;

export function progressTo(listener: OnProgress = () => undefined): Progress {
  const step: Progress['step'] = async (name, work) => {
    const startedAt = performance.now();
    const reminder = setInterval(() => {
      listener(`${name}: not finished after ${Math.round((performance.now() - startedAt) / 1000)} s`, 0);
    }, reminderMillis);
    try {
      const result = await work();
      listener(name, Math.round(performance.now() - startedAt));
      return result;
    } finally {
      clearInterval(reminder);
    }
  };
  return {
    step,
    async firstStep(name, work) {
      listener(`${name}: only the first start does this, please wait`, 0);
      return step(name, work);
    },
    note: (text) => listener(text, 0),
  };
}

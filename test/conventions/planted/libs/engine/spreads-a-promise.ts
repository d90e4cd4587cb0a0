export const copy = (loading: Promise<{ id: string }>): object => ({ ...loading });

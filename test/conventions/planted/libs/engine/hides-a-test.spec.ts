export const rows = { short: [], full: [1] };

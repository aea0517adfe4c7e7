/** Formats numbers, rates and times for display. */

const NUMBER_FORMAT = new Intl.NumberFormat("en");
const TIME_FORMAT = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

/** Compare two names so that hv2 comes before hv10. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

export function byName(a: { name: string }, b: { name: string }): number {
  return compareNames(a.name, b.name);
}

export function formatNumber(value: number): string {
  return NUMBER_FORMAT.format(value);
}

/** Return a number with its noun, such as "1 VM" or "3 VMs". */
export function count(amount: number, noun: string, plural = `${noun}s`): string {
  return `${formatNumber(amount)} ${amount === 1 ? noun : plural}`;
}

/** Turn a message of the daemon into a sentence. A host name at its start keeps its spelling. */
export function asSentence(text: string): string {
  return text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()).replace(/[^.?]$/, "$&.");
}

function withPrefix(amount: number, unit: string): string {
  const prefixes = ["", "k", "M", "G", "T"];
  const power = Math.min(Math.floor(Math.log10(Math.max(amount, 1)) / 3), prefixes.length - 1);
  const value = amount / 1000 ** power;
  return `${value.toFixed(power && value < 10 ? 1 : 0)} ${prefixes[power]}${unit}`;
}

export function formatRate(bytesPerSecond: number): string {
  return withPrefix(bytesPerSecond * 8, "bit/s");
}

export function formatBytes(bytes: number): string {
  return withPrefix(bytes, "B");
}

/** Format a time in the time zone of the browser. */
export function formatTime(time: string | number | Date): string {
  return TIME_FORMAT.format(new Date(time));
}

/** Join the line of an app that has sent a flow with the lines of its callers. */
export function formatCalls(lines: string[] = []): string {
  return lines.join(", called from ");
}

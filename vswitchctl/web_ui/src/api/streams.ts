/** Reads streamed replies, and saves files. */

type StreamRequest = Promise<{ response: Response }>;

/** The options of a request for newline-delimited JSON. */
export const STREAM = { parseAs: "stream", headers: { Accept: "application/x-ndjson" } } as const;

const DOWNLOAD_TIMEOUT_MS = 60_000;

/** Yield the chunks of a reply as they arrive. Leaving the loop closes the connection. */
export async function* chunks(request: StreamRequest): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const reader = (await request).response.body?.getReader();
  if (!reader) return;
  try {
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) yield chunk.value;
  } finally {
    reader.cancel().catch(() => {}); // If the stream has failed, read() has already thrown its error.
  }
}

export async function* lines(request: StreamRequest): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let incompleteLine = "";
  for await (const chunk of chunks(request)) {
    const parts = (incompleteLine + decoder.decode(chunk, { stream: true })).split("\n");
    incompleteLine = parts.pop() ?? "";
    yield* parts;
  }
}

/** Yield the objects of a stream. The daemon sends empty lines to keep the connection open. */
export async function* jsonLines<Item>(request: StreamRequest): AsyncGenerator<Item> {
  for await (const line of lines(request)) if (line.trim()) yield JSON.parse(line);
}

export function sleep(milliseconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}

/** Offer `content` to the user as a download. */
export function saveFile(name: string, content: Blob): void {
  const url = URL.createObjectURL(content);
  Object.assign(document.createElement("a"), { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), DOWNLOAD_TIMEOUT_MS);
}

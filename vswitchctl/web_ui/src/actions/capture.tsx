/** Captures the packets of an interface, and offers them as a pcap file. */

import { Download } from "lucide-preact";
import { api, type Schemas } from "../api/client";
import { jsonLines, saveFile, STREAM } from "../api/streams";
import { Facts, Notice } from "../components";
import { formatBytes, formatNumber } from "../format";
import { ActionForm } from "./form";
import { startTask, type Task } from "./tasks";

/** The browser holds the whole file in memory. */
const MAX_FILE_BYTES = 200e6;
const MAX_SECONDS = 3600;

async function capture(task: Task, endpoint: string, form: FormData): Promise<void> {
  const body = {
    filter: String(form.get("filter")),
    seconds: Number(form.get("seconds")),
    count: Number(form.get("count")) || undefined,
  };
  const request = api.POST("/captures/{endpoint}", { ...STREAM, params: { path: { endpoint } }, body });
  const parts: Uint8Array<ArrayBuffer>[] = [];
  const remarks = new Map<string, "info" | "warn">();
  const save = () =>
    saveFile(
      `${endpoint.replaceAll(/[^\w.-]/g, "-")}.pcap`,
      new Blob(parts, { type: "application/vnd.tcpdump.pcap" }),
    );
  let size = 0;
  for await (const update of jsonLines<Schemas["CaptureUpdate"]>(request)) {
    task.stop.value ??= {
      label: "Stop",
      request: () => api.POST("/captures:stop", { body: { id: update.id } }),
    };
    const bytes = Uint8Array.from(atob(update.pcap), (character) => character.charCodeAt(0));
    parts.push(bytes);
    size += bytes.length;
    for (const note of update.notes) remarks.set(note, "info");
    for (const warning of update.warnings) remarks.set(warning, "warn");
    task.content.value = (
      <>
        <Facts
          facts={[
            ["Host", update.hosts.join(", ")],
            ["Packets", formatNumber(update.packets)],
            ["Missed packets", formatNumber(update.dropped)],
            ["File size", formatBytes(size)],
          ]}
        />
        {[...remarks].map(([text, tone]) => (
          <Notice tone={tone}>{text}</Notice>
        ))}
        <button onClick={save}>
          <Download />
          {update.done && !update.error ? "Download the file again" : "Download the packets so far"}
        </button>
      </>
    );
    if (update.error) throw new Error(update.error);
    if (update.done) return save();
    if (size > MAX_FILE_BYTES)
      throw new Error(
        `The capture stopped at ${formatBytes(MAX_FILE_BYTES)}. For a larger file, run 'vswitchctl capture'.`,
      );
  }
  throw new Error("The connection was lost, so the capture is incomplete.");
}

export function CaptureButton({ topology, interfaces }: { topology: string; interfaces: string[] }) {
  function start(form: FormData) {
    const name = String(form.get("interface"));
    void startTask(`Capture on ${name}`, (task) => capture(task, `${topology}/${name}`, form));
  }
  return (
    <ActionForm label="Capture" icon={Download} title="Capture packets" onSubmit={start}>
      <label class="field">
        Interface
        <select name="interface">
          {interfaces.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      <label class="field">
        Filter in the syntax of tcpdump
        <input name="filter" placeholder="For example: tcp port 443" autocomplete="off" autofocus />
      </label>
      <div class="row">
        <label class="field">
          Duration in seconds
          <input name="seconds" type="number" min={1} max={MAX_SECONDS} defaultValue="10" required />
        </label>
        <label class="field">
          Packet limit
          <input name="count" type="number" min={1} placeholder="No limit" />
        </label>
      </div>
      <p class="soft">When the capture ends, the browser downloads a pcap file that Wireshark can open.</p>
    </ActionForm>
  );
}

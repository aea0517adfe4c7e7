/** Adds and removes VPN clients. The browser makes the private key, so the daemon never sees it. */

import { Download, Plus, Trash2 } from "lucide-preact";
import { encode } from "uqr";
import { api, body, type Schemas } from "../api/client";
import { saveFile, sleep } from "../api/streams";
import { Notice } from "../components";
import { PlanSummary } from "../editor/plan_summary";
import { asSentence, byName } from "../format";
import { networks } from "../state/inventory";
import { ActionForm } from "./form";
import { startTask, type Task } from "./tasks";

const CLIENT = "/topologies/{topology}/vpn-clients/{name}";
const KEY_PLACEHOLDER = "YOUR_PRIVATE_KEY";
const WAIT_SECONDS = 60;
const POLL_INTERVAL_MS = 500;

/** Return a private and a public key of WireGuard. The last 32 bytes of either format are the raw key. */
async function generateKeys(): Promise<string[]> {
  if (!crypto.subtle) throw new Error("Without HTTPS, the browser makes no keys. Enter the public key.");
  const pair = (await crypto.subtle.generateKey("X25519", true, ["deriveBits"])) as CryptoKeyPair;
  const keys = [
    await crypto.subtle.exportKey("pkcs8", pair.privateKey),
    await crypto.subtle.exportKey("raw", pair.publicKey),
  ];
  return keys.map((key) => btoa(String.fromCharCode(...new Uint8Array(key).slice(-32))));
}

function QrCode({ text }: { text: string }) {
  const { data, size } = encode(text, { border: 4 });
  const squares = data.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : "")));
  return (
    <svg role="img" aria-label="QR code of the configuration" viewBox={`0 0 ${size} ${size}`} width={300}>
      <rect width={size} height={size} fill="white" />
      <path d={squares.join("")} fill="black" shape-rendering="crispEdges" />
    </svg>
  );
}

function Configuration({ config, privateKey }: { config: Schemas["VpnConfigView"]; privateKey?: string }) {
  const complete = (text: string) => text.replace(KEY_PLACEHOLDER, privateKey ?? KEY_PLACEHOLDER);
  return (
    <>
      <Notice tone="warn">
        {privateKey
          ? "The private key is stored nowhere, so save the configuration before you close this dialog."
          : `Replace ${KEY_PLACEHOLDER} on the client.`}
      </Notice>
      {config.notes.map((note) => (
        <Notice>{asSentence(note)}</Notice>
      ))}
      {privateKey && <QrCode text={complete(config.app_text)} />}
      <button onClick={() => saveFile(`${config.name}.conf`, new Blob([complete(config.text)]))}>
        <Download /> Download the configuration
      </button>
    </>
  );
}

async function addClient(form: FormData, task: Task): Promise<void> {
  const field = (name: string) => String(form.get(name)).trim();
  const words = (name: string) => field(name).match(/[^\s,]+/g) ?? [];
  const [topology, network] = field("network").split("/");
  const path = { topology, name: field("name") };
  const [privateKey, key] = field("key") ? [undefined, field("key")] : await generateKeys();
  const client = { key, network, subnets: words("subnets"), acls: words("acls") };
  const plan = await body(api.POST(`${CLIENT}:plan`, { params: { path }, body: client }));
  await new Promise((confirm) => {
    task.content.value = (
      <>
        {plan.warning_details.map(({ code, message, remedy }) => (
          <Notice tone={code === "vpn-port" ? "info" : "warn"}>
            {asSentence(message)} {remedy && asSentence(remedy)}
          </Notice>
        ))}
        <PlanSummary plan={plan as Schemas["PlanView"]} />
        <button class="primary" onClick={confirm}>
          Add the client
        </button>
      </>
    );
    task.stop.value = { label: "Cancel", request: async () => confirm(undefined) };
  }).then((click) => {
    task.stop.value = undefined;
    task.content.value = null;
    if (!click) throw new Error("Nothing was changed.");
  });
  let operation = await body(api.PUT(CLIENT, { params: { path }, body: client }));
  // The key is stored now, so show its other half even if the hosts then fail.
  const config = await body(api.GET(`${CLIENT}/config`, { params: { path } }));
  task.content.value = <Configuration config={config} privateKey={privateKey} />;
  while (operation.state === "running") {
    await sleep(POLL_INTERVAL_MS);
    const params = { path: { operation_id: operation.id } };
    operation = await body(api.GET("/operations/{operation_id}", { params }));
  }
  if (operation.state === "failed") throw new Error(operation.errors?.join("; "));
}

export function AddVpnClientButton() {
  const usable = (networks.data.value ?? []).filter((one) => one.subnets.length && !one.implied).sort(byName);
  const submit = (form: FormData) =>
    void startTask(`VPN client ${form.get("name")}`, (task) => addClient(form, task));
  return (
    <ActionForm label="Add a VPN client" icon={Plus} title="Add a VPN client" onSubmit={submit}>
      <label class="field">
        Name
        <input name="name" required autofocus />
      </label>
      <label class="field">
        Network
        <select name="network" required>
          {usable.map(({ topology, name }) => (
            <option>{`${topology}/${name}`}</option>
          ))}
        </select>
      </label>
      <label class="field">
        Public key
        <input name="key" placeholder="A new pair of keys" />
      </label>
      <label class="field">
        Subnets behind the client
        <input name="subnets" placeholder="None" />
      </label>
      <label class="field">
        ACLs
        <input name="acls" placeholder="It reaches the networks of its tenant" />
      </label>
    </ActionForm>
  );
}

export function RemoveVpnClientButton({ topology, name }: { topology: string; name: string }) {
  const submit = () =>
    void startTask(`Removal of ${name}`, async (task) => {
      const params = { path: { topology, name }, query: { wait: WAIT_SECONDS } };
      const { state } = await body(api.DELETE(CLIENT, { params }));
      if (state !== "done") throw new Error(`The host of ${name} has not confirmed the removal yet.`);
      task.content.value = <Notice>{name} no longer has access.</Notice>;
    });
  return (
    <ActionForm label="Remove" icon={Trash2} title={`Remove VPN client ${name}`} onSubmit={submit}>
      <p>Its key is revoked, and its connections end.</p>
    </ActionForm>
  );
}

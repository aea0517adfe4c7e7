/** Traces a packet between two interfaces or IP addresses, and shows its path as stages and on the map. */

import { ArrowLeftRight, X } from "lucide-preact";
import { useMemo, useState } from "preact/hooks";
import { Loading } from "../components";
import { AllowButton } from "../forms";
import { formatTime } from "../format";
import { Canvas } from "../maps/canvas";
import { physicalScene } from "../maps/physical";
import { MAX_UNFOLDED_NODES } from "../maps/scene";
import { nodeOf, site } from "../maps/site";
import { isEndpoint, withLabels } from "../objects/nodes";
import { faults } from "../state/health";
import { topologies } from "../state/inventory";
import { revision, useQuery } from "../state/resource";
import { href, navigate, route } from "../state/router";
import { blockedInTrace } from "./blocked";
import { type PathQuery, PROTOCOLS, type Trace, tracePath } from "./endpoints";
import { Probe, ResultTitle } from "./probe";
import { pathMarks } from "./route";
import { Stages } from "./stages";

function showPath(query: PathQuery): void {
  navigate(href(["path"], { ...query, port: query.protocol === "icmp" ? "" : query.port }));
}

/** Shorten each location such as "(/etc/site.yaml:12)" to its file name and line. */
function withoutFolders(sentence: string): string {
  return sentence.replaceAll(/\([^()]*\/([^()/]+:\d+)\)/g, "($1)");
}

export function Path() {
  const parameter = (name: string) => route.value.query.get(name)?.trim() ?? "";
  const query = {
    from: parameter("from"),
    to: parameter("to"),
    protocol: parameter("protocol") || "icmp",
    port: parameter("port"),
    address: parameter("address"),
    packet: parameter("packet"),
  };
  const key = JSON.stringify(query);
  // Edits of the form are discarded when the address of the view changes.
  const [edited, setEdited] = useState({ route: route.value, query });
  const draft = edited.route === route.value ? edited.query : query;
  const isEdited = JSON.stringify(draft) !== key;
  const [requests, setRequests] = useState(0);
  const isComplete = Boolean(query.from && query.to);
  // A trace does not name its generation, so the one that was known before it stands in.
  const generations = new Map(topologies.data.value?.map(({ name, generation }) => [name, generation]));
  // A fault, its repair and a change of the topology can each change the result.
  const { data, error, isLoading } = useQuery(
    async (signal) =>
      isComplete ? { key, generations, trace: await tracePath(query, signal), time: new Date() } : undefined,
    [key, requests, faults.value, revision.value, [...generations].join()],
  );
  const trace = data?.key === key ? data.trace : undefined;
  const generation = data?.generations.get(data.trace.topology) ?? 0;
  const blocked = trace && !isEdited && blockedInTrace(trace, query);

  function renderVerdict() {
    if (!isComplete) {
      return (
        <p class="path-hint soft">
          Enter a source and a destination, or select two endpoints on the map. Tracing sends no packet.
        </p>
      );
    }
    if (trace) {
      const { fault } = trace.back ?? trace.forth;
      return (
        <p class={`verdict ${trace.delivered ? "" : "bad"} ${fault ? "fault" : ""}`}>
          {withLabels(trace.topology, withoutFolders(trace.sentence))}
        </p>
      );
    }
    if (error && !isLoading) return <p class="verdict bad fault">{error}</p>;
    return <Loading />;
  }

  function pick(id: string) {
    const node = site.value.nodes.get(id.replace(/^node\//, ""));
    if (node && isEndpoint(node)) showPath({ ...query, [query.from ? "to" : "from"]: node.id });
  }

  return (
    <>
      <PathForm
        draft={draft}
        onEdit={(next) => setEdited({ route: route.value, query: next })}
        onSubmit={(next) => (JSON.stringify(next) === key ? setRequests(requests + 1) : showPath(next))}
      />
      {trace && <ResultTitle verb="Traced" query={query} time={data!.time} />}
      <div class="path-verdict" aria-live="polite" aria-busy={isLoading}>
        {renderVerdict()}
        {blocked && (
          <AllowButton topology={trace.topology} generation={generation} packet={blocked} class="primary" />
        )}
      </div>
      {trace && (
        <Probe key={`${key} ${generation} ${requests}`} query={draft} trace={isEdited ? undefined : trace} />
      )}
      {!!trace?.forth.paths?.length && (
        <p class="path-hint soft">The other paths of equal cost are dashed.</p>
      )}
      {trace?.history && <LastPermission history={trace.history} />}
      <div class="path-result">
        {trace && (
          <section class="path-stages" aria-label="Stages" key={key}>
            {trace.hints?.map((hint) => (
              <p class="soft">{hint}</p>
            ))}
            <Stages way={trace.obstacle ?? trace.forth} topology={trace.topology} generation={generation} />
            {trace.back && !trace.obstacle && (
              <details class="path-reply" open={!trace.delivered}>
                <summary>{REPLY_TITLES[trace.back.verdict] ?? "The reply does not come back"}</summary>
                <Stages way={trace.back} topology={trace.topology} generation={generation} />
              </details>
            )}
          </section>
        )}
        <PathMap trace={trace} onSelect={pick} />
      </div>
    </>
  );
}

const REPLY_TITLES: Record<string, string> = {
  delivered: "The network would carry a reply",
  unknown: "The reply may come back",
};

interface FormProps {
  draft: PathQuery;
  onEdit(query: PathQuery): void;
  onSubmit(query: PathQuery): void;
}

function PathForm({ draft, onEdit, onSubmit }: FormProps) {
  const edit = (changes: Partial<PathQuery>) => onEdit({ ...draft, ...changes });
  const bind = (name: keyof PathQuery, changes = {}) => ({
    value: draft[name],
    onInput: (event: { currentTarget: { value: string } }) =>
      edit({ [name]: event.currentTarget.value, ...changes }),
  });
  const options = useMemo(
    () =>
      [...site.value.nodes.values()]
        .filter(isEndpoint)
        .flatMap((node) => [
          <option value={node.id} label={node.addresses.join(", ")} />,
          ...(node.attachments.length > 1 ? node.attachments : []).map(({ end, network }) => (
            <option value={`${node.topology}/${end}`} label={`${end} in ${network}`} />
          )),
        ]),
    [site.value],
  );
  const endAttributes = {
    list: "path-ends",
    required: true,
    placeholder: "VM, interface or IP address",
    autocomplete: "off",
  };
  return (
    <form
      class="path-form"
      onSubmit={(event) => {
        event.preventDefault();
        onSubmit(draft);
      }}
    >
      <label class="field path-end">
        From
        <input {...endAttributes} {...bind("from", { address: "" })} />
      </label>
      <button
        type="button"
        aria-label="Swap the source and the destination"
        onClick={() => onSubmit({ ...draft, from: draft.to, to: draft.from, address: "" })}
      >
        <ArrowLeftRight />
      </button>
      <label class="field path-end">
        To
        <input {...endAttributes} {...bind("to")} />
      </label>
      <label class="field">
        Protocol
        <select {...bind("protocol")}>
          {PROTOCOLS.map((name) => (
            <option>{name}</option>
          ))}
        </select>
      </label>
      <label class="field">
        Port
        <input
          type="number"
          min={0}
          max={65535}
          required
          disabled={draft.protocol === "icmp"}
          {...bind("port")}
        />
      </label>
      <label class="field">
        Headers (--packet)
        <input placeholder="optional" autocomplete="off" spellcheck={false} {...bind("packet")} />
      </label>
      {draft.address && (
        <button
          type="button"
          title="Use the address of the interface instead"
          onClick={() => onSubmit({ ...draft, address: "" })}
        >
          Source address {draft.address} <X />
        </button>
      )}
      <button class="primary">Trace</button>
      <datalist id="path-ends">{options}</datalist>
    </form>
  );
}

/** Show the physical map. On a large site, the map has only the hosts and the endpoints of the path. */
function PathMap({ trace, onSelect }: { trace?: Trace; onSelect: (id: string) => void }) {
  const { scene, marks } = useMemo(() => {
    const marks = trace ? pathMarks(site.value, trace) : new Map<string, string>();
    const isLarge = site.value.nodes.size > MAX_UNFOLDED_NODES;
    const scene = physicalScene(site.value, { tenant: "", isFolded: () => isLarge && !trace });
    if (isLarge && trace) {
      const ends = [trace.source, trace.to].map((end) => nodeOf(`node/${trace.topology}/${end}`));
      for (const card of scene.groups.flatMap(({ cards }) => cards))
        card.chips = card.chips.filter(({ id }) => ends.includes(id));
      scene.groups = scene.groups.filter(({ cards }) =>
        cards.some((card) => marks.has(card.id) || card.chips.length),
      );
      scene.shared = scene.shared.filter(({ id }) => marks.has(id));
    }
    return { scene, marks };
  }, [site.value, trace]);
  return (
    <Canvas
      label="Path on the physical map"
      scene={scene}
      marks={marks}
      fitKey={`${trace?.source} ${trace?.to}`}
      onSelect={onSelect}
    />
  );
}

function LastPermission({ history }: { history: NonNullable<Trace["history"]> }) {
  const { ended, certain } = history;
  if (!ended) return null;
  const changes = (ended.changes ?? []).map(
    ({ kind, name, source }) => `${kind} ${name}${source ? ` (${source})` : ""}`,
  );
  return (
    <p class="path-hint soft">
      {certain ? "Allowed" : "Possibly allowed"} until generation {ended.generation}
      {ended.by && ` by ${ended.by}`}
      {ended.time && ` at ${formatTime(ended.time)}`}: {withoutFolders(changes.join(", ") || ended.summary)}.
    </p>
  );
}
